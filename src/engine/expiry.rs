//! Makes expired objects count as absent. Readers pass over them, and a writer removes them before it looks.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use super::clock::{WallClock, wall_clock};
use super::{EngineError, Inner, ObjectPermit};
use crate::domain::delta::Delta;
use crate::domain::expiry;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::props::BucketProps;
use crate::domain::selection::{LiveCells, Selection};
use crate::receipt::{Receipt, StoreError};
use crate::store::{Demand, Seen};

/// So many objects are read side by side to find their ages. Over a network, one at a time would be slow.
pub(super) const AGES_TOGETHER: usize = 32;

/// How an engine lets objects expire. By default, only the properties of a bucket make them.
#[derive(Clone)]
#[non_exhaustive]
pub struct ExpiryOptions {
    /// The age after which objects expire if their bucket lacks the property `expire_after_ms`. Zero means never.
    pub after_default: Duration,
    /// Whether a task searches for expired objects, and removes them.
    pub sweeps: bool,
    /// Tells the time since 1970, for new writes and for ages.
    pub wall_clock: WallClock,
}

impl Default for ExpiryOptions {
    fn default() -> Self {
        Self { after_default: Duration::ZERO, sweeps: true, wall_clock: Arc::new(wall_clock) }
    }
}

impl Inner {
    /// The age after which the objects of a bucket expire, if they do.
    pub(super) fn age_max(&self, props: &BucketProps) -> Option<Duration> {
        Some(props.expire_after().unwrap_or(self.expire_after_default)).filter(|age| !age.is_zero())
    }

    /// The same for the present properties of a bucket.
    pub(super) fn age_max_in(&self, bucket: &BucketName) -> Option<Duration> {
        self.age_max(&*self.buckets.props(bucket)?)
    }

    /// Whether an object with these cells has expired. They must have all that [`Selection::values`] selects.
    pub(super) fn has_expired(&self, props: &BucketProps, values: &LiveCells) -> bool {
        self.age_max(props).is_some_and(|age_max| expiry::has_expired(values, age_max, self.clock.wall()))
    }

    /// The result of a read of [`Selection::values`], or nothing if the object has expired.
    pub(super) fn unexpired(&self, props: &BucketProps, seen: Seen) -> Seen {
        if self.has_expired(props, &seen.cells) { Seen::default() } else { seen }
    }

    /// Takes the [permit](Self::bare_permit) for a write, and removes the object if it has expired. So the write finds
    /// nothing of it.
    ///
    /// # Errors
    /// [`EngineError::Timeout`], or a failure of the store.
    pub(super) async fn permit(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        brought_bytes: usize,
        demand: Demand,
    ) -> Result<ObjectPermit<'_>, EngineError> {
        let permit = self.bare_permit(name, brought_bytes, demand.timeout).await?;
        if let Some(age_max) = self.age_max(props) {
            // The future is large, and most writes do not need it.
            Box::pin(self.remove_expired(name, age_max, demand)).await?;
        }
        Ok(permit)
    }

    /// Removes an object if it is older than `age_max`. The caller holds a permit for it.
    pub(super) async fn remove_expired(
        &self,
        name: &ObjectName,
        age_max: Duration,
        demand: Demand,
    ) -> Result<(), EngineError> {
        // What is removed depends on what was read, so both must meet.
        let demand = Demand { level: demand.level.at_least_majority(), is_conditional: false, ..demand };
        let resolve = |seen: LiveCells| {
            if !expiry::has_expired(&seen, age_max, self.clock.wall()) {
                return Ok(None);
            }
            Ok(Some(Delta { dot: self.clock.draw()?, puts: Vec::new(), floors: expiry::floors_over(&seen) }))
        };
        // The object is gone with this write or without it, and no later write is durable before it.
        if self.update(name, Selection::values(), demand, &mut Receipt::default(), resolve).await? {
            self.objects_expired.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Whether an object exists, and is no older than `age_max`.
    pub(super) async fn is_younger(
        &self,
        name: &ObjectName,
        age_max: Duration,
        receipt: &mut Receipt,
    ) -> Result<bool, StoreError> {
        // Unlike a read, this leaves large values in a database.
        let values = self.store.inspect(name, self.majority_in(&name.bucket), receipt).await?.values.cells;
        Ok(!values.all().is_empty() && !expiry::has_expired(&values, age_max, self.clock.wall()))
    }

    /// Leaves out the results of a listing or a query whose objects have expired.
    pub(super) async fn unexpired_results<T>(
        &self,
        bucket: &BucketName,
        mut results: Vec<T>,
        key_of: fn(&T) -> &Bytes,
        receipt: &mut Receipt,
    ) -> Result<Vec<T>, StoreError> {
        let Some(age_max) = self.age_max_in(bucket) else { return Ok(results) };
        let names: Vec<_> =
            results.iter().map(|result| ObjectName { bucket: bucket.clone(), key: key_of(result).clone() }).collect();
        let mut stays = Vec::with_capacity(names.len());
        for together in names.chunks(AGES_TOGETHER) {
            let looks = together.iter().map(async |name| {
                let mut receipt = Receipt::default();
                (self.is_younger(name, age_max, &mut receipt).await, receipt)
            });
            for (is_younger, of_look) in join_all(looks).await {
                receipt.absorb(of_look);
                stays.push(is_younger?);
            }
            tokio::task::yield_now().await;
        }
        let mut stays = stays.into_iter();
        results.retain(|_| stays.next() == Some(true));
        Ok(results)
    }

    /// Leaves out the buckets of a type whose objects have all expired.
    pub(super) async fn unexpired_buckets(
        &self,
        bucket_type: &Bytes,
        buckets: Vec<Bytes>,
        receipt: &mut Receipt,
    ) -> Result<Vec<Bytes>, StoreError> {
        let mut kept = Vec::with_capacity(buckets.len());
        for bucket in buckets {
            let name = BucketName { bucket_type: bucket_type.clone(), bucket };
            if self.age_max_in(&name).is_none() || self.has_unexpired(&name, receipt).await? {
                kept.push(name.bucket);
            }
        }
        Ok(kept)
    }

    async fn has_unexpired(&self, bucket: &BucketName, receipt: &mut Receipt) -> Result<bool, StoreError> {
        let mut after = None;
        loop {
            let keys = self.store.keys(bucket, after.as_ref(), AGES_TOGETHER, receipt).await?;
            let Some(last) = keys.last().cloned() else { return Ok(false) };
            if !self.unexpired_results(bucket, keys, |key| key, receipt).await?.is_empty() {
                return Ok(true);
            }
            after = Some(last);
        }
    }
}
