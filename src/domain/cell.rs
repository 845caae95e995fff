//! Cells, the smallest things that are stored, and the paths that lead to them.

use std::sync::Arc;

use bytes::Bytes;

use super::content::Content;
use super::dot::{Dot, Time};
use super::hll::Registers;
use super::object_size;

/// The kind of a map's field. Riak returns fields of one name in this order (`riak-behaviour.md#values`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FieldKind {
    Counter,
    /// A last-writer-wins register.
    Register,
    /// A map inside the map.
    Map,
    Flag,
    Set,
}

impl FieldKind {
    pub(crate) const ALL: [Self; 5] = [Self::Counter, Self::Register, Self::Map, Self::Flag, Self::Set];

    /// The end of a field's name in Riak's JSON.
    pub(crate) const fn suffix(self) -> &'static str {
        match self {
            Self::Counter => "_counter",
            Self::Register => "_register",
            Self::Map => "_map",
            Self::Flag => "_flag",
            Self::Set => "_set",
        }
    }
}

/// The identity of a field of a map. A map may have one field of each kind under the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FieldName {
    /// The name. It may be any bytes, or empty.
    pub name: Bytes,
    pub kind: FieldKind,
}

/// The fields that lead from an object's root to a field. The empty path is the root itself.
///
/// Clones share the fields, because a request may write many cells under one path.
// The root is always `None`, and never an empty list. The derived order and equality depend on that.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Path(Option<Arc<[FieldName]>>);

impl Path {
    /// The object's root.
    pub fn root() -> Self {
        Self::default()
    }

    /// The path of a field of the map at this path.
    #[inline]
    pub fn child(&self, field: FieldName) -> Self {
        match &self.0 {
            None => Self(Some(Arc::new([field]))),
            Some(outer) => Self(Some(outer.iter().cloned().chain([field]).collect())),
        }
    }

    /// The path of a field inside other fields.
    pub(crate) fn of(outer: Vec<FieldName>, field: FieldName) -> Self {
        if outer.is_empty() {
            Self::root().child(field)
        } else {
            Self(Some(outer.into_iter().chain([field]).collect()))
        }
    }

    /// The path of a name in a document. The kind of the last field is only a placeholder.
    pub(crate) fn of_names(names: impl IntoIterator<Item = Bytes>) -> Self {
        let maps: Vec<_> = names.into_iter().map(|name| FieldName { name, kind: FieldKind::Map }).collect();
        Self::from(maps).with_kind(FieldKind::Register)
    }

    /// The path of the field that has the same name as the last one, and this kind.
    pub(crate) fn with_kind(&self, kind: FieldKind) -> Self {
        match self.fields().split_last() {
            Some((last, outer)) if last.kind != kind => {
                Self::of(outer.to_vec(), FieldName { name: last.name.clone(), kind })
            }
            _ => self.clone(),
        }
    }

    /// Whether one path is a clone of the other. Then they are equal, and no names need to be compared.
    pub(crate) fn is_clone_of(&self, other: &Path) -> bool {
        match (&self.0, &other.0) {
            (Some(own), Some(others)) => Arc::ptr_eq(own, others),
            (own, others) => own.is_none() && others.is_none(),
        }
    }

    /// The fields, from the root on.
    pub fn fields(&self) -> &[FieldName] {
        self.0.as_deref().unwrap_or_default()
    }

    /// The paths of the root, of every field on the way, and of the field itself.
    pub fn prefixes(&self) -> impl Iterator<Item = Path> {
        (0..=self.fields().len()).map(|count| match count {
            0 => Self::root(),
            whole if whole == self.fields().len() => self.clone(),
            part => Self(Some(self.fields()[..part].into())),
        })
    }

    /// Whether this path is `ancestor` or lies inside it.
    pub fn is_within(&self, ancestor: &Path) -> bool {
        self.fields().starts_with(ancestor.fields())
    }
}

impl From<Vec<FieldName>> for Path {
    fn from(fields: Vec<FieldName>) -> Self {
        Self((!fields.is_empty()).then(|| fields.into()))
    }
}

