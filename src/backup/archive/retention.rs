//! Deletes what no restore within the retention needs.
//!
//! This has two steps. First an old base is *withdrawn*: its manifest goes, so that no restore begins with it. Its parts
//! and its log go only later, so that a restore which has begun can end.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::base::Manifest;
use super::decide::losses::{Cut, cut_off, cut_off_at, unshared_log};
use super::decide::standing::{conflict, needed_from};
use super::directory::intended_key;
use super::error::{ArchiveError, collect_fault};
use super::history::History;
use super::marks::Mark;
use super::names::{LOG, PARTS, Point, Segment};
use super::storage::Storage;
use super::time::Moment;
use super::tree::{Node, Tree, TreeReader};
use super::write_count::WriteCounter;
use crate::support::fault;

/// The longest time between the two steps.
const GRACE_MAX: Duration = Duration::from_secs(24 * 3600);

/// The retention period, as it applies at one moment.
#[derive(Clone, Copy)]
pub(super) struct Retention {
    pub(super) period: Duration,
    pub(super) now: Moment,
}

impl Retention {
    fn grace(self) -> Duration {
        self.period.min(GRACE_MAX)
    }

    /// The period and the grace after it.
    fn age_max(self) -> Duration {
        self.period.saturating_add(self.grace())
    }

    fn is_before_period(self, time: Moment) -> bool {
        self.now.since(time) >= self.period
    }

    fn is_before_grace(self, time: Moment) -> bool {
        self.now.since(time) >= self.age_max()
    }
}

/// `withdrawn` is the result of the last call: since when the bases before a position are withdrawn. The caller also
/// keeps `counter`, so that stranded writes are downloaded only once.
pub(super) async fn prune(
    history: &History,
    retention: Retention,
    mut withdrawn: Option<(Moment, u64)>,
    counter: &mut WriteCounter,
) -> Result<Option<(Moment, u64)>, ArchiveError> {
    let began = Instant::now();
    withdrawn.iter_mut().for_each(|(since, _)| *since = retention.now.min(*since));
    let bases = history.bases().await?;
    let (old, kept) = bases.split_at(count_obsolete(history, &bases, retention).await?);
    let Some(first_kept) = kept.iter().map(|base| base.position).min() else { return Ok(withdrawn) };
    history.delete(old.iter().map(|base| base.manifest_key())).await?;
    let withdrawal = (retention.now.plus(began.elapsed()), first_kept);
    if let Some((_, before)) = withdrawn.take_if(|(since, _)| retention.now.since(*since) >= retention.grace()) {
        let position = before.min(first_kept);
        delete_parts_before(history, position, kept).await?;
        let tree = TreeReader::new(history.storage()).read_all().await?;
        let merge_start = logs_for_merges(history.storage(), &tree, retention, counter).await?.remove(&history.id);
        delete_log(history, position.min(merge_start.unwrap_or(u64::MAX))).await?;
        // Others may have been withdrawn meanwhile.
        withdrawn = (before < first_kept).then_some(withdrawal);
    }
    Ok(withdrawn.or((!old.is_empty()).then_some(withdrawal)))
}

