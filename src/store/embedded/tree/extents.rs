//! Measures key ranges on disk from the tables' indexes, and samples their rows.
//!
//! An index has the offset and last key of each data block, so a measurement is exact to one block in each run.

use std::collections::HashMap;
use std::fs::File;
use std::ops::Bound;

use bytes::Bytes;
use lsm_tree::table::{Block, BlockHandle, IndexBlock};
use lsm_tree::{CompressionType, SeqNo, Slice, Table};

use super::damage::tables_error;
use super::pieces;
use super::table_set::TableSet;
use super::view::Range;
use crate::domain::key::prefix_end;
use crate::support::receipt::StoreError;

/// The index blocks that were read are forgotten when they exceed this size.
const CACHE_BYTES_MAX: usize = 2 * 1024 * 1024;

pub(crate) struct Extents<'a> {
    set: &'a TableSet,
    /// Index blocks by table and offset. The crate does not give access to its own cache.
    cache: HashMap<(u64, u64), IndexBlock>,
    cache_bytes: usize,
}

/// An entry of an index block.
struct Entry {
    last_key: Slice,
    block: BlockHandle,
}

impl Entry {
    fn end(&self) -> u64 {
        *self.block.offset() + u64::from(self.block.size())
    }
}

/// A data block in a sample.
struct Chosen<'a> {
    table: &'a Table,
    /// The last key of the previous block.
    after: Option<Slice>,
    /// `None` for the block in which the sampled prefix ends.
    last_key: Option<Slice>,
    /// The number of blocks that it represents.
    weight: f64,
}

/// Visits a sampled row with its key, its value, and the number of rows that it represents.
pub(crate) type VisitSample<'a> = dyn FnMut(&[u8], &[u8], f64) + 'a;

impl<'a> Extents<'a> {
    pub(crate) fn new(set: &'a TableSet) -> Self {
        Self { set, cache: HashMap::new(), cache_bytes: 0 }
    }

    /// The disk space of the rows with a prefix, including old versions but not the pieces of large values.
    pub(crate) fn bytes(&mut self, prefix: &[u8]) -> Result<u64, StoreError> {
        Ok(self.spans(prefix)?.iter().map(|(_, span)| span.end - span.start).sum())
    }

    /// The disk space of the pieces of a row's value, if the value is large.
    pub(crate) fn piece_bytes(&mut self, key: &[u8]) -> Result<u64, StoreError> {
        self.bytes(&pieces::owner_prefix(key))
    }

    /// Whether `value` is the latest version of a row in the tables.
    pub(crate) fn is_latest(&self, key: &[u8], value: &[u8]) -> Result<bool, StoreError> {
        Ok(self.set.row(key)?.is_some_and(|latest| latest == value))
    }

    /// The first key of each run within a range. Unlike a scan, this does not step over deleted rows.
    pub(crate) fn first_keys(&self, range: &Range) -> Result<Vec<Bytes>, StoreError> {
        let (start, end) = range.bounds();
        let mut keys = Vec::new();
        for table in self.set.runs.iter().filter_map(|run| run.tables_of(range).first()) {
            let first = table.range((start.map(Slice::from), end.map(Slice::from))).next().transpose();
            keys.extend(first.map_err(|error| self.set.damaged.note(table, error))?.map(|row| row.key.user_key.into()));
        }
        Ok(keys)
    }

    /// The last keys of about `count` evenly spaced blocks with a prefix. This reads only indexes.
    pub(crate) fn sample_keys(&mut self, prefix: &[u8], count: u64) -> Result<Vec<Bytes>, StoreError> {
        let blocks = self.choose_blocks(prefix, count)?;
        Ok(blocks.into_iter().filter_map(|block| block.last_key.map(Bytes::from)).collect())
    }

    /// Visits the rows with a prefix in about `blocks` evenly spaced blocks, and in one more block of each run.
    pub(crate) fn sample(&mut self, prefix: &[u8], blocks: u64, visit: &mut VisitSample<'_>) -> Result<(), StoreError> {
        for Chosen { table, after, last_key, weight } in self.choose_blocks(prefix, blocks)? {
            let start =
                after.filter(|after| **after >= *prefix).map_or(Bound::Included(prefix.into()), Bound::Excluded);
            for row in table.range((start, last_key.map_or(Bound::Unbounded, Bound::Included))) {
                let row = row.map_err(|error| self.set.damaged.note(table, error))?;
                if !row.key.user_key.starts_with(prefix) {
                    break;
                }
                if !row.is_tombstone() {
                    visit(&row.key.user_key, &row.value, weight);
                }
            }
        }
        Ok(())
    }

