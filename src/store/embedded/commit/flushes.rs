//! Decides when the memtable is flushed, and slows writers down while flushes or compactions are behind.

use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::Instant;

use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{Commits, Queue};
use crate::store::embedded::throttle::{FREE_RUNS, RUNS_BEHIND, RUNS_MAX, copy_interval};
use crate::store::embedded::tree::MemoryUse;
use crate::store::pacing::{self, SLACK_IF_AWAITED};
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;

/// A memtable with this many bulks is flushed, because a look-up searches each of them.
const FLUSHED_BULKS_MIN: usize = 16;
/// Writers wait once the log has grown to this many times the size that causes a flush. It usually grows to twice that
/// size, since writes go on during a flush.
const LOG_UNFLUSHED_TIMES_MAX: u64 = 4;
/// The sweep stops this many runs before writes are slowed down, even if it is behind.
const RUNS_LEFT_TO_CLIENTS: usize = 12;

impl Commits {
    /// Whether there are so many runs of new tables that nothing is flushed.
    pub(crate) fn are_flushes_stopped(&self) -> bool {
        self.tables.new_runs.load(Ordering::Relaxed) >= RUNS_MAX
    }

    /// Sets the memory in use in the budget.
    pub(crate) fn update_budget(&self, queue: &Queue, memory_use: &MemoryUse) {
        let bytes = memory_use.size_bytes() + queue.frame.size_bytes();
        self.space().note_pending(memory_use.active_bytes + memory_use.frozen_bytes + queue.frame.size_bytes());
        // Besides a large memtable, many bulks or a large log also need a flush. So writers wait in all three cases.
        let is_full = memory_use.has_many_bulks()
            || self.unflushed_log_bytes() >= self.log_unflushed_bytes_max.saturating_mul(LOG_UNFLUSHED_TIMES_MAX);
        self.budget.set_held(if is_full { bytes.max(self.unflushed_size_bytes_max) } else { bytes });
    }

    /// The bytes of the log that are not in the tables yet.
    pub(super) fn unflushed_log_bytes(&self) -> u64 {
        self.log
            .logged_bytes
            .load(Ordering::Relaxed)
            .saturating_sub(self.tables.flushed_log_bytes.load(Ordering::Relaxed))
    }

