//! The sweep deletes the rows that floors cover, a limited number at a time, and then the floors.
//!
//! It runs on the flusher's thread, while others write. Each step is first prepared from a view, which may wait for the
//! disk. Then it is applied under the lock of the commits. There the memtable shows which rows have changed since. The
//! queue of sweeps consists of rows that are written together with the floors. So a restart continues them.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::floors;
use super::header::Header;
use crate::domain::cell::Path;
use crate::domain::context::CausalContext;
use crate::domain::dot::Dot;
use crate::store::embedded::options::RowLimits;
use crate::store::embedded::row_key::{self, RowId, RowKey};
use crate::store::embedded::row_value;
use crate::store::embedded::tree::batch::Queued;
use crate::store::embedded::tree::changes::ChangedRows;
use crate::store::embedded::tree::layers::{Tombstones, TreeView};
use crate::store::embedded::tree::view::{Range, View};
use crate::support::receipt::StoreError;
use crate::support::sorting::CollectTree;

/// The sweeps that have begun.
pub(crate) struct Sweeper {
    limits: RowLimits,
    begun: VecDeque<Sweep>,
    /// Whether the last step was put off because of other writes. If so, another sweep is next.
    was_put_off: bool,
}

/// A sweep: one row of the queue.
struct Sweep {
    queue_row: Bytes,
    data_type: RowId,
    path: Path,
    /// The key of the object's header.
    name: RowKey,
    /// The covered rows at the last step. If floors have risen since then, the sweep begins again.
    ended: Option<Ended>,
    /// The last row that was read.
    behind: Option<Bytes>,
}

/// The work of one step of a sweep.
pub(crate) struct Step {
    sweep: Sweep,
    /// Cells that floors cover. If one of them was written after the step was prepared, it stays. It may be live again.
    /// If not, a later step deletes it.
    dead: Vec<Bytes>,
    /// The end of the sweep, if the step has reached the last row.
    finish: Option<Finish>,
}

/// The end of a sweep. It may only be applied if none of these rows was written after the step was prepared. The header
/// counts the floors, and a floor that has risen covers more rows than the sweep has deleted.
struct Finish {
    /// The header with fewer floors, if the sweep deletes any.
    header: Option<(Bytes, Bytes)>,
    /// The floors to delete.
    floor_rows: Vec<Bytes>,
    /// The row of the queue to delete.
    queue_row: Bytes,
}

/// The rows that a sweep deletes at and under its path.
#[derive(Clone, PartialEq)]
enum Ended {
    /// All rows, since the data type was removed.
    All,
    /// The rows that the floors at the path cover.
    Covered(CausalContext),
}

impl Sweeper {
    pub(crate) fn new(limits: RowLimits) -> Self {
        Self { limits, begun: VecDeque::new(), was_put_off: false }
    }

    /// The stored sweeps whose keys begin with a prefix.
    ///
    /// # Errors
    /// When the queue cannot be read.
    pub(crate) fn load(view: &dyn View, prefix: &[u8]) -> Result<VecDeque<Queued>, StoreError> {
        let mut waiting = VecDeque::new();
        let scanned = view.scan(Range::prefix(prefix), &mut |row, value| {
            waiting.push_back((row, value));
            Ok(ControlFlow::Continue(()))
        });
        match scanned {
            // Rows that are not swept only take space.
            Ok(()) | Err(StoreError::Damaged { .. }) => Ok(waiting),
            Err(error) => Err(error),
        }
    }

    /// Whether the next step should begin another sweep.
    pub(crate) fn wants_another(&self) -> bool {
        self.was_put_off || self.begun.is_empty()
    }

    /// Prepares a step of the queued sweep if there is one, or else of a sweep that has begun. `None` if there is
    /// nothing to do.
    ///
    /// # Errors
    /// When a row cannot be read. This ends the sweep until the next start.
    pub(crate) fn prepare(&mut self, view: &TreeView, queued: Option<Queued>) -> Result<Option<Step>, StoreError> {
        let sweep = match queued {
            // It was queued again during its sweep, and that sweep has deleted everything.
            Some((row, _)) if view.get(&row)?.is_none() => return Ok(None),
            Some((row, value)) => Some(Sweep::begin(row, value)?),
            None => self.begun.pop_front(),
        };
        sweep.map(|sweep| sweep.step(view, self.limits.rows_swept_per_step_max)).transpose()
    }

    /// Whether no sweep has begun.
    pub(crate) fn is_idle(&self) -> bool {
        self.begun.is_empty()
    }

    /// Returns a step that could not be applied. Its sweep begins again.
    pub(crate) fn begin_again(&mut self, step: Step) {
        self.go_on(Sweep { ended: None, ..step.sweep }, true);
    }

    /// Returns a sweep that is not finished.
    fn go_on(&mut self, sweep: Sweep, was_put_off: bool) {
        self.was_put_off = was_put_off;
        if was_put_off { self.begun.push_back(sweep) } else { self.begun.push_front(sweep) }
    }
}

