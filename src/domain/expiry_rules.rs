//! The rules by which writes get entries in the expiry queue and in the indexes on fields
//! (`docs/internals/expiry-design.md#rules-and-rebuilds`).

use std::sync::Arc;
use std::time::Duration;

use ahash::HashMap;
use bytes::Bytes;
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::cell::Cell;
use super::delta::Delta;
use super::expiry::Expiry;
use super::key::{BucketName, ObjectName};
use super::query::definition::FieldIndex;

/// The names of the rules' records begin with this.
pub(crate) const RULE_RECORDS: &str = "expiry_rule/";
/// In a shared store, a write may follow the rule that it found this long before.
pub(crate) const RULE_USE_MAX: Duration = Duration::from_secs(1);
/// No entry is due later than twice this time after it was made. Otherwise, the entries of deleted objects with distant
/// deadlines would stay forever.
const HORIZON_S: u64 = 30 * 24 * 3600;

/// Asks for a check of an object, no later than its removal is due. Checking an object too often is harmless.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct QueueEntry {
    /// In Unix seconds.
    pub(crate) due_s: u64,
    pub(crate) name: ObjectName,
}

/// A bucket, or the buckets of a type that have no rule of their own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Scope {
    pub(crate) bucket_type: Bytes,
    pub(crate) bucket: Option<Bytes>,
}

/// When objects are removed. The default removes none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Policy {
    pub(crate) expiry: Expiry,
    /// How long an object stays after it has expired.
    pub(crate) margin: Duration,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Rule {
    pub(crate) scope: Scope,
    pub(crate) policy: Policy,
    /// Greater than that of every earlier rule. It is usually the time of the rule's creation, in microseconds.
    pub(crate) serial: u64,
    /// No id is greater than the serial number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) indexes: Vec<FieldIndex>,
    /// Whether the scope has had indexes under earlier rules, so that entries may be left.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) had_indexes: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Rules {
    types: HashMap<Bytes, Arc<Rule>>,
    buckets: RedBlackTreeMapSync<BucketName, Arc<Rule>>,
    /// The greatest serial number, or 0 if there has never been a rule.
    pub(crate) latest: u64,
}

impl Scope {
    pub(crate) fn bucket_name(&self) -> Option<BucketName> {
        Some(BucketName { bucket_type: self.bucket_type.clone(), bucket: self.bucket.clone()? })
    }

    pub(crate) fn record_name(&self) -> Bytes {
        let length = (self.bucket_type.len() as u32).to_be_bytes();
        let bucket = self.bucket.iter().flat_map(|bucket| [&b"/"[..], bucket]);
        [RULE_RECORDS.as_bytes(), &length, &self.bucket_type].into_iter().chain(bucket).flatten().copied().collect()
    }
}

