//! Follows the other datacenters' writes through the journal, and brings listings, indexes and feeds up to date.
//!
//! The servers of a datacenter divide the journal's lanes among themselves. All steps are idempotent, so it is harmless
//! if two servers work on the same lane for a while.

mod follow;
mod scan;

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quick_cache::sync::Cache;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{sleep, timeout};

use super::journal::{self, DatacenterId, LANES, Lanes};
use super::progress::Progress;
use super::state::Entry;
use super::{Datacenters, PERIOD, REQUIRED_READ_TIME};
use crate::domain::dot::Time;
use crate::domain::feed::Event;
use crate::domain::key::ObjectName;
use crate::domain::printable;
use crate::domain::selection::Selection;
use crate::store::ResolveRace;
use crate::store::cassandra::change_log::Duties;
use crate::store::cassandra::change_rows::{minute_of, start_of};
use crate::store::cassandra::clock::{earlier, later};
use crate::store::cassandra::database::Replicas;
use crate::store::cassandra::entries;
use crate::store::cassandra::marked_presence;
use crate::store::cassandra::reads::{PAGE_CHUNKS, is_living};
use crate::store::cassandra::requests::{Effort, Queue, READ_TIME, Stream};
use crate::store::cassandra::rows;
use crate::store::cassandra::writer::Writer;
use crate::support::join::{join_all, try_join_all};
use crate::support::receipt::StoreError;

/// Each entry in flight holds an equal share of these permits, so the window can change size at any time.
const WINDOW_PERMITS: usize = 1 << 20;
const SHOWN_NAME_BYTES_MAX: usize = 100;
const RETRIED_TYPES_MAX: usize = 10_000;
const RELAYED_OBJECTS_MAX: usize = 100_000;
/// Entries are kept for this long after every datacenter has read them, in case a datacenter was just added.
const TRIM_DELAY: Duration = Duration::from_secs(600);
/// How long one observation of differing clocks stops the catch-up.
const CLOCK_WARNING_TIME: Duration = Duration::from_secs(10);
/// After so many failures in a row, a step logs a warning.
const FAILURES_PER_WARNING: usize = 30;

struct CatchUp<'a> {
    datacenters: &'a Datacenters,
    writer: &'a Writer,
    resolve: &'a ResolveRace,
    is_closed: &'a AtomicBool,
    /// For recently relayed work, the time up to which its entries need no more work.
    relayed: Cache<u128, Time>,
    /// The position that the retries of a bucket type have reached, and a description of the last failure.
    retried: Cache<(Lanes, Bytes), (Time, String)>,
    /// Limits the memory for chunks.
    large_value: Mutex<()>,
    /// Limits the journal entries in flight.
    window: Semaphore,
    /// The hour of idempotency keys for which the list of hours was last copied.
    copied_hour: AtomicI64,
}

/// Runs until the store is closed. Returns immediately unless several datacenters accept writes independently.
pub(in crate::store::cassandra) async fn run(writer: &Writer, resolve: &ResolveRace, is_closed: &AtomicBool) {
    let Some(datacenters) = &writer.reader.datacenters else { return };
    let (relayed, window) = (Cache::new(RELAYED_OBJECTS_MAX), Semaphore::new(WINDOW_PERMITS));
    let this = &CatchUp {
        datacenters,
        writer,
        resolve,
        is_closed,
        relayed,
        retried: Cache::new(RETRIED_TYPES_MAX),
        large_value: ().into(),
        window,
        copied_hour: 0.into(),
    };
    let following = journal::shards().map(|shard| this.repeat(move || this.follow(shard)));
    let retrying = journal::shards().map(|shard| this.repeat(move || this.retry_failures(shard)));
    tokio::join!(
        join_all(following),
        join_all(retrying),
        this.repeat(|| this.announce()),
        this.repeat(|| this.check_leases()),
        this.repeat(|| this.check_failures()),
        this.repeat(|| this.scan()),
        this.repeat(|| this.trim())
    );
}