    /// Notes that the active memtable was frozen.
    pub(crate) fn note_frozen(&self) {
        self.tables.frozen_log_bytes.store(self.log.logged_bytes.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Notes that the tables hold the last frozen memtable durably. It ends at `position`. The budget changes later, in
    /// [`tables_changed`](Self::tables_changed).
    pub(crate) fn note_flushed(&self, position: LogPosition) {
        self.tables.flushed_log_bytes.store(self.tables.frozen_log_bytes.load(Ordering::Relaxed), Ordering::Relaxed);
        self.flushed.reach(position);
    }

    /// Waits until the tables have all previous writes. Each flush makes a run, however small. So one that follows
    /// another first waits, and longer if there are many runs.
    ///
    /// # Errors
    /// When the store cannot flush.
    pub(crate) async fn flush_for_copy(&self) -> Result<(), StoreError> {
        let (position, last) = {
            let queue = self.queue();
            (queue.position, queue.flusher.flush_wanted_at.filter(|_| !self.tree.tables().is_hurried()))
        };
        let interval = copy_interval(self.tables.new_runs.load(Ordering::Relaxed));
        let rest = last.map(|last| interval.saturating_sub(last.elapsed())).filter(|rest| !rest.is_zero());
        // Another flush may take the writes meanwhile.
        let flushed = match rest {
            Some(rest) if let Ok(flushed) = timeout(rest, self.flushed.wait(position)).await => flushed,
            _ => self.flush_soon().await,
        };
        flushed.unwrap_or(Err(StoreError::Closed))
    }

    /// Requests a flush of all previous writes. The receiver gets the result.
    pub(crate) fn flush_soon(&self) -> oneshot::Receiver<Result<(), StoreError>> {
        let mut queue = self.queue();
        let position = queue.position;
        if queue.refusal().is_none() && !self.flushed.is_reached(position) {
            (queue.flusher.flush_wanted, queue.flusher.flush_wanted_at) = (true, Some(Instant::now()));
        }
        // Without the lock, writes could resume in between, and nobody would flush.
        let flushed = self.flushed.wait(position);
        drop(queue);
        self.wake_flusher.notify_one();
        flushed
    }

    /// Flushes the memtable, also if only the sweep has written to it, and waits for that. This is for the merger alone.
    /// Returns false if the store takes no writes.
    pub(crate) fn flush_now(&self) -> bool {
        let (waiter, flushed) = mpsc::channel();
        let mut queue = self.queue();
        if queue.is_closing || queue.refusal().is_some() {
            return false;
        }
        (queue.flusher.flush_wanted, queue.flusher.flush_waiter) = (true, Some(waiter));
        drop(queue);
        self.wake_flusher.notify_one();
        flushed.recv().is_ok()
    }

    /// Whether the flusher flushes or sweeps.
    pub(crate) fn is_flusher_busy(&self) -> bool {
        let queue = self.queue();
        (!queue.flusher.is_waiting || queue.flusher.is_sweeping) && !queue.is_closing && queue.refusal().is_none()
    }

    /// The [slack](pacing) of a flush. Its memory is always waited for.
    pub(crate) fn flush_slack(&self) -> f64 {
        let slack = pacing::slack(self.budget.held(), self.unflushed_size_bytes_max / 4 * 3);
        if self.tree.tables().is_hurried() { 0.0 } else { slack.min(SLACK_IF_AWAITED) }
    }

    /// Whether the sweep may write. It takes no permits, and leaves half of the budget and the last runs to clients.
    pub(crate) fn has_room_to_sweep(&self, queue: &Queue) -> bool {
        queue.refusal().is_none()
            && !self.budget.is_half_used()
            && self.tables.new_runs.load(Ordering::Relaxed) + RUNS_LEFT_TO_CLIENTS < FREE_RUNS
    }

    /// Whether the active memtable must be flushed now.
    pub(crate) fn is_flush_due(&self, memory_use: &MemoryUse) -> bool {
        !self.are_flushes_stopped() && self.is_full(memory_use)
    }

    /// Whether the active memtable is large enough for a flush.
    fn is_full(&self, memory_use: &MemoryUse) -> bool {
        let new_log_bytes =
            || self.log.logged_bytes.load(Ordering::Relaxed) - self.tables.frozen_log_bytes.load(Ordering::Relaxed);
        // Large tables need fewer merges. But during the flush, there must be memory for the next memtable.
        memory_use.active_bytes >= self.unflushed_size_bytes_max / 8 * 3
            || memory_use.active_bulks >= FLUSHED_BULKS_MIN
            || new_log_bytes() >= self.log_unflushed_bytes_max
    }

    /// Notes the growth of the log or of unlogged rows. If all writers wait for the budget, only this wakes the flusher.
    pub(crate) fn note_growth(&self, queue: &mut Queue) {
        let memory_use = self.tree.memory_use(&queue.active);
        self.update_budget(queue, &memory_use);
        if queue.flusher.is_waiting && self.is_flush_due(&memory_use) {
            queue.flusher.is_waiting = false;
            self.wake_flusher.notify_one();
        }
    }

    /// Updates the throttle and the budget after a flush or a merge.
    pub(crate) fn tables_changed(&self) {
        let runs = self.tree.new_runs();
        self.update_throttle(runs);
        self.long_keys.update(&self.tree);
        let queue = self.queue();
        self.tables.new_runs.store(runs, Ordering::Relaxed);
        self.budget.set_behind(runs >= RUNS_BEHIND);
        self.update_budget(&queue, &self.tree.memory_use(&queue.active));
        drop(queue);
        self.wake_flusher.notify_one();
    }

    fn update_throttle(&self, runs: usize) {
        let mut throttle = self.throttle.lock();
        let (throttle, inflow) = &mut *throttle;
        let came_per_second = inflow.look(Instant::now(), self.budget.admitted());
        self.budget.limit_rate(throttle.look(runs, came_per_second));
    }
}
