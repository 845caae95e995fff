//! Applies the [pacing](crate::store::pacing) to the tasks that remove objects: the expirer and the reaper.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crossbeam_utils::CachePadded;
use tokio::time::sleep;

use crate::store::Control;
use crate::store::pacing::RemovalPacer;
use crate::store::write_budget::WriteBudget;

/// The interval at which a task looks whether a full disk has room again.
const FULL_DISK_INTERVAL: Duration = Duration::from_millis(500);

/// What these tasks give way to.
pub(super) struct Removers {
    pub(super) store: Arc<dyn Control>,
    client_writes: CachePadded<AtomicU64>,
}

impl Removers {
    pub(super) fn new(store: Arc<dyn Control>) -> Self {
        Self { store, client_writes: CachePadded::default() }
    }

    pub(super) fn note_client_writes(&self, objects: usize) {
        self.client_writes.fetch_add(objects as u64, Ordering::Relaxed);
    }

    fn written(&self) -> u64 {
        self.client_writes.load(Ordering::Relaxed)
    }

    /// Begins a job, once the disk has room and no fence is in the way. `None` if the store has failed for good.
    pub(super) async fn begin(&self) -> Option<RemovalPacer> {
        self.store.fence().opened().await;
        self.begin_despite_fence().await
    }

    pub(super) async fn begin_despite_fence(&self) -> Option<RemovalPacer> {
        self.takes_writes().await.then(|| RemovalPacer::begin(self.written()))
    }

    /// The pacer for the next piece of a job that clients wait for.
    pub(super) fn skip_rest(&self) -> RemovalPacer {
        RemovalPacer::begin(self.written())
    }

    /// Ends a piece of a job, and waits until the next one may begin.
    pub(super) async fn rest(&self, pacer: &mut RemovalPacer, removed: usize, kept: usize) {
        self.rest_despite_fence(pacer, removed, kept).await;
        self.store.fence().opened().await;
    }

    pub(super) async fn rest_despite_fence(&self, pacer: &mut RemovalPacer, removed: usize, kept: usize) {
        pacer.end_piece(removed, kept, self.written());
        tokio::task::yield_now().await;
        while self.takes_writes().await
            && let Some(wait) =
                pacer.wait(self.store.write_budget().is_some_and(WriteBudget::is_pressed), self.written())
        {
            sleep(wait).await;
        }
    }

    async fn takes_writes(&self) -> bool {
        loop {
            match self.store.failure() {
                Some(failure) if failure.is_disk_full() => sleep(FULL_DISK_INTERVAL).await,
                failure => return failure.is_none(),
            }
        }
    }
}
