//! Combines the fields that share a name into the value of that name.

use std::cmp::Ordering;

use bytes::Bytes;

use super::leaf::Leaf;
use crate::domain::cell::{Cell, CounterShare, Element, FieldKind, FieldName, Path, Payload};
use crate::domain::datatype::FieldValue;
use crate::domain::decimal::Decimal;
use crate::domain::selection::LiveCells;
use crate::domain::tag::Tag;

/// The counter, the register and the flag of a name.
#[derive(Clone, Debug, Default)]
pub(super) struct Scalars {
    pub(super) counter: Option<i128>,
    /// The inner `None` is an assignment without a value.
    pub(super) register: Option<Option<Bytes>>,
    pub(super) tag: Option<Tag>,
    pub(super) flag: Option<bool>,
}

impl Scalars {
    #[inline]
    pub(super) fn leaves(&self) -> impl Iterator<Item = Leaf> + use<> {
        // The libraries of release 0.6.0 marked an ambiguous string with a flag instead of a tag.
        let is_ambiguous = |text: &Option<Bytes>| text.as_ref().is_some_and(|text| Tag::of_string(text).is_some());
        let is_marked =
            self.flag == Some(true) && self.tag.is_none() && self.register.as_ref().is_some_and(is_ambiguous);
        let tag = if is_marked { Some(Tag::String) } else { self.tag };
        let register = self.register.as_ref().map(|text| Leaf::of_register(text.as_ref(), tag));
        let counted = |sum: i128| Leaf::Number(sum.to_string().into());
        let (mut first, mut second) = match (register, self.counter) {
            (Some(Leaf::Null), Some(counter)) => (Some(counted(counter)), None),
            (Some(Leaf::Number(base)), Some(counter)) if counter != 0 => {
                (Some(Leaf::Number(Decimal::add(&base, counter.to_string().as_bytes()).into())), None)
            }
            (number @ Some(Leaf::Number(_)), _) => (number, None),
            (register, counter) => (register, counter.map(counted)),
        };
        let mut flag = self.flag.filter(|_| !is_marked);
        std::iter::from_fn(move || first.take().or_else(|| second.take()).or_else(|| flag.take().map(Leaf::Boolean)))
    }
}

/// The values that the counter, register and flag of one name form.
pub(crate) fn leaves_of(fields: &[(FieldName, FieldValue)]) -> Vec<Leaf> {
    let mut scalars = Scalars::default();
    for (_, value) in fields {
        match value {
            FieldValue::Counter(sum) => scalars.counter = Some((*sum).into()),
            FieldValue::Register(text) => {
                (scalars.register, scalars.tag) = (Some(text.clone()), text.as_deref().and_then(Tag::of_string))
            }
            FieldValue::Typed(value) => (scalars.register, scalars.tag) = (Some(Some(value.text.clone())), value.tag),
            FieldValue::Flag(is_enabled) => scalars.flag = Some(*is_enabled),
            FieldValue::Set(_) | FieldValue::Map(_) => {}
        }
    }
    scalars.leaves().collect()
}

/// What a name holds.
#[derive(Debug, PartialEq)]
pub(super) enum Held {
    Nothing,
    Leaf(Leaf),
    Object,
    Set,
    /// Values of several types.
    Siblings,
}

impl Held {
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Nothing => "missing",
            Self::Leaf(leaf) => leaf.type_name(),
            Self::Object => "object",
            Self::Set => "set",
            Self::Siblings => "siblings",
        }
    }
}

/// The stored fields of a name.
#[derive(Default)]
pub(super) struct Stored {
    /// A bit for each kind that exists.
    kinds: u8,
    pub(super) scalars: Scalars,
}

impl Stored {
    /// `seen` must have the cells of the [name](crate::domain::selection::Selection::Name).
    pub(super) fn at(seen: &LiveCells, map: &[FieldName], name: &[u8]) -> Self {
        let mut stored = Self::default();
        let (mut counter, mut winner) = (CounterShare::default(), None);
        for cell in cells_of_name(seen, map, name) {
            let [field] = &cell.key.path.fields()[map.len()..] else { continue };
            match (&cell.key.element, &cell.payload) {
                (Element::Presence, _) => stored.kinds |= 1 << field.kind as u8,
                (_, Payload::Counter(share)) => counter = counter.and(*share),
                (_, Payload::Register(value)) if winner.is_none_or(|(winner, _)| winner < value) => {
                    winner = Some((value, cell.dot));
                }
                (Element::Member(member), _)
                    if field.kind == FieldKind::Register && winner.is_some_and(|(_, dot)| dot == cell.dot) =>
                {
                    stored.scalars.tag = Tag::of_member(member);
                }
                (Element::Flag, _) => stored.scalars.flag = Some(true),
                _ => {}
            }
        }
        let text = || winner.map_or(Some(Bytes::new()), |(winner, _)| winner.value.clone());
        stored.scalars.counter = stored.has(FieldKind::Counter).then(|| counter.value());
        stored.scalars.register = stored.has(FieldKind::Register).then(text);
        stored.scalars.flag = stored.has(FieldKind::Flag).then_some(stored.scalars.flag.is_some());
        stored
    }

    pub(super) fn of(seen: &LiveCells, path: &Path) -> Self {
        path.fields().split_last().map_or_else(Self::default, |(last, map)| Self::at(seen, map, &last.name))
    }

    pub(super) fn has(&self, kind: FieldKind) -> bool {
        self.kinds & 1 << kind as u8 != 0
    }

    pub(super) fn exists(&self) -> bool {
        self.kinds != 0
    }

    pub(super) fn value(&self) -> Held {
        let collections = [(FieldKind::Map, Held::Object), (FieldKind::Set, Held::Set)];
        let collections = collections.into_iter().filter(|(kind, _)| self.has(*kind)).map(|(_, held)| held);
        let mut values = self.scalars.leaves().map(Held::Leaf).chain(collections);
        match (values.next(), values.next()) {
            (None, _) => Held::Nothing,
            (Some(value), None) => value,
            _ => Held::Siblings,
        }
    }
}

/// The cells of all fields with this name, and of the fields inside them.
fn cells_of_name<'a>(seen: &'a LiveCells, map: &[FieldName], name: &[u8]) -> impl Iterator<Item = &'a Cell> {
    let order = move |cell: &Cell| {
        let fields = cell.key.path.fields();
        let (outer, inner) = fields.split_at(map.len().min(fields.len()));
        outer.cmp(map).then_with(|| inner.first().map_or(Ordering::Less, |field| field.name[..].cmp(name)))
    };
    let start = seen.all().partition_point(|cell| order(cell).is_lt());
    seen.all()[start..].iter().take_while(move |cell| order(cell).is_eq())
}

/// The cells at a path and below it.
pub(super) fn cells_within<'a>(seen: &'a LiveCells, path: &'a Path) -> impl Iterator<Item = &'a Cell> {
    let start = seen.all().partition_point(|cell| cell.key.path < *path);
    seen.all()[start..].iter().take_while(|cell| cell.key.path.is_within(path))
}

/// The nested name that a name with dots probably means, such as `city` inside `address` for `address.city`.
pub(super) fn nested_by_dots(map: &[FieldName], name: &Bytes) -> Option<Path> {
    const DOTS_MAX: usize = 8;
    if !(1..=DOTS_MAX).contains(&memchr::memchr_iter(b'.', name).count()) {
        return None;
    }
    let parts = name.split(|byte| *byte == b'.').map(|part| name.slice_ref(part));
    Some(Path::of_names(map.iter().map(|field| field.name.clone()).chain(parts)))
}
