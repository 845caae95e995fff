//! The tree has all rows of a data directory. The latest ones are in memtables, and the rest is in tables on disk.
//!
//! All reads and writes of rows go through the tree, which counts them. There is one writer at a time, and it holds the
//! lock of the [commits](super::commit).

mod backward;
pub(crate) mod batch;
pub(crate) mod blocks;
pub(crate) mod bulk;
pub(crate) mod changes;
pub(crate) mod counts;
mod cursors;
mod damage;
mod deletion;
pub(crate) mod empty_ranges;
pub(crate) mod extents;
pub(crate) mod file_fault;
pub(crate) mod garbage;
pub(crate) mod ingest;
mod kept_rows;
mod large_rows;
pub(crate) mod layers;
pub(crate) mod links;
pub(crate) mod memtable;
pub(crate) mod merge_control;
pub(crate) mod merges;
pub(crate) mod outdated;
pub(crate) mod pieces;
mod recent;
mod resting;
pub(crate) mod salvage;
pub(crate) mod shadowed;
pub(crate) mod sizing;
pub(crate) mod table_files;
pub(crate) mod table_list;
pub(crate) mod table_set;
pub(crate) mod tables;
pub(crate) mod transient;
mod unfinished;
mod verified;
pub(crate) mod view;
pub(crate) mod waste;
mod writeback;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use std::{iter, mem, thread};

use bytes::Bytes;
use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, MutexGuard, RwLock};

use self::changes::Changes;
use self::counts::{Counters, RowCounts};
use self::empty_ranges::EmptyRanges;
use self::garbage::{DELETE_MARK_BYTES, Garbage, deleted_sizes};
use self::layers::{Layers, TreeView, write_rows};
use self::memtable::{Memtable, SequenceNumber};
use self::table_set::TableSet;
use self::tables::{TableCounts, Tables};
use crate::support::file_lock::FileLock;
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;

/// The tree. Clones share it.
#[derive(Clone)]
pub(crate) struct Tree(Arc<Inner>);

struct Inner {
    tables: Tables,
    /// Memory for memtables that were flushed and still serve look-ups, in bytes.
    recent_size_bytes_max: usize,
    counters: Arc<Counters>,
    garbage: Arc<Garbage>,
    empty_ranges: Arc<EmptyRanges>,
    /// The rows. Every request writes to the memory of this field and of the next one, so they have cache lines of
    /// their own.
    layers: CachePadded<RwLock<Generations>>,
    /// The last change that readers see.
    visible: CachePadded<AtomicU64>,
    /// The memory of the memtable that is being flushed, in bytes.
    frozen_bytes: AtomicUsize,
    /// This lock is held from a read of the current tables until readers see them. That may take as long as a disk
    /// access.
    publishing: Mutex<()>,
    /// Tables and memtables that were replaced and may still have readers.
    replaced: Mutex<Replaced>,
    /// The memory of these memtables, in bytes.
    held_bytes: AtomicUsize,
    /// The layout of the tables after each change.
    #[cfg(test)]
    layouts: Mutex<Vec<tables::Layout>>,
    // The tree holds the lock of the directory, because a scan may outlive the store and still needs the tables.
    _lock: FileLock,
}

/// Tables and memtables that were replaced and may still have readers.
#[derive(Default)]
struct Replaced {
    /// The last owner of a table deletes its file, which takes some time. This must never be a reader. So each set of
    /// tables stays here until it has no other owner.
    tables: Vec<Arc<TableSet>>,
    /// Memtables that were flushed. To free one takes long too, and a writer would do it under the lock of the commits.
    memtables: Vec<Arc<Memtable>>,
}

/// The current layers, and earlier ones that still have readers. Every reader holds its layers. So the oldest ones here
/// show the earliest moment that anybody can still read.
struct Generations {
    current: Arc<Layers>,
    /// Each has the last sequence number that its readers can see.
    earlier: Vec<(Arc<Layers>, SequenceNumber)>,
}

// A memtable can be freed when no request reads it any more. The flusher checks this at the given interval, but not
// more often than the given number of times.
const LOOK_AT_GONE_INTERVAL: Duration = Duration::from_millis(1);
const LOOKS_AT_GONE_MAX: usize = 20;

/// The number of writes between two generations of layers.
const WRITES_PER_GENERATION: u64 = 64;

