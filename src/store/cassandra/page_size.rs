//! The size of pages. The database counts a page in rows, but fails if it has too many bytes or passes too many deletions.
//! A replica that lacks the rows of a page gets them in one write, which may have 16 MiB.

use super::database::{Part, Row};

/// The greatest number of rows in a page whose rows may have any size.
pub(super) const FIRST_ROWS: usize = 256;
/// The number of rows after a page has failed.
const FEW_ROWS: usize = 4;
/// The size that a page should not exceed, going by the rows before it.
const PAGE_BYTES: usize = 4 * 1024 * 1024;

/// The number of rows in the next page of a read.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageSize {
    pub(super) rows: usize,
    pub(super) rows_max: usize,
}

impl PageSize {
    pub(super) fn up_to(rows_max: usize) -> Self {
        Self { rows: rows_max.min(FIRST_ROWS), rows_max }
    }

    /// Makes the next page small. Returns `false` if it cannot be smaller.
    pub(super) fn shorten(&mut self) -> bool {
        let before = self.rows;
        self.rows = if before > FEW_ROWS { FEW_ROWS } else { 1 };
        self.rows < before
    }

    /// Chooses the size after a page with so many rows and bytes. Milestones stand for deletions, so with them it does
    /// not grow.
    pub(super) fn follow(&mut self, rows: usize, bytes: usize, has_milestones: bool) {
        let wanted = if has_milestones { self.rows } else { self.rows.saturating_mul(2) };
        let fitting = rows.saturating_mul(PAGE_BYTES).checked_div(bytes).unwrap_or(usize::MAX);
        self.rows = wanted.min(fitting).min(self.rows_max).max(1);
    }
}

/// The bytes of keys and values in a page.
pub(super) fn bytes_of(rows: &[Row]) -> usize {
    let keys = rows.iter().flat_map(|row| &row.key).map(Part::size_bytes);
    let values = rows.iter().flat_map(|row| row.columns.iter().flatten()).map(|column| column.value.len());
    keys.chain(values).sum()
}

/// Whether a page was so large that its partition is heavy.
pub(super) fn is_too_large(bytes: usize) -> bool {
    bytes > 3 * PAGE_BYTES
}
