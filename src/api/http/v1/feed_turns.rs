//! Bounds the pages of change feeds that the budget does not count yet. One write can wake thousands of readers.

use tokio::sync::Semaphore;

#[derive(Debug)]
pub(in crate::api::http) struct FeedTurns {
    /// For pages that never wait for memory. So readers that take nothing do not hold up the others.
    pub(super) prompt: Semaphore,
    pub(super) patient: Semaphore,
}

impl Default for FeedTurns {
    fn default() -> Self {
        Self { prompt: Semaphore::new(64), patient: Semaphore::new(64) }
    }
}
