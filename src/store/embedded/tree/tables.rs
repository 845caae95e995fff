//! The tables on disk. They are sorted files of rows, and the crate `lsm-tree` writes and merges them.
//!
//! The crate's own memtable is not used. Rows come from Ombak's memtables, many at a time and in order. They are
//! durable when [`Tables::flush`] returns. Readers do not use the crate's lock, because it is held during syncs.
//! Instead, they get a [`TableSet`] with the current tables after each change.
//!
//! `store.md#assumptions-about-the-lsm-tree-crate` lists the undocumented behaviour that the store relies on.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use lsm_tree::config::{
    BlockSizePolicy, BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry, PartitioningPolicy,
    PinningPolicy, RestartIntervalPolicy,
};
use lsm_tree::{
    AbstractTree, AnyTree, Cache, CompressionType, Config, DescriptorTable, InternalValue, SequenceNumberCounter,
    Table, ValueType,
};
use parking_lot::Mutex;

use super::blocks::BLOCK_SIZE_BYTES;
use super::damage::{DamagedTables, is_damage, tables_error};
use super::deletion;
use super::garbage::Garbage;
use super::merge_control::{MergeControl, MergeFilters};
use super::pieces::Owners;
use super::sizing::Sizing;
use super::table_list::{FILES_DIR, TableList};
use super::table_set::{Run, TableSet};
use super::unfinished::Unfinished;
use super::verified::Verified;
use super::writeback::Writeback;
use crate::store::embedded::disk_space::DiskSpace;
use crate::store::embedded::open_files::cached_tables_max;
use crate::store::pacing::Pacer;
use crate::support::receipt::StoreError;

/// The bits in a table's filter for each of its rows. With ten bits, one in a hundred look-ups reads a block without
/// need.
const FILTER_BITS_PER_ROW: f32 = 10.0;
/// The size of the filters of new tables. A look-up may search dozens of them, so each one must be wrong less often.
const NEW_FILTER_BITS_PER_ROW: f32 = 15.0;
/// The crate stores the number of runs of a level in one byte, and does not check it.
pub(super) const LEVEL_RUNS_MAX: usize = u8::MAX as usize;

/// More tables than this are never written between two flushes.
const SKIPPED_IDS: u64 = 1_000_000;

/// With this number, the crate drops all versions of a row except the last one. Readers hold the tables that they read,
/// so they need no old versions.
pub(super) const ALL_OLD_VERSIONS: u64 = u64::MAX >> 1;

