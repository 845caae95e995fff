//! Acquires the right to write an object. A write takes its memory, then its turn to claim, then the object's lock, and
//! then its slot in a shared store.

use std::time::Duration;

use crate::domain::dot::Time;
use crate::domain::expiry::Expiry;
use crate::domain::key::ObjectName;
use crate::domain::props::BucketProps;
use crate::engine::expiry::Removal;
use crate::engine::object_locks::ObjectLock;
use crate::engine::shared_slots::Slot;
use crate::engine::{EngineError, Inner};
use crate::store::write_budget::WritePermit;
use crate::store::{Demand, PreparedClaim};
use crate::support::receipt::StoreError;

/// The right to write an object: its lock, and room in the store for the write.
pub(in crate::engine) struct ObjectPermit<'a> {
    _lock: ObjectLock<'a>,
    _write: Option<WritePermit>,
    _claim: Option<Box<ClaimTurn<'a>>>,
    _slot: Option<Slot<'a>>,
}

/// The right to claim an object, which one request of a server has at a time. A conditional write takes the object's
/// lock before its claim, and a removal takes the claim first, so they would otherwise deadlock.
struct ClaimTurn<'a> {
    _prepared: Option<PreparedClaim<'a>>,
    _lock: ObjectLock<'a>,
}

/// The memory for a write, without the bytes of its name and value.
const WRITE_BYTES: usize = 4096;

/// A small object is one row, and each write replaces the whole row. So the store also holds its previous content for a
/// while.
fn memory_bytes(brought_bytes: usize, objects: usize) -> usize {
    brought_bytes.saturating_mul(2).saturating_add(objects * WRITE_BYTES)
}

impl Inner {
    async fn write_memory(&self, bytes: usize, patience: Duration) -> Result<Option<WritePermit>, EngineError> {
        let Some(budget) = self.store.write_budget() else { return Ok(None) };
        budget.acquire_within(bytes, patience).await.map(Some).map_err(|_| EngineError::Timeout)
    }

    /// Like [`bare_permit`](Self::bare_permit), for the objects of a transaction.
    pub(in crate::engine) async fn joint_permit(
        &self,
        names: &[&ObjectName],
        brought_bytes: usize,
        patience: Duration,
    ) -> Result<(Vec<ObjectLock<'_>>, Option<WritePermit>), EngineError> {
        self.removers.note_client_writes(names.len());
        let write = self.write_memory(memory_bytes(brought_bytes, names.len()), patience).await?;
        Ok((self.locks.lock_all(names.iter().copied(), patience).await?, write))
    }

