//! The backlog holds the durable writes that have not been archived yet.
//!
//! The committer appends each frame of the write-ahead log here too, before its writes are acknowledged, so the log can
//! reuse its files whatever the archive does.
//!
//! New commits are not synced. While the disk is full, they are held in memory and uploaded from there. Three rules let a
//! restart recover them from the write-ahead log, even after a power failure:
//!
//! - A flush, after which the log may discard entries, first [makes the backlog durable](Backlog::prepare_flush).
//! - A restart checks the entries after the last flush, and replaces everything from the first missing one on.
//! - A file is deleted only when the name of a later one is durable, because it records where the replay continues.
//!
//! The backlog is *lost* if it exceeds its limit, if space runs out while uploads are stalled, or after any other I/O
//! error. The archive then has a gap until its next base backup.

mod commits;
mod file;
mod recovery;

use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::directory::BACKLOG_DIR;
use super::log_entry;
use crate::domain::dot::Time;
use crate::support::receipt::watermark::LogPosition;
use crate::support::receipt::{FailureKind, StoreError};
use crate::support::telemetry::task::block_in_place;
use crate::support::wall_clock;

pub(crate) use self::commits::Commit;
pub(crate) use self::file::BacklogFile;

/// A file ends with the commit that reaches this size.
const FILE_BYTES: u64 = 8 * 1024 * 1024;
/// A larger frame becomes several commits.
const COMMIT_BYTES: usize = 1024 * 1024;
/// The size that is tolerated on a full disk. With more in memory, the store refuses writes. With more in total, the
/// backlog is dropped once uploads are stalled.
const TOLERATED_BYTES: u64 = 2 * FILE_BYTES;
/// Uploads count as stalled when a sealed file has been next in line for this long.
const STALLED_AFTER: Duration = Duration::from_secs(30);
const NO_SPACE: &str = "disk space ran out while uploads to the archive were stalled";

/// Files with the entries of consecutive positions.
pub(crate) struct Backlog {
    dir: PathBuf,
    bytes_max: u64,
    state: Mutex<State>,
    upload_due: Notify,
}

#[derive(Default)]
struct State {
    sealed: VecDeque<BacklogFile>,
    /// The file that receives new entries. There is none while the backlog is lost.
    open: Option<BacklogFile>,
    /// Appends to the open file. It exists only while all files are completely on disk.
    writer: Option<BufWriter<File>>,
    /// An archived file that stays on disk until a later file can be created.
    retained: Option<PathBuf>,
    /// The path, without extension, of the first file that may have changed since the last sync.
    unsynced_from: PathBuf,
    /// When the oldest sealed file became the next one to upload.
    waiting_since: Option<Instant>,
    /// The argument of a `skip_through` call that has not been applied yet.
    archived: Option<u64>,
    /// The position of the last entry that the store has made durable.
    position: u64,
    /// The time of the last commit. It never decreases, even if the clock does: a restore selects the commits of a
    /// segment by their times, and they must form a prefix.
    time_us: u64,
    bytes: u64,
    losses: u64,
    loss: Option<String>,
}

/// The state of a backlog at one moment.
pub(crate) struct BacklogState {
    /// The position before its first entry. `None` while it is lost.
    pub(crate) shipped: Option<u64>,
    pub(crate) position: u64,
    pub(crate) bytes: u64,
    /// The time of its oldest entry that a restore needs.
    pub(crate) data_since_us: Option<u64>,
    /// How often it was lost since it was made, and the last reason.
    pub(crate) losses: u64,
    pub(crate) loss: Option<String>,
}

impl Backlog {
    /// It does nothing until a store is opened with it.
    pub(crate) fn new(data_dir: &Path, bytes_max: u64) -> Self {
        Self { dir: data_dir.join(BACKLOG_DIR), bytes_max, state: Mutex::default(), upload_due: Notify::new() }
    }

