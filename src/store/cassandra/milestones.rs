//! Milestones: rows that are written over deleted ones, so that reads can pass many deletions.
//!
//! Cassandra keeps a tombstone for each deletion for days. A read passes all tombstones between the rows of a page, and
//! fails if they are too many. So one in some thousands of these deletions writes no tombstone. It overwrites the row
//! with a milestone, which readers ignore. Then a page of a few rows always ends before it meets too many tombstones.
//!
//! *Spacers* are rows of the same form that follow a large cell, one for every few kilobytes. The database counts a page
//! in rows, so with them a page of content has a limited size in bytes.

use std::ops::Bound;

use bytes::Bytes;

use super::database::{Change, Part, Row, RowKey, Slice, Table};
use super::sections::CONTENT;
use crate::domain::dot::Time;

/// The value of a milestone. It is greater than every other value of its column, because the greater of two values with
/// the same time wins.
const MILESTONE: &[u8] = &[0xff];

/// The average number of deletions for each milestone. Cassandra passes at most 100,000 tombstones.
const DISTANCE: u32 = 4_096;

/// The bytes of a cell for each of its spacers.
pub(super) const SPACING_BYTES: usize = 8 * 1024;
/// The last byte in the place of a spacer. No other place of content ends with it.
const SPACER: u8 = 0xfe;

/// Whether the deletion of a row writes a milestone. This depends only on the key of the row, so the number of
/// milestones stays small.
fn is_milestone(row: &[Part]) -> bool {
    let mut hash = crc32fast::Hasher::new();
    for part in row {
        if let Part::Blob(name) = part {
            hash.update(name);
        }
    }
    hash.finalize().is_multiple_of(DISTANCE)
}

fn milestone(row: RowKey, time: Time) -> Change {
    Change::Put { row, columns: [Some(Bytes::from_static(MILESTONE)), None], time }
}

/// Deletes a row that has only its first column.
pub(super) fn delete_row(row: RowKey, time: Time) -> Change {
    if is_milestone(&row) { milestone(row, time) } else { Change::Delete { rows: Slice::of(row), time } }
}

/// Deletes the first column of a row. Its value must be empty.
pub(super) fn clear_name(row: RowKey, time: Time) -> Change {
    if is_milestone(&row) { milestone(row, time) } else { Change::Clear { row, column: 0, time } }
}

/// Deletes a range of rows. The milestone, if there is one, is written just after the range.
pub(super) fn delete_rows(rows: Slice, time: Time) -> Vec<Change> {
    let behind = match &rows.to {
        Bound::Excluded(end) => Some([&rows.prefix[..], std::slice::from_ref(end)].concat()),
        _ => None,
    };
    let milestone = behind.filter(|behind| is_milestone(behind)).map(|behind| milestone(behind, time));
    [Change::Delete { rows, time }].into_iter().chain(milestone).collect()
}

/// Whether a row is a milestone.
fn has_milestone(table: Table, row: &Row) -> bool {
    // Other sections have values of clients, which can be any bytes.
    (table != Table::Objects || row.key.first() == Some(&Part::Number(CONTENT)))
        && row.columns[0].as_ref().is_some_and(|column| column.value == MILESTONE)
}

/// Whether a row stands for many deletions.
pub(super) fn marks_deletions(table: Table, row: &Row) -> bool {
    has_milestone(table, row) && !(table == Table::Objects && is_spacer(&row.key))
}

/// The spacers for the put of a cell. Their places begin with that of the cell.
pub(super) fn spacers(put: &Change) -> Vec<Change> {
    let Change::Put { row, columns: [Some(value), _], time } = put else { return Vec::new() };
    let Some((Part::Blob(place), before)) = row.split_last() else { return Vec::new() };
    // Each spacer repeats the place. With a very long one, they would fill a page themselves.
    let count = if place.len() > SPACING_BYTES / 2 { 0 } else { value.len() / SPACING_BYTES };
    let spacer = |number: u16| {
        let place = Part::Blob([place, &number.to_be_bytes()[..], &[SPACER]].concat().into());
        milestone([before, &[place]].concat(), *time)
    };
    (0..=u16::MAX).take(count).map(spacer).collect()
}

/// Whether a row of an object is a spacer.
pub(super) fn is_spacer(row: &[Part]) -> bool {
    matches!(row, [Part::Number(CONTENT), _, Part::Blob(place)] if place.last() == Some(&SPACER))
}

/// Removes the value of a milestone from a row. Returns `None` if nothing is left.
pub(super) fn told_by(table: Table, mut row: Row) -> Option<Row> {
    if has_milestone(table, &row) {
        row.columns[0] = None;
    }
    row.columns.iter().any(Option::is_some).then_some(row)
}