/// The kind of a cell's content at its path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Element {
    /// At a path, the field exists. At the root, the data type content exists. Every update at the path or under it
    /// writes this element.
    Presence,
    /// One actor's share of a counter.
    Counter,
    /// One actor's last assignment of a register.
    Register,
    /// A flag is enabled.
    Flag,
    /// One actor's registers of a HyperLogLog. Only the root has this element.
    Hll,
    /// One plain value of the object, named by the time of its dot. Only the root has this element.
    Sibling(Time),
    /// A set's member, or the tag of a register.
    Member(Bytes),
}

/// The place of a cell. The order of keys is the order in which a fetch returns things: first a field's own elements,
/// and then the fields inside it, by name and kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CellKey {
    /// The field that the cell belongs to.
    pub path: Path,
    /// The kind of its content.
    pub element: Element,
}

impl CellKey {
    /// The same as `==`, but compares the names last. Most keys in an update differ in their element or kind.
    #[inline(always)]
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let last_kind = |key: &Self| key.path.fields().last().map(|field| field.kind);
        self.element == other.element
            && (self.path.is_clone_of(&other.path) || (last_kind(self) == last_kind(other) && self.path == other.path))
    }

    /// Whether this is the presence of the root. An object has data type content exactly while it has such a cell.
    pub fn is_root_presence(&self) -> bool {
        self.element == Element::Presence && self.path.fields().is_empty()
    }
}

/// The value of a cell.
#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    /// There is no value. The cell matters because it exists.
    Mark,
    /// An actor's totals.
    Counter(CounterShare),
    /// A register's value with the time of its assignment.
    Register(RegisterValue),
    /// An actor's registers of a HyperLogLog. They only rise, so the later cell of an actor contains the earlier one.
    Hll(Registers),
    /// A plain value with its metadata. It is boxed, because all other cells would be three times as large.
    Content(Box<Content>),
}

/// One actor's share of a counter. Both totals only grow, so the later cell of an actor contains the earlier one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CounterShare {
    /// The sum of all increments.
    pub incremented: u128,
    /// The sum of all decrements, without their signs.
    pub decremented: u128,
}

impl CounterShare {
    /// The share after one more increment. A negative amount is a decrement.
    pub fn plus(self, amount: i64) -> Self {
        let magnitude = u128::from(amount.unsigned_abs());
        if amount < 0 {
            Self { decremented: self.decremented.saturating_add(magnitude), ..self }
        } else {
            Self { incremented: self.incremented.saturating_add(magnitude), ..self }
        }
    }

    /// The totals of both shares together.
    pub fn and(self, other: Self) -> Self {
        Self {
            incremented: self.incremented.saturating_add(other.incremented),
            decremented: self.decremented.saturating_add(other.decremented),
        }
    }

    /// The value of the counter: the increments without the decrements.
    pub fn value(self) -> i128 {
        let difference = i128::try_from(self.incremented.abs_diff(self.decremented)).unwrap_or(i128::MAX);
        if self.incremented >= self.decremented { difference } else { -difference }
    }
}

/// The value of a register. The greatest of all actors' values wins, first by time and then by bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RegisterValue {
    /// When the value was assigned, in microseconds since 1970.
    pub assigned: Time,
    /// The value. `None` means that the assignment had no value. It loses against every value of the same time.
    pub value: Option<Bytes>,
}

/// A stored cell.
#[derive(Clone, Debug, PartialEq)]
pub struct Cell {
    /// Its place.
    pub key: CellKey,
    /// The request that wrote it. A later cell of the same actor replaces an earlier one at the same key.
    pub dot: Dot,
    /// Its value.
    pub payload: Payload,
}

/// The approximate memory for a cell, without its names and its value, in bytes.
const CELL_BYTES: usize = 64;

impl Cell {
    /// The approximate memory that a store needs for the cell, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        let path_bytes: usize = self.key.path.fields().iter().map(|field| field.name.len()).sum();
        let member_bytes = if let Element::Member(member) = &self.key.element { member.len() } else { 0 };
        let payload_bytes = match &self.payload {
            Payload::Mark | Payload::Counter(_) => 0,
            Payload::Register(register) => register.value.as_ref().map_or(0, Bytes::len),
            Payload::Hll(registers) => registers.packed().len(),
            Payload::Content(content) => object_size::content_bytes(content),
        };
        CELL_BYTES + path_bytes + member_bytes + payload_bytes
    }
}