impl Tree {
    /// A tree over the given tables. `lock` is the lock of the data directory.
    pub(crate) fn new(tables: Tables, recent_size_bytes_max: usize, lock: impl Into<FileLock>) -> Self {
        let layers = Layers { garbage: tables.garbage.clone(), ..Layers::over(Arc::new(tables.current())) };
        Self(Arc::new(Inner {
            tables,
            recent_size_bytes_max,
            counters: layers.counters.clone(),
            garbage: layers.garbage.clone(),
            empty_ranges: layers.empty_ranges.clone(),
            layers: CachePadded::new(RwLock::new(Generations { current: Arc::new(layers), earlier: Vec::new() })),
            visible: CachePadded::default(),
            frozen_bytes: AtomicUsize::new(0),
            publishing: Mutex::default(),
            replaced: Mutex::default(),
            held_bytes: AtomicUsize::new(0),
            #[cfg(test)]
            layouts: Mutex::default(),
            _lock: lock.into(),
        }))
    }

    pub(crate) fn tables(&self) -> &Tables {
        &self.0.tables
    }

    fn layers(&self) -> Arc<Layers> {
        self.0.layers.read().current.clone()
    }

    /// The rows in memory and the tables of one moment.
    pub(crate) fn unflushed_and_stored(&self) -> (Vec<Arc<Memtable>>, Arc<TableSet>) {
        let layers = self.layers();
        (layers.unflushed().cloned().collect(), layers.stored.clone())
    }

    /// Begins a generation of layers, and frees earlier ones that nobody reads. Returns the earliest sequence number
    /// that anybody reads now or later.
    fn begin_generation(&self, change: impl FnOnce(&mut Layers)) -> SequenceNumber {
        let mut generations = self.0.layers.write();
        let mut next = Layers { since: self.last_sequence(), ..Layers::clone(&generations.current) };
        change(&mut next);
        let since = next.since;
        let before = mem::replace(&mut generations.current, Arc::new(next));
        generations.earlier.push((before, since));
        // Only readers of an earlier generation can still pass it on.
        let unread: Vec<_> = generations.earlier.extract_if(.., |(layers, _)| Arc::strong_count(layers) == 1).collect();
        let oldest = generations.earlier.first().map_or(since, |(layers, _)| layers.since);
        // This may free much memory, which takes time. So it happens without the lock.
        drop(generations);
        drop(unread);
        oldest
    }

    /// The current rows.
    pub(crate) fn view(&self) -> TreeView {
        // The lock ensures that the sequence number belongs to this generation.
        let generations = self.0.layers.read();
        TreeView::new(generations.current.clone(), self.last_sequence())
    }

    /// The earlier sequence numbers at which readers may still be reading.
    fn open_snapshots(&self) -> Vec<RangeInclusive<SequenceNumber>> {
        self.begin_generation(|_| {});
        let generations = self.0.layers.read();
        generations.earlier.iter().map(|(layers, until)| layers.since..=*until).collect()
    }

    /// The [index memory](blocks::pinned_bytes) that flushing the memtables will add.
    pub(crate) fn unflushed_pinned_bytes(&self) -> usize {
        self.layers().unflushed().map(|memtable| memtable.pinned_bytes()).sum()
    }

    /// The current rows of the tables alone. Even if a reader uses this view for long, it needs no memory for old rows.
    /// On disk it holds at most the current space of the tables.
    pub(crate) fn view_of_tables(&self) -> TreeView {
        let layers = Layers {
            counters: self.0.counters.clone(),
            outdated: self.layers().outdated.clone(),
            ..Layers::over(self.stored())
        };
        TreeView::new(Arc::new(layers), SequenceNumber::default())
    }

    /// The current rows for a long reader, when they cannot be flushed. It holds the unflushed memtables until it ends, and so it
    /// takes the place of the recent ones. `None` if an earlier reader holds more than their share already.
    pub(crate) fn view_of_unflushed(&self) -> Option<TreeView> {
        let mut gone = Vec::new();
        self.begin_generation(|layers| gone = mem::take(&mut layers.recent).iter().cloned().collect());
        self.retire(gone);
        self.let_memtables_go();
        (self.0.held_bytes.load(Ordering::Relaxed) <= self.0.recent_size_bytes_max).then(|| self.view())
    }

    /// Makes all reads of a row fail with an error, for as long as the tree is open.
    pub(crate) fn mark_outdated(&self, row: Bytes, damage: StoreError) {
        if self.layers().outdated.check(&row).is_ok() {
            self.begin_generation(|layers| Arc::make_mut(&mut layers.outdated).insert(row.clone(), damage));
            // A scan must not jump over the error.
            self.0.empty_ranges.note_put(row, self.last_sequence());
        }
    }

