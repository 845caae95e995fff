//! Commits. All writes go through this module.
//!
//! The caller's thread turns the write into rows, without a lock. Then it takes a lock, so that one write at a time
//! goes on. The rows go to the memtable, and from then on everybody sees them. The write's entry goes to the next frame
//! of the log, which the [committer](super::committer) makes durable. The [flusher](super::flusher) writes memtables to
//! tables, and sweeps rows that floors cover.
//!
//! Nobody waits for the disk while holding the lock. A write, or a step of the sweep, is prepared from the rows of one
//! moment. Under the lock, the memtable shows whether these rows have changed since then. If so, the write is prepared
//! again, without the lock.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Instant, SystemTime};

use crossbeam_utils::CachePadded;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::backlog::Backlog;
use super::change_rows::{OpenChunks, Signals};
use super::disk_space::{DiskSpace, Shortages, Work, space_needed};
use super::log::{FrameBuilder, FrameLimits};
use super::log_entry::{self, LogEntry};
use super::long_keys::LongKeys;
use super::merge_signal::MergeSignal;
use super::objects::change;
use super::objects::read::{Found, StoredObject};
use super::objects::sweep::Sweeper;
use super::options::RowLimits;
use super::throttle::{FREE_RUNS, Inflow, RUNS_BEHIND, RUNS_MAX, Throttle, copy_interval};
use super::tree::batch::{Batch, Prepared, Queued};
use super::tree::layers::TreeView;
use super::tree::memtable::{Memtable, SequenceNumber};
use super::tree::{MemoryUse, Tree};
use super::{prepare, row_key};
use crate::domain::feed::Feeds;
use crate::store::pacing::{self, SLACK_IF_AWAITED};
use crate::store::write_budget::WriteBudget;
use crate::support::receipt::watermark::{LogPosition, Watermark, Watermarks};
use crate::support::receipt::{FailureKind, StoreError};
use crate::support::telemetry::histogram::Histogram;
use crate::support::telemetry::measure::{DurableCounts, Measure};
use crate::support::telemetry::metrics;

/// A memtable with this many marks of deleted rows is flushed, because scans have to step over them. Some thousands
/// cost a scan a millisecond or two.
const DELETE_MARKS_MAX: usize = 8 * 1024;
/// A memtable with this many bulks is flushed, because a look-up searches each of them.
const FLUSHED_BULKS_MIN: usize = 16;
/// The size of most entries without their payloads, in bytes.
const ENTRY_BYTES: usize = 256;
/// A larger entry is passed to the frame without a copy. It is copied later, when nobody waits for the lock.
const COPIED_ENTRY_BYTES_MAX: usize = 64 * 1024;
/// Writers wait once the log has grown to this many times the size that causes a flush. It usually grows to twice that
/// size, since writes go on during a flush.
const LOG_UNFLUSHED_TIMES_MAX: u64 = 4;
/// The sweep stops this many runs before writes are slowed down, even if it is behind.
const RUNS_LEFT_TO_CLIENTS: usize = 12;

