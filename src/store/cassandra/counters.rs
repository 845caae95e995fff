//! Counters for the metrics of the store.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;

/// Counts since the start of the server.
#[derive(Debug, Default)]
pub(super) struct Counters {
    /// Requests to the database that were repeated.
    pub(super) requests_repeated: Counter,
    /// Reads that were repeated because others were writing the object.
    pub(super) looks_repeated: Counter,
    /// Pages that were read again with fewer rows, because there were too many deletions.
    pub(super) reads_shortened: Counter,
    /// Writes with an unknown outcome.
    pub(super) writes_unknown: Counter,
}

#[derive(Debug, Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    pub(super) fn count(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

impl Counters {
    pub(super) fn measures(&self) -> [Measure; 4] {
        let of = |counter: &Counter| counter.0.load(Ordering::Relaxed);
        [
            Measure::new(&metrics::CASSANDRA_REQUESTS_REPEATED, of(&self.requests_repeated)),
            Measure::new(&metrics::CASSANDRA_READS_REPEATED, of(&self.looks_repeated)),
            Measure::new(&metrics::CASSANDRA_READS_SHORTENED, of(&self.reads_shortened)),
            Measure::new(&metrics::CASSANDRA_WRITES_UNKNOWN, of(&self.writes_unknown)),
        ]
    }
}
