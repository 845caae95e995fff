//! Makes expired objects count as absent. Readers pass over them, and a writer removes them before it looks.

pub(super) mod ages;
pub(super) mod backlog;
mod checks;
pub(super) mod expirer;
mod rebuild;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::clock::WallClock;
use super::{Engine, EngineError, Inner};
use crate::domain::delta::Delta;
use crate::domain::dot::{Dot, Time};
use crate::domain::expiry::{self, Expiry};
use crate::domain::expiry_rules::Rule;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::object;
use crate::domain::props::BucketProps;
use crate::domain::search::IndexRecord;
use crate::domain::selection::LiveCells;
use crate::store::{Demand, ObjectState, Seen};
use crate::support::receipt::Receipt;
use crate::support::wall_clock;

/// The outcome of an attempt to remove an expired object.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Removal {
    Gone,
    Alive,
    /// The object has expired here, but may have been renewed elsewhere.
    Undecided,
}

/// How an engine lets objects expire. By default, only the properties of a bucket make them.
#[derive(Clone)]
pub struct ExpiryOptions {
    /// The age after which objects expire if their bucket lacks the property `expire_after_ms`. Zero means never.
    pub after_default: Duration,
    /// Whether a task removes expired objects.
    pub sweeps: bool,
    /// Tells the time since 1970, for new writes and for ages.
    pub wall_clock: WallClock,
}

impl Default for ExpiryOptions {
    fn default() -> Self {
        Self { after_default: Duration::ZERO, sweeps: true, wall_clock: Arc::new(wall_clock::now) }
    }
}

impl Engine {
    /// The age after which the objects of a bucket expire, by its property or by the default.
    pub(crate) fn age_max(&self, props: &BucketProps) -> Option<Duration> {
        self.inner.expiry(props).ttl
    }

    /// The sweep removes no object until the result is dropped.
    pub(crate) async fn pause_expiry_sweep(&self) -> impl Send + Sync + '_ {
        self.inner.expiry_sweep.write().await
    }

    /// Like [`Inner::check_clock`], for the buckets that a search index may contain.
    pub(crate) fn check_clock(&self, index: &[u8]) -> Result<(), EngineError> {
        if self.inner.has_reliable_clock() {
            return Ok(());
        }
        let catalog = self.inner.buckets.catalog();
        let Some(IndexRecord { id, .. }) = catalog.indexes.get(index) else { return Ok(()) };
        let is_indexed = |rule: &&Rule| match rule.scope.bucket_name() {
            Some(bucket) => catalog.index_of(&bucket) == Some(*id),
            None => catalog.indexes_type(*id, &rule.scope.bucket_type),
        };
        let rules = self.inner.buckets.expiry_rules();
        rules.all().filter(is_indexed).try_for_each(|rule| self.inner.check_clock(&rule.policy.expiry))
    }

    /// The last moment at which an object is alive, since 1970. `None` if it never expires or does not exist.
    pub(crate) async fn expires_at(
        &self,
        name: &ObjectName,
        receipt: &mut Receipt,
    ) -> Result<Option<Duration>, EngineError> {
        Ok(self.inner.read_end(name, &self.inner.expiry_in(&name.bucket), receipt).await?)
    }
}

impl Inner {
    /// How the objects of a bucket expire.
    #[inline]
    pub(super) fn expiry(&self, props: &BucketProps) -> Expiry {
        Expiry::of(props, self.options.expiry.after_default)
    }

    /// The expiry under the present properties of a bucket.
    pub(super) fn expiry_in(&self, bucket: &BucketName) -> Expiry {
        self.buckets.props(bucket).map_or_else(Expiry::off, |props| self.expiry(&props))
    }

    /// Whether an object with this [end](Expiry::end) has expired.
    #[inline]
    pub(super) fn has_passed(&self, end: Option<Duration>) -> bool {
        end.is_some_and(|end| self.clock.wall() > end)
    }

    /// Whether an object with these cells has expired. They must include [`Expiry::selections`].
    #[inline]
    pub(super) fn has_expired(&self, expiry: &Expiry, cells: &LiveCells) -> bool {
        self.has_passed(expiry.end(cells))
    }

    fn has_reliable_clock(&self) -> bool {
        !wall_clock::is_in_doubt() && self.store.has_right_time()
    }

    /// Refuses a request for objects that can expire while the server knows that its clock may be wrong. The read of a
    /// write's result must not call this, because the error says that nothing was written.
    #[inline]
    pub(super) fn check_clock(&self, expiry: &Expiry) -> Result<(), EngineError> {
        if !expiry.is_on() || self.has_reliable_clock() { Ok(()) } else { Err(EngineError::WrongClock) }
    }

    pub(super) fn expired_count(&self) -> u64 {
        self.objects_expired.load(Ordering::Relaxed)
    }

    /// The result of a read, or nothing if `end` has passed.
    pub(super) fn unexpired(&self, end: Option<Duration>, seen: Seen) -> Seen {
        if self.has_passed(end) { Seen::default() } else { seen }
    }