/// The state that writers and the threads of the store share.
pub(super) struct Commits {
    pub(super) tree: Tree,
    pub(super) limits: RowLimits,
    /// Memory for rows that are not in the tables yet, in bytes. A memtable is flushed when it uses a part of it.
    unflushed_size_bytes_max: usize,
    /// When the log has grown by this many bytes, the memtable is flushed, even if it is small.
    log_unflushed_bytes_max: u64,
    pub(super) frame_limits: FrameLimits,
    pub(super) long_keys: LongKeys,
    queue: CachePadded<Mutex<Queue>>,
    pub(super) wake_committer: Condvar,
    pub(super) wake_flusher: Condvar,
    /// Permits for writes, within the memory for rows that are not in the tables yet.
    pub(super) budget: WriteBudget,
    throttle: Mutex<(Throttle, Inflow)>,
    /// The sweeps that have begun. Only the flusher uses them. This lock must be taken before that of the queue.
    sweeper: Mutex<Sweeper>,
    /// The number of writers that have to prepare a write again because of a sweep. No sweep ends before they have
    /// written. So no writer has to do it twice.
    overtaken_writers: AtomicUsize,
    /// Whether the committer waits for more entries than there are.
    pub(super) is_gathering: AtomicBool,
    /// The number of entries that are in the log.
    pub(super) logged_entries: AtomicU64,
    /// The number of syncs of the log.
    pub(super) syncs: AtomicU64,
    /// The bytes that were written to the log since the start.
    pub(super) logged_bytes: AtomicU64,
    /// The value of `logged_bytes` when the last memtable was frozen.
    frozen_log_bytes: AtomicU64,
    /// The duration of each sync, and the number of writes that it made durable.
    pub(super) sync_times: Histogram,
    pub(super) sync_writes: Histogram,
    /// The duration of each flush and of each merge.
    pub(super) flush_times: Histogram,
    pub(super) merge_times: Histogram,
    /// The position up to which the tables hold everything durably.
    pub(super) flushed: Watermark,
    /// The value of `logged_bytes` at that position.
    flushed_log_bytes: AtomicU64,
    /// The number of runs of new tables.
    new_runs: AtomicUsize,
    /// The version of the records. Receivers hear of it when writes resume.
    pub(super) records_version: watch::Sender<u64>,
    pub(super) merge_signal: MergeSignal,
    /// The positions up to which the log is written. Receipts wait for them.
    pub(super) watermarks: Arc<Watermarks>,
    /// Gets all that the log gets, if the server has an archive.
    pub(super) backlog: Option<Arc<Backlog>>,
    pub(super) feed_signals: Signals,
    /// Whether the log only counts the writes, because nobody will replay it.
    pub(super) is_unlogged: AtomicBool,
    /// Makes the flusher panic.
    #[cfg(test)]
    pub(super) flusher_panics: AtomicBool,
}

/// The state that every write changes.
pub(super) struct Queue {
    /// The position of the last write.
    pub(super) position: LogPosition,
    /// The memtable that takes the rows.
    pub(super) active: Arc<Memtable>,
    /// The entries that are not in the log yet.
    pub(super) frame: FrameBuilder,
    /// The change feeds, if there are any.
    pub(super) feeds: Option<Arc<Feeds>>,
    pub(super) chunks: OpenChunks,
    /// No bucket with a feed has a write after this position.
    pub(super) feed_head: LogPosition,
    /// The last two freezes, the later one first. The tables have the state of one of them, or that of the start.
    pub(super) freezes: [Option<(LogPosition, SystemTime)>; 2],
    /// Sweeps that have not begun.
    pub(super) sweeps: VecDeque<Queued>,
    /// The sequence number at which a sweep last wrote the header of an object.
    pub(super) swept_at: SequenceNumber,
    /// The sequence number at which the active memtable began.
    pub(super) frozen_at: SequenceNumber,
    /// Whether a sweep has work. The flusher then wakes by itself for the next step.
    pub(super) is_sweeping: bool,
    /// The rows that sweeps have deleted in the active memtable since they were last idle.
    pub(super) swept_rows: usize,
    /// The reason why the store takes no more writes until a restart.
    pub(super) failure: Option<StoreError>,
    /// The reasons why it takes none until the disk has room.
    pub(super) shortages: Shortages,
    pub(super) is_closing: bool,
    /// Whether the log has all entries, and none will follow.
    pub(super) is_drained: bool,
    /// While the committer waits, the number of entries that wakes it.
    pub(super) entries_wanted: Option<u32>,
    pub(super) flusher_waits: bool,
    /// Whether somebody waits for a flush.
    pub(super) flush_wanted: bool,
    /// When a backup, checkpoint or export has last asked for a flush.
    flush_wanted_at: Option<Instant>,
    /// Gets a message when the next memtable is flushed.
    pub(super) flush_waiter: Option<mpsc::Sender<()>>,
    /// The same for the frozen memtable.
    pub(super) frozen_waiter: Option<mpsc::Sender<()>>,
    /// Somebody waits until everything up to this position is synced. This sync takes place at once, even if none is
    /// due.
    pub(super) sync_wanted: LogPosition,
}

impl Queue {
    /// The reason why the store takes no writes.
    fn refusal(&self) -> Option<&StoreError> {
        self.failure.as_ref().or(self.shortages.refusal())
    }

