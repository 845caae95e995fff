//! The cells and floors of one object in memory, and how they are merged. Tests compare the stores with it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::domain::cell::{Cell, CellKey};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::ActorId;
use crate::domain::floor::{Floor, FloorTarget, Floors};
use crate::domain::selection::{LiveCells, Selection};

/// A replica of one object. It takes the later of two cells, and joins the contexts of two floors. All data types are
/// merged like this. Deltas may come in any order and more than once, and the state is always the same.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Replica {
    cells: BTreeMap<(CellKey, ActorId), Cell>,
    floors: Floors,
}

impl Replica {
    /// Applies a delta.
    pub fn apply(&mut self, delta: &Delta) {
        for floor in &delta.floors {
            self.raise(&floor.target, &floor.context);
        }
        for cell in &delta.puts {
            self.put(cell);
        }
    }

    /// Merges the state of another replica into this one.
    pub fn merge(&mut self, other: &Replica) {
        for (target, context) in other.floors.iter() {
            self.raise(target, context);
        }
        for cell in other.cells.values() {
            self.put(cell);
        }
    }

    /// The selected live cells.
    pub fn select(&self, selections: &[Selection]) -> LiveCells {
        let wanted = |cell: &&Cell| selections.iter().any(|selection| selection.takes(&cell.key));
        LiveCells::new(self.cells.values().filter(wanted).cloned().collect())
    }

    /// The whole state: the live cells, and the floors.
    pub fn state(&self) -> (Vec<Cell>, Vec<Floor>) {
        (self.cells.values().cloned().collect(), self.floors.clone().into_list())
    }

    /// Whether the replica has no cells and no floors.
    pub fn is_empty(&self) -> bool {
        self.cells.is_empty() && self.floors.is_empty()
    }

    /// Forgets the floors. That is right if no cell that they cover can still arrive (`ARCHITECTURE.md#the-model`).
    pub fn forget_floors(&mut self) {
        self.floors = Floors::default();
    }

    fn raise(&mut self, target: &FloorTarget, context: &CausalContext) {
        self.cells.retain(|_, cell| !(context.covers(cell.dot) && target.contains(&cell.key)));
        self.floors.raise(target.clone(), context);
    }

    fn put(&mut self, cell: &Cell) {
        if self.floors.cover(&cell.key, cell.dot) {
            return;
        }
        match self.cells.entry((cell.key.clone(), cell.dot.actor)) {
            Entry::Vacant(entry) => {
                entry.insert(cell.clone());
            }
            Entry::Occupied(mut entry) if entry.get().dot.time < cell.dot.time => {
                entry.insert(cell.clone());
            }
            Entry::Occupied(_) => {}
        }
    }
}
