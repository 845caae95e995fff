//! Makes expired objects count as absent. Readers pass over them, and a writer removes them before it looks.

pub(super) mod ages;
pub(super) mod expirer;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::clock::{WallClock, wall_clock};
use super::{Engine, EngineError, Inner, ObjectPermit};
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::expiry;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::props::BucketProps;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::{Demand, Seen};
use crate::support::receipt::{Cause, Receipt};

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
        self.inner.age_max(props)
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
        let Some(age_max) = self.age_max(props) else { return Ok(permit) };
        // The future is large, and most writes do not need it.
        Box::pin(async move {
            let (mut permit, mut consulted) = (permit, Time::default());
            while !self.remove_expired(name, age_max, consulted, demand).await? {
                drop(permit);
                consulted = self.clock.now();
                let outcome = self.consult_datacenters(name).await;
                permit = self.uncounted_permit(name, brought_bytes, demand.timeout).await?;
                match outcome {
                    // The unreachable datacenter may have renewed the object, so it stays.
                    Err(error) if !demand.is_conditional && Cause::of(&error) == Some(Cause::DatacenterUnreachable) => {
                        break;
                    }
                    outcome => outcome?,
                }
            }
            Ok(permit)
        })
        .await
    }

    /// Removes an object if it is older than `age_max`. The caller holds a permit for it. Returns `false` instead if
    /// another datacenter could have renewed the object since the caller `consulted` it.
    pub(super) async fn remove_expired(
        &self,
        name: &ObjectName,
        age_max: Duration,
        consulted: Time,
        demand: Demand,
    ) -> Result<bool, EngineError> {
        // What is removed depends on what was read, so both must meet.
        let demand = Demand { level: demand.level.at_least_majority(), is_conditional: false, ..demand };
        // Where an age costs less than the object, it comes first.
        if self.store.abilities().ages.is_some() {
            let written = self.last_write(name, demand, &mut Receipt::default()).await?;
            if written.is_none() || expiry::is_alive(written, age_max, self.clock.wall()) {
                return Ok(true);
            }
        }
        let known_until =
            self.store.abilities().datacenters.map(|datacenters| datacenters.complete_until(name).max(consulted));
        let mut is_certain = true;
        let resolve = |seen: LiveCells| {
            if !expiry::has_expired(&seen, age_max, self.clock.wall()) {
                return Ok(None);
            }
            is_certain =
                known_until.is_none_or(|time| expiry::has_expired(&seen, age_max, Duration::from_micros(time.0)));
            if !is_certain {
                return Ok(None);
            }
            Ok(Some(Delta { dot: self.clock.draw()?, puts: Vec::new(), floors: expiry::floors_over(&seen) }))
        };
        // The object is gone with this write or without it, and no later write is durable before it.
        if self.update(name, Selection::values(), demand, &mut Receipt::default(), resolve).await? {
            self.objects_expired.fetch_add(1, Ordering::Relaxed);
        }
        Ok(is_certain)
    }
}
