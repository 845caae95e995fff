//! The committer is the thread that writes the log. It appends all waiting entries as one frame, and one sync makes
//! them durable.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::{io, mem};

use parking_lot::MutexGuard;

use super::backlog::Backlog;
use super::commit::{Commits, Queue};
use super::disk_space::Work;
use super::group_commit::{Gathered, Writers};
use super::idleness::Idleness;
use super::log::{FrameBuilder, KEPT_BUFFER_BYTES_MAX, Log};
use super::options::Durability;
use crate::support::receipt::watermark::LogPosition;
use crate::support::receipt::{FailureKind, StoreError};

/// The longest wait for more entries before a frame is written.
const GATHERING_MAX: Duration = Duration::from_millis(1);
/// A frame of this size does not wait for more entries.
const GATHERED_SIZE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// After this time without a write, the last frame is sealed.
const SEALED_AFTER: Duration = Duration::from_millis(100);

/// The thread's state.
pub(super) struct Committer<'a> {
    commits: &'a Commits,
    log: Log,
    durability: Durability,
    idleness: Option<Arc<Idleness>>,
    /// The time of the first append that is not synced yet.
    unsynced_since: Option<Instant>,
    /// The last entry that was appended.
    appended: LogPosition,
    /// The last entry that was synced.
    synced: LogPosition,
    writers: Writers,
}

/// The next task of the thread.
enum Task {
    /// Append the frame. Its first entry has this position.
    Append(LogPosition),
    /// Sync the appended frames.
    Sync,
    /// Seal the last frame.
    Seal,
    /// Wait until the log has its next file, and the backlog is within its memory limit.
    WaitForRoom,
    /// End, since nothing more will come.
    End,
}

impl<'a> Committer<'a> {
    pub(super) fn new(commits: &'a Commits, log: Log, durability: Durability, idleness: Option<Arc<Idleness>>) -> Self {
        // There may be writes already, but none of them is durable before this thread runs.
        let behind = commits.watermarks.durable.reached();
        let (appended, synced) = (behind, behind);
        let writers = Writers::default();
        Self { commits, log, durability, idleness, unsynced_since: None, appended, synced, writers }
    }

    /// Runs until the store closes or a write fails, and returns the log.
    pub(super) fn run(mut self) -> Log {
        let mut frame = FrameBuilder::new(self.commits.frame_limits);
        let timer = &self.commits.log.sync_timer;
        let _watching = timer.watch().inspect_err(|error| tracing::warn!(%error, "slow disk syncs will not be logged"));
        loop {
            let task = self.next_task(&mut frame);
            let began = Instant::now();
            timer.start(began);
            let done = match task {
                Task::Append(first) => self.append(&mut frame, first, began),
                Task::Sync => self.sync(began),
                Task::Seal => self.seal(),
                Task::WaitForRoom => self.wait_for_room(),
                Task::End => break,
            };
            if let Err(error) = done.and_then(|()| self.tend_files()) {
                self.commits.fail(&error);
                break;
            }
            timer.stop();
        }
        timer.stop();
        self.commits.note_drained();
        self.log
    }

    /// Frees the files that the tables have, and refuses writes if there is no room for the next file. The current one
    /// then still has room for the writes that were taken, so that hardly any has an unknown outcome.
    fn tend_files(&mut self) -> Result<(), StoreError> {
        let commits = self.commits;
        self.log.release(commits.flushed.reached()).map_err(log_error)?;
        if !self.log.has_tried_next_file() {
            return Ok(());
        }
        match commits.space().claim(|| self.log.secure_next_file().map_err(log_error)) {
            Err(error) if error.is_disk_full() => commits.note_shortage(Work::Log, &error),
            secured => secured?,
        }
        Ok(())
    }

    fn wait_for_room(&mut self) -> Result<(), StoreError> {
        let backlog = self.commits.backlog.as_deref();
        self.with_room(|log| backlog.map_or(Ok(()), Backlog::check_memory).and_then(|()| log.secure_next_file()))
    }

    /// Writes to the log, and repeats that for as long as the disk is full.
    fn with_room<T>(&mut self, mut write: impl FnMut(&mut Log) -> io::Result<T>) -> Result<T, StoreError> {
        let commits = self.commits;
        commits.with_room(Work::Log, || {
            commits.log.sync_timer.start(Instant::now());
            // Writes that were answered must not wait for room before they are synced.
            if self.unsynced_since.is_some() {
                self.sync(Instant::now())?;
            }
            let written = self.log.release(commits.flushed.reached()).and_then(|()| write(&mut self.log));
            // The wait for free space is not a stalled sync.
            written.inspect_err(|_| commits.log.sync_timer.stop()).map_err(log_error)
        })
    }

    /// Writes to the log, and takes no lock unless the disk is full.
    fn write<T>(&mut self, mut write: impl FnMut(&mut Log) -> io::Result<T>) -> Result<T, StoreError> {
        match write(&mut self.log).map_err(log_error) {
            Err(error) if error.is_disk_full() => self.with_room(write),
            written => written,
        }
    }

