//! The backlog has the durable writes that an archive still lacks.
//!
//! The committer appends each frame of the write-ahead log here too, before its writes are acknowledged. So the log may
//! use its files again whatever the archive does. Nothing here is synced, and no failure here fails a write: the backlog
//! is *lost* instead, and the archive needs a new base.

mod commits;

use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, BufWriter, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::SystemTime;

use super::directory::BACKLOG_DIR;
use super::log_entry;
use crate::domain::dot::Time;
use crate::support::receipt::watermark::LogPosition;

pub(crate) use self::commits::Commit;

/// A file ends with the commit that reaches this size.
const FILE_BYTES: u64 = 8 * 1024 * 1024;
/// A larger frame becomes several commits.
const COMMIT_BYTES: usize = 1024 * 1024;
const EXTENSION: &str = "log";
/// That of the first file after a loss.
const FIRST_EXTENSION: &str = "first";

/// Files with the entries of consecutive positions.
pub(crate) struct Backlog {
    dir: PathBuf,
    bytes_max: u64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    sealed: VecDeque<BacklogFile>,
    /// The file that takes entries. There is none while the backlog is lost.
    open: Option<(BacklogFile, BufWriter<File>)>,
    /// The position of the last entry that the store has made durable.
    position: u64,
    /// The time of the last commit. It never goes back.
    time_us: u64,
    bytes: u64,
    losses: u64,
    loss: Option<String>,
}

/// A file of the backlog.
#[derive(Clone, Debug)]
pub(crate) struct BacklogFile {
    pub(crate) path: PathBuf,
    pub(crate) first: u64,
    pub(crate) count: u64,
    /// Whether the entries before it were lost.
    pub(crate) follows_loss: bool,
    bytes: u64,
    /// The time of its first entry that a restore needs.
    data_since_us: Option<u64>,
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
        Self { dir: data_dir.join(BACKLOG_DIR), bytes_max, state: Mutex::default() }
    }

    /// Its directory. Files with other extensions than its own may be there too.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // After a panic, a file may lack a commit. Its reader finds that.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes over the files of the last process. The data directory must be locked.
    pub(super) fn recover(&self) {
        let mut state = self.lock();
        if let Err(error) = self.read_files(&mut state) {
            state.lose(format!("it cannot be read: {error}"));
        }
    }

    fn read_files(&self, state: &mut State) -> io::Result<()> {
        let entries = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        let mut files = Vec::new();
        for entry in entries {
            files.extend(BacklogFile::found(&entry?)?);
        }
        files.sort_by_key(|file| file.first);
        remove_aside(files.drain(..files.iter().rposition(|file| file.follows_loss).unwrap_or(0)).collect());
        for file in files {
            if let Some(before) = state.sealed.back_mut() {
                before.count = file.first - before.first;
            }
            state.bytes += file.bytes;
            state.sealed.push_back(file);
        }
        let Some(last) = state.sealed.back_mut() else { return Ok(()) };
        let mut input = BufReader::new(File::options().read(true).append(true).open(&last.path)?);
        state.bytes -= std::mem::take(&mut last.bytes);
        while let Ok(Some(commit)) = Commit::check(&mut input) {
            (last.count, last.bytes) = (last.count + commit.count, last.bytes + commit.size_bytes);
            state.time_us = commit.time_us;
        }
        let file = input.into_inner();
        file.set_len(last.bytes)?;
        last.data_since_us = last.data_since_us.filter(|_| last.count > 0);
        (state.position, state.bytes) = (last.last(), state.bytes + last.bytes);
        state.open = state.sealed.pop_back().map(|last| (last, BufWriter::new(file)));
        Ok(())
    }

    /// Adds an entry that a start has found in the write-ahead log, if it is the next one.
    pub(super) fn replay(&self, position: LogPosition, entry: &[u8]) {
        if position.0 == self.lock().position + 1 {
            self.append(position, &[&(entry.len() as u32).to_be_bytes(), entry].concat(), || true);
        }
    }

    /// Goes on after the replay, with a new file.
    pub(super) fn resume(&self, position: LogPosition) {
        let mut state = self.lock();
        if state.position != position.0 {
            state.lose("the store has changed without it, or the power has failed".to_owned());
        }
        state.position = position.0;
        self.seal_open(&mut state);
    }

    /// Adds the entries of a frame, each after its length. `has_room` tells whether the disk can spare another file.
    pub(super) fn append(&self, first: LogPosition, entries: &[u8], has_room: impl Fn() -> bool) {
        let mut guard = self.lock();
        let state = &mut *guard;
        (state.position, state.time_us) = (first.0 - 1, state.time_us.max(Time::of(SystemTime::now()).0));
        for part in commits::parts(entries, COMMIT_BYTES) {
            let count = commits::split(part).count() as u64;
            state.position += count;
            let Some((file, out)) = &mut state.open else { continue };
            match commits::write(state.time_us, part, out).and_then(|bytes| out.flush().map(|()| bytes)) {
                Ok(bytes) => {
                    (file.count, file.bytes, state.bytes) =
                        (file.count + count, file.bytes + bytes, state.bytes + bytes)
                }
                Err(error) => {
                    state.lose(format!("it cannot be written: {error}"));
                    continue;
                }
            }
            if file.data_since_us.is_none() && commits::split(part).any(log_entry::is_data) {
                file.data_since_us = Some(state.time_us);
            }
            match () {
                () if state.bytes > self.bytes_max => state.lose("it has reached archive_backlog_bytes_max".to_owned()),
                () if file.bytes < FILE_BYTES => {}
                () if !state.sealed.is_empty() && !has_room() => state.lose(NO_ROOM.to_owned()),
                () => self.seal_open(state),
            }
        }
    }

    /// Frees its disk space for the store, unless that is little.
    pub(super) fn give_way(&self) {
        let mut state = self.lock();
        if state.bytes > 2 * FILE_BYTES {
            state.lose(NO_ROOM.to_owned());
        }
    }

    fn seal_open(&self, state: &mut State) {
        if let Some((file, _)) = state.open.take_if(|(file, _)| file.count > 0) {
            state.sealed.push_back(file);
            if let Err(error) = self.begin_file(state, false) {
                state.lose(format!("it cannot be written: {error}"));
            }
        }
    }

    fn begin_file(&self, state: &mut State, follows_loss: bool) -> io::Result<()> {
        let (first, extension) = (state.position + 1, if follows_loss { FIRST_EXTENSION } else { EXTENSION });
        let path = self.dir.join(format!("{first:016x}.{extension}"));
        let out = BufWriter::new(File::create(&path)?);
        state.open = Some((BacklogFile { path, first, count: 0, follows_loss, bytes: 0, data_since_us: None }, out));
        Ok(())
    }

    /// Makes its directory.
    ///
    /// # Errors
    /// When the system reports one.
    pub(crate) fn make_dir(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)
    }

    /// Drops all entries, and takes those from now on.
    ///
    /// # Errors
    /// When it cannot be written.
    pub(crate) fn begin(&self) -> io::Result<()> {
        self.make_dir()?;
        let mut state = self.lock();
        state.drop_files();
        self.begin_file(&mut state, true)
    }

    /// Drops all entries, and takes none until it [begins](Self::begin) again.
    pub(crate) fn lose(&self, reason: String) {
        self.lock().lose(reason);
    }

    /// Ends the open file, so that it can be shipped.
    pub(crate) fn seal(&self) {
        self.seal_open(&mut self.lock());
    }

    /// The oldest file that takes no more entries.
    pub(crate) fn oldest(&self) -> Option<BacklogFile> {
        self.lock().sealed.front().cloned()
    }

    /// Removes the oldest file, if it is still this one.
    pub(crate) fn remove(&self, file: &BacklogFile) {
        let mut state = self.lock();
        if let Some(file) = state.sealed.pop_front_if(|oldest| oldest.path == file.path) {
            state.bytes -= file.bytes;
            drop(state);
            // If it stays, the next start ships it again.
            let _ = fs::remove_file(file.path);
        }
    }

    /// A time that no commit so far is after, and that no later one is before.
    pub(crate) fn now_us(&self) -> u64 {
        let mut state = self.lock();
        state.time_us = state.time_us.max(Time::of(SystemTime::now()).0);
        state.time_us
    }

    pub(crate) fn state(&self) -> BacklogState {
        let state = self.lock();
        let files = || state.sealed.iter().chain(state.open.as_ref().map(|(file, _)| file));
        BacklogState {
            shipped: files().next().map(|file| file.first - 1),
            position: state.position,
            bytes: state.bytes,
            data_since_us: files().find_map(|file| file.data_since_us),
            losses: state.losses,
            loss: state.loss.clone(),
        }
    }
}

