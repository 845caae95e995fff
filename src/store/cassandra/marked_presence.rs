//! Interprets the presence rows and heads that were [removed as listed cells](super::listed_removals).
//!
//! An actor's presence row also stands for the actor's earlier writes to the field, which may not have arrived. Such a
//! removal therefore only *marks* the row. A marked row counts while its actor has an unmarked row inside the field.

use super::database::{Change, Mutation, Partition, Slice};
use super::milestones;
use super::requests::{Effort, Requests, Stream};
use super::rows::ObjectRow;
use super::sections::HEADS;
use crate::support::join::try_join_all;
use crate::support::receipt::StoreError;

const FIRST_PAGE_ROWS: usize = 16;

/// Drops the marked rows that do not count from all rows of an object.
pub(super) fn filter_whole(rows: &mut Vec<ObjectRow>) {
    if rows.iter().any(|row| row.is_marked) {
        let unmarked: Vec<_> = rows.iter().filter(|row| !row.is_marked).map(ObjectRow::key).collect();
        let has_content = |inside: Slice| unmarked.iter().any(|key| inside.contains(key));
        rows.retain(|row| !row.is_marked || has_content(row.rows_inside()));
    }
}

/// Drops the marked rows that do not count from some rows of an object. This needs a read for each marked row.
pub(super) async fn filter_part(
    rows: &mut Vec<ObjectRow>,
    object: &Partition,
    requests: &Requests,
    effort: Effort,
) -> Result<(), StoreError> {
    if rows.iter().any(|row| row.is_marked) {
        let marked = rows.iter().filter(|row| row.is_marked);
        let checking = try_join_all(marked.map(|row| has_content(row, object, requests, effort)));
        let mut have_content = checking.await?.into_iter();
        rows.retain(|row| !row.is_marked || have_content.next() == Some(true));
    }
    Ok(())
}

async fn has_content(
    marked: &ObjectRow,
    object: &Partition,
    requests: &Requests,
    effort: Effort,
) -> Result<bool, StoreError> {
    let mut inside = Stream::new(object.clone(), marked.rows_inside(), FIRST_PAGE_ROWS).growing();
    while !inside.is_ended {
        inside.go_on(requests, effort).await?;
        for row in inside.rows.drain(..) {
            if !ObjectRow::read(row)?.is_marked {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Deletes a marked row that no acknowledged write needs. `effort` must read from every datacenter.
pub(super) async fn purge(
    marked: &ObjectRow,
    object: &Partition,
    requests: &Requests,
    effort: Effort,
) -> Result<(), StoreError> {
    if has_content(marked, object, requests, effort).await? {
        return Ok(());
    }
    // The range also covers failed writes, which would have no presence row if they appeared later.
    let mut changes = milestones::delete_rows(marked.rows_inside(), marked.time);
    if marked.section == HEADS {
        changes.push(Change::Delete { rows: Slice::of(marked.key()), time: marked.time });
    }
    requests.write(&Mutation { partition: object.clone(), changes }, effort).await
}
