//! A pool of memory whose reservations can grow.
//!
//! The size of an answer is known only when it is complete. If all who hold a part of the pool waited for more, none
//! would ever get it. So the pool grants everything until it is *overdrawn*. From then on only the reservation that has
//! overdrawn it can grow, and the others wait in the order of their arrival. So a pool exceeds its size by one
//! reservation at most, and that one waits only while the pool is [closed](Closure).
//!
//! Reservations of a modest size have a *lane* beside the pool, so that they do not wait behind very large ones.
//! *Bulk* reservations, for pages and batches, may use only half of the lane. The rest stays free for single objects.

use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, Semaphore};

use super::SMALL_BYTES_MAX;

/// The sizes of modest reservations, in bytes. The largest is that for the read of 2 MiB with its metadata.
pub(super) const MODEST: RangeInclusive<usize> = SMALL_BYTES_MAX..=2 * (2 * 1024 * 1024 + SMALL_BYTES_MAX);
/// The size of a lane as a part of its pool.
const LANE_PART: usize = 4;

/// A pool. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Pool(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    bytes_max: usize,
    state: Mutex<State>,
    /// Whoever waits holds its only permit, or queues for that. It is never closed.
    queue: Semaphore,
    /// Tells waiters that the pool is no longer overdrawn or closed.
    repaid: Notify,
    lane_freed: Notify,
    /// Bulk reservations wait separately, so that they cannot consume a wakeup for memory that they may not use.
    lane_freed_for_bulk: Notify,
    observer: OnceLock<Box<dyn WaitObserver>>,
}

/// Hears of each wait for a pool.
pub(crate) trait WaitObserver: Debug + Send + Sync + UnwindSafe + RefUnwindSafe {
    /// The result is dropped when the wait ends.
    fn begin(&self) -> Box<dyn Send>;
}

#[derive(Debug, Default)]
struct State {
    used_bytes: usize,
    lane_bytes: usize,
    /// The number of times that the pool was overdrawn.
    overdrafts: u64,
    closures: usize,
}

/// Until this is dropped, only the lane of its pool grants memory.
#[must_use]
#[derive(Debug)]
pub(super) struct Closure(Pool);

impl Drop for Closure {
    fn drop(&mut self) {
        self.0.state().closures -= 1;
        self.0.0.repaid.notify_waiters();
    }
}

impl Pool {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let (state, repaid, lane_freed, lane_freed_for_bulk, observer) = Default::default();
        Self(Arc::new(Inner {
            bytes_max,
            state,
            queue: Semaphore::new(1),
            repaid,
            lane_freed,
            lane_freed_for_bulk,
            observer,
        }))
    }

    /// A pool has at most one observer.
    pub(crate) fn observe(&self, observer: impl WaitObserver + 'static) {
        self.0.observer.get_or_init(|| Box::new(observer));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // No change of the state can panic halfway.
        self.0.state.lock()
    }

    pub(super) fn used_bytes(&self) -> usize {
        let state = self.state();
        state.used_bytes + state.lane_bytes
    }

    /// The same without the lane.
    pub(super) fn large_bytes(&self) -> usize {
        self.state().used_bytes
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.0.queue.available_permits() == 0
    }

    pub(super) fn close(&self) -> Closure {
        self.state().closures += 1;
        Closure(self.clone())
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.0.bytes_max
    }

    /// A reservation of no bytes yet.
    pub(crate) fn reservation(&self) -> Reservation {
        Reservation { pool: Some(self.clone()), bytes: 0, overdraft: 0, is_in_lane: false, is_bulk: false }
    }

    /// Waits for a reservation of this size.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        let mut reservation = self.reservation();
        reservation.resize(bytes).await;
        reservation
    }
}