/// The tables of a directory. One thread at a time flushes to them, and one merges.
pub(crate) struct Tables {
    /// The lock is held only to clone the tree, and to change its block size.
    tree: Mutex<AnyTree>,
    pub(super) owners: Owners,
    dir: PathBuf,
    cache: Arc<Cache>,
    /// The number of the last flush. If a row has two versions, the one with the higher number is valid.
    last_written: Mutex<u64>,
    unfinished: Mutex<Unfinished>,
    pub(super) garbage: Arc<Garbage>,
    pub(super) control: Arc<MergeControl>,
    pub(super) damaged: Arc<DamagedTables>,
    flushed_bytes: AtomicU64,
    pub(super) merged_bytes: AtomicU64,
    pub(crate) sizing: Sizing,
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
    /// Opens the tables of a directory. Without a list of tables, the crate begins anew, and it deletes all files that
    /// its list lacks. So the caller must know that the directory is new or [complete](super::table_files).
    pub(crate) fn open(dir: &Path, cache_size_bytes: u64) -> Result<Self, StoreError> {
        remove_left_over(dir).map_err(|error| tables_error(error.into()))?;
        let cache = Arc::new(Cache::with_capacity_bytes(cache_size_bytes));
        let control = Arc::new(MergeControl::new(dir.join(FILES_DIR)));
        let owners = Owners::default();
        // The crate counts its changes too, but nobody uses these numbers.
        let config = |pins_filters: bool| {
            Config::new(dir, SequenceNumberCounter::default(), SequenceNumberCounter::default())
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
                .filter_block_pinning_policy(PinningPolicy::new([pins_filters, false]))
                .index_block_pinning_policy(PinningPolicy::all(false))
                .filter_policy(FilterPolicy::new(
                    [NEW_FILTER_BITS_PER_ROW, FILTER_BITS_PER_ROW]
                        .map(|bits| FilterPolicyEntry::Bloom(BloomConstructionPolicy::BitsPerKey(bits))),
                ))
                .with_compaction_filter_factory(Some(Arc::new(MergeFilters(control.clone(), owners.clone()))))
        };
        let tree = match config(true).open() {
            // The crate reads a pinned filter at once. Look-ups can do without a damaged one.
            Err(error) if is_damage(&error) => config(false).open(),
            opened => opened,
        };
        let tree = tree.map_err(tables_error)?;
        let last_written = Mutex::new(tree.get_highest_persisted_seqno().unwrap_or_default());
        Verified::write(dir, tree.current_version().iter_tables());
        Ok(Self {
            tree: Mutex::new(tree),
            owners,
            dir: dir.to_owned(),
            cache,
            last_written,
            unfinished: Mutex::default(),
            garbage: Arc::default(),
            control,
            damaged: Arc::default(),
            flushed_bytes: AtomicU64::new(0),
            merged_bytes: AtomicU64::new(0),
            sizing: Sizing::default(),
        })
    }

    pub(crate) fn tree(&self) -> AnyTree {
        self.tree.lock().clone()
    }

    /// Sets the block size of later merges. The crate has no call for this, and its configuration can be changed only
    /// while nobody else uses the tree. Otherwise the size stays until the next call.
    pub(super) fn set_block_size(&self, size_bytes: u32) {
        let policy = BlockSizePolicy::new([BLOCK_SIZE_BYTES, size_bytes]);
        if self.tree().tree_config().data_block_size_policy.last() == policy.last() {
            return;
        }
        let _no_flush = self.last_written.lock();
        if let AnyTree::Standard(tree) = &mut *self.tree.lock()
            && let Some(config) = Arc::get_mut(&mut tree.0).and_then(|inner| Arc::get_mut(&mut inner.config))
        {
            config.data_block_size_policy = policy;
        }
    }

    pub(crate) fn space(&self) -> &DiskSpace {
        &self.control.space
    }

    /// The current tables. If they are changing, this may wait for the disk.
    pub(crate) fn current(&self) -> TableSet {
        let version = self.tree().current_version();
        let mut runs = Vec::new();
        for (level, of_level) in version.iter_levels().enumerate() {
            runs.extend(of_level.iter().map(|run| Run { level, tables: run.iter().cloned().collect() }));
        }
        let set = TableSet { runs, damaged: self.damaged.clone() };
        self.control.note_new_runs(set.new_runs());
        set
    }

    /// Writes rows in the order of their keys. Each key may appear only once. A row without a value is deleted. All
    /// rows are durable when this returns. After a crash, either all of them exist or none. Readers see them through
    /// the next call of [`current`](Self::current).
    ///
    /// # Errors
    /// When the rows may not be durable. If the disk is full, nothing has changed. After any other error, nothing more
    /// may be written to these tables.
    pub(crate) fn flush(&self, rows: impl Iterator<Item = (Bytes, Option<Bytes>)>) -> Result<(), StoreError> {
        self.flush_paced(&mut { rows }, &|| 0.0)
    }

