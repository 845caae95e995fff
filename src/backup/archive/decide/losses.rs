//! Decides which writes of other histories a primary may lack.
//!
//! Every write of a superseded history is stranded, unless the primary has inherited it, a rollback has discarded it,
//! it was dismissed, or it was merged into a log that the primary has inherited.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::backup::archive::marks::MergeMark;
use crate::backup::archive::record::{Claim, Reason};
use crate::backup::archive::time::Moment;
use crate::backup::archive::tree::{Node, Tree};
use crate::support::fault;
use crate::support::sorting::DynSort;

/// Where the stranded writes of a superseded history begin.
#[derive(Clone, Copy)]
pub(in crate::backup::archive) struct Cut<'a> {
    pub(crate) node: &'a Node,
    /// `None` if no branch point connects the history with the primary, so that any data may be stranded.
    pub(crate) after: Option<u64>,
    /// The latest merge that has passed some of the stranded writes, but skipped others.
    pub(crate) partial_merge: Option<MergeMark>,
    /// The end of the stranded writes that were merged once, into a log that the primary lacks.
    pub(crate) undone_until: u64,
}

/// A part of one history's log.
pub(in crate::backup::archive) struct LogRange {
    pub(crate) history: u64,
    pub(crate) after: u64,
    /// `None` for the end of the log.
    pub(crate) until: Option<u64>,
}

/// A position for each history.
type Positions = BTreeMap<u64, u64>;

/// The histories that `own` has superseded.
pub(in crate::backup::archive) fn cut_off<'a>(tree: &'a Tree, own: &'a Node) -> Vec<Cut<'a>> {
    cut_off_at(tree, own, Moment::MAX)
}

/// The same, as if a rollback had undone the merges after a time.
pub(in crate::backup::archive) fn cut_off_at<'a>(tree: &'a Tree, own: &'a Node, time: Moment) -> Vec<Cut<'a>> {
    let (branches, inherited) = branch_positions(tree, own);
    // For each superseded history, the stranded writes that are reported without a count, merged or dismissed.
    let mut covered = BTreeMap::new();
    loop {
        let holds = |mark: &MergeMark| {
            let is_inherited = inherited.get(&mark.receiver).is_some_and(|until| mark.position <= *until);
            let is_covered = covered
                .get(&mark.receiver)
                .is_some_and(|&(after, until)| after < mark.position && mark.position <= until);
            let has_writes = mark.receiver == own.id || is_inherited || is_covered;
            (has_writes && mark.time <= time) || fault::is_planted("merge-mark-is-permanent")
        };
        let cuts: Vec<_> = branches.iter().map(|&(node, branch)| Cut::new(node, branch, holds)).collect();
        let range = |(cut, (_, branch)): (&Cut<'_>, &(_, Option<u64>))| {
            let has_merges = !cut.node.folder.merges.is_empty();
            let until = if branch.is_none() && !has_merges { u64::MAX } else { cut.after.unwrap_or(0) };
            (cut.node.id, (branch.unwrap_or(0), until))
        };
        let next: BTreeMap<_, _> = cuts.iter().zip(&branches).map(range).collect();
        if next == covered {
            return cuts;
        }
        covered = next;
    }
}

impl<'a> Cut<'a> {
    /// Advances from the branch position over the dismissed writes, and over the merges whose marks hold.
    fn new(node: &'a Node, branch: Option<u64>, holds: impl Fn(&MergeMark) -> bool) -> Self {
        let dismissed = node.folder.marks.dismissed_writes();
        let mut after = branch;
        loop {
            let position = after.unwrap_or(0);
            let later = || node.folder.merges.iter().filter(|mark| after < Some(mark.end));
            let adjacent = || later().filter(|mark| mark.after <= position && holds(mark));
            let undone = || later().filter(|mark| !holds(mark));
            // An operator who dismisses what a merge has skipped does not give up what it has merged, even if a second
            // merge skips that.
            let is_dismissed = |mark: &MergeMark| Some(mark.end) <= dismissed && undone().next().is_none();
            let merged = adjacent().filter(|mark| mark.skipped == 0 || is_dismissed(mark)).map(|mark| mark.end);
            let limit = undone().map(|mark| mark.after).min().unwrap_or(u64::MAX);
            let next = merged.chain(dismissed.filter(|_| limit > 0).map(|end| end.min(limit))).max();
            if next <= after {
                let partial_merge = adjacent().max_by_key(|mark| (mark.end, mark.time)).copied();
                let undone_until = undone().map(|mark| mark.end).max().unwrap_or(0);
                return Self { node, after, partial_merge, undone_until };
            }
            after = next;
        }
    }
}

