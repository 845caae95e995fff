//! Reads the log of an earlier process.
//!
//! After a crash, the last frames may be torn. They were never acknowledged, so the log ends before them. But each
//! frame records how far the log was synced when the frame was written. If a synced frame is missing, the log is
//! damaged, and the start fails. It also fails if the tables name a log and a file of this log is missing.
//!
//! Files and frames may be large. They are read through a buffer of fixed size, and one entry at a time.

// Bytes from the disk are decoded here. They must not cause a panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{io, vec};

use bytes::{Buf, Bytes};
use thiserror::Error;

use super::file_list::{self, FileList};
use super::files::{FILE_HEADER_BYTES, FileHeader, file_path, files};
use super::frame::{EntriesCheck, FrameHeader, HEADER_BYTES};
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;
use crate::support::sorting::DynSort;

/// The size of the buffer, in bytes.
const BUFFER_BYTES: usize = 256 * 1024;

/// The reason why a log cannot be read.
#[derive(Debug, Error)]
pub enum LogError {
    /// The system reports an error.
    #[error("cannot read the write-ahead log: {0}")]
    Io(#[from] io::Error),
    /// The file does not belong to a log, or to a log of a later release.
    #[error("{} is not a write-ahead log file in a format that this release supports", path.display())]
    Version {
        /// The file.
        path: PathBuf,
    },
    /// The log, or a part of it, is missing.
    #[error(
        "{} is missing or unreadable, in whole or in part. The write-ahead log may hold the only copy of \
         acknowledged writes: put the original file back, or restore the whole data directory from one copy",
        path.display()
    )]
    Gone {
        /// The log's directory, or the file in it.
        path: PathBuf,
    },
    /// The log belongs to other tables.
    #[error(
        "the write-ahead log in {} does not belong to the tables in this data directory. The original log may hold \
         the only copy of acknowledged writes: put that log back, or restore the whole data directory from one copy",
        dir.display()
    )]
    Foreign {
        /// The log's directory.
        dir: PathBuf,
    },
    /// Writes that were acknowledged cannot be read.
    #[error(
        "the write-ahead log in {} is damaged: it is unreadable from write {}, but writes up to {} were \
         acknowledged; restore the whole data directory from one copy",
        dir.display(), missing, synced
    )]
    Missing {
        /// The log's directory.
        dir: PathBuf,
        /// The position of the first missing one.
        missing: u64,
        /// The position of the last one that was acknowledged.
        synced: u64,
    },
    /// An entry is damaged, or cannot be applied again.
    #[error("the write-ahead log cannot be replayed: {0}")]
    Replay(#[from] StoreError),
}

/// The information of the tables about their log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpectedLog {
    /// There is none, since the tables come from an earlier release. Any log is accepted.
    Any,
    /// No log is needed, since the tables are complete. Files may be left from a log that was being removed or made.
    None,
    /// There must be a log with this name. It may have more writes than the tables.
    Named(u64),
}

/// The entries that the tables lack, in order.
#[derive(Debug)]
pub(crate) struct Recovered {
    spans: vec::IntoIter<Span>,
    /// The span that is being read.
    reading: Option<SpanReader>,
    /// The position of the last entry that the tables have, or that was read.
    behind: LogPosition,
}

/// Frames that follow each other in a file, and whose entries follow each other in the log.
#[derive(Debug)]
struct Span {
    path: Arc<Path>,
    header: FileHeader,
    /// The offsets in the file where the first frame begins and the last one ends.
    start: u64,
    end: u64,
    /// The positions of the first entry and of the last one.
    first: LogPosition,
    last: LogPosition,
}

