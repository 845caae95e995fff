//! Refuses writes while the disk is full, and after a failure.

use super::{Commits, Queue};
use crate::store::embedded::disk_space::{Work, space_needed};
use crate::store::embedded::tree::MemoryUse;
use crate::support::receipt::watermark::Watermark;
use crate::support::receipt::{FailureKind, StoreError};

/// Operators filter their logs by this target.
const LOG_TARGET: &str = "ombak::store::embedded::commit";

impl Commits {
    /// The reason why the store takes no writes.
    pub(crate) fn failure(&self) -> Option<StoreError> {
        self.queue().refusal().cloned()
    }

    /// Does work for the log or a flush, and refuses writes for as long as it lacks [room](super::super::disk_space).
    ///
    /// # Errors
    /// When the work has failed for good. The caller must then fail the store.
    pub(crate) fn with_room<T>(
        &self,
        work: Work,
        attempt: impl FnMut() -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let done = self.space().claim_until_done(attempt, |error| {
            self.note_shortage(work, error);
            if work == Work::Log {
                // Nobody waits for the writes that the log still lacks. They become durable later, or never.
                self.watermarks.all().for_each(|mark| mark.suspend(error));
            }
        })?;
        self.end_shortage(work);
        Ok(done)
    }

    /// Refuses writes until [`end_shortage`](Self::end_shortage), and wakes everybody who waits for a flush.
    pub(crate) fn note_shortage(&self, work: Work, error: &StoreError) {
        self.backlog.iter().for_each(|backlog| backlog.give_way());
        let merged_bytes = if work == Work::Compaction { self.tree.stored().size_bytes() } else { 0 };
        let mut queue = self.queue();
        let is_first = queue.refusal().is_none();
        let unwritten_bytes = self.unflushed_bytes(&queue) + merged_bytes;
        queue.shortages.add(work, error, unwritten_bytes);
        let refusal = queue.refusal().unwrap_or(error).clone();
        (queue.flusher.flush_waiter, queue.flusher.frozen_waiter) = (None, None);
        // After a flush, the log can use its files again.
        queue.flusher.flush_wanted |=
            work == Work::Log && !self.flushed.is_reached(queue.position) && !self.are_flushes_stopped();
        self.flushed.suspend(&refusal);
        self.budget.close();
        drop(queue);
        self.wake_flusher.notify_one();
        if is_first {
            tracing::error!(target: LOG_TARGET, error = %refusal, "the disk is full; the store is read-only until space is freed");
        }
    }

    /// Notes that work has room, if it had none. Writes resume unless there is another reason.
    pub(crate) fn end_shortage(&self, work: Work) {
        let mut queue = self.queue();
        if !queue.shortages.has(work) {
            return;
        }
        queue.shortages.remove(work);
        if work == Work::Log {
            self.watermarks.all().for_each(Watermark::resume);
        }
        if queue.refusal().is_none() && !queue.is_closing {
            self.flushed.resume();
            self.budget.reopen();
            drop(queue);
            self.records_version.send_modify(|_| {});
            tracing::info!(target: LOG_TARGET, "disk space is available again; the store is accepting writes");
        }
    }

    fn unflushed_bytes(&self, queue: &Queue) -> u64 {
        let MemoryUse { active_bytes, frozen_bytes, .. } = self.tree.memory_use(&queue.active);
        (active_bytes + frozen_bytes) as u64
    }

    /// Refuses all further writes because of an error, and wakes everybody who waits. Only the first error is kept.
    pub(crate) fn fail(&self, error: &StoreError) {
        let mut queue = self.queue();
        let is_first = queue.failure.is_none();
        // The store closes on a full disk. The errors must not have that kind, which says that they may pass.
        let (error, reason) = match error {
            StoreError::Failed { kind: FailureKind::DiskFull, reason } => {
                (&StoreError::failed(reason), format!("{error}; {}", space_needed(self.unflushed_bytes(&queue))))
            }
            _ => (error, error.to_string()),
        };
        (queue.flusher.flush_waiter, queue.flusher.frozen_waiter) = (None, None);
        let later = || StoreError::ReadOnly { kind: FailureKind::Other, reason: reason.clone() };
        let later = queue.failure.get_or_insert_with(later).clone();
        drop(queue);
        self.watermarks.close(error, &later);
        self.flushed.close(error, later);
        self.budget.close();
        self.space().close();
        self.end_merging();
        self.wake_committer.notify_one();
        self.wake_flusher.notify_one();
        // This comes last. If the log line cannot be written, everybody has been woken already.
        if is_first {
            tracing::error!(target: LOG_TARGET, error = %reason, "a write failed; the store is read-only until it is restarted");
        }
    }
}
