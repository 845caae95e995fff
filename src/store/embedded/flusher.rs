//! The flusher is the thread that writes memtables to tables. While there is nothing to flush, it sweeps rows that
//! floors cover, and runs [cleanups](super::cleanup).

use std::sync::Arc;
#[cfg(test)]
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::{mem, thread};

use super::cleanup::Cleanup;
use super::commit::{Commits, Queue};
use super::disk_space::Work;
use super::metadata;
use super::objects::sweep::StepOutcome;
use super::tree::memtable::Memtable;
use super::tree::transient::TransientRows;
use crate::domain::dot::Time;
use crate::store::pacing::{HOLD_INTERVAL, RemovalPacer};
use crate::support::activity;
use crate::support::receipt::watermark::LogPosition;
use crate::support::receipt::{FailureKind, StoreError};
use crate::support::telemetry::registry;
use crate::support::wall_clock;

/// The pause after a sweep could not end because of other writes.
const PUT_OFF: Duration = Duration::from_millis(1);
/// The interval at which the flusher checks whether readers still hold flushed memtables.
const LET_GO_INTERVAL: Duration = Duration::from_millis(50);
/// However busy the store is, sweeps may fill this part of each memtable before it is flushed.
const SWEPT_PART: usize = 8;
/// The memory that a step of a sweep adds to the memtable besides its keys, at most.
const STEP_BYTES: usize = 48 * 1024;

