//! Chooses the tables to merge, and keeps merges away from damaged ones.
//!
//! A merge cannot pass a damaged block, and must not drop it: older versions of its rows would come back. So when a
//! merge meets damage, all tables go into *quarantine*: they move to the last level as they are. That level then has
//! several runs, which it never has otherwise. From then on merges use only the levels above it, where the crate keeps
//! the marks of deleted rows. A merge of all tables that succeeds ends the quarantine.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use lsm_tree::compaction::{Leveled, MoveDown, PullDown};
use lsm_tree::{AbstractTree, Table};

use super::damage::{is_bad_file, is_damage, tables_error};
use super::merge_control::{Current, Priority};
use super::sizing::TABLE_BYTES_MAX;
use super::table_files::verify_file;
use super::table_set::{Run, TableSet};
use super::tables::{ALL_OLD_VERSIONS, LEVEL_RUNS_MAX, Tables};
use super::view::Range;
use super::writeback::PIECE_BYTES;
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;
use crate::support::telemetry::registry;

/// The number of new runs at which they are merged. Older tables are written again in the same merge. So with a larger
/// number, merges write less, but a look-up reads the filter of each run.
pub(crate) const NEW_RUNS_MERGED: usize = 12;
/// All tables are merged into a single run if the older ones are at most this many times as large as the new ones. In
/// this case, a merge by levels would write more.
const SINGLE_RUN_TIMES: u64 = 4;
const LAST_LEVEL: u8 = 6;
/// Each level may be this many times as large as the one before. A larger factor needs fewer levels, but each level then
/// rewrites its rows more often.
const LEVEL_TIMES: f32 = 6.0;
/// Above a quarantine, each level may be this many times as large as the one before.
const QUARANTINE_LEVEL_TIMES: u64 = 10;

/// Whether a merge that has failed has left the tables as they were, so that the store can go on without it.
pub(crate) fn is_harmless(error: &StoreError) -> bool {
    error.is_disk_full() || matches!(error, StoreError::Damaged { .. })
}

impl TableSet {
    /// Whether tables are in quarantine.
    pub(crate) fn has_quarantine(&self) -> bool {
        self.level(LAST_LEVEL.into()).count() > 1
    }

    fn level_bytes(&self, level: u8) -> u64 {
        self.level(level.into()).map(Run::size_bytes).sum()
    }
}

impl Tables {
    /// Merges some tables, if it is worth the work. Returns whether the tables have changed.
    ///
    /// # Errors
    /// When the merge fails. Unless that [is harmless](is_harmless), nothing more may be written to these tables.
    pub(crate) fn merge_some(&self) -> Result<bool, StoreError> {
        let merge = |set: &TableSet| match set.has_quarantine() {
            true => self.merge_above_quarantine(set),
            false => self.merge_by_size(set),
        };
        match self.run_merge(Priority::Needed, merge) {
            Err(damage @ StoreError::Damaged { .. }) => self.quarantine()?.then_some(true).ok_or(damage),
            merged => merged,
        }
    }

    /// Merges all tables into one run, without old versions and deleted rows. Returns false if the merge ended early.
    pub(crate) fn merge_all(&self, priority: Priority) -> Result<bool, StoreError> {
        self.run_merge(priority, |set| self.merge_into_one_run(set))
    }

    fn merge_into_one_run(&self, set: &TableSet) -> lsm_tree::Result<()> {
        // The last level is compressed already. It shrinks only by what was deleted or is replaced by newer rows.
        let old_bytes = set.level(LAST_LEVEL.into()).map(Run::size_bytes).max().unwrap_or_default();
        let least_bytes = old_bytes.saturating_sub(set.size_bytes() - old_bytes).saturating_sub(self.garbage.bytes());
        // A very small result may be what frees the disk.
        if least_bytes >= PIECE_BYTES as u64 {
            self.space().admit_compaction(least_bytes)?;
        }
        self.tree().major_compact(self.sizing.table_bytes(set), ALL_OLD_VERSIONS)
    }

    fn run_merge(
        &self,
        priority: Priority,
        merge: impl FnOnce(&TableSet) -> lsm_tree::Result<()>,
    ) -> Result<bool, StoreError> {
        *self.control.current() = Current { priority, reached: Vec::new() };
        self.set_block_size(self.sizing.block_bytes(&self.current()));
        let _owners = self.owners.know(self.tree());
        let (version, first_id) = (self.tree().current_version().id(), self.next_id());
        let _job = registry::begin_job("compaction");
        let merged = self.space().compacting(|| self.write_files(|| merge(&self.current())));
        self.control.syncs.set_paused(false);
        if let Err(error) = merged? {
            return match error {
                lsm_tree::Error::Io(error) if error.kind() == ErrorKind::Interrupted => Ok(false),
                error => match is_damage(&error).then(|| self.find_damage()).flatten() {
                    _ if self.is_stopping() => Ok(false),
                    damage => Err(damage.unwrap_or_else(|| tables_error(error))),
                },
            };
        }
        // There may have been a flush in the meantime. Its tables are in the first level, and are not counted here.
        let after = self.current();
        let merged = after.runs.iter().filter(|run| run.level > 0).flat_map(|run| &run.tables);
        let merged_bytes = merged.filter(|table| table.id() >= first_id).map(|table| table.metadata.file_size).sum();
        self.merged_bytes.fetch_add(merged_bytes, Ordering::Relaxed);
        Ok(self.tree().current_version().id() != version)
    }

