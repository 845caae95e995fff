//! Maintains the entries of the [indexes on fields](crate::domain::query::entries).
//!
//! The log has none of these rows. A replay derives them from the writes and the rules, and the work of a build since
//! the last flush is repeated.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use super::objects::floors::floors_above;
use super::objects::header::Header;
use super::objects::read::{self, StoredObject};
use super::tree::batch::Batch;
use super::tree::layers::TreeView;
use super::tree::view::Range;
use super::{row_key, row_value};
use crate::domain::cell::Cell;
use crate::domain::delta::Delta;
use crate::domain::expiry_rules::Rules;
use crate::domain::index::Term;
use crate::domain::key::{ObjectName, prefix_end};
use crate::domain::query::definition::FieldIndex;
use crate::domain::query::entries::{Affected, EntryChange};
use crate::support::fault;
use crate::support::receipt::StoreError;

/// The rows that one step of a cleanup deletes.
const REMOVED_ROWS_MAX: usize = 1024;

fn cells_for(view: &TreeView, header: Option<&Header>, affected: &Affected<'_>) -> Result<Vec<Cell>, StoreError> {
    let Some(header) = header else { return Ok(Vec::new()) };
    let mut cells = read::live_cells(view, header, &affected.selections())?.into_cells();
    for set in affected.sets(&cells) {
        read::visit_within(view, header, set, affected.member_reader(&mut cells))?;
    }
    Ok(cells)
}

fn row_of(name: &ObjectName, index: &Bytes, term: &Bytes) -> (Bytes, Bytes) {
    let key = row_key::posting(name, index, &Term::Binary(term.clone()));
    let value = row_value::encode_posting(&key, None);
    (key.row, value)
}

/// Adds the entries that a write changes to its batch. `header` is that of the object before the write.
#[inline]
pub(super) fn add_changes(
    batch: &mut Batch,
    indexes: &[FieldIndex],
    name: &ObjectName,
    header: Option<&Header>,
    delta: &Delta,
) -> Result<(), StoreError> {
    let exists = header.is_some_and(|header| header.presence().next().is_some());
    let Some(affected) = Affected::by(delta, indexes, exists) else { return Ok(()) };
    let (view, mut failure) = (batch.view(), Ok(()));
    // A standby or a merge can bring a cell that was removed before.
    let is_stored = |cell: &Cell| {
        let spread = header.filter(|_| cell.dot != delta.dot).and_then(|it| Some((it, it.spread_data_type()?)));
        let Some((header, data_type)) = spread else { return true };
        let floors = floors_above(view, header, data_type, &cell.key.path).map_err(|error| failure = Err(error));
        !floors.unwrap_or_default().iter().any(|floor| floor.covers(&cell.key, cell.dot))
    };
    let changes = affected.changes(cells_for(view, header, &affected)?, is_stored);
    failure?;
    for EntryChange { index, added, removed } in changes.iter().filter(|_| !fault::is_planted("write_omits_entries")) {
        let index = index.stored_name();
        removed.iter().for_each(|term| batch.delete(row_of(name, &index, term).0));
        added.iter().map(|term| row_of(name, &index, term)).for_each(|(key, value)| batch.put(key, value));
    }
    batch.entry_changes = changes;
    Ok(())
}

/// The rows of all entries that a map should have.
pub(super) fn rows_of(
    view: &TreeView,
    name: &ObjectName,
    indexes: &[FieldIndex],
) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
    let affected = Affected::all(indexes);
    let cells = cells_for(view, StoredObject::find(view, name)?.header.as_ref(), &affected)?;
    let mut rows = Vec::new();
    for EntryChange { index, added, .. } in affected.changes(cells, |_| true) {
        let index = index.stored_name();
        rows.extend(added.iter().map(|term| row_of(name, &index, term)));
    }
    Ok(rows)
}

/// Finds the next entries of indexes that the rules lack, from the row `from` on. Also returns the row at which to go on.
pub(super) fn unused_rows(
    view: &TreeView,
    rules: &Arc<Rules>,
    from: &[u8],
) -> Result<(Vec<Bytes>, Option<Bytes>), StoreError> {
    let all = Range::prefix(row_key::all_indexes());
    let range = if from.is_empty() { all } else { Range { start: std::ops::Bound::Included(from.to_vec()), ..all } };
    let (mut rows, mut next) = (Vec::new(), None);
    view.visit(range, |row, value| {
        let (whole, _) = row_value::open(&row.to_bytes(), value.to_bytes())?;
        let (bucket, index) = row_key::parse_index(&whole).ok_or(StoreError::Damaged { what: "index entry" })?;
        let prefix = row_key::index(&bucket, &index);
        if rules.has_dropped(&bucket, &index) {
            rows.push(row.to_bytes());
        } else if row.starts_with(&prefix) {
            next = prefix_end(&prefix).map(Bytes::from);
            return Ok(ControlFlow::Break(()));
        }
        next = (rows.len() == REMOVED_ROWS_MAX).then(|| row.to_bytes());
        Ok(if next.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    Ok((rows, next))
}
