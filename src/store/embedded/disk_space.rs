//! Shares the free space of the disk. The commit log and flushes come first, and compactions get what is left.
//!
//! - A compaction leaves a *reserve* for the rows that are not in the tables yet. It does not begin if it clearly cannot
//!   fit, and it ends once it reaches the reserve, or once the log or a flush lacks room.
//! - Work that lacks room is repeated until it succeeds. Meanwhile there is a *shortage*, and writes are refused.
//!
//! An error of the kind [`FailureKind::DiskFull`] always means that the work can be repeated: it has left nothing that
//! is trusted later. So whoever fails to sync a file that stays must report another kind.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use rustix::io::Errno;
use rustix::process::{Resource, geteuid, getrlimit};

use crate::support::receipt::{FailureKind, StoreError};

/// The interval at which work that lacks room looks at the disk.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Unless more space is free, work is repeated after this many times the duration of its last attempt.
const RETRY_TIMES: u32 = 10;
/// Free space must grow by this many bytes and by this part to count as more.
const GROWTH_BYTES_MIN: u64 = 1024 * 1024;
const GROWTH_PART: u64 = 16;
/// The longest wait for a compaction to end. It notices nothing while it only drops rows.
const COMPACTION_WAIT_MAX: Duration = Duration::from_secs(2);
/// The size at which a flush begins another file, in bytes.
const FLUSHED_FILE_BYTES: u64 = 64 * 1024 * 1024;
/// The disk space for a new log, and for the lists of a start, in bytes.
const START_BYTES: u64 = 20 * 1024 * 1024;

const SPACE_NEEDED: &str = "to accept writes, the server needs";

/// Tells the operator how much of a full disk to free. Rows take less space in a table than in a memtable.
pub(super) fn space_needed(unwritten_bytes: u64) -> String {
    format!("{SPACE_NEEDED} {} bytes of free disk space", unwritten_bytes + START_BYTES)
}

/// The text of an error without that advice, for a store on which no server starts.
pub(crate) fn without_space_needed(error: &str) -> &str {
    error.rsplit_once(SPACE_NEEDED).map_or(error, |(cause, _)| cause.trim_end_matches("; "))
}

/// The disk of a store.
#[derive(Default)]
pub(crate) struct DiskSpace {
    dir: PathBuf,
    /// The write budget and the size of a file of the log, in bytes. Tables without a log have neither.
    limits: OnceLock<(u64, u64)>,
    /// The bytes of writes that are not in the tables yet.
    pending_bytes: AtomicU64,
    /// The number of threads that need the room of a running compaction.
    claims: AtomicUsize,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    is_compacting: bool,
    is_closed: bool,
}