    /// Flushes at the pace that `slack` [allows](crate::store::pacing).
    pub(super) fn flush_paced(
        &self,
        rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>,
        slack: &dyn Fn() -> f64,
    ) -> Result<(), StoreError> {
        let mut last_written = self.last_written.lock();
        if self.tree().l0_run_count() >= LEVEL_RUNS_MAX {
            return Err(StoreError::failed("too many tables are waiting for compaction"));
        }
        *last_written += 1;
        let number = *last_written;
        let mut writeback = Writeback::new(&self.control.syncs);
        let mut pacer = Pacer::begin();
        let written = self.write_files(|| {
            let versions = rows.map(|(key, value)| {
                let bytes = key.len() + value.as_ref().map_or(0, Bytes::len);
                writeback.note(bytes, slack)?;
                pacer.note(bytes, slack);
                Ok(match value {
                    Some(value) => InternalValue::from_components(key, value, number, ValueType::Value),
                    None => InternalValue::new_tombstone(key, number),
                })
            });
            let Some((tables, _)) = self.tree().flush_to_tables(versions)? else { return Ok(0) };
            writeback.check()?;
            self.tree().register_tables(&tables, None, None, &[], ALL_OLD_VERSIONS)?;
            Ok(tables.iter().map(|table| table.metadata.file_size).sum())
        })?;
        self.flushed_bytes.fetch_add(written.map_err(tables_error)?, Ordering::Relaxed);
        Ok(())
    }

    /// Fills new tables with rows, which come in the order of their keys. Unlike a flush, this compresses them.
    ///
    /// # Errors
    /// When a row is one, or when the rows may not be durable.
    pub(crate) fn load(
        &self,
        rows: impl Iterator<Item = Result<(Bytes, Bytes), StoreError>>,
    ) -> Result<(), StoreError> {
        let mut last_written = self.last_written.lock();
        let tree = self.tree();
        let mut ingestion = tree.ingestion().map_err(tables_error)?;
        for row in rows {
            let (key, value) = row?;
            ingestion.write(key, value).map_err(tables_error)?;
        }
        ingestion.finish().map_err(tables_error)?;
        *last_written = self.tree().get_highest_persisted_seqno().unwrap_or_default();
        Ok(())
    }

    /// The number of the next table that is written.
    pub(crate) fn next_id(&self) -> u64 {
        self.tree().next_table_id()
    }

    /// Goes on with numbers far beyond `used`, and beyond those in the list. The crate goes on after the highest number
    /// in the list, but a checkpoint may have a table with a higher one that a compaction or a crash has dropped.
    pub(crate) fn skip_ids(&self, used: u64) {
        if let AnyTree::Standard(tree) = self.tree() {
            tree.table_id_counter.set(self.next_id().max(used) + SKIPPED_IDS);
        }
    }

    /// Runs a flush or a compaction, and removes the files that it leaves if it fails.
    ///
    /// # Errors
    /// The outer one, if the list on disk may not be the one in memory. Nothing may change the tables after that.
    pub(super) fn write_files<T>(
        &self,
        write: impl FnOnce() -> lsm_tree::Result<T>,
    ) -> Result<lsm_tree::Result<T>, StoreError> {
        let lock = || self.unfinished.lock();
        let mut unfinished = lock();
        let (before, first_id) = (self.tree().current_version(), self.next_id());
        unfinished.begin(first_id, before.iter_tables().map(Table::id));
        // A version keeps the files of its tables.
        let version_before = before.id();
        drop((unfinished, before));
        let written = write();
        if let Err(error) = &written
            && !self.is_list_on_disk()
        {
            return Err(StoreError::failed(format!("cannot write the list of tables: {error}")));
        }
        let mut unfinished = lock();
        let version = self.tree().current_version();
        for id in unfinished.end(first_id, self.next_id(), version.iter_tables().map(Table::id)) {
            // Not every number has a file. One that stays is removed at the next start.
            let _ = std::fs::remove_file(self.dir.join(FILES_DIR).join(id.to_string()));
        }
        if version.id() != version_before {
            Verified::write(&self.dir, version.iter_tables());
        }
        Ok(written)
    }

    fn is_list_on_disk(&self) -> bool {
        loop {
            let version = self.tree().current_version().id();
            let is_on_disk = TableList::read(&self.dir).is_ok_and(|list| list.version == version);
            // The other thread may have changed the list meanwhile.
            if is_on_disk || self.tree().current_version().id() == version {
                return is_on_disk;
            }
        }
    }

