//! The flusher is the thread that writes memtables to tables. While there is nothing to flush, it sweeps rows that
//! floors cover.

#[cfg(test)]
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError, mpsc};
use std::time::{Duration, Instant};
use std::{mem, thread};

use bytes::Bytes;

use super::commit::{Commits, Queue};
use super::metadata;
use super::objects::sweep::{Step, StepOutcome, Sweeper};
use super::tree::memtable::{Memtable, SequenceNumber};
use crate::receipt::StoreError;
use crate::receipt::watermark::LogPosition;

/// The pause after a sweep could not end because of other writes.
const PUT_OFF: Duration = Duration::from_millis(1);

/// The thread's state.
pub(super) struct Flusher<'a> {
    commits: &'a Commits,
}

/// A memtable that takes no more rows and will be written to the tables.
pub(super) struct Frozen {
    memtable: Arc<Memtable>,
    /// The position of the last write in it.
    position: LogPosition,
    /// Whether it is the last memtable of the store.
    is_last: bool,
    waiter: Option<mpsc::Sender<()>>,
}

impl<'a> Flusher<'a> {
    pub(super) fn new(commits: &'a Commits) -> Self {
        Self { commits }
    }

    /// Runs until the store closes or fails. Returns whether the tables have everything then.
    pub(super) fn run(self) -> bool {
        while let Some(frozen) = self.next_memtable() {
            match self.flush(&frozen) {
                Ok(()) if frozen.is_last => return true,
                Ok(()) => {}
                Err(error) => {
                    self.commits.fail(&error);
                    return false;
                }
            }
        }
        false
    }

    /// Writes a memtable to the tables.
    ///
    /// # Errors
    /// When the memtable may not be in the tables. The caller must then fail the store.
    pub(super) fn flush(&self, frozen: &Frozen) -> Result<(), StoreError> {
        let Commits { tree, watermarks, .. } = self.commits;
        // The log comes first. If the tables had writes that the log lacks, a start could not undo them.
        watermarks.durable.wait(frozen.position).blocking_recv().unwrap_or(Err(StoreError::Closed))?;
        let began = Instant::now();
        let rest_times = || if frozen.is_last { 0.0 } else { self.commits.flush_rest_times() };
        tree.flush(&frozen.memtable, metadata::of_flush(frozen.position, frozen.is_last), rest_times)?;
        self.commits.flush_times.add_time(0, began.elapsed());
        self.commits.note_flushed(frozen.position);
        self.commits.tables_changed();
        self.commits.merge_signal.want();
        if let Some(waiter) = &frozen.waiter {
            // The merger may have panicked.
            let _ = waiter.send(());
        }
        Ok(())
    }

    /// Waits for a memtable to flush, and sweeps meanwhile. `None` after a failure.
    pub(super) fn next_memtable(&self) -> Option<Frozen> {
        let commits = self.commits;
        let mut sweeper = commits.sweeper();
        let mut queue = commits.queue();
        loop {
            if queue.failure.is_some() {
                return None;
            }
            #[cfg(test)]
            assert!(!commits.flusher_panics.load(Ordering::SeqCst), "the test wants it");
            let is_wanted = queue.is_drained || mem::take(&mut queue.flush_wanted);
            if is_wanted || commits.is_flush_due(&commits.tree.memory_use(&queue.active)) {
                commits.note_frozen();
                return Some(self.freeze(&mut queue));
            }
            if queue.is_closing || (sweeper.is_idle() && !commits.has_sweeps(&queue)) {
                queue.flusher_waits = true;
                queue = commits.wake_flusher.wait(queue).unwrap_or_else(PoisonError::into_inner);
                queue.flusher_waits = false;
                continue;
            }
            drop(queue);
            let outcome = self.sweep(&mut sweeper);
            // This thread yields, so that waiting writers get the lock first.
            thread::yield_now();
            queue = commits.queue();
            if outcome == Some(StepOutcome::PutOff) {
                queue.flusher_waits = true;
                queue = commits.wake_flusher.wait_timeout(queue, PUT_OFF).unwrap_or_else(PoisonError::into_inner).0;
                queue.flusher_waits = false;
            }
        }
    }

    fn freeze(&self, queue: &mut Queue) -> Frozen {
        queue.frozen_at = self.commits.tree.last_sequence();
        let memtable = self.commits.tree.freeze(&mut queue.active);
        Frozen { memtable, position: queue.position, is_last: queue.is_drained, waiter: queue.flush_waiter.take() }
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
            tracing::error!(%error, "dead rows cannot be swept; the next start tries again");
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
        // The log has no entry for this. After a crash, some dead rows are there again, and the sweep is repeated. The
        // changed rows go to the tables together with the last write.
        let sequence = self.commits.tree.write(&queue.active, changed, queue.position);
        if outcome == StepOutcome::Finished {
            queue.swept_at = sequence;
        }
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