/// Finds the entries after `held`, the position up to which the tables are complete.
pub(crate) fn recover(dir: &Path, held: LogPosition, expected: ExpectedLog) -> Result<Recovered, LogError> {
    let paths = expected_files(dir, expected)?;
    let mut found = Found::default();
    for path in paths {
        let path: Arc<Path> = path.into();
        match (read_file_header(&path)?, expected) {
            (Some(header), ExpectedLog::Named(log)) if header.log != log => {
                return Err(LogError::Foreign { dir: dir.to_owned() });
            }
            (Some(header), _) => found.look_through(path, header)?,
            (None, ExpectedLog::Named(_)) => return Err(LogError::Gone { path: path.to_path_buf() }),
            // The file was made shortly before a crash.
            (None, _) => {}
        }
    }
    let Found { mut spans, mut synced } = found;
    spans.dyn_sort_by_key(|span| span.first);
    let mut behind = held;
    synced = synced.max(held);
    spans.retain(|span| {
        let is_next = span.first.0 <= behind.0.saturating_add(1) && span.last > behind;
        if is_next {
            behind = span.last;
        }
        is_next
    });
    if synced > behind {
        return Err(LogError::Missing { dir: dir.to_owned(), missing: behind.0 + 1, synced: synced.0 });
    }
    Ok(Recovered { spans: spans.into_iter(), reading: None, behind: held })
}

/// The files that may have entries of the expected log.
fn expected_files(dir: &Path, expected: ExpectedLog) -> Result<Vec<PathBuf>, LogError> {
    Ok(match expected {
        ExpectedLog::None => Vec::new(),
        ExpectedLog::Any => files(dir)?,
        // Nothing was ever written to other files.
        ExpectedLog::Named(log) => listed_files(dir, log)?,
    })
}

/// Checks that no file was cut short, which would look like the end of the log. A file that does not tell its size must
/// have `size_bytes`.
pub(crate) fn check_sizes(dir: &Path, expected: ExpectedLog, size_bytes: u64) -> Result<(), LogError> {
    let paths = expected_files(dir, expected)?;
    for path in &paths {
        let mut window = Window::open(path)?;
        let told = window.at(0, FILE_HEADER_BYTES + 8)?.get(FILE_HEADER_BYTES..);
        let told = told.and_then(|mut told| told.try_get_u64().ok()).filter(|&told| told > 0);
        if window.size_bytes >= told.unwrap_or(size_bytes) {
            continue;
        }
        // Without a list, a file without frames may be one that was being made.
        let mut found = Found::default();
        if let Ok(Some(header)) = read_file_header(path) {
            found.look_through(path.as_path().into(), header)?;
        }
        if expected != ExpectedLog::Any || !found.spans.is_empty() {
            return Err(LogError::Gone { path: path.clone() });
        }
    }
    Ok(())
}

/// Finds the entries after `held` that a damaged log still has. If `is_held_certain` is false, the tables may have later
/// writes. Then only the entries after the last gap are taken, because files in reuse have outdated ones.
pub(crate) fn salvage(
    dir: &Path,
    held: LogPosition,
    is_held_certain: bool,
    expected: ExpectedLog,
) -> Result<Recovered, LogError> {
    let mut found = Found::default();
    for path in files(dir)? {
        match (read_file_header(&path), expected) {
            (Ok(Some(header)), ExpectedLog::Named(log)) if header.log != log => {}
            (Ok(Some(header)), _) => found.look_through(path.into(), header)?,
            (Ok(None) | Err(LogError::Version { .. }), _) => {}
            (Err(error), _) => return Err(error),
        }
    }
    let mut spans = found.spans;
    spans.dyn_sort_by_key(|span| span.first);
    let is_gap = |[before, after]: &[Span; 2]| after.first.0 > before.last.0.saturating_add(1);
    if !is_held_certain && let Some(gap) = spans.array_windows().rposition(is_gap) {
        spans.drain(..=gap);
    }
    Ok(Recovered { spans: spans.into_iter(), reading: None, behind: held })
}

