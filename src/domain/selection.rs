//! The parts of an object that an operation reads from a store, and the live cells that it gets.

use super::cell::{Cell, CellKey, Element, FieldKind, Path, Payload};
use super::content::Content;
use super::context::CausalContext;
use super::dot::{Dot, Time};
use super::tag::Tag;

/// Up to this number, cells are searched one by one.
const FEW_CELLS_MAX: usize = 4;

/// The live cells that a store has read for an operation, sorted by key and then by actor.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LiveCells(Vec<Cell>);

impl LiveCells {
    /// Puts live cells in order.
    pub fn new(mut cells: Vec<Cell>) -> Self {
        let order = |a: &Cell, b: &Cell| a.key.cmp(&b.key).then(a.dot.actor.cmp(&b.dot.actor));
        if !cells.is_sorted_by(|a, b| order(a, b).is_lt()) {
            cells.sort_by(order);
            cells.dedup_by(|a, b| a.key == b.key && a.dot.actor == b.dot.actor);
        }
        Self(cells)
    }

    pub fn all(&self) -> &[Cell] {
        &self.0
    }

    pub(crate) fn into_cells(self) -> Vec<Cell> {
        self.0
    }

    /// The cells at one key. There is at most one of each actor.
    #[inline]
    pub fn at(&self, key: &CellKey) -> &[Cell] {
        let skipped = if self.0.len() > FEW_CELLS_MAX { self.0.partition_point(|cell| cell.key < *key) } else { 0 };
        let cells = &self.0[skipped..];
        let Some(start) = cells.iter().take(FEW_CELLS_MAX).position(|cell| cell.key.is_same(key)) else { return &[] };
        let others = cells[start + 1..].iter().take_while(|cell| cell.key.is_same(key)).count();
        &cells[start..=start + others]
    }

    /// The plain values of the object.
    pub fn siblings(&self) -> impl Iterator<Item = (Dot, &Content)> {
        self.0.iter().filter_map(|cell| match &cell.payload {
            Payload::Content(content) => Some((cell.dot, &**content)),
            _ => None,
        })
    }

    /// A time behind all assignments to registers among the cells.
    pub fn after_assignments(&self) -> Time {
        let assigned = self.0.iter().map(|cell| match &cell.payload {
            Payload::Register(register) => register.assigned.0.saturating_add(1),
            _ => 0,
        });
        Time(assigned.max().unwrap_or_default())
    }

    /// The last update of each actor to the data type content. The context is empty when there is no such content.
    pub fn data_type_clock(&self) -> CausalContext {
        // The presence of the root is the smallest key.
        self.0.iter().take_while(|cell| cell.key.is_root_presence()).map(|cell| cell.dot).collect()
    }
}

/// The selected cells among those of a value that is read as a whole.
#[derive(Debug)]
pub struct Observation {
    pub(crate) selections: std::sync::Arc<[Selection]>,
    /// Set when the read has ended.
    pub(crate) cells: Option<LiveCells>,
}

/// A part of an object that an operation asks a store for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Selection {
    /// The cells of every actor at one key.
    Key(CellKey),
    /// The data type content at a path or under it.
    Subtree(Path),
    /// The fields of every kind that have the last name of a path, without the contents of sets and maps.
    Name(Path),
    Siblings,
}

impl Selection {
    /// Whether a cell at this key is part of the selection.
    #[inline]
    pub fn takes(&self, key: &CellKey) -> bool {
        match self {
            Self::Key(wanted) => wanted.is_same(key),
            Self::Subtree(path) => !matches!(key.element, Element::Sibling(_)) && key.path.is_within(path),
            Self::Name(path) => match (path.fields().split_last(), key.path.fields().split_last()) {
                (Some((wanted, map)), Some((field, outer))) => {
                    let is_member = field.kind == FieldKind::Set && key.element != Element::Presence;
                    !is_member && wanted.name == field.name && map == outer
                }
                _ => false,
            },
            Self::Siblings => matches!(key.element, Element::Sibling(_)),
        }
    }

    /// The keys that [`Self::Name`] takes in a field of one kind. The presence is the first.
    pub(crate) fn keys_of_name(path: &Path, kind: FieldKind) -> impl Iterator<Item = CellKey> + use<> {
        let (path, tags) = (path.with_kind(kind), Tag::ALL.into_iter().filter(move |_| kind == FieldKind::Register));
        let value = match kind {
            FieldKind::Counter => Some(Element::Counter),
            FieldKind::Register => Some(Element::Register),
            FieldKind::Flag => Some(Element::Flag),
            FieldKind::Map | FieldKind::Set => None,
        };
        let elements = [Element::Presence].into_iter().chain(value).chain(tags.map(Tag::element));
        elements.map(move |element| CellKey { path: path.clone(), element })
    }

    /// The selections for a whole object.
    pub fn whole_object() -> Vec<Self> {
        vec![Self::Siblings, Self::Subtree(Path::root())]
    }

    /// The selections for the plain values of an object, and for whether it has data type content.
    pub fn values() -> Vec<Self> {
        Self::values_and(None)
    }

    /// [`Self::values`], followed by one more key if there is one.
    #[inline]
    pub(crate) fn values_and(key: Option<&CellKey>) -> Vec<Self> {
        let root = Self::Key(CellKey { path: Path::root(), element: Element::Presence });
        match key {
            None => vec![Self::Siblings, root],
            Some(key) => vec![Self::Siblings, root, Self::Key(key.clone())],
        }
    }
}
