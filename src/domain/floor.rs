//! Floors remove cells. Each floor removes the cells at some place that its context covers.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::cell::{CellKey, Element, Path};
use super::context::CausalContext;
use super::dot::Dot;

/// The place of a floor.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FloorTarget {
    /// The data type content at a path or under it. Plain siblings do not belong to it, even at the root.
    Subtree(Path),
    /// One element, such as a member, a flag or a sibling.
    Element(CellKey),
    /// All siblings of the object.
    Siblings,
}

impl FloorTarget {
    /// Whether a cell at this key belongs to the place.
    pub fn contains(&self, key: &CellKey) -> bool {
        match self {
            Self::Subtree(path) => !matches!(key.element, Element::Sibling(_)) && key.path.is_within(path),
            Self::Element(element) => element == key,
            Self::Siblings => matches!(key.element, Element::Sibling(_)),
        }
    }
}

/// A floor. It removes every cell at its place that the context covers, even if the cell arrives later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Floor {
    /// The place.
    pub target: FloorTarget,
    /// The context that covers the removed cells.
    pub context: CausalContext,
}

impl Floor {
    /// The floor that removes one plain value.
    pub fn of_sibling(dot: Dot) -> Self {
        let key = CellKey { path: Path::root(), element: Element::Sibling(dot.time) };
        Self { target: FloorTarget::Element(key), context: CausalContext::from_iter([dot]) }
    }

    /// Whether the floor removes a cell with this key and dot.
    pub fn covers(&self, key: &CellKey, dot: Dot) -> bool {
        self.context.covers(dot) && self.target.contains(key)
    }
}

/// Floors, with one context for each place.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Floors(BTreeMap<FloorTarget, CausalContext>);

impl Floors {
    /// Raises the floor at a place by a context. An empty context removes nothing, so it leaves no floor.
    pub(crate) fn raise(&mut self, target: FloorTarget, context: &CausalContext) {
        if context.is_empty() {
            return;
        }
        match self.0.entry(target) {
            Entry::Vacant(entry) => {
                entry.insert(context.clone());
            }
            Entry::Occupied(mut entry) => entry.get_mut().join(context),
        }
    }

    /// Whether a floor removes a cell with this key and dot. The cost depends on the depth of the key and not on the
    /// number of floors, because a request may remove very many members.
    pub(crate) fn cover(&self, key: &CellKey, dot: Dot) -> bool {
        if self.is_empty() {
            return false;
        }
        let covers = |target: FloorTarget| self.0.get(&target).is_some_and(|context| context.may_have_shown(key, dot));
        let around = match key.element {
            Element::Sibling(_) => covers(FloorTarget::Siblings),
            _ => key.path.prefixes().any(|path| covers(FloorTarget::Subtree(path))),
        };
        around || covers(FloorTarget::Element(key.clone()))
    }

    /// Whether there is no floor.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All floors, by place.
    #[cfg(test)]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&FloorTarget, &CausalContext)> {
        self.0.iter()
    }

    /// All floors as a list, by place.
    #[inline]
    pub(crate) fn into_list(self) -> Vec<Floor> {
        if self.is_empty() {
            return Vec::new();
        }
        self.0.into_iter().map(|(target, context)| Floor { target, context }).collect()
    }
}
