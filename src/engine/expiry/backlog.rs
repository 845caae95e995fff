//! Slows down writes to objects that can expire while the removal of expired objects is late. Priorities alone cannot
//! make that one task keep up with any number of writers.
//!
//! Writes wait for the checks of this server's own removal. If another server is late, writes follow its pace too.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::engine::EngineError;

/// With more than one check for each write, the backlog shrinks.
const CHECKS_PER_WRITE: usize = 2;
/// This much credit lets 4,096 writes run ahead of the checks.
const CREDIT_MAX: usize = 4096 * CHECKS_PER_WRITE;
/// If no check ends for this long, the removal is stuck, and writes need no credit until the next check ends.
const PATIENCE: Duration = Duration::from_secs(2);
/// How far writes may run ahead of another server's pace.
const PEER_BURST: Duration = Duration::from_secs(1);

pub(in crate::engine) struct Backlog {
    /// While the removal is late, each check adds a permit, and writes use up the permits.
    credit: RwLock<Option<Arc<Semaphore>>>,
    checks: Mutex<Checks>,
    /// The nanoseconds for each write that the slowest other server needs, or 0 if none is late.
    peer_pause_ns: AtomicU64,
    /// The time up to which writes have used up the pace of that server.
    paced_until: tokio::sync::Mutex<Instant>,
    /// The delay after the last checks, and the time from which it grows. `None` until a bucket has an expiry.
    delay: Mutex<Option<(Duration, Instant)>>,
}

struct Checks {
    last_at: Instant,
    since: Instant,
    /// The checks after `since`, or `None` if the removal was stuck meanwhile.
    count: Option<usize>,
}

impl Default for Backlog {
    fn default() -> Self {
        let now = Instant::now();
        Self {
            credit: RwLock::default(),
            checks: Mutex::new(Checks { last_at: now, since: now, count: None }),
            peer_pause_ns: AtomicU64::new(0),
            paced_until: now.into(),
            delay: Mutex::default(),
        }
    }
}

impl Backlog {
    /// How far the checks are behind. It also grows while they are stuck, fail or cannot trust the clock.
    pub(in crate::engine) fn delay(&self) -> Duration {
        self.delay.lock().map_or(Duration::ZERO, |(delay, since)| delay + since.elapsed())
    }

    /// Waits until a request may write to this number of objects.
    ///
    /// # Errors
    /// [`EngineError::Timeout`] if that takes longer than `limit`.
    pub(in crate::engine) async fn admit(&self, objects: usize, limit: Duration) -> Result<(), EngineError> {
        if self.credit.read().is_none() && self.peer_pause().is_zero() {
            return Ok(());
        }
        let waiting = async {
            self.follow_peer(objects).await;
            self.take_credit(objects).await;
        };
        Box::pin(timeout(limit, waiting)).await.map_err(|_| EngineError::Timeout)
    }

    fn peer_pause(&self) -> Duration {
        Duration::from_nanos(self.peer_pause_ns.load(Ordering::Relaxed))
    }

    async fn follow_peer(&self, objects: usize) {
        let mut paced_until = self.paced_until.lock().await;
        let pause = self.peer_pause() * objects as u32;
        if *paced_until > Instant::now() + PEER_BURST && !pause.is_zero() {
            sleep_until(*paced_until - PEER_BURST).await;
        }
        *paced_until = Instant::now().max(*paced_until) + pause;
    }

    async fn take_credit(&self, objects: usize) {
        let Some(credit) = self.credit.read().clone() else { return };
        let mut acquiring = pin!(credit.acquire_many((objects * CHECKS_PER_WRITE) as u32));
        let stuck_at = || self.checks.lock().last_at + PATIENCE;
        while Instant::now() < stuck_at() {
            if let Ok(permits) = timeout_at(stuck_at(), &mut acquiring).await {
                // The semaphore is closed when the removal has caught up.
                return permits.map_or((), SemaphorePermit::forget);
            }
        }
    }

