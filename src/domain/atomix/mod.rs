//! The maps of Atomix: their names, entries and partitions, and the rules by which entries replace each other. These
//! maps have nothing to do with the data type `map`.

mod numbers;
mod page;
mod partition;
mod partition_set;
mod standing;

use bytes::Bytes;
use thiserror::Error;

pub(crate) use numbers::Numbers;
pub(crate) use page::ChangePage;
pub(crate) use page::{Change, KeyPage, KeyState, PageLimits};
pub(crate) use partition::Partition;
pub use partition::{Partitions, fnv1a_32};
pub(crate) use partition_set::PartitionSet;
pub(crate) use standing::{NotServing, Role, Standing, Verdict};

/// The name of a map. Two maps are the same if all four parts are equal (`atomix.md#partitions`).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MapName {
    /// The namespace of the protocol, which names a group of partitions.
    pub protocol_namespace: Bytes,
    /// The name of the protocol.
    pub protocol_name: Bytes,
    /// The namespace of the map, which is the scope of an application.
    pub primitive_namespace: Bytes,
    /// The name of the map itself. Atomix calls it a primitive.
    pub primitive_name: Bytes,
}

impl MapName {
    /// The four parts, in the order by which maps are sorted.
    pub fn parts(&self) -> [&Bytes; 4] {
        [&self.protocol_namespace, &self.protocol_name, &self.primitive_namespace, &self.primitive_name]
    }
}

/// A key of a map.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MapKey {
    pub map: MapName,
    /// The key. It is text, since the protocol has no other keys, and may be empty.
    pub key: Bytes,
}

impl MapKey {
    fn size_bytes(&self) -> usize {
        self.key.len() + self.map.parts().iter().map(|part| part.len()).sum::<usize>()
    }
}

/// The name of a mutation of a partition. The later of two mutations has the greater digest: first by term, then by
/// timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest {
    /// The number of the leadership under which the mutation was made.
    pub term: u64,
    /// The number of the mutation, from 1. Clients see it as the version of the value (`atomix.md#operations`).
    pub timestamp: u64,
}

impl Digest {
    /// The greatest number that a peer may send. The numbers above it are left for this server, so that it never runs
    /// out of them.
    pub const NUMBER_MAX: u64 = u64::MAX >> 1;

    /// Whether a primary can have made this digest.
    pub fn is_sound(self) -> bool {
        (1..=Self::NUMBER_MAX).contains(&self.timestamp) && self.term <= Self::NUMBER_MAX
    }
}

/// The stored state of a key. Removed keys have an entry too. Otherwise an older put that arrives late would bring them
/// back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MapEntry {
    /// The mutation that wrote the entry.
    pub digest: Digest,
    /// The value; `None` if the key was removed. A value may be empty.
    pub value: Option<Bytes>,
}

impl MapEntry {
    /// The value with its version; `None` if the key was removed.
    pub fn versioned(self) -> Option<Versioned> {
        Some(Versioned { value: self.value?, version: self.digest.timestamp })
    }

    /// Whether this entry replaces the stored one. An entry with the same digest is a duplicate and replaces nothing.
    pub fn replaces(&self, stored: Option<&MapEntry>) -> bool {
        stored.is_none_or(|stored| self.digest > stored.digest)
    }
}

/// A value as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Versioned {
    pub value: Bytes,
    /// Its version, from 1.
    pub version: u64,
}

/// The condition of a put or a remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// There is no condition.
    None,
    /// The key must exist and have this version.
    Version(u64),
}

impl Condition {
    /// The condition that the version in a request means. Zero means none.
    pub fn of_version(version: u64) -> Self {
        if version == 0 { Self::None } else { Self::Version(version) }
    }

    /// Checks the condition against the stored entry.
    ///
    /// # Errors
    /// [`OptimisticLockFailure`] when it does not hold.
    pub fn check(self, stored: Option<&MapEntry>) -> Result<(), OptimisticLockFailure> {
        let found = stored.filter(|entry| entry.value.is_some()).map(|entry| entry.digest.timestamp);
        match self {
            Self::None => Ok(()),
            Self::Version(version) if found == Some(version) => Ok(()),
            Self::Version(_) => Err(OptimisticLockFailure),
        }
    }
}

/// The condition of a request does not hold. Clients know this text (`atomix.md#operations`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("optimistic lock failure")]
pub struct OptimisticLockFailure;

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64, timestamp: u64, value: Option<&'static str>) -> MapEntry {
        MapEntry { digest: Digest { term, timestamp }, value: value.map(Bytes::from) }
    }

    #[test]
    fn digests_are_ordered_by_term_and_then_by_timestamp() {
        let digests = [(0, 9), (1, 1), (1, 2), (2, 1)].map(|(term, timestamp)| Digest { term, timestamp });
        assert!(digests.is_sorted_by(|a, b| a < b));
    }

    #[test]
    fn a_greater_digest_wins_and_a_duplicate_changes_nothing() {
        let stored = entry(2, 5, Some("v"));
        assert!(entry(2, 6, None).replaces(Some(&stored)));
        assert!(entry(3, 1, Some("w")).replaces(Some(&stored)));
        assert!(!entry(2, 5, Some("w")).replaces(Some(&stored)));
        assert!(!entry(2, 4, Some("w")).replaces(Some(&stored)));
        assert!(!entry(1, 9, None).replaces(Some(&stored)));
        assert!(entry(0, 1, None).replaces(None));
        // A removal is kept, so that an older put does not bring the key back.
        assert!(!entry(2, 4, Some("old")).replaces(Some(&entry(2, 5, None))));
    }

    #[test]
    fn a_version_is_a_condition_on_what_is_there() {
        let present = entry(1, 7, Some(""));
        let removed = entry(1, 7, None);
        assert_eq!(Condition::of_version(0), Condition::None);
        for stored in [None, Some(&present), Some(&removed)] {
            assert_eq!(Condition::of_version(0).check(stored), Ok(()));
        }
        assert_eq!(Condition::of_version(7).check(Some(&present)), Ok(()));
        for (version, stored) in [(6, Some(&present)), (8, Some(&present)), (7, Some(&removed)), (7, None)] {
            assert_eq!(Condition::of_version(version).check(stored), Err(OptimisticLockFailure));
        }
    }

    #[test]
    fn an_empty_value_is_there_and_a_removed_key_is_not() {
        assert_eq!(entry(3, 7, Some("")).versioned(), Some(Versioned { value: Bytes::new(), version: 7 }));
        assert_eq!(entry(3, 7, None).versioned(), None);
    }
}
