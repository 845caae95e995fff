//! Counts the writes that a history has after a position. Positions alone would overstate them, because the log also
//! contains the store's own bookkeeping.

use std::collections::BTreeMap;

use futures_util::StreamExt;

use super::decide::losses::{Cut, cut_off};
use super::error::{ArchiveError, collect_fault};
use super::history::History;
use super::marks::{Dismissal, Mark, MergeMark};
use super::segment::{SegmentReader, download};
use super::storage::Storage;
use super::time::Moment;
use super::tree::{Node, TreeReader};
use crate::store::embedded::LogEntry;
use crate::store::records;
use crate::support::sorting::DynSort;

/// If a log has more segments than this, only the first is read.
const SEGMENTS_MAX: usize = 256;

#[derive(Clone, Copy)]
pub(super) struct Written {
    /// An upper bound: every entry that was not read counts as a write.
    pub(super) count: u64,
    pub(super) end: u64,
    /// The time at which the counted writes begin, unless that part of the log is missing.
    since: Option<Moment>,
}

/// The writes of a superseded history that the current history may lack.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stranded {
    pub(super) count: u64,
    pub(super) since: Option<Moment>,
    /// Whether the successor has no branch point, and so may lack any data of the history. The count then covers the
    /// whole log, but not the inherited writes.
    pub(super) is_whole_history: bool,
    /// Whether the history's primary has left the archive, and so may have any number of further writes.
    pub(super) has_left: bool,
    /// Whether a merge has already skipped all these writes.
    pub(super) is_skipped: bool,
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

impl Stranded {
    /// Says that the writes are stranded in `history`, and missing from `successor`.
    pub(super) fn describe(self, history: &str, successor: &str) -> String {
        match self.count {
            _ if self.has_left => format!(
                "an unknown number of writes may be stranded in {history}, because its primary has left the archive \
                 and may still accept writes. Restart that server with its former archive_url"
            ),
            _ if self.is_whole_history => format!(
                "an unknown number of writes may be stranded in {history}. Ombak cannot determine which of its writes \
                 {successor} lacks, usually because a dump or checkpoint was restored"
            ),
            1 if self.is_skipped => format!("1 write that a merge has skipped is stranded in {history}"),
            count if self.is_skipped => format!("{count} writes that a merge has skipped are stranded in {history}"),
            1 => format!("1 write may be stranded in {history}, and missing from {successor}"),
            count => format!("up to {count} writes are stranded in {history}, and missing from {successor}"),
        }
    }
}

impl WriteCounter {
    /// Counts the writes that remain stranded, except dismissed writes that the archive still lacks.
    pub(super) async fn stranded(&mut self, storage: &Storage, cut: Cut<'_>) -> Result<Option<Stranded>, ArchiveError> {
        let Cut { node, after, partial_merge, undone_until } = cut;
        let after = partial_merge.map(|mark| mark.end).or(after);
        let mut written = self.archived_after(storage, node, after.unwrap_or(0)).await?;
        if node.known_end() > node.folder.marks.dismissed.unwrap_or_default().known_end {
            written.extend_to(node.known_end());
        }
        written.extend_to(undone_until);
        let has_left = node.has_unarchived_primary() && node.folder.marks.dismissed_writes().is_none();
        let is_whole_history = after.is_none();
        // A history that has uploaded nothing yet still has the data that it inherited.
        let unmerged = written.count.max((has_left || (is_whole_history && node.may_have_data())).into());
        let count = unmerged + partial_merge.map_or(0, |mark| mark.skipped);
        let since = written.since.filter(|_| !is_whole_history && partial_merge.is_none());
        Ok((count > 0).then_some(Stranded { count, since, is_whole_history, has_left, is_skipped: unmerged == 0 }))
    }

    /// Counts the writes after a position, including those that the archive is known to lack.
    pub(super) async fn after(&mut self, storage: &Storage, node: &Node, after: u64) -> Result<Written, ArchiveError> {
        let mut written = self.archived_after(storage, node, after).await?;
        written.extend_to(node.known_end());
        Ok(written)
    }

    async fn archived_after(&mut self, storage: &Storage, node: &Node, after: u64) -> Result<Written, ArchiveError> {
        let history = History::new(storage.clone(), node.id);
        let known = self.0.get(&node.id).filter(|(from, _)| *from == after);
        let mut written = known.map_or(Written { count: 0, end: after, since: None }, |(_, written)| *written);
        let mut segments = history.segments(written.end).await?;
        segments.dyn_sort();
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
        node.folder.bases.iter().for_each(|base| written.extend_to(base.position));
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

/// Ends the reports about the stranded writes up to `end`, except for the `skipped` ones. The `receiver` must have
/// archived the merged writes.
pub(super) async fn mark_merged(
    storage: &Storage,
    cut: Cut<'_>,
    end: u64,
    skipped: u64,
    receiver: &Node,
    time: Moment,
) -> Result<(), ArchiveError> {
    if Some(end) <= cut.after || cut.partial_merge.is_some_and(|mark| (mark.end, mark.skipped) == (end, skipped)) {
        return Ok(());
    }
    let position = archived_end(storage, receiver).await?;
    let mark = MergeMark { after: cut.after.unwrap_or(0), end, skipped, receiver: receiver.id, position, time };
    History::new(storage.clone(), cut.node.id).mark(Mark::Merged(mark)).await
}

/// Records that an operator knows about a history's conflict or stranded writes. Later writes are reported again.
/// Returns whether the history now counts as a separate database.
pub(crate) async fn dismiss(storage: &Storage, id: u64) -> Result<bool, ArchiveError> {
    let tree = TreeReader::new(storage).read_all().await?;
    let node = tree.node(id).ok_or_else(|| ArchiveError::NoHistory { url: storage.url().to_owned(), id })?;
    let is_current = !tree.is_superseded(node);
    let is_main = is_current && tree.is_main(node);
    let has_rival = tree.challenged_by(node).is_some() || tree.nodes().any(|it| it.id != id && tree.is_main(it));
    if is_main && !has_rival {
        // Marking it as separate would hide all of its future conflicts.
        return Err(ArchiveError::Refused(format!(
            "history {id:016x} is the only current history, so there is nothing to dismiss: use the ID from the \
             problem that `ombak status` reports"
        )));
    }
    // A current history has no stranded writes yet, so a later takeover must still report the writes that it lacks.
    let dismissal = match is_current {
        true => Dismissal::default(),
        false => Dismissal { archived_end: archived_end(storage, node).await?, known_end: node.known_end().max(1) },
    };
    let history = History::new(storage.clone(), id);
    // The `dismissed` mark does not cover writes that were merged and have been lost again.
    for current in tree.candidates() {
        for cut in cut_off(&tree, current).into_iter().filter(|cut| cut.node.id == id && cut.undone_until > 0) {
            mark_merged(storage, cut, cut.undone_until, 0, current, Moment::now()).await?;
        }
    }
    if is_main {
        history.mark(Mark::Separate).await?;
    }
    history.mark(Mark::Dismissed(dismissal)).await?;
    Ok(is_main)
}

fn count(mut reader: SegmentReader, written: &mut Written) -> Result<(), ArchiveError> {
    let mut writes = Vec::new();
    while reader.read(&mut writes)?.is_some() {
        for (position, time, entry) in writes.drain(..) {
            if position > written.end {
                let since = if written.count == 0 { Some(time) } else { written.since };
                let count =
                    if let LogEntry::Transaction(parts) = &entry { parts.len() } else { is_data(&entry).into() };
                *written = Written { count: written.count + count as u64, end: position, since };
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
