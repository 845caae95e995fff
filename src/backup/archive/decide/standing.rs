//! Decides whether a primary may go on writing, and what servers must report about other histories.

use std::time::Duration;

use crate::backup::archive::history::Promotion;
use crate::backup::archive::problem::{Conflict, Obstacle};
use crate::backup::archive::record::{Place, Reason};
use crate::backup::archive::time::Moment;
use crate::backup::archive::tree::{Node, Tree};
use crate::support::fault;

/// The promotion that ends the writes of a history, if there is one.
pub(in crate::backup::archive) fn replacement(tree: &Tree, own: &Node) -> Option<Promotion> {
    let by = |node: &Node| Promotion { standby: node.id, time: node.record.began };
    // Nobody has asked for a second database, so an automatic restore must not become a writable side branch.
    if let (Reason::Recovery, Some(line), 0) = (own.record.reason, own.place().side_of, own.place().rank.step) {
        return tree.top(line).map(by);
    }
    // The standby that has claimed this history may still lose to another one. The winner writes `promoted`.
    let is_undecided = |it: &Node| it.is_pending() && own.folder.claim.as_ref().is_some_and(|own| own.history == it.id);
    let top = tree.top(own.place().line).filter(|top| top.place().rank.term > own.place().rank.term);
    own.folder.promotion.or(top.filter(|top| !is_undecided(top)).map(by))
}

/// The histories of earlier terms whose primaries have not been told to stop.
pub(in crate::backup::archive) fn unfenced(tree: &Tree, own: &Node) -> Vec<u64> {
    let term = own.place().rank.term.saturating_add(fault::is_planted("fence-on-move").into());
    let earlier = tree.members(own.place().line).filter(|node| node.id != own.id && node.place().rank.term < term);
    earlier.filter(|node| node.folder.promotion.is_none()).map(|node| node.id).collect()
}

/// The earliest branch point of a child that has no base backup, and is therefore restored through this history.
/// Side branches older than `age_max` count as abandoned.
pub(in crate::backup::archive) fn needed_from(
    tree: &Tree,
    history: u64,
    now: Moment,
    age_max: Duration,
) -> Option<u64> {
    let is_alive = |node: &&Node| node.place().side_of.is_none() || now.since(node.record.began) < age_max;
    let branches = tree
        .nodes()
        .filter(is_alive)
        .filter(|it| it.folder.bases.is_empty() && !it.is_pruned())
        .flat_map(|it| it.record.parent);
    branches.filter(|branch| branch.history == history).map(|branch| branch.point.position).min()
}

fn listed(nodes: &[&Node]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")
}

pub(in crate::backup::archive) fn fork(tree: &Tree, line: u64) -> Option<Conflict> {
    let current = tree.current(line);
    (current.len() > 1).then(|| Conflict::Fork(listed(&current)))
}

/// The conflict with other lines that may be serving the same database.
pub(in crate::backup::archive) fn rival_lines(tree: &Tree, own: &Node) -> Option<Conflict> {
    let rivals = tree.rivals(own);
    (!rivals.is_empty()).then(|| Conflict::RivalLines(format!("{own} and {}", listed(&rivals))))
}

pub(in crate::backup::archive) fn conflict(tree: &Tree, own: &Node, allows_empty_start: bool) -> Option<Conflict> {
    let promoted = tree.top(own.place().line).filter(|top| top.place().rank.term > own.place().rank.term);
    fork(tree, own.place().line)
        .or_else(|| Some(Conflict::UnfinishedPromotion(promoted?.to_string())))
        .or_else(|| conflict_with_other_line(tree, own, allows_empty_start))
}

fn conflict_with_other_line(tree: &Tree, own: &Node, allows_empty_start: bool) -> Option<Conflict> {
    let (own_id, is_empty, is_side) = (own.id, own.record.reason == Reason::Empty, own.place().side_of.is_some());
    let is_older = |other: &Node| {
        let mut earlier = tree.nodes().filter(|it| (it.record.began, it.id) < (own.record.began, own.id));
        earlier.any(|it| tree.leads_to(it.place().line, other.place().line))
    };
    let others = tree.candidates().into_iter().filter(|other| other.place().line != own.place().line);
    match others.min_by_key(|other| !is_older(other)) {
        _ if own.folder.marks.dismissed.is_some() || (is_empty && allows_empty_start && !is_side) => None,
        Some(other) if is_empty && !allows_empty_start && is_older(other) => {
            Some(Conflict::EmptyStart { own_id, other_id: other.id, other: other.to_string() })
        }
        Some(other) if is_side => Some(Conflict::SideBranch { own_id, other: other.to_string() }),
        _ => replaceable(tree, own)
            .map(|other| Conflict::SeparateDatabase { own_id, other: other.to_string() })
            .or_else(|| rival_lines(tree, own)),
    }
}

/// Whether load balancers must avoid a primary that no promotion has stopped. Within a term, only the latest directory
/// gets clients. Among several lines, only the oldest does.
pub(in crate::backup::archive) fn is_outranked(tree: &Tree, own: &Node, allows_empty_start: bool) -> bool {
    let Place { line, rank, .. } = own.place();
    let mut peers = tree.members(line).filter(|it| it.id != own.id && it.place().rank.term == rank.term);
    let line_start = |node: &Node| tree.members(node.place().line).map(|it| (it.record.began, it.id)).min();
    let is_newcomer = match conflict_with_other_line(tree, own, allows_empty_start) {
        Some(Conflict::RivalLines(_)) => tree.rivals(own).into_iter().any(|rival| line_start(rival) < line_start(own)),
        conflict => conflict.is_some(),
    };
    (is_newcomer || peers.any(|peer| peer.place().rank >= rank)) && !fault::is_planted("writez-ignores-conflicts")
}

/// The silent primary that a store of unknown source, such as a dump or a checkpoint, may be meant to replace.
pub(in crate::backup::archive) fn replaceable<'a>(tree: &'a Tree, own: &Node) -> Option<&'a Node> {
    tree.challenged_by(own).filter(|_| own.record.reason != Reason::Empty)
}

/// Why a standby that has applied all of a current history may still be out of date.
pub(in crate::backup::archive) fn doubt(tree: &Tree, followed: u64) -> Option<Obstacle> {
    let own = tree.node(followed)?;
    match tree.nodes().find(|node| tree.challenged_by(node).is_some_and(|it| it.id == followed)) {
        _ if own.folder.promotion.is_some() => Some(Obstacle::NotContinued(own.to_string())),
        _ if own.has_unarchived_primary() => Some(Obstacle::PrimaryLeft),
        Some(challenger) => Some(Obstacle::Challenged(challenger.to_string())),
        None => rival_lines(tree, own).map(Obstacle::Conflict),
    }
}