    /// Drops the tables of an old set, and [deletes](super::deletion) the files of those that were merged.
    pub(crate) fn let_go(&self, set: TableSet) {
        let ids = |set: &TableSet| set.runs.iter().flat_map(|run| &run.tables).map(Table::id).collect::<HashSet<_>>();
        let (current, mut pacer) = (ids(&self.current()), Pacer::begin());
        for table in set.runs.into_iter().flat_map(|run| run.tables).filter(|table| !current.contains(&table.id())) {
            let path = table.path.clone();
            deletion::in_pieces(&path, || drop(table), || pacer.rest_thread(self.control.slack()));
        }
    }

    /// Notes that there are no clients to give way to.
    pub(crate) fn hurry(&self) {
        self.control.hurry();
    }

    /// Lets merges drop the idempotency keys that have expired.
    pub(crate) fn keep_keys_for(&self, retention: std::time::Duration) {
        *self.control.key_retention.lock() = Some(retention);
    }

    pub(crate) fn is_hurried(&self) -> bool {
        self.control.is_hurried()
    }

    /// Makes all current and future merges stop early.
    pub(crate) fn stop_merging(&self) {
        self.control.stop();
    }

    /// Whether merges stop early, because the store closes.
    pub(crate) fn is_stopping(&self) -> bool {
        self.control.is_stopping()
    }

    pub(crate) fn counts(&self, set: &TableSet) -> TableCounts {
        let metrics = self.tree().metrics().clone();
        let tables = || set.tables();
        TableCounts {
            read_bytes: metrics.block_io(),
            blocks_read: metrics.block_load_io_count() as u64,
            blocks_cached: metrics.block_load_cached_count() as u64,
            flushed_bytes: self.flushed_bytes.load(Ordering::Relaxed),
            merged_bytes: self.merged_bytes.load(Ordering::Relaxed),
            disk_bytes: set.size_bytes(),
            tables: tables().count() as u64,
            new_runs: set.new_runs() as u64,
            cache_bytes: self.cache.size(),
            pinned_bytes: tables()
                .map(|table| table.pinned_block_index_size() + table.pinned_filter_size())
                .sum::<usize>() as u64,
        }
    }
}

/// The level of each run, and the numbers of its tables.
#[cfg(test)]
pub(crate) type Layout = Vec<(usize, Vec<u64>)>;

#[cfg(test)]
impl Tables {
    pub(crate) fn layout(&self) -> Layout {
        self.current().runs.iter().map(|run| (run.level, run.tables.iter().map(|table| table.id()).collect())).collect()
    }

    /// A row as the crate's documented look-up finds it.
    pub(crate) fn get_by_crate(&self, key: &[u8]) -> Option<Bytes> {
        self.tree().get(key, u64::MAX).unwrap().map(|row| self.current().whole(row.into()).unwrap())
    }

    /// All rows as the crate's documented scan finds them.
    pub(crate) fn rows_by_crate(&self) -> Vec<(Bytes, Bytes)> {
        let rows = self.tree().iter(u64::MAX, None).map(|row| lsm_tree::Guard::into_inner(row).unwrap());
        let (rows, set) = (rows.filter(|(key, _)| !super::pieces::is_piece(key)), self.current());
        rows.map(|(key, row)| (key.into(), set.whole(row.into()).unwrap())).collect()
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ops::Bound;

    use super::super::merges::NEW_RUNS_MERGED;
    use super::super::view::Range;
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
        let mut rows = set.range(&Range::all(), |_| true);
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
            let mut rows = set.range(&Range { start: bound(start), end: bound(end) }, |_| true);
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
        let mut begun = set.range(&Range::all(), |_| true);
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
        let rows: u64 = tables.tree().current_version().iter_tables().map(|table| table.metadata.item_count).sum();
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