const NO_ROOM: &str = "the store needs its disk space";

impl State {
    fn lose(&mut self, reason: String) {
        if self.open.is_some() || !self.sealed.is_empty() {
            (self.losses, self.loss) = (self.losses + 1, Some(reason));
            self.drop_files();
        }
    }

    fn drop_files(&mut self) {
        // The next file may have the name of an empty one.
        if let Some((file, _)) = self.open.take_if(|(file, _)| file.count == 0) {
            let _ = fs::remove_file(file.path);
        }
        remove_aside(self.sealed.drain(..).chain(self.open.take().map(|(file, _)| file)).collect());
        self.bytes = 0;
    }
}

impl BacklogFile {
    /// `None` for a file that is none of these. Its entries are not counted.
    fn found(entry: &fs::DirEntry) -> io::Result<Option<Self>> {
        let name = entry.file_name();
        let Some((first, extension @ (EXTENSION | FIRST_EXTENSION))) = name.to_str().and_then(|it| it.split_once('.'))
        else {
            return Ok(None);
        };
        let Ok(first @ 1..) = u64::from_str_radix(first, 16) else { return Ok(None) };
        let (metadata, follows_loss) = (entry.metadata()?, extension == FIRST_EXTENSION);
        let data_since_us = Some(Time::of(metadata.modified()?).0);
        Ok(Some(Self { path: entry.path(), first, count: 0, follows_loss, bytes: metadata.len(), data_since_us }))
    }

    pub(crate) fn last(&self) -> u64 {
        self.first + self.count - 1
    }
}

/// Removes files without holding up a write. The next start removes those that stay.
fn remove_aside(files: Vec<BacklogFile>) {
    if !files.is_empty() {
        let remove = move || files.into_iter().for_each(|file| drop(fs::remove_file(file.path)));
        drop(thread::Builder::new().name("backlog".to_owned()).spawn(remove));
    }
}
