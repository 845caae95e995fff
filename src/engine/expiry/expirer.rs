//! Searches the buckets whose objects expire, and removes the expired ones. This gives back their space, and
//! tells change feeds. While no bucket has an expiry, the task does not run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::ages::AGES_TOGETHER;
use crate::domain::expiry::Lifetime;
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
/// Deadlines give no age to derive a pause from. The pause is this many times the work that was spent on live objects,
/// so an idle server searches them with at most 1% of a core.
const DEADLINE_PAUSE_TIMES: u32 = 100;
/// With a feed, that pause is limited to this for each live object, so that one slow read does not delay the feed.
const FEED_PAUSE_PER_OBJECT_MAX: Duration = Duration::from_millis(20);

/// After reading all properties, the task rests, so that a series of changes does not make it read them after each one.
const BUCKETS_PER_REST_MS: u64 = 16;
/// The number of names in a page of a listing.
const PAGE_NAMES: usize = 256;

/// Each lane has one search at a time. So the readers of objects that soon expire do not wait for a search of old ones.
#[derive(Clone, Copy, PartialEq)]
enum Lane {
    NoFeed,
    ShortLived,
    LongLived,
    Deadlines,
    DeadlinesWithFeed,
}

const LONG_LIFE: Duration = Duration::from_secs(3600);

/// Buckets with the same schedule are searched together. So a short age does not make all others be read often.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Schedule {
    /// `None` if objects have deadlines, whatever the TTL is.
    age_max: Option<Duration>,
    has_feed: bool,
}

impl Schedule {
    fn of(inner: &Inner, props: &BucketProps) -> Option<Self> {
        let expiry = inner.expiry(props);
        expiry.is_on().then(|| Self {
            age_max: expiry.ttl.filter(|_| !expiry.has_deadlines()),
            has_feed: inner.reports_removals(props),
        })
    }

    fn of_bucket(inner: &Inner, bucket: &BucketName) -> Option<Self> {
        Self::of(inner, &*inner.buckets.props(bucket)?)
    }

    fn lane(self) -> Lane {
        match (self.age_max, self.has_feed) {
            (None, false) => Lane::Deadlines,
            (None, true) => Lane::DeadlinesWithFeed,
            (Some(_), false) => Lane::NoFeed,
            (Some(age_max), true) if age_max < LONG_LIFE => Lane::ShortLived,
            (Some(_), true) => Lane::LongLived,
        }
    }

    fn pause(self, last: &Tally) -> Duration {
        let wanted = match (self.age_max, self.has_feed) {
            (Some(age_max), true) => (age_max / 4).min(FEED_PAUSES[1]),
            (Some(age_max), false) => age_max / 4,
            (None, true) => last.idle_pause().min(FEED_PAUSE_PER_OBJECT_MAX * last.kept).min(last.next_removal_in),
            (None, false) => last.idle_pause(),
        };
        wanted.max(self.least_pause(last)).min(PAUSE_MAX)
    }

    fn least_pause(self, last: &Tally) -> Duration {
        let took = if self.age_max.is_some() { last.took } else { last.spent_on_kept(last.took) };
        if self.has_feed { FEED_PAUSES[0].max(took * FEED_PAUSE_TIMES) } else { PAUSE_MIN }
    }

    /// How long an object stays after it has expired. With a feed, the margin is only as long as this store needs it.
    fn margin(self, inner: &Inner) -> Duration {
        inner.store.abilities().change_log.filter(|_| self.has_feed).map_or(MARGIN, |log| log.delay() * 2)
    }
}

/// What a search has found, and what it has cost.
#[derive(Default)]
struct Tally {
    took: Duration,
    /// The part of that time that went into removals, including the rests after them.
    removing: Duration,
    /// The other rests, in which the search gave way to other work.
    rested: Duration,
    kept: u32,
    removed: u32,
    /// The time until the next object is due. It is zero if some were removed, because more are then likely.
    next_removal_in: Duration,
}

impl Tally {
    /// Counts an object that is due after this time, or has been removed if the time is zero.
    fn count(&mut self, due_in: Duration) {
        let count = if due_in.is_zero() { &mut self.removed } else { &mut self.kept };
        *count = count.saturating_add(1);
        self.next_removal_in = self.next_removal_in.min(due_in);
    }

    /// Removals do not lengthen the pause. Otherwise, a growing backlog would be searched less and less often.
    fn spent_on_kept(&self, total: Duration) -> Duration {
        // Listing a key costs the same whether it is kept or not.
        let share = f64::from(self.kept) / (f64::from(self.kept) + f64::from(self.removed)).max(1.0);
        total.saturating_sub(self.removing).mul_f64(share)
    }

    /// A search that spends more time on removals than on live objects is worth repeating soon.
    fn idle_pause(&self) -> Duration {
        self.spent_on_kept(self.took.saturating_sub(self.rested)).saturating_sub(self.removing) * DEADLINE_PAUSE_TIMES
    }
}

