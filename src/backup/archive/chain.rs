//! Follows segments from a point on, by their names.
//!
//! A machine that was cloned whole goes on in the history of its original, until it notices. So two segments may go on
//! from one point. That of the earlier run counts: the original's process is older than any that a clone starts.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::names::{NO_RUN, Point, Segment};
use super::time::Moment;
use crate::support::sorting::DynSort;

/// The segments that follow a point without a hole.
#[derive(Debug)]
pub(super) struct Chain {
    pub(super) segments: Vec<Segment>,
    pub(super) tip: Point,
    /// The first segment that comes after the tip, and does not follow it or lacks a piece.
    pub(super) beyond: Option<Segment>,
}

/// The runs that have lost against another one.
#[derive(Default)]
pub(super) struct Clones(BTreeSet<u64>);

impl Clones {
    pub(super) fn contains(&self, run: u64) -> bool {
        self.0.contains(&run)
    }
}

impl Chain {
    pub(super) fn follow(from: Point, mut listed: Vec<Segment>, clones: &mut Clones) -> Self {
        listed.retain(|segment| segment.end.position > from.position);
        listed.dyn_sort_by_key(|segment| (segment.first, segment.end.run, Reverse(segment.end.position)));
        let mut chain = Self { segments: Vec::new(), tip: from, beyond: None };
        for segment in listed {
            let (tip, run) = (chain.tip, segment.end.run);
            let overlaps = segment.first <= tip.position;
            let follows = match overlaps {
                // A base may lie inside a segment.
                true => chain.segments.is_empty() && run == tip.run,
                false => segment.first - 1 == tip.position && [tip.run, NO_RUN].contains(&segment.parent),
            };
            if clones.0.contains(&run) || clones.0.contains(&segment.parent) || (overlaps && run > tip.run) {
                clones.0.insert(run);
            } else if follows && segment.missing.is_none() {
                chain.tip = Point { time: tip.time.max(segment.end.time), ..segment.end };
                chain.segments.push(segment);
            } else if segment.end.position > tip.position {
                chain.beyond = Some(segment);
                break;
            }
        }
        chain
    }

    /// A base at the tip shows that nothing was written up to its time. That of a clone has other writes at the same position.
    pub(super) fn extend_to(&mut self, bases: &[Point]) {
        let at_tip = bases.iter().filter(|base| (base.position, base.run) == (self.tip.position, self.tip.run));
        self.tip.time = at_tip.map(|base| base.time).fold(self.tip.time, Moment::max);
    }

    /// The first of these bases that comes after the tip.
    pub(super) fn next_base(&self, bases: &[Point]) -> Option<Point> {
        bases.iter().copied().find(|base| base.position > self.tip.position)
    }

    /// Why the history does not go on after the tip, if it has later writes. `next_base` is the position of the first base
    /// after the tip, and whether that follows a gap.
    pub(super) fn interruption(&self, next_base: Option<(u64, bool)>) -> Option<Interruption> {
        let Point { position, time, .. } = self.tip;
        if let Some(next @ Segment { missing: Some(piece), .. }) = self.beyond.filter(|it| it.first - 1 <= position) {
            return Some(Interruption::MissingPiece { key: next.key(piece), after: time });
        }
        let beyond = self.beyond.filter(|beyond| next_base.is_none_or(|(base, _)| beyond.first - 1 <= base));
        let (until, is_gap) = beyond.map(|beyond| (beyond.first - 1, beyond.parent == NO_RUN)).or(next_base)?;
        Some(match () {
            () if until <= position => Interruption::Fork(time),
            () if is_gap => Interruption::Gap(time),
            () => Interruption::Missing { first: position + 1, last: until, after: time },
        })
    }

    /// The gap before the `end` of a history, if no piece follows that.
    pub(super) fn gap_before(&self, end: u64) -> Option<Interruption> {
        (end > self.tip.position).then_some(Interruption::Gap(self.tip.time))
    }
}

/// Why the writes after a time cannot be restored.
#[derive(Debug, thiserror::Error)]
pub(super) enum Interruption {
    #[error("two servers have written this history after {0}, and their writes conflict")]
    Fork(Moment),
    /// Its server has reported this.
    #[error("the archive has a gap after {0}")]
    Gap(Moment),
    #[error("the segments with the positions {first:016x} to {last:016x} are missing, after {after}")]
    Missing { first: u64, last: u64, after: Moment },
    #[error("{key} is missing, after {after}")]
    MissingPiece { key: String, after: Moment },
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Segments are first, last, run and parent.
    fn followed(position: u64, run: u64, listed: &[(u64, u64, u64, u64)]) -> (Vec<u64>, String) {
        let point = |position, run| Point { position, time: Moment(position), run };
        let listed = listed.iter().map(|&(first, last, run, parent)| Segment {
            first,
            end: point(last, run),
            parent,
            more: 0,
            missing: None,
            size_bytes: 0,
        });
        let chain = Chain::follow(point(position, run), listed.rev().collect(), &mut Clones::default());
        (
            chain.segments.iter().map(|segment| segment.end.position).collect(),
            chain.interruption(None).map(|it| it.to_string()).unwrap_or_default(),
        )
    }

    #[test]
    fn a_chain_begins_inside_a_segment_and_goes_on_over_restarts() {
        let listed = [(1, 4, 1, 0), (5, 9, 1, 1), (10, 12, 2, 1), (13, 13, 3, 2)];
        assert_eq!(followed(6, 1, &listed), (vec![9, 12, 13], String::new()));
        assert_eq!(followed(9, 1, &listed), (vec![12, 13], String::new()));
    }

    #[test]
    fn nothing_after_a_hole_is_taken() {
        let (taken, fault) = followed(0, 1, &[(1, 4, 1, 0), (10, 12, 1, 1), (13, 14, 1, 1)]);
        assert!(taken == [4] && fault.contains("0000000000000005 to 0000000000000009 are missing"), "{fault}");
        assert!(followed(0, 1, &[(1, 4, 1, 0), (10, 12, 1, 0)]).1.contains("a gap"));
    }

    #[test]
    fn the_base_of_a_clone_does_not_make_its_original_look_idle() {
        let point = |position, time, run| Point { position, time: Moment(time), run };
        let mut chain = Chain::follow(point(4, 10, 1), Vec::new(), &mut Clones::default());
        chain.extend_to(&[point(4, 20, 1), point(4, 30, 2), point(5, 40, 1)]);
        assert_eq!(chain.tip.time, Moment(20));
    }

    #[test]
    fn the_writes_of_a_clone_are_never_joined_with_those_of_its_original() {
        let original = [(1, 10, 1, 0), (11, 20, 1, 1)];
        for clone in [
            &[(11, 15, 2, 1), (16, 20, 2, 2), (21, 30, 2, 2), (31, 32, 3, 2)][..],
            &[(11, 25, 2, 1), (26, 30, 2, 2)],
            // It was made while the segment was written.
            &[(11, 13, 1, 1), (14, 20, 2, 1), (21, 30, 2, 2)],
        ] {
            assert_eq!(followed(0, 1, &[&original, clone].concat()), (vec![10, 20], String::new()));
        }
        // A standby has taken the clone's first.
        assert!(followed(15, 2, &original).1.contains("two servers"));
    }
}