    /// Its directory. Files with other extensions than its own may be there too.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // The holder may be waiting for the disk. After a panic, a file may lack a commit, which its reader notices.
        self.state.try_lock().unwrap_or_else(|| block_in_place(|| self.state.lock()))
    }

    /// Adds the entries of a frame, each after its length. `has_room` tells whether the disk can spare another file.
    /// Returns whether the caller must [check the memory](Self::check_memory).
    pub(super) fn append(&self, first: LogPosition, entries: &[u8], has_room: impl Fn() -> bool) -> bool {
        let mut guard = self.lock();
        let state = &mut *guard;
        state.position = first.0 - 1;
        self.advance_time(state);
        for part in commits::parts(entries, COMMIT_BYTES) {
            if let Err(error) = state.add_commit(part) {
                state.lose_after_write(&error);
            }
            let Some(file) = &state.open else { continue };
            match () {
                () if state.bytes > self.bytes_max => state.lose("it has reached archive_backlog_bytes_max".to_owned()),
                () if file.size_bytes() < FILE_BYTES => {}
                () if state.is_stalled() && !has_room() => state.lose(NO_SPACE.to_owned()),
                () => self.request_upload(state),
            }
        }
        state.writer.is_none() && state.bytes > TOLERATED_BYTES
    }

    /// # Errors
    /// When too much is held in memory and the disk is still full. The store must refuse writes until this succeeds.
    pub(super) fn check_memory(&self) -> io::Result<()> {
        let mut state = self.lock();
        let memory_bytes: u64 = state.files().map(|file| file.tail.len() as u64).sum();
        if memory_bytes > TOLERATED_BYTES { self.write_to_disk(&mut state) } else { Ok(()) }
    }

    /// Ensures that a restart will not need the write-ahead log to recover the present entries.
    ///
    /// # Errors
    /// When the disk is full. The flush must be retried later, when there is space or the entries are archived.
    pub(super) fn prepare_flush(&self) -> Result<(), StoreError> {
        let mut state = self.lock();
        match self.write_to_disk(&mut state) {
            Ok(()) => {}
            Err(_) if state.is_stalled() => state.lose(NO_SPACE.to_owned()),
            Err(error) => {
                self.request_upload(&mut state);
                let reason = format!("the archive backlog: {error}");
                return Err(StoreError::Failed { kind: FailureKind::DiskFull, reason });
            }
        }
        self.sync(state);
        Ok(())
    }

    /// Syncs the changed files and their names. Writes continue meanwhile.
    fn sync(&self, mut state: MutexGuard<'_, State>) {
        let unfinished = state.sealed.iter().find(|file| !file.is_on_disk()).or(state.open.as_ref());
        let Some(next) = unfinished.map(|file| file.path.with_extension("")) else { return };
        let from = std::mem::replace(&mut state.unsynced_from, next);
        drop(state);
        // This includes archived files that are about to be deleted, because a power failure can bring them back.
        if let Err(error) = file::sync_files(&self.dir, &from) {
            self.lose(format!("syncing its files failed: {error}"));
        }
    }

    /// Frees its space for the store, unless it is small or uploads are about to free it.
    pub(super) fn give_way(&self) {
        let mut state = self.lock();
        if state.bytes > TOLERATED_BYTES && state.is_stalled() {
            state.lose(NO_SPACE.to_owned());
        }
    }

    fn request_upload(&self, state: &mut State) {
        self.seal_open(state);
        self.upload_due.notify_one();
    }

    /// Waits until a file must be uploaded before the interval ends. Otherwise a long interval would look like a stall.
    pub(crate) async fn upload_due(&self) {
        self.upload_due.notified().await;
    }

    fn seal_open(&self, state: &mut State) {
        if let Some(mut file) = state.open.take_if(|file| file.count > 0) {
            if state.sealed.is_empty() {
                state.waiting_since = Some(Instant::now());
            }
            Arc::make_mut(&mut file.tail).shrink_to_fit();
            state.sealed.push_back(file);
            (state.open, state.writer) = (Some(BacklogFile::new(&self.dir, state.position + 1, false)), None);
            drop(self.write_to_disk(state));
        }
    }

    /// Moves everything from memory to disk. This fails only if the disk is full: any other error loses the backlog.
    fn write_to_disk(&self, state: &mut State) -> io::Result<()> {
        let written = self.write_tails(state);
        self.remove_archived(state.take_obsolete());
        match written {
            Err(error) if !is_disk_full(&error) => {
                state.lose_after_write(&error);
                Ok(())
            }
            written => written,
        }
    }

    fn write_tails(&self, state: &mut State) -> io::Result<()> {
        let (Some(open), None) = (&mut state.open, &state.writer) else { return Ok(()) };
        if !state.sealed.front().unwrap_or(open).is_created {
            self.make_dir()?;
        }
        let on_disk = state.sealed.partition_point(BacklogFile::is_on_disk);
        for file in state.sealed.range_mut(on_disk..) {
            file.write_tail()?;
        }
        state.writer = Some(BufWriter::new(open.write_tail()?));
        Ok(())
    }

    /// Makes its directory.
    pub(crate) fn make_dir(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)
    }

    /// Drops all entries, and accepts new ones from now on.
    ///
    /// # Errors
    /// When its directory cannot be written. A full disk is not an error.
    pub(crate) fn begin(&self) -> io::Result<()> {
        let mut state = self.lock();
        state.drop_files();
        let first = BacklogFile::new(&self.dir, state.position + 1, true);
        state.unsynced_from = first.path.with_extension("");
        state.open = Some(first);
        match self.write_tails(&mut state) {
            Err(error) if !is_disk_full(&error) => {
                state.drop_files();
                Err(error)
            }
            _ => {
                self.sync(state);
                Ok(())
            }
        }
    }

    /// Drops all entries, and takes none until it [begins](Self::begin) again.
    pub(crate) fn lose(&self, reason: String) {
        self.lock().lose(reason);
    }

    /// Ends the open file, so that it can be shipped.
    pub(crate) fn seal(&self) {
        self.seal_open(&mut self.lock());
    }

    /// Notes that the archive has all entries up to `position`. A restart may have recovered some of them into files with
    /// different boundaries, and uploading those would produce overlapping segments.
    ///
    /// The next call of [`oldest`](Self::oldest) drops the entries, so that an upload in progress keeps its file.
    pub(crate) fn skip_through(&self, position: u64) {
        self.lock().archived = Some(position);
    }

    /// The sealed file to upload next.
    pub(crate) fn oldest(&self) -> Option<BacklogFile> {
        let mut guard = self.lock();
        let state = &mut *guard;
        if let Some(archived) = state.archived.take() {
            while state.sealed.front().is_some_and(|file| file.last() <= archived) {
                self.remove_archived(self.pop_oldest(state));
            }
            if let Some(file) = state.sealed.front_mut().filter(|file| file.first <= archived) {
                let bytes_before = file.size_bytes();
                match file.skip_through(archived) {
                    Ok(()) => state.bytes -= bytes_before - file.size_bytes(),
                    Err(error) => state.lose(format!("reading its files failed: {error}")),
                }
            }
        }
        state.sealed.front().cloned()
    }

    /// Removes the oldest file, if it is still this one. This waits for the disk.
    pub(crate) fn remove(&self, file: &BacklogFile) {
        let mut state = self.lock();
        if state.sealed.front().is_some_and(|oldest| oldest.path == file.path) {
            let obsolete = self.pop_oldest(&mut state);
            drop(state);
            self.remove_archived(obsolete);
        }
    }

    fn remove_archived(&self, path: Option<PathBuf>) {
        if let Some(path) = path {
            // If the disk keeps failing, the next flush reports that.
            drop(file::sync_dir(&self.dir));
            remove_file(path);
        }
    }

    /// Forgets the oldest sealed file. Returns a path that the caller must delete.
    fn pop_oldest(&self, state: &mut State) -> Option<PathBuf> {
        let file = state.sealed.pop_front()?;
        state.bytes -= file.size_bytes();
        state.waiting_since = Some(Instant::now());
        if file.is_created {
            state.retained = Some(file.path);
        }
        let obsolete = state.take_obsolete();
        drop(self.write_to_disk(state));
        obsolete
    }

    /// Times go back only after a large correction of the clock, and never within a file.
    fn advance_time(&self, state: &mut State) {
        let now_us = Time::of(wall_clock::system_time()).0;
        if Duration::from_micros(state.time_us.saturating_sub(now_us)) > wall_clock::JUMP_MIN {
            self.seal_open(state);
            state.time_us = now_us;
        }
        state.time_us = state.time_us.max(now_us);
    }

    /// A time that no commit so far is after, and that no later one is before, unless the clock has been far ahead.
    pub(crate) fn now_us(&self) -> u64 {
        let mut state = self.lock();
        self.advance_time(&mut state);
        state.time_us
    }

    pub(crate) fn state(&self) -> BacklogState {
        let state = self.lock();
        BacklogState {
            shipped: state.files().next().map(|file| file.first - 1),
            position: state.position,
            bytes: state.bytes,
            data_since_us: state.files().find_map(|file| file.data_since_us),
            losses: state.losses,
            loss: state.loss.clone(),
        }
    }
}