/// Starts the task. It ends when the result is dropped.
pub(in crate::engine) fn start(inner: &Arc<Inner>) -> AbortOnDropHandle<()> {
    let lanes = [Lane::NoFeed, Lane::ShortLived, Lane::LongLived, Lane::Deadlines, Lane::DeadlinesWithFeed]
        .map(|lane| run(Arc::downgrade(inner), inner.buckets.changes(), lane));
    AbortOnDropHandle::new(task::spawn("the removal of expired objects", async { drop(join_all(lanes).await) }))
}

async fn run(inner: Weak<Inner>, mut changes: watch::Receiver<()>, lane: Lane) {
    let mut due_at = BTreeMap::<Schedule, Instant>::new();
    // From this time on, a new deadline can end the pause.
    let mut earliest = Instant::now();
    while let Some(inner) = inner.upgrade() {
        let all_props = inner.buckets.all_props();
        let rest = Duration::from_millis(all_props.len() as u64 / BUCKETS_PER_REST_MS).min(FEED_PAUSES[0]);
        let schedules: BTreeSet<_> = all_props
            .into_iter()
            .filter_map(|(_, props)| Schedule::of(&inner, &props).filter(|it| it.lane() == lane))
            .collect_tree();
        let now = Instant::now();
        let first = |schedule: Schedule| now + schedule.pause(&Tally::default()).min(PAUSE_MIN);
        due_at = schedules.into_iter().map(|it| (it, due_at.get(&it).copied().unwrap_or(first(it)))).collect_tree();
        let is_woken = lane == Lane::DeadlinesWithFeed && earliest <= now && take_passed_deadline(&inner);
        let due: BTreeSet<_> =
            due_at.iter().filter(|(_, at)| is_woken || **at <= now).map(|(schedule, _)| *schedule).collect_tree();
        let mut tally = Tally { next_removal_in: Duration::MAX, ..Tally::default() };
        if !due.is_empty()
            && let Some(pacer) = inner.removers.begin().await
        {
            let mut search = Search { inner: &inner, due: &due, pacer, tally: &mut tally, failure: None };
            let began = Instant::now();
            search.all().await;
            search.tally.took = began.elapsed();
            if let Some(error) = search.failure.filter(|error| !is_final(error)) {
                tracing::warn!(target: "ombak::engine::expirer", %error, "some expired objects could not be removed");
            }
        }
        drop(inner);
        earliest = due.first().map_or(earliest, |schedule| Instant::now() + schedule.least_pause(&tally));
        due_at.extend(due.into_iter().map(|schedule| (schedule, Instant::now() + schedule.pause(&tally))));
        if !rest.is_zero() {
            tokio::time::sleep(rest).await;
        }
        // If the engine is gone, this ends at once.
        match due_at.values().min() {
            Some(&next) if lane == Lane::DeadlinesWithFeed => {
                drop(timeout_at(next.min(Instant::now() + FEED_PAUSES[0]), changes.changed()).await)
            }
            Some(&next) => drop(timeout_at(next, changes.changed()).await),
            None => drop(changes.changed().await),
        }
    }
}

/// Whether a deadline that was written through this server has passed. The next search sees all later ones.
fn take_passed_deadline(inner: &Inner) -> bool {
    let has_passed = inner.soonest_deadline_s.load(Ordering::Relaxed) < inner.clock.wall().as_secs();
    if has_passed {
        inner.soonest_deadline_s.store(u64::MAX, Ordering::Relaxed);
    }
    has_passed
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
    tally: &'a mut Tally,
    failure: Option<EngineError>,
}

