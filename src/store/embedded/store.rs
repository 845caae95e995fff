//! The embedded store: its implementation of the traits that the engine uses.

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::SystemTime;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinError;

use super::commit::Commits;
use super::disk_space::POLL_INTERVAL;
use super::log::Log;
use super::log_entry::LogEntry;
use super::memory::MemoryShares;
use super::objects::read::{Fitting, Found};
use super::objects::{ages, index, listing, read};
use super::snapshot::EmbeddedSnapshot;
use super::tree::Tree;
use super::tree::counts::RowCounts;
use super::tree::layers::TreeView;
use super::tree::tables::TableCounts;
use super::tree::view::{Range, View};
use super::{identity, maps, metadata, unsecured};
use crate::domain::atomix::{Change, KeyPage, MapEntry, MapKey, PageLimits, Partition};
use crate::domain::cell::CellKey;
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Time};
use crate::domain::expiry::{Expiry, Lifetime};
use crate::domain::index::{IndexRange, Order, Posting};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::selection::{LiveCells, Selection};
use crate::store::change_log::ChangeLog;
use crate::store::expiry_queue::ExpiryQueue;
use crate::store::maps::{MapDelta, MapStore, PartitionState, Tombstone};
use crate::store::used_keys::{KeyCount, UsedKeys};
use crate::store::write_budget::WriteBudget;
use crate::store::{
    CellRange, Control, DatedPosting, Demand, Fence, FieldIndexes, Grant, Mode, ObjectState, Objects, OpenObject,
    RecordStore, Records, Resolve, SECURITY_RECORD, Seen, Snapshot, Store, StoreFuture, values_bytes,
};
use crate::support::disk_reads;
use crate::support::receipt::watermark::LogPosition;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::health::Outage;
use crate::support::telemetry::measure::{DurableCounts, Measure};
use crate::support::telemetry::metrics;
use crate::support::telemetry::tally::{self, Task};
use crate::support::telemetry::task::{ThreadPool, spawn_blocking};
use crate::support::telemetry::work::{self, Work};
use crate::support::wall_clock;

/// A grant goes this far beyond the needed time, in microseconds. With relaxed durability, the clock continues after
/// the last grant when the server has crashed. So it may be ahead of the wall clock by this much.
pub(super) const GRANTED_US: u64 = 10_000_000;
/// So many writes and expiry checks at a time may load plain values of more than so many bytes. They do not ask the
/// budget for answers, since that would make them wait for readers.
pub(super) const LARGE_REPLACEMENTS_MAX: usize = 2;
const LARGE_REPLACED_BYTES: usize = 1024 * 1024;
/// So few index entries take less time to read than to hand to another thread.
const SHORT_SCAN_ROWS_MAX: usize = 128;
const HELD: &str = "the disk is full again. A backup or export that was running the last time the disk filled up is \
    still holding memory: let that backup or export finish, or cancel it";

pub struct EmbeddedStore {
    pub(super) dir: PathBuf,
    /// The identity of the directory, which is also its first [actor](super::actors).
    pub(super) actor: ActorId,
    /// After the next start, all times are later than those of this grant.
    pub(super) grant: Mutex<Grant>,
    /// The version of the records. It is locked while a record changes.
    pub(super) records_version: Mutex<u64>,
    pub(super) commits: Arc<Commits>,
    /// The number of writes that the replay has left out.
    pub(super) writes_left_out: u64,
    pub(super) threads: Mutex<Option<Threads>>,
    /// The threads that may wait for the disk during a read.
    pub(super) readers: ThreadPool,
    pub(super) shares: MemoryShares,
    pub(super) large_replacements: Semaphore,
    pub(super) used_keys: KeyCount,
    /// The row after which the keys from before `opened_at` are still missing in that count.
    pub(super) uncounted_keys: Mutex<Option<Bytes>>,
    pub(super) opened_at: Time,
    pub(super) fence: Arc<Fence>,
}

