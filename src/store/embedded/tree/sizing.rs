//! Chooses the sizes of tables and of their blocks, so that the table indexes fit into the store's memory.
//!
//! The top level of each index stays in memory, and grows with the data and the length of its keys. Doubling the block
//! size halves it, but makes each look-up read more. So blocks grow only when the indexes outgrow their share.

use std::collections::HashMap;
use std::fs::File;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use lsm_tree::table::{Block, DataBlock};
use lsm_tree::{CompressionType, SeqNo, Table};
use parking_lot::Mutex;

use super::blocks::{BLOCK_SIZE_BYTES, SHORT_KEY_BYTES_MAX};
use super::table_set::TableSet;
use crate::support::sorting::DynSort;

/// The size at which a merge begins a new table, if the store has enough memory. Unit tests reach several levels with
/// little data.
pub(super) const TABLE_BYTES_MAX: u64 = if cfg!(test) { 64 * 1024 } else { 64 * 1024 * 1024 };
/// Even with the longest keys, the index of such a table stays below about 40 MiB.
const TABLE_BYTES_MIN: u64 = TABLE_BYTES_MAX / 128;
/// The table indexes should fit into this part of the store's memory.
const INDEXES_PART: u64 = 8;
/// Blocks grow to at most this many times their usual size.
const BLOCK_TIMES_MAX: u64 = 16;
/// Long keys can compress very well, but a block with such a key still takes this much.
const LONG_KEY_BLOCK_BYTES_MIN: u64 = 100;
/// The tables are rewritten if the indexes take this many times their share, and most blocks have the usual size.
const OVERSIZED_TIMES: u64 = 3;
/// The tables are also rewritten if there are this many, and on average they have only this part of their proper size.
const FRAGMENTED_TABLES_MIN: u64 = 256;
const FRAGMENTED_PART: u64 = 8;

pub(crate) struct Sizing {
    memory_bytes: AtomicU64,
    /// The [usual index size](usual_index_bytes) of each table, by its number.
    usual_indexes: Mutex<HashMap<u64, u64>>,
    /// Whether all tables were rewritten since the start. Doing it again would not change their sizes.
    pub(super) is_rewritten: AtomicBool,
}

impl Default for Sizing {
    fn default() -> Self {
        Self { memory_bytes: u64::MAX.into(), usual_indexes: Mutex::default(), is_rewritten: false.into() }
    }
}

impl Sizing {
    /// Sets the memory of the whole store. Until then it is unlimited.
    pub(crate) fn set_memory(&self, bytes: u64) {
        self.memory_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.memory_bytes.load(Ordering::Relaxed)
    }

    /// The indexes' share of the memory.
    pub(crate) fn index_bytes_max(&self) -> u64 {
        self.memory_bytes() / INDEXES_PART
    }

    /// The store memory with which these tables could have blocks of the usual size. This reads the end of new tables.
    pub(crate) fn memory_needed_bytes(&self, set: &TableSet) -> u64 {
        let mut known = self.usual_indexes.lock();
        let of_table = |table: &Table| known.get(&table.id()).copied().unwrap_or_else(|| usual_index_bytes(table));
        *known = set.tables().map(|table| (table.id(), of_table(table))).collect();
        known.values().sum::<u64>() * INDEXES_PART
    }

    /// The block size for a merge. It grows faster than the data, because older tables keep their smaller blocks.
    pub(super) fn block_bytes(&self, set: &TableSet) -> u32 {
        let needed_bytes = self.memory_needed_bytes(set);
        if needed_bytes <= self.memory_bytes() {
            return BLOCK_SIZE_BYTES;
        }
        let times = (2 * needed_bytes / self.memory_bytes().max(1)).next_power_of_two();
        BLOCK_SIZE_BYTES * times.min(BLOCK_TIMES_MAX) as u32
    }

