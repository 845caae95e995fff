//! Deltas: the writes of one request.

use std::cmp::Reverse;

use super::cell::{Cell, CellKey, Element, Path};
use super::dot::{Dot, Time};
use super::floor::{Floor, FloorTarget, Floors};

/// The writes of one request to one object. They are applied as a whole or not at all.
#[derive(Clone, Debug, PartialEq)]
pub struct Delta {
    /// The request's dot. All cells have it, except those that were [merged](Self::merging).
    pub dot: Dot,
    pub puts: Vec<Cell>,
    /// Floors to raise. Their contexts never cover the request's own dot.
    pub floors: Vec<Floor>,
}

impl Delta {
    /// Makes a delta of cells and floors that other requests have written. The cells keep their dots. The latest cell
    /// of an actor at a key replaces the others, and cells that one of the floors removes are left out.
    pub fn merging(dot: Dot, mut cells: Vec<Cell>, floors: Vec<Floor>) -> Self {
        cells.sort_by(|a, b| {
            (&a.key, a.dot.actor, Reverse(a.dot.time)).cmp(&(&b.key, b.dot.actor, Reverse(b.dot.time)))
        });
        cells.dedup_by(|a, b| a.key == b.key && a.dot.actor == b.dot.actor);
        let mut removed = Floors::default();
        floors.iter().for_each(|floor| removed.raise(floor.target.clone(), &floor.context));
        cells.retain(|cell| !removed.cover(&cell.key, cell.dot));
        Self { dot, puts: cells, floors }
    }

    pub(crate) fn removes_data_type(&self) -> bool {
        self.floors.iter().any(|floor| floor.target == FloorTarget::Subtree(Path::root()))
    }

    /// Whether this removes an expired data type. A delete would leave a tombstone.
    pub(crate) fn is_expiry(&self) -> bool {
        self.puts.is_empty() && self.removes_data_type()
    }

    /// Tells feeds that this removes an expired object. The root never has a flag, so the mark removes nothing, and
    /// earlier releases can apply it.
    pub(crate) fn mark_as_expiry(&mut self) {
        let context = [Dot { actor: self.dot.actor, time: Time(1) }].into_iter().collect();
        self.floors.push(Floor { target: expiry_mark(), context });
    }

    pub(crate) fn is_marked_as_expiry(&self) -> bool {
        self.puts.is_empty() && self.floors.last().is_some_and(|floor| floor.target == expiry_mark())
    }

    /// Whether the delta writes nothing.
    pub fn is_empty(&self) -> bool {
        self.puts.is_empty() && self.floors.is_empty()
    }
}

fn expiry_mark() -> FloorTarget {
    FloorTarget::Element(CellKey { path: Path::root(), element: Element::Flag })
}