    /// The tables that readers see.
    pub(crate) fn stored(&self) -> Arc<TableSet> {
        self.layers().stored.clone()
    }

    pub(crate) fn garbage(&self) -> &Garbage {
        &self.0.garbage
    }

    /// What a merge of all tables would gain, in bytes.
    pub(crate) fn garbage_bytes(&self) -> u64 {
        self.0.garbage.bytes() + self.stored().delete_marks() * DELETE_MARK_BYTES
    }

    /// What a flush would add to that. This looks up each deleted row of the memtable.
    pub(crate) fn unflushed_garbage_bytes(&self) -> u64 {
        let sizes = deleted_sizes(&self.active(), &self.stored(), || 1.0);
        sizes.into_iter().flatten().map(|bytes| bytes + DELETE_MARK_BYTES).sum()
    }

    pub(crate) fn counts(&self) -> RowCounts {
        self.0.counters.get()
    }

    pub(crate) fn table_counts(&self) -> TableCounts {
        self.0.tables.counts(&self.layers().stored)
    }

    /// The memory of flushed memtables that still serve look-ups, or that readers hold, in bytes.
    pub(crate) fn recent_bytes(&self) -> usize {
        self.layers().recent.size_bytes() + self.0.held_bytes.load(Ordering::Relaxed)
    }

    /// The number of runs of new tables.
    pub(crate) fn new_runs(&self) -> usize {
        self.layers().stored.new_runs()
    }

    /// The memtable for new rows. The writer keeps it, to avoid this call for each write.
    pub(crate) fn active(&self) -> Arc<Memtable> {
        self.layers().active.clone()
    }

    /// Writes rows to the active memtable. Readers see all of them at once, as of the returned sequence number. They
    /// become durable with the write at `position`. Positions must never decrease.
    pub(crate) fn write(
        &self,
        active: &Memtable,
        changes: impl Into<Changes>,
        position: LogPosition,
    ) -> SequenceNumber {
        self.write_all(active, iter::once(changes.into()), position)
    }

    /// The same for several sets of rows. A row that is in a bulk must not be in another set.
    #[inline(always)]
    pub(crate) fn write_all(
        &self,
        active: &Memtable,
        changes: impl Iterator<Item = Changes>,
        position: LogPosition,
    ) -> SequenceNumber {
        let sequence = SequenceNumber(self.0.visible.load(Ordering::Relaxed) + 1);
        let mut has_replaced_bulks = false;
        for changes in changes {
            has_replaced_bulks |= !changes.replaced.is_empty();
            write_rows(active, &self.0.counters, &self.0.empty_ranges, changes, sequence, position);
        }
        self.0.visible.store(sequence.0, Ordering::Release);
        if sequence.0.is_multiple_of(WRITES_PER_GENERATION) || has_replaced_bulks {
            let oldest = self.begin_generation(|_| {});
            active.let_go(oldest);
        }
        sequence
    }

    /// The last change that readers see.
    pub(crate) fn last_sequence(&self) -> SequenceNumber {
        SequenceNumber(self.0.visible.load(Ordering::Acquire))
    }

    /// The current memory of the memtables.
    pub(crate) fn memory_use(&self, active: &Memtable) -> MemoryUse {
        MemoryUse {
            active_bytes: active.expanded_bytes(),
            active_bulks: active.bulk_count(),
            frozen_bytes: self.0.frozen_bytes.load(Ordering::Relaxed),
        }
    }

    /// Replaces the active memtable with a new one. Returns the old one, which must be flushed before the next call.
    pub(crate) fn freeze(&self, active: &mut Arc<Memtable>) -> Arc<Memtable> {
        let frozen = mem::take(active);
        self.0.frozen_bytes.store(frozen.expanded_bytes(), Ordering::Relaxed);
        self.begin_generation(|layers| {
            layers.frozen = Some(frozen.clone());
            layers.active = active.clone();
        });
        frozen
    }

