//! The content of a segment: the commits of a file of the backlog. Each of its pieces has a header and one frame of zstd.

use std::collections::VecDeque;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt};
use zstd::stream::{Decoder, Encoder};
use zstd::zstd_safe::compress_bound;

use super::error::ArchiveError;
use super::history::History;
use super::lineage::Lineage;
use super::names::{NO_RUN, Point, Segment};
use super::time::Moment;
use crate::store::embedded::{BacklogFile, Commit, LogEntry};
use crate::support::receipt::StoreError;
use crate::support::telemetry::task::{self, AbortOnDropHandle};

/// The version of the archive's format.
pub(super) const FORMAT: u32 = 1;
/// The header is a skippable frame of zstd: this, the format, and the checksum.
const MAGIC: &[u8] = b"\x5c\x2a\x4d\x18\x10\0\0\0OMBAKLOG";
const CHECKSUM_AT: usize = MAGIC.len() + 4;
const HEADER_BYTES: usize = CHECKSUM_AT + 4;
/// The server compresses beside its requests, so this is the fastest of the ordinary levels.
const LEVEL: i32 = 1;
/// The size of a piece before compression. Only a file that ends with a large write has more than one.
const PIECE_BYTES: u64 = 10 * 1024 * 1024;
/// The limit on the total size of the pieces that are downloaded ahead of the reader.
const READ_AHEAD_BYTES: u64 = 4 * PIECE_BYTES;
const BUFFER_BYTES: usize = 128 * 1024;

/// Checks a file of the backlog, and returns the segment that it becomes.
pub(super) fn of_file(file: &BacklogFile, lineage: &Lineage) -> io::Result<Segment> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, file.open()?);
    let (mut count, mut time) = (0, Moment::default());
    while let Some(commit) = Commit::check(&mut input)? {
        (count, time) = (count + commit.count, Moment(commit.time_us));
    }
    if count != file.count {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a backlog file is incomplete"));
    }
    let end = Point { position: file.last(), time, run: lineage.run_of(file.last()) };
    let parent = if file.follows_loss { NO_RUN } else { lineage.run_of(file.first - 1) };
    let more = input.stream_position()?.saturating_sub(1) / PIECE_BYTES;
    Ok(Segment { first: file.first, end, parent, more, missing: None, size_bytes: 0 })
}

/// The content of one piece of that segment.
pub(super) fn encode(file: &BacklogFile, history: u64, segment: Segment, piece: u64) -> io::Result<Bytes> {
    let mut input = file.open()?;
    let start = input.seek(SeekFrom::Start(piece * PIECE_BYTES))?;
    let size_bytes = file.size_bytes().saturating_sub(start).min(PIECE_BYTES);
    let mut content = Vec::with_capacity(HEADER_BYTES + compress_bound(size_bytes as usize));
    content.extend([MAGIC, &FORMAT.to_le_bytes(), &[0; 4]].concat());
    let mut out = Encoder::new(content, LEVEL)?;
    io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, input.take(size_bytes)), &mut out)?;
    let mut content = out.finish()?;
    let checksum = checksum(history, &segment.key(piece), &content);
    content.splice(CHECKSUM_AT..HEADER_BYTES, checksum.to_le_bytes());
    Ok(content.into())
}

/// It covers the name, so that no piece passes for another.
fn checksum(history: u64, key: &str, content: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(format!("{history:016x}/{key}").as_bytes());
    hasher.update(content.get(HEADER_BYTES..).unwrap_or_default());
    hasher.finalize()
}

/// Segments in their order. Only first pieces are read ahead, so that one large write is in memory at a time.
pub(super) fn download(
    history: &History,
    segments: Vec<Segment>,
) -> BoxStream<'static, Result<SegmentReader, ArchiveError>> {
    let history = history.clone();
    let firsts = frames(history.clone(), segments.into_iter().map(|segment| (segment, 0)));
    firsts.and_then(move |(segment, first)| SegmentReader::new(history.clone(), segment, first)).boxed()
}

/// Downloads pieces concurrently, and yields their zstd frames in order.
fn frames(history: History, pieces: impl Iterator<Item = (Segment, u64)>) -> impl Stream<Item = Downloaded> {
    let reads_max = history.storage().concurrent_reads_max();
    let mut read_ahead = ReadAhead { history, reads_max, downloads: VecDeque::new(), size_bytes: 0 };
    let mut pieces = pieces.peekable();
    stream::poll_fn(move |context| {
        while pieces.next_if(|&(segment, piece)| read_ahead.try_start(segment, piece)).is_some() {}
        read_ahead.poll_next(context)
    })
}

