//! Computes the index entries of a map, and how a write changes them.
//!
//! A map has an entry for its values of an index's fields, even if they are missing. If a value is a set or a list, the
//! map also has an entry with each member in its place.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;

use super::definition::FieldIndex;
use crate::domain::cell::{Cell, CellKey, Element, FieldKind, Path};
use crate::domain::datatype::document::component::{self, MANY_MEMBERS, NESTED};
use crate::domain::delta::Delta;
use crate::domain::floor::{FloorTarget, Floors};
use crate::domain::selection::{LiveCells, Selection};

/// The most members, or combinations of members, that a map can have in one index. Stored data with more gets a single
/// entry for all of them.
pub(crate) const MEMBERS_MAX: usize = 1000;

/// How a write changes the entries of a map in one index.
#[derive(Debug)]
pub(crate) struct EntryChange {
    pub(crate) index: FieldIndex,
    pub(crate) added: Vec<Bytes>,
    pub(crate) removed: Vec<Bytes>,
}

impl EntryChange {
    /// Whether the write takes the map beyond [`MEMBERS_MAX`].
    pub(crate) fn exceeds_limit(&self) -> bool {
        self.added.iter().any(|term| has_many_members(term)) && !self.removed.iter().any(|term| has_many_members(term))
    }
}

fn components(term: &[u8]) -> impl Iterator<Item = &[u8]> {
    term.split_inclusive(|byte| *byte == 0)
}

pub(crate) fn has_many_members(term: &[u8]) -> bool {
    components(term).any(|component| component == MANY_MEMBERS)
}

/// Whether the term has a value that a unique index cannot compare.
pub(crate) fn has_nested_value(term: &[u8]) -> bool {
    components(term).any(|component| component == NESTED)
}

/// Whether a unique index allows only one map to have this term.
pub(crate) fn is_exclusive(term: &[u8]) -> bool {
    components(term).all(component::is_distinctive)
}

/// The indexes that a write may change. A store reads the [selections](Self::selections), then the members of the
/// [sets](Self::sets) among them, and passes all these cells to [`changes`](Self::changes).
pub(crate) struct Affected<'a> {
    indexes: Vec<&'a FieldIndex>,
    /// Without a write, all present entries count as added.
    delta: Option<&'a Delta>,
    floors: Floors,
}

impl<'a> Affected<'a> {
    pub(crate) fn all(indexes: &'a [FieldIndex]) -> Self {
        Self { indexes: indexes.iter().collect(), delta: None, floors: Floors::default() }
    }

    /// `None` if the write leaves all indexes alone.
    #[inline]
    pub(crate) fn by(delta: &'a Delta, indexes: &'a [FieldIndex], map_exists: bool) -> Option<Self> {
        let touches = |index: &&FieldIndex| {
            let is_indexed = |path: &Path| index.fields().iter().any(|field| field.depends_on(path));
            delta.puts.iter().any(|cell| is_indexed(&cell.key.path) || (!map_exists && cell.key.is_root_presence()))
                || delta.floors.iter().any(|floor| match &floor.target {
                    FloorTarget::Subtree(path) => path.fields().is_empty() || is_indexed(path),
                    FloorTarget::Element(key) => key.is_root_presence() || is_indexed(&key.path),
                    FloorTarget::Siblings => false,
                })
        };
        let indexes: Vec<_> = indexes.iter().filter(touches).collect();
        (!indexes.is_empty()).then(|| {
            let mut floors = Floors::default();
            delta.floors.iter().for_each(|floor| floors.raise(floor.target.clone(), &floor.context));
            Self { indexes, delta: Some(delta), floors }
        })
    }

    fn paths(&self) -> impl Iterator<Item = &Path> {
        self.indexes.iter().flat_map(|index| index.fields()).map(|field| &field.path)
    }

    pub(crate) fn selections(&self) -> Vec<Selection> {
        let mut selections = vec![Selection::Key(CellKey { path: Path::root(), element: Element::Presence })];
        self.paths().for_each(|path| component::plan(path, &mut selections));
        selections.sort();
        selections.dedup();
        selections
    }

    /// The paths of the indexed fields that are sets.
    pub(crate) fn sets(&self, selected: &[Cell]) -> BTreeSet<Path> {
        let sets = selected.iter().map(|cell| &cell.key.path).filter(|path| is_set(path));
        sets.filter(|set| self.is_indexed_set(set)).cloned().collect()
    }

