//! The tables on disk. They are sorted files of rows, and the crate `lsm-tree` writes and merges them. No other file
//! uses that crate.
//!
//! The crate's own memtable is not used. Rows come from Ombak's memtables, many at a time and in order. They are
//! durable when [`Tables::flush`] returns. Readers do not use the crate's lock, because it is held during syncs.
//! Instead, they get a [`TableSet`] with the current tables after each change.
//!
//! This file uses some parts of the crate that its documentation does not show. So the version of the crate is pinned,
//! and the tests below check the behaviour that this file needs.

use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use bytes::Bytes;
use lsm_tree::compaction::Leveled;
use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use lsm_tree::config::{
    BlockSizePolicy, BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry, PartitioningPolicy,
    PinningPolicy, RestartIntervalPolicy,
};
use lsm_tree::table::filter::standard_bloom::Builder as Filter;
use lsm_tree::{
    AbstractTree, AnyTree, Cache, CompressionType, Config, DescriptorTable, InternalValue, SequenceNumberCounter,
    Slice, Table, ValueType,
};

use super::disk_waits::DiskWaits;
use super::rest::{Stretch, rest_after};
use super::view::Range;
use super::writeback::Writeback;
use crate::receipt::{FailureKind, StoreError};
use crate::store::embedded::open_files::cached_tables_max;

/// The size of a block of rows before it is compressed, in bytes. A look-up reads one block.
const BLOCK_SIZE_BYTES: u32 = 4096;
/// The size at which a merge begins a new table, in bytes.
const TABLE_SIZE_BYTES: u64 = 64 * 1024 * 1024;
/// The bits in a table's filter for each of its rows. With ten bits, one in a hundred look-ups reads a block without
/// need.
const FILTER_BITS_PER_ROW: f32 = 10.0;
/// The same for new tables. A look-up may search dozens of them, so each one must be wrong less often.
const NEW_FILTER_BITS_PER_ROW: f32 = 15.0;
/// The number of new runs at which they are merged. Older tables are written again in the same merge. So with a larger
/// number, merges write less, but a look-up reads the filter of each run.
pub(crate) const NEW_RUNS_MERGED: usize = 12;
/// All tables are merged into a single run if the older ones are at most this many times as large as the new ones. In
/// this case, a merge by levels would write more.
const SINGLE_RUN_TIMES: u64 = 4;
/// From this number of new runs on, a merge does not pause.
const NEW_RUNS_PRESSING: usize = 24;
/// The factor between the pauses and the work of a merge if there are no new runs.
const REST_TIMES_MAX: f64 = 3.0;

/// The directory for the files of tables, in the crate's own directory.
const FILES_DIR: &str = "tables";

/// With this number, the crate drops all versions of a row except the last one. Readers hold the tables that they read,
/// so they need no old versions.
const ALL_OLD_VERSIONS: u64 = u64::MAX >> 1;
/// With this number, the crate returns the last version of a row.
const LAST_VERSION: u64 = u64::MAX;

/// The tables of a directory. One thread at a time flushes to them, and any number may merge.
pub(crate) struct Tables {
    tree: AnyTree,
    /// The directory with the files of the tables.
    files: PathBuf,
    cache: Arc<Cache>,
    /// The number of the last flush. If a row has two versions, the one with the higher number is valid.
    last_written: Mutex<u64>,
    stopping: Arc<AtomicBool>,
    /// The number of runs of new tables, as of the last change.
    new_runs: Arc<AtomicUsize>,
    disk_waits: Arc<DiskWaits>,
    flushed_bytes: AtomicU64,
    merged_bytes: AtomicU64,
}

/// The state of the tables, and the work on them since they were opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableCounts {
    /// The bytes that look-ups and scans have read from files. They may have come from the system's cache.
    pub read_bytes: u64,
    /// The number of these blocks.
    pub blocks_read: u64,
    /// The number of blocks that were in the cache.
    pub blocks_cached: u64,
    /// The bytes of tables that flushes have written.
    pub flushed_bytes: u64,
    /// The bytes of tables that merges have written.
    pub merged_bytes: u64,
    /// The size of the tables on disk, in bytes.
    pub disk_bytes: u64,
    /// The number of tables.
    pub tables: u64,
    /// The number of runs of new tables. A look-up may have to search each of them.
    pub new_runs: u64,
    /// The size of the cache's content, in bytes.
    pub cache_bytes: u64,
    /// The size of the upper parts of filters and indexes, in bytes. They stay in memory.
    pub pinned_bytes: u64,
}

