//! Remembers which partitions are expensive to read. Cassandra does not report how many tombstones a read has skipped, so
//! the server estimates their number from its own writes and from its failed reads.

use std::time::Duration;

use ahash::RandomState;
use quick_cache::sync::Cache;

use super::database::{Change, Mutation, Part, Partition, Table};
use super::sections::CONTENT;

const PARTITIONS_MAX: usize = 10_000;
const HEAVY_FOR: Duration = Duration::from_secs(600);
/// Each deletion is hashed to one of this many slots. Only the first 64 slots are recorded.
const SLOTS: u64 = 512;
/// About 700 different deletions fill this many recorded slots. Repeating a deletion adds no tombstone and fills no slot.
const FILLED_SLOTS_MIN: u32 = 48;

/// The keys of both caches are hashes of partitions.
pub(super) struct ReadHints {
    /// When a page last had too many deletions or bytes.
    heavy_since: Cache<u64, Duration>,
    /// A bit for each recorded slot.
    filled: Cache<u64, u64>,
    hasher: RandomState,
}

impl ReadHints {
    pub(super) fn new() -> Self {
        Self {
            heavy_since: Cache::new(PARTITIONS_MAX),
            filled: Cache::new(PARTITIONS_MAX),
            hasher: RandomState::with_seeds(1, 2, 3, 4),
        }
    }

    pub(super) fn mark_heavy(&self, partition: &Partition, now: Duration) {
        self.heavy_since.insert(self.hasher.hash_one(partition), now);
    }

    /// Whether reads of the partition should begin with a small page.
    pub(super) fn is_heavy(&self, partition: &Partition, now: Duration) -> bool {
        self.heavy_since.get(&self.hasher.hash_one(partition)).is_some_and(|since| now < since + HEAVY_FOR)
    }

    pub(super) fn count_deletions(&self, Mutation { partition, changes }: &Mutation) {
        let slots = changes.iter().filter_map(|change| match change {
            Change::Delete { rows, .. } if rows.prefix.first() == Some(&Part::Number(CONTENT)) => {
                1_u64.checked_shl((self.hasher.hash_one((&rows.prefix, &rows.from)) % SLOTS) as u32)
            }
            _ => None,
        });
        if let (Table::Objects, Some(bits)) = (partition.table, slots.reduce(|bits, bit| bits | bit)) {
            let key = self.hasher.hash_one(partition);
            self.filled.insert(key, bits | self.filled.get(&key).unwrap_or(0));
        }
    }

    /// Whether a second request probably costs less than skipping the partition's tombstones.
    pub(super) fn has_many_tombstones(&self, partition: &Partition) -> bool {
        self.filled.get(&self.hasher.hash_one(partition)).is_some_and(|bits| bits.count_ones() >= FILLED_SLOTS_MIN)
    }
}
