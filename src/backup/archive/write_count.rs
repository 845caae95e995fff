//! Counts the writes that a history has after a position. Positions alone would overstate them, because the log also
//! contains the store's own bookkeeping.

use std::collections::BTreeMap;

use futures_util::StreamExt;

use super::error::{ArchiveError, collect_fault};
use super::history::History;
use super::marks::Mark;
use super::segment::{SegmentReader, download};
use super::storage::Storage;
use super::time::Moment;
use super::tree::{Node, TreeReader};
use crate::store::embedded::LogEntry;
use crate::store::records;

/// If a log has more segments than this, only the first is read.
const SEGMENTS_MAX: usize = 256;

#[derive(Clone, Copy)]
pub(super) struct Written {
    /// An upper bound: every entry that was not read counts as a write.
    pub(super) count: u64,
    pub(super) end: u64,
    /// The time at which the counted writes begin, unless that part of the log is missing.
    pub(super) since: Option<Moment>,
}

/// Remembers, for each history, the position that it counts from and the segments that it has counted.
#[derive(Default)]
pub(super) struct WriteCounter(BTreeMap<u64, (u64, Written)>);

impl Written {
    fn extend_to(&mut self, position: u64) {
        self.count += position.saturating_sub(self.end);
        self.end = self.end.max(position);
    }
}

impl WriteCounter {
    pub(super) async fn after(&mut self, storage: &Storage, node: &Node, after: u64) -> Result<Written, ArchiveError> {
        let history = History::new(storage.clone(), node.id);
        let known = self.0.get(&node.id).filter(|(from, _)| *from == after);
        let mut written = known.map_or(Written { count: 0, end: after, since: None }, |(_, written)| *written);
        let mut segments = history.segments(written.end).await?;
        segments.sort();
        let read_count = if segments.len() > SEGMENTS_MAX { 1 } else { segments.len() };
        let mut downloads = download(&history, segments.iter().copied().take(read_count).collect());
        for segment in segments {
            written.extend_to(segment.first - 1);
            if let Some(reader) = downloads.next().await {
                collect_fault(reader.and_then(|reader| count(reader, &mut written)), &mut Vec::new())?;
            }
            written.extend_to(segment.end.position);
        }
        self.0.insert(node.id, (after, written));
        written.extend_to(node.known_end());
        Ok(written)
    }
}

/// The last position that a history has inherited or uploaded. A stop mark does not count, because the archive may lack
/// the writes before it.
pub(super) async fn archived_end(storage: &Storage, node: &Node) -> Result<u64, ArchiveError> {
    let from = node.folder.bases.iter().chain(&node.record.start).map(|point| point.position).max().unwrap_or(0);
    let segments = History::new(storage.clone(), node.id).segments(from).await?;
    Ok(segments.iter().map(|segment| segment.end.position).fold(from, u64::max))
}

pub(super) fn describe_stranded(count: u64) -> String {
    if count == 1 { "1 write may be stranded".to_owned() } else { format!("up to {count} writes are stranded") }
}

/// Records that an operator knows about a history's present writes. Later ones are reported again.
pub(crate) async fn dismiss(storage: &Storage, id: u64) -> Result<(), ArchiveError> {
    let tree = TreeReader::new(storage).read_all().await?;
    let node = tree.node(id).ok_or_else(|| ArchiveError::NoHistory { url: storage.url().to_owned(), id })?;
    let written = WriteCounter::default().after(storage, node, node.known_end()).await?;
    let history = History::new(storage.clone(), id);
    if tree.is_main(node) {
        history.mark(Mark::Separate).await?;
    }
    history.mark(Mark::Dismissed(written.end)).await
}

fn count(mut reader: SegmentReader, written: &mut Written) -> Result<(), ArchiveError> {
    let mut writes = Vec::new();
    while reader.read(&mut writes)?.is_some() {
        for (position, time, entry) in writes.drain(..) {
            if position > written.end {
                let since = if written.count == 0 { Some(time) } else { written.since };
                *written = Written { count: written.count + u64::from(is_data(&entry)), end: position, since };
            }
        }
    }
    Ok(())
}

/// Whether an entry is a write, rather than the store's own bookkeeping.
pub(super) fn is_data(entry: &LogEntry) -> bool {
    match entry {
        LogEntry::ClockBound(_) | LogEntry::ForgottenKeys(_) | LogEntry::TrimmedChanges(_) => false,
        LogEntry::Record(name, _) => records::is_replayed(name),
        _ => true,
    }
}
