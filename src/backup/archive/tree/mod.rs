//! The histories of an archive, and which of them are current. This file does no I/O; [`reader`] loads the tree.

mod legacy;
mod reader;

use std::collections::BTreeMap;
use std::fmt;
use std::iter::successors;

use super::history::{End, Promotion};
use super::marks::{Marks, MergeMark};
use super::names::Point;
use super::record::{Activity, Claim, Place, Reason, Record};
use super::time::Moment;
use crate::domain::printable;

pub(super) use self::reader::TreeReader;

/// What the folder of a history contains, apart from the data.
#[derive(Clone, Default)]
pub(super) struct Folder {
    pub(super) record: Option<Record>,
    pub(super) claim: Option<Claim>,
    pub(super) marks: Marks,
    pub(super) merges: Vec<MergeMark>,
    pub(super) promotion: Option<Promotion>,
    /// Whether the primary has begun to hand over.
    pub(super) is_ending: bool,
    pub(super) end: Option<End>,
    /// The oldest first.
    pub(super) bases: Vec<Point>,
    /// The files above that are damaged.
    pub(super) faults: Vec<String>,
    /// Where the primary last ran. A history continues when its directory or its host is renamed.
    origin: Option<String>,
    /// The end of a log of 0.3.0. That release writes no record and no marks, so this is its only sign of life.
    unrecorded_position: u64,
    /// The last write, with its time. It is read only if the history's directory may have been overwritten.
    last_write: Option<Point>,
}

/// The history that took over from another one. Its folder may have been deleted.
#[derive(Clone, Copy)]
pub(super) struct Successor {
    pub(super) history: u64,
    pub(super) time: Moment,
    pub(super) is_promoted: bool,
}

#[derive(Clone)]
pub(super) struct Node {
    pub(super) id: u64,
    /// The history's own record, or else what other files reveal about it.
    pub(super) record: Record,
    pub(super) folder: Folder,
    pub(super) successor: Option<Successor>,
}

#[derive(Clone, Default)]
pub(super) struct Tree(BTreeMap<u64, Node>);

impl Node {
    pub(super) fn place(&self) -> Place {
        self.record.place
    }

    /// Whether a server writes this history. A promoted standby may archive elsewhere, or nowhere.
    pub(super) fn is_archived(&self) -> bool {
        self.folder.marks.starts > 0 || !self.folder.bases.is_empty()
    }

    /// Whether the history is known only from its predecessor's folder.
    pub(super) fn is_pending(&self) -> bool {
        self.folder.record.is_none() && self.folder.bases.is_empty()
    }

    pub(super) fn may_have_data(&self) -> bool {
        self.is_pruned() || !self.folder.bases.is_empty() || !matches!(self.record.reason, Reason::New | Reason::Empty)
    }

    /// Whether retention has deleted the history's data. A former primary can upload a new base backup afterwards.
    pub(super) fn is_pruned(&self) -> bool {
        self.folder.marks.is_pruned && self.folder.bases.is_empty()
    }

    /// Whether the history's primary has left the archive, and has not returned to hand over.
    pub(super) fn has_unarchived_primary(&self) -> bool {
        self.folder.marks.has_left() && self.folder.end.is_none()
    }

    /// A position that the history's writes reach, even if its log does not.
    pub(super) fn known_end(&self) -> u64 {
        let Folder { bases, end, marks, .. } = &self.folder;
        let ends = bases.iter().map(|base| base.position).chain(end.map(|end| end.position));
        ends.chain(marks.stopped_at()).max().unwrap_or(0)
    }

    /// The claim to succeed this history, if `successor` has made it.
    pub(super) fn claim_by(&self, successor: u64) -> Option<&Claim> {
        self.folder.claim.as_ref().filter(|claim| claim.history == successor)
    }

    fn is_active_since(&self, activity: Activity) -> bool {
        let Folder { marks, unrecorded_position, .. } = self.folder;
        marks.starts > activity.starts || marks.pongs > activity.pongs || unrecorded_position > activity.position
    }

    fn named_successor(&self) -> Option<Successor> {
        let moved = self.folder.claim.as_ref().filter(|claim| claim.silent_since.is_some() && !self.has_returned());
        let moved = moved.map(|it| Successor { history: it.history, time: it.record.began, is_promoted: false });
        moved.or(self.folder.promotion.map(|it| Successor { history: it.standby, time: it.time, is_promoted: true }))
    }

