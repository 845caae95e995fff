//! Syncs new tables piece by piece while they are written.
//!
//! One sync for a whole table of 64 MiB keeps the disk busy for a fifth of a second. The commit log would wait for it,
//! and so would all writers. With small pieces, the log waits for one piece at most.
//!
//! The system may report a failed write only once, and to whoever syncs first. Nobody knows which of the newest files
//! is whose, so an error fails every flush and compaction that runs at that time.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::mem;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::SystemTime;

use parking_lot::Mutex;

/// The size of a piece for a job that has no [slack](crate::store::pacing), in bytes.
pub(crate) const PIECE_BYTES: usize = 2 * 1024 * 1024;
/// With full slack, a job makes this many times as many syncs, so that each delays the log less.
const SYNCS_TIMES_MAX: f64 = 8.0;
const ASIDE_PIECE_BYTES: usize = 4 * PIECE_BYTES;
/// The number of newest tables that may still grow. Many flushes can end while a compaction writes one table.
const WATCHED_TABLES: usize = 24;

/// What all who write tables in a directory share.
#[derive(Default)]
pub(crate) struct Syncs {
    dir: PathBuf,
    /// This is locked during a sync, so that nobody misses an error that is on its way.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    failures: u64,
    last_failure: Option<(ErrorKind, String)>,
    is_paused: bool,
    /// The numbers of the newest tables, each with its size at its last sync.
    newest: BTreeMap<u64, Option<u64>>,
    /// The modification time of the directory when they were listed.
    listed_at: Option<SystemTime>,
}

impl State {
    /// A large store has thousands of tables, so this lists the directory only if it has changed.
    fn find_newest(&mut self, dir: &Path) -> io::Result<()> {
        let modified_at = Some(fs::metadata(dir)?.modified()?);
        if modified_at != self.listed_at {
            let number = |name: std::ffi::OsString| name.to_str()?.parse::<u64>().ok();
            let mut numbers: Vec<_> = fs::read_dir(dir)?.filter_map(|entry| number(entry.ok()?.file_name())).collect();
            numbers.sort_unstable();
            let newest = numbers.into_iter().rev().take(WATCHED_TABLES);
            self.newest = newest.map(|number| (number, self.newest.get(&number).copied().flatten())).collect();
            self.listed_at = modified_at;
        }
        Ok(())
    }
}

impl Syncs {
    /// The names of the files in the directory are rising numbers.
    pub(crate) fn new(dir: &Path) -> Arc<Self> {
        Arc::new(Self { dir: dir.to_owned(), ..Self::default() })
    }

    /// Stops or resumes all syncs of pieces. Without them, each error goes to the last sync of its own table.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.state.lock().is_paused = is_paused;
    }

    fn sync_newest(&self) {
        let mut state = self.state.lock();
        // A file that is not synced here is still synced at its end.
        if state.is_paused || state.find_newest(&self.dir).is_err() {
            return;
        }
        let State { newest, failures, last_failure, .. } = &mut *state;
        for (number, synced_bytes) in newest {
            let path = self.dir.join(number.to_string());
            let size_bytes = fs::metadata(&path).ok().map(|table| table.len());
            if mem::replace(synced_bytes, size_bytes) < size_bytes
                && let Ok(Err(error)) = File::open(path).map(|table| table.sync_data())
            {
                *failures += 1;
                *last_failure = Some((error.kind(), format!("cannot sync table {number}: {error}")));
            }
        }
    }
}

/// Counts the bytes that one flush or compaction writes.
pub(crate) struct Writeback {
    syncs: Arc<Syncs>,
    failures_before: u64,
    /// The bytes that remain of the current piece.
    remaining_bytes: usize,
}

impl Writeback {
    pub(crate) fn new(syncs: &Arc<Syncs>) -> Self {
        Self { syncs: syncs.clone(), failures_before: syncs.state.lock().failures, remaining_bytes: piece_bytes(1.0) }
    }

