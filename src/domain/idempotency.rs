//! Idempotency keys: a client names a write, so that it takes effect once, however often it is sent.
//!
//! Ids and fingerprints are stored, so the way to compute them must not change.

use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use xxhash_rust::xxh3::Xxh3Default;

use super::cell::FieldName;
use super::content::Content;
use super::datatype::condition::{Conditions, Predicate};
use super::datatype::document::{Change, Leaf, Patch};
use super::datatype::{FieldOperation, MapOperation, Operation, SetOperation};
use super::dot::{Dot, Time};
use super::key::ObjectName;
use super::precondition::{Preconditions, Tags};

pub(crate) const KEY_BYTES_MAX: usize = 255;
/// A key whose deadline is at most this far away is *short-lived*, and is kept only until then.
const SHORT_LIFE_MAX_S: u64 = 300;
/// A key outlives its deadline by this much, in case the clock is set back or another server takes over.
pub(crate) const DEADLINE_MARGIN_S: u64 = 10;
/// Ends the id of a key that has a deadline. The deadline comes just before.
const DEADLINE_MARK: [u8; 2] = *b"\xde\xad";

/// Why a request cannot have its idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum KeyError {
    #[error("an idempotency key must be 1 to {KEY_BYTES_MAX} bytes long")]
    Length,
    #[error("a request with an idempotency key must specify the object's key")]
    NoObject,
}

/// The name that a client has given to a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IdempotencyKey {
    text: Bytes,
    /// The last Unix second in which the key may be used, if its text begins with `until=SECONDS:`.
    pub(crate) deadline_s: Option<u32>,
    /// The number of earlier writes to the same object in its request.
    ordinal: u32,
    /// The number of all of them. It tells a part of a batch, whose ordinals are others, from a retry.
    pub(crate) writes: u32,
    /// If the writes of its batch depend on each other, a hash of all their object keys.
    pub(crate) batch: Option<u64>,
}

impl IdempotencyKey {
    pub(crate) fn new(text: Bytes) -> Result<Self, KeyError> {
        let digits = text.strip_prefix(b"until=").and_then(|rest| Some(&rest[..memchr::memchr(b':', rest)?]));
        let deadline_s = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
        (1..=KEY_BYTES_MAX)
            .contains(&text.len())
            .then_some(Self { text, deadline_s, ordinal: 0, writes: 1, batch: None })
            .ok_or(KeyError::Length)
    }

    /// The key of a request, if it has one. A request for a generated key would make a new object each time.
    pub(crate) fn of_request(text: Option<Bytes>, names_object: bool) -> Result<Option<Self>, KeyError> {
        text.map(|text| if names_object { Self::new(text) } else { Err(KeyError::NoObject) }).transpose()
    }

    /// The key for one of several writes that a request makes to one object.
    pub(crate) fn nth(&self, ordinal: u32, writes: u32) -> Self {
        Self { ordinal, writes, ..self.clone() }
    }

    /// Nobody can make the ids for two objects meet.
    pub(crate) fn id_for(&self, name: &ObjectName) -> KeyId {
        let mut hash = Sha256::new_with_prefix(self.ordinal.to_be_bytes());
        for part in [&name.bucket.bucket_type, &name.bucket.bucket, &name.key, &self.text] {
            hash.update((part.len() as u32).to_be_bytes());
            hash.update(part);
        }
        let hash = hash.finalize();
        let mut id: KeyId = std::array::from_fn(|at| hash[at]);
        if let Some(deadline_s) = self.deadline_s {
            id[10..14].copy_from_slice(&deadline_s.to_be_bytes());
            id[14..].copy_from_slice(&DEADLINE_MARK);
        }
        id
    }
}

/// Stands for an idempotency key and its object.
pub(crate) type KeyId = [u8; 16];

/// What is kept of a write that has had a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UsedKey {
    pub(crate) id: KeyId,
    /// The [`Fingerprint`] of the write.
    pub(crate) fingerprint: u64,
    /// When it was made, by the wall clock.
    pub(crate) time: Time,
}

impl UsedKey {
    /// The fingerprint of a key whose write may be missing. The key was used while a dump was made, or its update may
    /// have been removed together with an expired object.
    pub(crate) const IN_DOUBT: u64 = 0;
    /// The fingerprint of a key that no client has sent.
    const OF_DOT: u64 = u64::MAX;

    /// The key by which a merge recognizes a write that had no idempotency key.
    pub(crate) fn of_dot(dot: Dot) -> Self {
        let id = (u128::from(dot.actor.0) << 64 | u128::from(dot.time.0)).to_be_bytes();
        Self { id, fingerprint: Self::OF_DOT, time: dot.time }
    }

    pub(crate) fn is_from_client(&self) -> bool {
        self.fingerprint != Self::OF_DOT
    }

