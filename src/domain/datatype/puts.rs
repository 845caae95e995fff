//! The cells that an update has written so far. Its later operations build on them.

use std::collections::BTreeMap;

use crate::domain::cell::{Cell, CellKey, Element, Path, Payload};
use crate::domain::dot::Dot;

/// Up to this number, cells are searched one by one. That is faster than to keep them in order.
const FEW_MAX: usize = 16;
/// From this number on, members are sorted before they are added.
const MANY_MEMBERS_MIN: usize = 1024;

/// One cell for each key. They are either all in a list, or all in order.
pub(super) struct Puts {
    dot: Dot,
    few: Vec<Cell>,
    /// A Bloom filter of the inserted keys. Most keys are new, and need no search.
    filter: u64,
    /// Even an empty map takes time to drop.
    in_order: Option<BTreeMap<CellKey, Payload>>,
}

#[inline(always)]
fn filter_bit(key: &CellKey) -> u64 {
    let of_field = key.path.fields().last().map_or(0, |field| 5 * field.name.len() + field.kind as usize);
    1 << ((2 * of_field + usize::from(matches!(key.element, Element::Presence))) % 64)
}

impl Puts {
    /// Begins with the presence of the root. Every update writes it, and no operation removes it.
    pub(super) fn new(dot: Dot, expected: usize) -> Self {
        let mut few = Vec::with_capacity(FEW_MAX.min(1 + expected));
        few.push(Cell { key: CellKey { path: Path::root(), element: Element::Presence }, dot, payload: Payload::Mark });
        Self { dot, filter: filter_bit(&few[0].key), few, in_order: None }
    }

    #[inline(always)]
    pub(super) fn get(&self, key: &CellKey) -> Option<&Payload> {
        self.position(key).map(|at| &self.few[at].payload).or_else(|| self.in_order.as_ref()?.get(key))
    }

    #[inline(always)]
    pub(super) fn insert(&mut self, key: CellKey, payload: Payload) {
        let position = self.position(&key);
        self.filter |= filter_bit(&key);
        match position {
            Some(at) => self.few[at].payload = payload,
            None if (1..FEW_MAX).contains(&self.few.len()) => self.few.push(Cell { key, dot: self.dot, payload }),
            None => self.insert_in_order(key, payload),
        }
    }

    #[inline(never)]
    fn insert_in_order(&mut self, key: CellKey, payload: Payload) {
        self.in_order().insert(key, payload);
    }

    /// Inserts cells without values.
    pub(super) fn mark(&mut self, keys: impl ExactSizeIterator<Item = CellKey>) {
        // `append` rebuilds the whole map, which pays only if the map grows by a large part.
        if keys.len() < MANY_MEMBERS_MIN.max(self.in_order.as_ref().map_or(0, BTreeMap::len)) {
            return keys.for_each(|key| self.insert(key, Payload::Mark));
        }
        // A map that is built at once takes two thirds of the memory that it takes when members are inserted in order.
        self.in_order().append(&mut keys.map(|key| (key, Payload::Mark)).collect());
    }

    /// Returns whether there was a cell.
    pub(super) fn remove(&mut self, key: &CellKey) -> bool {
        self.get(key).is_some() && self.in_order().remove(key).is_some()
    }

    /// Removes the cells of a field, and of the fields inside it.
    pub(super) fn remove_field(&mut self, path: &Path) {
        // All keys within a path are neighbours, and the first of them is the presence of the path.
        let presence = CellKey { path: path.clone(), element: Element::Presence };
        let in_order = self.in_order();
        let within = in_order.range(presence..).map(|(key, _)| key).take_while(|key| key.path.is_within(path));
        for key in within.cloned().collect::<Vec<_>>() {
            in_order.remove(&key);
        }
    }

    /// All cells. The presence of the root is the first.
    pub(super) fn into_cells(self) -> Vec<Cell> {
        let Self { dot, few, in_order, .. } = self;
        match in_order {
            None => few,
            Some(in_order) => in_order.into_iter().map(|(key, payload)| Cell { key, dot, payload }).collect(),
        }
    }

    #[inline(always)]
    fn position(&self, key: &CellKey) -> Option<usize> {
        if self.filter & filter_bit(key) == 0 {
            return None;
        }
        self.few.iter().position(|cell| cell.key.is_same(key))
    }

    fn in_order(&mut self) -> &mut BTreeMap<CellKey, Payload> {
        let in_order = self.in_order.get_or_insert_default();
        in_order.extend(self.few.drain(..).map(|cell| (cell.key, cell.payload)));
        in_order
    }
}
