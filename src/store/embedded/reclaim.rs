//! Decides when it is worth a merge of all tables to drop deleted data. The [garbage](super::tree::garbage) must be a
//! part of their size, so that the work stays in proportion to what clients have deleted.

use std::mem;
use std::time::Duration;

use super::tree::Tree;
use super::tree::counts::RowCounts;

/// The time between two decisions.
pub(super) const INTERVAL: Duration = Duration::from_secs(5);
/// The store is quiet if it has written no more rows than this since the last decision.
const QUIET_ROWS_MAX: u64 = 1000;
// A quiet store merges for garbage of this part of the tables' size, but not for less than the given bytes.
const QUIET_PART: u64 = 8;
const QUIET_BYTES_MIN: u64 = 64 * 1024;
/// A busy store merges for garbage of the tables' own size, but not for less than this.
const BUSY_BYTES_MIN: u64 = 64 * 1024 * 1024;

/// The state between two decisions.
#[derive(Default)]
pub(super) struct Reclaimer {
    rows: RowCounts,
    /// The garbage in the memtable, with the numbers of deletes in the store and in the memtable that it is valid for.
    unflushed: ((u64, usize), u64),
    is_damaged: bool,
}

impl Reclaimer {
    /// Whether all tables should be merged now.
    pub(super) fn is_due(&mut self, tree: &Tree) -> bool {
        let before = mem::replace(&mut self.rows, tree.counts());
        let RowCounts { put, deleted, .. } = self.rows.since(before);
        let (stored, deletes) = (tree.stored(), tree.active().deletes());
        let is_worth = if put + deleted <= QUIET_ROWS_MAX {
            if self.unflushed.0 != (self.rows.deleted, deletes) {
                self.unflushed = ((self.rows.deleted, deletes), tree.unflushed_garbage_bytes());
            }
            tree.garbage_bytes() + self.unflushed.1 >= (stored.size_bytes() / QUIET_PART).max(QUIET_BYTES_MIN)
        } else {
            tree.garbage_bytes() >= stored.size_bytes().max(BUSY_BYTES_MIN)
        };
        // After a start, the merge either ends a quarantine or names the damaged file again.
        let is_unexplained = stored.has_quarantine() && stored.damaged_files().is_empty();
        (is_worth || is_unexplained) && !self.is_damaged
    }

    /// Notes that a merge of all tables has met damage, as every further one would.
    pub(super) fn note_damage(&mut self) {
        self.is_damaged = true;
    }
}