impl DiskSpace {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, ..Self::default() }
    }

    pub(super) fn set_limits(&self, unflushed_bytes_max: u64, log_file_bytes: u64) {
        self.limits.get_or_init(|| (unflushed_bytes_max, log_file_bytes));
    }

    pub(super) fn note_pending(&self, bytes: usize) {
        self.pending_bytes.store(bytes as u64, Ordering::Relaxed);
    }

    /// The space that compactions leave, in bytes: for the flush of the pending writes, for as many more as the write
    /// budget admits meanwhile, and for the next two files of the log.
    pub(super) fn reserve_bytes(&self) -> u64 {
        let (unflushed_bytes_max, log_file_bytes) = self.limits.get().copied().unwrap_or_default();
        let pending = self.pending_bytes.load(Ordering::Relaxed);
        pending + pending.min(unflushed_bytes_max.saturating_sub(pending)) + 2 * log_file_bytes
    }

    /// The free bytes, with those that the file system keeps for root if `is_root`. Some file systems do not tell.
    fn free_bytes(&self, is_root: bool) -> u64 {
        match rustix::fs::statvfs(&self.dir) {
            Ok(disk) if disk.f_blocks > 0 => {
                (if is_root { disk.f_bfree } else { disk.f_bavail }).saturating_mul(disk.f_frsize)
            }
            _ => u64::MAX,
        }
    }

    /// Runs a compaction, which must have removed its unfinished files when it returns.
    pub(super) fn compacting<T>(&self, compact: impl FnOnce() -> T) -> T {
        self.state.lock().is_compacting = true;
        let done = compact();
        self.state.lock().is_compacting = false;
        self.changed.notify_all();
        done
    }

    /// Whether a running compaction must end at once.
    pub(super) fn is_claimed(&self) -> bool {
        self.claims.load(Ordering::Relaxed) > 0
    }

    /// # Errors
    /// When a compaction may not write so many more bytes.
    pub(super) fn admit_compaction(&self, bytes: u64) -> io::Result<()> {
        if self.is_claimed() || self.free_bytes(false) < self.reserve_bytes().saturating_add(bytes) {
            return Err(io::Error::new(ErrorKind::StorageFull, "not enough disk space for compaction"));
        }
        Ok(())
    }

    /// # Errors
    /// When a flush of so many bytes would only fill the disk and fail.
    pub(super) fn admit_flush(&self, bytes: u64) -> io::Result<()> {
        if getrlimit(Resource::Fsize).current.is_some_and(|limit| limit < bytes.min(FLUSHED_FILE_BYTES)) {
            return Err(Errno::FBIG.into());
        }
        if self.free_bytes(geteuid().is_root()) < bytes { Err(Errno::NOSPC.into()) } else { Ok(()) }
    }

    /// Does work for the log or a flush. If it lacks room, this ends a running compaction, and repeats it once.
    pub(super) fn claim<T>(&self, mut work: impl FnMut() -> Result<T, StoreError>) -> Result<T, StoreError> {
        match work() {
            Err(error) if error.is_disk_full() => {}
            done => return done,
        }
        self.claims.fetch_add(1, Ordering::Relaxed);
        self.changed.wait_while_for(&mut self.state.lock(), |state| state.is_compacting, COMPACTION_WAIT_MAX);
        let done = work();
        self.claims.fetch_sub(1, Ordering::Relaxed);
        done
    }

    /// Repeats the work until the disk has space for it. Calls `lacks_room` after each attempt that found the disk full.
    ///
    /// # Errors
    /// Any other error of the work, and its last one when the store closes.
    pub(super) fn claim_until_done<T>(
        &self,
        mut work: impl FnMut() -> Result<T, StoreError>,
        lacks_room: impl Fn(&StoreError),
    ) -> Result<T, StoreError> {
        loop {
            let began = Instant::now();
            let error = match self.claim(&mut work) {
                Err(error) if error.is_disk_full() => error,
                done => return done,
            };
            let retry = self.retry(began, Some(&error));
            lacks_room(&error);
            loop {
                if !self.pause() {
                    return Err(error);
                }
                if self.is_due(&retry, Duration::ZERO) {
                    break;
                }
            }
        }
    }

    /// Waits until it is time for another look at the disk. Returns false if the store closes.
    pub(super) fn pause(&self) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| !state.is_closed, POLL_INTERVAL);
        !state.is_closed
    }

    /// Notes that work which began at a time has failed, or has given up without an error.
    pub(super) fn retry(&self, began: Instant, error: Option<&StoreError>) -> Retry {
        let free_bytes = if error.is_some_and(StoreError::is_disk_full) { self.free_bytes(false) } else { u64::MAX };
        Retry { failed_at: Instant::now(), took: began.elapsed(), free_bytes }
    }

    /// Whether it is time for the next attempt. A quota does not show in the free space, so time alone is enough.
    pub(super) fn is_due(&self, retry: &Retry, pause_min: Duration) -> bool {
        let more_bytes = retry.free_bytes.saturating_add(retry.free_bytes / GROWTH_PART + GROWTH_BYTES_MIN);
        retry.failed_at.elapsed() >= (retry.took * RETRY_TIMES).max(pause_min) || self.free_bytes(false) > more_bytes
    }

    /// Ends all waits for room.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_all();
    }
}

/// An attempt that has failed.
pub(super) struct Retry {
    failed_at: Instant,
    took: Duration,
    free_bytes: u64,
}

/// Work without which the store can take no writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Log,
    Flush,
    /// A compaction, once there are so many runs that nothing is flushed.
    Compaction,
}

/// The work that waits for room, each with the error for writes.
#[derive(Default)]
pub(super) struct Shortages(Vec<(Work, StoreError)>);

impl Shortages {
    /// Adds work that may have to write so many bytes, unless it waits already.
    pub(super) fn add(&mut self, work: Work, error: &StoreError, unwritten_bytes: u64) {
        if !self.has(work) {
            let reason = format!(
                "{error}; {}; once that space is available, a running server resumes by itself",
                space_needed(unwritten_bytes)
            );
            self.0.push((work, StoreError::ReadOnly { kind: FailureKind::DiskFull, reason }));
        }
    }

    pub(super) fn has(&self, work: Work) -> bool {
        self.0.iter().any(|(waiting, _)| *waiting == work)
    }

    pub(super) fn remove(&mut self, work: Work) {
        self.0.retain(|(waiting, _)| *waiting != work);
    }

    /// The error for writes, if any work waits.
    pub(super) fn refusal(&self) -> Option<&StoreError> {
        self.0.first().map(|(_, refusal)| refusal)
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn the_reserve_follows_the_pending_writes() {
        let space = DiskSpace::default();
        space.set_limits(640 * MIB, 8 * MIB);
        for (pending, reserve) in [(0, 16), (10, 36), (240, 496), (400, 656), (700, 716)] {
            space.note_pending((pending * MIB) as usize);
            assert_eq!(space.reserve_bytes(), reserve * MIB);
        }
    }

    #[test]
    fn work_that_lacks_room_ends_a_compaction_and_causes_no_shortage() {
        let space = DiskSpace::default();
        let is_compacting = || space.state.lock().is_compacting;
        thread::scope(|scope| {
            scope.spawn(|| {
                space.compacting(|| {
                    while space.admit_compaction(0).is_ok() {
                        thread::yield_now();
                    }
                });
            });
            while !is_compacting() {
                thread::yield_now();
            }
            let full = StoreError::Failed { kind: FailureKind::DiskFull, reason: String::new() };
            let flush = || if is_compacting() { Err(full.clone()) } else { Ok(()) };
            assert_eq!(space.claim_until_done(flush, |_| panic!("writes are refused")), Ok(()));
        });
        assert!(space.admit_compaction(0).is_ok());
    }
}