    /// Writes a frozen memtable and the store's metadata to the tables. All of this is durable when this returns.
    /// `metadata` gets the bytes of [garbage](Garbage). `slack` [paces](crate::store::pacing) the flush.
    pub(crate) fn flush(
        &self,
        frozen: &Arc<Memtable>,
        metadata: impl FnOnce(u64) -> BTreeMap<Bytes, Bytes>,
        slack: impl Fn() -> f64,
    ) -> Result<(), StoreError> {
        let deleted = deleted_sizes(frozen, &self.stored(), &slack);
        let deleted_bytes = deleted.iter().flatten().sum();
        let metadata = metadata(self.0.garbage.bytes() + deleted_bytes);
        // If a row is deleted, the tables need a mark for it only if they have the row.
        let mut deleted = deleted.into_iter();
        let rows = frozen.last_versions().filter(|(_, value)| value.is_some() || deleted.next() != Some(None));
        #[expect(clippy::expect_used, reason = "metadata is never large, and a frozen memtable does not change")]
        let read_again = |key: &[u8]| {
            frozen.get(key, SequenceNumber(u64::MAX)).and_then(|row| row.value).expect("the row was just read")
        };
        self.0.tables.flush_paced(&mut pieces::split(merged(rows, metadata), read_again)?, &slack)?;
        self.0.garbage.add(deleted_bytes);
        let index_bytes = self.stored().pinned_index_bytes() as usize;
        let mut gone = Vec::new();
        self.publish(|layers| {
            layers.frozen = None;
            // The table indexes, and the memtables that readers still hold, take their memory from the recent memtables.
            let taken_bytes = self.0.held_bytes.load(Ordering::Relaxed) + index_bytes;
            let (recent, oldest) = layers.recent.with(frozen, self.0.recent_size_bytes_max.saturating_sub(taken_bytes));
            layers.recent = Arc::new(recent);
            gone = oldest;
        });
        self.0.frozen_bytes.store(0, Ordering::Relaxed);
        self.retire(gone);
        Ok(())
    }

    /// Takes memtables that the current layers no longer have from the resting scans, and keeps them until they can be freed.
    fn retire(&self, gone: Vec<Arc<Memtable>>) {
        for memtable in gone {
            let layers = self.layers();
            // With this lock, nobody else detaches a scan whose versions are being copied.
            let mut replaced = self.replaced();
            layers.detach_scans_from(&memtable);
            replaced.memtables.push(memtable);
        }
    }

    /// Whether readers held replaced memtables at the last look.
    pub(crate) fn has_held_memtables(&self) -> bool {
        self.0.held_bytes.load(Ordering::Relaxed) > 0
    }

    /// Frees the memtables that flushes have replaced, once no request reads them. Whoever has flushed calls this when it
    /// has dropped its own. A scan may need one for longer.
    pub(crate) fn let_memtables_go(&self) {
        for _ in 0..LOOKS_AT_GONE_MAX {
            if !self.free_unread_memtables() {
                return;
            }
            thread::sleep(LOOK_AT_GONE_INTERVAL);
        }
    }

    /// Returns whether readers still hold any.
    pub(crate) fn free_unread_memtables(&self) -> bool {
        // This frees generations without readers first, because they may hold tables and memtables.
        self.begin_generation(|_| {});
        let mut replaced = self.replaced();
        let gone: Vec<_> = replaced.memtables.extract_if(.., |memtable| Arc::strong_count(memtable) == 1).collect();
        let held_bytes = replaced.memtables.iter().map(|memtable| memtable.size_bytes()).sum();
        self.0.held_bytes.store(held_bytes, Ordering::Relaxed);
        let is_held = !replaced.memtables.is_empty();
        drop(replaced);
        drop(gone);
        is_held
    }

    fn replaced(&self) -> MutexGuard<'_, Replaced> {
        self.0.replaced.lock()
    }

    /// Makes the current tables visible for readers.
    pub(crate) fn show_tables(&self) {
        self.publish(|_| {});
    }

    /// Makes the current tables visible for readers, and changes other layers in the same step.
    fn publish(&self, change: impl FnOnce(&mut Layers)) {
        let _publishing = self.0.publishing.lock();
        let stored = Arc::new(self.0.tables.current());
        #[cfg(test)]
        self.0.layouts.lock().push(self.0.tables.layout());
        let mut before = None;
        self.begin_generation(|layers| {
            before = Some(mem::replace(&mut layers.stored, stored));
            change(layers);
        });
        self.replaced().tables.extend(before);
    }

    #[cfg(test)]
    pub(crate) fn empty_ranges(&self) -> &EmptyRanges {
        &self.0.empty_ranges
    }

    /// The layouts that the tables have had since the last call.
    #[cfg(test)]
    pub(crate) fn take_layouts(&self) -> Vec<tables::Layout> {
        mem::take(&mut self.0.layouts.lock())
    }

    /// Frees everything that readers no longer need, and deletes the files of merged tables. Returns whether readers
    /// still hold something.
    pub(crate) fn let_go(&self) -> bool {
        let holds_memtables = self.free_unread_memtables();
        let mut replaced = self.replaced();
        let gone: Vec<_> = replaced.tables.extract_if(.., |tables| Arc::strong_count(tables) == 1).collect();
        let more = !replaced.tables.is_empty() || holds_memtables;
        drop(replaced);
        gone.into_iter().filter_map(Arc::into_inner).for_each(|tables| self.0.tables.let_go(tables));
        more
    }

    /// Writes rows directly to the tables. They are durable when this returns. No scan may be running.
    ///
    /// # Errors
    /// When they may not be durable.
    pub(crate) fn put_in_tables(&self, rows: BTreeMap<Bytes, Bytes>) -> Result<(), StoreError> {
        rows.keys().for_each(|key| self.0.empty_ranges.note_put(key.clone(), self.last_sequence()));
        self.0.tables.flush(rows.into_iter().map(|(key, value)| (key, Some(value))))?;
        self.show_tables();
        Ok(())
    }
}

