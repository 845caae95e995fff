//! Holds a query to its limits on time and memory.
//!
//! Tantivy's iterators cannot fail. So ours end early once a limit is passed, and the meter remembers it: nothing counts
//! as a result before [`Meter::check`].

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::{Duration, Instant};

use super::error::IndexError;

const STEPS_BETWEEN_CLOCK_READS: usize = 4096;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) memory_bytes: usize,
    pub(crate) time: Duration,
}

/// One thread uses it. It is atomic only since tantivy's traits ask for that.
pub(super) struct Meter {
    limits: Limits,
    began: Instant,
    steps: AtomicUsize,
    used_bytes: AtomicUsize,
    is_late: AtomicBool,
    is_full: AtomicBool,
}

impl Meter {
    pub(super) fn new(limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            began: Instant::now(),
            steps: 0.into(),
            used_bytes: 0.into(),
            is_late: false.into(),
            is_full: false.into(),
        })
    }

    /// Counts small steps of work, and tells whether there is time for more.
    pub(super) fn step(&self, count: usize) -> bool {
        let steps = self.steps.load(Relaxed) + count;
        self.steps.store(steps % STEPS_BETWEEN_CLOCK_READS, Relaxed);
        if steps >= STEPS_BETWEEN_CLOCK_READS && self.began.elapsed() >= self.limits.time {
            self.is_late.store(true, Relaxed);
        }
        !self.is_late.load(Relaxed)
    }

    /// Counts steps of work, for callers that can return an error.
    pub(super) fn work(&self, steps: usize) -> Result<(), IndexError> {
        if self.is_full.load(Relaxed) {
            return Err(self.too_large());
        }
        if self.step(steps) { Ok(()) } else { Err(IndexError::TooSlow) }
    }

    pub(super) fn check(&self) -> Result<(), IndexError> {
        self.work(STEPS_BETWEEN_CLOCK_READS)
    }

    pub(super) fn too_large(&self) -> IndexError {
        self.is_full.store(true, Relaxed);
        IndexError::TooLarge(self.limits.memory_bytes)
    }

    pub(super) fn free_bytes(&self) -> usize {
        self.limits.memory_bytes - self.used_bytes.load(Relaxed)
    }

    /// Counts memory until the query ends.
    pub(super) fn keep(&self, bytes: usize) -> Result<(), IndexError> {
        if bytes > self.free_bytes() {
            return Err(self.too_large());
        }
        self.used_bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }

    pub(super) fn give_back(&self, bytes: usize) {
        self.used_bytes.fetch_sub(bytes, Relaxed);
    }

    /// Counts memory until the loan is dropped.
    pub(super) fn lend(self: &Arc<Self>, bytes: usize) -> Result<Loan, IndexError> {
        self.keep(bytes).map(|()| Loan { meter: Arc::clone(self), bytes })
    }
}

pub(super) struct Loan {
    pub(super) meter: Arc<Meter>,
    bytes: usize,
}

impl Loan {
    pub(super) fn grow(&mut self, bytes: usize) -> Result<(), IndexError> {
        self.meter.keep(bytes).map(|()| self.bytes += bytes)
    }

    /// Frees the spare capacity of a list that was allocated with [`Self::reserve`].
    pub(super) fn shrink<T>(&mut self, list: &mut Vec<T>) {
        let bytes = self.bytes.min((list.capacity() - list.len()) * size_of::<T>());
        list.shrink_to_fit();
        self.bytes -= bytes;
        self.meter.give_back(bytes);
    }

    /// Makes room for more items in a list, and counts what that allocates.
    pub(super) fn reserve<T>(&mut self, list: &mut Vec<T>, more: usize) -> Result<(), IndexError> {
        if list.len() + more > list.capacity() {
            let more = more.max(list.capacity() / 2);
            self.grow((list.len() + more).saturating_sub(list.capacity()) * size_of::<T>())?;
            list.reserve_exact(more);
        }
        Ok(())
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.meter.give_back(self.bytes);
    }
}
