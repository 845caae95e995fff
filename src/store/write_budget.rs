//! The write budget limits the memory for writes that are not in the store's tables yet.
//!
//! Before each write, the writer takes a permit for the bytes that the write may need. If the budget is used up, it
//! waits. So the limit holds for any number of writers and any size of writes.
//!
//! If the tables fall behind, the store also limits the bytes per second. Then all writers wait a little. Otherwise a
//! few of them would wait for long.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use tokio::sync::Notify;
use tokio::time::error::Elapsed;
use tokio::time::{self, Duration, Instant};

use crate::support::telemetry::health::Outage;
use crate::support::telemetry::tally;

/// Writes are stalled if a writer had to wait, and for this long nobody has got a permit and nothing has come free.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// The longest time by which one write delays the later ones under a rate limit, in microseconds. At the lowest rate,
/// the largest write would stop all others for minutes.
const TURN_US_MAX: u64 = 1_000_000;

/// A budget in bytes. Clones share it.
#[derive(Clone)]
pub struct WriteBudget(Arc<Inner>);

struct Inner {
    bytes_max: usize,
    /// The bytes of writes in memory.
    held: AtomicUsize,
    /// The bytes that the holders of permits may still write.
    reserved: AtomicUsize,
    /// Whether the store takes no writes. Then everybody gets a permit at once, and the write itself returns the error.
    is_closed: AtomicBool,
    /// Whether compactions are behind.
    is_behind: AtomicBool,
    /// When a writer began to wait, in microseconds after `begun`. It is zero after any progress.
    stuck_since_us: AtomicU64,
    /// The number of writers that wait for a permit.
    waiting: AtomicUsize,
    changed: Notify,
    /// The bytes of all permits since the start.
    admitted: AtomicU64,
    /// The limit on the bytes of permits per second. Zero means that there is none.
    rate: AtomicU64,
    begun: Instant,
    /// The time of the next permit if there is a rate limit, in microseconds after `begun`.
    next_at_us: AtomicU64,
    turns_ended: Notify,
}

/// The right to write a number of bytes. The writer drops it after the write. From then on the write is a part of the
/// bytes that the store holds.
#[must_use]
pub struct WritePermit {
    budget: WriteBudget,
    bytes: usize,
}

