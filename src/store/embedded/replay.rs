//! The replay: at a start, it applies the entries of the log that the tables lack.
//!
//! If a write needs a damaged block, it is *deferred*: it is kept in a row of its own, and every read of its object or
//! Atomix key fails. Each start tries it again, and so does a repair. So it is made once the table is sound.
//!
//! If a row has its checksum but does not decode, no later try can help. The write is left out, and its object is
//! marked as damaged. All other entries are applied.

use std::sync::Arc;

use bytes::Bytes;

use super::backlog::Backlog;
use super::change_rows::OpenChunks;
use super::expiry_rows::stored_rules;
use super::flusher::Frozen;
use super::log::{LogError, Recovered};
use super::log_entry::{self, LogEntry};
use super::options::RowLimits;
use super::throttle::RUNS_MAX;
use super::tree::Tree;
use super::tree::batch::Batch;
use super::tree::changes::{ChangedRows, Changes};
use super::tree::memtable::Memtable;
use super::tree::merges::NEW_RUNS_MERGED;
use super::tree::view::{Range, View};
use super::{actors, maps, metadata, prepare, row_key, row_value};
use crate::domain::atomix::{MapKey, Numbers};
use crate::domain::dot::{ActorId, Time};
use crate::domain::expiry_rules::Rules;
use crate::store::maps::MapDelta;
use crate::store::records::ACTOR_GENERATION;
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;

/// The result of a replay.
pub(super) struct Replayed {
    /// The position of the last entry.
    pub(super) last: LogPosition,
    /// The number of writes that were deferred or left out. Each is a write to one object, or to one key of a map.
    pub(super) left_out: u64,
    /// The error of a flush that found the disk full. The rows are in memory then, and the log is still needed.
    pub(super) disk_full: Option<StoreError>,
    /// The memtable of that flush.
    pub(super) unflushed: Option<Frozen>,
    /// The latest time at which the actor of the directory has written.
    last_time: Time,
}

/// Applies the entries after `held`, the position up to which the tables are complete. If there are any, the tables
/// have them durably when this returns, and note that there is no log, unless the disk is full. The writes of the actor
/// that belongs to `identity` raise the bound of the clock.
///
/// # Errors
/// When the log cannot be read, or when the tables fail.
pub(super) fn replay(
    tree: &Tree,
    mut recovered: Recovered,
    held: LogPosition,
    identity: Option<ActorId>,
    limits: RowLimits,
    unflushed_size_bytes_max: usize,
    backlog: Option<&Backlog>,
) -> Result<Replayed, LogError> {
    let mut replayed = Replayed { last: held, left_out: 0, disk_full: None, unflushed: None, last_time: Time(0) };
    let (mut active, mut chunks) = (tree.active(), OpenChunks::default());
    let mut rules = stored_rules(&tree.view());
    let current_actor = || actors::current(&tree.view(), identity?).ok();
    let mut actor = current_actor();
    let is_any_made = retry_deferred(tree, held, limits, &rules, &mut replayed.left_out)?;
    while let Some((last, encoded)) = recovered.next()? {
        backlog.inspect(|backlog| backlog.replay(last, &encoded));
        let parts = LogEntry::decode(encoded.clone())?.into_parts();
        let positions = ((last.0 + 1).saturating_sub(parts.len() as u64)..).map(LogPosition);
        for ((entry, feeds), position) in parts.into_iter().zip(log_entry::in_feeds(&encoded)).zip(positions) {
            replayed.last_time = replayed.last_time.max(actor.map_or(Time(0), |actor| entry.time_of(actor)));
            let in_feed = entry.object().filter(|_| feeds.any()).cloned();
            let event = entry.event();
            let replaces_actor = matches!(&entry, LogEntry::Record(name, _) if name == ACTOR_GENERATION);
            if let LogEntry::Record(name, value) = &entry {
                rules.read_record(name, value.as_ref());
            }
            let (mut changes, deferred) = change(tree, entry, position, limits, &rules, &mut replayed.left_out)?;
            if let Some(name) = in_feed {
                feeds.entries(&name).for_each(|entry| chunks.add(&entry, event, position, &mut changes));
            }
            for (part, entry) in (0..).zip(deferred) {
                let (key, mut encoded) = (row_key::deferred(position.0, part), Vec::new());
                entry.encode(&mut encoded)?;
                changes.rows.insert(key.row.clone(), Some(row_value::encode_record(&key, &encoded)));
            }
            tree.write(&active, changes, last);
            if replaces_actor {
                actor = current_actor();
                replayed.last_time = Time(0);
            }
        }
        replayed.last = last;
        // A flush never separates the writes of a transaction.
        let memory_use = tree.memory_use(&active);
        if memory_use.size_bytes() >= unflushed_size_bytes_max || memory_use.has_many_bulks() {
            replayed.flush(tree, &mut active, backlog, false)?;
        }
    }
    // After a clean stop, there are no entries.
    if replayed.last > held || is_any_made {
        replayed.flush(tree, &mut active, backlog, true)?;
    }
    if replayed.left_out > 0 {
        let left_out = replayed.left_out;
        tracing::error!(
            left_out,
            "acknowledged writes could not be replayed because rows are damaged: see `ombak repair --help`"
        );
    }
    Ok(replayed)
}