impl Search<'_> {
    async fn all(&mut self) {
        let is_due = |props: &BucketProps| Schedule::of(self.inner, props).is_some_and(|it| self.due.contains(&it));
        let mut all = self.inner.buckets.all_props();
        all.retain(|(_, props)| is_due(props));
        // A tombstone has no deadline.
        let has_ttl = all.iter().any(|(_, props)| self.inner.expiry(props).ttl.is_some());
        let types: BTreeSet<_> = all.into_iter().map(|(name, _)| name).collect_tree();
        for bucket_type in types {
            let searched = self.bucket_type(&bucket_type).await;
            self.note(searched);
        }
        if has_ttl && self.inner.options.delete_mode == DeleteMode::Keep {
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
            self.rest(0, 0).await;
        }
    }

    async fn bucket(&mut self, bucket: BucketName) -> Result<(), EngineError> {
        let mut after = None;
        while self.is_due(&bucket) {
            let mut keys = self.inner.store.keys(&bucket, after.as_ref(), PAGE_NAMES, &mut Receipt::default()).await?;
            let Some(last) = keys.last().cloned() else { break };
            self.rest(0, 0).await;
            self.drop_live_keys(&bucket, &mut keys).await;
            self.page(keys.into_iter().map(|key| ObjectName { bucket: bucket.clone(), key }).collect()).await;
            after = Some(last);
        }
        Ok(())
    }

    /// Leaves out the keys that are not due, if the store can check a whole page at once.
    async fn drop_live_keys(&mut self, bucket: &BucketName, keys: &mut Vec<Bytes>) {
        let inner = self.inner;
        let Some((ages, schedule)) = inner.store.abilities().ages.zip(Schedule::of_bucket(inner, bucket)) else {
            return;
        };
        let (expiry, mut receipt) = (inner.expiry_in(bucket), Receipt::default());
        let lifetimes = ages.lifetimes(bucket, &mut keys.iter().map(|key| &key[..]), &expiry, &mut receipt);
        // If an object is damaged, each key is checked separately.
        let Ok(lifetimes) = lifetimes.await else { return };
        let (mut lifetimes, cutoff) =
            (lifetimes.into_iter(), inner.clock.wall().saturating_sub(schedule.margin(inner)));
        keys.retain(|_| {
            let due_in = due_in(lifetimes.next().flatten(), cutoff);
            if !due_in.is_zero() {
                self.tally.count(due_in);
            }
            due_in.is_zero()
        });
    }

    async fn rest(&mut self, removed: usize, kept: usize) {
        let began = Instant::now();
        self.inner.removers.rest(&mut self.pacer, removed, kept).await;
        self.tally.rested += began.elapsed();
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
        self.rest(0, 0).await;
        for together in names.chunks(AGES_TOGETHER) {
            let (mut removed, began, rested) = (0, Instant::now(), self.tally.rested);
            for outcome in join_all(together.iter().map(|name| sweep(inner, name))).await {
                let due_in = *outcome.as_ref().unwrap_or(&Duration::MAX);
                removed += usize::from(due_in.is_zero());
                self.tally.count(due_in);
                self.note(outcome.map(drop));
            }
            self.rest(removed, together.len() - removed).await;
            if removed > 0 {
                self.tally.removing += began.elapsed();
                self.tally.rested = rested;
            }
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

/// The time until an object may be removed. `cutoff` is the current time minus the margin.
fn due_in(lifetime: Option<Lifetime>, cutoff: Duration) -> Duration {
    lifetime.map_or(Duration::ZERO, |it| it.renewable_until().map_or(Duration::MAX, |end| end.saturating_sub(cutoff)))
}

/// Removes an object if it has been expired for longer than the margin. Otherwise, returns the time until then.
async fn sweep(inner: &Inner, name: &ObjectName) -> Result<Duration, EngineError> {
    let rule = || Some((inner.expiry_in(&name.bucket), Schedule::of_bucket(inner, &name.bucket)?.margin(inner)));
    let Some((expiry, margin)) = rule() else { return Ok(Duration::MAX) };
    let (demand, cutoff) = (inner.majority_in(&name.bucket), inner.clock.wall().saturating_sub(margin));
    let due_in = due_in(inner.lifetime(name, &expiry, demand, &mut Receipt::default()).await?, cutoff);
    if !due_in.is_zero() {
        return Ok(due_in);
    }
    let _unpaused = inner.expiry_sweep.read().await;
    let consulted = inner.clock.now();
    match inner.consult_datacenters(name).await {
        // The unreachable datacenter may have renewed the object. A later search decides.
        Err(error) if Cause::of(&error) == Some(Cause::DatacenterUnreachable) => return Ok(Duration::MAX),
        consulted => consulted?,
    }
    let _permit = inner.uncounted_permit(name, 0, demand).await?;
    // The property may have changed meanwhile, also at another server.
    inner.buckets.catch_up().await;
    // The other datacenters were not asked for a new deadline register.
    let Some((expiry, margin)) = rule().filter(|(new, _)| new.register() == expiry.register()) else {
        return Ok(Duration::MAX);
    };
    let is_decided = inner.remove_expired(name, (&expiry, margin), consulted, demand).await?;
    Ok(if is_decided { Duration::ZERO } else { Duration::MAX })
}

#[cfg(test)]
#[test]
fn with_deadlines_the_pause_depends_on_the_live_objects_and_the_next_removal() {
    let pauses = |kept: u32, removed: u32, next_removal_s| {
        let work = Duration::from_micros(2) * (kept + removed);
        let next_removal_in = Duration::from_secs(next_removal_s);
        let removing = Duration::from_micros(100) * removed;
        let tally = Tally { took: work * 4 + removing, removing, rested: work * 3, kept, removed, next_removal_in };
        [false, true].map(|has_feed| Schedule { age_max: None, has_feed }.pause(&tally).as_secs())
    };
    assert_eq!(pauses(10, 0, 3600), [60, 1]);
    assert_eq!(pauses(1_000_000, 0, 3600), [200, 200]);
    assert_eq!(pauses(1_000_000, 0, 50), [200, 50]);
    assert_eq!(pauses(1_000_000, 3_000_000, 0), [60, 32]);
}
