//! The stored state of a partition of the Atomix maps, and a change of that state.

use crate::domain::atomix::{Digest, MapEntry, MapKey, Numbers, Partition, Partitions};

/// A key with its partition and its entry.
pub(crate) type PartitionEntry = (Partition, MapKey, MapEntry);

/// The stored state of a partition, without its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionState {
    pub partition: Partition,
    /// The number of partitions at its last write.
    pub partitions: Partitions,
    pub numbers: Numbers,
    /// The number of its keys, with the removed ones.
    pub keys: u64,
}

/// One or several mutations of a partition that are committed together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MapDelta {
    pub partition: Partition,
    /// The number of partitions. It decides in which partition a key is, so it must stay the same.
    pub partitions: Partitions,
    /// The partition's numbers after this delta. The last entry has the position `numbers.position`, and the others
    /// have the positions before it.
    pub numbers: Numbers,
    /// The time of the write, in milliseconds of the caller's clock.
    pub written_ms: u64,
    /// The new entries of keys, in order.
    pub entries: Vec<(MapKey, MapEntry)>,
    /// Removed keys that the store may forget, unless they have been written again.
    pub forgotten: Vec<(MapKey, Digest)>,
}

impl MapDelta {
    /// The entries with their positions.
    pub(crate) fn positioned(&self) -> impl Iterator<Item = (u64, &MapKey, &MapEntry)> {
        let first = (self.numbers.position + 1).saturating_sub(self.entries.len() as u64);
        (first..).zip(&self.entries).map(|(position, (key, entry))| (position, key, entry))
    }
}