/// The threads of the store.
pub(super) struct Threads {
    pub(super) committer: JoinHandle<Option<Option<Log>>>,
    /// Returns whether the tables have everything in the end.
    pub(super) flusher: JoinHandle<Option<bool>>,
    pub(super) merger: JoinHandle<Option<()>>,
}

impl EmbeddedStore {
    pub(super) fn tree(&self) -> &Tree {
        &self.commits.tree
    }

    /// Makes a write, and notes it in the receipt.
    fn write(&self, entry: LogEntry, receipt: &mut Receipt) -> Result<(), StoreError> {
        receipt.note(&self.commits.watermarks, work::in_store(|| self.commits.write(entry))?);
        Ok(())
    }

    /// Reads rows on this thread. Returns the result and the view from which it was read, unless it needs the disk.
    fn read_here<T>(&self, read: impl FnOnce(&TreeView) -> T) -> Option<(T, TreeView)> {
        work::in_store(|| {
            let view = self.tree().view();
            Some((disk_reads::from_cache(|| read(&view))?, view))
        })
    }

    /// Runs a read on one of the threads that may wait for the disk. If the future is dropped, a read that
    /// has begun still runs to its end. The future is boxed, because it would make that of every request much larger.
    ///
    /// # Errors
    /// When the read panics, or the program ends.
    fn read_from_disk<'a, T: Send + 'static>(
        &'a self,
        read: impl FnOnce(&TreeView) -> T + Send + 'static,
    ) -> StoreFuture<'a, (T, TreeView)> {
        Box::pin(ended(self.readers.run("a read", for_another(self.tree().clone(), read))))
    }

    /// Reads rows, and notes the latest write that it has seen, even if the read fails.
    pub(super) async fn read_with<T: Send + 'static>(
        &self,
        receipt: &mut Receipt,
        read: impl Fn(&TreeView) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (result, view) = match self.read_here(&read) {
            Some(done) => done,
            None => self.read_from_disk(read).await?,
        };
        receipt.note(&self.commits.watermarks, view.seen());
        result
    }

    /// Reads an object and its selected cells. Also returns the view from which they were read.
    async fn find(
        &self,
        name: &ObjectName,
        selections: &[Selection],
        room: usize,
        receipt: &mut Receipt,
    ) -> Result<(Found, Fitting<LiveCells>), StoreError> {
        let (found, view) = match self.read_here(|view| read::read(view, name, selections, room)) {
            Some(done) => done,
            None => {
                let (name, selections) = (name.clone(), selections.to_vec());
                self.read_from_disk(move |view| read::read(view, &name, &selections, room)).await?
            }
        };
        receipt.note(&self.commits.watermarks, view.seen());
        let (object, cells) = found?;
        Ok((Found { view, object }, cells))
    }

    /// Does the work of [`Objects::update`]. `write` commits the delta.
    pub(super) async fn read_and_write(
        &self,
        name: &ObjectName,
        selections: Vec<Selection>,
        receipt: &mut Receipt,
        resolve: Resolve<'_>,
        write: impl FnOnce(Found, Delta) -> Result<LogPosition, StoreError>,
    ) -> Result<(), StoreError> {
        let (mut found, mut cells) = self.find(name, &selections, LARGE_REPLACED_BYTES, receipt).await?;
        let mut _turn = None;
        if cells.is_err() {
            _turn = Box::pin(self.large_replacements.acquire()).await.ok();
            (found, cells) = Box::pin(self.find(name, &selections, usize::MAX, receipt)).await?;
        }
        // The selections may be very large.
        drop(selections);
        if let Some(delta) = cells.ok().and_then(resolve) {
            self.note_written(work::in_store(|| write(found, delta)), receipt)?;
        }
        Ok(())
    }

    /// Notes a write in the receipt. A refusal as a duplicate depends on another write, which must be durable too.
    #[inline]
    pub(super) fn note_written(
        &self,
        written: Result<LogPosition, StoreError>,
        receipt: &mut Receipt,
    ) -> Result<(), StoreError> {
        if let Err(StoreError::Duplicate(_)) = written {
            receipt.note(&self.commits.watermarks, self.commits.queue().position);
        }
        receipt.note(&self.commits.watermarks, written?);
        Ok(())
    }

    /// Scans rows, and notes the latest write that it has seen, even if the scan fails. A scan may take long, so it
    /// runs on a thread of its own.
    pub(super) fn scan<'a, T: Send + 'static>(
        &'a self,
        receipt: &'a mut Receipt,
        scan: impl FnOnce(&TreeView) -> Result<T, StoreError> + Send + 'static,
    ) -> StoreFuture<'a, T> {
        Box::pin(async move {
            let scan = |view: &TreeView| {
                let _scan = tally::begin_long(Task::Scan);
                scan(view)
            };
            let (result, view) = ended(spawn_blocking("a scan", for_another(self.tree().clone(), scan))).await?;
            receipt.note(&self.commits.watermarks, view.seen());
            result
        })
    }

    /// A snapshot that has all writes up to a position of the log, and no others, with a time at which the store had that state.
    /// The disk has them.
    ///
    /// # Errors
    /// When the store can neither flush nor make its last writes durable in the log.
    pub(crate) async fn snapshot_with_position(&self) -> Result<(Box<dyn Snapshot>, u64, SystemTime), StoreError> {
        let asked_at = wall_clock::system_time();
        if !self.try_flush_for_copy().await? {
            let (snapshot, position, time) = self.unflushed_snapshot().await?;
            self.synced(position).await?;
            return Ok((snapshot, position, time));
        }
        let (view, freezes) = {
            let queue = self.commits.queue();
            (self.tree().view_of_tables(), queue.flusher.freezes)
        };
        let snapshot = spawn_blocking("a snapshot", move || {
            let position = metadata::position_held(&view)?;
            let frozen = freezes.into_iter().flatten().find(|(frozen, _)| *frozen == position);
            let time = frozen.map_or(asked_at, |(_, time)| time.max(asked_at));
            Ok((Box::new(EmbeddedSnapshot::new(&view, None)) as Box<dyn Snapshot>, position.0, time))
        });
        snapshot.await.map_err(|_| StoreError::Closed)?
    }

    /// Flushes all previous writes. Returns false if the store cannot flush, for example because the disk is full.
    async fn try_flush_for_copy(&self) -> Result<bool, StoreError> {
        match self.commits.flush_for_copy().await {
            Ok(()) => Ok(true),
            Err(StoreError::ReadOnly { .. } | StoreError::Failed { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// A snapshot that includes the memtables, with its position and time. Its last writes may not be durable yet.
    async fn unflushed_snapshot(&self) -> Result<(Box<dyn Snapshot>, u64, SystemTime), StoreError> {
        let commits = self.commits.clone();
        let snapshot = spawn_blocking("a snapshot", move || {
            // This may wait for memory to be freed, so the view is taken again under the lock that fixes the position.
            commits.tree.view_of_unflushed().ok_or_else(|| StoreError::failed(HELD))?;
            let queue = commits.queue();
            let (view, position, time) = (commits.tree.view(), queue.position.0, wall_clock::system_time());
            drop(queue);
            Ok((Box::new(EmbeddedSnapshot::new(&view, None)) as Box<dyn Snapshot>, position, time))
        });
        snapshot.await.map_err(|_| StoreError::Closed)?
    }

    /// The position of the last write. After a failure or `close`, writes that never reached the log do not count.
    pub(crate) fn position(&self) -> u64 {
        let queue = self.commits.queue();
        if queue.is_drained { self.commits.watermarks.durable.reached().0 } else { queue.position.0 }
    }

    /// Ensures that each previous write is either in the log or will never be acknowledged, as a handover requires.
    ///
    /// A write that does not fit on a full disk would normally take effect once there is space. If there is such a write,
    /// this discards it by making the store read-only until a restart.
    pub(crate) async fn settle_writes(&self) {
        let Err(error) = self.sync().await else { return };
        self.commits.fail(&error);
        let is_committing = || {
            let threads = self.threads.lock();
            threads.as_ref().is_some_and(|threads| !threads.committer.is_finished())
        };
        while is_committing() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the disk has all previous writes.
    pub(crate) async fn sync(&self) -> Result<(), StoreError> {
        let position = self.commits.queue().position;
        self.synced(position.0).await
    }

    pub fn has_unsynced_writes(&self) -> bool {
        let position = self.commits.queue().position;
        !self.commits.watermarks.synced().is_reached(position)
    }

    /// Waits until the disk has the writes up to a position.
    pub(crate) async fn synced(&self, position: u64) -> Result<(), StoreError> {
        let (mark, position) = (self.commits.watermarks.synced(), LogPosition(position));
        if mark.is_reached(position) {
            return Ok(());
        }
        self.hasten_sync();
        mark.wait(position).await.unwrap_or(Err(StoreError::Closed))
    }

    /// The number of rows that were read and written since the store was opened.
    pub fn counts(&self) -> RowCounts {
        self.tree().counts()
    }

    /// The number of acknowledged writes that the start has left out because of damaged rows. All reads of their
    /// objects fail.
    pub fn writes_left_out(&self) -> u64 {
        self.writes_left_out
    }

    /// The state of the tables, and the work on them since the store was opened.
    pub fn table_counts(&self) -> TableCounts {
        self.tree().table_counts()
    }

    /// The number of rows in the directory. This scans all of them, so no request should do it.
    pub fn row_count(&self) -> Result<u64, StoreError> {
        row_count(&self.tree().view())
    }
}

/// Takes the memory for the plain values that were read. Without it they are dropped, so that a request holds nothing
/// while it waits. The header does not tell the size of metadata.
pub(super) fn afforded<T>(found: Fitting<T>, cells: fn(&T) -> &LiveCells, receipt: &mut Receipt) -> Fitting<T> {
    let found = found?;
    let bytes = values_bytes(cells(&found));
    if receipt.memory.try_take(bytes) { Ok(found) } else { Err(bytes) }
}

/// Prepares a read for another thread. That thread also returns the view from which it has read, and its work.
fn for_another<T>(tree: Tree, read: impl FnOnce(&TreeView) -> T) -> impl FnOnce() -> ((T, TreeView), Work) {
    work::for_another(move || {
        let view = tree.view();
        (read(&view), view)
    })
}

/// Waits for such a read.
///
/// # Errors
/// When the read panics, or the program ends.
async fn ended<T>(read: impl Future<Output = Result<(T, Work), JoinError>>) -> Result<T, StoreError> {
    let (read, work) = read.await.map_err(|_| StoreError::Closed)?;
    work::take(work);
    Ok(read)
}

impl Store for EmbeddedStore {
    fn used_keys(&self) -> &dyn UsedKeys {
        self
    }

    fn change_log(&self) -> &dyn ChangeLog {
        self
    }

    fn field_indexes(&self) -> &dyn FieldIndexes {
        self
    }

    fn expiry_queue(&self) -> &dyn ExpiryQueue {
        self
    }
}

impl Control for EmbeddedStore {
    fn mode(&self) -> Mode<'_> {
        Mode::Local(self)
    }

    fn fence(&self) -> &Fence {
        &self.fence
    }

    fn grant(&self, needed: Time) -> Result<Grant, StoreError> {
        self.extend_grant(needed)
    }

    fn replace_actor(&self, now: Time) -> Result<(), StoreError> {
        self.continue_as_successor(now)
    }

    fn has_right_time(&self) -> bool {
        true
    }

    fn outage(&self) -> Option<Outage> {
        let failure = self.failure().map(|it| Outage { reason: it.to_string(), needs_restart: !it.is_disk_full() });
        failure.or_else(|| self.commits.log.sync_timer.stall()).or_else(|| self.commits.budget.stall())
    }

    fn identity(&self) -> u64 {
        self.actor.0
    }

    fn write_budget(&self) -> Option<&WriteBudget> {
        Some(&self.commits.budget)
    }

    fn failure(&self) -> Option<StoreError> {
        self.commits.failure()
    }

    fn durable_counts(&self) -> DurableCounts {
        self.commits.durable_counts()
    }

    fn measures(&self) -> Vec<Measure> {
        let (tables, rows, shares) = (self.table_counts(), self.counts(), self.shares);
        let mut measures = vec![
            Measure::new(&metrics::STORE_MEMORY_MAX_BYTES, shares.all_bytes()),
            Measure::new(&metrics::STORE_UNFLUSHED_BYTES, self.commits.budget.held()),
            Measure::new(&metrics::STORE_UNFLUSHED_MAX_BYTES, shares.unflushed_bytes),
            Measure::new(&metrics::STORE_RECENT_BYTES, self.tree().recent_bytes()),
            Measure::new(&metrics::STORE_RECENT_MAX_BYTES, shares.recent_bytes),
            Measure::new(&metrics::STORE_CACHE_BYTES, tables.cache_bytes),
            Measure::new(&metrics::STORE_CACHE_MAX_BYTES, shares.cache_bytes),
            Measure::new(&metrics::STORE_PINNED_BYTES, tables.pinned_bytes),
            Measure::new(&metrics::STORE_TABLES, tables.tables),
            Measure::new(&metrics::STORE_TABLES_BYTES, tables.disk_bytes),
            Measure::new(&metrics::STORE_NEW_RUNS, tables.new_runs),
            Measure::new(&metrics::STORE_READ_BYTES, tables.read_bytes),
            Measure::new(&metrics::STORE_BLOCKS_READ, tables.blocks_read),
            Measure::new(&metrics::STORE_BLOCKS_CACHED, tables.blocks_cached),
            Measure::new(&metrics::STORE_FLUSHED_BYTES, tables.flushed_bytes),
            Measure::new(&metrics::STORE_MERGED_BYTES, tables.merged_bytes),
            Measure::new(&metrics::STORE_ROWS_READ, rows.read),
            Measure::new(&metrics::STORE_ROWS_SCANNED, rows.scanned),
            Measure::new(&metrics::STORE_ROWS_PUT, rows.put),
            Measure::new(&metrics::STORE_ROWS_DELETED, rows.deleted),
        ];
        measures.extend(self.commits.measures());
        let damaged = self.tree().stored().damaged_files();
        measures.push(Measure::new(&metrics::STORE_DAMAGED_FILES, damaged.len()));
        measures.extend(damaged.into_iter().map(|file| Measure::labelled(&metrics::STORE_DAMAGED, file, true)));
        measures
    }

    fn hasten_sync(&self) {
        self.commits.hasten_sync();
    }

    fn close(&self) {
        self.commits.close();
        let Some(threads) = self.threads.lock().take() else { return };
        let (log, held) = (threads.committer.join(), threads.flusher.join());
        self.commits.end_merging();
        // If somebody still waits now, a thread has panicked.
        let ended = StoreError::failed("the store stopped before a write was durable");
        self.commits.watermarks.close(&ended, &ended);
        match (log.ok().flatten().flatten(), held.ok().flatten(), threads.merger.join().ok().flatten()) {
            (Some(log), Some(true), Some(())) => {
                // The tables already say that there is no log. So it does no harm if the files stay.
                if let Err(error) = log.remove() {
                    tracing::warn!(%error, "the write-ahead log could not be removed");
                }
                identity::renew(&self.dir);
            }
            _ => tracing::error!(
                error = %self.failure().unwrap_or(ended),
                "closing the store after a failure; the write-ahead log will be replayed at the next startup"
            ),
        }
    }
}

impl RecordStore for EmbeddedStore {
    fn records(&self) -> StoreFuture<'_, Records> {
        Box::pin(async move {
            let version = self.records_version.lock();
            Ok(Records { version: *version, records: metadata::records(&self.tree().view())? })
        })
    }

    fn put_record<'a>(
        &'a self,
        key: Bytes,
        value: Option<Bytes>,
        since: Option<u64>,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, u64> {
        Box::pin(async move {
            let mut version = self.records_version.lock();
            if since.is_some_and(|since| since != *version) {
                return Err(StoreError::Overtaken);
            }
            if key == SECURITY_RECORD {
                unsecured::unmark(&self.dir).map_err(|error| StoreError::failed(error.to_string()))?;
            }
            self.write(LogEntry::Record(key, value), receipt)?;
            *version += u64::from(since.is_some());
            self.commits.records_version.send_if_modified(|known| {
                *known = *version;
                false
            });
            Ok(*version)
        })
    }

    fn record_changes(&self) -> watch::Receiver<u64> {
        self.commits.records_version.subscribe()
    }
}

impl Objects for EmbeddedStore {
    fn read<'a>(
        &'a self,
        name: &'a ObjectName,
        selections: &'a [Selection],
        _: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Seen> {
        Box::pin(async move {
            loop {
                let (_, found) = self.find(name, selections, receipt.memory.room(), receipt).await?;
                match afforded(found, |cells| cells, receipt) {
                    Ok(cells) => return Ok(Seen::at_one_moment(cells)),
                    Err(bytes) => receipt.memory.make_room(bytes).await?,
                }
            }
        })
    }

    fn open_object<'a>(
        &'a self,
        name: &'a ObjectName,
        CellRange { path, from, .. }: CellRange,
        register: Option<&'a CellKey>,
        _: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject> {
        Box::pin(async move {
            loop {
                let (place, room) = (|| (path.clone(), from.clone()), receipt.memory.room());
                let (found, view) = match self.read_here(|view| read::open(view, name, place(), register, room)) {
                    Some(done) => done,
                    None => {
                        let (name, place, register) = (name.clone(), place(), register.cloned());
                        self.read_from_disk(move |view| read::open(view, &name, place, register.as_ref(), room)).await?
                    }
                };
                receipt.note(&self.commits.watermarks, view.seen());
                // The view must not keep old rows in memory while this request waits.
                drop(view);
                match afforded(found?, |object| &object.values, receipt) {
                    Ok(object) => return Ok(object),
                    Err(bytes) => receipt.memory.make_room(bytes).await?,
                }
            }
        })
    }

    fn snapshot(&self) -> StoreFuture<'_, Box<dyn Snapshot>> {
        Box::pin(async move {
            if !self.try_flush_for_copy().await? {
                return Ok(self.unflushed_snapshot().await?.0);
            }
            let view = self.tree().view_of_tables();
            let snapshot = spawn_blocking("a snapshot", move || EmbeddedSnapshot::new(&view, None));
            let snapshot = snapshot.await.map_err(|_| StoreError::Closed)?;
            Ok(Box::new(snapshot) as Box<dyn Snapshot>)
        })
    }

    fn inspect<'a>(
        &'a self,
        name: &'a ObjectName,
        _: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, ObjectState> {
        let name = name.clone();
        Box::pin(self.read_with(receipt, move |view| read::inspect(view, &name)))
    }

    fn lifetimes<'a>(
        &'a self,
        bucket: &BucketName,
        keys: &mut dyn Iterator<Item = &[u8]>,
        expiry: &'a Expiry,
        _: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Option<Lifetime>>> {
        let (names, owned) = (ages::Names::of(bucket, keys), expiry.clone());
        let is_scan = names.count() > 1;
        let read = move |view: &TreeView| names.lifetimes(view, &owned, LARGE_REPLACED_BYTES);
        Box::pin(async move {
            let mut found =
                if is_scan { self.scan(receipt, read).await? } else { self.read_with(receipt, read).await? };
            for (key, positions) in found.skipped {
                let (_turn, expiry) = (self.large_replacements.acquire().await, expiry.clone());
                let lifetime = self.scan(receipt, move |view| ages::of_large(view, &key, &expiry)).await?;
                positions.into_iter().for_each(|at| found.by_key[at] = lifetime);
            }
            Ok(found.by_key)
        })
    }

    fn commit<'a>(
        &'a self,
        name: ObjectName,
        delta: Delta,
        _: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, ()> {
        Box::pin(async move { self.write(LogEntry::Delta(name, delta), receipt) })
    }

    fn update<'a>(
        &'a self,
        name: &'a ObjectName,
        selections: Vec<Selection>,
        _: Demand,
        receipt: &'a mut Receipt,
        resolve: Resolve<'a>,
    ) -> StoreFuture<'a, ()> {
        let write = |found, delta| self.commits.write_to(Some(found), LogEntry::Delta(name.clone(), delta));
        Box::pin(self.read_and_write(name, selections, receipt, resolve, write))
    }

    fn keys<'a>(
        &'a self,
        bucket: &'a BucketName,
        after: Option<&'a Bytes>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        let (bucket, after) = (bucket.clone(), after.cloned());
        self.scan(receipt, move |view| listing::keys(view, &bucket, after, limit))
    }

    fn buckets<'a>(
        &'a self,
        bucket_type: &'a Bytes,
        after: Option<&'a Bytes>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        let (bucket_type, after) = (bucket_type.clone(), after.cloned());
        self.scan(receipt, move |view| listing::buckets(view, &bucket_type, after, limit))
    }

    fn postings<'a>(
        &'a self,
        bucket: &'a BucketName,
        range: &'a IndexRange,
        order: Order,
        after: Option<&'a Posting>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<DatedPosting>> {
        let is_short = limit <= SHORT_SCAN_ROWS_MAX && range.term_kind().is_some();
        let (bucket, range, after) = (bucket.clone(), range.clone(), after.cloned());
        let read = move |view: &TreeView| index::postings(view, &bucket, &range, order, after.as_ref(), limit);
        if is_short { Box::pin(self.read_with(receipt, read)) } else { self.scan(receipt, read) }
    }
}

