//! What the engine does differently if other datacenters accept writes independently.

use std::time::Duration;

use tokio::time::Instant;

use super::{ClaimTurn, Engine, EngineError, Inner, ObjectPermit, WriteOptions};
use crate::domain::expiry::Expiry;
use crate::domain::key::ObjectName;
use crate::domain::props::BucketProps;
use crate::domain::quorum::Level;
use crate::store::{Demand, OtherDatacenters, Replication};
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
    props: &'a BucketProps,
    options: WriteOptions,
    is_conditional: bool,
    replication: Option<Box<dyn Replication + 'a>>,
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
        let is_conditional = demand.is_conditional;
        let replication = match is_conditional {
            true => None,
            false => {
                datacenters.check_replicas(name, *demand).await.map_err(|error| options.failure(props, error.into()))?
            }
        };
        if replication.is_some() {
            demand.level = Level::majority(demand.level.replicas);
        }
        Ok(Box::new(Self { props, options, is_conditional, replication }))
    }

    /// Call this after the write and before reading its result, because a read can wait for other datacenters.
    pub(super) async fn finish(&mut self, permit: &mut Option<ObjectPermit<'_>>) -> Result<(), EngineError> {
        let sending = self.replication.as_mut().map(|replication| replication.send());
        if !self.is_conditional {
            *permit = None;
        }
        let Some(sending) = sending else { return Ok(()) };
        sending.await.map_err(|error| self.options.failure(self.props, error.into()))
    }
}

impl Inner {
    pub(super) async fn claim_turn(
        &self,
        name: &ObjectName,
        patience: Duration,
    ) -> Result<Box<ClaimTurn<'_>>, EngineError> {
        Ok(Box::new(ClaimTurn { _prepared: None, _lock: self.locks.lock(&("claim", name), patience).await? }))
    }

    /// Unlocks an object, claims it, consults the other datacenters and locks it again. The next conditional write then
    /// needs only local replicas.
    pub(super) async fn claim_for_removal<'a>(
        &'a self,
        mut permit: ObjectPermit<'a>,
        name: &ObjectName,
        expiry: &Expiry,
        demand: Demand,
    ) -> Result<ObjectPermit<'a>, EngineError> {
        let Some(datacenters) = self.store.abilities().datacenters else { return Ok(permit) };
        drop(permit._lock);
        let mut turn = match permit._claim {
            Some(turn) => turn,
            None => self.claim_turn(name, demand.timeout).await?,
        };
        // An unused claim would block the new one.
        turn._prepared = None;
        turn._prepared = Some(datacenters.prepare_claim(name, expiry.register(), demand).await?);
        (permit._lock, permit._claim) = (self.locks.lock(name, demand.timeout).await?, Some(turn));
        self.resolve_doubts(permit, name, demand.timeout).await
    }

    /// Call this before acknowledging a retry, because the first attempt may have reached only the local replicas.
    pub(super) async fn replicate_retry(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        options: WriteOptions,
    ) -> Result<(), EngineError> {
        let Some(datacenters) = self.store.abilities().datacenters else { return Ok(()) };
        let demand = self.demand(options.level(self, props), options.timeout);
        datacenters.replicate(name, demand).await.map_err(|error| options.failure(props, error.into()))
    }

    /// Releases a permit's lock while it resolves earlier writes with unknown outcomes, which needs every datacenter.
    pub(super) async fn resolve_doubts<'a>(
        &'a self,
        mut permit: ObjectPermit<'a>,
        name: &ObjectName,
        patience: Duration,
    ) -> Result<ObjectPermit<'a>, EngineError> {
        let Some(datacenters) = self.store.abilities().datacenters else { return Ok(permit) };
        let started = Instant::now();
        while datacenters.is_in_doubt(name) {
            drop(permit._lock);
            // One request reads the object for all that wait.
            let resolving = self.locks.lock(&("doubt", name), patience.saturating_sub(started.elapsed())).await?;
            datacenters.resolve_doubt(name, patience).await?;
            drop(resolving);
            permit._lock = self.locks.lock(name, patience.saturating_sub(started.elapsed())).await?;
        }
        Ok(permit)
    }

    /// See [`OtherDatacenters::consult`]. This does nothing if there are no such datacenters.
    pub(super) async fn consult_datacenters(&self, name: &ObjectName) -> Result<(), StoreError> {
        let Some(datacenters) = self.store.abilities().datacenters else { return Ok(()) };
        datacenters.consult(name, self.expiry_in(&name.bucket).register()).await
    }

    /// A number that changes whenever objects may have changed without feed entries.
    pub(super) fn feed_history(&self) -> u64 {
        self.buckets.history() ^ self.store.abilities().datacenters.map_or(0, OtherDatacenters::feed_history)
    }
}