    /// Waits until the store has memory for a write of this size, and then for the object's lock.
    ///
    /// # Errors
    /// [`EngineError::Timeout`] when that takes longer than the demand allows.
    pub(in crate::engine) fn bare_permit(
        &self,
        name: &ObjectName,
        brought_bytes: usize,
        demand: Demand,
    ) -> impl Future<Output = Result<ObjectPermit<'_>, EngineError>> {
        self.removers.note_client_writes(1);
        self.take_permit(name, brought_bytes, demand, true)
    }

    /// The permit for a write that no client has asked for. Background tasks limit their own concurrency.
    pub(in crate::engine) async fn uncounted_permit(
        &self,
        name: &ObjectName,
        demand: Demand,
    ) -> Result<ObjectPermit<'_>, EngineError> {
        self.take_permit(name, 0, demand, false).await
    }

    async fn take_permit(
        &self,
        name: &ObjectName,
        brought_bytes: usize,
        demand: Demand,
        is_for_client: bool,
    ) -> Result<ObjectPermit<'_>, EngineError> {
        let patience = demand.timeout;
        let _write = self.write_memory(memory_bytes(brought_bytes, 1), patience).await?;
        if !self.is_shared() {
            return Ok(ObjectPermit {
                _lock: self.locks.lock(name, patience).await?,
                _write,
                _claim: None,
                _slot: None,
            });
        }
        Box::pin(async move {
            let needs_turn = demand.is_conditional && self.store.mode().datacenters().is_some();
            let _claim = if needs_turn { Some(self.claim_turn(name, patience).await?) } else { None };
            let _lock = self.locks.lock(name, patience).await?;
            let _slot = if is_for_client { Some(self.shared_slots.for_write(demand).await?) } else { None };
            Ok(ObjectPermit { _lock, _write, _claim, _slot })
        })
        .await
    }

    /// Takes the [permit](Self::bare_permit) for a write, and removes the object if it has expired.
    ///
    /// # Errors
    /// [`EngineError::Timeout`], or a failure of the store.
    pub(in crate::engine) async fn permit(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        brought_bytes: usize,
        demand: Demand,
    ) -> Result<ObjectPermit<'_>, EngineError> {
        let permit = self.bare_permit(name, brought_bytes, demand).await?;
        let expiry = self.expiry(props);
        if !expiry.is_on() {
            return Ok(permit);
        }
        self.check_clock(&expiry)?;
        // An update would vanish with an expired map that stays, and a new sibling would revive an expired value.
        let must_remove = demand.is_conditional || (expiry.has_deadlines() && props.keeps_siblings());
        // The future is large, and most writes do not need it.
        Box::pin(async move {
            let (mut permit, mut consulted) = (permit, Time::default());
            // A server whose clock is behind may still be updating the map. The first attempt has not consulted other
            // datacenters, so it cannot remove the map if there are any.
            let may_wait = demand.is_conditional || self.store.mode().datacenters().is_none();
            let is_conditional = may_wait && self.must_claim_to_remove(&expiry);
            let mut removal = Demand { is_conditional, ..demand };
            while self.remove_expired(name, (&expiry, Duration::ZERO), consulted, removal).await? == Removal::Undecided
            {
                drop(permit);
                consulted = self.clock.now();
                let outcome = self.consult_datacenters(name).await;
                removal.is_conditional = self.must_claim_to_remove(&expiry);
                permit =
                    self.bare_permit(name, brought_bytes, if demand.is_conditional { demand } else { removal }).await?;
                match outcome {
                    // The unreachable datacenter may have renewed the object, so it stays.
                    Err(error) if !must_remove && error == StoreError::DatacenterUnreachable => {
                        break;
                    }
                    outcome => outcome?,
                }
                if removal.is_conditional && !demand.is_conditional {
                    // The request that had the previous turn may have removed the map.
                    let repeated = self.remove_expired(name, (&expiry, Duration::ZERO), Time::default(), demand);
                    if repeated.await? != Removal::Undecided {
                        break;
                    }
                    permit = self.claim_for_removal(permit, name, &expiry, demand).await?;
                }
            }
            Ok(permit)
        })
        .await
    }

    /// Whether the removal of an object must exclude the conditional updates of other servers. Such an update would
    /// survive without the map's deadline, and never expire. During a partition, conditional updates are refused.
    pub(super) fn must_claim_to_remove(&self, expiry: &Expiry) -> bool {
        expiry.register().is_some()
            && self.is_shared()
            && self.store.mode().datacenters().is_none_or(|datacenters| datacenters.status().unreachable.is_empty())
    }

    async fn claim_turn(&self, name: &ObjectName, patience: Duration) -> Result<Box<ClaimTurn<'_>>, EngineError> {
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
        let Some(datacenters) = self.store.mode().datacenters() else { return Ok(permit) };
        drop((permit._lock, permit._slot));
        let mut turn = match permit._claim {
            Some(turn) => turn,
            None => self.claim_turn(name, demand.timeout).await?,
        };
        // An unused claim would block the new one.
        turn._prepared = None;
        let slot = self.shared_slots.for_write(Demand { is_conditional: true, ..demand }).await?;
        turn._prepared = Some(datacenters.prepare_claim(name, expiry.register(), demand).await?);
        drop(slot);
        (permit._lock, permit._claim) = (self.locks.lock(name, demand.timeout).await?, Some(turn));
        permit._slot = Some(self.shared_slots.for_write(demand).await?);
        Ok(permit)
    }
}