impl State {
    fn files(&self) -> impl Iterator<Item = &BacklogFile> {
        self.sealed.iter().chain(&self.open)
    }

    /// Appends entries to the open file, in memory if the disk is full.
    fn add_commit(&mut self, entries: &[u8]) -> io::Result<()> {
        let count = commits::split(entries).count() as u64;
        self.position += count;
        let Some(file) = &mut self.open else { return Ok(()) };
        let written = self.writer.as_mut().map(|out| {
            let bytes = commits::write(self.time_us, entries, out)?;
            out.flush().map(|()| bytes)
        });
        self.bytes += match written {
            Some(Ok(bytes)) => {
                file.disk_bytes += bytes;
                bytes
            }
            Some(Err(error)) if !is_disk_full(&error) => return Err(error),
            _ => {
                self.writer = None;
                commits::write(self.time_us, entries, Arc::make_mut(&mut file.tail))?
            }
        };
        file.count += count;
        if file.data_since_us.is_none() && commits::split(entries).any(log_entry::is_data) {
            file.data_since_us = Some(self.time_us);
        }
        Ok(())
    }

    fn is_stalled(&self) -> bool {
        !self.sealed.is_empty() && self.waiting_since.is_some_and(|since| since.elapsed() >= STALLED_AFTER)
    }