/// The files in the list. All of them must exist.
fn listed_files(dir: &Path, log: u64) -> Result<Vec<PathBuf>, LogError> {
    let gone = |path: &Path| LogError::Gone { path: path.to_owned() };
    let list =
        FileList::read(dir)?.ok_or_else(|| if dir.is_dir() { gone(&dir.join(file_list::NAME)) } else { gone(dir) })?;
    if list.log != log {
        return Err(LogError::Foreign { dir: dir.to_owned() });
    }
    let listed: Vec<_> = list.numbers.into_iter().map(|number| file_path(dir, number)).collect();
    match listed.iter().find(|path| !path.is_file()) {
        Some(path) => Err(gone(path)),
        None => Ok(listed),
    }
}

/// The header of a file. `None` if the file is still empty.
fn read_file_header(path: &Path) -> Result<Option<FileHeader>, LogError> {
    let mut window = Window::open(path)?;
    let begin = window.at(0, FILE_HEADER_BYTES)?;
    if begin.iter().all(|byte| *byte == 0) {
        return Ok(None);
    }
    let unknown = || LogError::Version { path: path.to_owned() };
    FileHeader::decode(begin).map(Some).ok_or_else(unknown)
}

/// The result of the search in all files so far.
#[derive(Default)]
struct Found {
    spans: Vec<Span>,
    /// The greatest position up to which a frame reports the log as synced.
    synced: LogPosition,
}

impl Found {
    /// Looks for a frame at every block of a file. In a damaged file, nothing else shows where the next frame begins.
    fn look_through(&mut self, path: Arc<Path>, header: FileHeader) -> Result<(), LogError> {
        let mut window = Window::open(&path)?;
        let block_bytes = header.block_bytes as u64;
        let mut span: Option<Span> = None;
        let mut offset = block_bytes;
        while offset < window.size_bytes {
            let Some(frame) = frame_at(&mut window, offset, header)? else {
                offset += block_bytes;
                continue;
            };
            let start = offset;
            offset += frame.size_bytes().next_multiple_of(block_bytes);
            self.synced = self.synced.max(frame.synced);
            match &mut span {
                Some(span) if span.end == start && frame.first.0 == span.last.0.saturating_add(1) => {
                    span.end = offset;
                    span.last = frame.last();
                }
                // If there is no frame before a seal, it begins no span.
                _ if frame.count == 0 => {}
                span => {
                    let (first, last) = (frame.first, frame.last());
                    let next = Span { path: path.clone(), header, start, end: offset, first, last };
                    self.spans.extend(span.replace(next));
                }
            }
        }
        self.spans.extend(span);
        Ok(())
    }
}

/// The header of the frame at an offset, if there is a complete one.
fn frame_at(window: &mut Window, offset: u64, file: FileHeader) -> io::Result<Option<FrameHeader>> {
    let Some(frame) = FrameHeader::decode(window.at(offset, HEADER_BYTES)?, file.log, file.version) else {
        return Ok(None);
    };
    let end = offset.saturating_add(frame.size_bytes());
    if end > window.size_bytes {
        return Ok(None);
    }
    let mut check = frame.check();
    let mut at = offset + frame.header_bytes as u64;
    while at < end {
        let piece = window.at(at, piece_bytes(end - at))?;
        check.update(piece);
        at += piece.len() as u64;
    }
    Ok(check.holds().then_some(frame))
}

/// The size of the next piece if `left` bytes remain.
fn piece_bytes(left: u64) -> usize {
    usize::try_from(left).unwrap_or(usize::MAX).min(BUFFER_BYTES)
}

impl Recovered {
    /// The next entry that the tables lack, with its position. `None` at the end.
    ///
    /// # Errors
    /// When a file cannot be read, or was changed in the meantime.
    pub(crate) fn next(&mut self) -> Result<Option<(LogPosition, Bytes)>, LogError> {
        loop {
            if let Some(span) = &mut self.reading {
                while let Some((position, entry)) = span.next()? {
                    if position > self.behind {
                        self.behind = position;
                        return Ok(Some((position, entry)));
                    }
                }
            }
            let Some(span) = self.spans.next() else { return Ok(None) };
            self.reading = Some(SpanReader::open(span)?);
        }
    }

