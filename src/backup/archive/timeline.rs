//! Finds the history that served a database at a point in time (`archive-format.md#selecting-a-history`).
//!
//! The search follows the ancestry of the current history, as `ombak archive log` does. It leaves that ancestry only
//! for a period that was later discarded, so that a rollback can be undone.

use futures_util::TryStreamExt;

use super::error::{ArchiveError, collect_fault};
use super::history::History;
use super::record::Reason;
use super::segment::download;
use super::storage::Storage;
use super::time::Moment;
use super::tree::{Node, Tree};
use super::write_count::is_data;
use crate::support::sorting::DynSort;

/// Returns `None` if the time is before all related histories.
pub(super) async fn history_at<'a>(
    storage: &Storage,
    tree: &'a Tree,
    current: &'a Node,
    time: Moment,
) -> Result<Option<&'a Node>, ArchiveError> {
    let ancestry: Vec<_> = tree.ancestry(tree.last_archived(current)).collect();
    let mut is_inherited = false;
    for &node in &ancestry {
        let has_base = || node.folder.bases.iter().any(|base| base.time <= time);
        if node.record.began <= time || (node.record.began.is_in_future() && has_base()) {
            return if is_inherited { Ok(Some(node)) } else { follow_successors(tree, node, time).map(Some) };
        }
        is_inherited = node.record.parent.is_some_and(|branch| time <= branch.point.time);
        if !is_inherited && has_write_by(storage, node, time).await? {
            return Ok(Some(node));
        }
    }
    // The oldest ancestor has no recorded parent, or that parent was deleted.
    let related = tree.nodes().filter(|node| ancestry.iter().any(|it| it.place().line == node.place().line));
    let begun = related.filter(|node| node.is_archived() && node.record.began <= time);
    // A copy of a replaced primary has a record, but has never served.
    let served = begun.filter(|node| node.record.reason != Reason::Copy || node.folder.marks.starts > 0);
    let Some(earlier) = served.max_by_key(|node| (node.record.began, node.place().rank)) else { return Ok(None) };
    // Nothing shows when a deleted side branch began.
    if let Some(oldest) = ancestry.last().filter(|it| it.record.reason == Reason::ForcedPromotion)
        && let Some(parent) = oldest.record.parent
        && earlier.successor.is_some_and(|it| it.history == oldest.id)
    {
        return Err(missing(parent.history, earlier, time));
    }
    follow_successors(tree, earlier, time).map(Some)
}

fn follow_successors<'a>(tree: &'a Tree, mut node: &'a Node, time: Moment) -> Result<&'a Node, ArchiveError> {
    for _ in tree.nodes() {
        let Some(successor) = node.successor else { break };
        let next = tree.node(successor.history);
        if time < successor.time || next.is_some_and(|next| time < next.record.began) {
            break;
        }
        node = next.filter(|next| next.is_archived()).ok_or_else(|| missing(successor.history, node, time))?;
    }
    Ok(node)
}

fn missing(history: u64, earlier: &Node, time: Moment) -> ArchiveError {
    ArchiveError::Refused(format!(
        "cannot restore {time}: history {history:016x} was deleted, or was never written to this archive. To restore \
         the older data of its predecessor, add --history {:016x}",
        earlier.id
    ))
}

/// A moved directory archives its last writes from before the move in its new history.
async fn has_write_by(storage: &Storage, node: &Node, time: Moment) -> Result<bool, ArchiveError> {
    let Some(start) = node.record.start else { return Ok(false) };
    let history = History::new(storage.clone(), node.id);
    let mut segments = history.segments(start.position).await?;
    segments.retain(|segment| Moment(segment.end.run) <= time);
    segments.dyn_sort();
    let found = async {
        let (mut downloads, mut writes) = (download(&history, segments), Vec::new());
        while let Some(mut reader) = downloads.try_next().await? {
            while reader.read(&mut writes)?.is_some() {
                if let Some((_, written, _)) = writes.drain(..).find(|(_, _, entry)| is_data(entry)) {
                    return Ok(written <= time);
                }
            }
        }
        Ok(false)
    };
    // A damaged segment may contain such a write, so the restore must try it and report the damage.
    Ok(collect_fault(found.await, &mut Vec::new())?.unwrap_or(true))
}
