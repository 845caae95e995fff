//! The content of a segment: a header, and the commits of a file of the backlog in one frame of zstd.

use std::fs::File;
use std::io::{self, BufReader, Cursor};

use bytes::{Buf, Bytes};
use zstd::stream::{Decoder, Encoder};
use zstd::zstd_safe::compress_bound;

use super::error::ArchiveError;
use super::history::History;
use super::lineage::Lineage;
use super::names::{NO_RUN, Point, Segment};
use super::time::Moment;
use crate::store::embedded::{BacklogFile, Commit, LogEntry};

/// The version of the archive's format.
pub(super) const FORMAT: u32 = 1;
/// The header is a skippable frame of zstd: this, the format, and the checksum.
const MAGIC: &[u8] = b"\x5c\x2a\x4d\x18\x10\0\0\0OMBAKLOG";
const CHECKSUM_AT: usize = MAGIC.len() + 4;
const HEADER_BYTES: usize = CHECKSUM_AT + 4;
/// The server compresses beside its requests, so this is the fastest of the ordinary levels.
const LEVEL: i32 = 1;

/// Reads a file of the backlog, and checks it.
pub(super) fn encode(file: &BacklogFile, lineage: &Lineage) -> io::Result<(Segment, Bytes)> {
    let mut input = BufReader::with_capacity(128 * 1024, File::open(&file.path)?);
    // A commit can be as large as a request. It is in memory once, and in a buffer that never doubles.
    let file_bytes = usize::try_from(input.get_ref().metadata()?.len()).map_err(io::Error::other)?;
    let mut content = Vec::with_capacity(HEADER_BYTES + compress_bound(file_bytes));
    content.extend([MAGIC, &FORMAT.to_le_bytes(), &[0; 4]].concat());
    let mut out = Encoder::new(content, LEVEL)?;
    let (mut count, mut time) = (0, Moment::default());
    while let Some((time_us, entries)) = Commit::copy(&mut input, &mut out)? {
        (count, time) = (count + entries, Moment(time_us));
    }
    if count != file.count {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a file lacks writes"));
    }
    let end = Point { position: file.last(), time, run: lineage.run_of(file.last()) };
    let parent = if file.follows_loss { NO_RUN } else { lineage.run_of(file.first - 1) };
    let (segment, mut content) = (Segment { first: file.first, end, parent }, out.finish()?);
    let checksum = checksum(lineage.history, segment, &content);
    content.splice(CHECKSUM_AT..HEADER_BYTES, checksum.to_le_bytes());
    Ok((segment, content.into()))
}

/// It covers the name, so that no segment passes for another.
fn checksum(history: u64, segment: Segment, content: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(format!("{history:016x}/{}", segment.key()).as_bytes());
    hasher.update(content.get(HEADER_BYTES..).unwrap_or_default());
    hasher.finalize()
}

/// A segment that has its checksum.
pub(super) struct SegmentReader<'a> {
    history: &'a History,
    segment: Segment,
    input: BufReader<Decoder<'static, Cursor<Bytes>>>,
    /// The position of the last entry that was read.
    position: u64,
}

/// A write, with its position and the time at which it became durable.
pub(super) type Write = (u64, Moment, LogEntry);

impl<'a> SegmentReader<'a> {
    pub(super) fn new(history: &'a History, segment: Segment, content: &Bytes) -> Result<Self, ArchiveError> {
        let fault = |fault: &str| history.fault(&segment.key(), fault);
        let mut header = content.strip_prefix(MAGIC).unwrap_or_default();
        match (header.try_get_u32_le(), header.try_get_u32_le()) {
            (Ok(FORMAT), Ok(found)) if found == checksum(history.id, segment, content) => {}
            (Ok(format), _) if format > FORMAT => return Err(fault("is damaged, or comes from a later release")),
            _ => return Err(fault("is damaged")),
        }
        let input = Decoder::with_buffer(Cursor::new(content.slice(HEADER_BYTES..)))
            .map_err(|error| fault(&error.to_string()))?;
        Ok(Self { history, segment, input: BufReader::with_capacity(128 * 1024, input), position: segment.first - 1 })
    }

    /// Appends the writes of the next commit, and returns its size. `None` at the end.
    pub(super) fn read(&mut self, writes: &mut Vec<Write>) -> Result<Option<usize>, ArchiveError> {
        let fault = |fault| self.history.fault(&self.segment.key(), fault);
        let commit = match Commit::read(&mut self.input) {
            Ok(None) if self.position == self.segment.end.position => return Ok(None),
            Ok(Some(commit)) if commit.count() <= self.segment.end.position - self.position => commit,
            _ => return Err(fault("does not have the writes that its name says")),
        };
        for entry in commit.entries() {
            self.position += 1;
            let entry =
                LogEntry::decode(entry).map_err(|_| fault("has a write that is invalid, or of a later release"))?;
            writes.push((self.position, Moment(commit.time_us), entry));
        }
        Ok(Some(commit.size_bytes()))
    }
}
