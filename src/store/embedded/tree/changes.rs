//! Rows that are written together, one by one or in bulk.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;

use super::bulk::{Bulk, BulkBuilder};
use super::memtable::ROW_OVERHEAD_BYTES;
use crate::domain::key::prefix_end;
use crate::store::embedded::row_key;

/// Rows by their keys. A row without a value is deleted.
pub(crate) type ChangedRows = BTreeMap<Bytes, Option<Bytes>>;

/// One of these rows.
pub(crate) type ChangedRow = (Bytes, Option<Bytes>);

/// If there are more rows, they are written in bulk. Single writes of so many rows would delay other writers by some
/// milliseconds.
pub(crate) const ROWS_ONE_BY_ONE_MAX: usize = 1024;
/// If there are so many rows, a table with more rows than this gets a bulk of its own.
const ROWS_ASIDE_MAX: usize = 64;

/// Rows that are written together.
#[derive(Default)]
pub(crate) struct Changes {
    /// Rows that are written one by one.
    pub(crate) rows: ChangedRows,
    /// Another such row. Most writes change only one, and a map for it would take time.
    pub(crate) last: Option<ChangedRow>,
    /// Rows that are written in bulk. Each row is in only one of these bulks, and not among the others.
    pub(crate) bulks: Vec<Bulk>,
    /// Earlier bulks of which these replace every row.
    pub(crate) replaced: Vec<Arc<Bulk>>,
}

impl From<ChangedRows> for Changes {
    fn from(rows: ChangedRows) -> Self {
        Self { rows, ..Self::default() }
    }
}

impl Changes {
    /// The approximate memory of the rows in a memtable.
    pub(crate) fn size_bytes(&self) -> usize {
        let rows = self.rows.iter().chain(self.last.iter().map(|(key, value)| (key, value)));
        let sizes = rows.map(|(key, value)| ROW_OVERHEAD_BYTES + key.len() + value.as_ref().map_or(0, Bytes::len));
        sizes.chain(self.bulks.iter().map(Bulk::size_bytes)).sum()
    }

    /// Makes bulks if there are many rows. Each bulk has the rows of one table, so that look-ups in other tables can
    /// skip it.
    pub(crate) fn with_bulks(mut rows: ChangedRows, unread: BulkBuilder) -> Self {
        let mut bulks = Vec::new();
        let unread = unread.finish();
        // Rows in a bulk share their common beginnings. If these are long, single rows would need much more memory.
        let whole_bytes = unread.counts.put_bytes + unread.counts.deleted_bytes;
        if unread.len() > ROWS_ONE_BY_ONE_MAX || whole_bytes > 2 * unread.size_bytes() {
            bulks.push(unread);
        } else {
            rows.extend(unread.iter());
        }
        if rows.len() <= ROWS_ONE_BY_ONE_MAX {
            return Self { rows, bulks, ..Self::default() };
        }
        let mut aside = ChangedRows::new();
        let mut many = mem::take(&mut rows);
        while let Some((first, _)) = many.first_key_value() {
            let table = row_key::table(first).to_vec();
            let others = prefix_end(&table).map_or_else(ChangedRows::new, |end| many.split_off(&end[..]));
            let mut of_table = mem::replace(&mut many, others);
            if of_table.len() <= ROWS_ASIDE_MAX {
                aside.append(&mut of_table);
                continue;
            }
            let mut bulk = BulkBuilder::default();
            // The rows are moved one by one, so that each is freed at once.
            of_table.into_iter().for_each(|(key, value)| bulk.push(&key, value.as_deref()));
            bulks.push(bulk.finish());
        }
        Self { rows: aside, bulks, ..Self::default() }
    }
}