fn bucket_of_record(name: &[u8]) -> Option<BucketName> {
    let (length, rest) = name.split_first_chunk()?;
    let (bucket_type, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    let [bucket_type, bucket] = [bucket_type, rest.strip_prefix(b"/")?].map(Bytes::copy_from_slice);
    Some(BucketName { bucket_type, bucket })
}

impl From<BucketName> for Scope {
    fn from(name: BucketName) -> Self {
        Self { bucket_type: name.bucket_type, bucket: Some(name.bucket) }
    }
}

/// Each key has its own phase, so that the objects of a large bucket are not all checked at once.
fn phase_s(name: &ObjectName) -> u64 {
    xxh3_64(&name.key) % HORIZON_S
}

impl Policy {
    /// The entry for an object with this end.
    pub(crate) fn entry(&self, name: &ObjectName, end: Duration, now: Duration) -> QueueEntry {
        let latest_s = (now.as_secs() + HORIZON_S).next_multiple_of(HORIZON_S) + phase_s(name);
        let due_s = end.saturating_add(self.margin).as_secs().saturating_add(1);
        QueueEntry { due_s: due_s.min(latest_s), name: name.clone() }
    }

    /// The entry for an object that has had one before. A deadline can move any number of times, so the time is rounded
    /// down to one of about twenty values: the further away it is, the more.
    pub(crate) fn next_entry(&self, name: &ObjectName, end: Duration, now: Duration) -> QueueEntry {
        let mut entry = self.entry(name, end, now);
        if self.expiry.has_deadlines() && entry.due_s > now.as_secs() {
            let phase_s = phase_s(name);
            let (due_s, now_s) = (entry.due_s + phase_s, now.as_secs() + phase_s);
            let step_bits = (due_s ^ now_s).ilog2();
            entry.due_s = (due_s >> step_bits << step_bits) - phase_s;
        }
        entry
    }

    /// The entry that a write needs because it creates an object or makes it expire earlier. `before` has the cells of
    /// [`Expiry::selections`], if they are known.
    pub(crate) fn entry_for(&self, name: &ObjectName, before: Option<&[Cell]>, delta: &Delta) -> Option<QueueEntry> {
        let now = Duration::from_micros(delta.dot.time.0);
        if before.is_none() && (self.expiry.has_deadlines() || delta.puts.is_empty()) {
            return Some(QueueEntry { due_s: now.as_secs(), name: name.clone() });
        }
        let before = before.unwrap_or_default();
        let end = self.expiry.lifetime_after(before, delta)?.end?;
        let end_before = self.expiry.lifetime_among(before.iter()).and_then(|lifetime| lifetime.end);
        match end_before {
            None => Some(self.entry(name, end, now)),
            Some(end_before) => (end < end_before).then(|| self.next_entry(name, end, now)),
        }
    }
}

impl Rules {
    pub(crate) fn of_records(records: &[(Bytes, Bytes)]) -> Self {
        let mut rules = Self::default();
        records.iter().for_each(|(name, value)| rules.read_record(name, Some(value)));
        rules
    }

    /// Applies the change of a record, if it is that of a rule. The engine writes an unreadable rule again.
    pub(crate) fn read_record(&mut self, name: &[u8], value: Option<&Bytes>) {
        let Some(name) = name.strip_prefix(RULE_RECORDS.as_bytes()) else { return };
        match value.and_then(|value| serde_json::from_slice(value).ok()) {
            Some(rule) => self.insert(rule),
            None => bucket_of_record(name).iter().for_each(|bucket| self.remove(bucket)),
        }
    }

    pub(crate) fn insert(&mut self, rule: Rule) {
        self.latest = self.latest.max(rule.serial);
        match rule.scope.bucket_name() {
            Some(bucket) => self.buckets.insert_mut(bucket, Arc::new(rule)),
            None => drop(self.types.insert(rule.scope.bucket_type.clone(), Arc::new(rule))),
        }
    }

    pub(crate) fn remove(&mut self, bucket: &BucketName) {
        self.buckets.remove_mut(bucket);
    }

    /// The rule that applies to a bucket, unless it lets nothing expire.
    #[inline]
    pub(crate) fn of(&self, bucket: &BucketName) -> Option<&Arc<Rule>> {
        self.applying(bucket).filter(|it| it.policy.expiry.is_on())
    }

    #[inline]
    pub(crate) fn applying(&self, bucket: &BucketName) -> Option<&Arc<Rule>> {
        self.buckets.get(bucket).or_else(|| self.types.get(&bucket.bucket_type))
    }

    /// The scope's own rule, or else that of its type.
    pub(crate) fn applying_in(&self, scope: &Scope) -> Option<&Arc<Rule>> {
        self.own(scope).or_else(|| self.types.get(&scope.bucket_type))
    }

    pub(crate) fn indexes_of(&self, bucket: &BucketName) -> &[FieldIndex] {
        self.applying(bucket).map_or(&[], |rule| &rule.indexes)
    }

    /// Whether a secondary index has the entries of a dropped index on fields. One that is newer than these rules is not.
    pub(crate) fn has_dropped(&self, bucket: &BucketName, stored_name: &[u8]) -> bool {
        FieldIndex::id_in(stored_name)
            .is_some_and(|id| id <= self.latest && self.indexes_of(bucket).iter().all(|index| index.id != id))
    }

    /// The rule that has exactly this scope.
    pub(crate) fn own(&self, scope: &Scope) -> Option<&Arc<Rule>> {
        match scope.bucket_name() {
            Some(bucket) => self.buckets.get(&bucket),
            None => self.types.get(&scope.bucket_type),
        }
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Rule> {
        self.types.values().chain(self.buckets.values()).map(Arc::as_ref)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_moving_deadline_has_few_entries_and_none_is_late() {
        let expiry = serde_json::from_str(r#"{"ttl": null, "field": {"register": "until"}}"#).unwrap();
        let name = ObjectName { bucket: BucketName::new(None, "b".into()), key: "k".into() };
        let (policy, mut due) = (Policy { expiry, margin: Duration::ZERO }, BTreeSet::new());
        for now_s in (1_800_000_000..).step_by(7).take(100_000) {
            let end_s = now_s + xxh3_64(&u64::to_be_bytes(now_s)) % HORIZON_S;
            let entry = policy.next_entry(&name, Duration::from_secs(end_s), Duration::from_secs(now_s));
            assert!((now_s + 1..=end_s + 1).contains(&entry.due_s));
            due.insert(entry.due_s);
            due = due.split_off(&(now_s + 1));
            assert!(due.len() <= 23, "{due:?}");
        }
    }
}