    /// Whether its primary has returned after a moved or restored directory took its place.
    fn has_returned(&self) -> bool {
        self.folder.claim.as_ref().and_then(|claim| claim.silent_since).is_some_and(|it| self.is_active_since(it))
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Record { reason, origin, began, .. } = &self.record;
        let on = if origin.is_empty() { "" } else { " on " };
        write!(f, "history {:016x} (began with {reason}{on}{} at {began})", self.id, printable::line(origin))
    }
}

impl Tree {
    fn new(folders: &BTreeMap<u64, Folder>) -> Self {
        let mut tree = Self::default();
        let claims = || folders.values().filter_map(|folder| folder.claim.as_ref().filter(|it| is_valid(it, folder)));
        let recorded = folders.iter().filter_map(|(id, folder)| Some((*id, folder.record.clone()?)));
        for (id, record) in recorded.chain(claims().map(|it| (it.history, it.record.clone()))) {
            tree.add(id, record, folders);
        }
        tree.add_legacy_histories(folders);
        let is_outranked = |node: &&Node| {
            let outranks = |other: &Node| !other.is_pending() && other.place().rank >= node.place().rank;
            node.is_pending() && tree.members(node.place().line).any(outranks)
        };
        for id in tree.nodes().filter(is_outranked).map(|node| node.id).collect::<Vec<_>>() {
            tree.0.remove(&id);
        }
        tree
    }

    fn add(&mut self, id: u64, record: Record, folders: &BTreeMap<u64, Folder>) {
        self.0.entry(id).or_insert_with(|| {
            let folder = folders.get(&id).cloned().unwrap_or_default();
            let record = Record { origin: folder.origin.clone().unwrap_or(record.origin), ..record };
            let node = Node { id, record, folder, successor: None };
            Node { successor: node.named_successor(), ..node }
        });
    }

    pub(super) fn node(&self, id: u64) -> Option<&Node> {
        self.0.get(&id)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.0.values()
    }

    pub(super) fn members(&self, line: u64) -> impl Iterator<Item = &Node> {
        self.nodes().filter(move |node| node.place().line == line)
    }

    /// The member of a line with the highest rank.
    pub(super) fn top(&self, line: u64) -> Option<&Node> {
        self.members(line).max_by_key(|node| node.place().rank)
    }

    /// The history that has taken over from `node`. If the named successor was deleted or never wrote its record, this
    /// is the next history of the line, or else the history that has fenced `node`.
    pub(super) fn successor_of(&self, node: &Node) -> Option<&Node> {
        let later = self.members(node.place().line).filter(|it| it.place().rank > node.place().rank);
        self.node(node.successor?.history)
            .or_else(|| later.min_by_key(|it| it.place().rank))
            .or_else(|| self.node(node.folder.promotion?.standby))
    }

    /// The line that has taken over from a main line.
    fn next_line(&self, line: u64) -> Option<u64> {
        let top = self.top(line).filter(|top| top.place().side_of.is_none())?;
        Some(self.successor_of(top)?.place().line).filter(|next| *next != line)
    }

    /// The line itself, or the last of the lines that have taken over from it.
    pub(super) fn last_line(&self, line: u64) -> u64 {
        successors(Some(line), |line| self.next_line(*line)).take(self.0.len()).last().unwrap_or(line)
    }

    /// The history that continues `node` after a forced promotion. It can be in another line.
    fn forced_child(&self, node: &Node) -> Option<&Node> {
        let mut forced = self.nodes().filter(|it| it.record.reason == Reason::ForcedPromotion);
        forced.find(|it| it.record.parent.is_some_and(|parent| parent.history == node.id))
    }

    /// Whether a later history has replaced or continued `node`.
    pub(super) fn is_superseded(&self, node: &Node) -> bool {
        !self.is_current(node) || self.forced_child(node).is_some()
    }

    /// Whether the line `to` has taken over from a line, or from its primary, directly or through other lines.
    pub(super) fn leads_to(&self, line: u64, to: u64) -> bool {
        let joined = |line: u64| {
            self.members(line).filter_map(|it| Some(self.forced_child(it)?.place().line)).find(|it| *it != line)
        };
        successors(Some(line), |line| self.next_line(*line).or_else(|| joined(*line)))
            .take(self.0.len())
            .any(|line| line == to)
    }

    /// Whether a history is current, and not a side branch.
    pub(super) fn is_main(&self, node: &Node) -> bool {
        node.place().side_of.is_none() && self.is_current(node)
    }

