//! Collects violations, so that one long run reports all of them.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Mutex;

use crate::clients::Outcome;
use crate::failover::trace;

const PRINTED_PER_KIND_MAX: usize = 4;

/// The number of violations of each kind.
#[derive(Default)]
pub struct Violations(Mutex<BTreeMap<String, usize>>);

impl Violations {
    pub fn add(&self, kind: impl Display, details: impl Display) {
        let mut counts = self.0.lock().unwrap();
        let count = counts.entry(kind.to_string()).or_default();
        *count += 1;
        if *count <= PRINTED_PER_KIND_MAX {
            trace(format!("VIOLATION: {kind}: {:.1200}", details.to_string().trim_end()));
        }
    }

    pub fn add_failure<T>(&self, kind: impl Display, outcome: Outcome<T>) -> Option<T> {
        outcome.map_err(|failure| self.add(kind, failure.text)).ok()
    }

    pub fn expect_none(&self) {
        let counts = self.0.lock().unwrap();
        assert!(counts.is_empty(), "violations: {counts:#?}");
    }
}
