//! The flusher is the thread that writes memtables to tables. While there is nothing to flush, it sweeps rows that
//! floors cover.

#[cfg(test)]
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant, SystemTime};
use std::{mem, thread};

use bytes::Bytes;

use super::commit::{Commits, Queue};
use super::disk_space::Work;
use super::metadata;
use super::objects::sweep::{Step, StepOutcome, Sweeper};
use super::tree::memtable::{Memtable, SequenceNumber};
use crate::store::pacing::{HOLD_INTERVAL, RemovalPacer};
use crate::support::receipt::watermark::LogPosition;
use crate::support::receipt::{FailureKind, StoreError};

/// The pause after a sweep could not end because of other writes.
const PUT_OFF: Duration = Duration::from_millis(1);
/// The interval at which the flusher checks whether readers still hold flushed memtables.
const LET_GO_INTERVAL: Duration = Duration::from_millis(50);

/// The thread's state.
pub(super) struct Flusher<'a> {
    commits: &'a Commits,
    /// A memtable that the start could not flush.
    left: Option<Frozen>,
    /// Paces the sweep while it has work.
    pacer: Option<RemovalPacer>,
}

/// A memtable that takes no more rows and will be written to the tables.
pub(super) struct Frozen {
    pub(super) memtable: Arc<Memtable>,
    /// The position of the last write in it.
    pub(super) position: LogPosition,
    /// Whether it is the last memtable of the store.
    pub(super) is_last: bool,
}

impl<'a> Flusher<'a> {
    pub(super) fn new(commits: &'a Commits) -> Self {
        Self { commits, left: None, pacer: None }
    }

    /// The same flusher, but it begins with a memtable that is frozen already.
    pub(super) fn beginning_with(self, left: Option<Frozen>) -> Self {
        Self { left, ..self }
    }

    /// Runs until the store closes or fails. Returns whether the tables have everything then.
    pub(super) fn run(mut self) -> bool {
        while let Some(frozen) = self.left.take().or_else(|| self.next_memtable()) {
            match self.commits.with_room(Work::Flush, || self.flush(&frozen)) {
                Ok(()) if frozen.is_last => return true,
                Ok(()) => {}
                Err(error) => {
                    self.commits.fail(&error);
                    return false;
                }
            }
            drop(frozen);
            self.commits.tree.let_memtables_go();
        }
        false
    }

    /// Writes a memtable to the tables.
    ///
    /// # Errors
    /// When the memtable may not be in the tables. Unless the disk is full, the caller must then fail the store.
    pub(super) fn flush(&self, frozen: &Frozen) -> Result<(), StoreError> {
        let Commits { tree, watermarks, .. } = self.commits;
        // The log comes first. If the tables had writes that the log lacks, a start could not undo them.
        watermarks.durable.wait(frozen.position).blocking_recv().unwrap_or(Err(StoreError::Closed))?;
        self.check_room(&frozen.memtable)?;
        self.commits.backlog.iter().try_for_each(|backlog| backlog.prepare_flush())?;
        let began = Instant::now();
        let slack = || if frozen.is_last { 0.0 } else { self.commits.flush_slack() };
        tree.flush(&frozen.memtable, metadata::of_flush(frozen.position, frozen.is_last), slack)?;
        self.commits.flush_times.add_time(0, began.elapsed());
        self.commits.note_flushed(frozen.position);
        self.commits.tables_changed();
        self.commits.merge_signal.want();
        if let Some(waiter) = self.commits.queue().frozen_waiter.take() {
            // The merger may have panicked.
            let _ = waiter.send(());
        }
        Ok(())
    }

    /// Fails if the disk has no room even for the values, which a flush does not compress.
    fn check_room(&self, memtable: &Memtable) -> Result<(), StoreError> {
        let space = self.commits.space();
        let value_bytes = || memtable.last_versions().filter_map(|(_, value)| Some(value?.len() as u64)).sum();
        let admitted = space.admit_flush(memtable.size_bytes() as u64).or_else(|_| space.admit_flush(value_bytes()));
        admitted.map_err(|error| StoreError::Failed {
            kind: FailureKind::of(&error),
            reason: format!("cannot write table files: {error}"),
        })
    }

