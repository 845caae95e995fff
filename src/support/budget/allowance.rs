//! The memory for what one request reads. Whoever loads values asks first, so no front end has to.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::pool::MODEST;
use super::{Pool, Reservation, SMALL_BYTES_MAX};

/// What is read is in memory so many times: as it was read, and in the answer.
const COPIES: usize = 2;
/// Room for the metadata of a value whose size is known.
const SPARE_BYTES: usize = 4096;
/// A large read that must wait for more asks for so many times what it has taken. Otherwise it would queue for each page.
const GROWTH_TIMES: usize = 8;

/// The memory has not come in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoMemory;

/// Counts the bytes that a request has read, and reserves memory once they are not small. Without a pool, it allows
/// everything.
#[derive(Debug, Default)]
pub(crate) struct Allowance {
    reservation: Reservation,
    taken_bytes: usize,
    pub(crate) patience: Duration,
    waited: Duration,
    /// Whether it allows only what needs no memory from a pool.
    is_small: bool,
    restart: Restart,
}

/// Whether a read can start again instead of waiting while it holds memory of the pool's lane.
#[derive(Debug, Default)]
enum Restart {
    #[default]
    Impossible,
    Possible,
    /// The read has failed to get a reservation of this many bytes.
    Needed(usize),
}

impl Allowance {
    /// An allowance that waits for up to `patience` in all, until it gives its memory away.
    pub(crate) fn new(pool: &Pool, patience: Duration) -> Self {
        Self { reservation: pool.reservation(), patience, ..Self::default() }
    }

    /// An allowance for a small read, which never waits and holds nothing.
    pub(crate) fn small() -> Self {
        Self { is_small: true, ..Self::default() }
    }

    /// Gives it a pool and a patience, unless it has them.
    pub(crate) fn draw_on(&mut self, pool: &Pool, patience: Duration) {
        if !self.reservation.has_pool() && !self.is_small {
            let is_bulk = self.reservation.is_bulk;
            (self.reservation, self.taken_bytes, self.patience) = (pool.reservation(), 0, patience);
            self.reservation.is_bulk = is_bulk;
        }
    }

    /// Whether reads must fail rather than wait for memory.
    pub(crate) fn is_hurried(&self) -> bool {
        self.is_small || (self.reservation.has_pool() && self.patience.is_zero())
    }

    /// Marks the request as a page or batch, which may use only a part of the pool's lane.
    pub(crate) fn mark_bulk(&mut self) {
        self.reservation.is_bulk = true;
    }

    /// Until [`Self::end_restartable`], reads fail rather than wait while they hold memory of the lane.
    pub(crate) fn begin_restartable(&mut self) {
        self.restart = Restart::Possible;
    }

    /// Returns the size to pass to [`Self::restart`], if a read has failed for that reason.
    pub(crate) fn end_restartable(&mut self) -> Option<usize> {
        if let Restart::Needed(bytes) = std::mem::take(&mut self.restart) { Some(bytes) } else { None }
    }

    /// Releases all memory, and waits for twice the size that was refused. Doubling limits the number of restarts.
    pub(crate) async fn restart(&mut self, refused_bytes: usize) -> Result<(), NoMemory> {
        self.recount();
        self.reservation.try_resize(0);
        self.wait_for(refused_bytes.saturating_mul(2)).await
    }

    /// The bytes that can be taken without more memory.
    pub(crate) fn room(&self) -> usize {
        if !self.reservation.has_pool() && !self.is_small {
            return usize::MAX;
        }
        (self.reservation.bytes() / COPIES).max(SMALL_BYTES_MAX).saturating_sub(self.taken_bytes)
    }

    fn needed_with(&self, bytes: usize) -> usize {
        self.taken_bytes.saturating_add(bytes).saturating_add(SPARE_BYTES).saturating_mul(COPIES)
    }

    pub(crate) fn try_make_room(&mut self, bytes: usize) -> bool {
        bytes <= self.room() || (!self.is_small && self.reservation.try_resize(self.needed_with(bytes)))
    }

