//! The replay: at a start, it applies the entries of the log that the tables lack.
//!
//! If a row that an entry needs is damaged, the entry is left out. Its object is marked as damaged, and every read of
//! it fails. All other entries are applied.

use std::sync::Arc;

use bytes::Bytes;

use super::log::{LogError, Recovered};
use super::log_entry::LogEntry;
use super::options::RowLimits;
use super::pace::RUNS_MAX;
use super::tree::Tree;
use super::tree::batch::Batch;
use super::tree::changes::{ChangedRows, Changes};
use super::tree::memtable::Memtable;
use super::tree::merges::NEW_RUNS_MERGED;
use super::tree::view::View;
use super::{maps, metadata, prepare, row_key, row_value};
use crate::receipt::StoreError;
use crate::receipt::watermark::LogPosition;

/// The result of a replay.
#[derive(Debug)]
pub(super) struct Replayed {
    /// The position of the last entry.
    pub(super) last: LogPosition,
    /// The number of writes that were left out. Each is a write to one object, or to one key of a map.
    pub(super) left_out: u64,
    /// The error of a flush that found the disk full. The rows are in memory then, and the log is still needed.
    pub(super) disk_full: Option<StoreError>,
}

/// Applies the entries after `held`, the position up to which the tables are complete. If there are any, the tables
/// have them durably when this returns, and note that there is no log, unless the disk is full.
///
/// # Errors
/// When the log cannot be read, or when the tables fail.
pub(super) fn replay(
    tree: &Tree,
    mut recovered: Recovered,
    held: LogPosition,
    limits: RowLimits,
    unflushed_size_bytes_max: usize,
) -> Result<Replayed, LogError> {
    let mut replayed = Replayed { last: held, left_out: 0, disk_full: None };
    let mut active = tree.active();
    while let Some((position, entry)) = recovered.next()? {
        let changes = change(tree, &LogEntry::decode(entry)?, position, limits, &mut replayed.left_out)?;
        tree.write(&active, changes, position);
        replayed.last = position;
        let memory_use = tree.memory_use(&active);
        if memory_use.size_bytes() >= unflushed_size_bytes_max || memory_use.has_many_bulks() {
            replayed.flush(tree, &mut active, false)?;
        }
    }
    // After a clean stop, there are no entries.
    if replayed.last > held {
        replayed.flush(tree, &mut active, true)?;
    }
    if replayed.left_out > 0 {
        let left_out = replayed.left_out;
        tracing::error!(left_out, "acknowledged writes could not be made again, since rows are damaged");
    }
    Ok(replayed)
}

impl Replayed {
    fn flush(&mut self, tree: &Tree, active: &mut Arc<Memtable>, is_last: bool) -> Result<(), StoreError> {
        if self.disk_full.is_none() {
            match flush(tree, active, self.last, is_last) {
                Err(error) if error.is_disk_full() => self.disk_full = Some(error),
                flushed => flushed?,
            }
        }
        Ok(())
    }
}

/// Flushes the memtable of a tree that has no threads.
///
/// # Errors
/// When the tables fail. Nothing may be flushed after that.
pub(super) fn flush(
    tree: &Tree,
    active: &mut Arc<Memtable>,
    position: LogPosition,
    is_last: bool,
) -> Result<(), StoreError> {
    merge_if_behind(tree)?;
    tree.flush(&tree.freeze(active), metadata::of_flush(position, is_last), || 0.0)
}

/// Merges if there are far more new runs than a running store allows. A long replay adds runs, and so does each start.
///
/// # Errors
/// When the merge fails.
pub(super) fn merge_if_behind(tree: &Tree) -> Result<(), StoreError> {
    while tree.new_runs() >= RUNS_MAX + NEW_RUNS_MERGED && tree.tables().merge_some()? {
        tree.show_tables();
        tree.let_go();
    }
    Ok(())
}

/// The rows that an entry changes. If damage prevents the change, these rows mark the object as damaged.
fn change(
    tree: &Tree,
    entry: &LogEntry,
    position: LogPosition,
    limits: RowLimits,
    left_out: &mut u64,
) -> Result<Changes, StoreError> {
    let mut batch = Batch::new(tree.view());
    if let LogEntry::Map(delta) = entry {
        maps::change::apply_but(&mut batch, delta, &mut |key, damage| {
            *left_out += 1;
            tracing::error!(?key, position = position.0, error = %damage, "a write to a key of a map is left out");
            Ok(())
        })?;
        return Ok(batch.into_prepared().changes);
    }
    match (prepare::add_to(&mut batch, entry, None, limits), entry) {
        (Ok(()), _) => Ok(batch.into_prepared().changes),
        (Err(damage @ StoreError::Damaged { .. }), LogEntry::Delta(name, _)) => {
            *left_out += 1;
            let (key, view) = (row_key::name(name), tree.view());
            let (after, row) = (row_value::lacking(&view, &key), key.row);
            // There is one line in the server's log for each object.
            if view.get(&row).ok().flatten().as_ref() != Some(&after) {
                let position = position.0;
                tracing::error!(?name, position, error = %damage, "an object is damaged since a write to it is left out");
            }
            Ok(ChangedRows::from([(row, Some::<Bytes>(after))]).into())
        }
        (Err(error), _) => Err(error),
    }
}