    /// Counts bytes. After each piece, this syncs the tables that have grown, and returns true.
    pub(crate) fn note(&mut self, bytes: usize, slack: impl FnOnce() -> f64) -> io::Result<bool> {
        self.remaining_bytes = self.remaining_bytes.saturating_sub(bytes);
        if self.remaining_bytes > 0 {
            return Ok(false);
        }
        self.remaining_bytes = piece_bytes(slack());
        self.syncs.sync_newest();
        self.check().map(|()| true)
    }

    /// # Errors
    /// When a sync has failed since the work began. Its tables must not be used then.
    pub(crate) fn check(&self) -> io::Result<()> {
        let state = self.syncs.state.lock();
        match state.last_failure.as_ref().filter(|_| state.failures != self.failures_before) {
            Some((kind, text)) => Err(io::Error::new(*kind, text.clone())),
            None => Ok(()),
        }
    }
}

fn piece_bytes(slack: f64) -> usize {
    (PIECE_BYTES as f64 / (1.0 + (SYNCS_TIMES_MAX - 1.0) * slack)) as usize
}

/// A [`Writeback`] on a thread of its own, for a writer that has the disk to itself.
pub(crate) struct WritebackAside {
    pieces: SyncSender<()>,
    thread: JoinHandle<io::Result<()>>,
    written_bytes: usize,
}

impl WritebackAside {
    pub(crate) fn start(syncs: &Arc<Syncs>) -> io::Result<Self> {
        let ((pieces, written), mut writeback) = (sync_channel(1), Writeback::new(syncs));
        let sync = move || written.iter().try_for_each(|()| writeback.note(PIECE_BYTES, || 0.0).map(drop));
        Ok(Self { pieces, thread: thread::Builder::new().name("writeback".to_owned()).spawn(sync)?, written_bytes: 0 })
    }

    pub(crate) fn note(&mut self, bytes: usize) {
        self.written_bytes += bytes;
        if self.written_bytes >= ASIDE_PIECE_BYTES {
            self.written_bytes = 0;
            // Otherwise a sync is due already, or has failed.
            let _ = self.pieces.try_send(());
        }
    }

    /// # Errors
    /// When a sync has failed. The tables must not be used then.
    pub(crate) fn finish(self) -> io::Result<()> {
        drop(self.pieces);
        self.thread.join().unwrap_or_else(|_| Err(io::Error::other("a thread has panicked")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_lies_beside_tables_is_no_obstacle() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("7"), b"table").unwrap();
        fs::write(dir.path().join("notes"), b"none").unwrap();
        let mut writeback = Writeback::new(&Syncs::new(dir.path()));
        assert!(writeback.note(PIECE_BYTES, || 0.0).unwrap());
        assert!(Writeback::new(&Syncs::new(&dir.path().join("gone"))).note(PIECE_BYTES, || 0.0).unwrap());
    }

    #[test]
    fn a_job_with_slack_syncs_smaller_pieces() {
        let dir = tempfile::tempdir().unwrap();
        let syncs = [0.0, 1.0].map(|slack| {
            let mut writeback = Writeback::new(&Syncs::new(dir.path()));
            (0..4 * 1024).filter(|_| writeback.note(PIECE_BYTES / 1024, || slack).unwrap()).count()
        });
        assert_eq!(syncs, [4, 32]);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_failed_sync_fails_all_who_write_at_that_time_and_no_later_one() {
        let dir = tempfile::tempdir().unwrap();
        let syncs = Syncs::new(dir.path());
        let (mut flush, compaction) = (Writeback::new(&syncs), Writeback::new(&syncs));
        // This device cannot be synced.
        std::os::unix::fs::symlink("/dev/null", dir.path().join("7")).unwrap();
        (8..20).for_each(|newer| fs::write(dir.path().join(newer.to_string()), b"table").unwrap());
        assert!(flush.note(PIECE_BYTES, || 0.0).is_err());
        fs::remove_file(dir.path().join("7")).unwrap();
        assert!(compaction.check().is_err() && flush.note(PIECE_BYTES, || 0.0).is_err());
        assert!(Writeback::new(&syncs).note(PIECE_BYTES, || 0.0).is_ok());
    }
}