    /// The number of entries that are left.
    #[cfg(test)]
    pub(crate) fn count(mut self) -> Result<usize, LogError> {
        let mut count = 0;
        while self.next()?.is_some() {
            count += 1;
        }
        Ok(count)
    }
}

/// Reads the entries of a span.
#[derive(Debug)]
struct SpanReader {
    window: Window,
    header: FileHeader,
    /// The offset of the next frame.
    next_frame: u64,
    end: u64,
    frame: FrameEntries,
}

/// The unread entries of a frame.
#[derive(Debug, Default)]
struct FrameEntries {
    /// The offset of the next entry.
    at: u64,
    end: u64,
    /// The position of the next entry.
    position: u64,
    left: u32,
    check: Option<EntriesCheck>,
}

impl SpanReader {
    fn open(span: Span) -> io::Result<Self> {
        let window = Window::open(&span.path)?;
        Ok(Self { window, header: span.header, next_frame: span.start, end: span.end, frame: FrameEntries::default() })
    }

    fn next(&mut self) -> Result<Option<(LogPosition, Bytes)>, LogError> {
        let damaged = StoreError::Damaged { what: "log frame" };
        while self.frame.left == 0 {
            let is_whole = self.frame.at == self.frame.end;
            // The frame was complete when the files were searched. So the file has changed since then.
            if !is_whole || self.frame.check.take().is_some_and(|check| !check.holds()) {
                return Err(damaged.into());
            }
            if self.next_frame >= self.end {
                return Ok(None);
            }
            self.begin_frame()?;
        }
        let length = self.take(4)?.get_u32();
        let entry = self.take(length.into())?;
        let position = LogPosition(self.frame.position);
        self.frame.position += 1;
        self.frame.left -= 1;
        Ok(Some((position, entry)))
    }

    fn begin_frame(&mut self) -> Result<(), LogError> {
        let begin = self.window.at(self.next_frame, HEADER_BYTES)?;
        let frame = FrameHeader::decode(begin, self.header.log, self.header.version);
        let frame = frame.ok_or(StoreError::Damaged { what: "log frame" })?;
        let at = self.next_frame + frame.header_bytes as u64;
        let end = self.next_frame + frame.size_bytes();
        self.next_frame = end.next_multiple_of(self.header.block_bytes as u64);
        let (position, left, check) = (frame.first.0, frame.count, Some(frame.check()));
        self.frame = FrameEntries { at, end, position, left, check };
        Ok(())
    }

    /// The next bytes of the frame.
    fn take(&mut self, length: u64) -> Result<Bytes, LogError> {
        let FrameEntries { at, end, check, .. } = &mut self.frame;
        if length > *end - *at {
            return Err(StoreError::Damaged { what: "log frame" }.into());
        }
        // The frame is complete, so the file has this many bytes.
        let mut taken = Vec::with_capacity(length as usize);
        while (taken.len() as u64) < length {
            let piece = self.window.at(*at, piece_bytes(length - taken.len() as u64))?;
            if piece.is_empty() {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            taken.extend_from_slice(piece);
            *at += piece.len() as u64;
        }
        if let Some(check) = check {
            check.update(&taken);
        }
        Ok(taken.into())
    }
}

/// A file that is read through a buffer.
#[derive(Debug)]
struct Window {
    file: File,
    size_bytes: u64,
    buffer: Vec<u8>,
    /// The offset of the buffer in the file.
    start: u64,
}

impl Window {
    fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let size_bytes = file.metadata()?.len();
        Ok(Self { file, size_bytes, buffer: Vec::new(), start: 0 })
    }