/// Returns the superseded histories, each with the position up to which `own` has inherited its writes or a rollback
/// has discarded them. Also returns the positions without the rollbacks.
fn branch_positions<'a>(tree: &'a Tree, own: &'a Node) -> (Vec<(&'a Node, Option<u64>)>, Positions) {
    let is_predecessor = |node: &&Node| match node.place().line == own.place().line {
        true => node.place().rank < own.place().rank,
        false => tree.leads_to(node.place().line, own.place().line),
    };
    let recorded = tree.nodes().filter(|node| !own.is_pending() && !node.is_pending());
    let mut superseded: Vec<_> = recorded.filter(|node| tree.is_superseded(node)).filter(is_predecessor).collect();
    superseded.dyn_sort_by_key(|node| Reverse((node.record.began, node.place().rank)));

    let mut accounted = Positions::new();
    let mut inherited = Positions::new();
    let mut add_heir = |heir: &Node, accounted: &mut Positions| {
        account_for(tree, heir, |_| true, accounted);
        account_for(tree, heir, |claim| claim.record.reason != Reason::Restore, &mut inherited);
    };
    add_heir(own, &mut accounted);
    let mut branches = Vec::new();
    for node in superseded {
        let mut lineage = tree.ancestry(node).filter_map(|it| Some(it.record.parent?.history)).chain([node.id]);
        if !node.is_archived() || lineage.any(|id| accounted.contains_key(&id)) {
            branches.push((node, accounted.get(&node.id).copied().max(Some(log_start(node)))));
        } else {
            // The report about a whole history covers the inherited writes that restoring the history recovers.
            let has_had_base = !node.folder.bases.is_empty() || node.is_pruned();
            if has_had_base || node.record.parent.is_none_or(|parent| parent.is_complete) {
                add_heir(node, &mut accounted);
            }
            let is_dismissed = node.folder.marks.dismissed_writes().is_some();
            branches.extend((is_dismissed || !tree.has_legacy_successor(node)).then_some((node, None)));
        }
    }
    (branches, inherited)
}

/// The position before a history's own writes.
pub(in crate::backup::archive) fn log_start(node: &Node) -> u64 {
    // A copied or repaired directory continues its parent's log positions, even if its own log begins later.
    let copied = node.record.parent.filter(|_| matches!(node.record.reason, Reason::Copy | Reason::Repair));
    node.record.start.or(copied.map(|branch| branch.point)).map_or(0, |point| point.position)
}

/// Records, for each history, the position up to which `heir` has inherited its writes or a selected claim accounts
/// for them. A rollback also discards what the overwritten history had inherited.
fn account_for(tree: &Tree, heir: &Node, is_selected: fn(&&Claim) -> bool, positions: &mut Positions) {
    let mut unvisited = vec![heir];
    while let Some(node) = unvisited.pop() {
        let claimed = |other: &Node| Some((other.id, other.claim_by(node.id).filter(is_selected)?.accounted_until?));
        let parent = node.record.parent.map(|it| (it.history, it.point.position));
        for (id, position) in tree.nodes().filter_map(claimed).chain(parent) {
            unvisited.extend(tree.node(id).filter(|_| !positions.contains_key(&id)));
            positions.entry(id).and_modify(|known| *known = position.max(*known)).or_insert(position);
        }
    }
}

/// The log that `own` has and `other` lacks, the newest part first. Also returns the time of the last state that both
/// have shared, if a branch point connects them.
pub(in crate::backup::archive) fn unshared_log(
    tree: &Tree,
    own: &Node,
    other: &Node,
) -> (Vec<LogRange>, Option<Moment>) {
    let mut ranges = Vec::new();
    let mut end = None;
    for node in tree.ancestry(own) {
        let end_time = end.map_or(Moment::MAX, |(_, time)| time);
        if node.id == other.id {
            return (ranges, Some(end_time));
        }
        let fork = tree.ancestry(other).filter_map(|it| it.record.parent).find(|branch| branch.history == node.id);
        let after = fork.map_or(log_start(node), |branch| branch.point.position);
        ranges.push(LogRange { history: node.id, after, until: end.map(|(position, _)| position) });
        if let Some(fork) = fork {
            return (ranges, Some(end_time.min(fork.point.time)));
        }
        end = node.record.parent.map(|branch| (branch.point.position, branch.point.time));
    }
    (ranges, None)
}