    /// Whether a sweep has written the header of the object that an entry changes, after `seen`.
    fn is_overtaken(&self, entry: &LogEntry, seen: SequenceNumber) -> bool {
        let Some(name) = entry.object() else { return false };
        seen < self.swept_at && (seen < self.frozen_at || self.active.is_written_since(&row_key::name(name).row, seen))
    }
}

impl Commits {
    /// Commits that continue after `position`. The tree has everything up to it.
    ///
    /// # Errors
    /// When the sweeps of an earlier process cannot be read.
    pub(super) fn new(
        tree: Tree,
        limits: RowLimits,
        unflushed_size_bytes_max: usize,
        log_unflushed_bytes_max: u64,
        position: LogPosition,
    ) -> Result<Self, StoreError> {
        let sweeps = Sweeper::load(&tree.view())?;
        let active = tree.active();
        let budget = WriteBudget::new(unflushed_size_bytes_max);
        budget.set_held(tree.memory_use(&active).size_bytes());
        let queue = Queue {
            position,
            active,
            frame: FrameBuilder::default(),
            feeds: None,
            chunks: OpenChunks::default(),
            feed_head: position,
            freezes: [None; 2],
            sweeps,
            swept_at: SequenceNumber::default(),
            frozen_at: SequenceNumber::default(),
            is_sweeping: false,
            swept_rows: 0,
            failure: None,
            shortages: Shortages::default(),
            is_closing: false,
            is_drained: false,
            entries_wanted: None,
            flusher_waits: false,
            flush_wanted: false,
            flush_wanted_at: None,
            flush_waiter: None,
            frozen_waiter: None,
            sync_wanted: LogPosition::default(),
        };
        let flushed = Watermark::default();
        flushed.reach(position);
        Ok(Self {
            tree,
            limits,
            unflushed_size_bytes_max,
            log_unflushed_bytes_max,
            frame_limits: FrameLimits::default(),
            long_keys: LongKeys::unlimited(),
            queue: CachePadded::new(Mutex::new(queue)),
            wake_committer: Condvar::new(),
            wake_flusher: Condvar::new(),
            budget,
            throttle: Mutex::new((Throttle::default(), Inflow::new(Instant::now()))),
            sweeper: Mutex::new(Sweeper::new(limits)),
            overtaken_writers: AtomicUsize::new(0),
            is_gathering: AtomicBool::new(false),
            logged_entries: AtomicU64::new(0),
            syncs: AtomicU64::new(0),
            logged_bytes: AtomicU64::new(0),
            frozen_log_bytes: AtomicU64::new(0),
            sync_times: Histogram::new(),
            sync_writes: Histogram::new(),
            flush_times: Histogram::new(),
            merge_times: Histogram::new(),
            flushed,
            flushed_log_bytes: AtomicU64::new(0),
            new_runs: AtomicUsize::new(0),
            records_version: watch::Sender::new(0),
            merge_signal: MergeSignal::default(),
            watermarks: Arc::new(Watermarks::new(position, false)),
            backlog: None,
            feed_signals: Signals::new(),
            is_unlogged: AtomicBool::new(false),
            #[cfg(test)]
            flusher_panics: AtomicBool::new(false),
        })
    }

    /// The same commits, but writes count as durable before they are synced.
    pub(super) fn answering_before_sync(mut self) -> Self {
        let position = self.queue().position;
        self.watermarks = Arc::new(Watermarks::new(position, true));
        self
    }

    pub(super) fn answers_before_sync(&self) -> bool {
        self.watermarks.synced.is_some()
    }

    /// Makes the committer sync all previous writes at once.
    pub(super) fn hasten_sync(&self) {
        if self.answers_before_sync() {
            let mut queue = self.queue();
            queue.sync_wanted = queue.position;
            drop(queue);
            self.wake_committer.notify_one();
        }
    }

    pub(super) fn queue(&self) -> MutexGuard<'_, Queue> {
        // The lock may be poisoned. A thread that panicked has made its write either completely or not at all.
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn sweeper(&self) -> MutexGuard<'_, Sweeper> {
        // The lock may be poisoned. A thread that panicked has given up its sweep, and the next start begins it again.
        self.sweeper.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a write. When this returns, everybody sees it.
    ///
    /// # Errors
    /// When the write was not made.
    pub(super) fn write(&self, entry: LogEntry) -> Result<LogPosition, StoreError> {
        self.write_to(None, entry)
    }

