//! Decides whether a primary may go on writing, and what servers must report about other histories.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::backup::archive::history::Promotion;
use crate::backup::archive::record::Reason;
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

/// The superseded histories of a line, each with the position after which its writes are missing from `own`.
pub(in crate::backup::archive) fn cut_off<'a>(tree: &'a Tree, own: &'a Node) -> Vec<(&'a Node, u64)> {
    let ancestry: Vec<_> = tree.ancestry(own).collect();
    // It is not known what the oldest recorded ancestor has inherited.
    let in_line = ancestry.iter().map(|node| node.place()).filter(|place| place.line == own.place().line);
    let known = in_line.map(|place| place.rank).min().unwrap_or_default()..own.place().rank;
    let superseded =
        tree.members(own.place().line).filter(|it| known.contains(&it.place().rank) && !tree.is_current(it));
    let given_up = kept_or_given_up(tree, own);
    let with_cut = |node: &'a Node| {
        let mut branches = ancestry.iter().filter_map(|child| child.record.parent);
        // A former side branch has brought in earlier writes, which no other history of the line accounts for.
        let parent = node.record.parent.and_then(|parent| tree.node(parent.history));
        // A copied or repaired directory continues its parent's log positions, even if its own log begins later.
        let copied = node.record.parent.filter(|_| matches!(node.record.reason, Reason::Copy | Reason::Repair));
        let start = node.record.start.or(copied.map(|branch| branch.point));
        let start = start.filter(|_| parent.is_none_or(|parent| parent.place().line == own.place().line));
        let inherited = branches.find(|branch| branch.history == node.id).map(|it| it.point).or(start);
        let accepted = given_up.get(&node.id).copied().max(node.folder.marks.dismissed);
        (node, inherited.map(|point| point.position).max(accepted).unwrap_or(0))
    };
    // A dump or checkpoint that replaced a primary lacks at least the writes that arrived after its first start.
    let oldest = ancestry.last().unwrap_or(&own);
    let replaced = tree.members(own.place().line).find_map(|node| {
        let challenge = oldest.record.challenge.filter(|challenge| challenge.history == node.id);
        let claim = node.claim_by(oldest.id).filter(|_| !tree.is_current(node));
        let position = challenge.map(|it| it.activity.position).or(claim.and_then(|it| it.accounted_until))?;
        Some((node, position.max(node.folder.marks.dismissed.unwrap_or(0))))
    });
    superseded.map(with_cut).chain(replaced).collect()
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

/// The earliest branch point of a child that has no base backup, and is therefore restored through this history.
/// Side branches older than `age_max` count as abandoned.
pub(in crate::backup::archive) fn needed_from(
    tree: &Tree,
    history: u64,
    now: Moment,
    age_max: Duration,
) -> Option<u64> {
    let is_alive = |node: &&Node| node.place().side_of.is_none() || now.since(node.record.began) < age_max;
    let branches =
        tree.nodes().filter(is_alive).filter(|it| it.folder.bases.is_empty()).flat_map(|it| it.record.parent);
    branches.filter(|branch| branch.history == history).map(|branch| branch.point.position).min()
}

/// Describes the fork of a line, if it has one.
pub(in crate::backup::archive) fn fork(tree: &Tree, line: u64) -> Option<String> {
    let current: Vec<_> = tree.current(line).into_iter().map(Node::to_string).collect();
    (current.len() > 1).then(|| {
        format!(
            "the database has forked, and several servers may be accepting writes: {}. Run `ombak promote --force` on \
             the server whose data you want to keep",
            current.join(" and ")
        )
    })
}

/// Describes the other lines that may be serving the same database, if there are any.
pub(in crate::backup::archive) fn rival_lines(tree: &Tree, own: &Node) -> Option<String> {
    let rivals: Vec<_> = tree.rivals(own).into_iter().map(Node::to_string).collect();
    (!rivals.is_empty()).then(|| {
        format!(
            "the archive has several current histories: {own} and {}. If one is a separate database, run `ombak archive \
             dismiss --history ID` with its ID. Otherwise, run `ombak promote --force` on the primary whose data you \
             want to keep, which stops the others",
            rivals.join(" and ")
        )
    })
}

/// Describes a promotion that has claimed a history, but has not fenced its primary.
fn unfinished_promotion(tree: &Tree, own: &Node) -> Option<String> {
    let successor = tree.top(own.place().line).filter(|top| top.place().rank.term > own.place().rank.term)?;
    Some(format!(
        "a standby has begun {successor}, and other standbys no longer follow this server. If that promotion was \
         interrupted, run `ombak promote` on that standby again, or `ombak promote --force` here"
    ))
}

/// Why a primary may not be serving the data that its operator expects.
pub(in crate::backup::archive) fn conflict(tree: &Tree, own: &Node, allows_empty_start: bool) -> Option<String> {
    let Node { id, record, folder, .. } = own;
    let dismissal = format!("If that is intended, run `ombak archive dismiss --history {id:016x}`");
    let other = tree.candidates().into_iter().find(|other| other.place().line != record.place.line);
    match (fork(tree, record.place.line).or_else(|| unfinished_promotion(tree, own)), other) {
        (rivalry @ Some(_), _) => rivalry,
        _ if folder.marks.dismissed.is_some() => None,
        _ if record.reason == Reason::Empty && allows_empty_start && record.place.side_of.is_none() => None,
        (_, Some(other)) if record.reason == Reason::Empty && !allows_empty_start => Some(format!(
            "this server started with an empty store, although the archive has data in {other}. To serve that data, \
             restore it into an empty directory with `--history {:016x}`. To keep this separate database, run `ombak \
             archive dismiss --history {id:016x}`",
            other.id
        )),
        (_, Some(other)) if record.place.side_of.is_some() => Some(format!(
            "this server writes a side branch: standbys and restores follow {other} instead. {dismissal}. To replace \
             that primary with this server, run `ombak promote --force`"
        )),
        _ => replaceable(tree, own)
            .map(|other| {
                format!(
                    "this server writes a separate database beside {other}, whose primary is silent. {dismissal}. To \
                 replace that primary with this server, run `ombak promote --force`"
                )
            })
            .or_else(|| rival_lines(tree, own)),
    }
}

/// The silent primary that a store of unknown source, such as a dump or a checkpoint, may be meant to replace.
pub(in crate::backup::archive) fn replaceable<'a>(tree: &'a Tree, own: &Node) -> Option<&'a Node> {
    tree.challenged_by(own).filter(|_| own.record.reason != Reason::Empty)
}

/// Why a standby that has applied all of a current history may still be out of date.
pub(in crate::backup::archive) fn doubt(tree: &Tree, followed: u64) -> Option<String> {
    if let Some(ended) = tree.node(followed).filter(|node| node.folder.promotion.is_some()) {
        return Some(format!(
            "the primary of {ended} was replaced, and no history continues it. This standby may have data that the \
             current primary lacks: export what you need, and then empty its store"
        ));
    }
    let challenger = tree.nodes().find(|node| tree.challenged_by(node).is_some_and(|it| it.id == followed));
    let Some(challenger) = challenger else { return rival_lines(tree, tree.node(followed)?) };
    Some(format!(
        "the primary is silent, and another server has begun {challenger}, which may lack data that this standby has. \
         Start the primary, or run `ombak promote` here"
    ))
}