    fn merge_by_size(&self, set: &TableSet) -> lsm_tree::Result<()> {
        let (new_runs, new_bytes) = (set.new_runs(), set.level_bytes(0));
        if self.sizing.needs_rewrite(set) && self.space().admit_compaction(set.size_bytes()).is_ok() {
            self.merge_into_one_run(set)?;
            self.sizing.is_rewritten.store(true, Ordering::Relaxed);
            return Ok(());
        }
        if new_runs >= NEW_RUNS_MERGED && set.size_bytes() - new_bytes <= SINGLE_RUN_TIMES * new_bytes {
            return self.merge_into_one_run(set);
        }
        // The crate merges new tables when the first level has a certain number of tables. But a run may have several
        // tables.
        let new_tables = set.level(0).map(|run| run.tables.len()).sum::<usize>().max(1);
        let first_level_tables = (new_tables * NEW_RUNS_MERGED).div_ceil(new_runs.max(1)).min(usize::from(u8::MAX));
        let levels = Leveled::default().with_l0_threshold(first_level_tables as u8);
        let levels = levels.with_level_ratio_policy(vec![LEVEL_TIMES]);
        let tree = self.tree();
        let version = tree.current_version().id();
        let mut table_bytes = self.sizing.table_bytes(set);
        // The crate does nothing if the fullest level has no table that overlaps fewer than 50 table sizes in the next
        // one. A larger size widens that limit, and makes the level less full, so that the new runs get their turn.
        loop {
            tree.compact(Arc::new(levels.clone().with_table_target_size(table_bytes)), ALL_OLD_VERSIONS)?;
            if new_runs < NEW_RUNS_MERGED || tree.current_version().id() != version || table_bytes > set.size_bytes() {
                return Ok(());
            }
            table_bytes *= 2;
        }
    }

    /// Merges a level that is full into the next one. `Leveled` cannot be kept out of the last level.
    fn merge_above_quarantine(&self, set: &TableSet) -> lsm_tree::Result<()> {
        let is_full = |&level: &u8| match level {
            0 => set.new_runs() >= NEW_RUNS_MERGED,
            _ => set.level_bytes(level) > TABLE_BYTES_MAX * QUARANTINE_LEVEL_TIMES.pow(level.into()),
        };
        let Some(level) = (0..LAST_LEVEL - 1).rev().find(is_full) else { return Ok(()) };
        self.tree().compact(Arc::new(PullDown(level, level + 1)), ALL_OLD_VERSIONS)
    }

    /// Moves all tables to the last level. Returns false if that is not possible.
    fn quarantine(&self) -> Result<bool, StoreError> {
        let set = self.current();
        // Into an empty level, the crate would move all runs as one. And flushes may add runs meanwhile.
        if set.new_runs() == set.runs.len() || set.runs.len() + NEW_RUNS_MERGED > LEVEL_RUNS_MAX {
            return Ok(false);
        }
        let mut is_moved = false;
        // Moved tables come in front of those that are there. So the oldest go first.
        for level in (0..LAST_LEVEL).rev().filter(|&level| set.level(level.into()).next().is_some()) {
            let move_down = |_: &TableSet| self.tree().compact(Arc::new(MoveDown(level, LAST_LEVEL)), ALL_OLD_VERSIONS);
            if !self.run_merge(Priority::Needed, move_down)? {
                break;
            }
            is_moved = true;
        }
        Ok(is_moved)
    }

    /// Finds the table on which the last merge has failed, since the crate does not tell. The search begins where the
    /// merge was.
    fn find_damage(&self) -> Option<StoreError> {
        let (set, ahead) = (self.current(), Range::all().after(&self.control.current().reached));
        let mut tables: Vec<_> = set.runs.iter().flat_map(|run| run.tables_of(&ahead).iter().enumerate()).collect();
        tables.dyn_sort_by_key(|(distance, _)| *distance);
        let is_damaged = |table: &&Table| {
            verify_file(&table.path, table.checksum().into_u128(), &|_| {}).is_err_and(|error| is_bad_file(&error))
        };
        let mut tables = tables.into_iter().map(|(_, table)| table).take_while(|_| !self.is_stopping());
        tables.find(is_damaged).map(|table| self.damaged.add(table))
    }
}