/// Writers wait when the active memtable has this many bulks, because a look-up searches each of them.
const ACTIVE_BULKS_MAX: usize = 64;

/// The memory of the memtables.
pub(crate) struct MemoryUse {
    /// The size of the active memtable, in bytes. Sizes are approximate, and count shared bytes for each row.
    pub(crate) active_bytes: usize,
    /// The number of its bulks.
    pub(crate) active_bulks: usize,
    /// The size of the memtable that is being flushed, in bytes.
    pub(crate) frozen_bytes: usize,
}

impl MemoryUse {
    /// The sum of all sizes.
    pub(crate) fn size_bytes(&self) -> usize {
        self.active_bytes + self.frozen_bytes
    }

    /// Whether writers must wait because of the number of bulks.
    pub(crate) fn has_many_bulks(&self) -> bool {
        self.active_bulks >= ACTIVE_BULKS_MAX
    }
}

/// Rows in order, together with the metadata.
fn merged(
    rows: impl Iterator<Item = (Bytes, Option<Bytes>)>,
    mut metadata: BTreeMap<Bytes, Bytes>,
) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
    let mut rows = rows.peekable();
    iter::from_fn(move || {
        let is_due = match (metadata.first_key_value(), rows.peek()) {
            (Some((key, _)), Some((next, _))) => key < next,
            (_, next) => next.is_none(),
        };
        if is_due { metadata.pop_first().map(|(key, value)| (key, Some(value))) } else { rows.next() }
    })
}

#[cfg(test)]
mod tests {
    use super::changes::ChangedRows;
    use super::view::View;
    use super::*;

    #[test]
    fn an_old_table_is_searched_although_it_shares_a_run_with_that_of_a_recent_memtable() {
        let dir = tempfile::tempdir().unwrap();
        let tree = Tree::new(Tables::open(dir.path(), 1).unwrap(), usize::MAX, tempfile::tempfile().unwrap());
        tree.put_in_tables([("z".into(), "old".into())].into()).unwrap();
        let mut active = tree.active();
        tree.write(&active, ChangedRows::from([("a".into(), Some("new".into()))]), LogPosition(1));
        tree.flush(&tree.freeze(&mut active), |_| BTreeMap::new(), || 0.0).unwrap();
        assert_eq!(tree.new_runs(), 1);
        assert_eq!(tree.view().get(b"z").unwrap().unwrap(), "old");
    }

    #[test]
    fn a_long_reader_of_unflushed_rows_holds_no_recent_ones_and_admits_no_later_one() {
        let dir = tempfile::tempdir().unwrap();
        let tree = Tree::new(Tables::open(dir.path(), 1).unwrap(), 10_000, tempfile::tempfile().unwrap());
        let mut active = tree.active();
        let write = |active: &Memtable, key: &'static str, size_bytes| {
            tree.write(active, ChangedRows::from([(key.into(), Some(vec![0; size_bytes].into()))]), LogPosition(1))
        };
        write(&active, "recent", 5000);
        tree.flush(&tree.freeze(&mut active), |_| BTreeMap::new(), || 0.0).unwrap();
        write(&active, "unflushed", 20_000);
        let view = tree.view_of_unflushed().unwrap();
        assert!(tree.recent_bytes() == 0 && view.get(b"recent").unwrap().is_some());
        assert!(tree.view_of_unflushed().is_some());
        tree.flush(&tree.freeze(&mut active), |_| BTreeMap::new(), || 0.0).unwrap();
        assert!(tree.view_of_unflushed().is_none());
        drop(view);
        assert!(tree.view_of_unflushed().is_some());
    }
}