impl Tables {
    /// Opens the tables of a directory. The directory is made if it does not exist.
    ///
    /// # Errors
    /// When the tables cannot be read.
    pub(crate) fn open(dir: &Path, cache_size_bytes: u64) -> Result<Self, StoreError> {
        remove_left_over(dir).map_err(|error| tables_error(error.into()))?;
        let cache = Arc::new(Cache::with_capacity_bytes(cache_size_bytes));
        let (stopping, new_runs) = (Arc::<AtomicBool>::default(), Arc::<AtomicUsize>::default());
        let merges = Merges { dir: dir.join(FILES_DIR), stopping: stopping.clone(), new_runs: new_runs.clone() };
        let files = merges.dir.clone();
        // The crate counts its changes too, but nobody uses these numbers.
        let config = Config::new(dir, SequenceNumberCounter::default(), SequenceNumberCounter::default())
            .use_cache(cache.clone())
            .use_descriptor_table(Some(Arc::new(DescriptorTable::new(cached_tables_max() as usize))))
            .data_block_size_policy(BlockSizePolicy::all(BLOCK_SIZE_BYTES))
            .data_block_restart_interval_policy(RestartIntervalPolicy::new([10, 16]))
            .data_block_compression_policy(CompressionPolicy::new([CompressionType::None, CompressionType::Lz4]))
            .index_block_compression_policy(CompressionPolicy::all(CompressionType::None))
            // Filters and indexes are divided into parts, so that a look-up reads only one part. But every look-up
            // needs the filters of new tables. These filters are small, and stay in memory completely.
            .filter_block_partitioning_policy(PartitioningPolicy::new([false, true]))
            .index_block_partitioning_policy(PartitioningPolicy::all(true))
            .filter_block_pinning_policy(PinningPolicy::new([true, false]))
            .index_block_pinning_policy(PinningPolicy::all(false))
            .filter_policy(FilterPolicy::new(
                [NEW_FILTER_BITS_PER_ROW, FILTER_BITS_PER_ROW]
                    .map(|bits| FilterPolicyEntry::Bloom(BloomConstructionPolicy::BitsPerKey(bits))),
            ))
            .with_compaction_filter_factory(Some(Arc::new(merges)));
        let tree = config.open().map_err(tables_error)?;
        let last_written = Mutex::new(tree.get_highest_persisted_seqno().unwrap_or_default());
        Ok(Self {
            tree,
            files,
            cache,
            last_written,
            stopping,
            new_runs,
            disk_waits: Arc::default(),
            flushed_bytes: AtomicU64::new(0),
            merged_bytes: AtomicU64::new(0),
        })
    }

    pub(crate) fn disk_waits(&self) -> &DiskWaits {
        &self.disk_waits
    }

    /// The current tables. If they are changing, this may wait for the disk.
    pub(crate) fn current(&self) -> TableSet {
        let version = self.tree.current_version();
        let mut set = TableSet { runs: Vec::new(), new_runs: 0, disk_waits: self.disk_waits.clone() };
        for (depth, level) in version.iter_levels().enumerate() {
            for run in level.iter() {
                set.runs.push(Run { tables: run.iter().cloned().collect() });
            }
            if depth == 0 {
                set.new_runs = set.runs.len();
            }
        }
        self.new_runs.store(set.new_runs, Ordering::Relaxed);
        set
    }

