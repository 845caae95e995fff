//! Searches the buckets whose objects expire, and removes the expired ones. This gives back their space, and
//! tells change feeds. While no bucket has an expiry, the task does not run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::ages::AGES_TOGETHER;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::props::BucketProps;
use crate::engine::{DeleteMode, EngineError, Inner};
use crate::store::pacing::RemovalPacer;
use crate::support::join::join_all;
use crate::support::receipt::{Cause, FailureKind, Receipt, StoreError};
use crate::support::sorting::CollectTree;
use crate::support::telemetry::task::{self, AbortOnDropHandle};

/// An object stays this long after it has expired. Another server may have begun to renew it in its last moment, and
/// this is more than the longest write deadline and clock skew together.
const MARGIN: Duration = Duration::from_secs(120);

// The pause between two searches of a bucket is a quarter of its greatest age, within these bounds.
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(6 * 3600);

/// The same if the readers of a change feed wait for the removals. It is also so many times as long as the last search.
const FEED_PAUSES: [Duration; 2] = [Duration::from_secs(1), PAUSE_MIN];
const FEED_PAUSE_TIMES: u32 = 4;

/// After reading all properties, the task rests, so that a series of changes does not make it read them after each one.
const BUCKETS_PER_REST_MS: u64 = 16;
/// The number of names in a page of a listing.
const PAGE_NAMES: usize = 512;

/// Each lane has one search at a time. So the readers of objects that soon expire do not wait for a search of old ones.
#[derive(Clone, Copy, PartialEq)]
enum Lane {
    NoFeed,
    ShortLived,
    LongLived,
}

const LONG_LIFE: Duration = Duration::from_secs(3600);

/// Buckets with the same schedule are searched together. So a short age does not make all others be read often.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Schedule {
    age_max: Duration,
    has_feed: bool,
}

impl Schedule {
    fn of(inner: &Inner, props: &BucketProps) -> Option<Self> {
        Some(Self {
            age_max: inner.age_max(props)?,
            has_feed: props.changes_retention().is_some() || inner.buckets.is_attached(props),
        })
    }

    fn of_bucket(inner: &Inner, bucket: &BucketName) -> Option<Self> {
        Self::of(inner, &*inner.buckets.props(bucket)?)
    }

    fn lane(self) -> Lane {
        match self.has_feed {
            false => Lane::NoFeed,
            true if self.age_max < LONG_LIFE => Lane::ShortLived,
            true => Lane::LongLived,
        }
    }

    fn pause(self, searched_for: Duration) -> Duration {
        match self.has_feed {
            true => (self.age_max / 4)
                .clamp(FEED_PAUSES[0], FEED_PAUSES[1])
                .max(searched_for * FEED_PAUSE_TIMES)
                .min(PAUSE_MAX),
            false => (self.age_max / 4).clamp(PAUSE_MIN, PAUSE_MAX),
        }
    }

    /// The age at which an object is removed. With a feed, the margin is only as long as this store needs it.
    fn removed_after(self, inner: &Inner) -> Duration {
        let log = inner.store.abilities().change_log.filter(|_| self.has_feed);
        self.age_max.saturating_add(log.map_or(MARGIN, |log| log.delay() * 2))
    }
}

/// Starts the task. It ends when the result is dropped.
pub(in crate::engine) fn start(inner: &Arc<Inner>) -> AbortOnDropHandle<()> {
    let lanes = [Lane::NoFeed, Lane::ShortLived, Lane::LongLived]
        .map(|lane| run(Arc::downgrade(inner), inner.buckets.changes(), lane));
    AbortOnDropHandle::new(task::spawn("the removal of expired objects", async { drop(join_all(lanes).await) }))
}

async fn run(inner: Weak<Inner>, mut changes: watch::Receiver<()>, lane: Lane) {
    let mut due_at = BTreeMap::<Schedule, Instant>::new();
    while let Some(inner) = inner.upgrade() {
        let all_props = inner.buckets.all_props();
        let rest = Duration::from_millis(all_props.len() as u64 / BUCKETS_PER_REST_MS).min(FEED_PAUSES[0]);
        let schedules: BTreeSet<_> = all_props
            .into_iter()
            .filter_map(|(_, props)| Schedule::of(&inner, &props).filter(|it| it.lane() == lane))
            .collect_tree();
        let now = Instant::now();
        let first = |schedule: Schedule| now + schedule.pause(Duration::ZERO).min(PAUSE_MIN);
        due_at = schedules.into_iter().map(|it| (it, due_at.get(&it).copied().unwrap_or(first(it)))).collect_tree();
        let due: BTreeSet<_> =
            due_at.iter().filter(|(_, at)| **at <= now).map(|(schedule, _)| *schedule).collect_tree();
        let mut searched_for = Duration::ZERO;
        if !due.is_empty()
            && let Some(pacer) = inner.removers.begin().await
        {
            let mut search = Search { inner: &inner, due: &due, pacer, failure: None };
            let began = Instant::now();
            search.all().await;
            searched_for = began.elapsed();
            if let Some(error) = search.failure.filter(|error| !is_final(error)) {
                tracing::warn!(target: "ombak::engine::expirer", %error, "some expired objects could not be removed");
            }
        }
        drop(inner);
        due_at.extend(due.into_iter().map(|schedule| (schedule, Instant::now() + schedule.pause(searched_for))));
        if !rest.is_zero() {
            tokio::time::sleep(rest).await;
        }
        // If the engine is gone, this ends at once.
        match due_at.values().min() {
            Some(&next) => drop(timeout_at(next, changes.changed()).await),
            None => drop(changes.changed().await),
        }
    }
}