/// The thread's state.
pub(super) struct Flusher<'a> {
    commits: &'a Commits,
    /// A memtable that the start could not flush.
    left: Option<Frozen>,
    /// Paces the sweep while it has work.
    pacer: Option<RemovalPacer>,
    cleanup: Option<Cleanup>,
    /// Cleanups and sweeps take turns, so that neither starves the other.
    is_cleanups_turn: bool,
    /// The memory that sweeps have added to the active memtable.
    swept_bytes: usize,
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
        Self { commits, left: None, pacer: None, cleanup: None, is_cleanups_turn: false, swept_bytes: 0 }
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
        let _job = registry::begin_job("memtable flush");
        let began = Instant::now();
        let slack = || if frozen.is_last { 0.0 } else { self.commits.flush_slack() };
        tree.flush(&frozen.memtable, metadata::of_flush(frozen.position, frozen.is_last), slack)?;
        self.commits.tables.flush_times.add_time(0, began.elapsed());
        self.commits.note_flushed(frozen.position);
        self.commits.tables_changed();
        self.commits.merge_signal.want();
        if let Some(waiter) = self.commits.queue().flusher.frozen_waiter.take() {
            // The merger may have panicked.
            let _ = waiter.send(());
        }
        Ok(())
    }

    /// Fails if the disk has no room even for the values, which a flush does not compress.
    fn check_room(&self, memtable: &Memtable) -> Result<(), StoreError> {
        let space = self.commits.space();
        let value_bytes = || memtable.last_versions().filter_map(|(_, value)| Some(value?.len() as u64)).sum();
        let admitted =
            space.admit_flush(memtable.expanded_bytes() as u64).or_else(|_| space.admit_flush(value_bytes()));
        admitted.map_err(|error| StoreError::Failed {
            kind: FailureKind::of(&error),
            reason: format!("cannot write table files: {error}"),
        })
    }

    /// Waits for a memtable to flush, and sweeps meanwhile. `None` after a failure.
    pub(super) fn next_memtable(&mut self) -> Option<Frozen> {
        let commits = self.commits;
        let mut queue = commits.queue();
        let mut is_put_off = false;
        loop {
            if queue.failure.is_some() {
                return None;
            }
            #[cfg(test)]
            assert!(!commits.flusher_panics.load(Ordering::SeqCst), "the test wants it");
            queue.flusher.is_sweeping = !queue.is_closing && (self.cleanup.is_some() || commits.has_sweeps(&queue));
            if !queue.flusher.is_sweeping {
                self.pacer = None;
            }
            let is_wanted = queue.is_drained || mem::take(&mut queue.flusher.flush_wanted);
            let memory_use = commits.tree.memory_use(&queue.active);
            let is_due = commits.is_flush_due(&memory_use);
            let is_sweep_owed = is_due
                && queue.flusher.is_sweeping
                && queue.refusal().is_none()
                && !queue.sweeps.is_empty()
                && self.swept_bytes < memory_use.active_bytes / SWEPT_PART;
            if is_wanted || (is_due && !is_sweep_owed) {
                commits.note_frozen();
                self.swept_bytes = 0;
                return Some(self.freeze(&mut queue));
            }
            let wait = match () {
                () if is_sweep_owed => None,
                () if !queue.flusher.is_sweeping => Some(Duration::MAX),
                () if mem::take(&mut is_put_off) => Some(PUT_OFF),
                () => self.wait_before_step(&queue),
            };
            if let Some(wait) = wait {
                let is_held = commits.tree.has_held_memtables();
                let wait = if is_held { wait.min(LET_GO_INTERVAL) } else { wait };
                queue.flusher.is_waiting = true;
                commits.wake_flusher.wait_for(&mut queue, wait);
                queue.flusher.is_waiting = false;
                if is_held {
                    drop(queue);
                    commits.tree.free_unread_memtables();
                    queue = commits.queue();
                }
                continue;
            }
            drop(queue);
            let (outcome, removed) = if is_sweep_owed { self.sweep(|| {}) } else { self.step() };
            is_put_off = outcome == StepOutcome::PutOff;
            // This thread yields, so that waiting writers get the lock first.
            thread::yield_now();
            queue = commits.queue();
            if let Some(pacer) = &mut self.pacer {
                pacer.end_piece(removed, 0, commits.tree.counts().put);
            }
        }
    }

    /// The time for which the sweep must give way, if any.
    fn wait_before_step(&mut self, queue: &Queue) -> Option<Duration> {
        let Commits { tree, budget, .. } = self.commits;
        let written = tree.counts().put;
        match () {
            () if !self.commits.has_room_to_sweep(queue) => Some(HOLD_INTERVAL),
            () if tree.tables().is_hurried() || activity::is_idle() => None,
            () => self.pacer.get_or_insert_with(|| RemovalPacer::begin(written)).wait(budget.is_pressed(), written),
        }
    }

    fn freeze(&self, queue: &mut Queue) -> Frozen {
        // With relaxed durability, the reserved times must stay reserved until the last write is on disk.
        if let Some(last) = queue.last_dot.filter(|_| queue.is_drained || !self.commits.answers_before_sync()) {
            self.commits.write_unlogged(queue, metadata::with_clock_bound(last.time.max(Time(1))));
        }
        queue.flusher.frozen_at = self.commits.tree.last_sequence();
        queue.flusher.freezes = [Some((queue.position, wall_clock::system_time())), queue.flusher.freezes[0]];
        queue.transient = TransientRows::default();
        queue.flusher.frozen_waiter = queue.flusher.flush_waiter.take();
        let memtable = self.commits.tree.freeze(&mut queue.active);
        Frozen { memtable, position: queue.position, is_last: queue.is_drained }
    }

    /// Does one step of a cleanup or a sweep. Also returns the number of removals that the step counts as.
    pub(super) fn step(&mut self) -> (StepOutcome, usize) {
        let commits = self.commits;
        let has_sweeps = !commits.queue().sweeps.is_empty();
        self.is_cleanups_turn = !has_sweeps || !self.is_cleanups_turn;
        if self.is_cleanups_turn && self.cleanup.is_none() {
            self.cleanup = Cleanup::begin(commits);
        }
        let Some(cleanup) = self.cleanup.as_mut().filter(|_| self.is_cleanups_turn) else { return self.sweep(|| {}) };
        let outcome = cleanup.step(commits, &commits.tree.view());
        if outcome == StepOutcome::Finished {
            self.cleanup = None;
        }
        // Sweeps must keep up with writers, so a cleanup that delays them is paced like them.
        (outcome, usize::from(has_sweeps))
    }

    /// Does one step of a sweep. Tests write in `meanwhile`, which is called once the step is prepared.
    pub(super) fn sweep(&mut self, meanwhile: impl FnOnce()) -> (StepOutcome, usize) {
        let commits = self.commits;
        let Some(sweep) = commits.queue().sweeps.take_next() else { return (StepOutcome::Finished, 0) };
        self.swept_bytes += STEP_BYTES;
        let queue_row = sweep.queue_row().clone();
        let view = commits.tree.view();
        let swept = sweep.prepare(&view, commits.limits.rows_swept_per_step_max).and_then(|step| {
            let transient = step.transient(&view);
            let seen = view.sequence();
            drop(view);
            meanwhile();
            // Only this thread freezes memtables, so the active one has all writes since `seen`.
            let queue = &mut *commits.queue();
            let (changed, outcome) = step.apply(&mut queue.sweeps, &queue.active, commits.has_overtaken_writers())?;
            let removed = changed.len();
            self.swept_bytes += changed.keys().map(|key| key.len()).sum::<usize>();
            let sequence = commits.write_unlogged(queue, changed);
            commits.note_transient(queue, transient, seen, sequence);
            if outcome == StepOutcome::Finished {
                queue.flusher.swept_at = sequence;
            }
            Ok((outcome, removed))
        });
        // A row that cannot be read stops only its own sweep, and no write.
        swept.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot remove obsolete rows; this will be retried at the next startup");
            commits.queue().sweeps.abandon(&queue_row);
            (StepOutcome::Finished, 0)
        })
    }

    #[cfg(test)]
    pub(super) fn finish_background_work(&mut self) {
        while self.cleanup.is_some() || self.commits.has_sweeps(&self.commits.queue()) {
            self.step();
        }
    }

    /// Flushes the active memtable at once.
    #[cfg(test)]
    pub(super) fn flush_active(&self) -> Result<(), StoreError> {
        let frozen = self.freeze(&mut self.commits.queue());
        self.commits.tree.flush(&frozen.memtable, metadata::of_flush(frozen.position, false), || 0.0)
    }

    /// Does one step of a sweep, and calls a function between its preparation and its application.
    #[cfg(test)]
    pub(super) fn sweep_around(&mut self, meanwhile: impl FnOnce()) -> Option<StepOutcome> {
        let has_sweeps = !self.commits.queue().sweeps.is_empty();
        has_sweeps.then(|| self.sweep(meanwhile).0)
    }
}
