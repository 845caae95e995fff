//! The writes of this server that may have left something behind, which [`recovery`](super) tells other servers.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio_util::task::TaskTracker;

use crate::domain::dot::Time;

/// Stands for no write.
pub(in crate::store::cassandra) const NEVER: u64 = u64::MAX;

pub(in crate::store::cassandra) struct Unfinished {
    /// Writes in flight, and the tasks that clean up after them.
    pub(in crate::store::cassandra) running: TaskTracker,
    /// The time of the first write after which nobody cleans up, if no row says so yet.
    pub(in crate::store::cassandra) abandoned: AtomicU64,
    /// The same for an index entry that will outlast its value.
    pub(in crate::store::cassandra) outlasting: AtomicU64,
}

impl Unfinished {
    pub(in crate::store::cassandra) fn new() -> Self {
        Self { running: TaskTracker::new(), abandoned: NEVER.into(), outlasting: NEVER.into() }
    }

    /// Leaves what the write with this time has left behind to a sweep.
    pub(in crate::store::cassandra) fn abandon(&self, write: Time) {
        self.abandoned.fetch_min(write.0, Ordering::AcqRel);
    }

    /// Notes an index entry that is later than its value.
    pub(in crate::store::cassandra) fn note_outlasting(&self, now: Time) {
        self.outlasting.fetch_min(now.0, Ordering::AcqRel);
    }
}