    /// The bytes at an offset. There are fewer than `wanted` at the end of the file, or if the buffer is smaller.
    fn at(&mut self, offset: u64, wanted: usize) -> io::Result<&[u8]> {
        let wanted = wanted.min(piece_bytes(self.size_bytes.saturating_sub(offset)));
        let is_there = offset >= self.start && offset + wanted as u64 <= self.start + self.buffer.len() as u64;
        if !is_there {
            let mut buffer = vec![0; piece_bytes(self.size_bytes.saturating_sub(offset))];
            self.file.read_exact_at(&mut buffer, offset)?;
            (self.buffer, self.start) = (buffer, offset);
        }
        let from = (offset - self.start) as usize;
        self.buffer.get(from..from + wanted).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}
#[cfg(test)]
mod tests {
    use std::fs;

    use bytes::BufMut;

    use super::super::disk::Blocks;
    use super::super::files::{FILE_MAGIC, FILE_VERSION_1, LogOptions};
    use super::super::frame::tests::frame_of_the_first_version;
    use super::super::frame::{BLOCK_BYTES_MIN, FrameBuilder, FrameVersion};
    use super::super::writer::Log;
    use super::*;

    struct Bench {
        dir: tempfile::TempDir,
        log: Log,
        next: u64,
    }

    const LOG: u64 = 5;
    const FILE_BYTES: u64 = 4 * BLOCK_BYTES_MIN as u64;

    impl Bench {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            let options = LogOptions {
                dir: dir.path().join("log"),
                name: LOG,
                size_bytes: FILE_BYTES,
                is_synced_at_once: false,
                disk: Arc::new(Blocks(Some(BLOCK_BYTES_MIN))),
            };
            let log = Log::create(options, LogPosition(0)).unwrap();
            Self { dir, log, next: 1 }
        }

        /// Appends a frame with this number of entries, and syncs it.
        fn write(&mut self, entries: u64) {
            let mut frame = FrameBuilder::default();
            for entry in self.next..self.next + entries {
                frame.add(format!("entry {entry}").as_bytes()).unwrap();
            }
            self.log.append(&mut frame, LogPosition(self.next)).unwrap();
            self.log.sync().unwrap();
            self.next += entries;
        }

        fn path(&self) -> PathBuf {
            self.dir.path().join("log")
        }

        fn recover(&self, held: u64) -> Result<Vec<u64>, LogError> {
            self.recover_expected(held, ExpectedLog::Named(LOG))
        }

        fn recover_expected(&self, held: u64, expected: ExpectedLog) -> Result<Vec<u64>, LogError> {
            let mut recovered = recover(&self.path(), LogPosition(held), expected)?;
            let mut found = Vec::new();
            while let Some((position, entry)) = recovered.next()? {
                assert_eq!(entry, format!("entry {}", position.0));
                found.push(position.0);
            }
            Ok(found)
        }

        fn overwrite(&self, file: usize, unit: u64) {
            let file = File::options().write(true).open(&files(&self.path()).unwrap()[file]).unwrap();
            file.write_all_at(&[0xff; BLOCK_BYTES_MIN], unit * BLOCK_BYTES_MIN as u64).unwrap();
        }
    }

    #[test]
    fn what_the_tables_lack_is_found_across_files() {
        let mut bench = Bench::new();
        (0..8).for_each(|_| bench.write(2));
        assert_eq!(bench.recover(0).unwrap(), (1..=16).collect::<Vec<_>>());
        assert_eq!(bench.recover(5).unwrap(), (6..=16).collect::<Vec<_>>());
        assert_eq!(bench.recover(16).unwrap(), [0; 0]);
        // The tables may have more entries than the log.
        assert_eq!(bench.recover(100).unwrap(), [0; 0]);
    }

    #[test]
    fn released_files_are_written_again() {
        let mut bench = Bench::new();
        for round in 0..20 {
            bench.write(3);
            bench.log.release(LogPosition(round * 3)).unwrap();
        }
        assert_eq!(files(&bench.path()).unwrap().len(), 2);
        assert_eq!(bench.recover(57).unwrap(), [58, 59, 60]);
    }

