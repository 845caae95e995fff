//! Slows down writes to objects that can expire while the removal of expired objects is late. Priorities alone cannot
//! make that one task keep up with any number of writers.
//!
//! Each check adds credit, and writes use it up. If the removal is stuck rather than overloaded, finished writes add
//! credit too, so that writes continue. An overload does not count as stuck, because it slows down the writes as well.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout, timeout_at};

use crate::engine::EngineError;

/// With more than one check for each write, the backlog shrinks.
const CHECKS_PER_WRITE: usize = 2;
/// This much credit lets 4,096 writes run ahead of the checks.
const CREDIT_MAX: usize = 4096 * CHECKS_PER_WRITE;
/// A step of the removal that takes longer than this is late. If no check ends for this long, the removal may be stuck.
const PATIENCE: Duration = Duration::from_secs(2);
/// While the removal may be stuck, one request in each such interval needs no credit.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// The removal is stuck if no check has ended for this many times the duration of a write.
const STUCK_WRITE_TIMES: u32 = 8;

#[derive(Default)]
pub(in crate::engine) struct Backlog(Mutex<Option<State>>);

/// The state exists once a bucket has an expiry.
struct State {
    /// The delay after the last step, and the time from which it grows.
    delay: (Duration, Instant),
    /// The credit while writes are limited.
    credit: Option<Arc<Semaphore>>,
    checked_at: Instant,
    probed_at: Instant,
}

/// Keep this until the write has ended.
pub(in crate::engine) struct Admission<'a> {
    backlog: &'a Backlog,
    credit: usize,
    began: Instant,
}

impl Drop for Admission<'_> {
    fn drop(&mut self) {
        self.backlog.with(|state| {
            if state.checked_at.elapsed() >= PATIENCE.max(self.began.elapsed() * STUCK_WRITE_TIMES) {
                // Doubling soon lets all writers proceed.
                state.add_credit(2 * self.credit);
            }
        });
    }
}

impl State {
    fn limit(&mut self) -> &Arc<Semaphore> {
        self.credit.get_or_insert_with(|| Arc::new(Semaphore::new(CREDIT_MAX)))
    }

    fn end_limit(&mut self) {
        if let Some(credit) = self.credit.take() {
            credit.close();
        }
    }

    fn add_credit(&self, count: usize) {
        if let Some(credit) = &self.credit {
            credit.add_permits(count.min(CREDIT_MAX.saturating_sub(credit.available_permits())));
        }
    }

    fn next_probe(&self) -> Instant {
        (self.checked_at + PATIENCE).max(self.probed_at + PROBE_INTERVAL)
    }
}

impl Backlog {
    fn with<T>(&self, apply: impl FnOnce(&mut State) -> T) -> Option<T> {
        self.0.lock().as_mut().map(apply)
    }

    /// How far the checks are behind. It also grows while they are stuck, fail or cannot trust the clock.
    pub(in crate::engine) fn delay(&self) -> Duration {
        self.with(|State { delay: (delay, since), .. }| *delay + since.elapsed()).unwrap_or_default()
    }

