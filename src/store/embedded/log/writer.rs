//! The writer of the log. It appends frames, syncs them, and reuses files whose entries are in the tables.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use super::block;
use super::disk::{Aligned, is_lasting, lasting};
use super::files::{self, LogFile, LogFiles, LogOptions};
use super::frame::FrameBuilder;
use crate::store::embedded::open_files::LOG_FILES_KEPT_MAX;
use crate::support::receipt::FailureKind;
use crate::support::receipt::watermark::LogPosition;

/// The writer of the log. A call that fails because the disk is full may be repeated. After any other error, all later
/// calls fail too.
pub(crate) struct Log {
    files: LogFiles,
    current: LogFile,
    /// Files that are full, the oldest first.
    full: VecDeque<FullFile>,
    /// Files for reuse.
    spare: Vec<LogFile>,
    /// The numbers of files that are to be deleted.
    unneeded: Vec<u64>,
    /// A file that another thread makes in advance, for the case that no spare file is left. A new file takes the disk
    /// a hundred times as long as a frame.
    ahead: Option<JoinHandle<io::Result<LogFile>>>,
    /// Everything up to this position is on disk.
    synced: LogPosition,
    /// A frame on disk confirms that everything up to this position is on disk.
    sealed: LogPosition,
    /// Whether a write or a sync has failed for good. It is then unknown what is on disk, and nothing more is written.
    has_failed: bool,
    aligned: Aligned,
}

/// A file with entries that the tables may lack.
struct FullFile {
    number: u64,
    last: LogPosition,
    /// The open file, if it may be used again.
    kept: Option<LogFile>,
}

impl Log {
    /// Makes a log in a directory that has none. `behind` is the position up to which the tables are complete.
    pub(crate) fn create(mut options: LogOptions, behind: LogPosition) -> io::Result<Self> {
        fs::create_dir_all(&options.dir)?;
        let block_bytes = block::size_bytes(options.disk.block_bytes(&options.dir));
        options.size_bytes = options.size_bytes.max(2 * block_bytes as u64).next_multiple_of(block_bytes as u64);
        let mut files = LogFiles { options, block_bytes, made: 0, listed: Arc::default() };
        let current = files.make()?;
        // Without this, a power failure could take the directory itself.
        if let Some(parent) = files.options.dir.parent() {
            files.options.disk.sync_dir(parent).map_err(lasting)?;
        }
        Ok(Self {
            files,
            current,
            full: VecDeque::new(),
            spare: Vec::new(),
            unneeded: Vec::new(),
            ahead: None,
            synced: behind,
            sealed: behind,
            has_failed: false,
            aligned: Aligned::default(),
        })
    }

    /// Appends a frame whose first entry has the position `first`. It is on disk after the next sync. Returns the size
    /// of the frame, in bytes.
    ///
    /// # Errors
    /// When the frame may not be in the log.
    pub(crate) fn append(&mut self, frame: &mut FrameBuilder, first: LogPosition) -> io::Result<u64> {
        self.unless_failed(|log| log.append_frame(frame, first))
    }