    /// Releases the retained file once a later file exists on disk.
    fn take_obsolete(&mut self) -> Option<PathBuf> {
        let has_later_file = self.files().next().is_some_and(|file| file.is_created);
        self.retained.take_if(|_| has_later_file)
    }

    fn lose_after_write(&mut self, error: &io::Error) {
        self.lose(format!("writing its files failed: {error}"));
    }

    fn lose(&mut self, reason: String) {
        if self.open.is_some() || !self.sealed.is_empty() {
            (self.losses, self.loss) = (self.losses + 1, Some(reason));
            self.drop_files();
        }
    }

    fn drop_files(&mut self) {
        (self.writer, self.archived, self.bytes) = (None, None, 0);
        // The next file may have the name of an empty one.
        let empty = self.open.take_if(|file| file.count == 0).map(|file| file.path);
        self.retained.take().into_iter().chain(empty).for_each(remove_file);
        remove_aside(self.sealed.drain(..).chain(self.open.take()).collect());
    }
}

fn is_disk_full(error: &io::Error) -> bool {
    FailureKind::of(error) == FailureKind::DiskFull
}

/// Errors are ignored, because the next start removes or skips a file that remains.
fn remove_file(path: PathBuf) {
    drop(fs::remove_file(path));
}

/// Removes files without delaying writes.
fn remove_aside(files: Vec<BacklogFile>) {
    if !files.is_empty() {
        let remove = move || files.into_iter().for_each(|file| remove_file(file.path));
        drop(thread::Builder::new().name("backlog".to_owned()).spawn(remove));
    }
}