impl CatchUp<'_> {
    async fn repeat<F: Future<Output = Result<(), StoreError>>>(&self, step: impl Fn() -> F) {
        while self.retry(&step).await.is_ok() {
            sleep(PERIOD).await;
        }
    }

    /// Repeats a step until it succeeds or the store is closed.
    async fn retry<T, F: Future<Output = Result<T, StoreError>>>(&self, step: impl Fn() -> F) -> Result<T, StoreError> {
        let mut failures = 0;
        while !self.is_closed.load(Ordering::Acquire) {
            let error = match step().await {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            failures = if self.datacenters.are_reachable() { failures + 1 } else { 0 };
            if failures == FAILURES_PER_WARNING {
                tracing::warn!(%error, "cannot catch up with the writes of other datacenters");
                failures = 0;
            }
            sleep(PERIOD).await;
        }
        Err(StoreError::Closed)
    }

    /// Like a listing, the catch-up leaves most local requests to clients.
    fn local(&self) -> Effort {
        Effort { queue: Queue::Listings, ..self.datacenters.requests.quorum_within(READ_TIME) }
    }

    fn everywhere(&self) -> Result<Effort, StoreError> {
        self.datacenters.everywhere(self.datacenters.requests.quorum_within(READ_TIME), READ_TIME)
    }

    async fn announce(&self) -> Result<(), StoreError> {
        let Some(grant) = self.writer.reader.leases.grant() else { return Ok(()) };
        let datacenters = self.datacenters;
        let latest = datacenters.observed().state.latest_clock();
        let now = datacenters.now();
        let mut entries = vec![(Entry::Server(datacenters.id, grant.actor), now)];
        // Each server compares its clock only with local nodes. The datacenter that is behind notices the difference.
        if latest > later(now, datacenters.bounds.clock_skew_max + PERIOD) {
            entries.push((Entry::ClocksDiffer, later(latest, CLOCK_WARNING_TIME)));
        }
        datacenters.record(&entries).await
    }

    /// Looks for gaps in the journal. One server does this for its datacenter, because the cost grows with the servers.
    async fn check_leases(&self) -> Result<(), StoreError> {
        let (datacenters, started) = (self.datacenters, self.datacenters.now());
        if !self.is_first_server() {
            return Ok(());
        }
        if !datacenters.are_reachable() {
            return datacenters.check_leases(None).await;
        }
        let checking = timeout(REQUIRED_READ_TIME, datacenters.check_leases(Some(Replicas::EachQuorum)));
        checking.await.map_err(|_| StoreError::Unanswered { wanted: 1, had: 0 })??;
        datacenters.record(&[(Entry::LeasesChecked(datacenters.id), started)]).await
    }

    /// Fails while a bucket type has a failure, so that a lasting failure is logged.
    async fn check_failures(&self) -> Result<(), StoreError> {
        let failure = self.is_first_server().then(|| self.datacenters.status().failures.pop()).flatten();
        failure.map_or(Ok(()), |failure| Err(StoreError::failed(format!("cannot copy {failure}"))))
    }

    /// A server with a wrong clock has no grant, and so is never the first.
    fn is_first_server(&self) -> bool {
        self.writer.reader.leases.grant().is_some_and(|grant| self.datacenters.is_first_server(grant.actor))
    }

    /// The time up to which all writes are complete, and all gaps in the journal are known.
    fn horizon(&self) -> Time {
        let datacenters = self.datacenters;
        let probed = datacenters.observed().last_probe.map(|probe| probe.started).unwrap_or_default();
        let checked = datacenters.observed().state.get(Entry::LeasesChecked(datacenters.id)).unwrap_or_default();
        let margin = datacenters.bounds.write_deadline + datacenters.bounds.clock_skew_max;
        earlier(datacenters.now(), datacenters.delay()).min(earlier(probed.min(checked), margin))
    }

    fn progress(&self, lanes: Lanes) -> Progress {
        self.datacenters.observed().state.progress(self.datacenters.id, lanes)
    }

    fn has_gap_after(&self, position: Option<Time>) -> bool {
        self.datacenters.observed().state.has_gap_after(position, self.datacenters.now())
    }

    /// Whether no bucket type can follow the journal before a full scan.
    fn is_stopped_by_gap(&self) -> bool {
        self.has_gap_after(self.progress(0..LANES).cursor)
    }

    /// Copies an object from the other datacenters, and updates its name, its index entries and the expiry queue.
    /// Returns the event for its feed.
    async fn reconcile(&self, name: &ObjectName) -> Result<Event, StoreError> {
        let Writer { reader, names, options, changes, .. } = self.writer;
        let marked = self.datacenters.copy(name, Effort { queue: Queue::None, ..Effort::LISTING }).await?;
        if !marked.is_empty() {
            let (object, requests, effort) = (rows::partition(name), &self.datacenters.copying, self.everywhere()?);
            try_join_all(marked.iter().map(|row| marked_presence::purge(row, &object, requests, effort))).await?;
        }
        let Duties { expiry_rule, expiry_gap, .. } = changes.duties(&name.bucket, self.datacenters.now());
        let selections = expiry_rule.as_ref().map_or_else(Selection::values, |rule| rule.policy.expiry.selections());
        let found = match reader.find(name, &selections, false, self.local()).await {
            // Clients that read the object get this error. It must not stop the catch-up of other objects.
            Err(StoreError::Damaged { .. }) => return Ok(Event::Other),
            found => found?,
        };
        let siblings = found.siblings.unwrap_or_default();
        for sibling in siblings.iter().filter(|sibling| sibling.is_chunked()) {
            let _only_one = self.large_value.lock().await;
            let chunks = Stream::new(rows::partition(name), rows::chunk_rows(sibling.dot), PAGE_CHUNKS);
            reader.requests.repair(chunks, self.everywhere()?).await?;
        }
        reader.requests.write_all(expiry_gap.as_slice(), self.local()).await?;
        if let Some(rule) = expiry_rule {
            changes.expiry_queue.add_remote(&rule.policy, name, &found.cells).await?;
        }
        let exists = found.cells.iter().any(is_living);
        if exists {
            names.ensure(name, false, self.local()).await?;
        } else {
            names.mark(name, self.local()).await?;
            self.writer.cleaner.take(name);
        }
        reader.requests.write_all(&entries::of_siblings(name, options.entry_shards, &siblings), self.local()).await?;
        if siblings.len() > 1 && !self.writer.is_standby() {
            (self.resolve)(name.clone()).await?;
        }
        Ok(if exists { Event::Write } else { Event::Other })
    }

    /// Deletes the oldest minute of the journal, once every datacenter has read it or its retention has ended.
    async fn trim(&self) -> Result<(), StoreError> {
        let datacenters = self.datacenters;
        let all = datacenters.others().into_iter().map(|other| DatacenterId::of(&other)).chain([datacenters.id]);
        let (oldest, read_by_all) = {
            let state = &datacenters.observed().state;
            (state.get(Entry::Trimmed).or(state.journal_start()), all.map(|id| state.slowest_position(id)).min())
        };
        let Some(minute) = oldest.map(minute_of).filter(|_| self.is_first_server()) else { return Ok(()) };
        let needed_from =
            earlier(read_by_all.unwrap_or_default(), TRIM_DELAY).max(earlier(datacenters.now(), journal::RETENTION));
        if start_of(minute + 1) > needed_from {
            return Ok(());
        }
        datacenters.journal.delete_minute(minute, self.local()).await?;
        datacenters.record(&[(Entry::Trimmed, start_of(minute + 1))]).await
    }
}

fn describe_object(name: &ObjectName) -> String {
    format!("key {} of bucket {}", shown(&name.key), shown(&name.bucket.bucket))
}

fn describe_failure(bucket_type: &[u8], subject: &str, error: &StoreError) -> String {
    format!("{subject} in bucket type {}: {}", shown(bucket_type), printable::line(error.to_string()))
}

fn shown(name: &[u8]) -> String {
    let (start, rest) = name.split_at(name.len().min(SHOWN_NAME_BYTES_MAX));
    format!("`{}{}`", printable::line(start), if rest.is_empty() { "" } else { "..." })
}