    /// Waits until a request may write to this number of objects.
    ///
    /// # Errors
    /// [`EngineError::Timeout`] if that takes longer than `limit`.
    pub(in crate::engine) async fn admit(
        &self,
        objects: usize,
        limit: Duration,
    ) -> Result<Option<Admission<'_>>, EngineError> {
        let credit = self.with(|state| {
            (state.credit.is_some() || state.delay.1.elapsed() > PATIENCE).then(|| state.limit().clone())
        });
        let Some(credit) = credit.flatten() else { return Ok(None) };
        let wanted = objects * CHECKS_PER_WRITE;
        Box::pin(timeout(limit, self.take_credit(&credit, wanted))).await.map_err(|_| EngineError::Timeout)?;
        Ok(Some(Admission { backlog: self, credit: wanted, began: Instant::now() }))
    }

    async fn take_credit(&self, credit: &Semaphore, wanted: usize) {
        let mut acquiring = pin!(credit.acquire_many(wanted as u32));
        while let Some(probe_at) = self.with(|state| state.next_probe()) {
            if let Ok(permits) = timeout_at(probe_at, &mut acquiring).await {
                // The semaphore is closed when the removal has caught up.
                return permits.map_or((), SemaphorePermit::forget);
            }
            let now = Instant::now();
            if self.with(|state| (state.next_probe() <= now).then(|| state.probed_at = now)).flatten().is_some() {
                return;
            }
        }
    }

    pub(super) fn note_start(&self) {
        let now = Instant::now();
        let start = || State { delay: (Duration::ZERO, now), credit: None, checked_at: now, probed_at: now };
        self.0.lock().get_or_insert_with(start);
    }

    pub(super) fn note_check(&self) {
        self.with(|state| {
            state.checked_at = Instant::now();
            state.add_credit(1);
        });
    }

    /// Begins or ends the limit on writes. Returns whether writers are about to wait for the next checks.
    pub(super) fn note_step(&self, delay: Duration, is_late: bool) -> bool {
        let has_waiting_writers = self.with(|state| {
            state.delay = (delay, Instant::now());
            if !is_late {
                state.end_limit();
            }
            is_late && state.limit().available_permits() < CREDIT_MAX / 2
        });
        has_waiting_writers == Some(true)
    }

    /// Notes that nothing is left to check, and that the next step begins within `pause`.
    pub(super) fn note_done(&self, pause: Duration) {
        self.with(|state| {
            state.delay = (Duration::ZERO, Instant::now() + pause);
            state.end_limit();
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use futures_util::poll;
    use tokio::time::{advance, sleep};

    use super::*;

    const NO_LIMIT: Duration = Duration::MAX;
    const BURST: usize = CREDIT_MAX / CHECKS_PER_WRITE;

    async fn late_without_credit() -> Backlog {
        let backlog = Backlog::default();
        backlog.note_start();
        assert!(!backlog.note_step(Duration::ZERO, true));
        backlog.note_check();
        assert!(poll!(pin!(backlog.admit(BURST, NO_LIMIT))).is_ready());
        assert!(backlog.note_step(Duration::ZERO, true));
        backlog
    }

    /// The number of writes that 100 writers finish in ten seconds, if each write takes this long.
    async fn count_writes(backlog: &Backlog, write_time: Duration) -> usize {
        let end = Instant::now() + Duration::from_secs(10);
        let writer = async |_| {
            let mut count = 0;
            while let Ok(Ok(_admission)) = timeout_at(end, backlog.admit(1, NO_LIMIT)).await
                && timeout_at(end, sleep(write_time)).await.is_ok()
            {
                count += 1;
            }
            count
        };
        join_all((0..100).map(writer)).await.iter().sum()
    }

    #[tokio::test(start_paused = true)]
    async fn writes_wait_for_late_checks_until_the_removal_has_caught_up() {
        let backlog = late_without_credit().await;
        let (mut first, mut second) = (pin!(backlog.admit(1, NO_LIMIT)), pin!(backlog.admit(1, NO_LIMIT)));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        (0..CHECKS_PER_WRITE).for_each(|_| backlog.note_check());
        assert!(poll!(first).is_ready() && poll!(&mut second).is_pending());
        backlog.note_done(Duration::ZERO);
        assert!(poll!(second).is_ready());
    }

    #[tokio::test(start_paused = true)]
    async fn fast_writes_are_unlimited_while_the_removal_is_stuck() {
        let backlog = late_without_credit().await;
        let writes = count_writes(&backlog, Duration::from_millis(50)).await;
        assert!(writes > 15_000, "{writes}");
        backlog.note_check();
        backlog.admit(BURST, NO_LIMIT).await.unwrap();
        assert!(matches!(backlog.admit(1, PATIENCE / 2).await, Err(EngineError::Timeout)));
    }

    #[tokio::test(start_paused = true)]
    async fn writes_stay_limited_if_they_are_as_slow_as_the_removal() {
        let writes = count_writes(&late_without_credit().await, PATIENCE).await;
        assert!((1..=32).contains(&writes), "{writes}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_step_limits_writes_before_it_ends() {
        let backlog = Backlog::default();
        backlog.note_start();
        assert!(backlog.admit(BURST, NO_LIMIT).await.unwrap().is_none());
        advance(2 * PATIENCE).await;
        backlog.note_check();
        backlog.admit(BURST, NO_LIMIT).await.unwrap();
        assert!(poll!(pin!(backlog.admit(1, NO_LIMIT))).is_pending());
    }

    #[tokio::test(start_paused = true)]
    async fn the_delay_grows_while_no_step_ends() {
        let backlog = Backlog::default();
        let delay_after = async |seconds| {
            advance(Duration::from_secs(seconds)).await;
            backlog.delay().as_secs()
        };
        assert_eq!(delay_after(10).await, 0);
        backlog.note_start();
        assert_eq!(delay_after(10).await, 10);
        backlog.note_step(Duration::from_secs(3), true);
        backlog.note_start();
        assert_eq!(delay_after(10).await, 13);
        backlog.note_done(Duration::from_secs(5));
        assert_eq!([delay_after(5).await, delay_after(10).await], [0, 10]);
    }
}
