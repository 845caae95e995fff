//! A *cleanup* moves the cells of one data type to a new id, so that its scans no longer meet old tombstones. Scans
//! [jump over](super::tree::empty_ranges) long runs of tombstones, so it is needed only for those that lie scattered
//! between live rows, and to pack an object that has shrunk.
//!
//! The flusher runs one cleanup at a time, in small steps:
//!
//! 1. **Count** the rows and tombstones, to decide whether a copy is worthwhile.
//! 2. **Copy** the cells. Readers still use the old id, and writers change both copies.
//! 3. **Switch** the header to the new id, and queue a sweep of the old one. A small object is packed again.
//!
//! Removed rows are never copied: no copy begins while the object has a floor, and a new floor cancels the copy.
//!
//! No step is logged, because no step changes the object's value. A sweep of the new id is stored before the first
//! copied row. After a crash, that sweep deletes the copy unless the header refers to it.

use bytes::Bytes;

use super::commit::Commits;
use super::objects::copy::{ActiveCopy, CopyIds, has_sweeps};
use super::objects::header::Header;
use super::objects::sweep::StepOutcome;
use super::row_key::{self, CELLS, RowId, RowKey};
use super::row_value;
use super::tree::batch::Queued;
use super::tree::changes::ChangedRows;
use super::tree::layers::{Page, TreeView};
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
    Copy,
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
            Phase::Copy => self.copy(commits, view),
            Phase::Switch => self.switch(commits, view),
        };
        let outcome = outcome.unwrap_or_else(|error| {
            warn(&error);
            self.postpone(commits, u64::MAX)
        });
        if outcome == StepOutcome::Finished && !matches!(self.phase, Phase::Count(_)) {
            let mut queue = commits.queue();
            queue.copy = None;
            // It goes first, because a repair mistakes a copy for an unfinished one until this sweep has ended.
            queue.sweeps.add_first(self.sweep_of(self.ids.to));
        }
        outcome
    }

    /// Ends the cleanup. The next attempt follows after `rows` more dead rows.
    fn postpone(&self, commits: &Commits, rows: u64) -> StepOutcome {
        commits.tree.garbage().objects.postpone(&self.name.row, self.waste.rows().saturating_add(rows.max(1)));
        StepOutcome::Finished
    }

    fn sweep_of(&self, id: RowId) -> Queued {
        row_value::queued_sweep(id, &Path::root(), &self.name)
    }

    fn next_page(&mut self, commits: &Commits, view: &TreeView) -> Result<Page, StoreError> {
        let prefix = row_key::table_of(CELLS, self.ids.from);
        let page = view.page(Range::prefix(&prefix), self.after.as_deref(), commits.limits.rows_swept_per_step_max)?;
        self.after.clone_from(&page.resume_after);
        Ok(page)
    }

    fn count(&mut self, commits: &Commits, view: &TreeView, mut counts: Counts) -> Result<StepOutcome, StoreError> {
        let page = self.next_page(commits, view)?;
        counts.tombstones += page.tombstones as u64;
        for size_bytes in page.rows.iter().map(|(key, value)| (key.len() + value.len()) as u64) {
            counts.live += 1 + size_bytes / ROW_BYTES;
            counts.live_bytes += size_bytes;
        }
        self.phase = Phase::Count(counts);
        // Stopping here keeps the cost of counting in proportion to the waste, however large the object is.
        let packed_max = commits.limits.packed_cells_max as u64 / 2;
        if counts.live > packed_max.max(self.waste.repeated) {
            return Ok(self.postpone(commits, counts.live / 2));
        }
        if self.after.is_some() {
            return Ok(StepOutcome::GoesOn);
        }
        let is_worthwhile = counts.live <= packed_max
            || counts.tombstones + self.waste.once > counts.live
            || self.waste.repeated > SKIPS_PER_MOVED_ROW * counts.live;
        if !is_worthwhile || commits.space().admit_compaction(counts.live_bytes).is_err() {
            return Ok(self.postpone(commits, counts.live / 2));
        }
        let stored = view.get(&self.name.row)?;
        let object = row_key::parse_name(self.name.whole.as_ref().unwrap_or(&self.name.row))?;
        let (key, value) = self.sweep_of(self.ids.to);
        let mut queue = commits.queue();
        let header = Header::latest(&queue.active, &self.name, stored, self.ids.from)?;
        if header.is_none_or(|header| header.floors > 0) {
            return Ok(self.postpone(commits, counts.live / 2));
        }
        let written_at = commits.write_unlogged(&queue, ChangedRows::from([(key, Some(value))]));
        queue.copy = Some(ActiveCopy { object, ids: self.ids, written_at });
        self.phase = Phase::Copy;
        Ok(StepOutcome::GoesOn)
    }

    fn copy(&mut self, commits: &Commits, view: &TreeView) -> Result<StepOutcome, StoreError> {
        let mut copies = Vec::new();
        for (source, value) in self.next_page(commits, view)?.rows {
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
            self.phase = Phase::Switch;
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
        let Some(mut header) = Header::latest(&queue.active, &self.name, stored, self.ids.from)? else {
            return Ok(StepOutcome::Finished);
        };
        header.data_type = Some(self.ids.to);
        let mut rows = ChangedRows::new();
        let has_all_rows = first_page.resume_after.is_none() && written_at <= view.sequence();
        if has_all_rows && header.try_pack(&first_page.rows, commits.limits)? {
            rows.extend(first_page.rows.into_iter().map(|(key, _)| (key, None)));
        }
        let (key, value) = self.sweep_of(self.ids.from);
        queue.sweeps.add((key.clone(), value.clone()));
        rows.extend([(key, Some(value)), (self.name.row.clone(), Some(header.encode(&self.name)))]);
        queue.flusher.swept_at = commits.write_unlogged(&queue, rows);
        queue.copy = None;
        Ok(StepOutcome::Finished)
    }
}

fn warn(error: &StoreError) {
    tracing::warn!(%error, "cannot clean up an object that has many deleted rows");
}