impl WriteBudget {
    /// A budget of `bytes_max`.
    pub fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Inner {
            bytes_max,
            held: AtomicUsize::new(0),
            reserved: AtomicUsize::new(0),
            is_closed: AtomicBool::new(false),
            is_behind: AtomicBool::new(false),
            stuck_since_us: AtomicU64::new(0),
            waiting: AtomicUsize::new(0),
            changed: Notify::new(),
            admitted: AtomicU64::new(0),
            rate: AtomicU64::new(0),
            begun: Instant::now(),
            next_at_us: AtomicU64::new(0),
            turns_ended: Notify::new(),
        }))
    }

    /// A permit, if nobody has to wait. A write that needs more than half of the budget counts as half of it. Otherwise
    /// it might wait for ever, since a store always keeps some rows in memory.
    pub fn try_acquire(&self, bytes: usize) -> Option<WritePermit> {
        if self.0.rate.load(Ordering::Relaxed) > 0 && !self.0.is_closed.load(Ordering::Relaxed) {
            return None;
        }
        self.take(bytes)
    }

    /// A permit, if the budget has this many bytes left.
    fn take(&self, bytes: usize) -> Option<WritePermit> {
        let bytes = bytes.min(self.0.bytes_max / 2);
        let held = self.0.held.load(Ordering::Acquire);
        let is_closed = self.0.is_closed.load(Ordering::Acquire);
        // The sum must never exceed the budget, not even for a moment. Otherwise another writer could see a full budget
        // and wait, and nobody would wake it.
        let taken = self.0.reserved.try_update(Ordering::AcqRel, Ordering::Acquire, |reserved| {
            let fits = held.saturating_add(reserved).saturating_add(bytes) <= self.0.bytes_max;
            (fits || is_closed).then(|| reserved.saturating_add(bytes))
        });
        taken.ok()?;
        self.note_progress();
        self.0.admitted.fetch_add(bytes as u64, Ordering::Relaxed);
        Some(WritePermit { budget: self.clone(), bytes })
    }

    /// A permit. This waits until the budget has enough bytes left, and until the rate limit allows the write. If the
    /// future is dropped, nothing stays reserved.
    pub async fn acquire(&self, bytes: usize) -> WritePermit {
        self.wait_for_turn(bytes).await;
        if let Some(permit) = self.take(bytes) {
            return permit;
        }
        let _waiting = Waiting::new(self);
        loop {
            let mut changed = std::pin::pin!(self.0.changed.notified());
            // From here on, this task misses no change.
            changed.as_mut().enable();
            if let Some(permit) = self.take(bytes) {
                return permit;
            }
            let (since_us, now_us) = (&self.0.stuck_since_us, self.now_us().max(1));
            let _ = since_us.compare_exchange(0, now_us, Ordering::Relaxed, Ordering::Relaxed);
            changed.await;
        }
    }

    /// A permit, or an error if it takes longer than `timeout`. This sets no timer if nobody has to wait.
    ///
    /// # Errors
    /// When the timeout is over.
    pub async fn acquire_within(&self, bytes: usize, timeout: Duration) -> Result<WritePermit, Elapsed> {
        match self.try_acquire(bytes) {
            Some(permit) => Ok(permit),
            None => {
                let began = Instant::now();
                let acquired = time::timeout(timeout, self.acquire(bytes)).await;
                tally::note_room_wait(began.elapsed());
                acquired
            }
        }
    }

    async fn wait_for_turn(&self, bytes: usize) {
        // It hears `notify_waiters` from here on, even before it is polled.
        let ended = self.0.turns_ended.notified();
        if let Some(turn) = self.turn(bytes) {
            let _ = time::timeout_at(turn, ended).await;
        }
    }

    /// Wakes the writers that wait for the rate limit, and forgets their turns.
    fn end_turns(&self) {
        self.0.next_at_us.store(0, Ordering::Relaxed);
        self.0.turns_ended.notify_waiters();
    }

    /// The time at which the rate limit allows this write. `None` if there is no limit.
    fn turn(&self, bytes: usize) -> Option<Instant> {
        let rate = self.0.rate.load(Ordering::Relaxed);
        if rate == 0 || self.0.is_closed.load(Ordering::Acquire) {
            return None;
        }
        let lasts_us = ((bytes as u64).saturating_mul(1_000_000) / rate).min(TURN_US_MAX);
        let now_us = self.now_us();
        let next = |at_us: u64| Some(at_us.max(now_us).saturating_add(lasts_us));
        let at_us = self.0.next_at_us.try_update(Ordering::Relaxed, Ordering::Relaxed, next).unwrap_or_default();
        Some(self.0.begun + Duration::from_micros(at_us.max(now_us)))
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.0.begun.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn note_progress(&self) {
        // All writers pass here, and mostly there is nothing to change.
        if self.0.stuck_since_us.load(Ordering::Relaxed) != 0 {
            self.0.stuck_since_us.store(0, Ordering::Relaxed);
        }
    }

    /// Says so if writes are stalled. It stays so when the writers give up.
    pub(crate) fn stall(&self) -> Option<Outage> {
        let since_us = self.0.stuck_since_us.load(Ordering::Relaxed);
        let stuck = Duration::from_micros(self.now_us().saturating_sub(since_us));
        (since_us != 0 && stuck >= STALLED_AFTER && self.is_half_used())
            .then(|| Outage::temporary("writes are stalled because the write buffer is full", "after the next flush"))
    }

    /// Whether clients are short of room, or soon may be. Background work then [holds back](super::pacing).
    pub(crate) fn is_pressed(&self) -> bool {
        let is_short = self.0.is_behind.load(Ordering::Relaxed) || self.waiting() > 0 || self.is_half_used();
        is_short && !self.0.is_closed.load(Ordering::Relaxed)
    }

    /// Whether the largest writes have to wait.
    pub(crate) fn is_half_used(&self) -> bool {
        self.held() > self.0.bytes_max / 2
    }

    /// Sets whether compactions are behind.
    pub(crate) fn set_behind(&self, is_behind: bool) {
        self.0.is_behind.store(is_behind, Ordering::Relaxed);
    }

    /// Sets the limit on the bytes of permits per second. `None` removes the limit.
    pub fn limit_rate(&self, bytes_per_second: Option<u64>) {
        self.0.rate.store(bytes_per_second.map_or(0, |rate| rate.max(1)), Ordering::Relaxed);
        if bytes_per_second.is_none() {
            self.end_turns();
        }
    }

    /// The limit of bytes per second, if there is one.
    pub fn rate_limit(&self) -> Option<u64> {
        Some(self.0.rate.load(Ordering::Relaxed)).filter(|rate| *rate > 0)
    }

    /// The number of waiting writers.
    pub fn waiting(&self) -> usize {
        self.0.waiting.load(Ordering::Relaxed)
    }

    /// The bytes of all permits since the start.
    pub fn admitted(&self) -> u64 {
        self.0.admitted.load(Ordering::Relaxed)
    }

    /// Sets the bytes of writes that are in memory now.
    pub fn set_held(&self, bytes: usize) {
        let before = self.0.held.swap(bytes, Ordering::AcqRel);
        if bytes < before {
            self.note_progress();
            self.wake();
        }
    }

    /// The bytes of writes in memory.
    pub fn held(&self) -> usize {
        self.0.held.load(Ordering::Relaxed)
    }

    /// Notes that the store takes no more writes. From now on nobody waits.
    pub fn close(&self) {
        self.0.is_closed.store(true, Ordering::Release);
        self.end_turns();
        self.0.changed.notify_waiters();
    }

    /// Notes that the store takes writes again.
    pub(crate) fn reopen(&self) {
        self.0.is_closed.store(false, Ordering::Release);
    }

    fn wake(&self) {
        if self.0.waiting.load(Ordering::Acquire) > 0 {
            self.0.changed.notify_waiters();
        }
    }
}