    /// The deadline of a short-lived key. About one in 10¹² other keys looks the same by chance.
    pub(crate) fn short_deadline_s(&self) -> Option<u64> {
        let deadline_s = u32::from_be_bytes(*self.id.strip_suffix(&DEADLINE_MARK)?.last_chunk()?).into();
        u64::checked_sub(deadline_s, self.time.0 / 1_000_000).filter(|life_s| *life_s <= SHORT_LIFE_MAX_S)?;
        Some(deadline_s)
    }

    pub(crate) fn is_kept(&self, retention: Duration, now: Time) -> bool {
        Duration::from_micros(now.0.saturating_sub(self.time.0)) <= retention
            && self.short_deadline_s().is_none_or(|deadline_s| now.0 / 1_000_000 <= deadline_s + DEADLINE_MARGIN_S)
    }
}

/// A hash of all that decides the effect of a write. It tells a retry from another request.
pub(crate) struct Fingerprint(Xxh3Default);

impl Fingerprint {
    pub(crate) fn new() -> Self {
        Self(Xxh3Default::new())
    }

    pub(crate) fn finish(&self) -> u64 {
        self.0.digest().max(UsedKey::IN_DOUBT + 1)
    }

    pub(crate) fn number(&mut self, number: u64) -> &mut Self {
        self.0.update(&number.to_le_bytes());
        self
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.number(bytes.len() as u64).0.update(bytes);
        self
    }

    pub(crate) fn optional(&mut self, bytes: &Option<Bytes>) -> &mut Self {
        self.members(bytes.as_slice())
    }

