//! Decides whether a new history continues a line, becomes a side branch, or starts its own line.

use std::time::Duration;

use super::SILENCE_TIME;
use crate::backup::archive::marks::Marks;
use crate::backup::archive::record::{Activity, Challenge, Claim, Place, Reason, Record, Source};
use crate::backup::archive::time::Moment;
use crate::backup::archive::tree::{Node, Tree};
use crate::support::fault;

/// A state machine. The caller reads the tree, calls [`Placement::next`], performs the step, and repeats.
pub(in crate::backup::archive) struct Placement {
    id: u64,
    pub(crate) source: Source,
    origin: String,
    /// The history whose primary was pinged, its marks at that time, and the time.
    pinged: Option<(u64, Marks, Duration)>,
}

pub(in crate::backup::archive) enum Step {
    Ping {
        history: u64,
        number: u64,
    },
    Wait,
    /// Try to become the successor of the history.
    Claim(u64, Claim),
    /// Write the record. This is the last step.
    Record(Record),
}

/// How the new store compares with the log of the [incumbent](Placement::incumbent).
#[derive(Clone, Copy, Default)]
pub(in crate::backup::archive) struct Comparison {
    pub(crate) has_all_writes: bool,
    /// The position up to which the store has inherited that log, if the incumbent is its parent.
    pub(crate) inherited_until: Option<u64>,
    pub(crate) log_end: u64,
}

impl Placement {
    pub(crate) fn new(id: u64, source: Source, origin: &str) -> Self {
        Self { id, source, origin: origin.to_owned(), pinged: None }
    }

    fn parent<'a>(&self, tree: &'a Tree) -> Option<&'a Node> {
        tree.node(self.source.parent?.history)
    }

    /// The current history that the new one may be meant to replace.
    pub(crate) fn incumbent<'a>(&self, tree: &'a Tree) -> Option<&'a Node> {
        if self.fixed_place(tree).is_some() {
            return None;
        }
        if let Some(parent) = self.parent(tree) {
            return tree.top(parent.place().line);
        }
        let same_origin = tree.nodes().filter(|node| tree.is_current(node) && node.record.origin == self.origin);
        same_origin
            .max_by_key(|node| (node.place().side_of.is_none(), node.record.began))
            .or_else(|| self.heir(tree))
            .or_else(|| {
                let [only] = tree.candidates()[..] else { return None };
                (self.source.reason != Reason::New).then_some(only)
            })
    }

    /// For an empty store in the place of a former primary, the current history of that primary's database.
    fn heir<'a>(&self, tree: &'a Tree) -> Option<&'a Node> {
        tree.promoted_successor(&self.origin).filter(|_| matches!(self.source.reason, Reason::New | Reason::Empty))
    }

    /// The place, if it does not depend on whether another primary is running.
    fn fixed_place(&self, tree: &Tree) -> Option<Place> {
        let parent = self.parent(tree).map(Node::place);
        if self.source.reason.is_promotion() {
            let decided = self.source.place.filter(|place| tree.top(place.line).is_some());
            return Some(decided.or(parent.map(Place::next_term)).unwrap_or(Place::root(self.id)));
        }
        // Moving or repairing the directory of a replaced primary must not let it accept writes again.
        let (parent, top) = (parent?, tree.top(parent?.line)?);
        let is_replaced = top.place().rank.term > parent.rank.term && top.record.origin != self.origin;
        (is_replaced && self.source.continues.is_some()).then(|| parent.next_step())
    }

    pub(crate) fn next(&mut self, now: Duration, tree: &Tree, comparison: Comparison) -> Step {
        let mut claims = tree.nodes().filter_map(|node| node.claim_by(self.id));
        if let Some(won) = claims.find(|claim| claim.silent_since.is_some()) {
            return Step::Record(won.record.clone());
        }
        let Some(incumbent) = self.incumbent(tree) else {
            return Step::Record(self.record(tree, self.fixed_place(tree).unwrap_or(Place::root(self.id))));
        };
        let (history, marks, place) = (incumbent.id, incumbent.folder.marks, incumbent.place());
        let has_same_origin = incumbent.record.origin == self.origin;
        let side_of = (has_same_origin || self.parent(tree).or(self.heir(tree)).is_some())
            .then(|| place.side_of.unwrap_or(place.line));
        let separate = self.record(tree, Place { side_of, ..Place::root(self.id) });

        let may_respond = marks.stopped_at().is_none() && !fault::is_planted("succeed-without-ping");
        match self.pinged.filter(|(pinged, ..)| *pinged == history) {
            Some((_, earlier, _)) if marks.show_life_since(earlier) => return Step::Record(separate),
            Some((.., since)) if may_respond && now < since + SILENCE_TIME => return Step::Wait,
            None if may_respond => {
                self.pinged = Some((history, marks, now));
                return Step::Ping { history, number: marks.pongs + 1 };
            }
            _ => {}
        }

        let activity = Activity { starts: marks.starts, pongs: marks.pongs, position: comparison.log_end };
        let is_replacement = separate.reason != Reason::Empty && (has_same_origin || comparison.has_all_writes);
        let is_claimable = incumbent.folder.claim.is_none() && tree.current(place.line).len() == 1;
        if is_replacement && is_claimable {
            let record = self.record(tree, place.next_step());
            let accounted_until = self.accounted_until(record.reason, history, comparison);
            let claim = Claim { history: self.id, record, silent_since: Some(activity), accounted_until };
            return Step::Claim(history, claim);
        }
        Step::Record(Record { challenge: Some(Challenge { history, activity }), ..separate })
    }

    /// The position after which the incumbent's writes are stranded if the new history replaces it.
    fn accounted_until(&self, reason: Reason, incumbent: u64, comparison: Comparison) -> Option<u64> {
        if comparison.has_all_writes || reason == Reason::New {
            return Some(comparison.log_end);
        }
        let rollback = self.source.rollback.filter(|rollback| rollback.history == incumbent);
        comparison.inherited_until.max(rollback.map(|rollback| rollback.log_end))
    }

    /// Starts the wait for a response once the ping is in the archive.
    pub(crate) fn note_ping_sent(&mut self, now: Duration) {
        if let Some((.., since)) = &mut self.pinged {
            *since = now;
        }
    }

    fn record(&self, tree: &Tree, place: Place) -> Record {
        let Source { reason, began, parent, start, marks_replacements, .. } = self.source;
        let is_first = reason == Reason::Empty && !tree.nodes().any(Node::may_have_data);
        // The clocks of two hosts may differ, and `--at` needs the histories of a line in order.
        let earlier = tree.members(place.line).filter(|node| node.place().rank < place.rank);
        let began = earlier.map(|node| node.record.began).fold(began.unwrap_or_default(), Moment::max);
        // `Tree::rivals` needs the lines themselves in order.
        let roots = tree.nodes().filter(|node| place == Place::root(self.id) && node.place() == Place::root(node.id));
        let began = roots.map(|node| Moment(node.record.began.0.saturating_add(1))).fold(began, Moment::max);
        let reason = if is_first { Reason::New } else { reason };
        let record = Record { marks_replacements, ..Record::new(reason, &self.origin, began, place) };
        if self.parent(tree).is_some() { Record { parent, start, ..record } } else { record }
    }
}