    fn choose_blocks(&mut self, prefix: &[u8], count: u64) -> Result<Vec<Chosen<'a>>, StoreError> {
        let spans = self.spans(prefix)?;
        let stride = spans.iter().map(|(_, span)| span.end - span.start).sum::<u64>().div_ceil(count).max(1);
        let mut skipped = stride / 2;
        let mut chosen = Vec::new();
        for (table, span) in spans {
            let mut offset = span.start + skipped;
            while offset < span.end {
                let (after, entry) = self.block_at(table, offset)?;
                let covered_bytes = (entry.end() - offset).next_multiple_of(stride);
                let weight = covered_bytes as f64 / f64::from(entry.block.size());
                chosen.push(Chosen { table, after, last_key: Some(entry.last_key), weight });
                offset += covered_bytes;
            }
            skipped = offset - span.end;
            // The span excludes the block in which the prefix ends. A small bucket has all of its rows there.
            if span.end < table.metadata.file_size {
                chosen.push(Chosen { table, after: self.block_at(table, span.end)?.0, last_key: None, weight: 1.0 });
            }
        }
        Ok(chosen)
    }

    /// For each table that may have keys with a prefix, the offsets of the blocks that end with such a key.
    fn spans(&mut self, prefix: &[u8]) -> Result<Vec<(&'a Table, std::ops::Range<u64>)>, StoreError> {
        let range = Range::prefix(prefix);
        let end_key = prefix_end(prefix);
        let set = self.set;
        let mut spans = Vec::new();
        for table in set.runs.iter().flat_map(|run| run.tables_of(&range)) {
            let end = end_key.as_ref().map_or(Ok(table.metadata.file_size), |key| self.offset_of(table, key))?;
            spans.push((table, self.offset_of(table, prefix)?..end));
        }
        Ok(spans)
    }

    /// The offset of the first block that does not end before `key`.
    fn offset_of(&mut self, table: &Table, key: &[u8]) -> Result<u64, StoreError> {
        if *key <= **table.metadata.key_range.min() {
            return Ok(0);
        }
        let mut block = table.regions.tli;
        for _ in 0..index_levels(table) {
            let index = self.index_block(table, block)?;
            let mut entries = index.iter();
            let found = if entries.seek(key, SeqNo::MAX) { entries.next() } else { None };
            // The crate's file size is where the data blocks end.
            let Some(entry) = found else { return Ok(table.metadata.file_size) };
            block = BlockHandle::new(entry.offset, entry.size);
        }
        Ok(*block.offset())
    }

    /// The last key before the data block that contains an offset, and that block.
    fn block_at(&mut self, table: &Table, offset: u64) -> Result<(Option<Slice>, Entry), StoreError> {
        let mut entries = self.entries(table, table.regions.tli)?;
        let mut after = None;
        let uncovered = || StoreError::failed("the index of a table does not cover its data");
        if index_levels(table) == 2 {
            let mut candidates = 0..entries.len().saturating_sub(1);
            while !candidates.is_empty() {
                let middle = candidates.start.midpoint(candidates.end);
                let last = self.index_block(table, entries[middle].block)?.iter().next_back();
                if last.is_some_and(|last| *last.offset + u64::from(last.size) <= offset) {
                    candidates.start = middle + 1;
                } else {
                    candidates.end = middle;
                }
            }
            after = candidates.start.checked_sub(1).map(|before| entries[before].last_key.clone());
            let Some(partition) = entries.get(candidates.start) else { return Err(uncovered()) };
            entries = self.entries(table, partition.block)?;
        }
        for entry in entries {
            if entry.end() > offset {
                return Ok((after, entry));
            }
            after = Some(entry.last_key);
        }
        Err(uncovered())
    }

    fn entries(&mut self, table: &Table, block: BlockHandle) -> Result<Vec<Entry>, StoreError> {
        let index = self.index_block(table, block)?;
        let entries = index.iter().map(|entry| Entry {
            last_key: index.as_slice().slice(entry.end_key.0..entry.end_key.1),
            block: BlockHandle::new(entry.offset, entry.size),
        });
        Ok(entries.collect())
    }

    fn index_block(&mut self, table: &Table, block: BlockHandle) -> Result<IndexBlock, StoreError> {
        let place = (table.id(), *block.offset());
        if let Some(index) = self.cache.get(&place) {
            return Ok(index.clone());
        }
        let file = File::open(&*table.path).map_err(|error| tables_error(error.into()))?;
        let read = Block::from_file(&file, block, CompressionType::None);
        let index = IndexBlock::new(read.map_err(|error| self.set.damaged.note(table, error))?);
        if self.cache_bytes > CACHE_BYTES_MAX {
            self.cache.clear();
            self.cache_bytes = 0;
        }
        self.cache_bytes += index.inner.size();
        self.cache.insert(place, index.clone());
        Ok(index)
    }
}

fn index_levels(table: &Table) -> usize {
    if table.regions.index.is_some() { 2 } else { 1 }
}
