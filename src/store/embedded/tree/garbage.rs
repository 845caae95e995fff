//! Estimates the disk space that a merge of all tables would free. The crate's own merges look only at the sizes of
//! levels.

use std::sync::atomic::{AtomicU64, Ordering};

use super::memtable::Memtable;
use super::pieces::value_bytes;
use super::shadowed::ShadowedTables;
use super::table_set::TableSet;
use super::waste::WasteByObject;
use crate::store::pacing::Pacer;

/// To look up a row costs about as much as to flush this many bytes.
const LOOK_UP_BYTES: usize = 512;

/// The size of a typical tombstone in a table.
pub(super) const DELETE_MARK_BYTES: u64 = 32;

/// The garbage that has come about since all tables were merged, in bytes.
#[derive(Default)]
pub(crate) struct Garbage {
    bytes: AtomicU64,
    /// Dead cells are counted for their objects, which can be cleaned up without a merge.
    pub(crate) objects: WasteByObject,
    pub(super) shadowed: ShadowedTables,
}

impl Garbage {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, bytes: u64) {
        // Most calls add nothing, and all threads share this counter.
        if bytes > 0 {
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    /// Notes that a merge has dropped garbage that was counted before it.
    pub(crate) fn collect(&self, bytes: u64) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Notes that a value replaces a larger one, as a tombstone does. A value of a similar size brings on a merge by
    /// itself.
    pub(crate) fn note_replaced(&self, before_bytes: usize, after_bytes: usize) {
        if after_bytes < before_bytes / 2 {
            self.add((before_bytes - after_bytes) as u64);
        }
    }
}

/// For each deleted row of a memtable, in order, its size in the tables. `None` if they do not have it.
pub(super) fn deleted_sizes(memtable: &Memtable, stored: &TableSet, slack: impl Fn() -> f64) -> Vec<Option<u64>> {
    if memtable.deletes() == 0 {
        return Vec::new();
    }
    // A row that cannot be read may exist.
    let size = |key: &[u8]| stored.row(key).map_or(Some(0), |row| Some((key.len() + value_bytes(&row?)) as u64));
    let mut pacer = Pacer::begin();
    let deleted = memtable.last_versions().filter(|(_, value)| value.is_none());
    deleted.inspect(|_| pacer.note(LOOK_UP_BYTES, &slack)).map(|(key, _)| size(&key)).collect()
}
