//! Decides whether a primary may go on writing, and what servers must report about other histories.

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