impl Step {
    /// The tombstones that the step writes. `view` is the one from which it was prepared.
    pub(crate) fn tombstones(&self, view: &TreeView) -> Tombstones {
        // Nobody scans the rows of a removed data type.
        if self.sweep.ended == Some(Ended::All) {
            return Tombstones::default();
        }
        view.attribute_waste_to(&self.sweep.name.row);
        view.classify_deletes(&mut self.dead.iter(), 0)
    }

    /// Returns the rows that the step changes, and its outcome. `is_written` tells whether a row was written after the
    /// step was prepared. `writers_wait` means that a sweep has forced a writer to prepare its write again. No sweep
    /// may end before this writer has written.
    pub(crate) fn apply(
        self,
        sweeper: &mut Sweeper,
        writers_wait: bool,
        is_written: impl Fn(&Bytes) -> bool,
    ) -> (ChangedRows, StepOutcome) {
        let Self { sweep, dead, finish } = self;
        let mut changed: ChangedRows =
            dead.into_iter().filter(|row| !is_written(row)).map(|row| (row, None)).collect_tree();
        let Some(Finish { header, floor_rows, queue_row }) = finish else {
            sweeper.go_on(sweep, false);
            return (changed, StepOutcome::GoesOn);
        };
        let header_row = header.as_ref().map(|(row, _)| row);
        let is_overtaken = header_row.into_iter().chain(&floor_rows).chain([&queue_row]).any(is_written);
        // Only a changed header makes a writer prepare its write again.
        if is_overtaken || (writers_wait && header.is_some()) {
            sweeper.go_on(sweep, true);
            return (changed, StepOutcome::PutOff);
        }
        sweeper.was_put_off = false;
        let header = header.map(|(row, value)| (row, Some(value)));
        changed.extend(header.into_iter().chain(floor_rows.into_iter().chain([queue_row]).map(|row| (row, None))));
        (changed, StepOutcome::Finished)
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
    /// The sweep for a row of the queue.
    fn begin(queue_row: Bytes, queue_value: Bytes) -> Result<Self, StoreError> {
        let (key, value) = row_value::open(&queue_row, queue_value)?;
        let (data_type, path) = row_key::parse_queue(&key)?;
        let name = row_value::decode_queue(value)?;
        Ok(Self { queue_row, data_type, path, name, ended: None, behind: None })
    }

    /// Reads the next rows, and prepares their deletion.
    fn step(mut self, view: &TreeView, rows_max: usize) -> Result<Step, StoreError> {
        let header = Header::find(view, &self.name)?.filter(|header| header.data_type == Some(self.data_type));
        let mut floor_rows = Vec::new();
        let ended = match &header {
            None => Ended::All,
            Some(header) => {
                let mut floors = CausalContext::new();
                for &(actor, _) in &header.actors {
                    let floor = row_key::floor(self.data_type, &self.path, actor);
                    if let Some(time) = row_value::time_at(view, &floor)? {
                        floors.see(Dot { actor, time });
                        floor_rows.push(floor.row);
                    }
                }
                Ended::Covered(floors)
            }
        };
        if self.ended.as_ref() != Some(&ended) {
            self.behind = None;
        }
        let (dead, is_last) = self.dead_rows(view, &ended, rows_max)?;
        self.ended = Some(ended);
        if !is_last {
            return Ok(Step { sweep: self, dead, finish: None });
        }
        let header = header.filter(|_| !floor_rows.is_empty()).map(|mut header| {
            header.floors = header.floors.saturating_sub(u32::try_from(floor_rows.len()).unwrap_or(u32::MAX));
            (self.name.row.clone(), header.encode(&self.name))
        });
        let finish = Finish { header, floor_rows, queue_row: self.queue_row.clone() };
        Ok(Step { sweep: self, dead, finish: Some(finish) })
    }

    /// Returns the dead rows among the next ones, and whether these were the last rows.
    fn dead_rows(&mut self, view: &TreeView, ended: &Ended, rows_max: usize) -> Result<(Vec<Bytes>, bool), StoreError> {
        if matches!(ended, Ended::Covered(covered) if covered.is_empty()) {
            return Ok((Vec::new(), true));
        }
        let prefix = row_key::subtree(self.data_type, &self.path);
        let page = view.page(Range::prefix(row_key::scan_prefix(&prefix)), self.behind.as_deref(), rows_max)?;
        let is_last = page.resume_after.is_none();
        self.behind = page.resume_after.or(page.rows.last().map(|(row, _)| row.clone())).or(self.behind.take());
        let mut dead = Vec::new();
        for (row, value) in page.rows {
            if match ended {
                Ended::All => true,
                Ended::Covered(covered) => floors::ends(&self.path, covered, &row, value)?,
            } {
                dead.push(row);
            }
        }
        Ok((dead, is_last))
    }
}