/// Applies the retention to the histories that `own` has superseded. Their records and marks stay, so that the tree
/// stays connected. Their data is deleted in one step, a grace period after it has left the retention period.
pub(super) async fn prune_superseded(
    own: &History,
    retention: Retention,
    counter: &mut WriteCounter,
) -> Result<(), ArchiveError> {
    let storage = own.storage();
    if History::all(storage).await?.len() < 2 {
        return Ok(());
    }
    let tree = TreeReader::new(storage).read_all().await?;
    let is_undisputed = |node: &&Node| tree.is_current(node) && conflict(&tree, node, true).is_none();
    let Some(current) = tree.node(own.id).filter(is_undisputed) else { return Ok(()) };
    let needed = needed_ancestry(own, &tree, current, retention).await?;
    let merge_starts = logs_for_merges(storage, &tree, retention, counter).await?;
    let mut result = Ok(());
    let is_period_covered = needed.len() < tree.ancestry(current).count();
    for Cut { node, after, .. } in cut_off(&tree, current) {
        let Some(cut) = after else { continue };
        let history = own.sibling(node.id);
        // A restore of a child starts from the parent's last base backup before the branch point.
        let mut branches = needed.iter().filter_map(|child| child.record.parent);
        let branch = branches.find(|branch| branch.history == node.id).map(|branch| branch.point.position);
        let other_branch = needed_from(&tree, node.id, retention.now, retention.age_max().max(GRACE_MAX));
        let needed_from = [branch, other_branch, merge_starts.get(&node.id).copied()].into_iter().flatten().min();

        let was_recently_current = node.successor.is_some_and(|successor| !retention.is_before_grace(successor.time));
        let is_needed = needed_from.is_some() || !is_period_covered || was_recently_current;
        // A failure in a full archive must not keep the other histories from being pruned.
        result =
            result.and(delete_old_bases(&history, node, needed_from.map_or(cut, |it| it.min(cut)), retention).await);
        if !is_needed {
            result = result.and(delete_if_expired(&history, node, cut, retention).await);
        }
    }
    result
}

/// For each history whose log a merge may need, the position from which it does. A merge compares the logs of both
/// sides since their branch point. It may follow a fork, or be repeated after a rollback.
async fn logs_for_merges(
    storage: &Storage,
    tree: &Tree,
    retention: Retention,
    counter: &mut WriteCounter,
) -> Result<BTreeMap<u64, u64>, ArchiveError> {
    let mut starts = BTreeMap::new();
    let mut keep = |history: u64, after: u64| {
        starts.entry(history).and_modify(|start: &mut u64| *start = after.min(*start)).or_insert(after);
    };
    for current in tree.candidates() {
        let mut others = tree.current(current.place().line);
        others.retain(|other| other.id != current.id);
        for cut in cut_off_at(tree, current, retention.now.minus(retention.age_max())) {
            if counter.stranded(storage, cut).await?.is_some() {
                keep(cut.node.id, cut.after.unwrap_or(0));
                others.push(cut.node);
            }
        }
        for other in others.into_iter().filter(|_| !fault::is_planted("prune-logs-for-merges")) {
            for (ranges, branch_time) in [unshared_log(tree, current, other), unshared_log(tree, other, current)] {
                ranges.into_iter().filter(|_| branch_time.is_some()).for_each(|range| keep(range.history, range.after));
            }
        }
    }
    Ok(starts)
}

/// Whether a history has ended, has been pruned, and has no stranded writes.
pub(super) async fn is_retired(history: &History) -> Result<bool, ArchiveError> {
    if !history.marks().await?.is_pruned {
        return Ok(false);
    }
    let tree = TreeReader::new(history.storage()).read_all().await?;
    let cuts: Vec<_> = tree.candidates().into_iter().flat_map(|current| cut_off(&tree, current)).collect();
    let ended = cuts.into_iter().find(|cut| cut.node.id == history.id && cut.node.folder.end.is_some());
    let Some(cut) = ended else { return Ok(false) };
    Ok(WriteCounter::default().stranded(history.storage(), cut).await?.is_none())
}

/// `current` and its ancestors, as long as each needs its predecessor to restore the whole retention period.
async fn needed_ancestry<'a>(
    own: &History,
    tree: &'a Tree,
    current: &'a Node,
    retention: Retention,
) -> Result<Vec<&'a Node>, ArchiveError> {
    let mut needed = Vec::new();
    for node in tree.ancestry(current).collect::<Vec<_>>() {
        let base = node.folder.bases.iter().copied().rfind(|base| retention.is_before_period(base.time));
        if let Some(base) = base.filter(|_| retention.is_before_grace(node.record.began))
            && is_intact(&own.sibling(node.id), base).await?
        {
            break;
        }
        needed.push(node);
    }
    Ok(needed)
}

