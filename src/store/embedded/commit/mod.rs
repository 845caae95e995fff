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

mod failures;
mod flushes;
mod index_checks;
mod writes;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Instant, SystemTime};

use bytes::Bytes;
use crossbeam_utils::CachePadded;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::watch;

use super::backlog::Backlog;
use super::change_rows::{OpenChunks, Signals};
use super::disk_space::{DiskSpace, Shortages};
use super::expiry_rows::{CurrentRules, stored_rules};
use super::log::{FrameBuilder, FrameLimits};
use super::long_keys::LongKeys;
use super::merge_signal::MergeSignal;
use super::objects::copy::ActiveCopy;
use super::objects::sweep::Sweeps;
use super::options::RowLimits;
use super::sync_timer::SyncTimer;
use super::throttle::{Inflow, Throttle};
use super::tree::Tree;
use super::tree::changes::ChangedRows;
use super::tree::memtable::{Memtable, SequenceNumber};
use super::tree::transient::TransientRows;
use crate::domain::dot::Dot;
use crate::domain::feed::Feeds;
use crate::store::write_budget::WriteBudget;
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::{LogPosition, Watermark, Watermarks};
use crate::support::telemetry::histogram::Histogram;
use crate::support::telemetry::measure::{DurableCounts, Measure};
use crate::support::telemetry::metrics;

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
    pub(super) rules: CurrentRules,
    /// The memory that the rows of one write may take, in bytes.
    pub(super) write_bytes_max: usize,
    queue: CachePadded<Mutex<Queue>>,
    pub(super) log: LogProgress,
    pub(super) tables: TableProgress,
    pub(super) wake_committer: Condvar,
    pub(super) wake_flusher: Arc<Condvar>,
    /// Permits for writes, within the memory for rows that are not in the tables yet.
    pub(super) budget: WriteBudget,
    throttle: Mutex<(Throttle, Inflow)>,
    /// The number of writers that have to prepare a write again because of a sweep. No sweep ends before they have
    /// written. So no writer has to do it twice.
    overtaken_writers: AtomicUsize,
    /// The position up to which the tables hold everything durably.
    pub(super) flushed: Watermark,
    /// The version of the records. Receivers are also notified when writes resume.
    pub(super) records_version: watch::Sender<u64>,
    pub(super) merge_signal: MergeSignal,
    /// The positions up to which the log is written. Receipts wait for them.
    pub(super) watermarks: Arc<Watermarks>,
    /// Gets a copy of each log entry, if the server has an archive.
    pub(super) backlog: Option<Arc<Backlog>>,
    pub(super) feed_signals: Signals,
    /// Whether the log only counts the writes, because nobody will replay it.
    pub(super) is_unlogged: AtomicBool,
    /// Makes the flusher panic.
    #[cfg(test)]
    pub(super) flusher_panics: AtomicBool,
}

/// What the committer has done. Other threads read it without the lock.
#[derive(Default)]
pub(super) struct LogProgress {
    /// Whether the committer waits for more entries than there are.
    pub(super) is_gathering: AtomicBool,
    /// The number of entries that are in the log.
    pub(super) logged_entries: AtomicU64,
    /// The number of syncs of the log.
    pub(super) syncs: AtomicU64,
    /// The bytes that were written to the log since the start.
    pub(super) logged_bytes: AtomicU64,
    pub(super) sync_timer: SyncTimer,
    /// The duration of each sync, and the number of writes that it made durable.
    pub(super) sync_times: Histogram,
    pub(super) sync_writes: Histogram,
}

/// What the flusher and the merger have done. Other threads read it without the lock.
#[derive(Default)]
pub(super) struct TableProgress {
    /// The value of `logged_bytes` when the last memtable was frozen.
    frozen_log_bytes: AtomicU64,
    /// The value of `logged_bytes` at the position `Commits::flushed`.
    flushed_log_bytes: AtomicU64,
    /// The number of runs of new tables.
    new_runs: AtomicUsize,
    /// The duration of each flush and of each merge.
    pub(super) flush_times: Histogram,
    pub(super) merge_times: Histogram,
}

