//! The [expiry queue](crate::store::expiry_queue). Each entry is a row.
//!
//! The log has no entries for the queue, because a replay derives the rows from the writes and the rules. After a crash,
//! the checks and rebuilds since the last flush are repeated.

use std::time::Duration;

use bytes::Bytes;

use super::commit::Commits;
use super::expiry_rows::row_of;
use super::store::EmbeddedStore;
use super::tree::changes::ChangedRows;
use super::tree::layers::TreeView;
use super::tree::memtable::SequenceNumber;
use super::tree::view::{Range, View};
use super::{row_key, row_value};
use crate::domain::expiry_rules::QueueEntry;
use crate::domain::key::ObjectName;
use crate::store::StoreFuture;
use crate::store::expiry_queue::{Check, ExpiryQueue, RebuildState, Remaining};
use crate::support::budget::SMALL_BYTES_MAX;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::sorting::CollectTree;
use crate::support::telemetry::task::spawn_blocking;

/// The memory for a row of the queue, besides its key.
const ROW_BYTES: usize = 256;

/// The first entries that are due.
#[derive(Default)]
struct DuePage {
    rows: Vec<Bytes>,
    names: Vec<ObjectName>,
    /// The rows that can be deleted without a tombstone.
    transient: Vec<Bytes>,
    seen: SequenceNumber,
    is_full: bool,
}

impl DuePage {
    /// Damaged rows are skipped. A repair rebuilds the queue.
    fn read(view: &TreeView, now: Duration, entries_max: usize) -> Result<Self, StoreError> {
        let end = std::ops::Bound::Excluded(row_key::expiry_entries_at(now.as_secs() + 1));
        let mut rows = view.iter(Range { end, ..Range::prefix(row_key::expiry_entries()) });
        let mut page = Self { seen: view.sequence(), ..Self::default() };
        let mut size_bytes = 0;
        while !page.is_full {
            let (row, value) = match rows.next_uncounted() {
                Ok(Some(row)) => row,
                Ok(None) => break,
                Err(StoreError::Damaged { .. }) => continue,
                Err(error) => return Err(error),
            };
            size_bytes += row.len() + value.len();
            page.names.extend(row_value::open(&row, value).and_then(|(key, _)| row_key::parse_expiry_entry(&key)));
            page.rows.push(row);
            page.is_full = page.rows.len() == entries_max || size_bytes >= SMALL_BYTES_MAX;
        }
        page.transient = view.transient_among(&mut page.rows.iter());
        Ok(page)
    }
}

/// Puts rows, and deletes those of a page that has been checked.
async fn write(commits: &Commits, mut rows: ChangedRows, mut checked: DuePage) -> Result<(), StoreError> {
    let keys = rows.keys().chain(&checked.rows);
    let _permit = commits.budget.acquire(keys.map(|key| 2 * key.len() + ROW_BYTES).sum()).await;
    let mut queue = commits.writable_queue()?;
    // A write that has put the same row again may have come after the check of its object.
    let is_unchanged =
        |row: &Bytes| checked.seen >= queue.flusher.frozen_at && !queue.active.is_written_since(row, checked.seen);
    for row in checked.rows.into_iter().filter(is_unchanged) {
        rows.entry(row).or_insert(None);
    }
    checked.transient.retain(|row| rows.get(row) == Some(&None));
    let sequence = commits.write_unlogged(&queue, rows);
    commits.note_transient(&mut queue, checked.transient, checked.seen, sequence);
    commits.note_growth(&mut queue);
    Ok(())
}

fn puts(rows: impl Iterator<Item = (Bytes, Bytes)>) -> ChangedRows {
    rows.map(|(key, value)| (key, Some(value))).collect_tree()
}

impl ExpiryQueue for EmbeddedStore {
    fn process<'a>(
        &'a self,
        now: Duration,
        entries_max: usize,
        check: &'a Check<'a>,
    ) -> StoreFuture<'a, Option<Remaining>> {
        Box::pin(async move {
            let tree = self.commits.tree.clone();
            let reading =
                spawn_blocking("a read of the expiry queue", move || DuePage::read(&tree.view(), now, entries_max));
            let mut page = reading.await.unwrap_or(Err(StoreError::Closed))?;
            let last = page.rows.last().filter(|_| page.is_full);
            let delay = last.map(|row| now.saturating_sub(row_key::due_time(row).unwrap_or(now)));
            if !page.rows.is_empty() {
                let later = check(std::mem::take(&mut page.names)).await;
                write(&self.commits, puts(later.iter().map(row_of)), page).await?;
            }
            Ok(delay.map(|delay| Remaining { delay, has_full_page: true }))
        })
    }

    fn save_rebuild(&self, entries: Vec<QueueEntry>, progress: Bytes) -> StoreFuture<'_, ()> {
        let key = row_key::own_expiry_progress();
        let value = row_value::encode_record(&key, &progress);
        Box::pin(write(&self.commits, puts(entries.iter().map(row_of).chain([(key.row, value)])), DuePage::default()))
    }

    fn rebuild_state(&self) -> StoreFuture<'_, Option<RebuildState>> {
        Box::pin(async { self.current_rebuild_state().await.map(Some) })
    }

    fn current_rebuild_state(&self) -> StoreFuture<'_, RebuildState> {
        let read = |view: &TreeView| {
            let progress = view.get(&row_key::own_expiry_progress().row)?.map(row_value::content).transpose()?;
            Ok(RebuildState { progress, gaps: Vec::new() })
        };
        Box::pin(async move { self.read_with(&mut Receipt::default(), read).await })
    }
}