/// Memory of a pool, until this is dropped. The default belongs to no pool, and can have any size.
#[must_use]
#[derive(Debug, Default)]
pub(crate) struct Reservation {
    pool: Option<Pool>,
    bytes: usize,
    /// The number of the last overdraft that it has caused.
    overdraft: u64,
    is_in_lane: bool,
    pub(super) is_bulk: bool,
}

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_in_lane(&self) -> bool {
        self.is_in_lane && self.bytes > 0
    }

    pub(super) fn has_pool(&self) -> bool {
        self.pool.is_some()
    }

    /// Takes its memory out, and leaves it with none of the same pool.
    pub(crate) fn take(&mut self) -> Self {
        std::mem::replace(
            self,
            Self { pool: self.pool.clone(), bytes: 0, overdraft: 0, is_in_lane: false, is_bulk: self.is_bulk },
        )
    }

    /// Changes the size, unless that needs a wait. It can always shrink.
    pub(crate) fn try_resize(&mut self, bytes: usize) -> bool {
        self.change(bytes, false)
    }

    /// Changes the size. If the future is dropped, the size stays.
    pub(crate) async fn resize(&mut self, bytes: usize) {
        if !self.try_resize(bytes) {
            // The future is large, and few requests need it.
            Box::pin(self.wait_for(bytes)).await;
        }
    }

    async fn wait_for(&mut self, bytes: usize) {
        let Some(pool) = self.pool.clone() else { return };
        let _observed = pool.0.observer.get().map(|observer| observer.begin());
        let lane_freed = if self.is_bulk { &pool.0.lane_freed_for_bulk } else { &pool.0.lane_freed };
        let (mut turn, mut first) = (pin!(pool.0.queue.acquire()), None);
        loop {
            let (mut repaid, mut lane_freed) = (pin!(pool.0.repaid.notified()), pin!(lane_freed.notified()));
            repaid.as_mut().enable();
            if MODEST.contains(&bytes) {
                lane_freed.as_mut().enable();
            }
            if self.change(bytes, first.is_some()) {
                return;
            }
            tokio::select! {
                biased;
                permit = &mut turn, if first.is_none() => first = Some(permit),
                // While the pool is closed, the overdrawing reservation queues too. It must not wait for its turn,
                // because the waiters ahead of it need its memory.
                () = repaid, if first.is_some() || self.overdraft > 0 => {}
                () = lane_freed, if MODEST.contains(&bytes) => {}
            }
        }
    }

    fn change(&mut self, bytes: usize, is_first_in_queue: bool) -> bool {
        if let Some(pool) = self.pool.as_ref().filter(|_| bytes != self.bytes) {
            let mut state = pool.state();
            let was_overdrawn = state.used_bytes > pool.0.bytes_max;
            let (in_lane, in_pool) = if self.is_in_lane { (self.bytes, 0) } else { (0, self.bytes) };
            let is_granted = match was_overdrawn {
                _ if bytes < self.bytes => !self.is_in_lane,
                _ if state.closures > 0 => false,
                true => self.overdraft == state.overdrafts,
                false => is_first_in_queue || !pool.has_waiters(),
            };
            let lane_bytes = (state.lane_bytes - in_lane).saturating_add(bytes);
            let lane_bytes_max = pool.0.bytes_max / LANE_PART / if self.is_bulk { 2 } else { 1 };
            let fits_lane = MODEST.contains(&bytes) && lane_bytes <= lane_bytes_max;
            if !is_granted && bytes > self.bytes && !fits_lane {
                return false;
            }
            if self.is_in_lane && (is_granted || bytes < self.bytes) {
                pool.0.lane_freed.notify_one();
                pool.0.lane_freed_for_bulk.notify_waiters();
            }
            self.is_in_lane = !is_granted;
            state.lane_bytes = if self.is_in_lane { lane_bytes } else { state.lane_bytes - in_lane };
            state.used_bytes = (state.used_bytes - in_pool).saturating_add(if self.is_in_lane { 0 } else { bytes });
            match (was_overdrawn, state.used_bytes > pool.0.bytes_max) {
                (false, true) => {
                    state.overdrafts += 1;
                    self.overdraft = state.overdrafts;
                }
                (true, false) => pool.0.repaid.notify_waiters(),
                _ => {}
            }
        }
        self.bytes = bytes;
        true
    }
}

