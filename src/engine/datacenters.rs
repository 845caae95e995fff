//! What the engine does differently if other datacenters accept writes independently.

use super::{Engine, EngineError, Inner, ObjectPermit, WriteOptions};
use crate::domain::key::ObjectName;
use crate::domain::props::BucketProps;
use crate::domain::quorum::Level;
use crate::store::{Demand, OtherDatacenters};
use crate::support::receipt::StoreError;

impl Engine {
    pub(crate) fn has_datacenter_conflict(&self) -> Option<bool> {
        self.inner.store.abilities().has_datacenter_conflict
    }

    pub(crate) fn datacenters(&self) -> Option<&dyn OtherDatacenters> {
        if self.is_shared() { self.inner.store.abilities().datacenters } else { None }
    }
}

/// Keeps an unconditional write from holding its object's lock while it waits for another datacenter.
pub(super) struct RemoteSteps<'a> {
    datacenters: &'a dyn OtherDatacenters,
    name: &'a ObjectName,
    props: &'a BucketProps,
    options: WriteOptions,
    /// The demand of the request.
    demand: Demand,
    needs_all_replicas: bool,
}

impl<'a> RemoteSteps<'a> {
    /// Call this before locking the object. If the write needs remote replicas, this checks that they respond, and
    /// lowers `demand` to a local quorum.
    pub(super) async fn begin(
        datacenters: &'a dyn OtherDatacenters,
        name: &'a ObjectName,
        props: &'a BucketProps,
        options: WriteOptions,
        demand: &mut Demand,
    ) -> Result<Box<Self>, EngineError> {
        let needs_all_replicas = !demand.is_conditional
            && datacenters.check_replicas(name, *demand).await.map_err(|error| options.failure(props, error.into()))?;
        let steps = Box::new(Self { datacenters, name, props, options, demand: *demand, needs_all_replicas });
        if needs_all_replicas {
            demand.level = Level::majority(demand.level.replicas);
        }
        Ok(steps)
    }

    /// Call this after the write and before reading its result, because a read can wait for other datacenters.
    pub(super) async fn finish(&self, permit: &mut Option<ObjectPermit<'_>>) -> Result<(), EngineError> {
        if !self.demand.is_conditional {
            *permit = None;
        }
        if !self.needs_all_replicas {
            return Ok(());
        }
        self.datacenters
            .replicate(self.name, self.demand)
            .await
            .map_err(|error| self.options.failure(self.props, error.into()))
    }
}

impl Inner {
    /// See [`OtherDatacenters::consult`]. This does nothing if there are no such datacenters.
    pub(super) async fn consult_datacenters(&self, name: &ObjectName) -> Result<(), StoreError> {
        let Some(datacenters) = self.store.abilities().datacenters else { return Ok(()) };
        datacenters.consult(name).await
    }

    /// A number that changes whenever objects may have changed without feed entries.
    pub(super) fn feed_history(&self) -> u64 {
        self.buckets.history() ^ self.store.abilities().datacenters.map_or(0, OtherDatacenters::feed_history)
    }
}
