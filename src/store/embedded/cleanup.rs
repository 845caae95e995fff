//! A *cleanup* moves the rows of one data type to a new id, so that its scans no longer meet old tombstones.
//!
//! The flusher runs one cleanup at a time, in small steps, and runs no [sweep](super::objects::sweep) meanwhile:
//!
//! 1. **Count** the rows and tombstones, to decide whether a copy is worthwhile.
//! 2. **Copy** the cells, floors and pending sweeps. Readers still use the old id, and writers change both copies.
//! 3. **Switch** the header to the new id, and queue a sweep of the old one. A small object is packed again.
//!
//! No step is logged, because no step changes the object's value. A sweep of the new id is stored before the first
//! copied row. After a crash, that sweep deletes the copy unless the header refers to it.

use bytes::Bytes;

use super::commit::{Commits, Queue};
use super::objects::copy::{ActiveCopy, CopyIds, has_sweeps};
use super::objects::header::Header;
use super::objects::sweep::{StepOutcome, Sweeper};
use super::row_key::{self, CELLS, QUEUE, RowKey};
use super::row_value;
use super::tree::changes::ChangedRows;
use super::tree::layers::{Page, TreeView};
use super::tree::memtable::SequenceNumber;
use super::tree::view::{Range, View};
use super::tree::waste::Waste;
use crate::domain::cell::Path;
use crate::support::receipt::StoreError;

/// A large row counts as one more row for each multiple of this size.
const ROW_BYTES: u64 = 512;
/// Moving a row costs about as much as stepping over this many dead rows.
const SKIPS_PER_MOVED_ROW: u64 = 16;

pub(super) struct Cleanup {
    /// The key of the object's header.
    name: RowKey,
    ids: CopyIds,
    waste: Waste,
    phase: Phase,
    /// The last row that the current phase has read.
    after: Option<Bytes>,
}

#[derive(Clone, Copy)]
enum Phase {
    Count(Counts),
    Copy { table: u8 },
    Switch,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    /// The live rows, weighted by their size.
    live: u64,
    live_bytes: u64,
    tombstones: u64,
}

impl Cleanup {
    /// Begins the cleanup of the next due object. `None` if that object is not spread, or its header is unreadable.
    pub(super) fn begin(commits: &Commits) -> Option<Self> {
        let objects = &commits.tree.garbage().objects;
        let (row, waste) = objects.take_due()?;
        let cleanup = Self::of(&commits.tree.view(), row.clone(), waste).inspect_err(warn).ok().flatten();
        if cleanup.is_none() {
            objects.reset(&row);
        }
        cleanup
    }

    fn of(view: &TreeView, row: Bytes, waste: Waste) -> Result<Option<Self>, StoreError> {
        let Some(value) = view.get(&row)? else { return Ok(None) };
        let Some(from) = Header::of_row(&value)?.spread_data_type() else { return Ok(None) };
        let name = row_value::key_of(row, &value)?;
        let ids = CopyIds {
            from,
            to: from.with_suffix(getrandom::u32().map_err(|error| StoreError::failed(error.to_string()))?),
        };
        let is_unused = ids.to != from && !has_sweeps(view, ids.to)?;
        Ok(is_unused.then_some(Self { name, ids, waste, phase: Phase::Count(Counts::default()), after: None }))
    }

    /// Does one step. The memtable must not have been frozen since `view` was taken.
    pub(super) fn step(&mut self, commits: &Commits, view: &TreeView) -> StepOutcome {
        let outcome = match self.phase {
            Phase::Count(counts) => self.count(commits, view, counts),
            Phase::Copy { table } => self.copy(commits, view, table),
            Phase::Switch => self.switch(commits, view),
        };
        let outcome = outcome.unwrap_or_else(|error| {
            warn(&error);
            self.postpone(commits, u64::MAX)
        });
        if outcome == StepOutcome::Finished && !matches!(self.phase, Phase::Count(_)) {
            commits.queue().copy = None;
            // If these sweeps cannot be read now, the next startup finds them.
            let sweeps = Sweeper::load(&commits.tree.view(), &row_key::table_of(QUEUE, self.ids.to));
            // They go first, because a repair mistakes a copy for an unfinished one until its root has been swept.
            sweeps.into_iter().flatten().rev().for_each(|sweep| commits.queue().sweeps.push_front(sweep));
        }
        outcome
    }

    /// Ends the cleanup. The next attempt follows after `rows` more dead rows.
    fn postpone(&self, commits: &Commits, rows: u64) -> StepOutcome {
        commits.tree.garbage().objects.postpone(&self.name.row, self.waste.rows().saturating_add(rows.max(1)));
        StepOutcome::Finished
    }

    fn next_page(&mut self, commits: &Commits, view: &TreeView, table: u8) -> Result<Page, StoreError> {
        let prefix = row_key::table_of(table, self.ids.from);
        let page = view.page(Range::prefix(&prefix), self.after.as_deref(), commits.limits.rows_swept_per_step_max)?;
        self.after.clone_from(&page.resume_after);
        Ok(page)
    }

