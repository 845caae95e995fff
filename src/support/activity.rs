//! Tells background work whether this process is serving requests. If it is not, the work need not rest.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The process is idle after this time without a request.
const IDLE_AFTER: Duration = Duration::from_millis(250);

static HAS_NEW_REQUEST: AtomicBool = AtomicBool::new(false);
static NOTICED_AT: Mutex<Option<Instant>> = Mutex::new(None);

#[inline(always)]
pub(crate) fn note_request() {
    // Threads that only read the flag do not slow each other down.
    if !HAS_NEW_REQUEST.load(Ordering::Relaxed) {
        HAS_NEW_REQUEST.store(true, Ordering::Relaxed);
    }
}

pub(crate) fn is_idle() -> bool {
    let mut noticed_at = NOTICED_AT.lock();
    if HAS_NEW_REQUEST.swap(false, Ordering::Relaxed) {
        *noticed_at = Some(Instant::now());
    }
    noticed_at.is_none_or(|at| at.elapsed() >= IDLE_AFTER)
}
