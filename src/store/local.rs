//! What a store can do if only one server writes to it.

use bytes::Bytes;

use super::partition::MapDelta;
use super::{ObjectState, OpenObject, StoreFuture};
use crate::domain::cell::{Cell, CellKey};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::ObjectName;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::top::snapshot::DiskUsage;

pub(crate) const TRANSACTION_OBJECTS_MAX: usize = 100;

/// Objects that have only tombstones, with their contexts, and the position at which the search continues, if it does.
pub(super) type TombstonePage = (Vec<(ObjectName, CausalContext)>, Option<Bytes>);

pub(crate) trait LocalStore: Sync {
    /// Commits an idempotency key and the deltas of at most [`TRANSACTION_OBJECTS_MAX`] distinct objects. No reader, crash or copy
    /// of the store separates them. The caller excludes other writes to the objects and to the key.
    ///
    /// # Errors
    /// Those of [`Objects::commit`](super::Objects::commit), or when the changed rows exceed `rows_bytes_max`. Without
    /// that limit, the writes are copies, which no index can refuse.
    fn commit_together(
        &self,
        deltas: Vec<(ObjectName, Delta)>,
        key: Option<UsedKey>,
        rows_bytes_max: Option<usize>,
        receipt: &mut Receipt,
    ) -> Result<(), StoreError>;

    /// The current state of all objects. It keeps replaced rows in memory, so the caller must not keep it for long.
    ///
    /// # Errors
    /// While a standby's objects are from different times.
    fn read_view(&self, receipt: &mut Receipt) -> Result<Box<dyn ReadView + '_>, StoreError>;

    /// Searches some of the objects for those that have only tombstones, and skips damaged ones. `after` is the position
    /// that the previous call returned.
    fn tombstones(&self, after: Option<Bytes>) -> StoreFuture<'_, TombstonePage>;

    /// Frees the disk space of deleted and replaced data. Returns the size of the data before and after, in bytes.
    ///
    /// # Errors
    /// When the store takes no writes or is damaged, or when its disk is too full.
    fn compact(&self) -> StoreFuture<'_, (u64, u64)>;

    /// Flushes all previous writes to tables, and keeps the files of the current tables until the result is dropped.
    fn pin_tables(&self) -> StoreFuture<'_, Box<dyn Send>>;

    /// Estimates the disk space of the largest buckets. The cost is bounded, however large the store is.
    fn bucket_sizes(&self) -> StoreFuture<'static, DiskUsage>;

    /// Whether other parts of the server may write this many bytes to the disk of the data directory.
    fn can_spare(&self, bytes: u64) -> bool;
}

pub(crate) trait ReadView: Send + Sync {
    /// Like [`Objects::inspect`](super::Objects::inspect).
    fn inspect<'a>(&'a self, name: &'a ObjectName) -> StoreFuture<'a, ObjectState>;

    /// Opens a whole object, and adds the cells of `register` to its values.
    fn open<'a>(
        &'a self,
        name: &'a ObjectName,
        register: Option<&'a CellKey>,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject>;
}

/// Fills a new store before it is opened. This is fastest for what comes in the store's own order.
pub(crate) trait BulkLoad {
    /// Adds keys that no other call has.
    fn put_map(&mut self, delta: &MapDelta) -> Result<(), StoreError>;

    /// Adds live cells to an object. The calls for one object must follow each other.
    fn put_cells(&mut self, name: ObjectName, cells: Vec<Cell>) -> Result<(), StoreError>;

    fn put_used_key(&mut self, key: &UsedKey) -> Result<(), StoreError>;
}