type Downloaded = Result<(Segment, Bytes), ArchiveError>;

/// The downloads that are running or waiting for the reader, each with its expected size.
struct ReadAhead {
    history: History,
    reads_max: usize,
    downloads: VecDeque<(AbortOnDropHandle<Downloaded>, u64)>,
    size_bytes: u64,
}

impl ReadAhead {
    /// Starts a download, unless it would exceed a limit.
    fn try_start(&mut self, segment: Segment, piece: u64) -> bool {
        let is_size_known = piece == 0 && segment.size_bytes > 0;
        let size_bytes = if is_size_known { segment.size_bytes.min(READ_AHEAD_BYTES) } else { PIECE_BYTES };
        if self.downloads.len() >= self.reads_max || self.size_bytes + size_bytes > READ_AHEAD_BYTES {
            return false;
        }
        let history = self.history.clone();
        let get = async move { Ok((segment, frame(&history, &segment.key(piece)).await?)) };
        self.downloads.push_back((AbortOnDropHandle::new(task::spawn("a download", get)), size_bytes));
        self.size_bytes += size_bytes;
        true
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Downloaded>> {
        let Some((download, size_bytes)) = self.downloads.front_mut() else { return Poll::Ready(None) };
        let downloaded = ready!(download.poll_unpin(context));
        self.size_bytes -= *size_bytes;
        self.downloads.pop_front();
        Poll::Ready(Some(downloaded.unwrap_or(Err(StoreError::Closed.into()))))
    }
}

async fn frame(history: &History, key: &str) -> Result<Bytes, ArchiveError> {
    let content = history.get(key).await?;
    let mut header = content.strip_prefix(MAGIC).unwrap_or_default();
    match (header.try_get_u32_le(), header.try_get_u32_le()) {
        (Ok(FORMAT), Ok(found)) if found == checksum(history.id, key, &content) => Ok(content.slice(HEADER_BYTES..)),
        (Ok(format), _) if format > FORMAT => Err(history.fault(key, "is damaged, or was written by a later release")),
        _ => Err(history.fault(key, "is damaged")),
    }
}

/// Frees each frame once it is read.
struct Frames(VecDeque<Bytes>);

impl Read for Frames {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.0.pop_front_if(|frame| frame.is_empty()).is_some() {}
        self.0.front_mut().map_or(Ok(0), |frame| frame.reader().read(out))
    }
}

/// A segment whose pieces have their checksums.
pub(super) struct SegmentReader {
    history: History,
    pub(super) segment: Segment,
    input: BufReader<Decoder<'static, BufReader<Frames>>>,
    /// The position of the last entry that was read.
    position: u64,
}

/// A write, with its position and the time at which it became durable.
pub(super) type Write = (u64, Moment, LogEntry);

impl SegmentReader {
    async fn new(history: History, segment: Segment, first: Bytes) -> Result<Self, ArchiveError> {
        let further = frames(history.clone(), (1..=segment.more).map(move |piece| (segment, piece)));
        let all: VecDeque<Bytes> =
            stream::iter([Ok(first)]).chain(further.map_ok(|(_, frame)| frame)).try_collect().await?;
        // Zeroing two full-size buffers would take longer than decoding a small segment.
        let buffer_bytes = all.iter().map(Bytes::len).sum::<usize>().clamp(1024, BUFFER_BYTES);
        let input = Decoder::with_buffer(BufReader::with_capacity(buffer_bytes, Frames(all)));
        let input = input.map_err(|error| history.fault(&segment.key(0), error))?;
        Ok(Self { history, segment, input: BufReader::with_capacity(buffer_bytes, input), position: segment.first - 1 })
    }

    /// Appends the writes of the next commit, and returns its size. `None` at the end.
    pub(super) fn read(&mut self, writes: &mut Vec<Write>) -> Result<Option<usize>, ArchiveError> {
        let fault = |fault| self.history.fault(&self.segment.key(0), fault);
        let commit = match Commit::read(&mut self.input) {
            Ok(None) if self.position == self.segment.end.position => return Ok(None),
            Ok(Some(commit)) if commit.count() <= self.segment.end.position - self.position => commit,
            _ => return Err(fault("does not contain the range of writes in its name")),
        };
        for entry in commit.entries() {
            self.position += 1;
            let entry = LogEntry::decode(entry)
                .map_err(|_| fault("contains a write that is invalid or requires a later release"))?;
            writes.push((self.position, Moment(commit.time_us), entry));
        }
        Ok(Some(commit.size_bytes()))
    }
}
