//! The part of a store that every other part builds on: its mode, health, grants and shutdown.

use bytes::Bytes;

use super::write_budget::WriteBudget;
use super::{Fence, Grant, LocalStore, OtherDatacenters, SharedRecords, SharedStore};
use crate::domain::dot::Time;
use crate::support::receipt::StoreError;
use crate::support::telemetry::health::Outage;
use crate::support::telemetry::measure::{DurableCounts, Measure};

pub trait Control: Send + Sync + 'static {
    fn mode(&self) -> Mode<'_>;

    /// A number that no other store has.
    fn identity(&self) -> u64;

    /// Every write must pass this fence.
    fn fence(&self) -> &Fence;

    /// The budget for writes, if there is a limit. A writer must take a permit before it writes objects or maps. The
    /// store keeps writes in memory until they are in its tables, and the permits limit this memory.
    fn write_budget(&self) -> Option<&WriteBudget>;

    /// The right to issue times up to `needed` at least, and usually later ones. Callers ask again before they have
    /// used up the grant. This does no I/O and never waits.
    ///
    /// A grant may end early. A write of its actor then fails with [`StoreError::NotGranted`], and the next grant has
    /// another actor.
    ///
    /// # Errors
    /// When the store may not issue times.
    fn grant(&self, needed: Time) -> Result<Grant, StoreError>;

    /// Asks for grants of another actor, because the times of the current one are far ahead of `now`.
    ///
    /// # Errors
    /// When the store takes no writes.
    fn replace_actor(&self, now: Time) -> Result<(), StoreError>;

    /// Whether the clock agrees with those of the store, if the store has any.
    fn has_right_time(&self) -> bool;

    /// Makes the store sync all previous writes at once.
    fn hasten_sync(&self);

    /// The reason why the store takes no writes. `None` if it takes them. [A full disk](StoreError::is_disk_full) may
    /// pass, and any other reason lasts until a restart.
    fn failure(&self) -> Option<StoreError>;

    /// Why the store cannot be used now: a failure, or a stall.
    fn outage(&self) -> Option<Outage>;

    /// The number of durable writes and of syncs since the store was opened.
    fn durable_counts(&self) -> DurableCounts;

    /// The figures of the store for `ombak status`.
    fn measures(&self) -> Vec<Measure>;

    /// Makes all previous writes durable, and stops the store. Later writes fail.
    fn close(&self);
}

/// Whether one server or several write to a store.
#[derive(Clone, Copy)]
pub(crate) enum Mode<'a> {
    Local(&'a dyn LocalStore),
    Shared(&'a dyn SharedStore),
}

impl<'a> Mode<'a> {
    pub(crate) fn local(self) -> Option<&'a dyn LocalStore> {
        if let Self::Local(local) = self { Some(local) } else { None }
    }

    pub(crate) fn shared(self) -> Option<&'a dyn SharedStore> {
        if let Self::Shared(shared) = self { Some(shared) } else { None }
    }

    pub(crate) fn datacenters(self) -> Option<&'a dyn OtherDatacenters> {
        self.shared()?.datacenters()
    }

    pub(crate) fn shared_records(self) -> Option<&'a dyn SharedRecords> {
        self.shared().map(SharedStore::shared_records)
    }

    /// Whether this server's copy of the records is current.
    pub(crate) fn knows_records(self) -> bool {
        self.shared_records().is_none_or(SharedRecords::are_known)
    }

    /// See [`SharedStore::settle_type`]. A local store has only one place for objects.
    pub(crate) async fn settle_type(self, bucket_type: &Bytes, replicas: u32) -> Result<(), StoreError> {
        if let Self::Shared(shared) = self { shared.settle_type(bucket_type, replicas).await } else { Ok(()) }
    }
}