    /// Writes rows in the order of their keys. Each key may appear only once. A row without a value is deleted. All
    /// rows are durable when this returns. After a crash, either all of them exist or none. Readers see them through
    /// the next call of [`current`](Self::current).
    ///
    /// # Errors
    /// When the rows may not be durable. Nothing more may be written to these tables then.
    pub(crate) fn flush(&self, rows: impl Iterator<Item = (Bytes, Option<Bytes>)>) -> Result<(), StoreError> {
        let mut last_written = self.last_written.lock().unwrap_or_else(PoisonError::into_inner);
        *last_written += 1;
        let number = *last_written;
        let mut writeback = Writeback::new(&self.files);
        let versions = rows.map(|(key, value)| {
            writeback.note(key.len() + value.as_ref().map_or(0, Bytes::len));
            Ok(match value {
                Some(value) => InternalValue::from_components(key, value, number, ValueType::Value),
                None => InternalValue::new_tombstone(key, number),
            })
        });
        let Some((tables, _)) = self.tree.flush_to_tables(versions).map_err(tables_error)? else { return Ok(()) };
        self.tree.register_tables(&tables, None, None, &[], ALL_OLD_VERSIONS).map_err(tables_error)?;
        let size_bytes: u64 = tables.iter().map(|table| table.metadata.file_size).sum();
        self.flushed_bytes.fetch_add(size_bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Merges some tables, if it is worth the work. Returns whether it did.
    ///
    /// # Errors
    /// When the merge fails. In memory, the tables are unchanged then. On disk, they may already be merged.
    pub(crate) fn merge_some(&self) -> Result<bool, StoreError> {
        let before = self.tree.current_version();
        match self.merge_of(&self.current()) {
            Err(_) if self.is_stopping() => return Ok(false),
            Err(error) => return Err(tables_error(error)),
            Ok(()) => {}
        }
        let after = self.tree.current_version();
        let is_new = |table: &&Table| {
            table.metadata.id >= before.iter_tables().map(|table| table.metadata.id + 1).max().unwrap_or_default()
        };
        // There may have been a flush in the meantime. Its tables are in the first level, and are not counted here.
        let merged = after.iter_levels().skip(1).flat_map(|level| level.iter()).flat_map(|run| run.iter());
        let merged_bytes: u64 = merged.filter(is_new).map(|table| table.metadata.file_size).sum();
        self.merged_bytes.fetch_add(merged_bytes, Ordering::Relaxed);
        Ok(after.id() != before.id())
    }

    /// Merges those tables for which it is worth the work.
    fn merge_of(&self, set: &TableSet) -> lsm_tree::Result<()> {
        let (new, below) = set.runs.split_at(set.new_runs);
        let size_bytes = |runs: &[Run]| runs.iter().map(Run::size_bytes).sum::<u64>();
        if new.len() >= NEW_RUNS_MERGED && size_bytes(below) <= SINGLE_RUN_TIMES * size_bytes(new) {
            return self.tree.major_compact(TABLE_SIZE_BYTES, ALL_OLD_VERSIONS);
        }
        // The crate merges new tables when the first level has a certain number of tables. But a run may have several
        // tables.
        let new_tables = new.iter().map(|run| run.tables.len()).sum::<usize>().max(1);
        let first_level_tables = (new_tables * NEW_RUNS_MERGED).div_ceil(new.len().max(1)).min(usize::from(u8::MAX));
        let levels =
            Leveled::default().with_table_target_size(TABLE_SIZE_BYTES).with_l0_threshold(first_level_tables as u8);
        self.tree.compact(Arc::new(levels), ALL_OLD_VERSIONS)
    }

    /// Drops tables one by one. If a table was merged, its last owner also deletes its file. This is slow on some
    /// disks, so there is a pause after each table.
    pub(crate) fn let_go(&self, set: TableSet) {
        for table in set.runs.into_iter().flat_map(|run| run.tables) {
            let begun = Instant::now();
            drop(table);
            let times = if self.is_stopping() { 0.0 } else { 2.0 * rest_times(&self.new_runs) };
            rest_after(begun, times);
        }
    }

    /// Makes all current and future merges stop early.
    pub(crate) fn stop_merging(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }

    /// Whether merges stop early, because the store closes.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    pub(crate) fn counts(&self, set: &TableSet) -> TableCounts {
        let metrics = self.tree.metrics();
        let tables = || set.runs.iter().flat_map(|run| &run.tables);
        TableCounts {
            read_bytes: metrics.block_io(),
            blocks_read: metrics.block_load_io_count() as u64,
            blocks_cached: metrics.block_load_cached_count() as u64,
            flushed_bytes: self.flushed_bytes.load(Ordering::Relaxed),
            merged_bytes: self.merged_bytes.load(Ordering::Relaxed),
            disk_bytes: tables().map(|table| table.metadata.file_size).sum(),
            tables: tables().count() as u64,
            new_runs: set.new_runs as u64,
            cache_bytes: self.cache.size(),
            pinned_bytes: tables()
                .map(|table| table.pinned_block_index_size() + table.pinned_filter_size())
                .sum::<usize>() as u64,
        }
    }
}

/// Removes temporary files of an interrupted change to the list of tables.
fn remove_left_over(dir: &Path) -> io::Result<()> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_file() && entry.file_name().as_encoded_bytes().starts_with(b".tmp") {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// An error of the crate.
pub(crate) fn tables_error(error: lsm_tree::Error) -> StoreError {
    let kind = match &error {
        lsm_tree::Error::Io(error) => FailureKind::of(error),
        _ => FailureKind::Other,
    };
    StoreError::Failed { kind, reason: format!("the tables: {error}") }
}

/// The factor between the pauses and the work of a merge. With more new runs, the pauses are shorter.
fn rest_times(new_runs: &AtomicUsize) -> f64 {
    let waiting = new_runs.load(Ordering::Relaxed).min(NEW_RUNS_PRESSING);
    REST_TIMES_MAX * (NEW_RUNS_PRESSING - waiting) as f64 / NEW_RUNS_PRESSING as f64
}

/// Controls merges. It syncs their output in pieces, pauses them, and stops them when the store closes. A merge may
/// take long, and the next start can repeat it.
struct Merges {
    dir: PathBuf,
    stopping: Arc<AtomicBool>,
    new_runs: Arc<AtomicUsize>,
}

/// The control of one merge. The crate calls it for each row.
struct Merge {
    writeback: Writeback,
    stopping: Arc<AtomicBool>,
    new_runs: Arc<AtomicUsize>,
    stretch: Stretch,
}

impl Factory for Merges {
    fn name(&self) -> &str {
        "ombak"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(Merge {
            writeback: Writeback::new(&self.dir),
            stopping: self.stopping.clone(),
            new_runs: self.new_runs.clone(),
            stretch: Stretch::begin(),
        })
    }
}

impl CompactionFilter for Merge {
    fn filter_item(&mut self, row: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        if self.stopping.load(Ordering::Relaxed) {
            return Err(io::Error::from(io::ErrorKind::Interrupted).into());
        }
        let bytes = row.key().len() + row.value()?.len();
        self.writeback.note(bytes);
        self.stretch.note(bytes, || rest_times(&self.new_runs));
        Ok(Verdict::Keep)
    }
}

/// The tables of one moment. Their files stay until this is dropped.
#[derive(Clone)]
pub(crate) struct TableSet {
    /// The runs, with the newest rows first.
    runs: Vec<Run>,
    /// The number of runs with new tables. The same row may be in several of them.
    new_runs: usize,
    disk_waits: Arc<DiskWaits>,
}

/// Tables in the order of their keys. Each row is in at most one of them.
#[derive(Clone)]
struct Run {
    tables: Vec<Table>,
}

impl Run {
    fn size_bytes(&self) -> u64 {
        self.tables.iter().map(|table| table.metadata.file_size).sum()
    }

    /// The table that may have a row. No other one can have it.
    fn table_of(&self, key: &[u8]) -> Option<&Table> {
        let at = self.tables.partition_point(|table| **table.metadata.key_range.max() < *key);
        self.tables.get(at).filter(|table| **table.metadata.key_range.min() <= *key)
    }

    /// The tables that may have rows of a range.
    fn tables_of(&self, range: &Range) -> &[Table] {
        let (start, end) = range.bounds();
        let from = self.tables.partition_point(|table| match start {
            Bound::Included(start) => **table.metadata.key_range.max() < *start,
            Bound::Excluded(start) => **table.metadata.key_range.max() <= *start,
            Bound::Unbounded => false,
        });
        let to = self.tables.partition_point(|table| match end {
            Bound::Included(end) => **table.metadata.key_range.min() <= *end,
            Bound::Excluded(end) => **table.metadata.key_range.min() < *end,
            Bound::Unbounded => true,
        });
        self.tables.get(from..to).unwrap_or_default()
    }
}

impl TableSet {
    /// The number of runs of new tables.
    pub(crate) fn new_runs(&self) -> usize {
        self.new_runs
    }

    /// The value of a row.
    ///
    /// # Errors
    /// When a table cannot be read.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let hash = Filter::get_hash(key);
        self.disk_waits.measure(|| {
            for table in self.runs.iter().filter_map(|run| run.table_of(key)) {
                if let Some(version) = table.get(key, LAST_VERSION, hash).map_err(tables_error)? {
                    return Ok((!version.is_tombstone()).then(|| version.value.into()));
                }
            }
            Ok(None)
        })
    }

    /// The rows of a range in order.
    pub(crate) fn range(&self, range: &Range) -> TableRows {
        let mut sources = Vec::new();
        for run in &self.runs {
            let tables = run.tables_of(range);
            if !tables.is_empty() {
                sources.push(Source::new(tables.to_vec(), range));
            }
        }
        TableRows { sources, is_begun: false }
    }
}

/// The rows of a range in order, each in its last version. This holds the tables that it has not read completely.
pub(crate) struct TableRows {
    sources: Vec<Source>,
    is_begun: bool,
}

type Versions = Box<dyn Iterator<Item = lsm_tree::Result<InternalValue>> + Send>;

/// The part of a range in one run.
struct Source {
    range: (Bound<Slice>, Bound<Slice>),
    /// The tables that are not read completely, the last one first.
    tables: Vec<Table>,
    /// The rest of the table that is being read.
    versions: Option<Versions>,
    next: Option<InternalValue>,
}

impl Source {
    fn new(mut tables: Vec<Table>, range: &Range) -> Self {
        tables.reverse();
        let (start, end) = range.bounds();
        Self { range: (start.map(Slice::from), end.map(Slice::from)), tables, versions: None, next: None }
    }

