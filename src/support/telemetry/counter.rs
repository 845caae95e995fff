//! Counters for many threads.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_utils::CachePadded;
use thread_local::ThreadLocal;

/// `N` counts since the start. Each thread has counters of its own, so threads do not wait for each other.
pub(crate) struct Counter<const N: usize = 1>(ThreadLocal<CachePadded<[AtomicU64; N]>>);

impl<const N: usize> Counter<N> {
    /// New counters. All are 0.
    pub(crate) const fn new() -> Self {
        Self(ThreadLocal::new())
    }

    /// Adds to one of the counts.
    pub(crate) fn add(&self, which: usize, amount: u64) {
        let own = self.0.get_or(|| CachePadded::new(std::array::from_fn(|_| AtomicU64::new(0))));
        let own = &own[which];
        // Only this thread writes this counter.
        own.store(own.load(Ordering::Relaxed).wrapping_add(amount), Ordering::Relaxed);
    }

    /// The sum of one of the counts over all threads.
    pub(crate) fn read(&self, which: usize) -> u64 {
        self.0.iter().fold(0, |sum, own| sum.wrapping_add(own[which].load(Ordering::Relaxed)))
    }
}

/// The numbers of running tasks, connections and the like, in `N` kinds.
pub(crate) struct Running<const N: usize = 1> {
    begun: Counter<N>,
    ended: Counter<N>,
}

/// Something that runs until this is dropped.
#[must_use]
pub(crate) struct Run<const N: usize = 1>(&'static Running<N>, usize);

impl<const N: usize> Running<N> {
    /// New counters. Nothing runs yet.
    pub(crate) const fn new() -> Self {
        Self { begun: Counter::new(), ended: Counter::new() }
    }

    /// Counts the begin of something.
    pub(crate) fn begin(&'static self, which: usize) -> Run<N> {
        self.begun.add(which, 1);
        Run(self, which)
    }

    /// The number that have begun since the start.
    pub(crate) fn begun(&self, which: usize) -> u64 {
        self.begun.read(which)
    }

    /// The number that run now.
    pub(crate) fn now(&self, which: usize) -> u64 {
        // The ends are read first. Otherwise there could be more ends than begins.
        let ended = self.ended.read(which);
        self.begun.read(which).saturating_sub(ended)
    }
}

impl<const N: usize> fmt::Debug for Run<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Run").field(&self.1).finish()
    }
}

impl<const N: usize> Drop for Run<N> {
    fn drop(&mut self) {
        self.0.ended.add(self.1, 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_total_is_that_of_all_threads() {
        let counter = Counter::<2>::new();
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| counter.add(1, 5));
            }
        });
        assert_eq!((counter.read(0), counter.read(1)), (0, 15));
    }

    #[test]
    fn what_has_ended_is_not_under_way() {
        static RUNNING: Running = Running::new();
        let run = RUNNING.begin(0);
        drop(RUNNING.begin(0));
        assert_eq!((RUNNING.begun(0), RUNNING.now(0)), (2, 1));
        std::thread::scope(|scope| scope.spawn(move || drop(run)).join().unwrap());
        assert_eq!((RUNNING.begun(0), RUNNING.now(0)), (2, 0));
    }
}
