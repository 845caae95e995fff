//! Limits the memory that long keys take.
//!
//! The upper part of each table's index stays in memory. For ordinary keys, that part is tiny. But the part contains
//! every sixteenth key of 1 KiB, and every key of 4 KiB, so a client could fill the memory with long names or members.
//! A second, higher limit includes unflushed keys, because a flush cannot refuse them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::tree::Tree;
use super::tree::blocks::{SHORT_KEY_BYTES_MAX, pinned_bytes};
use super::tree::changes::Changes;
use super::tree::view::View;
use crate::support::receipt::StoreError;

/// Unflushed rows, and new versions of existing rows, may take the indexes to this multiple of their limit.
const OVERSHOOT_TIMES_MAX: u64 = 3;
/// The index memory for the longest keys at 32 levels of nesting, with a margin.
const REMOVAL_BYTES_MAX: u64 = 512 * 1024;

/// Refuses rows with long keys while the indexes take too much memory.
#[derive(Default)]
pub(super) struct LongKeys {
    /// The memory of the tables' indexes.
    stored_bytes: AtomicU64,
    /// The store memory that the indexes [need](super::tree::sizing::Sizing::memory_needed_bytes).
    memory_needed_bytes: AtomicU64,
    has_refused: AtomicBool,
}

impl LongKeys {
    /// Notes that the tables have changed.
    pub(super) fn update(&self, tree: &Tree) {
        let stored = tree.stored();
        self.stored_bytes.store(stored.pinned_index_bytes(), Ordering::Relaxed);
        let sizing = &tree.tables().sizing;
        let needed_bytes = sizing.memory_needed_bytes(&stored);
        let before_bytes = self.memory_needed_bytes.swap(needed_bytes, Ordering::Relaxed);
        if before_bytes <= sizing.memory_bytes() && needed_bytes > sizing.memory_bytes() {
            tracing::warn!(
                "the data has outgrown the store's memory, so reads may slow down: `ombak status` says how much it needs"
            );
        }
    }

    pub(super) fn memory_needed_bytes(&self) -> u64 {
        self.memory_needed_bytes.load(Ordering::Relaxed)
    }

    /// Whether the indexes exceed their share, or would with blocks of the usual size.
    fn is_full(&self, tree: &Tree) -> bool {
        self.memory_needed_bytes() > tree.tables().sizing.memory_bytes()
    }

    pub(super) fn used_bytes(&self, tree: &Tree) -> u64 {
        tree.unflushed_pinned_bytes() as u64 + self.stored_bytes.load(Ordering::Relaxed)
    }

    /// Whether a write was refused since the last call, and the indexes still exceed their limit.
    pub(super) fn take_refusal(&self, tree: &Tree) -> bool {
        self.has_refused.swap(false, Ordering::Relaxed) && (self.is_full(tree) || self.used_bytes(tree) > limit(tree))
    }

    /// Whether background work may add keys of these sizes. It leaves half of the limit to clients.
    pub(super) fn has_room(&self, tree: &Tree, mut key_sizes: impl Iterator<Item = usize>) -> bool {
        key_sizes.all(|bytes| bytes <= SHORT_KEY_BYTES_MAX) || self.used_bytes(tree) <= limit(tree) / 2
    }

    /// Checks a write. Rows can always be deleted.
    #[inline]
    pub(super) fn check(&self, tree: &Tree, changes: &Changes) -> Result<(), StoreError> {
        let mut added_bytes: usize = changes.bulks.iter().map(|bulk| bulk.counts.pinned_bytes).sum();
        for (key, value) in &changes.rows {
            added_bytes += value.as_ref().map_or(0, |_| pinned_bytes(key.len()));
        }
        let has_long_header = changes.last.as_ref().is_some_and(|(key, _)| key.len() > SHORT_KEY_BYTES_MAX);
        if added_bytes == 0 && !has_long_header { Ok(()) } else { self.check_long(tree, changes, added_bytes as u64) }
    }

    fn check_long(&self, tree: &Tree, changes: &Changes, added_bytes: u64) -> Result<(), StoreError> {
        let is_full = self.is_full(tree);
        let overshoots = self.used_bytes(tree) + added_bytes > limit(tree) * OVERSHOOT_TIMES_MAX;
        // A removal also rewrites the header and the presence of the enclosing fields.
        let deletes =
            changes.rows.values().any(Option::is_none) || changes.bulks.iter().any(|bulk| bulk.counts.deleted > 0);
        let is_exempt = added_bytes <= if deletes { REMOVAL_BYTES_MAX } else { 0 };
        if (overshoots && !is_exempt) || ((is_full || overshoots) && adds_long_key(tree, changes)?) {
            self.has_refused.store(true, Ordering::Relaxed);
            return Err(StoreError::LongNames { bytes_max: SHORT_KEY_BYTES_MAX });
        }
        Ok(())
    }
}

fn limit(tree: &Tree) -> u64 {
    tree.tables().sizing.index_bytes_max()
}

fn adds_long_key(tree: &Tree, changes: &Changes) -> Result<bool, StoreError> {
    let single = changes.rows.clone().into_iter().chain(changes.last.clone());
    for (key, value) in single.chain(changes.bulks.iter().flat_map(|bulk| bulk.iter())) {
        if value.is_some() && key.len() > SHORT_KEY_BYTES_MAX && tree.view().get(&key)?.is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}