    #[test]
    fn a_frame_larger_than_a_file_is_kept() {
        let mut bench = Bench::new();
        bench.write(1);
        bench.write(1000);
        bench.write(1);
        assert_eq!(bench.recover(0).unwrap().len(), 1002);
        bench.log.release(LogPosition(1001)).unwrap();
        bench.write(1);
        assert_eq!(bench.recover(1001).unwrap(), [1002, 1003]);
    }

    #[test]
    fn a_torn_tail_is_cut() {
        let mut bench = Bench::new();
        (0..2).for_each(|_| bench.write(2));
        bench.overwrite(0, 2);
        assert_eq!(bench.recover(0).unwrap(), [1, 2]);
    }

    #[test]
    fn a_damaged_middle_is_told() {
        let mut bench = Bench::new();
        (0..3).for_each(|_| bench.write(2));
        bench.overwrite(0, 2);
        let error = bench.recover(0).unwrap_err();
        assert!(matches!(error, LogError::Missing { missing: 3, synced: 4, .. }), "{error}");
        // The tables already have these entries.
        assert_eq!(bench.recover(4).unwrap(), [5, 6]);
    }

    #[test]
    fn a_damaged_end_is_told_once_it_is_sealed() {
        let mut bench = Bench::new();
        bench.write(2);
        bench.log.seal().unwrap();
        bench.write(2);
        bench.log.seal().unwrap();
        assert_eq!(bench.recover(0).unwrap(), [1, 2, 3, 4]);
        // This is the last frame of the first file.
        bench.overwrite(0, 3);
        let error = bench.recover(0).unwrap_err();
        assert!(matches!(error, LogError::Missing { missing: 3, synced: 4, .. }), "{error}");
        // Only the seal is damaged, so nothing is missing.
        let mut bench = Bench::new();
        bench.write(2);
        bench.log.seal().unwrap();
        bench.overwrite(0, 2);
        assert_eq!(bench.recover(0).unwrap(), [1, 2]);
    }

    #[test]
    fn a_file_of_something_else_is_told() {
        let bench = Bench::new();
        bench.overwrite(0, 0);
        assert!(matches!(bench.recover(0), Err(LogError::Version { .. })));
    }

    #[test]
    fn a_file_that_a_crash_left_empty_holds_nothing() {
        let mut bench = Bench::new();
        bench.write(1);
        fs::write(bench.path().join("000009.log"), [0; BLOCK_BYTES_MIN]).unwrap();
        fs::write(bench.path().join("000010.log"), []).unwrap();
        for expected in [ExpectedLog::Named(LOG), ExpectedLog::Any] {
            assert_eq!(bench.recover_expected(0, expected).unwrap(), [1]);
        }
        // An unlisted file may have any old content of the disk.
        fs::write(bench.path().join("000011.log"), [7; BLOCK_BYTES_MIN]).unwrap();
        assert_eq!(bench.recover(0).unwrap(), [1]);
    }

    #[test]
    fn any_file_that_was_taken_away_is_told() {
        let mut bench = Bench::new();
        (0..8).for_each(|_| bench.write(2));
        bench.log.finish_ahead();
        for path in files(&bench.path()).unwrap().into_iter().chain([bench.path().join("FILES")]) {
            let kept = fs::read(&path).unwrap();
            fs::remove_file(&path).unwrap();
            // The same is true if the tables have all entries that can be read.
            for held in [0, 16] {
                let error = bench.recover(held).unwrap_err();
                assert!(matches!(error, LogError::Gone { .. }), "{}: {error}", path.display());
            }
            // An empty file counts as missing, too.
            fs::write(&path, []).unwrap();
            let error = bench.recover(0).unwrap_err();
            assert!(matches!(error, LogError::Gone { .. }), "{}: {error}", path.display());
            fs::write(&path, kept).unwrap();
        }
        assert_eq!(bench.recover(0).unwrap().len(), 16);
        fs::remove_dir_all(bench.path()).unwrap();
        let error = bench.recover(0).unwrap_err();
        assert!(matches!(error, LogError::Gone { .. }), "{error}");
        assert!(error.to_string().contains("put the original file back"), "{error}");
    }

