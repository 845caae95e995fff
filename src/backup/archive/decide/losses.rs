//! Decides which writes of other histories a primary may lack.

use std::collections::BTreeMap;

use crate::backup::archive::record::Reason;
use crate::backup::archive::tree::{Node, Tree};

/// A superseded history, and the position after which its writes are stranded. Without a position, any of its data may
/// be stranded.
type Cut<'a> = (&'a Node, Option<u64>);

/// The superseded histories whose writes may be missing from `own`, excluding the writes that were dismissed.
pub(in crate::backup::archive) fn cut_off<'a>(tree: &'a Tree, own: &'a Node) -> Vec<Cut<'a>> {
    let (mut cuts, mut unvisited) = (BTreeMap::new(), vec![own]);
    while let Some(successor) = unvisited.pop() {
        let ancestry: Vec<_> = tree.ancestry(successor).collect();
        let found = superseded_in_line(tree, successor, &ancestry).into_iter();
        for (node, position) in found.chain(replaced_without_branch_point(tree, &ancestry)) {
            cuts.entry(node.id).or_insert_with(|| {
                // The writes that the replaced history lacked are still stranded.
                unvisited.extend(position.is_none().then_some(node));
                // A history that is reached this way may also be an ancestor of `own`.
                let position = position.or(branch_position(tree, own, node));
                (node, position.max(node.folder.marks.dismissed_writes()))
            });
        }
    }
    cuts.into_values().collect()
}

/// The position up to which `own` has inherited the log of `node`, if that is one of its ancestors.
fn branch_position(tree: &Tree, own: &Node, node: &Node) -> Option<u64> {
    let mut branches = tree.ancestry(own).filter_map(|child| child.record.parent);
    branches.find(|branch| branch.history == node.id).map(|branch| branch.point.position)
}

/// The superseded histories in the line of `own`, starting with its oldest recorded ancestor in that line.
fn superseded_in_line<'a>(tree: &'a Tree, own: &Node, ancestry: &[&Node]) -> Vec<Cut<'a>> {
    let in_line = ancestry.iter().map(|node| node.place()).filter(|place| place.line == own.place().line);
    let known = in_line.map(|place| place.rank).min().unwrap_or_default()..own.place().rank;
    let superseded =
        tree.members(own.place().line).filter(|it| known.contains(&it.place().rank) && !tree.is_current(it));
    let given_up = kept_or_given_up(tree, own);
    let with_cut = |node: &'a Node| {
        // A former side branch has brought in earlier writes, which no other history of the line accounts for.
        let parent = node.record.parent.and_then(|parent| tree.node(parent.history));
        // A copied or repaired directory continues its parent's log positions, even if its own log begins later.
        let copied = node.record.parent.filter(|_| matches!(node.record.reason, Reason::Copy | Reason::Repair));
        let start = node.record.start.or(copied.map(|branch| branch.point));
        let start = start.filter(|_| parent.is_none_or(|parent| parent.place().line == own.place().line));
        let inherited = branch_position(tree, own, node).or(start.map(|point| point.position));
        (node, Some(inherited.max(given_up.get(&node.id).copied()).unwrap_or(0)))
    };
    superseded.map(with_cut).collect()
}

/// The histories that a member of `ancestry` has replaced, although no recorded branch point connects the two. This
/// happens when a dump or a checkpoint takes over, and when a forced promotion ends another line.
fn replaced_without_branch_point<'a>(tree: &'a Tree, ancestry: &[&Node]) -> Vec<Cut<'a>> {
    let with_cut = |node: &'a Node| {
        let (place, takeover) = (node.place(), node.successor?);
        let successor = tree.successor_of(node).filter(|successor| ancestry.iter().any(|it| it.id == successor.id))?;
        let is_connected = ancestry.iter().any(|it| it.place().line == place.line && it.place().rank <= place.rank);
        let is_legacy_restore = !takeover.is_promoted && node.folder.claim.is_none();
        if is_connected || is_legacy_restore || tree.is_current(node) {
            return None;
        }
        // These successors began intentionally empty, were promoted by 0.3.0, or have a parent that was deleted.
        let is_accounted_for = match successor.record.parent {
            None => matches!(successor.record.reason, Reason::New | Reason::Promotion),
            Some(parent) => tree.node(parent.history).is_none(),
        };
        if is_accounted_for && successor.place().line == place.line {
            return Some((node, Some(node.claim_by(successor.id)?.accounted_until?)));
        }
        Some((tree.last_archived(node), None))
    };
    tree.nodes().filter_map(with_cut).collect()
}

/// For each history, the position up to which `own` has inherited its writes or an operator has discarded them.
/// Restoring an earlier point in time over a primary discards all its other data, including what it had inherited.
fn kept_or_given_up(tree: &Tree, own: &Node) -> BTreeMap<u64, u64> {
    let (mut positions, mut unvisited) = (BTreeMap::new(), vec![own]);
    while let Some(node) = unvisited.pop() {
        let overwritten = tree.nodes().filter_map(|other| Some((other.id, other.claim_by(node.id)?.accounted_until?)));
        for (id, position) in overwritten.chain(node.record.parent.map(|it| (it.history, it.point.position))) {
            unvisited.extend(tree.node(id).filter(|_| !positions.contains_key(&id)));
            positions.entry(id).and_modify(|known| *known = position.max(*known)).or_insert(position);
        }
    }
    positions
}