    fn count(&mut self, commits: &Commits, view: &TreeView, mut counts: Counts) -> Result<StepOutcome, StoreError> {
        let page = self.next_page(commits, view, CELLS)?;
        counts.tombstones += page.tombstones as u64;
        for size_bytes in page.rows.iter().map(|(key, value)| (key.len() + value.len()) as u64) {
            counts.live += 1 + size_bytes / ROW_BYTES;
            counts.live_bytes += size_bytes;
        }
        self.phase = Phase::Count(counts);
        // Stopping here keeps the cost of counting in proportion to the waste, however large the object is.
        if counts.live > self.waste.rows() {
            return Ok(self.postpone(commits, counts.live / 2));
        }
        if self.after.is_some() {
            return Ok(StepOutcome::GoesOn);
        }
        let is_worthwhile = counts.tombstones > counts.live || self.waste.skipped > SKIPS_PER_MOVED_ROW * counts.live;
        if !is_worthwhile || commits.space().admit_compaction(counts.live_bytes).is_err() {
            return Ok(self.postpone(commits, counts.live / 2));
        }
        let object = row_key::parse_name(self.name.whole.as_ref().unwrap_or(&self.name.row))?;
        let (key, value) = row_value::queued_sweep(self.ids.to, &Path::root(), &self.name);
        let mut queue = commits.queue();
        let written_at = commits.write_unlogged(&queue, ChangedRows::from([(key, Some(value))]));
        queue.copy = Some(ActiveCopy { object, ids: self.ids, written_at });
        self.phase = Phase::Copy { table: CELLS };
        Ok(StepOutcome::GoesOn)
    }

    fn copy(&mut self, commits: &Commits, view: &TreeView, table: u8) -> Result<StepOutcome, StoreError> {
        let mut copies = Vec::new();
        for (source, value) in self.next_page(commits, view, table)?.rows {
            copies.push((self.ids.copy_row(&source, value)?, source));
        }
        let has_room = commits.long_keys.has_room(&commits.tree, copies.iter().map(|(_, key)| key.len()))
            && commits.space().admit_compaction(0).is_ok();
        let queue = commits.queue();
        if queue.copy.is_none() || !has_room {
            return Ok(self.postpone(commits, self.waste.rows()));
        }
        // A writer that has changed a row since it was read has also changed its copy.
        copies.retain(|(_, source)| !queue.active.is_written_since(source, view.sequence()));
        let mut rows = ChangedRows::new();
        rows.extend(copies.into_iter().map(|((key, value), _)| (key, Some(value))));
        commits.write_unlogged(&queue, rows);
        if self.after.is_none() {
            self.phase = if table == CELLS { Phase::Copy { table: QUEUE } } else { Phase::Switch };
        }
        Ok(StepOutcome::GoesOn)
    }

    fn switch(&self, commits: &Commits, view: &TreeView) -> Result<StepOutcome, StoreError> {
        let stored = view.get(&self.name.row)?;
        let copied = Range::prefix(&row_key::table_of(CELLS, self.ids.to));
        let first_page = view.page(copied, None, commits.limits.packed_cells_max)?;

        let mut queue = commits.queue();
        let Some(written_at) = queue.copy.as_ref().map(|copy| copy.written_at) else {
            return Ok(self.postpone(commits, self.waste.rows()));
        };
        if commits.has_overtaken_writers() {
            return Ok(StepOutcome::PutOff);
        }
        commits.tree.garbage().objects.reset(&self.name.row);
        let Some(mut header) = self.current_header(&queue, stored)? else { return Ok(StepOutcome::Finished) };
        header.data_type = Some(self.ids.to);
        let mut rows = ChangedRows::new();
        let has_all_rows = first_page.resume_after.is_none() && written_at <= view.sequence();
        if has_all_rows && header.try_pack(&first_page.rows, commits.limits)? {
            rows.extend(first_page.rows.into_iter().map(|(key, _)| (key, None)));
        }
        let (key, value) = row_value::queued_sweep(self.ids.from, &Path::root(), &self.name);
        queue.sweeps.push_back((key.clone(), value.clone()));
        rows.extend([(key, Some(value)), (self.name.row.clone(), Some(header.encode(&self.name)))]);
        queue.swept_at = commits.write_unlogged(&queue, rows);
        queue.copy = None;
        drop(queue);
        // Deletes during the copy may have left tombstones under the new id.
        let deleted = first_page.tombstones as u64;
        commits.tree.garbage().objects.add(&self.name.row, Waste { deleted, skipped: 0 });
        Ok(StepOutcome::Finished)
    }

    /// The header including writes since `stored` was read, so that a busy object cannot delay the switch. `None` if
    /// the data type has been removed.
    fn current_header(&self, queue: &Queue, stored: Option<Bytes>) -> Result<Option<Header>, StoreError> {
        let row = queue.active.get(&self.name.row, SequenceNumber(u64::MAX)).map_or(stored, |version| version.value);
        let header = row.as_ref().map(Header::of_row).transpose()?;
        Ok(header.filter(|header| header.spread_data_type() == Some(self.ids.from)))
    }
}

fn warn(error: &StoreError) {
    tracing::warn!(%error, "cannot clean up an object that has many deleted rows");
}