    #[test]
    fn a_log_of_other_tables_is_told() {
        let mut bench = Bench::new();
        bench.write(1);
        let error = bench.recover_expected(0, ExpectedLog::Named(LOG + 1)).unwrap_err();
        assert!(matches!(error, LogError::Foreign { .. }), "{error}");
        // A file of another log has replaced one of this log.
        let header = FileHeader { log: LOG + 1, block_bytes: 512, version: FrameVersion::Current }.encode();
        fs::write(bench.path().join("000000.log"), header).unwrap();
        let error = bench.recover(0).unwrap_err();
        assert!(matches!(error, LogError::Foreign { .. }), "{error}");
    }

    #[test]
    fn tables_that_need_no_log_take_none() {
        let mut bench = Bench::new();
        bench.write(1);
        assert_eq!(bench.recover_expected(0, ExpectedLog::None).unwrap(), [0; 0]);
        fs::remove_dir_all(bench.path()).unwrap();
        assert_eq!(bench.recover_expected(0, ExpectedLog::None).unwrap(), [0; 0]);
        assert_eq!(bench.recover_expected(0, ExpectedLog::Any).unwrap(), [0; 0]);
    }

    #[test]
    fn a_log_of_the_first_version_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = Vec::new();
        file.put_slice(FILE_MAGIC);
        file.put_u32(FILE_VERSION_1);
        file.put_u64(9);
        file.resize(BLOCK_BYTES_MIN, 0);
        for first in [1, 3] {
            file.extend(frame_of_the_first_version(9, LogPosition(first), LogPosition(first - 1), &[b"a", &[1; 600]]));
        }
        file.resize(64 * BLOCK_BYTES_MIN, 0);
        fs::write(dir.path().join("000000.log"), &file).unwrap();
        let found = |held| recover(dir.path(), LogPosition(held), ExpectedLog::Any).unwrap().count().unwrap();
        assert_eq!((found(0), found(3)), (4, 1));
    }

    /// A stored value may look like frames. It must not be taken for them.
    #[test]
    fn what_looks_like_frames_inside_a_torn_one_is_none() {
        let mut bench = Bench::new();
        let mut inner = FrameBuilder::default();
        inner.add(b"entry 1").unwrap();
        let inner = inner.finish(LOG + 1, LogPosition(1), LogPosition(900), BLOCK_BYTES_MIN).to_vec();
        let mut frame = FrameBuilder::default();
        frame.add(&inner.repeat(20)[HEADER_BYTES + 4..]).unwrap();
        bench.log.append(&mut frame, LogPosition(1)).unwrap();
        bench.log.sync().unwrap();
        bench.overwrite(0, 1);
        assert_eq!(bench.recover(0).unwrap(), [0; 0]);
    }

    #[test]
    fn entries_larger_than_the_buffer_come_back() {
        let mut bench = Bench::new();
        let mut frame = FrameBuilder::default();
        let entries: Vec<Vec<u8>> =
            [3 * BUFFER_BYTES, 0, 1, BUFFER_BYTES].into_iter().map(|length| vec![length as u8 + 1; length]).collect();
        entries.iter().for_each(|entry| frame.add(entry).unwrap());
        bench.log.append(&mut frame, LogPosition(1)).unwrap();
        bench.log.sync().unwrap();
        let mut recovered = recover(&bench.path(), LogPosition(0), ExpectedLog::Named(LOG)).unwrap();
        for entry in entries {
            assert_eq!(recovered.next().unwrap().unwrap().1, entry);
            let buffer = &recovered.reading.as_ref().unwrap().window.buffer;
            assert!(buffer.capacity() <= BUFFER_BYTES, "{} bytes of a file at once", buffer.capacity());
        }
        assert!(recovered.next().unwrap().is_none());
    }
}