    /// Makes a write. The caller may have read the object already.
    ///
    /// # Errors
    /// When the write was not made.
    pub(super) fn write_to(&self, found: Option<Found>, mut entry: LogEntry) -> Result<LogPosition, StoreError> {
        let base = self.find(found, &mut entry)?;
        let encoded = self.encode(&entry)?;
        let prepared = self.prepare(base, &entry)?;
        self.long_keys.check(&self.tree, &prepared.changes)?;
        self.apply(&mut entry, encoded, prepared)
    }

    /// The encoded entry. This comes before the rows, so that an entry that is too large for the log costs little.
    fn encode(&self, entry: &LogEntry) -> Result<Vec<u8>, StoreError> {
        static NOTHING: LogEntry = LogEntry::UsedKeys(Vec::new());
        let entry = if self.is_unlogged.load(Ordering::Relaxed) { &NOTHING } else { entry };
        let mut encoded = Vec::with_capacity(ENTRY_BYTES + entry.payload_bytes());
        entry.encode(&mut encoded)?;
        self.frame_limits.check_entry(encoded.len())?;
        Ok(log_entry::compressed(encoded))
    }

    /// The view from which a write is prepared, and the object that it changes. This removes the parts of the entry
    /// that have no effect on the object.
    fn find(
        &self,
        found: Option<Found>,
        entry: &mut LogEntry,
    ) -> Result<(TreeView, Option<Box<StoredObject>>), StoreError> {
        let (view, object) = match (found, entry.object()) {
            (Some(Found { view, object }), _) => (view, Some(object)),
            (None, Some(name)) => {
                let view = self.tree.view();
                let object = StoredObject::find(&view, name)?;
                (view, Some(object))
            }
            (None, _) => (self.tree.view(), None),
        };
        if let (LogEntry::Delta(_, delta) | LogEntry::Keyed(_, _, delta), Some(object)) = (entry, &object) {
            change::cut_contexts(delta, object.header.as_ref());
        }
        Ok((view, object))
    }

    /// The rows that a write changes.
    fn prepare(
        &self,
        (view, object): (TreeView, Option<Box<StoredObject>>),
        entry: &LogEntry,
    ) -> Result<Prepared, StoreError> {
        let mut batch = Batch::new(view);
        prepare::add_to(&mut batch, entry, object, self.limits)?;
        Ok(batch.into_prepared())
    }

    /// Makes a prepared write. The engine makes sure that nobody else writes the object in the meantime. But a sweep
    /// may have ended since then, and may have written the header of the object. If so, this prepares the write again.
    fn apply(
        &self,
        entry: &mut LogEntry,
        mut encoded: Vec<u8>,
        mut prepared: Prepared,
    ) -> Result<LogPosition, StoreError> {
        let mut overtaken = None;
        let mut queue = loop {
            let queue = self.queue();
            if queue.is_closing {
                return Err(StoreError::Closed);
            }
            if let Some(refusal) = queue.refusal() {
                return Err(refusal.clone());
            }
            if !queue.is_overtaken(entry, prepared.seen) {
                break queue;
            }
            overtaken.get_or_insert_with(|| OvertakenWriter::new(&self.overtaken_writers));
            // Its rows can be as large as the request.
            drop((queue, prepared));
            let base = self.find(None, entry)?;
            prepared = self.prepare(base, entry)?;
        };
        let in_feeds =
            entry.object().zip(queue.feeds.as_ref()).map(|(name, feeds)| (name, feeds.covering(&name.bucket)));
        let in_feeds = in_feeds.filter(|(_, feeds)| feeds.any());
        if let Some((_, feeds)) = in_feeds {
            log_entry::mark_in_feeds(&mut encoded, feeds);
        }
        match encoded.len() {
            ..=COPIED_ENTRY_BYTES_MAX => queue.frame.add(&encoded)?,
            _ => queue.frame.add_whole(encoded)?,
        }
        let position = LogPosition(queue.position.0 + 1);
        queue.position = position;
        if let Some((name, feeds)) = in_feeds {
            feeds.entries(name).for_each(|entry| queue.chunks.add(&entry, position, &mut prepared.changes));
            queue.feed_head = position;
        }
        if !prepared.queued.is_empty() {
            queue.sweeps.extend(prepared.queued);
        }
        self.tree.write(&queue.active, prepared.changes, position);
        drop(overtaken);
        let memory_use = self.tree.memory_use(&queue.active);
        self.update_budget(&queue, &memory_use);
        let count = queue.frame.count();
        let wake_committer = queue.entries_wanted.take_if(|wanted| count >= *wanted).is_some();
        let wake_flusher = queue.flusher_waits
            && ((!queue.is_sweeping && self.has_sweeps(&queue)) || self.is_flush_due(&queue, &memory_use));
        queue.flusher_waits &= !wake_flusher;
        drop(queue);
        if let Some((name, feeds)) = in_feeds {
            feeds.feeds(&name.bucket).for_each(|feed| self.feed_signals.raise(feed, position));
        }
        if wake_committer {
            self.wake_committer.notify_one();
        }
        if wake_flusher {
            self.wake_flusher.notify_one();
        }
        Ok(position)
    }

