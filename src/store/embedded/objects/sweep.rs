//! The sweep deletes the rows that floors cover, a limited number at a time, and then the floors.
//!
//! It runs on the flusher's thread, while others write. Each step is first prepared from a view, which may wait for the
//! disk. Then it is applied under the lock of the commits. There the memtable shows which rows have changed since. The
//! queue of sweeps consists of rows that are written together with the floors. So a restart continues them.

use std::collections::{HashSet, VecDeque};
use std::ops::ControlFlow;

use bytes::Bytes;

use super::floors;
use super::header::Header;
use crate::domain::cell::Path;
use crate::domain::context::CausalContext;
use crate::domain::dot::Dot;
use crate::store::embedded::row_key::{self, RowId, RowKey};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::batch::Queued;
use crate::store::embedded::tree::changes::ChangedRows;
use crate::store::embedded::tree::layers::TreeView;
use crate::store::embedded::tree::memtable::{Memtable, SequenceNumber};
use crate::store::embedded::tree::view::{Range, View};
use crate::support::receipt::StoreError;
use crate::support::sorting::CollectTree;

/// The unfinished sweeps. They take turns, so a large removal does not hold up a small one.
#[derive(Default)]
pub(crate) struct Sweeps {
    waiting: VecDeque<Sweep>,
    /// The queue rows of the waiting sweeps, and of the one whose step is being prepared.
    rows: HashSet<Bytes>,
}

/// A sweep: one row of the queue.
pub(crate) struct Sweep {
    queued: Queued,
    /// The rows that had ended when the current pass began. If floors have risen by its end, another pass follows.
    ended_at_start: Option<Ended>,
    /// The last row that the pass has read.
    behind: Option<Bytes>,
}

/// The work of one step of a sweep.
pub(crate) struct Step {
    sweep: Sweep,
    /// The sequence number of the rows that were read.
    seen: SequenceNumber,
    /// Cells that floors cover. If one of them was written after the step was prepared, it stays. It may be live again.
    /// If not, a later pass deletes it.
    dead: Vec<Bytes>,
    /// The end of the sweep, if the step has completed the last pass.
    finish: Option<Finish>,
}

/// The end of a sweep. It is put off if the queue row was written after the step was prepared, because a floor has then
/// risen and covers more rows than the sweep has deleted.
struct Finish {
    data_type: RowId,
    /// The key of the object's header, which counts the floors.
    name: RowKey,
    header_row: Option<Bytes>,
    floor_rows: Vec<Bytes>,
}

/// The rows that a sweep deletes at and under its path.
#[derive(Clone, PartialEq)]
enum Ended {
    /// All rows, since the data type was removed.
    All,
    /// The rows that the floors at the path cover.
    Covered(CausalContext),
}