    /// Syncs all frames that were appended.
    ///
    /// # Errors
    /// When they may not be on disk.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.unless_failed(Self::sync_current)
    }

    /// Whether the last frame is on disk, and no later frame confirms this. If it were damaged now, it would look like
    /// a frame that was never complete.
    pub(crate) fn wants_seal(&self) -> bool {
        self.sealed < self.synced && self.current.last <= self.synced
    }

    /// Writes and syncs a frame which confirms that all frames before it are on disk. Returns its size, in bytes.
    ///
    /// # Errors
    /// When it may not be on disk.
    pub(crate) fn seal(&mut self) -> io::Result<u64> {
        self.unless_failed(|log| {
            let sealed = log.synced;
            let taken_bytes = log.append_frame(&mut FrameBuilder::default(), LogPosition(sealed.0 + 1))?;
            log.sync_current()?;
            log.sealed = sealed;
            Ok(taken_bytes)
        })
    }

    /// Reuses or deletes files whose entries the tables have durably. `held` is the position up to which the tables are
    /// complete.
    pub(crate) fn release(&mut self, held: LogPosition) -> io::Result<()> {
        if self.unneeded.is_empty() && self.full.front().is_none_or(|file| file.last > held) {
            return Ok(());
        }
        self.unless_failed(|log| log.release_files(held))
    }

    /// Whether the thread that makes the next file has ended, so that [`secure_next_file`](Self::secure_next_file) is due.
    pub(crate) fn has_tried_next_file(&self) -> bool {
        self.ahead.as_ref().is_some_and(JoinHandle::is_finished)
    }

    /// Makes sure that there is a file for the time when the current one is full.
    pub(crate) fn secure_next_file(&mut self) -> io::Result<()> {
        self.unless_failed(|log| {
            let made = log.take_ahead()?;
            log.spare.extend(made);
            if log.spare.is_empty() {
                log.spare.push(log.files.make()?);
            }
            Ok(())
        })
    }

    /// Runs `work`, unless an earlier call has failed. After an error, the system may drop data that it could not
    /// write, and a later sync could still succeed.
    fn unless_failed<T>(&mut self, work: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        if self.has_failed {
            return Err(io::Error::other("an earlier write to the log failed"));
        }
        let done = work(self);
        self.has_failed = done.as_ref().is_err_and(|error| FailureKind::of(error) != FailureKind::DiskFull);
        done
    }

    fn append_frame(&mut self, frame: &mut FrameBuilder, first: LogPosition) -> io::Result<u64> {
        let LogFiles { options, block_bytes, .. } = &self.files;
        let (size_bytes, block_bytes) = (options.size_bytes, *block_bytes);
        let last = LogPosition(first.0 + u64::from(frame.count()) - 1);
        let blocks = frame.finish(options.name, first, self.synced, block_bytes);
        let taken_bytes = blocks.len() as u64;
        // If a frame is larger than a file, it gets a file of its own, which grows.
        if self.current.end > block_bytes as u64 && self.current.end + taken_bytes > size_bytes {
            // Later syncs do not include this file.
            if self.current.last > self.synced {
                options.disk.sync(&self.current.file).map_err(lasting)?;
            }
            let next = self.next_file()?;
            let full = std::mem::replace(&mut self.current, next);
            let is_kept = self.kept_files() < LOG_FILES_KEPT_MAX && full.end <= size_bytes;
            self.full.push_back(FullFile { number: full.number, last: full.last, kept: is_kept.then_some(full) });
        }
        self.files.options.disk.write_at(&self.current.file, self.aligned.copy(blocks), self.current.end)?;
        self.current.end += taken_bytes;
        self.current.last = last;
        if self.spare.is_empty() && self.ahead.is_none() && self.current.end > size_bytes / 2 {
            self.make_ahead();
        }
        Ok(taken_bytes)
    }

    /// The number of files that are open to be used again.
    fn kept_files(&self) -> usize {
        self.spare.len() + self.full.iter().filter(|file| file.kept.is_some()).count()
    }

    fn sync_current(&mut self) -> io::Result<()> {
        self.files.options.disk.sync(&self.current.file).map_err(lasting)?;
        self.synced = self.synced.max(self.current.last);
        Ok(())
    }

    fn make_ahead(&mut self) {
        let mut files = self.files.clone();
        self.files.made += 1;
        // If the system cannot start a thread, the file is made when it is needed.
        self.ahead = thread::Builder::new().name("log file".into()).spawn(move || files.make()).ok();
    }

    fn next_file(&mut self) -> io::Result<LogFile> {
        if let Some(spare) = self.spare.pop() {
            return Ok(spare);
        }
        self.take_ahead()?.map_or_else(|| self.files.make(), Ok)
    }

    /// Waits for the file that another thread makes. `None` if there is none, or if nothing is left of it.
    fn take_ahead(&mut self) -> io::Result<Option<LogFile>> {
        match self.ahead.take().and_then(|making| making.join().ok()) {
            Some(Err(error)) if is_lasting(&error) => Err(error),
            made => Ok(made.and_then(Result::ok)),
        }
    }

    fn release_files(&mut self, held: LogPosition) -> io::Result<()> {
        while let Some(file) = self.full.pop_front_if(|file| file.last <= held) {
            match file.kept {
                Some(kept) => self.spare.push(LogFile { end: self.files.block_bytes as u64, ..kept }),
                None => self.unneeded.push(file.number),
            }
        }
        if !self.unneeded.is_empty() {
            match self.files.remove(&self.unneeded) {
                // There is no room for the new list. The next call tries again.
                Err(error) if FailureKind::of(&error) == FailureKind::DiskFull => {}
                removed => removed.map(|()| self.unneeded.clear())?,
            }
        }
        Ok(())
    }

    /// Removes the log. Before that, the tables must have all of it durably, and must note that there is no log.
    pub(crate) fn remove(mut self) -> io::Result<()> {
        self.finish_ahead();
        files::remove(&self.files.options.dir)
    }

    /// Waits for the file that another thread makes.
    pub(crate) fn finish_ahead(&mut self) {
        if let Some(making) = self.ahead.take() {
            // Nobody needs the file any more, so errors do not matter.
            let _ = making.join();
        }
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        // From now on, no thread changes the directory.
        self.finish_ahead();
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::path::Path;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::super::disk::Blocks;
    use super::super::disk::{Disk, SystemDisk};
    use super::super::file_list::FileList;
    use super::super::files::{FILE_HEADER_BYTES, FileHeader, PIECE_BYTES};
    use super::super::frame::{BLOCK_BYTES_MIN, FrameVersion};
    use super::super::recovery::{ExpectedLog, recover};
    use super::*;

    /// A disk with small blocks. It can be full, so that no file can be made, and it can fail one sync.
    #[derive(Default)]
    struct BadDisk {
        is_full: AtomicBool,
        has_bad_sync: AtomicBool,
    }

    impl Disk for BadDisk {
        fn create(&self, path: &Path, is_synced_at_once: bool) -> io::Result<File> {
            SystemDisk.create(path, is_synced_at_once)
        }

        fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
            if self.is_full.load(Ordering::SeqCst) && bytes.len() > BLOCK_BYTES_MIN {
                return Err(io::ErrorKind::StorageFull.into());
            }
            SystemDisk.write_at(file, bytes, offset)
        }

        fn sync(&self, file: &File) -> io::Result<()> {
            if self.has_bad_sync.swap(false, Ordering::SeqCst) {
                return Err(io::Error::other("the disk fails once, as the test wants it"));
            }
            SystemDisk.sync(file)
        }

        fn block_bytes(&self, _dir: &Path) -> Option<usize> {
            Some(BLOCK_BYTES_MIN)
        }
    }

    fn log(dir: &Path, size_bytes: u64, disk: Arc<dyn Disk>) -> Log {
        let options = LogOptions { dir: dir.to_owned(), name: 5, size_bytes, is_synced_at_once: true, disk };
        Log::create(options, LogPosition(0)).unwrap()
    }

    /// Writes a frame of one block.
    fn write(log: &mut Log, position: u64) -> io::Result<()> {
        let mut frame = FrameBuilder::default();
        frame.add(&[1]).unwrap();
        log.append(&mut frame, LogPosition(position))?;
        log.sync()
    }

    const FILE_BYTES: u64 = 4 * BLOCK_BYTES_MIN as u64;

    fn small_log(dir: &Path) -> (Log, Arc<BadDisk>) {
        let disk = Arc::new(BadDisk::default());
        (log(dir, FILE_BYTES, disk.clone()), disk)
    }

    fn listed(dir: &Path) -> Vec<u64> {
        FileList::read(dir).unwrap().unwrap().numbers.into_iter().collect()
    }

    #[test]
    fn a_long_log_keeps_few_files_open() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = log(dir.path(), 0, Arc::new(SystemDisk));
        (1..=50).for_each(|position| write(&mut log, position).unwrap());
        assert_eq!((log.full.len(), log.kept_files()), (49, LOG_FILES_KEPT_MAX));
        log.release(LogPosition(50)).unwrap();
        assert_eq!((log.full.len(), log.kept_files()), (0, LOG_FILES_KEPT_MAX));
    }

    #[test]
    fn a_file_that_is_made_in_pieces_is_a_header_and_zeros() {
        let dir = tempfile::tempdir().unwrap();
        let size_bytes = 2 * PIECE_BYTES as u64 + 3 * 4096;
        log(dir.path(), size_bytes, Arc::new(SystemDisk));
        let made = fs::read(dir.path().join("000000.log")).unwrap();
        assert_eq!(made.len() as u64, size_bytes);
        let block_bytes = block::size_bytes(SystemDisk.block_bytes(dir.path()));
        let expected = FileHeader { log: 5, block_bytes, version: FrameVersion::Current };
        assert_eq!(FileHeader::decode(&made), Some(expected));
        assert_eq!(made[FILE_HEADER_BYTES..][..8], size_bytes.to_be_bytes());
        assert!(made[FILE_HEADER_BYTES + 8..].iter().all(|&byte| byte == 0));
    }

    #[test]
    fn frames_begin_at_multiples_of_the_physical_block() {
        for (device_bytes, block_bytes) in [(Some(512), 512), (Some(4096), 4096), (Some(16384), 16384), (None, 4096)] {
            let dir = tempfile::tempdir().unwrap();
            let mut log = log(dir.path(), 1 << 20, Arc::new(Blocks(device_bytes)));
            (1..4).for_each(|position| write(&mut log, position).unwrap());
            let bytes = fs::read(dir.path().join("000000.log")).unwrap();
            let begins = |unit: &[u8]| unit.iter().any(|&byte| byte != 0);
            let written: Vec<_> = bytes.chunks(block_bytes).map(begins).take(5).collect();
            assert_eq!(written, [true, true, true, true, false], "units of {block_bytes}");
            let found = recover(dir.path(), LogPosition(0), ExpectedLog::Named(5)).unwrap();
            assert_eq!(found.count().unwrap(), 3);
        }
    }

    #[test]
    fn the_next_file_is_made_while_the_one_before_it_fills() {
        let dir = tempfile::tempdir().unwrap();
        let (mut log, _) = small_log(dir.path());
        write(&mut log, 1).unwrap();
        assert!(log.ahead.is_none(), "half of the file is free");
        write(&mut log, 2).unwrap();
        assert!(log.ahead.is_some());
        (3..9).for_each(|position| write(&mut log, position).unwrap());
        drop(log);
        let expected = [0, 1, 2, 3].map(|number| dir.path().join(format!("{number:06}.log")));
        assert_eq!(files::files(dir.path()).unwrap(), expected);
        assert_eq!(listed(dir.path()), [0, 1, 2, 3]);
    }

    #[test]
    fn a_file_that_could_not_be_made_ahead_is_made_when_it_is_needed() {
        let dir = tempfile::tempdir().unwrap();
        let (mut log, disk) = small_log(dir.path());
        disk.is_full.store(true, Ordering::SeqCst);
        write(&mut log, 1).unwrap();
        write(&mut log, 2).unwrap();
        let making = log.ahead.take().unwrap().join().unwrap();
        assert!(making.is_err());
        assert_eq!(files::files(dir.path()).unwrap().len(), 1, "nothing is left of what was begun");
        disk.is_full.store(false, Ordering::SeqCst);
        write(&mut log, 3).unwrap();
        write(&mut log, 4).unwrap();
        assert_eq!(listed(dir.path()), [0, 2]);
    }

    #[test]
    fn a_file_made_ahead_whose_sync_failed_is_never_written_to() {
        let dir = tempfile::tempdir().unwrap();
        let (mut log, disk) = small_log(dir.path());
        write(&mut log, 1).unwrap();
        disk.has_bad_sync.store(true, Ordering::SeqCst);
        // The sync of the new file fails. The frame itself is not synced yet.
        let mut frame = FrameBuilder::default();
        frame.add(&[1]).unwrap();
        log.append(&mut frame, LogPosition(2)).unwrap();
        let making = log.ahead.take().unwrap().join().unwrap();
        assert!(making.is_err());
        log.sync().unwrap();
        (3..5).for_each(|position| write(&mut log, position).unwrap());
        assert_eq!(listed(dir.path()), [0, 2]);
        assert_eq!(recover(dir.path(), LogPosition(0), ExpectedLog::Named(5)).unwrap().count().unwrap(), 4);
    }

    #[test]
    fn after_a_sync_that_failed_nothing_is_written_or_given_back() {
        let dir = tempfile::tempdir().unwrap();
        let (mut log, disk) = small_log(dir.path());
        (1..5).for_each(|position| write(&mut log, position).unwrap());
        disk.has_bad_sync.store(true, Ordering::SeqCst);
        assert!(log.sync().is_err());
        // The disk works again, but it is unknown what it has lost.
        assert!(log.sync().is_err());
        assert!(write(&mut log, 6).is_err());
        assert!(log.seal().is_err());
        assert!(log.release(LogPosition(4)).is_err());
        assert_eq!((log.synced, log.full.len(), log.spare.len()), (LogPosition(4), 1, 0));
    }

    #[test]
    fn a_seal_is_wanted_once_after_each_sync() {
        let dir = tempfile::tempdir().unwrap();
        let (mut log, _) = small_log(dir.path());
        assert!(!log.wants_seal(), "nothing was written");
        for round in 0..6 {
            let mut frame = FrameBuilder::default();
            frame.add(&[1]).unwrap();
            log.append(&mut frame, LogPosition(round + 1)).unwrap();
            assert!(!log.wants_seal(), "it is not synced");
            log.sync().unwrap();
            assert!(log.wants_seal());
            assert_eq!(log.seal().unwrap(), BLOCK_BYTES_MIN as u64);
            assert!(!log.wants_seal(), "round {round}");
        }
    }

    #[test]
    fn a_file_that_is_removed_is_no_longer_listed() {
        let dir = tempfile::tempdir().unwrap();
        let (mut log, _) = small_log(dir.path());
        let mut large = FrameBuilder::default();
        large.add(&[1; 10 * FILE_BYTES as usize]).unwrap();
        log.append(&mut large, LogPosition(1)).unwrap();
        log.sync().unwrap();
        write(&mut log, 2).unwrap();
        log.release(LogPosition(1)).unwrap();
        log.finish_ahead();
        assert!(!dir.path().join("000000.log").exists());
        assert!(!listed(dir.path()).contains(&0));
        assert_eq!(recover(dir.path(), LogPosition(1), ExpectedLog::Named(5)).unwrap().count().unwrap(), 1);
    }
}
