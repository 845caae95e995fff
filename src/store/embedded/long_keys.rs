//! Limits the memory that long keys take.
//!
//! The upper part of each table's index stays in memory. For ordinary keys it is a tiny part of the data. But it has
//! every sixteenth key of 1 KiB, and every key of 4 KiB, so a client could fill the memory with long names or members.

use std::sync::atomic::{AtomicBool, Ordering};

use super::tree::Tree;
use super::tree::changes::Changes;
use super::tree::view::View;
use crate::support::receipt::{Cause, StoreError};

/// A longer key is long.
const KEY_BYTES_MAX: usize = 1024;

/// Refuses new rows with long keys while the indexes take too much memory.
pub(super) struct LongKeys {
    pub(super) index_bytes_max: u64,
    are_refused: AtomicBool,
    has_refused: AtomicBool,
}

impl LongKeys {
    pub(super) fn unlimited() -> Self {
        Self { index_bytes_max: u64::MAX, are_refused: AtomicBool::new(false), has_refused: AtomicBool::new(false) }
    }

    /// Notes that the tables have changed.
    pub(super) fn update(&self, tree: &Tree) {
        self.are_refused.store(tree.stored().pinned_index_bytes() > self.index_bytes_max, Ordering::Relaxed);
    }

    /// Whether a write was refused since the last call, and would still be.
    pub(super) fn take_refusal(&self) -> bool {
        self.has_refused.swap(false, Ordering::Relaxed) && self.are_refused.load(Ordering::Relaxed)
    }

    /// Checks a write. Rows that exist can always be changed and deleted.
    ///
    /// # Errors
    /// When it is refused, or when a row cannot be read.
    pub(super) fn check(&self, tree: &Tree, changes: &Changes) -> Result<(), StoreError> {
        if !self.are_refused.load(Ordering::Relaxed) {
            return Ok(());
        }
        let single = changes.rows.clone().into_iter().chain(changes.last.clone());
        for (key, value) in single.chain(changes.bulks.iter().flat_map(|bulk| bulk.iter())) {
            if value.is_some() && key.len() > KEY_BYTES_MAX && tree.view().get(&key)?.is_none() {
                self.has_refused.store(true, Ordering::Relaxed);
                return Err(Cause::LongNames { bytes_max: KEY_BYTES_MAX }.error());
            }
        }
        Ok(())
    }
}