impl MapStore for EmbeddedStore {
    fn answers_before_sync(&self) -> bool {
        self.commits.answers_before_sync()
    }

    fn map_partitions<'a>(&'a self, receipt: &'a mut Receipt) -> StoreFuture<'a, Vec<PartitionState>> {
        Box::pin(self.read_with(receipt, |view| maps::read::partitions(view)))
    }

    fn map_entry<'a>(
        &'a self,
        partition: Partition,
        key: &'a MapKey,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Option<MapEntry>> {
        let key = key.clone();
        Box::pin(self.read_with(receipt, move |view| maps::read::entry(view, partition, &key)))
    }

    fn commit_map<'a>(&'a self, delta: MapDelta, receipt: &'a mut Receipt) -> StoreFuture<'a, ()> {
        Box::pin(async move { self.write(LogEntry::Map(delta), receipt) })
    }

    fn map_changes<'a>(
        &'a self,
        partition: Partition,
        after: u64,
        limits: PageLimits,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Change>> {
        Box::pin(async move {
            match self.read_with(receipt, move |view| maps::read::last_changes(view, partition, after, limits)).await? {
                Some(changes) => Ok(changes),
                None => self.scan(receipt, move |view| maps::read::changes(view, partition, after, limits)).await,
            }
        })
    }

    fn map_keys<'a>(
        &'a self,
        partition: Partition,
        after: Bytes,
        limits: PageLimits,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, KeyPage> {
        self.scan(receipt, move |view| maps::read::keys(view, partition, &after, limits))
    }

    fn map_tombstones(
        &self,
        partition: Partition,
        removed_before_ms: u64,
        limit: usize,
    ) -> StoreFuture<'_, Vec<Tombstone>> {
        let tree = self.tree().clone();
        Box::pin(async move {
            let scan = move || maps::read::tombstones(&tree.view(), partition, removed_before_ms, limit);
            let found = spawn_blocking("a scan", scan);
            found.await.unwrap_or(Err(StoreError::Closed))
        })
    }
}

impl Drop for EmbeddedStore {
    fn drop(&mut self) {
        self.close();
    }
}

/// The number of rows, without the tables' own metadata.
pub(super) fn row_count(view: &dyn View) -> Result<u64, StoreError> {
    let mut count = 0;
    view.scan(Range::all(), &mut |row, _| {
        count += u64::from(!metadata::is_of_tables(&row));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(count)
}