    /// Waits until so many bytes can be taken.
    pub(crate) async fn make_room(&mut self, bytes: usize) -> Result<(), NoMemory> {
        if self.try_make_room(bytes) {
            return Ok(());
        }
        if self.waited >= self.patience {
            return Err(NoMemory);
        }
        if self.reservation.is_in_lane() && !matches!(self.restart, Restart::Impossible) {
            self.restart = Restart::Needed(self.needed_with(bytes));
            return Err(NoMemory);
        }
        let needed = match self.needed_with(bytes) {
            needed if MODEST.contains(&needed) => needed,
            needed => needed.max(self.needed_with(0).saturating_mul(GROWTH_TIMES)),
        };
        self.wait_for(needed).await
    }

    async fn wait_for(&mut self, needed: usize) -> Result<(), NoMemory> {
        let (began, left) = (Instant::now(), self.patience.saturating_sub(self.waited));
        // The future is large, and few requests need it.
        let resized = Box::pin(timeout(left, self.reservation.resize(needed))).await;
        self.waited += began.elapsed();
        resized.map_err(|_| NoMemory)
    }

    /// Counts bytes that were read, unless that needs a wait.
    pub(crate) fn try_take(&mut self, bytes: usize) -> bool {
        let has_room = self.try_make_room(bytes);
        if has_room {
            self.taken_bytes = self.taken_bytes.saturating_add(bytes);
        }
        has_room
    }

    /// Counts bytes that were read, or are about to be.
    ///
    /// # Errors
    /// When the wait for their memory takes too long.
    pub(crate) async fn take(&mut self, bytes: usize) -> Result<(), NoMemory> {
        self.make_room(bytes).await?;
        self.try_take(bytes);
        Ok(())
    }

    /// Counts from zero again, but keeps its memory for what is taken next.
    pub(crate) fn recount(&mut self) {
        self.taken_bytes = 0;
    }

    /// Gives everything back, since what was read is gone.
    pub(crate) fn release(&mut self) {
        (self.taken_bytes, self.waited) = (0, Duration::ZERO);
        self.reservation.try_resize(0);
    }

    /// Takes the reservation out, for the answer that was made of what was read.
    pub(crate) fn hand_over(&mut self) -> Reservation {
        (self.taken_bytes, self.waited) = (0, Duration::ZERO);
        self.reservation.take()
    }

    /// The same with exactly the size of a large answer. This waits only if the answer is larger than was foreseen.
    pub(crate) async fn settle(&mut self, pool: &Pool, answer_bytes: usize) -> Reservation {
        self.draw_on(pool, Duration::MAX);
        let mut reservation = self.hand_over();
        reservation.resize(answer_bytes).await;
        reservation
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn small_reads_pass_an_overdrawn_pool_and_large_ones_give_up() {
        let pool = Pool::new(100);
        let all = pool.reserve(101).await;
        let mut allowance = Allowance::default();
        allowance.draw_on(&pool, Duration::from_secs(1));
        assert_eq!(allowance.take(SMALL_BYTES_MAX).await, Ok(()));
        assert_eq!(allowance.take(1).await, Err(NoMemory));
        drop(all);
        assert_eq!(allowance.take(1).await, Ok(()));
        assert_eq!(pool.used_bytes(), COPIES * (SMALL_BYTES_MAX + 1 + SPARE_BYTES));
        let answer = allowance.settle(&pool, 70).await;
        assert_eq!((pool.used_bytes(), answer.bytes()), (70, 70));
    }

    /// Reads 100 MiB in pages, beside four readers that each hold the whole pool for a second, again and again.
    async fn read_beside_a_crowd(patience: Duration) -> Result<Reservation, NoMemory> {
        const MIB: usize = 1024 * 1024;
        let pool = Pool::new(50 * MIB);
        let hold = async |_| loop {
            let _all = pool.reserve(100 * MIB).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        };
        let read = async {
            let mut allowance = Allowance::new(&pool, patience);
            for _ in 0..20 {
                allowance.take(5 * MIB).await?;
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            Ok(allowance.hand_over())
        };
        tokio::select! {
            biased;
            _ = futures_util::future::join_all((0..4).map(hold)) => unreachable!(),
            read = read => read,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_in_pages_gets_past_a_crowd_and_its_patience_is_for_all_its_waits() {
        assert!(read_beside_a_crowd(Duration::from_secs(15)).await.is_ok());
        assert_eq!(read_beside_a_crowd(Duration::from_secs(6)).await.err(), Some(NoMemory));
    }
}
