//! The state behind the lock of a partition: the numbers of the partition, and a record about them.
//!
//! Some stores call writes durable before the disk has them. A power failure may then lose writes that clients have
//! seen, and the last numbers of the partition with them. But no number may be used for two different changes. So a
//! ledger reserves numbers in advance. It uses no number above a bound that is on disk, and the next start goes on
//! above this bound.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::domain::atomix::{Numbers, Partition};
use crate::store::maps::MapStore;
use crate::store::records::MAP_PARTITIONS;
use crate::support::receipt::{Receipt, StoreError};

/// The number of reserved numbers. A start after a crash skips at most this many.
const RESERVED_AHEAD: u64 = 1 << 16;

/// The record of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Marks {
    /// Timestamps up to this one may have been used.
    #[serde(default)]
    reserved_to: u64,
    /// Removals at positions up to this one may have been forgotten.
    #[serde(default)]
    pub(super) forgotten_to: u64,
}

impl Marks {
    /// The marks of a partition among all records. A partition without a record has none.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] when the record does not decode: a number could be used twice.
    pub(super) fn find(records: &[(Bytes, Bytes)], partition: Partition) -> Result<Self, StoreError> {
        let name = record_name(partition);
        let found = records.iter().find(|(key, _)| *key == name);
        let decode = |value: &Bytes| serde_json::from_slice(value).map_err(|_| damaged());
        found.map_or(Ok(Self::default()), |(_, value)| decode(value))
    }
}

/// The state behind the lock of a partition.
#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) partition: Partition,
    pub(super) numbers: Numbers,
    /// Resolves when the last commit, which wrote these numbers, is durable.
    pub(super) committed: Receipt,
    marks: Marks,
    /// Resolves when the record of the marks is on disk.
    recorded: Receipt,
    /// Timestamps up to this one may be used.
    usable_to: u64,
}

impl Ledger {
    /// A ledger that goes on above all reserved numbers.
    pub(super) fn new(partition: Partition, mut numbers: Numbers, marks: Marks) -> Self {
        numbers.timestamp = numbers.timestamp.max(marks.reserved_to);
        let (committed, recorded) = Default::default();
        Self { partition, numbers, committed, marks, recorded, usable_to: numbers.timestamp }
    }

    /// Waits until all timestamps up to this one may be used.
    ///
    /// # Errors
    /// When the store takes no writes, or a write failed.
    pub(super) async fn reserve(&mut self, store: &dyn MapStore, timestamp: u64) -> Result<(), StoreError> {
        if !store.answers_before_sync() {
            return Ok(());
        }
        // The next half is reserved while this one is used, so nobody waits for the disk.
        if timestamp.saturating_add(RESERVED_AHEAD / 2) > self.marks.reserved_to {
            let reserved_to = timestamp.saturating_add(RESERVED_AHEAD);
            self.put_marks(store, Marks { reserved_to, ..self.marks }).await?;
        }
        if timestamp > self.usable_to {
            if !self.recorded.is_durable() {
                store.hasten_sync();
            }
            (&mut self.recorded).await?;
        }
        if self.recorded.is_durable() {
            self.usable_to = self.marks.reserved_to;
        }
        Ok(())
    }

    /// Gives back the reserved numbers that were not used, so that the next start skips none.
    ///
    /// # Errors
    /// When the store takes no writes.
    pub(super) async fn give_back(&mut self, store: &dyn MapStore) -> Result<(), StoreError> {
        let reserved_to = self.numbers.timestamp;
        if self.marks.reserved_to <= reserved_to {
            return Ok(());
        }
        self.usable_to = reserved_to;
        self.put_marks(store, Marks { reserved_to, ..self.marks }).await
    }

    /// Notes that removals up to this position may be forgotten from now on.
    ///
    /// # Errors
    /// When the store takes no writes.
    pub(super) async fn note_forgotten(&mut self, store: &dyn MapStore, position: u64) -> Result<(), StoreError> {
        if position <= self.marks.forgotten_to {
            return Ok(());
        }
        self.put_marks(store, Marks { forgotten_to: position, ..self.marks }).await
    }

    async fn put_marks(&mut self, store: &dyn MapStore, marks: Marks) -> Result<(), StoreError> {
        let value = serde_json::to_vec(&marks).map_err(|_| damaged())?;
        let mut recorded = Receipt::until_synced();
        store.put_record(record_name(self.partition), Some(value.into()), None, &mut recorded).await?;
        self.recorded = recorded;
        self.marks = marks;
        Ok(())
    }
}

fn record_name(partition: Partition) -> Bytes {
    format!("{MAP_PARTITIONS}{}", partition.number()).into()
}

fn damaged() -> StoreError {
    StoreError::Damaged { what: "state of an Atomix partition" }
}
