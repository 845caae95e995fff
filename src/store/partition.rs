//! What stores and their snapshots tell of a partition of the Atomix maps.

use crate::domain::atomix::{MapEntry, MapKey, Numbers, Partition, Partitions};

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