    /// Whether there are sweeps that have not begun.
    pub(super) fn has_sweeps(&self, queue: &Queue) -> bool {
        self.limits.rows_swept_per_step_max > 0 && !queue.sweeps.is_empty()
    }

    pub(super) fn has_overtaken_writers(&self) -> bool {
        self.overtaken_writers.load(Ordering::Relaxed) > 0
    }

    pub(super) fn durable_counts(&self) -> DurableCounts {
        let (writes, syncs) = (self.logged_entries.load(Ordering::Relaxed), self.syncs.load(Ordering::Relaxed));
        DurableCounts { writes, syncs }
    }

    /// The metrics of the log, flushes and merges.
    pub(super) fn measures(&self) -> [Measure; 9] {
        [
            Measure::new(&metrics::STORE_SYNC_DURATION, self.sync_times.read(0)),
            Measure::new(&metrics::STORE_SYNC_WRITES, self.sync_writes.read(0)),
            Measure::new(&metrics::STORE_LOG_WRITTEN_BYTES, self.logged_bytes.load(Ordering::Relaxed)),
            Measure::new(&metrics::STORE_LOG_BYTES, self.unflushed_log_bytes()),
            Measure::new(&metrics::STORE_FLUSH_DURATION, self.flush_times.read(0)),
            Measure::new(&metrics::STORE_MERGE_DURATION, self.merge_times.read(0)),
            Measure::new(&metrics::STORE_FLUSHES_STOPPED, self.are_flushes_stopped()),
            Measure::new(&metrics::STORE_WRITE_LIMIT, self.budget.rate_limit().unwrap_or_default()),
            Measure::new(&metrics::STORE_WRITERS_WAITING, self.budget.waiting()),
        ]
    }

    /// The reason why the store takes no writes.
    pub(super) fn failure(&self) -> Option<StoreError> {
        self.queue().refusal().cloned()
    }

    pub(super) fn space(&self) -> &DiskSpace {
        self.tree.tables().space()
    }

    /// Whether there are so many runs of new tables that nothing is flushed.
    pub(super) fn are_flushes_stopped(&self) -> bool {
        self.new_runs.load(Ordering::Relaxed) >= RUNS_MAX
    }

    /// Sets the memory in use in the budget.
    pub(super) fn update_budget(&self, queue: &Queue, memory_use: &MemoryUse) {
        let bytes = memory_use.size_bytes() + queue.frame.size_bytes();
        self.space().note_pending(memory_use.active_bytes + memory_use.frozen_bytes + queue.frame.size_bytes());
        // Besides a large memtable, many bulks or a large log also need a flush. So writers wait in all three cases.
        let is_full = memory_use.has_many_bulks()
            || self.unflushed_log_bytes() >= self.log_unflushed_bytes_max.saturating_mul(LOG_UNFLUSHED_TIMES_MAX);
        self.budget.set_held(if is_full { bytes.max(self.unflushed_size_bytes_max) } else { bytes });
    }

    /// The bytes of the log that are not in the tables yet.
    fn unflushed_log_bytes(&self) -> u64 {
        self.logged_bytes.load(Ordering::Relaxed).saturating_sub(self.flushed_log_bytes.load(Ordering::Relaxed))
    }