    /// Whether a history's primary is entitled to accept writes.
    pub(super) fn is_current(&self, node: &Node) -> bool {
        let (rank, top) = (node.place().rank, self.top(node.place().line).unwrap_or(node).place().rank);
        // Two forced promotions can begin the same term, and moving one of those servers does not replace the other.
        let is_unclaimed = node.folder.claim.is_none() && node.folder.faults.is_empty();
        let leads = rank == top || (rank.term == top.term && (is_unclaimed || node.has_returned()));
        leads && self.next_line(node.place().line).is_none()
    }

    /// The current histories of a line. There are several only at a fork.
    pub(super) fn current(&self, line: u64) -> Vec<&Node> {
        self.members(line).filter(|node| self.is_current(node)).collect()
    }

    /// A history, its parent, and so on.
    pub(super) fn ancestry<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a Node> {
        successors(Some(node), |node| self.node(node.record.parent?.history)).take(self.0.len())
    }

    /// The history itself if it is archived, or else the last one before it that is.
    pub(super) fn last_archived<'a>(&'a self, node: &'a Node) -> &'a Node {
        let earlier = self.members(node.place().line).filter(|it| it.place().rank < node.place().rank);
        // A copy of a replaced directory outranks the original, but the successor does not continue that copy.
        let is_predecessor = |it: &Node| match node.record.parent {
            Some(parent) => parent.history == it.id,
            None => it.claim_by(node.id).is_some(),
        };
        let last = earlier.filter(|it| it.is_archived()).max_by_key(|it| (is_predecessor(it), it.place().rank));
        last.filter(|_| !node.is_archived()).unwrap_or(node)
    }

    /// The current history that `node` may be meant to replace, as long as that history's primary stays silent.
    pub(super) fn challenged_by(&self, node: &Node) -> Option<&Node> {
        let is_resolved = node.folder.marks.dismissed.is_some() || !node.folder.merges.is_empty();
        let challenge = node.record.challenge.filter(|_| !is_resolved)?;
        self.node(challenge.history).filter(|it| self.is_current(it) && !it.is_active_since(challenge.activity))
    }

    /// Whether a history is in a main line, or may be meant to replace one that is.
    fn may_be_main(&self, node: &Node) -> bool {
        successors(Some(node), |it| self.challenged_by(it)).take(self.0.len()).any(|it| it.place().side_of.is_none())
    }

    /// The histories that a user who names none may mean.
    pub(super) fn candidates(&self) -> Vec<&Node> {
        // A mistaken second database can archive writes before its first base backup.
        let has_data = |node: &&Node| {
            node.may_have_data() || node.record.reason == Reason::Empty || node.place().rank != Default::default()
        };
        let current = || self.nodes().filter(|node| !self.is_superseded(node)).filter(has_data);
        let main: Vec<_> = current().filter(|node| self.may_be_main(node)).collect();
        if main.is_empty() { current().collect() } else { main }
    }

    /// The latest history with data that a server of this origin has written.
    pub(super) fn last_of(&self, origin: &str) -> Option<&Node> {
        let own = self.nodes().filter(|node| node.record.origin == origin && node.may_have_data());
        own.max_by_key(|node| (node.place().side_of.is_none(), node.record.began, node.place().rank))
    }

    /// The current history, if a promotion has replaced the server of this origin.
    pub(super) fn promoted_successor(&self, origin: &str) -> Option<&Node> {
        let own = self.last_of(origin)?.place();
        self.top(self.last_line(own.line))
            .filter(|top| top.place().line != own.line || top.place().rank.term > own.rank.term)
    }

    /// The current histories of other lines that may be serving the same database as `own`.
    pub(super) fn rivals(&self, own: &Node) -> Vec<&Node> {
        let members = |node: &Node| self.members(node.place().line);
        let is_separate =
            |node: &Node| node.place().side_of.is_some() || members(node).any(|it| it.folder.marks.is_separate);
        // An intentionally empty store is a new database, unrelated to everything before it.
        let start = |node: &Node| members(node).map(|it| (it.record.began, it.record.reason == Reason::New)).min();
        let are_unrelated = |other: &Node| start(own).max(start(other)).is_some_and(|(_, is_new)| is_new);
        let mut others = if is_separate(own) { Vec::new() } else { self.candidates() };
        others.retain(|other| other.place().line != own.place().line && !is_separate(other) && !are_unrelated(other));
        others
    }
}

/// A standby that has claimed a history can still lose `promoted` to a standby of 0.3.0 or a forced promotion.
fn is_valid(claim: &Claim, folder: &Folder) -> bool {
    folder.promotion.is_none_or(|promotion| promotion.standby == claim.history)
}
