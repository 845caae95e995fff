//! The state of the builds of indexes.

use std::collections::{BTreeMap, BTreeSet};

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
    /// The scans that have begun for the other indexes, by the serial numbers of their rules.
    pub(super) builds: BTreeMap<u64, Build>,
    /// What the rules up to this serial number have dropped is deleted.
    pub(super) cleaned: u64,
    /// The latest rule when a cleanup began, and the place of that cleanup.
    pub(super) cleanup: Option<(u64, Bytes)>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Build {
    /// `None` once the scan has ended.
    pub(super) position: Option<ScanPosition>,
    /// The number of objects before that position.
    pub(super) count: u64,
}

impl IndexProgress {
    pub(in crate::engine) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Forgets the indexes that a server did not know while it wrote.
    pub(in crate::engine) fn go_back(&mut self, gap: &Gap) {
        self.complete.retain(|id| *id <= gap.known);
        self.builds.retain(|serial, _| *serial <= gap.known);
    }

    pub(super) fn has(&self, index: &FieldIndex) -> bool {
        self.complete.contains(&index.id)
    }

    pub(super) fn has_all_of(&self, rule: &Rule) -> bool {
        rule.indexes.iter().all(|index| self.has(index))
    }

    /// The rules whose objects still need entries.
    pub(super) fn open_rules<'a>(&self, rules: &'a Rules) -> impl Iterator<Item = &'a Rule> {
        let is_scanned = |rule: &Rule| self.builds.get(&rule.serial).is_some_and(|build| build.position.is_none());
        rules.all().filter(move |rule| !self.has_all_of(rule) && !is_scanned(rule))
    }

    /// The build that has read the fewest objects comes first, so that a small bucket never waits for a large one.
    pub(super) fn next_rule<'a>(&self, rules: &'a Rules) -> Option<&'a Rule> {
        self.open_rules(rules).min_by_key(|rule| (self.count_for(rule), rule.serial))
    }

    /// The serial number of the rule for which the next step is, if there is work.
    pub(in crate::engine) fn due_serial(&self, rules: &Rules) -> Option<u64> {
        let needs_cleanup = rules.all().any(|rule| rule.had_indexes && rule.serial > self.cleaned);
        self.next_rule(rules).map(|rule| rule.serial).or(needs_cleanup.then_some(rules.latest))
    }

    pub(super) fn count_for(&self, rule: &Rule) -> u64 {
        self.builds.get(&rule.serial).map_or(0, |build| build.count)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_new_build_goes_before_one_that_has_read_more() {
        let mut rules = Rules::default();
        for serial in [1, 2] {
            let scope = json!({ "bucket_type": "maps", "bucket": serial.to_string() });
            let indexes = json!([{ "id": serial, "definition": { "fields": ["n"] } }]);
            let policy = crate::domain::expiry_rules::Policy::default();
            let rule = json!({ "scope": scope, "policy": policy, "serial": serial, "indexes": indexes });
            rules.insert(from_value(rule).unwrap());
        }
        let mut progress = IndexProgress::default();
        assert_eq!(progress.due_serial(&rules), Some(1));
        let position = from_value(json!({ "serial": 1, "bucket": "1", "key": "k" })).unwrap();
        progress.builds.insert(1, Build { position, count: 1000 });
        assert_eq!(progress.due_serial(&rules), Some(2));
        progress.builds.insert(2, Build::default());
        assert_eq!(progress.due_serial(&rules), Some(1));
    }
}
