//! Slows down writes to objects that can expire while the removal of expired objects is late. Priorities alone cannot
//! make that one task keep up with any number of writers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crossbeam_utils::CachePadded;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// The writes that may run ahead of the checks.
const BURST_WRITES: u64 = 4096;
/// With more than one check for each write, the backlog shrinks.
const CHECKS_PER_WRITE: u64 = 2;
/// If no check ends for this long, the removal is stuck, and writers stop waiting for it.
const PATIENCE: Duration = Duration::from_secs(2);
const UNLIMITED: u64 = u64::MAX;

pub(in crate::engine) struct Backlog {
    writes: CachePadded<AtomicU64>,
    /// The count of `writes` up to which writers may proceed.
    allowed: watch::Sender<u64>,
    /// The delay after the last checks, and the time from which it grows. `None` until a bucket has an expiry.
    delay: Mutex<Option<(Duration, Instant)>>,
}

impl Default for Backlog {
    fn default() -> Self {
        Self { writes: CachePadded::default(), allowed: watch::Sender::new(UNLIMITED), delay: Mutex::default() }
    }
}

impl Backlog {
    /// How far the checks are behind. It also grows while they are stuck, fail or cannot trust the clock.
    pub(in crate::engine) fn delay(&self) -> Duration {
        self.delay.lock().map_or(Duration::ZERO, |(delay, since)| delay + since.elapsed())
    }

    pub(super) fn note_start(&self) {
        self.delay.lock().get_or_insert_with(|| (Duration::ZERO, Instant::now()));
    }

    /// Notes that nothing is left to check, and that the next checks follow within `pause`.
    pub(super) fn note_done(&self, pause: Duration) {
        *self.delay.lock() = Some((Duration::ZERO, Instant::now() + pause));
    }

    /// Lets writers proceed at any rate.
    pub(super) fn release(&self) {
        self.allowed.send_replace(UNLIMITED);
    }

    /// Waits until writes to so many objects may begin.
    pub(in crate::engine) async fn admit(&self, objects: usize) {
        let first = self.writes.fetch_add(objects as u64, Ordering::Relaxed);
        if first >= *self.allowed.borrow() {
            Box::pin(self.wait_for(first)).await;
        }
    }

    async fn wait_for(&self, write: u64) {
        let mut allowed = self.allowed.subscribe();
        while write >= *allowed.borrow_and_update() {
            if timeout(PATIENCE, allowed.changed()).await.is_err() {
                self.release();
            }
        }
    }

    /// Admits the writes that some checks have earned.
    pub(super) fn note_checks(&self, checks: usize) {
        let writes = self.writes.load(Ordering::Relaxed);
        self.allowed.send_modify(|allowed| {
            if *allowed != UNLIMITED {
                *allowed = u64::min(*allowed + checks as u64 / CHECKS_PER_WRITE, writes + BURST_WRITES);
            }
        });
    }

    /// Begins or ends the limit on writes. Returns whether writers are about to wait for the next checks.
    pub(super) fn note_delay(&self, delay: Duration, is_late: bool) -> bool {
        *self.delay.lock() = Some((delay, Instant::now()));
        let writes = self.writes.load(Ordering::Relaxed);
        let allowed = if is_late { u64::min(*self.allowed.borrow(), writes + BURST_WRITES) } else { UNLIMITED };
        self.allowed.send_replace(allowed);
        allowed < writes + BURST_WRITES / 2
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::poll;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn writes_wait_for_late_checks_unless_those_are_stuck() {
        let backlog = Backlog::default();
        assert!(!backlog.note_delay(Duration::ZERO, true));
        assert!(poll!(pin!(backlog.admit(BURST_WRITES as usize))).is_ready());
        let (mut first, mut second) = (pin!(backlog.admit(1)), pin!(backlog.admit(1)));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        backlog.note_checks(2);
        assert!(backlog.note_delay(Duration::ZERO, true));
        assert!(poll!(first).is_ready() && poll!(&mut second).is_pending());
        second.await;
        assert!(poll!(pin!(backlog.admit(1))).is_ready());
    }

    #[tokio::test(start_paused = true)]
    async fn the_delay_grows_while_no_check_ends() {
        let backlog = Backlog::default();
        let delay_after = async |seconds| {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            backlog.delay().as_secs()
        };
        assert_eq!(delay_after(10).await, 0);
        backlog.note_start();
        assert_eq!(delay_after(10).await, 10);
        backlog.note_delay(Duration::from_secs(3), true);
        backlog.note_start();
        assert_eq!(delay_after(10).await, 13);
        backlog.note_done(Duration::from_secs(5));
        assert_eq!([delay_after(5).await, delay_after(10).await], [0, 10]);
    }
}