/// The state that every write changes, behind one lock.
pub(super) struct Queue {
    /// The position of the last write.
    pub(super) position: LogPosition,
    /// The memtable that takes the rows.
    pub(super) active: Arc<Memtable>,
    /// The entries that are not in the log yet.
    pub(super) frame: FrameBuilder,
    pub(super) committer: CommitterState,
    pub(super) flusher: FlusherState,
    pub(super) feeds: FeedState,
    pub(super) sweeps: Sweeps,
    pub(super) copy: Option<ActiveCopy>,
    pub(super) transient: TransientRows,
    pub(super) taken_terms: index_checks::TakenTerms,
    /// In a server, its actor and the latest time that it has written. Flushes store this as the bound of the clock.
    pub(super) last_dot: Option<Dot>,
    /// The reason why the store takes no more writes until a restart.
    pub(super) failure: Option<StoreError>,
    /// The reasons why the store takes no writes until the disk has free space.
    pub(super) shortages: Shortages,
    pub(super) is_closing: bool,
    /// Whether the log has all entries, and none will follow.
    pub(super) is_drained: bool,
}

/// What the committer waits for.
#[derive(Default)]
pub(super) struct CommitterState {
    /// While the committer waits, the number of entries that wakes it.
    pub(super) entries_wanted: Option<u32>,
    /// Somebody waits until everything up to this position is synced. This sync takes place at once, even if none is
    /// due.
    pub(super) sync_wanted: LogPosition,
}

/// What the flusher is doing, and who waits for it.
#[derive(Default)]
pub(super) struct FlusherState {
    pub(super) is_waiting: bool,
    /// Whether somebody waits for a flush.
    pub(super) flush_wanted: bool,
    /// When a backup, checkpoint or export has last asked for a flush.
    flush_wanted_at: Option<Instant>,
    /// Gets a message when the next memtable is flushed.
    pub(super) flush_waiter: Option<mpsc::Sender<()>>,
    /// Gets a message when the frozen memtable is flushed.
    pub(super) frozen_waiter: Option<mpsc::Sender<()>>,
    /// The last two freezes, the later one first. The tables have the state of one of them, or that of the start.
    pub(super) freezes: [Option<(LogPosition, SystemTime)>; 2],
    /// The sequence number at which the active memtable began.
    pub(super) frozen_at: SequenceNumber,
    /// The sequence number at which a sweep or cleanup last wrote the header of an object.
    pub(super) swept_at: SequenceNumber,
    /// Whether a sweep has work. The flusher then wakes by itself for the next step.
    pub(super) is_sweeping: bool,
}

/// The change feeds, and their open chunks.
#[derive(Default)]
pub(super) struct FeedState {
    /// The change feeds, if there are any.
    pub(super) current: Option<Arc<Feeds>>,
    pub(super) chunks: OpenChunks,
    /// No bucket with a feed has a write after this position.
    pub(super) head: LogPosition,
}

impl Queue {
    /// The reason why the store takes no writes.
    pub(super) fn refusal(&self) -> Option<&StoreError> {
        self.failure.as_ref().or(self.shortages.refusal())
    }
}

impl Commits {
    /// Commits that continue after `position`. The tree has everything up to it.
    pub(super) fn new(
        tree: Tree,
        limits: RowLimits,
        unflushed_size_bytes_max: usize,
        log_unflushed_bytes_max: u64,
        position: LogPosition,
    ) -> Result<Self, StoreError> {
        let sweeps = Sweeps::load(&tree.view())?;
        let rules = CurrentRules::default();
        rules.set(&Arc::new(stored_rules(&tree.view())));
        let active = tree.active();
        let budget = WriteBudget::new(unflushed_size_bytes_max);
        budget.set_held(tree.memory_use(&active).size_bytes());
        let queue = Queue {
            position,
            active,
            frame: FrameBuilder::default(),
            committer: CommitterState::default(),
            flusher: FlusherState::default(),
            feeds: FeedState { head: position, ..FeedState::default() },
            sweeps,
            copy: None,
            transient: TransientRows::default(),
            taken_terms: Default::default(),
            last_dot: None,
            failure: None,
            shortages: Shortages::default(),
            is_closing: false,
            is_drained: false,
        };
        let flushed = Watermark::default();
        flushed.reach(position);
        Ok(Self {
            wake_flusher: tree.garbage().objects.signal.clone(),
            tree,
            limits,
            unflushed_size_bytes_max,
            log_unflushed_bytes_max,
            frame_limits: FrameLimits::default(),
            long_keys: LongKeys::default(),
            rules,
            write_bytes_max: usize::MAX,
            queue: CachePadded::new(Mutex::new(queue)),
            log: LogProgress::default(),
            tables: TableProgress::default(),
            wake_committer: Condvar::new(),
            budget,
            throttle: Mutex::new((Throttle::default(), Inflow::new(Instant::now()))),
            overtaken_writers: AtomicUsize::new(0),
            flushed,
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
            queue.committer.sync_wanted = queue.position;
            drop(queue);
            self.wake_committer.notify_one();
        }
    }

    pub(super) fn queue(&self) -> MutexGuard<'_, Queue> {
        // A thread that panicked with the lock has made its write either completely or not at all.
        self.queue.lock()
    }

