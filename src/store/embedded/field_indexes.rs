//! Builds the indexes on fields, and deletes the entries of dropped ones.

use std::sync::Arc;

use bytes::Bytes;

use super::store::EmbeddedStore;
use super::tree::changes::ChangedRows;
use super::tree::layers::TreeView;
use super::{field_entries, row_key};
use crate::domain::expiry_rules::Rules;
use crate::domain::key::ObjectName;
use crate::domain::query::definition::FieldIndex;
use crate::store::{FieldIndexes, StoreFuture};
use crate::support::budget::SMALL_BYTES_MAX;
use crate::support::receipt::{Receipt, StoreError};

/// The memory for a row, besides its key.
const ROW_BYTES: usize = 256;

type Rows = Vec<(Bytes, Bytes)>;

/// Takes names from the end of the list until their rows fill a write.
fn read_some(
    view: &TreeView,
    names: &mut Vec<ObjectName>,
    indexes: &[FieldIndex],
) -> Result<Vec<(ObjectName, Rows)>, StoreError> {
    let (mut found, mut size_bytes) = (Vec::new(), 0);
    while size_bytes < SMALL_BYTES_MAX
        && let Some(name) = names.pop()
    {
        let rows = field_entries::rows_of(view, &name, indexes)?;
        size_bytes += rows.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
        found.push((name, rows));
    }
    Ok(found)
}

impl FieldIndexes for EmbeddedStore {
    fn add_entries<'a>(&'a self, mut names: Vec<ObjectName>, indexes: &'a [FieldIndex]) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            while !names.is_empty() {
                let rows_max = names.len();
                let _permit = self.commits.budget.acquire(SMALL_BYTES_MAX + rows_max * ROW_BYTES).await;
                let (commits, indexes) = (self.commits.clone(), indexes.to_vec());
                // One thread reads and writes, so that even a busy map is soon found unchanged.
                let step = move |view: &TreeView| {
                    let found = read_some(view, &mut names, &indexes)?;
                    let mut queue = commits.writable_queue()?;
                    let (seen, mut rows) = (view.sequence(), ChangedRows::new());
                    for (name, entries) in found {
                        if seen < queue.flusher.frozen_at
                            || queue.active.is_written_since(&row_key::name(&name).row, seen)
                        {
                            names.push(name);
                        } else {
                            rows.extend(entries.into_iter().map(|(key, value)| (key, Some(value))));
                        }
                    }
                    let sequence = commits.write_unlogged(&queue, rows);
                    queue.taken_terms.note_all(sequence);
                    commits.note_growth(&mut queue);
                    Ok(names)
                };
                names = self.scan(&mut Receipt::default(), step).await?;
            }
            Ok(())
        })
    }

    fn remove_dropped(&self, rules: Arc<Rules>, from: Bytes) -> StoreFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            let find = move |view: &TreeView| field_entries::unused_rows(view, &rules, &from);
            let (rows, next) = self.scan(&mut Receipt::default(), find).await?;
            let _permit = self.commits.budget.acquire(rows.iter().map(|row| row.len() + ROW_BYTES).sum()).await;
            let mut queue = self.commits.writable_queue()?;
            self.commits.write_unlogged(&queue, rows.into_iter().map(|row| (row, None)).collect());
            self.commits.note_growth(&mut queue);
            Ok(next)
        })
    }
}
