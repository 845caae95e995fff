//! The memory for what one request reads. Whoever loads values asks first, so no front end has to.

use std::time::Duration;

use tokio::time::timeout;

use super::{Pool, Reservation, SMALL_BYTES_MAX};

/// What is read is in memory so many times: as it was read, and in the answer.
const COPIES: usize = 2;
/// Room for the metadata of a value whose size is known.
const SPARE_BYTES: usize = 4096;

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
}

impl Allowance {
    /// An allowance that waits for up to `patience` each time.
    pub(crate) fn new(pool: &Pool, patience: Duration) -> Self {
        Self { reservation: pool.reservation(), taken_bytes: 0, patience }
    }

    /// Gives it a pool and a patience, unless it has them.
    pub(crate) fn draw_on(&mut self, pool: &Pool, patience: Duration) {
        if !self.reservation.has_pool() {
            *self = Self::new(pool, patience);
        }
    }

    /// The bytes that can be taken without more memory.
    pub(crate) fn room(&self) -> usize {
        if !self.reservation.has_pool() {
            return usize::MAX;
        }
        (self.reservation.bytes() / COPIES).max(SMALL_BYTES_MAX).saturating_sub(self.taken_bytes)
    }

    fn needed_with(&self, bytes: usize) -> usize {
        self.taken_bytes.saturating_add(bytes).saturating_add(SPARE_BYTES).saturating_mul(COPIES)
    }

    fn try_make_room(&mut self, bytes: usize) -> bool {
        bytes <= self.room() || self.reservation.try_resize(self.needed_with(bytes))
    }

    /// Waits until so many bytes can be taken.
    ///
    /// # Errors
    /// When that takes too long.
    pub(crate) async fn make_room(&mut self, bytes: usize) -> Result<(), NoMemory> {
        if self.try_make_room(bytes) {
            return Ok(());
        }
        if self.patience.is_zero() {
            return Err(NoMemory);
        }
        let needed = self.needed_with(bytes);
        // The future is large, and few requests need it.
        Box::pin(timeout(self.patience, self.reservation.resize(needed))).await.map_err(|_| NoMemory)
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

    /// Gives everything back, since what was read is gone.
    pub(crate) fn release(&mut self) {
        self.taken_bytes = 0;
        self.reservation.try_resize(0);
    }

    /// Takes the reservation out, for the answer that was made of what was read.
    pub(crate) fn hand_over(&mut self) -> Reservation {
        self.taken_bytes = 0;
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
}
