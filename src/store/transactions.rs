//! The ability to write several objects atomically, and to read several objects at one moment.

use super::{ObjectState, OpenObject, StoreFuture};
use crate::domain::cell::CellKey;
use crate::domain::delta::Delta;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::ObjectName;
use crate::support::receipt::{Receipt, StoreError};

pub(crate) const OBJECTS_MAX: usize = 100;

pub(crate) trait Transactions: Sync {
    /// Commits an idempotency key and the deltas of at most [`OBJECTS_MAX`] distinct objects. No reader, crash or copy
    /// of the store separates them. The caller excludes other writes to the objects and to the key.
    ///
    /// # Errors
    /// Those of [`Store::commit`](super::Store::commit), or when the changed rows exceed `rows_bytes_max`.
    fn commit_together(
        &self,
        deltas: Vec<(ObjectName, Delta)>,
        key: Option<UsedKey>,
        rows_bytes_max: usize,
        receipt: &mut Receipt,
    ) -> Result<(), StoreError>;

    /// The current state of all objects. It keeps replaced rows in memory, so the caller must not keep it for long.
    ///
    /// # Errors
    /// While a standby's objects are from different times.
    fn read_view(&self, receipt: &mut Receipt) -> Result<Box<dyn ReadView + '_>, StoreError>;
}

pub(crate) trait ReadView: Send + Sync {
    /// Like [`Store::inspect`](super::Store::inspect).
    fn inspect<'a>(&'a self, name: &'a ObjectName) -> StoreFuture<'a, ObjectState>;

    /// Opens a whole object, and adds the cells of `register` to its values.
    fn open<'a>(
        &'a self,
        name: &'a ObjectName,
        register: Option<&'a CellKey>,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject>;
}
