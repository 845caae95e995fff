//! Decides which writes of other histories a primary may lack.
//!
//! Every write of a superseded history is stranded, unless the primary has inherited it, a rollback has discarded it,
//! or it was merged or dismissed. Each write is reported with only one history.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::backup::archive::record::Reason;
use crate::backup::archive::tree::{Node, Tree};
use crate::support::sorting::DynSort;

/// The histories that `own` has superseded, each with the position after which its writes are stranded. There is no
/// position if no branch point connects the two histories, so that any data may be stranded.
pub(in crate::backup::archive) fn cut_off<'a>(tree: &'a Tree, own: &'a Node) -> Vec<(&'a Node, Option<u64>)> {
    let is_predecessor = |node: &&Node| match node.place().line == own.place().line {
        true => node.place().rank < own.place().rank,
        false => tree.leads_to(node.place().line, own.place().line),
    };
    let recorded = tree.nodes().filter(|node| !own.is_pending() && !node.is_pending());
    let mut superseded: Vec<_> = recorded.filter(|node| tree.is_superseded(node)).filter(is_predecessor).collect();
    superseded.dyn_sort_by_key(|node| Reverse((node.record.began, node.place().rank)));

    let (mut accounted, mut cuts) = (BTreeMap::new(), Vec::new());
    account_for(tree, own, &mut accounted);
    for node in superseded {
        let mut lineage = tree.ancestry(node).filter_map(|it| Some(it.record.parent?.history)).chain([node.id]);
        let dismissed = node.folder.marks.dismissed_writes();
        if !node.is_archived() || lineage.any(|id| accounted.contains_key(&id)) {
            cuts.push((node, dismissed.max(accounted.get(&node.id).copied()).max(Some(log_start(node)))));
        } else {
            // The report about a whole history covers the inherited writes that restoring the history recovers.
            let has_had_base = !node.folder.bases.is_empty() || node.is_pruned();
            if has_had_base || node.record.parent.is_none_or(|parent| parent.is_complete) {
                account_for(tree, node, &mut accounted);
            }
            cuts.extend((dismissed.is_some() || !tree.has_legacy_successor(node)).then_some((node, dismissed)));
        }
    }
    cuts
}

/// The position before a history's own writes.
pub(in crate::backup::archive) fn log_start(node: &Node) -> u64 {
    // A copied or repaired directory continues its parent's log positions, even if its own log begins later.
    let copied = node.record.parent.filter(|_| matches!(node.record.reason, Reason::Copy | Reason::Repair));
    node.record.start.or(copied.map(|branch| branch.point)).map_or(0, |point| point.position)
}

/// Records, for each history, the position up to which `heir` has inherited its writes or a rollback has discarded
/// them. A rollback also discards what the overwritten history had inherited.
fn account_for(tree: &Tree, heir: &Node, positions: &mut BTreeMap<u64, u64>) {
    let mut unvisited = vec![heir];
    while let Some(node) = unvisited.pop() {
        let overwritten = tree.nodes().filter_map(|other| Some((other.id, other.claim_by(node.id)?.accounted_until?)));
        for (id, position) in overwritten.chain(node.record.parent.map(|it| (it.history, it.point.position))) {
            unvisited.extend(tree.node(id).filter(|_| !positions.contains_key(&id)));
            positions.entry(id).and_modify(|known| *known = position.max(*known)).or_insert(position);
        }
    }
}
