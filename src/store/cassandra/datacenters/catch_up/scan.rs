//! Compares all objects with the other datacenters if the journal has a gap.
//!
//! The first pass skips each bucket type that keeps failing. The other types then follow the journal again, while a
//! second pass waits for the skipped types.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::TryFutureExt;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::{CatchUp, describe_failure, describe_object};
use crate::domain::dot::Time;
use crate::domain::key::{BucketName, DEFAULT_TYPE, ObjectName};
use crate::store::cassandra::change_rows::number_of;
use crate::store::cassandra::check::{PAGE_ROWS, whole_name};
use crate::store::cassandra::database::{Part, Partition, Slice, Table};
use crate::store::cassandra::datacenters::PERIOD;
use crate::store::cassandra::datacenters::journal::{self, LANES};
use crate::store::cassandra::datacenters::progress::{Failure, Failures};
use crate::store::cassandra::datacenters::state::Entry;
use crate::store::cassandra::idempotency::key_rows;
use crate::store::cassandra::requests::{Effort, Stream};
use crate::store::cassandra::rows;
use crate::store::cassandra::sections::KEYS;
use crate::support::join::try_join_all;
use crate::support::receipt::StoreError;

/// How many keys or buckets a scan handles in one step.
const SCANNED_TOGETHER: usize = 128;
/// The first pass skips a bucket type after so many failures of one step. A partition is noticed sooner.
const FAILURES_MAX: usize = 8;

enum Pass {
    First { horizon: Time, skipped: Mutex<Failures> },
    Second { skipped: Failures },
}