impl Replayed {
    fn flush(
        &mut self,
        tree: &Tree,
        active: &mut Arc<Memtable>,
        backlog: Option<&Backlog>,
        is_last: bool,
    ) -> Result<(), StoreError> {
        // The log of a server has writes beyond the stored bound of its clock.
        if self.last_time > Time(0) && (Time(1)..self.last_time).contains(&metadata::clock_bound(&tree.view())?) {
            tree.write(active, metadata::with_clock_bound(self.last_time), self.last);
        }
        if self.disk_full.is_none() {
            let memtable = Arc::downgrade(active);
            match backlog.map_or(Ok(()), Backlog::prepare_flush).and_then(|()| flush(tree, active, self.last, is_last))
            {
                Err(error) if error.is_disk_full() => {
                    let frozen = memtable.upgrade().filter(|memtable| !Arc::ptr_eq(memtable, active));
                    self.unflushed = frozen.map(|memtable| Frozen { memtable, position: self.last, is_last: false });
                    self.disk_full = Some(error);
                }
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
    tree.flush(&tree.freeze(active), metadata::of_flush(position, is_last), || 0.0)?;
    tree.let_memtables_go();
    Ok(())
}

/// Merges if there are far more new runs than a running store allows. A long replay adds runs, and so does each start.
pub(super) fn merge_if_behind(tree: &Tree) -> Result<(), StoreError> {
    while tree.new_runs() >= RUNS_MAX + NEW_RUNS_MERGED && tree.tables().merge_some()? {
        tree.show_tables();
        tree.let_go();
    }
    Ok(())
}

/// Tries the writes that earlier starts have deferred. Returns whether any was made.
fn retry_deferred(
    tree: &Tree,
    held: LogPosition,
    limits: RowLimits,
    rules: &Rules,
    left_out: &mut u64,
) -> Result<bool, StoreError> {
    let (mut rows, mut is_any_made) = (tree.view().iter(Range::prefix(row_key::all_deferred())), false);
    while let Some((row, value)) = rows.next()? {
        let entry = LogEntry::decode(row_value::content(value)?)?;
        let (mut changes, deferred) = change(tree, entry, held, limits, rules, left_out)?;
        if deferred.is_empty() {
            changes.rows.insert(row, None);
            tree.write(&tree.active(), changes, held);
            is_any_made = true;
        }
    }
    Ok(is_any_made)
}

/// The rows that an entry changes, and the parts of it that must be deferred.
fn change(
    tree: &Tree,
    entry: LogEntry,
    position: LogPosition,
    limits: RowLimits,
    rules: &Rules,
    left_out: &mut u64,
) -> Result<(Changes, Vec<LogEntry>), StoreError> {
    let mut batch = Batch::new(tree.view());
    let has_damaged_block = || !tree.stored().damaged_files().is_empty();
    if let LogEntry::Map(delta) = &entry {
        let mut deferred = Vec::new();
        maps::change::apply_but(&mut batch, delta, &mut |key, damage| {
            *left_out += 1;
            if has_damaged_block() {
                deferred.extend(writes_of_key(delta, key));
                tree.mark_outdated(row_key::map_entry(delta.partition, key).row, damage);
            } else {
                tracing::error!(
                    ?key, position = position.0, error = %damage,
                    "skipped a write to an Atomix map key during log replay"
                );
            }
            Ok(())
        })?;
        return Ok((batch.into_prepared().changes, deferred));
    }
    let rule = entry.object().and_then(|name| rules.applying(&name.bucket));
    match (prepare::add_to(&mut batch, &entry, None, limits, rule.map(Arc::as_ref)), entry.object()) {
        (Ok(()), _) => Ok((batch.into_prepared().changes, Vec::new())),
        (Err(damage @ StoreError::Damaged { .. }), Some(name)) => {
            *left_out += 1;
            let row = row_key::name(name).row;
            if has_damaged_block() {
                tree.mark_outdated(row, damage);
                return Ok((Changes::default(), vec![entry]));
            }
            let before = tree.view().get(&row)?;
            let after = row_value::encode_lacking(before.as_ref());
            // There is one line in the server's log for each object.
            if before.as_ref() != Some(&after) {
                let position = position.0;
                tracing::error!(
                    ?name, position, error = %damage,
                    "an object is damaged because a write to it could not be replayed"
                );
            }
            Ok((ChangedRows::from([(row, Some::<Bytes>(after))]).into(), Vec::new()))
        }
        (Err(error), _) => Err(error),
    }
}

/// The writes of a delta to one key, each as an entry of its own.
fn writes_of_key<'a>(delta: &'a MapDelta, key: &'a MapKey) -> impl Iterator<Item = LogEntry> {
    delta.positioned().filter(move |(_, written, _)| *written == key).map(|(position, key, entry)| {
        let (numbers, entries) = (Numbers { position, ..delta.numbers }, vec![(key.clone(), entry.clone())]);
        LogEntry::Map(MapDelta { numbers, entries, forgotten: Vec::new(), ..*delta })
    })
}
