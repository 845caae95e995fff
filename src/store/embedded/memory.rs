//! Divides the memory of a store among its parts.

/// The memory of each part of a store, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryShares {
    /// For rows that are not in the tables yet. If this is larger, merges write less. But a start may have to replay
    /// more.
    pub unflushed_bytes: u64,
    /// For memtables that were flushed. Look-ups find their rows without the tables.
    pub recent_bytes: u64,
    /// For the cache of tables' blocks.
    pub cache_bytes: u64,
    /// For everything else: entries that wait for the log, buffers for new tables, and the upper parts of filters and
    /// indexes.
    pub rest_bytes: u64,
}

/// A start can replay this much within seconds.
const UNFLUSHED_BYTES_MAX: u64 = 640 * 1024 * 1024;
const REST_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// The greatest number of threads that may wait for the disk during a read.
const READERS_MAX: u64 = 32;
/// The memory of the cache for each of them, in bytes. The allocator keeps freed blocks for the thread that has allocated
/// them, so each thread takes some memory beyond that of the cache.
const CACHE_BYTES_PER_READER: u64 = 32 * 1024 * 1024;

impl MemoryShares {
    /// The least memory that a store can work with, in bytes.
    pub(crate) const MEMORY_BYTES_MIN: u64 = 32 * 1024 * 1024;

    /// Divides `memory_bytes_max`. The cache gets `cache_bytes`, or the rest.
    pub(crate) fn of(memory_bytes_max: u64, cache_bytes: Option<u64>) -> Self {
        let unflushed_bytes = (memory_bytes_max / 8 * 3).min(UNFLUSHED_BYTES_MAX);
        let rest_bytes = (memory_bytes_max / 8).min(REST_BYTES_MAX);
        let recent_bytes = (memory_bytes_max - unflushed_bytes - rest_bytes) / 3;
        let left_bytes = memory_bytes_max - unflushed_bytes - recent_bytes - rest_bytes;
        let cache_bytes = cache_bytes.map_or(left_bytes, |bytes| bytes.min(left_bytes));
        Self { unflushed_bytes, recent_bytes, cache_bytes, rest_bytes }
    }

    /// The number of threads that may wait for the disk during a read.
    pub(super) fn readers(&self) -> usize {
        (self.cache_bytes / CACHE_BYTES_PER_READER).clamp(1, READERS_MAX) as usize
    }

    /// The sum of all shares.
    pub(crate) fn all_bytes(&self) -> u64 {
        self.unflushed_bytes + self.recent_bytes + self.cache_bytes + self.rest_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn shares_add_up_to_what_there_is() {
        for memory_bytes in [MemoryShares::MEMORY_BYTES_MIN, 512 * MIB, 6 * 1024 * MIB, 1 << 50] {
            let shares = MemoryShares::of(memory_bytes, None);
            assert_eq!(shares.all_bytes(), memory_bytes);
            assert!(shares.cache_bytes >= memory_bytes / 3, "{shares:?}");
        }
    }

    #[test]
    fn a_cache_takes_what_it_is_told_but_no_more_than_there_is() {
        assert_eq!(MemoryShares::of(512 * MIB, Some(64 * MIB)).cache_bytes, 64 * MIB);
        assert_eq!(MemoryShares::of(512 * MIB, Some(600 * MIB)), MemoryShares::of(512 * MIB, None));
    }
}
