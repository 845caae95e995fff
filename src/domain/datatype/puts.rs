//! The cells that an update has written so far. Its later operations build on them.

use std::collections::BTreeMap;
use std::mem;

use crate::domain::cell::{Cell, CellKey, Element, Path, Payload};
use crate::domain::dot::Dot;
use crate::support::sorting::DynSort;

/// Up to this number, cells are searched one by one. That is faster than to keep them in order.
const FEW_MAX: usize = 16;
/// From this number on, members are sorted before they are added.
const MANY_MEMBERS_MIN: usize = 1024;

/// One cell for each key. They are either all in a list, or all in a tree. A list of more than [`FEW_MAX`] cells is
/// sorted, and is used for as long as the keys arrive nearly in order.
pub(super) struct Puts {
    dot: Dot,
    list: Vec<Cell>,
    /// A Bloom filter of the inserted keys. Most keys are new, and need no search.
    filter: u64,
    /// Even an empty map takes time to drop.
    tree: Option<BTreeMap<CellKey, Payload>>,
}

#[inline(always)]
fn filter_bit(key: &CellKey) -> u64 {
    let of_field = key.path.fields().last().map_or(0, |field| 5 * field.name.len() + field.kind as usize);
    1 << ((2 * of_field + usize::from(matches!(key.element, Element::Presence))) % 64)
}

impl Puts {
    /// Begins with the presence of the root. Every update writes it, and no operation removes it.
    pub(super) fn new(dot: Dot, expected: usize) -> Self {
        let mut list = Vec::with_capacity(1 + expected);
        list.push(Cell {
            key: CellKey { path: Path::root(), element: Element::Presence },
            dot,
            payload: Payload::Mark,
        });
        Self { dot, filter: filter_bit(&list[0].key), list, tree: None }
    }

    #[inline(always)]
    pub(super) fn get(&self, key: &CellKey) -> Option<&Payload> {
        self.position(key).map(|at| &self.list[at].payload).or_else(|| self.tree.as_ref()?.get(key))
    }

    #[inline(always)]
    pub(super) fn insert(&mut self, key: CellKey, payload: Payload) {
        if !(1..FEW_MAX).contains(&self.list.len()) {
            return self.insert_in_order(key, payload);
        }
        let position = self.position(&key);
        self.filter |= filter_bit(&key);
        match position {
            Some(at) => self.list[at].payload = payload,
            None => self.list.push(Cell { key, dot: self.dot, payload }),
        }
    }

    #[inline(never)]
    fn insert_in_order(&mut self, key: CellKey, payload: Payload) {
        self.filter |= filter_bit(&key);
        if self.list.len() == FEW_MAX {
            self.list.dyn_sort_by(|a, b| a.key.cmp(&b.key));
        }
        match self.search(&key) {
            Ok(at) => self.list[at].payload = payload,
            Err(at) if self.tree.is_none() && at + FEW_MAX >= self.list.len() => {
                self.list.insert(at, Cell { key, dot: self.dot, payload });
            }
            Err(_) => _ = self.tree().insert(key, payload),
        }
    }

    /// Searches the sorted list.
    fn search(&self, key: &CellKey) -> Result<usize, usize> {
        match self.list.last() {
            Some(last) if last.key < *key => Err(self.list.len()),
            _ => self.list.binary_search_by(|cell| cell.key.cmp(key)),
        }
    }

    /// Inserts cells without values.
    pub(super) fn mark(&mut self, keys: impl ExactSizeIterator<Item = CellKey>) {
        // `append` rebuilds the whole map, which pays only if the map grows by a large part.
        if keys.len() < MANY_MEMBERS_MIN.max(self.tree.as_ref().map_or(self.list.len(), BTreeMap::len)) {
            return keys.for_each(|key| self.insert(key, Payload::Mark));
        }
        // A map that is built at once takes two thirds of the memory that it takes when members are inserted in order.
        self.tree().append(&mut keys.map(|key| (key, Payload::Mark)).collect());
    }

    /// Returns whether there was a cell.
    pub(super) fn remove(&mut self, key: &CellKey) -> bool {
        self.get(key).is_some() && self.tree().remove(key).is_some()
    }

    /// Removes the cells of a field, and of the fields inside it.
    pub(super) fn remove_field(&mut self, path: &Path) {
        // All keys within a path are neighbours, and the first of them is the presence of the path.
        let presence = CellKey { path: path.clone(), element: Element::Presence };
        let tree = self.tree();
        let within = tree.range(presence..).map(|(key, _)| key).take_while(|key| key.path.is_within(path));
        for key in within.cloned().collect::<Vec<_>>() {
            tree.remove(&key);
        }
    }

    /// All cells. The presence of the root is the first.
    pub(super) fn into_cells(self) -> Vec<Cell> {
        let Self { dot, mut list, tree, .. } = self;
        if list.len() > FEW_MAX {
            list.shrink_to_fit();
        }
        match tree {
            None => list,
            Some(tree) => tree.into_iter().map(|(key, payload)| Cell { key, dot, payload }).collect(),
        }
    }

    #[inline(always)]
    fn position(&self, key: &CellKey) -> Option<usize> {
        if self.filter & filter_bit(key) == 0 {
            return None;
        }
        if self.list.len() > FEW_MAX {
            return self.search(key).ok();
        }
        self.list.iter().position(|cell| cell.key.is_same(key))
    }

    fn tree(&mut self) -> &mut BTreeMap<CellKey, Payload> {
        let cells = mem::take(&mut self.list).into_iter().map(|cell| (cell.key, cell.payload));
        self.tree.get_or_insert_with(|| cells.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::cell::CounterShare;
    use crate::domain::dot::{ActorId, Time};

    #[test]
    fn the_last_cell_of_each_key_is_kept_in_any_order() {
        let key = |number: u16| CellKey {
            path: Path::root(),
            element: Element::Member(number.to_be_bytes().to_vec().into()),
        };
        for disorder in [1, 3, 100, 1000] {
            let mut random = fastrand::Rng::with_seed(disorder.into());
            let mut puts = Puts::new(Dot { actor: ActorId(1), time: Time(1) }, 0);
            let mut expected = BTreeMap::from([(puts.list[0].key.clone(), Payload::Mark)]);
            for step in 0..300 {
                let [written, read] = [(); 2].map(|()| key(step + random.u16(..disorder)));
                let payload = Payload::Counter(CounterShare::default().plus(step.into()));
                expected.insert(written.clone(), payload.clone());
                puts.insert(written, payload);
                assert_eq!(puts.get(&read), expected.get(&read));
            }
            assert_eq!(puts.tree.is_some(), disorder > 3);
            assert!(puts.into_cells().into_iter().map(|cell| (cell.key, cell.payload)).eq(expected));
        }
    }
}