    pub(super) fn note_start(&self) {
        self.delay.lock().get_or_insert_with(|| (Duration::ZERO, Instant::now()));
    }

    pub(super) fn note_checks(&self, count: usize) {
        let (now, mut checks) = (Instant::now(), self.checks.lock());
        checks.count = checks.count.filter(|_| now < checks.last_at + PATIENCE).map(|earlier| earlier + count);
        checks.last_at = now;
        drop(checks);
        if let Some(credit) = &*self.credit.read() {
            credit.add_permits(count.min(CREDIT_MAX.saturating_sub(credit.available_permits())));
        }
    }

    /// The mean time for a check since the last call, unless the removal was stuck.
    pub(super) fn take_pace(&self) -> Option<Duration> {
        let checks = &mut *self.checks.lock();
        let since = std::mem::replace(&mut checks.since, Instant::now());
        since.elapsed().checked_div(checks.count.replace(0)? as u32)
    }

    /// Takes the result of [`exchange_pace`](crate::store::expiry_queue::ExpiryQueue::exchange_pace).
    pub(super) fn note_peer_pace(&self, pace: Duration) {
        self.peer_pause_ns.store(pace.as_nanos() as u64 * CHECKS_PER_WRITE as u64, Ordering::Relaxed);
    }

    /// Begins or ends the limit on writes. Returns whether writers are about to wait for the next checks.
    pub(super) fn note_delay(&self, delay: Duration, is_late: bool) -> bool {
        *self.delay.lock() = Some((delay, Instant::now()));
        if !is_late {
            self.end_limit();
            return false;
        }
        let mut credit = self.credit.write();
        credit.get_or_insert_with(|| Arc::new(Semaphore::new(CREDIT_MAX))).available_permits() < CREDIT_MAX / 2
    }

    /// Notes that nothing is left to check, and that the next checks follow within `pause`.
    pub(super) fn note_done(&self, pause: Duration) {
        *self.delay.lock() = Some((Duration::ZERO, Instant::now() + pause));
        self.end_limit();
    }

    fn end_limit(&self) {
        if let Some(credit) = self.credit.write().take() {
            credit.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::poll;

    use super::*;

    const NO_LIMIT: Duration = Duration::MAX;

    async fn late_without_credit() -> Backlog {
        let backlog = Backlog::default();
        assert!(!backlog.note_delay(Duration::ZERO, true));
        backlog.note_checks(CREDIT_MAX);
        assert!(poll!(pin!(backlog.admit(CREDIT_MAX / CHECKS_PER_WRITE, NO_LIMIT))).is_ready());
        assert!(backlog.note_delay(Duration::ZERO, true));
        backlog
    }

    #[tokio::test(start_paused = true)]
    async fn writes_wait_for_late_checks_until_the_removal_has_caught_up() {
        let backlog = late_without_credit().await;
        let (mut first, mut second) = (pin!(backlog.admit(1, NO_LIMIT)), pin!(backlog.admit(1, NO_LIMIT)));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        backlog.note_checks(CHECKS_PER_WRITE);
        assert!(poll!(first).is_ready() && poll!(&mut second).is_pending());
        backlog.note_done(Duration::ZERO);
        assert!(poll!(second).is_ready());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_removal_lifts_the_limit_only_until_its_next_check() {
        let backlog = late_without_credit().await;
        backlog.admit(1, NO_LIMIT).await.unwrap();
        assert!(poll!(pin!(backlog.admit(1, NO_LIMIT))).is_ready());
        backlog.note_checks(1);
        assert!(matches!(backlog.admit(1, PATIENCE / 2).await, Err(EngineError::Timeout)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_removal_has_no_pace_for_other_servers_to_follow() {
        let backlog = Backlog::default();
        backlog.take_pace();
        for (time, pace) in [(PATIENCE / 2, Some(PATIENCE / 20)), (PATIENCE, None), (PATIENCE / 4, Some(PATIENCE / 40))]
        {
            tokio::time::advance(time).await;
            backlog.note_checks(10);
            assert_eq!(backlog.take_pace(), pace);
        }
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