/// Whether the store takes no more writes.
fn is_final(error: &EngineError) -> bool {
    matches!(error, EngineError::Store(StoreError::Closed | StoreError::ReadOnly { kind: FailureKind::Other, .. }))
}

/// One search. It goes on behind an object or a bucket that fails, since that may be damaged for good.
struct Search<'a> {
    inner: &'a Inner,
    /// The schedules of the buckets that are searched.
    due: &'a BTreeSet<Schedule>,
    pacer: RemovalPacer,
    failure: Option<EngineError>,
}

impl Search<'_> {
    async fn all(&mut self) {
        let is_due = |props: &BucketProps| Schedule::of(self.inner, props).is_some_and(|it| self.due.contains(&it));
        let all = self.inner.buckets.all_props().into_iter();
        let types: BTreeSet<_> = all.filter(|(_, props)| is_due(props)).map(|(name, _)| name).collect_tree();
        for bucket_type in types {
            let searched = self.bucket_type(&bucket_type).await;
            self.note(searched);
        }
        if self.inner.options.delete_mode == DeleteMode::Keep {
            let searched = self.tombstones().await;
            self.note(searched);
        }
    }

    async fn bucket_type(&mut self, bucket_type: &Bytes) -> Result<(), EngineError> {
        let mut after = None;
        loop {
            let mut receipt = Receipt::default();
            let buckets = self.inner.store.buckets(bucket_type, after.as_ref(), PAGE_NAMES, &mut receipt).await?;
            let Some(last) = buckets.last().cloned() else { return Ok(()) };
            for bucket in buckets {
                let searched = self.bucket(BucketName { bucket_type: bucket_type.clone(), bucket }).await;
                self.note(searched);
            }
            after = Some(last);
            self.inner.removers.rest(&mut self.pacer, 0, 0).await;
        }
    }

    async fn bucket(&mut self, bucket: BucketName) -> Result<(), EngineError> {
        let mut after = None;
        while self.is_due(&bucket) {
            let keys = self.inner.store.keys(&bucket, after.as_ref(), PAGE_NAMES, &mut Receipt::default()).await?;
            let Some(last) = keys.last().cloned() else { break };
            self.page(keys.into_iter().map(|key| ObjectName { bucket: bucket.clone(), key }).collect()).await;
            after = Some(last);
        }
        Ok(())
    }

    /// No listing has deleted objects, and nothing else removes their tombstones.
    async fn tombstones(&mut self) -> Result<(), EngineError> {
        let mut after = None;
        loop {
            let (found, next) = self.inner.store.tombstones(after).await?;
            let names = found.into_iter().map(|(name, _)| name).filter(|name| self.is_due(&name.bucket));
            self.page(names.collect()).await;
            if next.is_none() {
                return Ok(());
            }
            after = next;
        }
    }

    /// Removes the expired ones of these objects.
    async fn page(&mut self, names: Vec<ObjectName>) {
        let inner = self.inner;
        inner.removers.rest(&mut self.pacer, 0, 0).await;
        for together in names.chunks(AGES_TOGETHER) {
            let mut removed = 0;
            for outcome in join_all(together.iter().map(|name| sweep(inner, name))).await {
                removed += usize::from(matches!(outcome, Ok(true)));
                self.note(outcome.map(drop));
            }
            inner.removers.rest(&mut self.pacer, removed, together.len() - removed).await;
        }
    }

    fn is_due(&self, bucket: &BucketName) -> bool {
        // Another server may have turned the expiry off.
        self.inner.store.knows_records()
            && !self.failure.as_ref().is_some_and(is_final)
            && Schedule::of_bucket(self.inner, bucket).is_some_and(|schedule| self.due.contains(&schedule))
    }

    fn note(&mut self, outcome: Result<(), EngineError>) {
        self.failure = outcome.err().or(self.failure.take());
    }
}

/// Removes an object if it has been expired for longer than the margin. Returns whether it had been.
async fn sweep(inner: &Inner, name: &ObjectName) -> Result<bool, EngineError> {
    let age_max = || Schedule::of_bucket(inner, &name.bucket).map(|schedule| schedule.removed_after(inner));
    let Some(before) = age_max() else { return Ok(false) };
    if inner.is_younger(name, before, &mut Receipt::default()).await? {
        return Ok(false);
    }
    let consulted = inner.clock.now();
    match inner.consult_datacenters(name).await {
        // The unreachable datacenter may have renewed the object. A later search decides.
        Err(error) if Cause::of(&error) == Some(Cause::DatacenterUnreachable) => return Ok(false),
        consulted => consulted?,
    }
    let demand = inner.majority_in(&name.bucket);
    let _permit = inner.uncounted_permit(name, 0, demand.timeout).await?;
    // The property may have changed meanwhile, also at another server.
    inner.buckets.catch_up().await;
    let Some(age_max) = age_max() else { return Ok(false) };
    inner.remove_expired(name, age_max, consulted, demand).await
}