    /// Appends a frame, and notifies everybody who waits for its entries.
    fn append(&mut self, frame: &mut FrameBuilder, first: LogPosition, began: Instant) -> Result<(), StoreError> {
        let taken_bytes = self.write(|log| log.append(frame, first))?;
        self.appended = LogPosition(first.0 + u64::from(frame.count()) - 1);
        match self.durability {
            // The write itself may wait for the disk, so it is a part of the duration.
            Durability::Fsync => self.sync(began)?,
            Durability::NoneForBenches => {}
            Durability::Relaxed(_) => {
                self.unsynced_since.get_or_insert_with(Instant::now);
            }
        }
        if let Some(backlog) = &self.commits.backlog
            && backlog.append(first, frame.entries(), || self.commits.space().admit_compaction(0).is_ok())
            && let Err(error) = backlog.check_memory()
        {
            self.commits.note_shortage(Work::Log, &log_error(error));
        }
        self.commits.log.logged_entries.fetch_add(frame.count().into(), Ordering::Relaxed);
        self.commits.log.logged_bytes.fetch_add(taken_bytes, Ordering::Relaxed);
        self.commits.watermarks.durable.reach(self.appended);
        frame.clear(KEPT_BUFFER_BYTES_MAX);
        Ok(())
    }

    /// Syncs the log, and tells the waiting writers. `began` is the start of the measured duration.
    fn sync(&mut self, began: Instant) -> Result<(), StoreError> {
        self.log.sync().map_err(log_error)?;
        self.commits.log.sync_times.add_time(0, began.elapsed());
        self.commits.log.sync_writes.add(0, self.appended.0 - self.synced.0);
        self.unsynced_since = None;
        self.synced = self.appended;
        self.commits.log.syncs.fetch_add(1, Ordering::Relaxed);
        if let Some(synced) = &self.commits.watermarks.synced {
            synced.reach(self.synced);
        }
        Ok(())
    }

    /// Notes in the log that its last frame is on disk. Nobody waits for this.
    fn seal(&mut self) -> Result<(), StoreError> {
        let taken_bytes = self.write(Log::seal)?;
        self.commits.log.syncs.fetch_add(1, Ordering::Relaxed);
        self.commits.log.logged_bytes.fetch_add(taken_bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Waits for the next task. If it is an append, `frame` then has the entries.
    fn next_task(&mut self, frame: &mut FrameBuilder) -> Task {
        let commits = self.commits;
        let seal_at = self.log.wants_seal().then(|| Instant::now() + SEALED_AFTER);
        let mut queue = commits.queue();
        commits.note_growth(&mut queue);
        loop {
            if queue.failure.is_some() {
                return Task::End;
            }
            let sync_in = match (self.durability, self.unsynced_since) {
                (Durability::Relaxed(interval), Some(since)) => Some(interval.saturating_sub(since.elapsed())),
                _ => None,
            };
            let is_sync_wanted =
                self.synced < queue.committer.sync_wanted && queue.committer.sync_wanted <= self.appended;
            if sync_in.is_some_and(|sync_in| sync_in.is_zero() || queue.is_closing || is_sync_wanted) {
                return Task::Sync;
            }
            if queue.frame.count() > 0 {
                queue = self.gather(queue);
                mem::swap(frame, &mut queue.frame);
                commits.update_budget(&queue, &commits.tree.memory_use(&queue.active));
                let first = LogPosition(queue.position.0 + 1 - u64::from(frame.count()));
                drop(queue);
                return Task::Append(first);
            }
            if queue.is_closing {
                // The log has all writes, so the store can close without the next file.
                queue.shortages.remove(Work::Log);
                return Task::End;
            }
            if queue.shortages.has(Work::Log) {
                return Task::WaitForRoom;
            }
            let now = Instant::now();
            if sync_in.is_none() && seal_at.is_some_and(|seal_at| seal_at <= now) {
                return Task::Seal;
            }
            queue.committer.entries_wanted = Some(1);
            let wait = sync_in.or_else(|| Some(seal_at?.saturating_duration_since(now)));
            commits.wake_committer.wait_for(&mut queue, wait.unwrap_or(Duration::MAX));
            queue.committer.entries_wanted = None;
        }
    }

    /// Waits for more entries. The wait ends when there are as many as [`group_commit`](super::gathering) asks for, when
    /// no thread is busy with requests, or when it takes too long.
    fn gather<'q>(&mut self, mut queue: MutexGuard<'q, Queue>) -> MutexGuard<'q, Queue> {
        let Some(idleness) = &self.idleness else { return queue };
        let Some(wanted) = self.writers.entries_wanted() else {
            self.writers.learn(queue.frame.count(), Gathered::AtOnce);
            return queue;
        };
        let is_gathering = &self.commits.log.is_gathering;
        let deadline = Instant::now() + GATHERING_MAX;
        is_gathering.store(true, Ordering::SeqCst);
        let gathered = loop {
            if idleness.is_complete() {
                break Gathered::All;
            }
            if queue.frame.count() >= wanted {
                break Gathered::Enough;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || queue.is_closing || queue.frame.size_bytes() >= GATHERED_SIZE_BYTES_MAX {
                break Gathered::Late;
            }
            queue.committer.entries_wanted = Some(wanted);
            self.commits.wake_committer.wait_for(&mut queue, left);
        };
        queue.committer.entries_wanted = None;
        is_gathering.store(false, Ordering::SeqCst);
        self.writers.learn(queue.frame.count(), gathered);
        queue
    }
}

pub(super) fn log_error(error: io::Error) -> StoreError {
    StoreError::Failed { kind: FailureKind::of(&error), reason: format!("write-ahead log error: {error}") }
}