    /// Notes that the active memtable was frozen.
    pub(super) fn note_frozen(&self) {
        self.frozen_log_bytes.store(self.logged_bytes.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Notes that the tables hold the last frozen memtable durably. It ends at `position`. The budget changes later, in
    /// [`tables_changed`](Self::tables_changed).
    pub(super) fn note_flushed(&self, position: LogPosition) {
        self.flushed_log_bytes.store(self.frozen_log_bytes.load(Ordering::Relaxed), Ordering::Relaxed);
        self.flushed.reach(position);
    }

    /// Waits until the tables have all previous writes. Each flush makes a run, however small. So one that follows
    /// another first waits, and longer if there are many runs.
    ///
    /// # Errors
    /// When the store cannot flush.
    pub(super) async fn flush_for_copy(&self) -> Result<(), StoreError> {
        let (position, last) = {
            let queue = self.queue();
            (queue.position, queue.flush_wanted_at.filter(|_| !self.tree.tables().is_hurried()))
        };
        let interval = copy_interval(self.new_runs.load(Ordering::Relaxed));
        let rest = last.map(|last| interval.saturating_sub(last.elapsed())).filter(|rest| !rest.is_zero());
        // Another flush may take the writes meanwhile.
        let flushed = match rest {
            Some(rest) if let Ok(flushed) = timeout(rest, self.flushed.wait(position)).await => flushed,
            _ => self.flush_soon().await,
        };
        flushed.unwrap_or(Err(StoreError::Closed))
    }

    /// Requests a flush of all previous writes. The receiver gets the result.
    pub(super) fn flush_soon(&self) -> oneshot::Receiver<Result<(), StoreError>> {
        let mut queue = self.queue();
        let position = queue.position;
        if queue.refusal().is_none() && !self.flushed.is_reached(position) {
            (queue.flush_wanted, queue.flush_wanted_at) = (true, Some(Instant::now()));
        }
        // Without the lock, writes could resume in between, and nobody would flush.
        let flushed = self.flushed.wait(position);
        drop(queue);
        self.wake_flusher.notify_one();
        flushed
    }

    /// Flushes the memtable, also if only the sweep has written to it, and waits for that. This is for the merger alone.
    /// Returns false if the store takes no writes.
    pub(super) fn flush_now(&self) -> bool {
        let (waiter, flushed) = mpsc::channel();
        let mut queue = self.queue();
        if queue.is_closing || queue.refusal().is_some() {
            return false;
        }
        (queue.flush_wanted, queue.flush_waiter) = (true, Some(waiter));
        drop(queue);
        self.wake_flusher.notify_one();
        flushed.recv().is_ok()
    }

    /// Whether the flusher flushes or sweeps.
    pub(super) fn is_flusher_busy(&self) -> bool {
        let queue = self.queue();
        (!queue.flusher_waits || queue.is_sweeping) && !queue.is_closing && queue.refusal().is_none()
    }

    /// Refuses all further writes. The previous ones still become durable.
    pub(super) fn close(&self) {
        self.queue().is_closing = true;
        self.budget.close();
        self.space().close();
        self.wake_committer.notify_one();
    }

    /// Notes that the log gets no more entries.
    pub(super) fn note_drained(&self) {
        self.queue().is_drained = true;
        self.wake_flusher.notify_one();
    }

    /// Does work for the log or a flush, and refuses writes for as long as it lacks [room](super::disk_space).
    ///
    /// # Errors
    /// When the work has failed for good. The caller must then fail the store.
    pub(super) fn with_room<T>(
        &self,
        work: Work,
        attempt: impl FnMut() -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let done = self.space().claim_until_done(attempt, |error| {
            self.note_shortage(work, error);
            if work == Work::Log {
                // Nobody waits for the writes that the log still lacks. They become durable later, or never.
                self.watermarks.all().for_each(|mark| mark.suspend(error));
            }
        })?;
        self.end_shortage(work);
        Ok(done)
    }

    /// Refuses writes until [`end_shortage`](Self::end_shortage), and wakes everybody who waits for a flush.
    pub(super) fn note_shortage(&self, work: Work, error: &StoreError) {
        self.backlog.iter().for_each(|backlog| backlog.give_way());
        let merged_bytes = if work == Work::Compaction { self.tree.stored().size_bytes() } else { 0 };
        let mut queue = self.queue();
        let is_first = queue.refusal().is_none();
        let unwritten_bytes = self.unflushed_bytes(&queue) + merged_bytes;
        queue.shortages.add(work, error, unwritten_bytes);
        let refusal = queue.refusal().unwrap_or(error).clone();
        (queue.flush_waiter, queue.frozen_waiter) = (None, None);
        // After a flush, the log can use its files again.
        queue.flush_wanted |=
            work == Work::Log && !self.flushed.is_reached(queue.position) && !self.are_flushes_stopped();
        self.flushed.suspend(&refusal);
        self.budget.close();
        drop(queue);
        self.wake_flusher.notify_one();
        if is_first {
            tracing::error!(error = %refusal, "the disk is full; the store is read-only until space is freed");
        }
    }

    /// Notes that work has room, if it had none. Writes resume unless there is another reason.
    pub(super) fn end_shortage(&self, work: Work) {
        let mut queue = self.queue();
        if !queue.shortages.has(work) {
            return;
        }
        queue.shortages.remove(work);
        if work == Work::Log {
            self.watermarks.all().for_each(Watermark::resume);
        }
        if queue.refusal().is_none() && !queue.is_closing {
            self.flushed.resume();
            self.budget.reopen();
            drop(queue);
            self.records_version.send_modify(|_| {});
            tracing::info!("disk space is available again; the store is accepting writes");
        }
    }

    fn unflushed_bytes(&self, queue: &Queue) -> u64 {
        let MemoryUse { active_bytes, frozen_bytes, .. } = self.tree.memory_use(&queue.active);
        (active_bytes + frozen_bytes) as u64
    }

    /// Refuses all further writes because of an error, and wakes everybody who waits. Only the first error is kept.
    pub(super) fn fail(&self, error: &StoreError) {
        let mut queue = self.queue();
        let is_first = queue.failure.is_none();
        // The store closes on a full disk. The errors must not have that kind, which says that they may pass.
        let (error, reason) = match error {
            StoreError::Failed { kind: FailureKind::DiskFull, reason } => {
                (&StoreError::failed(reason), format!("{error}; {}", space_needed(self.unflushed_bytes(&queue))))
            }
            _ => (error, error.to_string()),
        };
        (queue.flush_waiter, queue.frozen_waiter) = (None, None);
        let later = || StoreError::ReadOnly { kind: FailureKind::Other, reason: reason.clone() };
        let later = queue.failure.get_or_insert_with(later).clone();
        drop(queue);
        self.watermarks.close(error, &later);
        self.flushed.close(error, later);
        self.budget.close();
        self.space().close();
        self.end_merging();
        self.wake_committer.notify_one();
        self.wake_flusher.notify_one();
        // This comes last. If the log line cannot be written, everybody has been woken already.
        if is_first {
            tracing::error!(error = %reason, "a write failed; the store is read-only until it is restarted");
        }
    }

    /// Ends the committer's wait for more entries, since no thread is about to write any.
    pub(super) fn end_gathering(&self) {
        if self.is_gathering.load(Ordering::SeqCst) {
            // The committer holds the lock from its check until it waits. So this cannot happen between the two.
            drop(self.queue());
            self.wake_committer.notify_one();
        }
    }

    /// The [slack](pacing) of a flush. Its memory is always waited for.
    pub(super) fn flush_slack(&self) -> f64 {
        let slack = pacing::slack(self.budget.held(), self.unflushed_size_bytes_max / 4 * 3);
        if self.tree.tables().is_hurried() { 0.0 } else { slack.min(SLACK_IF_AWAITED) }
    }

    /// Whether the sweep may write. It takes no permits, and leaves half of the budget and the last runs to clients.
    pub(super) fn has_room_to_sweep(&self, queue: &Queue) -> bool {
        queue.refusal().is_none()
            && !self.budget.is_half_used()
            && self.new_runs.load(Ordering::Relaxed) + RUNS_LEFT_TO_CLIENTS < FREE_RUNS
    }

    /// Whether the active memtable must be flushed now.
    pub(super) fn is_flush_due(&self, queue: &Queue, memory_use: &MemoryUse) -> bool {
        // A flush for tombstones only speeds scans up. It waits for the end of a sweep, and for merges that are behind.
        let has_many_marks = memory_use.active_delete_marks.saturating_sub(queue.swept_rows) >= DELETE_MARKS_MAX;
        (has_many_marks && self.new_runs.load(Ordering::Relaxed) < RUNS_BEHIND)
            || (!self.are_flushes_stopped() && self.is_full(memory_use))
    }

    /// Whether the active memtable is large enough for a flush.
    fn is_full(&self, memory_use: &MemoryUse) -> bool {
        let new_log_bytes =
            || self.logged_bytes.load(Ordering::Relaxed) - self.frozen_log_bytes.load(Ordering::Relaxed);
        // Large tables need fewer merges. But during the flush, there must be memory for the next memtable.
        memory_use.active_bytes >= self.unflushed_size_bytes_max / 8 * 3
            || memory_use.active_bulks >= FLUSHED_BULKS_MIN
            || new_log_bytes() >= self.log_unflushed_bytes_max
    }

    /// Notes the growth of the log. If all writers wait for the budget, only this wakes the flusher.
    pub(super) fn note_log_growth(&self, queue: &mut Queue) {
        let memory_use = self.tree.memory_use(&queue.active);
        self.update_budget(queue, &memory_use);
        if queue.flusher_waits && self.is_flush_due(queue, &memory_use) {
            queue.flusher_waits = false;
            self.wake_flusher.notify_one();
        }
    }

    /// Updates the throttle and the budget after a flush or a merge.
    pub(super) fn tables_changed(&self) {
        let runs = self.tree.new_runs();
        self.update_throttle(runs);
        self.long_keys.update(&self.tree);
        let queue = self.queue();
        self.new_runs.store(runs, Ordering::Relaxed);
        self.budget.set_behind(runs >= RUNS_BEHIND);
        self.update_budget(&queue, &self.tree.memory_use(&queue.active));
        drop(queue);
        self.wake_flusher.notify_one();
    }

    fn update_throttle(&self, runs: usize) {
        let mut throttle = self.throttle.lock().unwrap_or_else(PoisonError::into_inner);
        let (throttle, inflow) = &mut *throttle;
        let came_per_second = inflow.look(Instant::now(), self.budget.admitted());
        self.budget.limit_rate(throttle.look(runs, came_per_second));
    }

    /// Stops the merger, even in the middle of a merge. The next start repeats that merge.
    pub(super) fn end_merging(&self) {
        self.tree.tables().stop_merging();
        self.merge_signal.end();
    }

    /// Sets smaller limits for frames.
    #[cfg(test)]
    pub(super) fn limit_frames(&mut self, limits: FrameLimits) {
        self.frame_limits = limits;
        self.queue().frame = FrameBuilder::new(limits);
    }

    /// Makes the flusher panic with the lock held.
    #[cfg(test)]
    pub(super) fn have_flusher_panic(&self) {
        let queue = self.queue();
        self.flusher_panics.store(true, Ordering::SeqCst);
        drop(queue);
        self.wake_flusher.notify_one();
    }

    /// Counts a writer that has to prepare its write again, until the result is dropped.
    #[cfg(test)]
    pub(super) fn overtaken_writer(&self) -> OvertakenWriter<'_> {
        OvertakenWriter::new(&self.overtaken_writers)
    }

    /// Makes a write as [`write`](Self::write) does, and calls a function after its preparation.
    #[cfg(test)]
    pub(super) fn write_around(
        &self,
        mut entry: LogEntry,
        meanwhile: impl FnOnce(),
    ) -> Result<LogPosition, StoreError> {
        let base = self.find(None, &mut entry)?;
        let encoded = self.encode(&entry)?;
        let prepared = self.prepare(base, &entry)?;
        meanwhile();
        self.apply(&mut entry, encoded, prepared)
    }
}

/// A writer that has to prepare its write again because of a sweep.
pub(super) struct OvertakenWriter<'a>(&'a AtomicUsize);

impl<'a> OvertakenWriter<'a> {
    /// Counts the writer. The caller must hold the lock of the queue, as a sweep does when it reads the count.
    fn new(writers: &'a AtomicUsize) -> Self {
        writers.fetch_add(1, Ordering::Relaxed);
        Self(writers)
    }
}

impl Drop for OvertakenWriter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