impl Drop for WritePermit {
    fn drop(&mut self) {
        self.budget.0.reserved.fetch_sub(self.bytes, Ordering::AcqRel);
        self.budget.wake();
    }
}

/// Counts a writer that waits, until it is dropped.
struct Waiting<'a>(&'a WriteBudget);

impl<'a> Waiting<'a> {
    fn new(budget: &'a WriteBudget) -> Self {
        budget.0.waiting.fetch_add(1, Ordering::AcqRel);
        Self(budget)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.0.waiting.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// Polls a future once.
    fn is_ready<T>(future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
        match future.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(value) => Some(value),
            Poll::Pending => None,
        }
    }

    #[test]
    fn what_is_reserved_at_once_keeps_to_the_bound() {
        let budget = WriteBudget::new(100);
        let first = budget.try_acquire(40).unwrap();
        let second = budget.try_acquire(40).unwrap();
        assert!(budget.try_acquire(40).is_none());
        drop(first);
        assert!(budget.try_acquire(40).is_some());
        budget.set_held(61);
        assert!(budget.try_acquire(1).is_none());
        drop(second);
        assert!(budget.try_acquire(39).is_some());
    }

    #[test]
    fn who_waits_gets_a_permit_once_the_budget_allows_it() {
        let budget = WriteBudget::new(100);
        budget.set_held(90);
        let mut waits = std::pin::pin!(budget.acquire(20));
        assert!(is_ready(waits.as_mut()).is_none());
        budget.set_held(85);
        assert!(is_ready(waits.as_mut()).is_none());
        budget.set_held(80);
        let permit = is_ready(waits.as_mut()).unwrap();
        let mut next = std::pin::pin!(budget.acquire(1));
        assert!(is_ready(next.as_mut()).is_none());
        drop(permit);
        assert!(is_ready(next.as_mut()).is_some());
    }

    #[test]
    fn a_write_larger_than_the_budget_gets_a_permit_while_little_is_held() {
        let budget = WriteBudget::new(100);
        budget.set_held(51);
        assert!(budget.try_acquire(1000).is_none());
        budget.set_held(50);
        let large = budget.try_acquire(1000).unwrap();
        assert!(budget.try_acquire(1000).is_none());
        drop(large);
    }

    #[tokio::test(start_paused = true)]
    async fn where_there_is_a_pace_all_wait_a_little() {
        let budget = WriteBudget::new(1_000_000);
        budget.limit_rate(Some(1000));
        assert!(budget.try_acquire(1).is_none());
        let begun = Instant::now();
        for _ in 0..10 {
            drop(budget.acquire(100).await);
        }
        let waited = begun.elapsed();
        assert!((Duration::from_millis(900)..Duration::from_millis(920)).contains(&waited), "{waited:?}");
        budget.limit_rate(None);
        assert!(budget.try_acquire(1).is_some());
        assert_eq!(budget.admitted(), 1001);
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_write_under_a_low_limit_does_not_hold_others_up_for_long() {
        let budget = WriteBudget::new(1_000_000);
        budget.limit_rate(Some(1000));
        drop(budget.acquire(200_000).await);
        assert!(budget.acquire_within(1, STALLED_AFTER).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn turns_end_with_the_limit_and_with_a_refusal_of_writes() {
        for end in [|budget: &WriteBudget| budget.limit_rate(None), WriteBudget::close] {
            let budget = WriteBudget::new(1_000_000);
            budget.limit_rate(Some(1000));
            drop(budget.acquire(500).await);
            let mut waits = pin!(budget.acquire(500));
            assert!(is_ready(waits.as_mut()).is_none());
            end(&budget);
            assert!(is_ready(waits).is_some());
            budget.reopen();
            budget.limit_rate(Some(1000));
            assert!(is_ready(pin!(budget.acquire(1))).is_some(), "the next limit has the old turns");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn writes_are_stalled_from_a_long_wait_until_there_is_room() {
        let budget = WriteBudget::new(100);
        budget.set_held(100);
        assert!(budget.acquire_within(1, STALLED_AFTER / 2).await.is_err());
        assert_eq!(budget.stall(), None);
        time::advance(STALLED_AFTER).await;
        assert!(budget.stall().is_some());
        budget.set_held(90);
        assert_eq!(budget.stall(), None);
    }

    #[test]
    fn nobody_waits_once_the_budget_is_closed() {
        let budget = WriteBudget::new(100);
        budget.set_held(100);
        let mut waits = std::pin::pin!(budget.acquire(20));
        assert!(is_ready(waits.as_mut()).is_none());
        budget.close();
        assert!(is_ready(waits.as_mut()).is_some());
        assert!(budget.try_acquire(20).is_some());
    }
}
