//! Tells the committer whether any thread is busy with requests, and so may be about to write.
//!
//! If several clients write, the committer waits until all requests that have arrived are served. An event loop that
//! syncs before it sleeps does the same. If very many clients write, the committer does not wait for all of them: see
//! [`group_commit`](super::gathering).

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

type Wake = Box<dyn Fn() + Send + Sync>;

/// The threads that serve requests. Each of them reports when it becomes idle or busy.
pub struct Idleness {
    threads: usize,
    resting: AtomicUsize,
    wake: OnceLock<Wake>,
}

impl Idleness {
    /// A number of threads, all of which are busy.
    pub fn new(threads: usize) -> Self {
        Self { threads, resting: AtomicUsize::new(0), wake: OnceLock::new() }
    }

    /// Notes that one of the threads is idle.
    pub fn rest(&self) {
        let resting = self.resting.fetch_add(1, Ordering::SeqCst) + 1;
        if resting >= self.threads
            && let Some(wake) = self.wake.get()
        {
            wake();
        }
    }

    /// Notes that one of the threads is busy again.
    pub fn rise(&self) {
        self.resting.fetch_sub(1, Ordering::SeqCst);
    }

    /// Whether all threads are idle.
    pub(super) fn is_complete(&self) -> bool {
        self.resting.load(Ordering::SeqCst) >= self.threads
    }

    /// Calls `wake` whenever the last busy thread becomes idle.
    pub(super) fn when_complete(&self, wake: impl Fn() + Send + Sync + 'static) {
        // Only the first store gets these calls. The committer of another store in the same process waits a little
        // longer.
        let _ = self.wake.set(Box::new(wake));
    }
}
