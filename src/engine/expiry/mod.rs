//! Makes expired objects count as absent. Readers pass over them, and a writer removes them before it looks.

pub(super) mod ages;
pub(super) mod expirer;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::clock::{WallClock, wall_clock};
use super::{Engine, EngineError, Inner};
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::expiry::{self, Expiry};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::props::BucketProps;
use crate::domain::selection::LiveCells;
use crate::store::{Demand, ObjectState, Seen};
use crate::support::receipt::{Receipt, StoreError};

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

impl Engine {
    /// The age after which the objects of a bucket expire, by its property or by the default.
    pub(crate) fn age_max(&self, props: &BucketProps) -> Option<Duration> {
        self.inner.expiry(props).ttl
    }

    /// The sweep removes no object until the result is dropped.
    pub(crate) async fn pause_expiry_sweep(&self) -> impl Send + Sync + '_ {
        self.inner.expiry_sweep.write().await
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
        Expiry::of(props, self.expire_after_default)
    }

    /// The same for the present properties of a bucket.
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

    /// Tells the sweep about a new deadline, if a feed or an index waits for the removal.
    pub(super) fn note_deadline(&self, props: &BucketProps, deadline: Option<Duration>) {
        if let Some(deadline) = deadline.filter(|_| self.reports_removals(props)) {
            self.soonest_deadline_s.fetch_min(deadline.as_secs(), Ordering::Relaxed);
        }
    }

    fn reports_removals(&self, props: &BucketProps) -> bool {
        props.changes_retention().is_some() || self.buckets.is_attached(props)
    }

    /// The result of a read, or nothing if `end` has passed.
    pub(super) fn unexpired(&self, end: Option<Duration>, seen: Seen) -> Seen {
        if self.has_passed(end) { Seen::default() } else { seen }
    }

    /// [Inspects](crate::store::Store::inspect) an object, and also returns its end. An expired object has no values.
    pub(super) async fn inspect_unexpired(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        receipt: &mut Receipt,
    ) -> Result<(ObjectState, Option<Duration>), StoreError> {
        let expiry = self.expiry(props);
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

    /// Removes an object if it has been expired for longer than `margin`. The caller holds a permit for it. Returns
    /// `false` instead if another datacenter could have renewed the object since the caller `consulted` it.
    pub(super) async fn remove_expired(
        &self,
        name: &ObjectName,
        (expiry, margin): (&Expiry, Duration),
        consulted: Time,
        demand: Demand,
    ) -> Result<bool, EngineError> {
        // What is removed depends on what was read, so both must meet.
        let demand = Demand { level: demand.level.at_least_majority(), ..demand };
        // Where an age costs less than the object, it comes first.
        if self.store.abilities().ages.is_some() {
            let lifetime = self.lifetime(name, expiry, demand, &mut Receipt::default()).await?;
            if lifetime.is_none_or(|it| it.is_alive(self.clock.wall().saturating_sub(margin))) {
                return Ok(true);
            }
        }
        // A datacenter that has missed a shortened deadline can extend it at any later time, so it must be consulted.
        let complete_until = self.store.abilities().datacenters.map(|datacenters| datacenters.complete_until(name));
        let known_until = complete_until.map(|time| if expiry.register().is_some() { Time(0) } else { time });
        let mut is_certain = true;
        let resolve = |seen: LiveCells| {
            let expired = expiry.lifetime(&seen).filter(|it| !it.is_alive(self.clock.wall().saturating_sub(margin)));
            let Some(renewable_until) = expired.and_then(|it| it.renewable_until()) else { return Ok(None) };
            let cutoff = |time: Time| Duration::from_micros(time.0).saturating_sub(margin);
            is_certain = known_until.is_none_or(|time| cutoff(time) > renewable_until)
                || expired.is_some_and(|it| !it.is_alive(cutoff(consulted)));
            if !is_certain {
                return Ok(None);
            }
            Ok(Some(Delta { dot: self.clock.draw()?, puts: Vec::new(), floors: expiry::floors_over(&seen) }))
        };
        // The object is gone with this write or without it, and no later write is durable before it.
        if self.update(name, expiry.selections(), demand, &mut Receipt::default(), resolve).await? {
            self.objects_expired.fetch_add(1, Ordering::Relaxed);
        }
        Ok(is_certain)
    }
}