impl CatchUp<'_> {
    /// Reconciles every object if the journal has a gap. This invalidates feed tokens and search indexes.
    pub(super) async fn scan(&self) -> Result<(), StoreError> {
        let (datacenters, horizon) = (self.datacenters, self.horizon());
        let gap_end = datacenters.observed().state.gap_end();
        let needs_scan = self.has_gap_after(self.progress(0..LANES).position_of(&|_| true));
        if !self.is_first_server() || !needs_scan || horizon < gap_end || !datacenters.are_reachable() {
            return Ok(());
        }
        tracing::info!("comparing all objects with the other datacenters, because the journal has a gap");
        let first = Pass::First { horizon, skipped: Mutex::default() };
        Box::pin(self.run_pass(&first)).await?;
        if let Pass::First { skipped, .. } = first
            && let skipped = skipped.into_inner()
            && !skipped.is_empty()
        {
            let mut entries: Vec<_> = (0..LANES).map(|lane| (Entry::Cursor(datacenters.id, lane), horizon)).collect();
            entries.push((Entry::Scanned(datacenters.id), datacenters.now()));
            self.retry(|| datacenters.record_with(&entries, skipped.encode())).await?;
            Box::pin(self.run_pass(&Pass::Second { skipped })).await?;
        }
        let positions = journal::shards().map(|shard| (Entry::Position(datacenters.id, shard), horizon));
        let entries: Vec<_> = positions.chain([(Entry::Scanned(datacenters.id), datacenters.now())]).collect();
        self.retry(|| datacenters.record(&entries)).await?;
        tracing::info!("all objects have been compared with the other datacenters");
        Ok(())
    }

    async fn run_pass(&self, pass: &Pass) -> Result<(), StoreError> {
        let list =
            || async { self.datacenters.requests.database.bucket_types().await.map_err(|error| error.told(true)) };
        for bucket_type in self.retry(list).await? {
            self.scan_type(pass, bucket_type).await?;
        }
        self.scan_unlisted(pass).await?;
        self.scan_indexes(pass).await?;
        self.scan_keys(pass).await
    }

    /// Repeats a step until it succeeds. Returns an empty result if the pass skips the bucket type.
    async fn step<T: Default, F: Future<Output = Result<T, StoreError>>>(
        &self,
        pass: &Pass,
        bucket_type: &[u8],
        subject: String,
        step: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        let mut failures = 0;
        while !self.is_closed.load(Ordering::Acquire) {
            let is_skipped = match pass {
                Pass::First { skipped, .. } => skipped.lock().await.0.contains_key(bucket_type),
                Pass::Second { skipped } => !skipped.0.contains_key(bucket_type),
            };
            if is_skipped {
                return Ok(T::default());
            }
            let error = match step().await {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            failures = if self.datacenters.are_reachable() { failures + 1 } else { 0 };
            match pass {
                Pass::First { horizon, skipped } if failures == FAILURES_MAX => {
                    let description = describe_failure(bucket_type, &subject, &error);
                    skipped.lock().await.add(bucket_type, &Failure { after: Time(0), until: *horizon, description });
                }
                // After another gap, the healthy types need a new scan.
                Pass::Second { .. } if self.is_stopped_by_gap() => return Err(error),
                _ => sleep(PERIOD).await,
            }
        }
        Err(StoreError::Closed)
    }

    async fn scan_type(&self, pass: &Pass, bucket_type: Bytes) -> Result<(), StoreError> {
        let mut after = None;
        loop {
            let list =
                || async { self.writer.names.buckets(&bucket_type, after.as_ref(), 1, self.everywhere()?).await };
            let Some(bucket) = self.step(pass, &bucket_type, "the list of buckets".into(), list).await?.pop() else {
                return Ok(());
            };
            self.scan_bucket(pass, BucketName { bucket_type: bucket_type.clone(), bucket: bucket.clone() }).await?;
            after = Some(bucket);
        }
    }

    async fn scan_bucket(&self, pass: &Pass, bucket: BucketName) -> Result<(), StoreError> {
        let mut after = None;
        loop {
            let list = || async {
                self.writer.names.keys(&bucket, after.as_ref(), SCANNED_TOGETHER, self.everywhere()?).await
            };
            let keys = self.step(pass, &bucket.bucket_type, "a list of keys".into(), list).await?;
            let mut names: Vec<_> = keys.into_iter().map(|key| ObjectName { bucket: bucket.clone(), key }).collect();
            try_join_all(names.iter().map(|name| {
                self.step(pass, &name.bucket.bucket_type, describe_object(name), move || {
                    self.reconcile(name).map_ok(drop)
                })
            }))
            .await?;
            if names.len() < SCANNED_TOGETHER {
                return Ok(());
            }
            after = names.pop().map(|name| name.key);
        }
    }

    /// Finds local objects that no listing has. Another datacenter has deleted them, or 0.3.0 has lost their names.
    async fn scan_unlisted(&self, pass: &Pass) -> Result<(), StoreError> {
        let mut after = None;
        loop {
            let (partitions, next) = self.retry(|| self.writer.partitions(Table::Objects, after.clone())).await?;
            let names: Vec<_> = partitions.iter().filter_map(whole_name).collect();
            for together in names.chunks(SCANNED_TOGETHER) {
                try_join_all(together.iter().map(|name| {
                    self.step(pass, &name.bucket.bucket_type, describe_object(name), move || {
                        self.reconcile_unlisted(name)
                    })
                }))
                .await?;
            }
            after = next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    async fn reconcile_unlisted(&self, name: &ObjectName) -> Result<(), StoreError> {
        match self.writer.reader.exists(name, self.local()).await {
            Ok(true) if self.writer.names.has(name, self.local()).await? => Ok(()),
            Ok(true) => self.reconcile(name).await.map(drop),
            // The listing has copied the deletion of the object's heads, but not the deletion of its content.
            Ok(false) => self.datacenters.copy(name, Effort::LISTING).await.map(drop),
            Err(StoreError::Damaged { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Copies the removals of index entries from the other datacenters.
    async fn scan_indexes(&self, pass: &Pass) -> Result<(), StoreError> {
        let mut after = None;
        loop {
            let (partitions, next) = self.retry(|| self.writer.partitions(Table::Terms, after.clone())).await?;
            for partition in partitions {
                let Some(Part::Blob(bucket_type)) = partition.key.first().cloned() else { continue };
                self.copy_rows(pass, &bucket_type, "an index", partition, Slice::of(Vec::new())).await?;
            }
            after = next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Copies the idempotency keys from the other datacenters.
    async fn scan_keys(&self, pass: &Pass) -> Result<(), StoreError> {
        let list = || async {
            let hours = Stream::new(key_rows::hours(), rows::section(KEYS), PAGE_ROWS);
            self.datacenters.requests.rows(hours, self.everywhere()?).await
        };
        let subject = "the idempotency keys";
        for row in self.step(pass, DEFAULT_TYPE, subject.into(), list).await? {
            let hour = number_of(&row).cast_signed();
            let copy = |shard| {
                self.copy_rows(pass, DEFAULT_TYPE, subject, key_rows::partition(hour, shard), rows::section(KEYS))
            };
            try_join_all((0..key_rows::SHARDS).map(copy)).await?;
        }
        Ok(())
    }

    async fn copy_rows(
        &self,
        pass: &Pass,
        bucket_type: &[u8],
        subject: &str,
        partition: Partition,
        rows: Slice,
    ) -> Result<(), StoreError> {
        let stream = Mutex::new(Stream::new(partition, rows, PAGE_ROWS));
        let copy_page = || async {
            let mut stream = stream.lock().await;
            stream.go_on(&self.datacenters.requests, self.everywhere()?).await?;
            stream.rows.clear();
            Ok(!stream.is_ended)
        };
        while self.step(pass, bucket_type, subject.into(), copy_page).await? {}
        Ok(())
    }
}
