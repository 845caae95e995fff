//! Removes the values that lose a race between two servers, in buckets without `allow_mult`. A get shows only the newest
//! value there, but indexes and listings would name the others too.
//!
//! A put or delete reads its object again after its write. Of two writes that have not seen each other, the one that ends
//! last finds both.

use std::sync::Arc;
use std::time::Duration;

use super::reaper::Reaper;
use super::{Engine, EngineError, Inner};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::floor::Floor;
use crate::domain::key::ObjectName;
use crate::domain::object;
use crate::domain::props::BucketProps;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::{Demand, Recovery, StoreFuture};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::task::{self, AbortOnDropHandle};

/// If a write fails or its client leaves, the object is read after this time. By then, a replica that was away for a moment
/// has passed the write on.
const LATE_DELAY: Duration = Duration::from_secs(60);

/// A write that may race with another server's. Unless it [ends](Self::end) well, its object is read later.
pub(super) struct Race<'a> {
    inner: &'a Inner,
    name: &'a ObjectName,
    props: &'a BucketProps,
    later: Option<&'a Reaper>,
}

impl Drop for Race<'_> {
    fn drop(&mut self) {
        if let (Some(later), Some(recovery)) = (self.later, self.inner.recovery()) {
            recovery.note_postponed();
            later.notice(self.name, CausalContext::new());
        }
    }
}

impl Engine {
    /// Call this before a put or delete, with the permit for its object. `None` if it cannot leave a hidden value.
    pub(super) fn race<'a>(&'a self, name: &'a ObjectName, props: &'a BucketProps) -> Option<Race<'a>> {
        let later = self.late_races.as_ref().filter(|_| !props.allow_mult)?;
        Some(Race { inner: &self.inner, name, props, later: Some(later) })
    }
}

impl Race<'_> {
    /// Takes the outcome of the write. The request has succeeded even if the losers cannot be removed now.
    pub(super) async fn end(mut self, written: Result<bool, &EngineError>, demand: Demand) {
        let is_over = match written {
            Ok(true) => self.inner.remove_losers(self.name, self.props, demand).await.is_ok(),
            Err(EngineError::Store(error)) => error.is_certain(),
            Ok(false) | Err(_) => true,
        };
        self.later.take_if(|_| is_over);
    }
}

impl Inner {
    async fn remove_losers(&self, name: &ObjectName, props: &BucketProps, demand: Demand) -> Result<bool, EngineError> {
        let demand = Demand { is_conditional: false, ..demand };
        let resolve = |seen: LiveCells| self.without_losers(&seen, props);
        // What a get shows stays the same, so nobody needs the receipt.
        self.update(name, Selection::values(), demand, &mut Receipt::default(), resolve).await
    }

    /// The delta that removes the values which a get does not show, if there are any.
    pub(super) fn without_losers(&self, seen: &LiveCells, props: &BucketProps) -> Result<Option<Delta>, EngineError> {
        let floors: Vec<Floor> = object::hidden(seen, props).into_iter().map(Floor::of_sibling).collect();
        if floors.is_empty() { Ok(None) } else { Ok(Some(Delta { dot: self.clock.draw()?, puts: Vec::new(), floors })) }
    }

    /// The source of [`Engine::is_shared`], which is cheaper.
    pub(super) fn is_shared(&self) -> bool {
        self.store.mode().shared().is_some()
    }

    fn recovery(&self) -> Option<&dyn Recovery> {
        Some(self.store.mode().shared()?.recovery())
    }

    /// Starts the task for the objects that are read later. `None` if no other server writes to the store.
    pub(super) fn start_late_races(self: &Arc<Self>) -> Option<Reaper> {
        if !self.is_shared() {
            return None;
        }
        let inner = self.clone();
        let resolve = move |name, _| inner.clone().resolve_late_race(name);
        Some(Reaper::start(self.removers.clone(), LATE_DELAY, self.options.tombstones_waiting_bytes_max, resolve))
    }

    async fn resolve_late_race(self: Arc<Self>, name: ObjectName) -> Result<(), EngineError> {
        if let (Err(error), Some(recovery)) = (self.resolve_race(&name).await, self.recovery()) {
            tracing::debug!(%error, "a concurrent write replaced a value, and the old value's index entries cannot be \
                removed; the next sweep will retry");
            recovery.note_abandoned();
        }
        Ok(())
    }

    async fn resolve_race(&self, name: &ObjectName) -> Result<(), EngineError> {
        self.buckets.catch_up().await;
        let Some(props) = self.object_props(&name.bucket).filter(|props| !props.allow_mult) else { return Ok(()) };
        let _permit = self.uncounted_permit(name, self.majority_in(&name.bucket)).await?;
        self.remove_losers(name, &props, self.majority_of(&props)).await.map(drop)
    }

    /// Starts the task that cleans up after crashed servers, if the store needs one.
    pub(super) async fn start_recovery(self: &Arc<Self>) -> Result<Option<AbortOnDropHandle<()>>, StoreError> {
        let Some(recovery) = self.recovery() else { return Ok(None) };
        recovery.announce().await?;
        let (inner, recovering) = (self.clone(), self.clone());
        let resolve = move |name: ObjectName| -> StoreFuture<'static, ()> {
            let inner = inner.clone();
            Box::pin(async move {
                inner.resolve_race(&name).await.map_err(|error| match error {
                    EngineError::Store(error) => error,
                    error => StoreError::failed(error.to_string()),
                })
            })
        };
        let recovering = async move {
            if let Some(recovery) = recovering.recovery() {
                recovery.run(&resolve).await;
            }
        };
        Ok(Some(AbortOnDropHandle::new(task::spawn("the crash recovery task", recovering))))
    }
}