    /// Waits for a memtable to flush, and sweeps meanwhile. `None` after a failure.
    pub(super) fn next_memtable(&mut self) -> Option<Frozen> {
        let commits = self.commits;
        let mut sweeper = commits.sweeper();
        let mut queue = commits.queue();
        let mut is_put_off = false;
        loop {
            if queue.failure.is_some() {
                return None;
            }
            #[cfg(test)]
            assert!(!commits.flusher_panics.load(Ordering::SeqCst), "the test wants it");
            queue.is_sweeping = !queue.is_closing && (!sweeper.is_idle() || commits.has_sweeps(&queue));
            if !queue.is_sweeping {
                (queue.swept_rows, self.pacer) = (0, None);
            }
            let is_wanted = queue.is_drained || mem::take(&mut queue.flush_wanted);
            if is_wanted || commits.is_flush_due(&queue, &commits.tree.memory_use(&queue.active)) {
                commits.note_frozen();
                return Some(self.freeze(&mut queue));
            }
            let wait = match () {
                () if !queue.is_sweeping => Some(Duration::MAX),
                () if mem::take(&mut is_put_off) => Some(PUT_OFF),
                () => self.wait_before_step(&queue),
            };
            if let Some(wait) = wait {
                let is_held = commits.tree.has_held_memtables();
                let wait = if is_held { wait.min(LET_GO_INTERVAL) } else { wait };
                queue.flusher_waits = true;
                queue = commits.wake_flusher.wait_timeout(queue, wait).unwrap_or_else(PoisonError::into_inner).0;
                queue.flusher_waits = false;
                if is_held {
                    drop(queue);
                    commits.tree.free_unread_memtables();
                    queue = commits.queue();
                }
                continue;
            }
            let swept_before = queue.swept_rows;
            drop(queue);
            is_put_off = self.sweep(&mut sweeper) == Some(StepOutcome::PutOff);
            // This thread yields, so that waiting writers get the lock first.
            thread::yield_now();
            queue = commits.queue();
            if let Some(pacer) = &mut self.pacer {
                pacer.end_piece(queue.swept_rows - swept_before, 0, commits.tree.counts().put);
            }
        }
    }

    /// The time for which the sweep must give way, if any.
    fn wait_before_step(&mut self, queue: &Queue) -> Option<Duration> {
        let Commits { tree, budget, .. } = self.commits;
        let written = tree.counts().put;
        match () {
            () if !self.commits.has_room_to_sweep(queue) => Some(HOLD_INTERVAL),
            () if tree.tables().is_hurried() => None,
            () => self.pacer.get_or_insert_with(|| RemovalPacer::begin(written)).wait(budget.is_pressed(), written),
        }
    }

    fn freeze(&self, queue: &mut Queue) -> Frozen {
        queue.frozen_at = self.commits.tree.last_sequence();
        queue.freezes = [Some((queue.position, SystemTime::now())), queue.freezes[0]];
        queue.swept_rows = 0;
        queue.frozen_waiter = queue.flush_waiter.take();
        let memtable = self.commits.tree.freeze(&mut queue.active);
        Frozen { memtable, position: queue.position, is_last: queue.is_drained }
    }

    /// Does one step of a sweep, if there is one.
    fn sweep(&self, sweeper: &mut Sweeper) -> Option<StepOutcome> {
        let (step, seen) = self.prepare_step(sweeper)?;
        Some(self.apply_step(sweeper, step, seen))
    }

    /// Prepares a step from the current rows. Returns it with the sequence number of these rows.
    fn prepare_step(&self, sweeper: &mut Sweeper) -> Option<(Step, SequenceNumber)> {
        let queued = if sweeper.wants_another() { self.commits.queue().sweeps.pop_front() } else { None };
        let view = self.commits.tree.view();
        // A row that cannot be read stops only its own sweep, and no write.
        let step = sweeper.prepare(&view, queued).unwrap_or_else(|error| {
            tracing::error!(%error, "cannot remove obsolete rows; this will be retried at the next startup");
            None
        });
        Some((step?, view.sequence()))
    }

    fn apply_step(&self, sweeper: &mut Sweeper, step: Step, seen: SequenceNumber) -> StepOutcome {
        let mut queue = self.commits.queue();
        if seen < queue.frozen_at {
            sweeper.begin_again(step);
            return StepOutcome::PutOff;
        }
        let is_written = |row: &Bytes| queue.active.is_written_since(row, seen);
        let (changed, outcome) = step.apply(sweeper, self.commits.has_overtaken_writers(), is_written);
        queue.swept_rows += changed.len();
        // The log has no entry for this. After a crash, some dead rows are there again, and the sweep is repeated. The
        // changed rows go to the tables together with the last write.
        let sequence = self.commits.tree.write(&queue.active, changed, queue.position);
        if outcome == StepOutcome::Finished {
            queue.swept_at = sequence;
        }
        self.commits.update_budget(&queue, &self.commits.tree.memory_use(&queue.active));
        outcome
    }

    /// Flushes the active memtable at once.
    #[cfg(test)]
    pub(super) fn flush_active(&self) -> Result<(), StoreError> {
        let frozen = self.freeze(&mut self.commits.queue());
        self.commits.tree.flush(&frozen.memtable, metadata::of_flush(frozen.position, false), || 0.0)
    }

    /// Does one step of a sweep, and calls a function between its preparation and its application.
    #[cfg(test)]
    pub(super) fn sweep_around(&self, meanwhile: impl FnOnce()) -> Option<StepOutcome> {
        let mut sweeper = self.commits.sweeper();
        let (step, seen) = self.prepare_step(&mut sweeper)?;
        meanwhile();
        Some(self.apply_step(&mut sweeper, step, seen))
    }
}