    /// [Inspects](crate::store::Objects::inspect) an object, and also returns its end. An expired object has no values.
    pub(super) async fn inspect_unexpired(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        receipt: &mut Receipt,
    ) -> Result<(ObjectState, Option<Duration>), EngineError> {
        let expiry = self.expiry(props);
        self.check_clock(&expiry)?;
        // An inspection lacks registers and the metadata of large values. The deadline is read first, because a later
        // read could find a new object in the place of an expired one.
        let by_deadline =
            if expiry.has_deadlines() { Some(self.read_end(name, &expiry, receipt).await?) } else { None };
        let had_passed = by_deadline.map(|end| self.has_passed(end));
        let state = self.store.inspect(name, self.majority_of(props), receipt).await?;
        let end = by_deadline.unwrap_or_else(|| expiry.end(&state.values.cells));
        let has_passed = had_passed.unwrap_or_else(|| self.has_passed(end));
        Ok(if has_passed { (ObjectState { values: Seen::default(), ..state }, None) } else { (state, end) })
    }

    /// Removes an object if it has been expired for longer than `margin`. The caller holds a permit for it. The
    /// object stays if another datacenter could have renewed the object since the caller `consulted` it.
    pub(super) async fn remove_expired(
        &self,
        name: &ObjectName,
        (expiry, margin): (&Expiry, Duration),
        consulted: Time,
        demand: Demand,
    ) -> Result<Removal, EngineError> {
        self.try_to_remove(name, (expiry, margin), (consulted, true), demand).await
    }

    /// In a shared store, an update that finds its object alive is acknowledged only until this long after the object's
    /// end. Another server may remove the object after that.
    pub(super) fn update_grace(&self) -> Option<Duration> {
        self.store.mode().shared().map(|shared| shared.clock_skew_max())
    }

    async fn try_to_remove(
        &self,
        name: &ObjectName,
        (expiry, margin): (&Expiry, Duration),
        (consulted, may_wait): (Time, bool),
        demand: Demand,
    ) -> Result<Removal, EngineError> {
        // What is removed depends on what was read, so both must meet.
        let demand = Demand { level: demand.level.at_least_majority(), ..demand };
        // In a local store, reading the age costs less than reading the object.
        if !self.is_shared() {
            match self.lifetime(name, expiry, demand, &mut Receipt::default()).await? {
                None => return Ok(Removal::Gone),
                Some(it) if it.is_alive(self.clock.wall().saturating_sub(margin)) => return Ok(Removal::Alive),
                Some(_) => {}
            }
        }
        // A datacenter that has missed a shortened deadline can extend it at any later time, so it must be consulted.
        let complete_until = self.store.mode().datacenters().map(|datacenters| datacenters.complete_until(name));
        let known_until = complete_until.map(|time| if expiry.register().is_some() { Time(0) } else { time });
        let read_at = self.clock.wall();
        let (mut removal, mut wait) = (Removal::Gone, None);
        let resolve = |seen: LiveCells| {
            let Some(lifetime) = expiry.lifetime(&seen) else { return Ok(None) };
            let is_alive = lifetime.is_alive(self.clock.wall().saturating_sub(margin));
            let Some(renewable_until) = lifetime.renewable_until().filter(|_| !is_alive) else {
                removal = Removal::Alive;
                return Ok(None);
            };
            // The removal cannot be undone, so a recent jump of the clock must not be its only reason.
            let is_older = wall_clock::suspect_since().is_some_and(|jump| lifetime.written < jump);
            if is_older && lifetime.is_alive(self.cautious_time()) {
                return Err(EngineError::WrongClock);
            }
            let cutoff = |time: Time| Duration::from_micros(time.0).saturating_sub(margin);
            if known_until.is_some_and(|time| cutoff(time) <= renewable_until) && lifetime.is_alive(cutoff(consulted)) {
                removal = Removal::Undecided;
                return Ok(None);
            }
            let mut updates = seen.data_type_clock();
            if let Some(grace) = self.update_grace().filter(|_| !updates.is_empty()) {
                // The updates that other servers began in time must be either seen or removed as a whole.
                if may_wait && read_at <= renewable_until + grace * 2 {
                    wait = Some(
                        (renewable_until + grace * 2).saturating_sub(self.clock.wall()) + Duration::from_millis(1),
                    );
                    return Ok(None);
                }
                let time = Time((renewable_until + grace).min(read_at.saturating_sub(grace)).as_micros() as u64);
                updates.join(&updates.entries().iter().map(|&(actor, _)| Dot { actor, time }).collect());
            }
            let mut delta =
                Delta { dot: self.clock.draw()?, puts: Vec::new(), floors: expiry::floors_until(updates, &seen) };
            if object::exists(&seen) {
                delta.mark_as_expiry();
            }
            Ok(Some(delta))
        };
        // The object is gone with this write or without it, and no later write is durable before it.
        if self.update(name, expiry.selections(), demand, &mut Receipt::default(), resolve).await? {
            self.objects_expired.fetch_add(1, Ordering::Relaxed);
        }
        let Some(wait) = wait else { return Ok(removal) };
        tokio::time::sleep(wait).await;
        Box::pin(self.try_to_remove(name, (expiry, margin), (consulted, false), demand)).await
    }
}
