//! Errors of operations on maps.

use thiserror::Error;

use crate::domain::atomix::OptimisticLockFailure;
use crate::support::receipt::StoreError;

/// Why an operation on a map failed. Nothing of it was applied, unless the store failed while it was writing.
#[derive(Debug, Error)]
pub enum MapError {
    /// There is no such protocol or partition. Both have the same text (`atomix.md#operations`).
    #[error("map not found")]
    MapNotFound,
    /// The request names a version that the key does not have.
    #[error(transparent)]
    OptimisticLockFailure(#[from] OptimisticLockFailure),
    /// The key hashes to another partition.
    #[error("the key belongs to partition {home}")]
    KeyElsewhere {
        /// The number of the partition that it hashes to.
        home: u32,
    },
    /// The key is longer than the limit.
    #[error("the key is longer than {bytes_max} bytes")]
    KeyTooLarge {
        /// The limit.
        bytes_max: usize,
    },
    /// The value is larger than the limit.
    #[error("the value is larger than {bytes_max} bytes")]
    ValueTooLarge {
        /// The limit.
        bytes_max: usize,
    },
    /// A part of the map's name is longer than the limit.
    #[error("a name in the header is longer than {bytes_max} bytes")]
    NameTooLarge {
        /// The limit.
        bytes_max: usize,
    },
    /// The digest of an entry is outside the range that a primary uses.
    #[error("malformed entry: the digest's numbers are out of range")]
    DigestOutOfRange,
    /// The partition did not become free in time. The change was not started.
    #[error("the partition is busy")]
    Busy,
    /// The partition has no more numbers for new versions.
    #[error("the partition has run out of version or term numbers")]
    NumbersExhausted,
    /// The data directory has maps with another number of partitions.
    #[error(
        "the Atomix maps in this data directory have {found} partitions, but the configuration specifies \
         {configured}; set map_partitions to {found}"
    )]
    OtherPartitions {
        /// The number in the directory.
        found: u32,
        /// The number in the configuration.
        configured: u32,
    },
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The task of the operation panicked. It may have written something.
    #[error("outcome unknown")]
    Interrupted,
}