    /// Notes the transient rows of a change that was prepared at `seen`, and has just been applied as `sequence`.
    pub(super) fn note_transient(
        &self,
        queue: &mut Queue,
        keys: Vec<Bytes>,
        seen: SequenceNumber,
        sequence: SequenceNumber,
    ) {
        // After a freeze, the tombstones hide rows of the frozen memtable.
        if seen > queue.flusher.frozen_at {
            queue.transient.add(keys, sequence, queue.position);
            queue.transient.remove_unread(&self.tree, &queue.active, self.watermarks.durable.reached());
        }
    }

    /// Changes rows for background work, without a log entry. They become durable with the next flush, so losing them in
    /// a crash must be harmless.
    pub(super) fn write_unlogged(&self, queue: &Queue, rows: ChangedRows) -> SequenceNumber {
        let sequence = self.tree.write(&queue.active, rows, queue.position);
        self.update_budget(queue, &self.tree.memory_use(&queue.active));
        sequence
    }

    /// Takes the lock, unless the store refuses writes.
    #[inline(always)]
    pub(super) fn writable_queue(&self) -> Result<MutexGuard<'_, Queue>, StoreError> {
        let queue = self.queue();
        match queue.is_closing.then_some(&StoreError::Closed).or(queue.refusal()) {
            Some(refusal) => Err(refusal.clone()),
            None => Ok(queue),
        }
    }

    /// Whether there are unfinished sweeps, or cleanups that have not begun.
    pub(super) fn has_sweeps(&self, queue: &Queue) -> bool {
        self.limits.rows_swept_per_step_max > 0 && (!queue.sweeps.is_empty() || self.tree.garbage().objects.has_due())
    }

    pub(super) fn has_overtaken_writers(&self) -> bool {
        self.overtaken_writers.load(Ordering::Relaxed) > 0
    }

    pub(super) fn durable_counts(&self) -> DurableCounts {
        let (writes, syncs) = (self.log.logged_entries.load(Ordering::Relaxed), self.log.syncs.load(Ordering::Relaxed));
        DurableCounts { writes, syncs }
    }

    /// The metrics of the log and of background work.
    pub(super) fn measures(&self) -> [Measure; 13] {
        let (sweeps, copies) = {
            let queue = self.queue();
            (queue.sweeps.len(), usize::from(queue.copy.is_some()))
        };
        [
            Measure::new(&metrics::STORE_MEMORY_NEEDED_BYTES, self.long_keys.memory_needed_bytes()),
            Measure::new(&metrics::STORE_SWEEPS_PENDING, sweeps),
            Measure::new(&metrics::STORE_CLEANUPS_PENDING, copies + self.tree.garbage().objects.due_count()),
            Measure::new(&metrics::STORE_SYNC_AGE, self.log.sync_timer.age().as_secs_f64()),
            Measure::new(&metrics::STORE_SYNC_DURATION, self.log.sync_times.read(0)),
            Measure::new(&metrics::STORE_SYNC_WRITES, self.log.sync_writes.read(0)),
            Measure::new(&metrics::STORE_LOG_WRITTEN_BYTES, self.log.logged_bytes.load(Ordering::Relaxed)),
            Measure::new(&metrics::STORE_LOG_BYTES, self.unflushed_log_bytes()),
            Measure::new(&metrics::STORE_FLUSH_DURATION, self.tables.flush_times.read(0)),
            Measure::new(&metrics::STORE_MERGE_DURATION, self.tables.merge_times.read(0)),
            Measure::new(&metrics::STORE_FLUSHES_STOPPED, self.are_flushes_stopped()),
            Measure::new(&metrics::STORE_WRITE_LIMIT, self.budget.rate_limit().unwrap_or_default()),
            Measure::new(&metrics::STORE_WRITERS_WAITING, self.budget.waiting()),
        ]
    }

    pub(super) fn space(&self) -> &DiskSpace {
        self.tree.tables().space()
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

    /// Ends the committer's wait for more entries, since no thread is about to write any.
    pub(super) fn end_gathering(&self) {
        if self.log.is_gathering.load(Ordering::SeqCst) {
            // The committer holds the lock from its check until it waits. So this cannot happen between the two.
            drop(self.queue());
            self.wake_committer.notify_one();
        }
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
