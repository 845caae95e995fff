//! The interface of a store for Atomix maps. The maps are in the same log and the same tables as the objects.

use bytes::Bytes;

use super::{RecordStore, StoreFuture};
use crate::domain::atomix::{Digest, MapEntry, MapKey, Partition};
use crate::support::receipt::Receipt;

pub(crate) use super::partition::{MapDelta, PartitionEntry, PartitionState};

pub(crate) use crate::domain::atomix::{Change, KeyPage, PageLimits};

/// A store that keeps Atomix maps.
///
/// Its contract adds to that of [every store](super) for receipts and records:
///
/// - A [`MapDelta`] is applied as a whole or not at all. It is visible when `commit_map` returns, and durable when its
///   receipt resolves.
/// - The caller makes the writes of one partition one after another. It locks the partition from the read until
///   `commit_map` returns.
/// - An entry replaces the stored one if its digest is greater. Otherwise it is ignored. So the same delta may be
///   applied twice.
/// - The changes of a partition are read in the order of their positions. Each key appears once, at its last change.
pub trait MapStore: RecordStore {
    /// Whether writes count as durable before they are on disk. Until then a power failure may take them.
    fn answers_before_sync(&self) -> bool;

    /// All partitions that have ever been written, in order.
    fn map_partitions<'a>(&'a self, receipt: &'a mut Receipt) -> StoreFuture<'a, Vec<PartitionState>>;

    /// The stored entry of a key. A removed key has one too.
    fn map_entry<'a>(
        &'a self,
        partition: Partition,
        key: &'a MapKey,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Option<MapEntry>>;

    /// Writes one or several mutations of a partition.
    ///
    /// # Errors
    /// When they were not written, or when that is not certain.
    fn commit_map<'a>(&'a self, delta: MapDelta, receipt: &'a mut Receipt) -> StoreFuture<'a, ()>;

    /// The changes of a partition after a position, in their order. The result has as many as the limits allow, and at
    /// least one if there is any.
    fn map_changes<'a>(
        &'a self,
        partition: Partition,
        after: u64,
        limits: PageLimits,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Change>>;

    /// Keys of a partition, with the removed ones, in the store's own order. The result has as many as the limits
    /// allow. For the first page `after` is empty, and for each later one it is the `next` of the page before.
    fn map_keys<'a>(
        &'a self,
        partition: Partition,
        after: Bytes,
        limits: PageLimits,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, KeyPage>;

    /// Up to `limit` keys that were removed before a time, the oldest first. The time is the `written_ms` of their
    /// deltas.
    fn map_tombstones(
        &self,
        partition: Partition,
        removed_before_ms: u64,
        limit: usize,
    ) -> StoreFuture<'_, Vec<Tombstone>>;
}

/// A removed key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tombstone {
    pub key: MapKey,
    /// The digest of the removal.
    pub digest: Digest,
    /// The position of the removal among the changes.
    pub position: u64,
}