/// Deletes everything before the last intact base backup that is older than the grace period and not after `position`.
async fn delete_old_bases(
    history: &History,
    node: &Node,
    position: u64,
    retention: Retention,
) -> Result<(), ArchiveError> {
    let bases = &node.folder.bases;
    let Some(first) = bases.iter().rposition(|base| retention.is_before_grace(base.time) && base.position <= position)
    else {
        return Ok(());
    };
    if let (old, kept @ &[base, ..]) = bases.split_at(first)
        && is_intact(history, base).await?
    {
        history.delete(old.iter().map(|base| base.manifest_key()).collect::<Vec<_>>()).await?;
        delete_parts_before(history, base.position, kept).await?;
        delete_log(history, base.position).await?;
    }
    Ok(())
}

/// The log after `cut` stays. It contains only bookkeeping, but would count as stranded writes if it were missing.
async fn delete_if_expired(history: &History, node: &Node, cut: u64, retention: Retention) -> Result<(), ArchiveError> {
    let bases = &node.folder.bases;
    let segments = history.segments(bases.last().map_or(0, |base| base.position)).await?;
    let points = segments.iter().filter(|it| it.first <= cut).map(|it| it.end).chain(bases.iter().copied());
    if !retention.is_before_grace(points.map(|point| point.time).fold(node.record.began, Moment::max)) {
        return Ok(());
    }
    if !node.folder.marks.is_pruned {
        history.mark(Mark::Pruned).await?;
    }
    history.delete(bases.iter().map(|base| base.manifest_key()).collect::<Vec<_>>()).await?;
    // A former primary that has returned may be uploading a new base backup.
    delete_parts(history, |base| retention.is_before_grace(base.time)).await?;
    delete_log(history, cut).await
}

async fn is_intact(history: &History, base: Point) -> Result<bool, ArchiveError> {
    Ok(collect_fault(Manifest::get_with_parts(history, base).await, &mut Vec::new())?.is_some())
}

/// The number of base backups that no restore needs.
async fn count_obsolete(history: &History, bases: &[Point], retention: Retention) -> Result<usize, ArchiveError> {
    // The oldest point in time within the retention needs the last base backup before it. An old base that follows a
    // younger one was dated by a clock that was behind.
    let is_old = |base: &Point| retention.is_before_period(base.time);
    let leading = bases.iter().take_while(|base| is_old(base) || base.time.is_in_future()).count();
    let mut first = bases.iter().take(leading).rposition(is_old).unwrap_or(0);
    if first == 0 {
        return Ok(0);
    }
    let tree = TreeReader::new(history.storage()).read_all().await?;
    if let Some(position) = needed_from(&tree, history.id, retention.now, retention.period.max(GRACE_MAX)) {
        first = first.min(bases.iter().rposition(|base| base.position <= position).unwrap_or(first));
    }
    // Never delete a base backup in favour of one that has lost a part.
    while let Some(&base) = bases.get(first).filter(|_| first > 0)
        && !is_intact(history, base).await?
    {
        first -= 1;
    }
    Ok(first)
}

async fn delete_parts_before(history: &History, position: u64, kept: &[Point]) -> Result<(), ArchiveError> {
    delete_parts(history, |base| base.position <= position && !kept.contains(&base)).await
}

async fn delete_log(history: &History, position: u64) -> Result<(), ArchiveError> {
    let is_old = move |key: &str, _| {
        let (segment, _) = Segment::parse(intended_key(key))?;
        (segment.end.position <= position).then(|| key.to_owned())
    };
    history.delete(history.list(LOG, None, is_old).await?).await
}

/// Deletes the parts of some bases, complete or not.
pub(super) async fn delete_parts(history: &History, is_doomed: impl Fn(Point) -> bool) -> Result<(), ArchiveError> {
    let parts =
        history.list(PARTS, None, |key, _| Some((Point::parse(key.split('/').nth(1)?)?, key.to_owned()))).await?;
    let doomed: Vec<_> = parts.into_iter().filter(|(base, _)| is_doomed(*base)).map(|(_, key)| key).collect();
    history.delete(doomed).await
}
