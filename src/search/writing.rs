//! The writer of an index and its merges. They leave the store its disk space, and end when the index is idle.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::UpdateError;
use super::index::{Batch, Index, IndexError, Writer};
use super::limits::{SMALL_MERGE_BYTES, WRITERS_MAX};
use crate::engine::Engine;
use crate::support::telemetry::task::{self, JoinHandle};

const IDLE_TIME: Duration = Duration::from_secs(3);
/// The follower waits for a merge up to this size. So no number of indexes makes segments faster than they are merged.
const TINY_MERGE_BYTES: u64 = 256 * 1024;
/// The time after which an idle index asks again for a merge that had to wait, and the pause after one has failed.
const MERGE_PAUSE: Duration = Duration::from_secs(10);

/// What all indexes share.
pub(super) struct Slots {
    writers: Arc<Semaphore>,
    small_merge: Arc<Semaphore>,
    large_merge: Arc<Semaphore>,
}

impl Default for Slots {
    fn default() -> Self {
        let [writers, small_merge, large_merge] = [WRITERS_MAX, 1, 1].map(|count| Arc::new(Semaphore::new(count)));
        Self { writers, small_merge, large_merge }
    }
}

pub(super) struct Writing {
    pub(super) index: Index,
    writer: Option<Writer>,
    /// The right to keep the writer without a merge.
    slot: Option<OwnedSemaphorePermit>,
    merges: Vec<JoinHandle<Result<(), IndexError>>>,
    /// When to look for merges, even without a writer.
    merge_due: Option<Instant>,
    merge_failed: Option<Instant>,
    pub(super) committed: Instant,
    pub(super) size_bytes: u64,
}

impl Writing {
    pub(super) fn new(index: Index) -> Self {
        let (committed, size_bytes) = (Instant::now(), index.size_bytes());
        let merge_due = Some(committed + MERGE_PAUSE);
        Self {
            index,
            writer: None,
            slot: None,
            merges: Vec::new(),
            merge_due,
            merge_failed: None,
            committed,
            size_bytes,
        }
    }

    fn writer(&mut self) -> Result<&mut Writer, IndexError> {
        self.index.check_untouched()?;
        let writer = self.writer.take().map_or_else(|| self.index.writer(), Ok)?;
        Ok(self.writer.insert(writer))
    }

    pub(super) fn commit(&mut self, engine: &Engine, batch: Batch, payload: &str) -> Result<(), UpdateError> {
        // Documents take less space on the disk than in memory.
        if !engine.can_spare_disk(batch.memory_bytes() as u64) {
            return Err(UpdateError::DiskFull);
        }
        self.writer()?.commit(batch, payload)?;
        self.committed = Instant::now();
        Ok(())
    }

    /// Ends and begins merges, and closes the writer if it is not needed.
    pub(super) async fn tend(&mut self, engine: &Engine, slots: &Slots) -> Result<(), UpdateError> {
        if self.writer.is_none() && self.merge_due.is_none_or(|due| due > Instant::now()) {
            return Ok(());
        }
        self.merge_due = Some(Instant::now() + MERGE_PAUSE);
        if !engine.can_spare_disk(0) {
            self.close().await;
            return Ok(());
        }
        match self.merge(engine, slots).await {
            Err(IndexError::Io(error)) => {
                tracing::warn!(%error, "cannot merge search index segments");
                self.merge_failed = Some(Instant::now());
                self.close().await;
            }
            merged => merged?,
        }
        self.size_bytes = self.index.size_bytes();
        self.slot = self.slot.take().or_else(|| slots.writers.clone().try_acquire_owned().ok());
        if self.merges.is_empty() && (self.slot.is_none() || self.committed.elapsed() >= IDLE_TIME) {
            self.close().await;
        }
        Ok(())
    }

    async fn merge(&mut self, engine: &Engine, slots: &Slots) -> Result<(), IndexError> {
        while let Some(at) = self.merges.iter().position(JoinHandle::is_finished) {
            self.merges.swap_remove(at).await.map_err(|error| IndexError::Damaged(error.to_string()))??;
        }
        if self.merge_failed.is_some_and(|failed| failed.elapsed() < MERGE_PAUSE) {
            return Ok(());
        }
        while let Some(merge) = self.writer()?.next_merge() {
            // Others write to the disk meanwhile.
            if !engine.can_spare_disk(2 * merge.size_bytes) {
                return Ok(());
            }
            // A writer runs two merges at once.
            if merge.size_bytes <= TINY_MERGE_BYTES && self.merges.len() < 2 {
                self.writer()?.start_merge(merge)?.wait()?;
                continue;
            }
            let slot = if merge.size_bytes <= SMALL_MERGE_BYTES { &slots.small_merge } else { &slots.large_merge };
            let Ok(slot) = slot.clone().try_acquire_owned() else { return Ok(()) };
            let merging = self.writer()?.start_merge(merge)?;
            self.merges.push(task::spawn_blocking("a search index merge", move || {
                let _slot = slot;
                merging.wait()
            }));
        }
        self.merge_due = None;
        Ok(())
    }

    /// Cancels the merges. Afterwards nothing writes to the folder.
    pub(super) async fn close(&mut self) {
        (self.writer, self.slot) = (None, None);
        while let Some(cancelled) = self.merges.pop() {
            drop(cancelled.await);
        }
    }
}