impl Drop for Reservation {
    #[inline]
    fn drop(&mut self) {
        if self.pool.is_some() {
            self.try_resize(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use futures_util::poll;

    use super::*;

    #[tokio::test]
    async fn only_the_reservation_that_has_overdrawn_the_pool_can_grow() {
        let pool = Pool::new(100);
        let (mut first, mut second) = (pool.reserve(60).await, pool.reserve(60).await);
        assert!(!first.try_resize(61) && !pool.reservation().try_resize(1));
        assert!(second.try_resize(500) && first.try_resize(50));
        assert_eq!(pool.used_bytes(), 550);
        assert!(second.try_resize(50) && first.try_resize(51));
        assert!(!second.try_resize(51), "its overdraft has ended");
        drop((first, second));
        assert_eq!(pool.used_bytes(), 0);
    }

    #[tokio::test]
    async fn modest_reservations_pass_an_overdrawn_pool_while_their_lane_has_room() {
        const MIB: usize = 1024 * 1024;
        let pool = Pool::new(20 * MIB);
        let (mut grown, all) = (pool.reserve(MIB).await, pool.reserve(30 * MIB).await);
        let mut modest = pool.reservation();
        assert!(grown.try_resize(2 * MIB) && modest.try_resize(3 * MIB) && !modest.try_resize(4 * MIB));
        assert!(grown.try_resize(1) && modest.try_resize(4 * MIB) && !grown.try_resize(5 * MIB));
        drop(all);
        assert!(modest.try_resize(9 * MIB));
        assert_eq!(pool.used_bytes(), 9 * MIB + 1);
        drop((grown, modest));
        assert_eq!(pool.used_bytes(), 0);
    }

    #[tokio::test]
    async fn a_modest_reservation_that_waits_takes_the_lane_when_it_is_freed() {
        const MIB: usize = 1024 * 1024;
        let pool = Pool::new(8 * MIB);
        let (_all, in_lane) = (pool.reserve(9 * MIB).await, pool.reserve(2 * MIB).await);
        let (mut large, mut modest) = (Box::pin(pool.reserve(5 * MIB)), Box::pin(pool.reserve(MIB)));
        assert!(poll!(&mut large).is_pending() && poll!(&mut modest).is_pending());
        drop(in_lane);
        assert!(poll!(&mut large).is_pending() && poll!(&mut modest).is_ready());
    }

    #[tokio::test]
    async fn those_who_wait_are_served_in_order() {
        let pool = Pool::new(100);
        let all = pool.reserve(101).await;
        let (mut first, mut left, mut last) =
            (Box::pin(pool.reserve(101)), Box::pin(pool.reserve(1)), Box::pin(pool.reserve(1)));
        assert!(poll!(&mut first).is_pending() && poll!(&mut left).is_pending() && poll!(&mut last).is_pending());
        drop((all, left));
        assert!(!pool.reservation().try_resize(1) && poll!(&mut last).is_pending());
        let first = first.await;
        assert!(poll!(&mut last).is_pending());
        drop(first);
        assert_eq!(last.await.bytes(), 1);
    }

    #[tokio::test]
    async fn the_overdrawing_reservation_passes_the_queue_when_a_closure_ends() {
        let pool = Pool::new(100);
        let (mut overdrawing, closure) = (pool.reserve(101).await, pool.close());
        let (mut first, mut growing) = (Box::pin(pool.reserve(1)), Box::pin(overdrawing.resize(200)));
        assert!(poll!(&mut first).is_pending() && poll!(&mut growing).is_pending());
        drop(closure);
        assert!(poll!(&mut first).is_pending());
        assert!(poll!(growing).is_ready());
        drop(overdrawing);
        assert!(poll!(first).is_ready());
    }

    #[tokio::test(start_paused = true)]
    async fn reservations_that_all_grow_come_to_their_end_within_the_bound() {
        let pool = Pool::new(100);
        let grow = async |_| {
            let mut reservation = pool.reservation();
            for bytes in 1..=70 {
                reservation.resize(bytes).await;
                assert!(pool.used_bytes() <= 100 + 70);
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(1), join_all((0..16).map(grow))).await.unwrap();
    }
}