impl Sweeps {
    /// The stored sweeps.
    pub(crate) fn load(view: &dyn View) -> Result<Self, StoreError> {
        let mut sweeps = Self::default();
        let scanned = view.scan(Range::prefix(row_key::queues()), &mut |row, value| {
            sweeps.add((row, value));
            Ok(ControlFlow::Continue(()))
        });
        match scanned {
            // Rows that are not swept only take space.
            Ok(()) | Err(StoreError::Damaged { .. }) => Ok(sweeps),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Adds the sweep for a row of the queue, unless that row already has one.
    pub(crate) fn add(&mut self, queued: Queued) {
        if self.rows.insert(queued.0.clone()) {
            self.waiting.push_back(Sweep { queued, ended_at_start: None, behind: None });
        }
    }

    /// Adds a sweep that takes the next turn.
    pub(crate) fn add_first(&mut self, queued: Queued) {
        if self.rows.insert(queued.0.clone()) {
            self.waiting.push_front(Sweep { queued, ended_at_start: None, behind: None });
        }
    }

    /// Takes the sweep whose turn it is. The caller must [apply](Step::apply) its step or [abandon](Self::abandon) it.
    pub(crate) fn take_next(&mut self) -> Option<Sweep> {
        self.waiting.pop_front()
    }

    /// Gives up a sweep that was taken. The next startup or the next rise of its floor begins it again.
    pub(crate) fn abandon(&mut self, queue_row: &Bytes) {
        self.rows.remove(queue_row);
    }
}

impl Step {
    /// The [transient](crate::store::embedded::tree::transient) rows that the step deletes. `view` is the one from which
    /// it was prepared.
    pub(crate) fn transient(&self, view: &TreeView) -> Vec<Bytes> {
        // Nobody scans the rows of a removed data type.
        if self.sweep.ended_at_start == Some(Ended::All) {
            return Vec::new();
        }
        view.transient_among(&mut self.dead.iter())
    }

    /// Returns the rows that the step changes, and its outcome. `active` must have all writes since the step was
    /// prepared. `writers_wait` means that a sweep has forced a writer to prepare its write again. No sweep may change a
    /// header before this writer has written.
    pub(crate) fn apply(
        self,
        sweeps: &mut Sweeps,
        active: &Memtable,
        writers_wait: bool,
    ) -> Result<(ChangedRows, StepOutcome), StoreError> {
        let Self { sweep, seen, dead, finish } = self;
        let is_written = |row: &Bytes| active.is_written_since(row, seen);
        let mut changed: ChangedRows =
            dead.into_iter().filter(|row| !is_written(row)).map(|row| (row, None)).collect_tree();
        let Some(Finish { data_type, name, header_row, floor_rows }) = finish else {
            sweeps.waiting.push_back(sweep);
            return Ok((changed, StepOutcome::GoesOn));
        };
        if is_written(sweep.queue_row()) || (writers_wait && !floor_rows.is_empty()) {
            sweeps.waiting.push_back(sweep);
            return Ok((changed, StepOutcome::PutOff));
        }
        if !floor_rows.is_empty()
            && let Some(mut header) = Header::latest(active, &name, header_row, data_type)?
        {
            header.floors = header.floors.saturating_sub(u32::try_from(floor_rows.len()).unwrap_or(u32::MAX));
            changed.insert(name.row.clone(), Some(header.encode(&name)));
        }
        sweeps.rows.remove(sweep.queue_row());
        changed.extend(floor_rows.into_iter().chain([sweep.queued.0]).map(|row| (row, None)));
        Ok((changed, StepOutcome::Finished))
    }
}

/// The outcome of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepOutcome {
    /// There are more rows to read.
    GoesOn,
    /// Other writes have changed the same rows. The sweep tries this step again later.
    PutOff,
    /// The sweep has ended.
    Finished,
}

impl Sweep {
    pub(crate) fn queue_row(&self) -> &Bytes {
        &self.queued.0
    }

    /// Reads the next rows, and prepares their deletion.
    pub(crate) fn prepare(mut self, view: &TreeView, rows_max: usize) -> Result<Step, StoreError> {
        let (key, value) = row_value::open(&self.queued.0, self.queued.1.clone())?;
        let (data_type, path) = row_key::parse_queue(&key)?;
        let name = row_value::decode_queue(value)?;
        let header_row = view.get(&name.row)?;
        let header = header_row.as_ref().map(Header::of_row).transpose()?;
        let mut floor_rows = Vec::new();
        let ended = match header.filter(|header| header.data_type == Some(data_type)) {
            None => Ended::All,
            Some(header) => {
                let mut floors = CausalContext::new();
                for &(actor, _) in &header.actors {
                    let floor = row_key::floor(data_type, &path, actor);
                    if let Some(time) = row_value::time_at(view, &floor)? {
                        floors.see(Dot { actor, time });
                        floor_rows.push(floor.row);
                    }
                }
                Ended::Covered(floors)
            }
        };
        let (dead, is_last) = self.dead_rows(view, data_type, &path, &ended, rows_max)?;
        let has_risen = *self.ended_at_start.get_or_insert_with(|| ended.clone()) != ended;
        if is_last && has_risen {
            self.ended_at_start = None;
            self.behind = None;
        }
        let finish = (is_last && !has_risen).then_some(Finish { data_type, name, header_row, floor_rows });
        Ok(Step { sweep: self, seen: view.sequence(), dead, finish })
    }

    /// Returns the dead rows among the next ones, and whether these were the last rows.
    fn dead_rows(
        &mut self,
        view: &TreeView,
        data_type: RowId,
        path: &Path,
        ended: &Ended,
        rows_max: usize,
    ) -> Result<(Vec<Bytes>, bool), StoreError> {
        if matches!(ended, Ended::Covered(covered) if covered.is_empty()) {
            return Ok((Vec::new(), true));
        }
        let prefix = row_key::subtree(data_type, path);
        let page = view.page(Range::prefix(row_key::scan_prefix(&prefix)), self.behind.as_deref(), rows_max)?;
        let is_last = page.resume_after.is_none();
        self.behind = page.resume_after.or(page.rows.last().map(|(row, _)| row.clone())).or(self.behind.take());
        let mut dead = Vec::new();
        for (row, value) in page.rows {
            if match ended {
                Ended::All => true,
                Ended::Covered(covered) => floors::ends(path, covered, &row, value)?,
            } {
                dead.push(row);
            }
        }
        Ok((dead, is_last))
    }
}
