//! Bounds the pages of change feeds that the budget does not count yet.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::receipt::Receipt;

/// One write can wake thousands of readers. So many of them make a page at the same time.
const TURNS: usize = 64;

#[derive(Debug)]
pub(in crate::http) struct FeedTurns(Arc<Semaphore>);

impl Default for FeedTurns {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(TURNS)))
    }
}

impl FeedTurns {
    /// Those who have a turn may wait for memory, so the receipt first gives up what it has.
    pub(super) async fn take(&self, receipt: &mut Receipt) -> Option<OwnedSemaphorePermit> {
        receipt.memory.release();
        self.0.clone().acquire_owned().await.ok()
    }
}
