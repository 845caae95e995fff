//! The state of the builds of indexes.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::domain::expiry_rules::{Rule, Rules};
use crate::domain::query::definition::FieldIndex;
use crate::engine::rule_scan::ScanPosition;
use crate::store::expiry_queue::Gap;

/// How far the indexes agree with the rules.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::engine) struct IndexProgress {
    /// The ids of the indexes that have all entries.
    pub(super) complete: BTreeSet<u64>,
    /// The objects of the rules up to this serial number have been indexed.
    pub(super) built: u64,
    pub(super) position: Option<ScanPosition>,
    /// The number of objects before that position.
    pub(super) count: u64,
    /// What the rules up to this serial number have dropped is deleted.
    pub(super) cleaned: u64,
    /// The latest rule when a cleanup began, and the place of that cleanup.
    pub(super) cleanup: Option<(u64, Bytes)>,
}

impl IndexProgress {
    pub(in crate::engine) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Forgets the indexes that a server did not know while it wrote.
    pub(in crate::engine) fn go_back(&mut self, gap: &Gap) {
        self.complete.retain(|id| *id <= gap.known);
        self.built = self.built.min(gap.known);
        self.position.take_if(|position| position.serial > gap.known);
    }

    pub(super) fn has(&self, index: &FieldIndex) -> bool {
        self.complete.contains(&index.id)
    }

    pub(super) fn next_rule<'a>(&self, rules: &'a Rules) -> Option<&'a Rule> {
        let is_open = |rule: &&Rule| rule.serial > self.built && !rule.indexes.iter().all(|index| self.has(index));
        rules.all().filter(is_open).min_by_key(|rule| rule.serial)
    }

    /// The serial number of the rule for which the next step is, if there is work.
    pub(in crate::engine) fn due_serial(&self, rules: &Rules) -> Option<u64> {
        let needs_cleanup = rules.all().any(|rule| rule.had_indexes && rule.serial > self.cleaned);
        self.next_rule(rules).map(|rule| rule.serial).or(needs_cleanup.then_some(rules.latest))
    }

    pub(super) fn count_for(&self, rule: &Rule) -> u64 {
        self.position.as_ref().filter(|position| position.serial == rule.serial).map_or(0, |_| self.count)
    }
}