    /// The table size for a merge.
    ///
    /// The sizes of the levels follow from it. The first level should be a few times as large as the flushes that are
    /// merged into it, so the size follows the memory. Also, a table's whole index is in memory while the table is
    /// written. So a table must be small enough even if it gets the rows that have the most index per byte.
    pub(super) fn table_bytes(&self, set: &TableSet) -> u64 {
        let usual_bytes = (self.memory_bytes() / 3).clamp(TABLE_BYTES_MIN, TABLE_BYTES_MAX);
        let mut tables: Vec<_> =
            set.runs.iter().flat_map(|run| run.tables.iter().map(|table| Parts::of(table, run.level))).collect();
        tables.dyn_sort_by_key(|table| table.data_bytes * 1024 / table.index_bytes);
        let mut index_bytes_left = 2 * self.index_bytes_max();
        let mut fitting_bytes = 0;
        for Parts { data_bytes, index_bytes } in tables {
            if index_bytes > index_bytes_left {
                fitting_bytes += (data_bytes as f64 * index_bytes_left as f64 / index_bytes as f64) as u64;
                // Rounding keeps the sizes of the levels steady.
                return (1 << fitting_bytes.max(1).ilog2()).clamp(TABLE_BYTES_MIN, usual_bytes);
            }
            index_bytes_left -= index_bytes;
            fitting_bytes += data_bytes;
        }
        usual_bytes
    }

    /// Whether the tables are so far from their proper sizes that all should be rewritten. Release 0.5.0 left tiny tables
    /// when the indexes outgrew the memory, and a restore or a repair always writes blocks of the usual size.
    pub(super) fn needs_rewrite(&self, set: &TableSet) -> bool {
        let merged = || set.runs.iter().filter(|run| run.level > 0);
        let count: u64 = merged().map(|run| run.tables.len() as u64).sum();
        let is_fragmented = || {
            let size_bytes: u64 = merged().map(|run| run.size_bytes()).sum();
            count >= FRAGMENTED_TABLES_MIN && size_bytes / count < self.table_bytes(set) / FRAGMENTED_PART
        };
        let is_oversized = || {
            let tables = merged().flat_map(|run| &run.tables);
            let index_bytes: u64 = tables.map(|table| table.pinned_block_index_size() as u64).sum();
            index_bytes > OVERSIZED_TIMES * self.index_bytes_max()
                && index_bytes > self.memory_needed_bytes(set) / INDEXES_PART / 4 * 3
        };
        !self.is_rewritten.load(Ordering::Relaxed) && (is_fragmented() || is_oversized())
    }
}

/// What a table contributes to the output of a merge.
struct Parts {
    data_bytes: u64,
    /// Both levels of the index.
    index_bytes: u64,
}

impl Parts {
    fn of(table: &Table, level: usize) -> Self {
        let lower_bytes = table.regions.index.map_or(0, |index| u64::from(index.size()));
        let index_bytes = (lower_bytes + u64::from(table.regions.tli.size())).max(1);
        let blocks = table.metadata.data_block_count.max(1);
        // New tables are not compressed yet.
        let data_bytes = match level == 0 && lower_bytes / blocks > SHORT_KEY_BYTES_MAX as u64 {
            true => blocks * LONG_KEY_BLOCK_BYTES_MIN,
            false => table.metadata.file_size.saturating_sub(index_bytes),
        };
        Self { data_bytes, index_bytes }
    }
}

/// Estimates the memory that a table's index would take with blocks of the usual size.
fn usual_index_bytes(table: &Table) -> u64 {
    let pinned_bytes = table.pinned_block_index_size() as u64;
    let blocks_of =
        |count: u64, bytes: u64| count / u64::from(BLOCK_SIZE_BYTES).div_ceil((bytes / count.max(1)).max(1));
    let data_blocks = uncompressed_bytes(table).map_or(0, |bytes| blocks_of(table.metadata.item_count, bytes));
    if data_blocks < table.metadata.data_block_count * 3 / 2 {
        return pinned_bytes;
    }
    let entry_bytes = pinned_bytes / table.metadata.index_block_count.max(1);
    pinned_bytes.max(blocks_of(data_blocks, data_blocks * entry_bytes) * entry_bytes)
}

/// The size of a table's keys and values. The crate stores this figure, but does not read it.
fn uncompressed_bytes(table: &Table) -> Option<u64> {
    let block =
        Block::from_file(&File::open(&*table.path).ok()?, table.regions.metadata, CompressionType::None).ok()?;
    let stored = DataBlock::new(block).point_read(b"user_data_size", SeqNo::MAX)?;
    Some(u64::from_le_bytes(*stored.value.first_chunk()?))
}
