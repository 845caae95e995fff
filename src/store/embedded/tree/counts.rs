//! Counts the rows that the store reads and writes. With these numbers, the cost of an operation can be measured
//! independently of the machine's speed.

use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_utils::CachePadded;
use thread_local::ThreadLocal;

use super::bulk;
use crate::support::telemetry::work;

#[cfg(test)]
thread_local! {
    /// The versions of live and deleted rows that the scans of this thread have stepped over.
    pub(crate) static VISITED_ROWS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// Counts one step of a scan, for tests.
#[inline(always)]
pub(super) fn note_visit() {
    #[cfg(test)]
    VISITED_ROWS.set(VISITED_ROWS.get() + 1);
}

/// Rows and bytes since the store was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RowCounts {
    /// Look-ups of rows, including rows that do not exist.
    pub read: u64,
    /// Rows that scans have read.
    pub scanned: u64,
    /// Rows that were put.
    pub put: u64,
    /// The keys and values of the rows that were put, in bytes.
    pub put_bytes: u64,
    /// Rows that were deleted.
    pub deleted: u64,
}

impl RowCounts {
    /// The difference from an earlier count.
    pub fn since(self, earlier: Self) -> Self {
        Self {
            read: self.read - earlier.read,
            scanned: self.scanned - earlier.scanned,
            put: self.put - earlier.put,
            put_bytes: self.put_bytes - earlier.put_bytes,
            deleted: self.deleted - earlier.deleted,
        }
    }
}

/// Counters with a separate part for each thread. Every request counts, and threads should not slow each other down.
#[derive(Default)]
pub(crate) struct Counters(ThreadLocal<CachePadded<ThreadCounters>>);

/// The counters of one thread. No other data depend on their order, so all accesses are relaxed.
#[derive(Default)]
struct ThreadCounters {
    read: AtomicU64,
    scanned: AtomicU64,
    put: AtomicU64,
    put_bytes: AtomicU64,
    deleted: AtomicU64,
}

/// Adds to a counter of the current thread.
fn add(counter: &AtomicU64, amount: u64) {
    counter.store(counter.load(Ordering::Relaxed) + amount, Ordering::Relaxed);
}

impl Counters {
    fn own(&self) -> &ThreadCounters {
        self.0.get_or_default()
    }

    pub(crate) fn note_read(&self) {
        add(&self.own().read, 1);
        work::note_read(1);
    }

    pub(crate) fn note_scanned(&self, rows: u64) {
        add(&self.own().scanned, rows);
        work::note_read(rows);
    }

    pub(crate) fn note_put(&self, size_bytes: usize) {
        let own = self.own();
        add(&own.put, 1);
        add(&own.put_bytes, size_bytes as u64);
        work::note_written(1);
    }

    pub(crate) fn note_deleted(&self) {
        add(&self.own().deleted, 1);
        work::note_written(1);
    }

    /// Counts the rows of a bulk.
    pub(crate) fn note_bulk(&self, counts: &bulk::Counts) {
        let own = self.own();
        add(&own.put, counts.put as u64);
        add(&own.put_bytes, counts.put_bytes as u64);
        add(&own.deleted, counts.deleted as u64);
        work::note_written((counts.put + counts.deleted) as u64);
    }

    pub(crate) fn get(&self) -> RowCounts {
        let total = |counter: fn(&ThreadCounters) -> &AtomicU64| {
            self.0.iter().map(|counters| counter(counters).load(Ordering::Relaxed)).sum()
        };
        RowCounts {
            read: total(|counters| &counters.read),
            scanned: total(|counters| &counters.scanned),
            put: total(|counters| &counters.put),
            put_bytes: total(|counters| &counters.put_bytes),
            deleted: total(|counters| &counters.deleted),
        }
    }
}