    fn list<T>(&mut self, items: &[T], add: impl for<'a> Fn(&'a mut Self, &T) -> &'a mut Self) -> &mut Self {
        items.iter().fold(self.number(items.len() as u64), add)
    }

    /// The same for items that clients keep in hash tables.
    fn unordered<T: Ord>(&mut self, items: &[T], add: impl for<'a> Fn(&'a mut Self, &T) -> &'a mut Self) -> &mut Self {
        let mut items: Vec<_> = items.iter().collect();
        items.sort();
        self.list(&items, |hash, item| add(hash, item))
    }

    fn members(&mut self, members: &[Bytes]) -> &mut Self {
        self.unordered(members, |hash, member| hash.bytes(member))
    }

    pub(crate) fn conditions(&mut self, conditions: &Preconditions) -> &mut Self {
        for tags in [&conditions.if_match, &conditions.if_none_match] {
            match tags {
                None => self.number(0),
                Some(Tags::Any) => self.number(1),
                Some(Tags::OneOf(tags)) => self.number(2).members(tags),
            };
        }
        self.list(conditions.if_unmodified_since.as_slice(), |hash, date| hash.number(date.as_secs()))
    }

    /// Adds nothing for an ordinary update, whose fingerprint may have been stored by an earlier release.
    pub(crate) fn requirements(&mut self, conditions: &Conditions, replaces_value: bool) -> &mut Self {
        if conditions.is_empty() && !replaces_value {
            return self;
        }
        self.bytes(b"require").number(replaces_value.into()).list(conditions.all(), |hash, condition| {
            hash.list(condition.path.fields(), Self::field);
            match &condition.predicate {
                Predicate::CounterEquals(number) => hash.number(0).number(number.cast_unsigned()),
                Predicate::RegisterEquals(value) => hash.number(1).bytes(value),
                Predicate::FlagEquals(is_enabled) => hash.number(2).number((*is_enabled).into()),
                Predicate::AtLeast(number) => hash.number(3).number(number.cast_unsigned()),
                Predicate::AtMost(number) => hash.number(4).number(number.cast_unsigned()),
                Predicate::Contains(member) => hash.number(5).bytes(member),
                Predicate::Lacks(member) => hash.number(6).bytes(member),
                Predicate::Exists(exists) => hash.number(7).number((*exists).into()),
                Predicate::RegisterAtLeast(bound) => hash.number(8).bytes(bound),
                Predicate::RegisterAtMost(bound) => hash.number(9).bytes(bound),
                Predicate::SumAtLeast(bound) => hash.number(10).bytes(bound),
                Predicate::SumAtMost(bound) => hash.number(11).bytes(bound),
                Predicate::Document(test) => hash
                    .number(12)
                    .bytes(test.comparison.name().as_bytes())
                    .list(&test.operands, |hash, operand| hash.list(operand.as_slice(), Self::leaf)),
            }
        })
    }

    pub(crate) fn put(&mut self, content: &Content, indexes: &[(Bytes, Option<Bytes>)]) -> &mut Self {
        self.bytes(b"put").bytes(&content.value).number(content.deleted.into());
        self.optional(&content.content_type).optional(&content.charset).optional(&content.content_encoding);
        self.list(&content.links, |hash, link| hash.optional(&link.bucket).optional(&link.key).optional(&link.tag));
        self.unordered(&content.user_metadata, |hash, (name, value)| hash.bytes(name).bytes(value));
        self.unordered(indexes, |hash, (name, term)| hash.bytes(name).optional(term))
    }

    pub(crate) fn update(&mut self, operation: &Operation) -> &mut Self {
        self.bytes(operation.data_type().name().as_bytes());
        match operation {
            Operation::Counter(amount) => self.number(amount.cast_unsigned()),
            Operation::Set(set) => self.set(set),
            Operation::GSet(members) | Operation::Hll(members) => self.members(members),
            Operation::Map(map) => self.map(map),
            Operation::Document(patch) => self.bytes(b"document").patch(patch),
        }
    }

    fn patch(&mut self, patch: &Patch) -> &mut Self {
        self.number(patch.replaces.into()).list(&patch.changes, |hash, (name, change)| hash.bytes(name).change(change))
    }

    fn change(&mut self, change: &Change) -> &mut Self {
        match change {
            Change::Assign(leaf) => self.number(0).leaf(leaf),
            Change::Now => self.number(1),
            Change::AssignSet(members) => self.number(2).members(members),
            Change::Object(patch) => self.number(3).patch(patch),
            Change::Siblings(siblings) => self.number(4).list(siblings, Self::change),
            Change::Unset => self.number(5),
            Change::Increment(amount) => self.number(6).bytes(amount),
            Change::Items(items) => self
                .number(7)
                .list(items.added.as_slice(), |hash, members| hash.members(members))
                .list(items.appended.as_slice(), |hash, items| hash.list(items, Self::leaf))
                .members(&Vec::from_iter(items.removed.iter().map(|item| item.term().into()))),
        }
    }

    fn leaf(&mut self, leaf: &Leaf) -> &mut Self {
        self.bytes(leaf.type_name().as_bytes()).bytes(leaf.content())
    }

    fn set(&mut self, set: &SetOperation) -> &mut Self {
        self.members(&set.adds).members(&set.removes)
    }

    fn field(&mut self, field: &FieldName) -> &mut Self {
        self.bytes(&field.name).number(field.kind as u64)
    }

    fn map(&mut self, map: &MapOperation) -> &mut Self {
        // Only the order of one field's updates matters.
        let mut updates: Vec<_> = map.updates.iter().map(|update| (update.field(), &update.operation)).collect();
        updates.sort_by(|a, b| a.0.cmp(&b.0));
        self.unordered(&map.adds, Self::field).unordered(&map.removes, Self::field);
        self.list(&updates, |hash, (field, operation)| {
            hash.field(field);
            match operation {
                FieldOperation::Counter(amount) => hash.number(amount.cast_unsigned()),
                FieldOperation::Set(set) => hash.set(set),
                FieldOperation::Register(value) => hash.optional(value),
                FieldOperation::Typed(value) | FieldOperation::Edited(value) => {
                    hash.members(std::slice::from_ref(&value.text))
                }
                FieldOperation::Flag(is_enabled) => hash.number((*is_enabled).into()),
                FieldOperation::Map(map) => hash.map(map),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::datatype::FieldUpdate;
    use crate::domain::key::BucketName;

    #[test]
    fn only_a_key_with_a_near_deadline_is_forgotten_early() {
        let name = ObjectName { bucket: BucketName::new(None, "b".into()), key: "k".into() };
        let is_kept = |text: &'static str, now_s: u64| {
            let id = IdempotencyKey::new(text.into()).unwrap().id_for(&name);
            let key = UsedKey { id, fingerprint: 1, time: Time(1_000_000_000) };
            key.is_kept(Duration::from_secs(3600), Time(now_s * 1_000_000))
        };
        assert!(is_kept("until=1060:a", 1070) && !is_kept("until=1060:a", 1071));
        // A merge can store a key after its deadline.
        for other in ["until=1301:a", "until=999:a", "until=1060", "a"] {
            assert!(is_kept(other, 4600) && !is_kept(other, 4601), "{other}");
        }
    }

    #[test]
    fn stored_hashes_do_not_change() {
        let name = ObjectName { bucket: BucketName::new(None, "b".into()), key: "k".into() };
        assert_eq!(
            u128::from_be_bytes(IdempotencyKey::new("a".into()).unwrap().id_for(&name)),
            0x247d_bbe0_3e1f_731d_e24e_364b_b9cf_e53e
        );
        let updates = vec![FieldUpdate { name: "f".into(), operation: FieldOperation::Flag(true) }];
        let operation = Operation::Map(MapOperation { updates, ..MapOperation::default() });
        assert_eq!(
            Fingerprint::new()
                .update(&operation)
                .conditions(&Preconditions::default())
                .requirements(&Conditions::default(), false)
                .finish(),
            0xdc20_e72a_f18f_a05d
        );
    }
}