    fn is_indexed_set(&self, set: &Path) -> bool {
        let name = set.with_kind(FieldKind::Register);
        self.paths().any(|path| *path == name || component::readings(path).any(|reading| reading == name))
    }

    /// Takes the cells of one set in order, and adds those to `cells` that can matter. Breaks when it has enough.
    pub(crate) fn member_reader<'b>(&'b self, cells: &'b mut Vec<Cell>) -> impl FnMut(Cell) -> ControlFlow<()> + 'b {
        // The last member, and the number of members, among the cells that the write keeps and those that it removes.
        let mut counts: [(Option<Element>, usize); 2] = Default::default();
        move |cell| {
            let (last, count) = &mut counts[usize::from(self.floors.cover(&cell.key, cell.dot))];
            if *count <= MEMBERS_MAX && cell.key.element != Element::Presence {
                *count += usize::from(last.as_ref() != Some(&cell.key.element));
                *last = Some(cell.key.element.clone());
                cells.push(cell);
            }
            if counts[0].1 > MEMBERS_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        }
    }

    /// `is_stored` says whether a cell of the write takes effect, although a floor of an earlier write may cover it.
    pub(crate) fn changes(&self, cells: Vec<Cell>, is_stored: impl FnMut(&Cell) -> bool) -> Vec<EntryChange> {
        let (before, after) = match self.delta {
            Some(delta) => (LiveCells::new(cells.clone()), self.after(cells, delta, is_stored)),
            None => (LiveCells::default(), LiveCells::new(cells)),
        };
        let change = |index: &&FieldIndex| {
            let [old, new] = [&before, &after].map(|cells| terms(index, cells));
            (old != new).then(|| EntryChange {
                index: (*index).clone(),
                added: new.difference(&old).cloned().collect(),
                removed: old.difference(&new).cloned().collect(),
            })
        };
        self.indexes.iter().filter_map(change).collect()
    }

    fn after(&self, mut cells: Vec<Cell>, delta: &Delta, mut is_stored: impl FnMut(&Cell) -> bool) -> LiveCells {
        cells.retain(|cell| !self.floors.cover(&cell.key, cell.dot));
        if !cells.iter().any(|cell| cell.key.is_root_presence()) {
            cells.clear();
        }
        let fields = || self.indexes.iter().flat_map(|index| index.fields());
        let matters = |cell: &&Cell| cell.key.is_root_presence() || fields().any(|it| it.depends_on(&cell.key.path));
        let puts: Vec<_> = delta.puts.iter().filter(matters).filter(|cell| is_stored(cell)).collect();
        let mut latest = BTreeMap::new();
        for cell in cells.iter().chain(puts) {
            let kept = latest.entry((&cell.key, cell.dot.actor)).or_insert(cell);
            if cell.dot == delta.dot || cell.dot.time > kept.dot.time {
                *kept = cell;
            }
        }
        LiveCells::new(latest.into_values().cloned().collect())
    }
}

fn is_set(path: &Path) -> bool {
    path.fields().last().is_some_and(|field| field.kind == FieldKind::Set)
}

fn terms(index: &FieldIndex, cells: &LiveCells) -> BTreeSet<Bytes> {
    if !cells.all().first().is_some_and(|cell| cell.key.is_root_presence()) {
        return BTreeSet::new();
    }
    let members_of = |path| {
        let mut members = BTreeSet::new();
        component::of_members(path, cells, &mut |member| {
            members.insert(member);
            members.len() <= MEMBERS_MAX
        });
        members
    };
    let members: Vec<_> = index.fields().iter().map(|field| members_of(&field.path)).collect();
    // Each field contributes its whole value or one member. The entry with only whole values does not count.
    let combinations = members.iter().fold(1_usize, |product, members| product.saturating_mul(members.len() + 1)) - 1;
    let mut terms = vec![Vec::new()];
    for (field, mut choices) in index.fields().iter().zip(members) {
        if combinations > MEMBERS_MAX && !choices.is_empty() {
            choices = BTreeSet::from([MANY_MEMBERS.to_vec()]);
        }
        choices.insert(component::of_field(&field.path, cells));
        terms = terms.iter().flat_map(|term| choices.iter().map(move |choice| [&term[..], choice].concat())).collect();
    }
    terms.into_iter().map(Bytes::from).collect()
}
