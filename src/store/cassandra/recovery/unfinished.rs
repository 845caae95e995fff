//! The writes of this server that may have left something behind, which [`recovery`](super::recovery) tells other servers.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio_util::task::TaskTracker;

use crate::domain::dot::Time;

/// Stands for no write.
pub(super) const NEVER: u64 = u64::MAX;

pub(super) struct Unfinished {
    /// Writes in flight, and the tasks that clean up after them.
    pub(super) running: TaskTracker,
    /// The time of the first write after which nobody cleans up, if no row says so yet.
    pub(super) abandoned: AtomicU64,
    /// The same for an index entry that will outlast its value.
    pub(super) outlasting: AtomicU64,
}

impl Unfinished {
    pub(super) fn new() -> Self {
        Self { running: TaskTracker::new(), abandoned: NEVER.into(), outlasting: NEVER.into() }
    }

    /// Leaves what the write with this time has left behind to a sweep.
    pub(super) fn abandon(&self, write: Time) {
        self.abandoned.fetch_min(write.0, Ordering::AcqRel);
    }

    /// Notes an index entry that is later than its value.
    pub(super) fn note_outlasting(&self, now: Time) {
        self.outlasting.fetch_min(now.0, Ordering::AcqRel);
    }
}