    fn advance(&mut self) -> Result<(), StoreError> {
        self.next = None;
        while let Some(table) = self.tables.last() {
            let versions = self.versions.get_or_insert_with(|| Box::new(table.range(self.range.clone())));
            if let Some(version) = versions.next() {
                self.next = Some(version.map_err(tables_error)?);
                return Ok(());
            }
            self.versions = None;
            self.tables.pop();
        }
        Ok(())
    }
}

impl TableRows {
    pub(crate) fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        if !self.is_begun {
            self.is_begun = true;
            for source in &mut self.sources {
                source.advance()?;
            }
        }
        loop {
            // There are few runs. So it is faster to compare all of them than to keep them sorted.
            let nexts =
                self.sources.iter().enumerate().filter_map(|(at, source)| Some((at, &source.next.as_ref()?.key)));
            let Some((first, _)) = nexts.min_by(|(_, a), (_, b)| a.cmp(b)) else { return Ok(None) };
            let Some(version) = self.sources[first].next.take() else { return Ok(None) };
            self.sources[first].advance()?;
            // Other runs may have older versions of the same row.
            for source in &mut self.sources {
                while source.next.as_ref().is_some_and(|next| next.key.user_key == version.key.user_key) {
                    source.advance()?;
                }
            }
            if !version.is_tombstone() {
                return Ok(Some((version.key.user_key.into(), version.value.into())));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const CACHE_BYTES: u64 = 1024 * 1024;

    fn key(number: usize) -> Bytes {
        Bytes::from(format!("row {number:06}"))
    }

    fn put(numbers: impl Iterator<Item = usize>, value: &'static str) -> Vec<(Bytes, Option<Bytes>)> {
        numbers.map(|number| (key(number), Some(Bytes::from_static(value.as_bytes())))).collect()
    }

    fn delete(numbers: impl Iterator<Item = usize>) -> Vec<(Bytes, Option<Bytes>)> {
        numbers.map(|number| (key(number), None)).collect()
    }

    fn all(set: &TableSet) -> Vec<(Bytes, Bytes)> {
        let mut rows = set.range(&Range::all());
        std::iter::from_fn(|| rows.next().unwrap()).collect()
    }

    fn merge_all(tables: &Tables) {
        while tables.merge_some().unwrap() {}
    }

    #[test]
    fn the_last_version_of_each_row_is_found_in_whatever_table_it_is() {
        let dir = tempfile::tempdir().unwrap();
        let tables = Tables::open(dir.path(), CACHE_BYTES).unwrap();
        let mut expected = BTreeMap::new();
        for round in 0..20 {
            let value = ["a", "b", "c"][round % 3];
            let changed = match round % 4 {
                3 => delete((round..5000).step_by(7)),
                _ => put((round..5000).step_by(round + 1), value),
            };
            for (key, value) in &changed {
                match value {
                    Some(value) => expected.insert(key.clone(), value.clone()),
                    None => expected.remove(key),
                };
            }
            tables.flush(changed.into_iter()).unwrap();
            if round % 6 == 5 {
                merge_all(&tables);
            }
            let set = tables.current();
            assert_eq!(all(&set), expected.clone().into_iter().collect::<Vec<_>>(), "round {round}");
            for number in (0..5000).step_by(13) {
                assert_eq!(set.get(&key(number)).unwrap(), expected.get(&key(number)).cloned());
            }
        }
        drop(tables);
        let tables = Tables::open(dir.path(), CACHE_BYTES).unwrap();
        assert_eq!(all(&tables.current()), expected.clone().into_iter().collect::<Vec<_>>());
        // Rows that are written after a restart replace earlier ones.
        tables.flush(put(0..10, "z").into_iter()).unwrap();
        assert_eq!(tables.current().get(&key(3)).unwrap().unwrap(), "z");
        merge_all(&tables);
        assert_eq!(tables.current().get(&key(3)).unwrap().unwrap(), "z");
    }

    #[test]
    fn a_range_is_what_lies_between_its_bounds() {
        let dir = tempfile::tempdir().unwrap();
        let tables = Tables::open(dir.path(), CACHE_BYTES).unwrap();
        for part in 0..3 {
            tables.flush(put((part..3000).step_by(3), "v").into_iter()).unwrap();
        }
        let set = tables.current();
        let numbers = |start: Bound<usize>, end: Bound<usize>| {
            let bound = |bound: Bound<usize>| bound.map(|number| key(number).to_vec());
            let mut rows = set.range(&Range { start: bound(start), end: bound(end) });
            std::iter::from_fn(|| rows.next().unwrap()).map(|(key, _)| key).collect::<Vec<_>>()
        };
        let expected = |range: std::ops::Range<usize>| range.map(key).collect::<Vec<_>>();
        assert_eq!(numbers(Bound::Included(10), Bound::Excluded(20)), expected(10..20));
        assert_eq!(numbers(Bound::Excluded(10), Bound::Included(20)), expected(11..21));
        assert_eq!(numbers(Bound::Unbounded, Bound::Excluded(3)), expected(0..3));
        assert_eq!(numbers(Bound::Included(2998), Bound::Unbounded), expected(2998..3000));
        assert_eq!(numbers(Bound::Included(5000), Bound::Unbounded), expected(0..0));
        assert_eq!(numbers(Bound::Included(20), Bound::Excluded(10)), expected(0..0));
    }

    #[test]
    fn whoever_holds_tables_sees_them_as_they_were_while_they_are_merged() {
        let dir = tempfile::tempdir().unwrap();
        let tables = Tables::open(dir.path(), CACHE_BYTES).unwrap();
        tables.flush(put(0..5000, "before").into_iter()).unwrap();
        let set = tables.current();
        let mut begun = set.range(&Range::all());
        assert_eq!(begun.next().unwrap().unwrap().0, key(0));
        for _ in 0..NEW_RUNS_MERGED {
            tables.flush(put(0..5000, "after").into_iter()).unwrap();
            merge_all(&tables);
        }
        assert_eq!(set.get(&key(4999)).unwrap().unwrap(), "before");
        let rest: Vec<_> = std::iter::from_fn(|| begun.next().unwrap()).collect();
        assert_eq!(rest.len(), 4999);
        assert!(rest.iter().all(|(_, value)| value == "before"));
        let files = || std::fs::read_dir(dir.path().join("tables")).unwrap().count();
        let held = files();
        drop((set, begun));
        assert!(files() < held, "the files go with whoever held them last");
        assert_eq!(tables.current().get(&key(4999)).unwrap().unwrap(), "after");
    }

    #[test]
    fn a_merge_into_the_last_level_leaves_no_marks_of_deletes() {
        let dir = tempfile::tempdir().unwrap();
        let tables = Tables::open(dir.path(), CACHE_BYTES).unwrap();
        tables.flush(put(0..1000, "v").into_iter()).unwrap();
        for _ in 0..NEW_RUNS_MERGED {
            tables.flush(delete(0..1000).into_iter()).unwrap();
            merge_all(&tables);
        }
        let rows: u64 = tables.tree.current_version().iter_tables().map(|table| table.metadata.item_count).sum();
        assert!(rows <= 3000, "{rows} rows are left of what was deleted");
    }

    /// The crate knows the number of a version only as long as it keeps this version. New numbers in this file must
    /// always be greater than those of existing versions.
    #[test]
    fn numbers_rise_over_those_that_are_left_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        for round in 0..12 {
            let tables = Tables::open(dir.path(), CACHE_BYTES).unwrap();
            let value = ["even", "odd"][round % 2];
            tables.flush(put(0..10, value).into_iter()).unwrap();
            tables.flush(delete(10..20).into_iter()).unwrap();
            merge_all(&tables);
            assert_eq!(tables.current().get(&key(5)).unwrap().unwrap(), value);
        }
    }

    #[test]
    fn a_look_up_reads_one_block_and_a_little_more() {
        let dir = tempfile::tempdir().unwrap();
        // With this size, the cache is always empty.
        let tables = Tables::open(dir.path(), 1).unwrap();
        let rows = 200_000;
        tables.flush(put(0..rows, "some text that compresses as well as texts do").into_iter()).unwrap();
        tables.flush(put(0..1, "another").into_iter()).unwrap();
        merge_all(&tables);
        let set = tables.current();
        let before = tables.counts(&set);
        let looked_up = 1000;
        for number in (0..rows).step_by(rows / looked_up) {
            assert!(set.get(&key(number)).unwrap().is_some());
        }
        let read_bytes = tables.counts(&set).read_bytes - before.read_bytes;
        // A look-up reads a part of the filter, a part of the index, and a block of rows.
        assert!(read_bytes <= looked_up as u64 * 3 * 4500, "{read_bytes} bytes for {looked_up} look-ups");
    }

    #[test]
    fn a_merge_that_is_told_to_stop_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let tables = Tables::open(dir.path(), CACHE_BYTES).unwrap();
        for _ in 0..5 {
            tables.flush(put(0..1000, "v").into_iter()).unwrap();
        }
        let before = tables.current().new_runs();
        tables.stop_merging();
        assert_eq!(tables.merge_some(), Ok(false));
        assert_eq!(tables.current().new_runs(), before);
        assert_eq!(all(&tables.current()).len(), 1000);
    }

    #[test]
    fn a_list_of_tables_that_was_cut_short_is_no_obstacle() {
        let dir = tempfile::tempdir().unwrap();
        Tables::open(dir.path(), CACHE_BYTES).unwrap().flush(put(0..10, "v").into_iter()).unwrap();
        for name in [".tmpAbCdEf", "v9", "tables/77"] {
            std::fs::write(dir.path().join(name), b"half").unwrap();
        }
        let tables = Tables::open(dir.path(), CACHE_BYTES).unwrap();
        assert_eq!(all(&tables.current()).len(), 10);
        for name in [".tmpAbCdEf", "v9", "tables/77"] {
            assert!(!dir.path().join(name).exists(), "{name} is left");
        }
    }
}
