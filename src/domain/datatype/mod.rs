//! The convergent data types: their operations and values.
//!
//! [`Operation::plan`] says which cells an operation needs. [`update::resolve`] turns these cells into a delta or an
//! error, and [`value::fold`] turns cells into a value. `ARCHITECTURE.md#the-model` has the rules.

pub(crate) mod condition;
pub(crate) mod document;
pub(crate) mod dotted;
pub(crate) mod limits;
pub(crate) mod overwrite;
pub(crate) mod paths;
mod puts;
pub(crate) mod update;
pub(crate) mod value;

use bytes::Bytes;

use super::cell::{CellKey, Element, FieldKind, FieldName, Path};
use super::selection::Selection;
use super::tag::TypedValue;
use document::Patch;
pub use update::UpdateError;
pub use value::{FieldValue, Value};

/// The data type of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DataType {
    Counter,
    /// A set with removes.
    Set,
    /// A map, whose fields are counters, sets, registers, flags and maps.
    Map,
    /// A HyperLogLog, which estimates the number of distinct elements.
    Hll,
    /// A set without removes.
    GSet,
}

impl DataType {
    /// Every data type.
    pub const ALL: [Self; 5] = [Self::Counter, Self::Set, Self::Map, Self::Hll, Self::GSet];

    /// The name, as bucket properties and error texts have it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Set => "set",
            Self::Map => "map",
            Self::Hll => "hll",
            Self::GSet => "gset",
        }
    }

    /// Finds a data type by its name.
    pub fn from_name(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|data_type| data_type.name().as_bytes() == name)
    }

    /// Whether clients get a context with the value.
    pub fn has_context(self) -> bool {
        matches!(self, Self::Set | Self::Map)
    }
}

/// The update of an object in one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Adds this amount to a counter.
    Counter(i64),
    /// Changes a set.
    Set(SetOperation),
    /// Adds members to a grow-only set.
    GSet(Vec<Bytes>),
    /// Adds elements to a HyperLogLog.
    Hll(Vec<Bytes>),
    /// Changes a map.
    Map(MapOperation),
    /// Changes a map that is read as a document. It must be lowered before it is resolved.
    Document(Patch),
}

/// A change of a set. The adds come first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetOperation {
    /// Members to add.
    pub adds: Vec<Bytes>,
    /// Members to remove.
    pub removes: Vec<Bytes>,
}

/// A change of a map. The adds come first, then the removes, and then the updates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MapOperation {
    /// Fields to add without a value. Only the preview layout of the protocol has them.
    pub adds: Vec<FieldName>,
    pub removes: Vec<FieldName>,
    pub updates: Vec<FieldUpdate>,
}

/// An update of one field of a map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldUpdate {
    /// The name of the field. Its kind follows from the operation.
    pub name: Bytes,
    pub operation: FieldOperation,
}

/// The operation on one field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FieldOperation {
    /// Adds this amount to a counter.
    Counter(i64),
    /// Changes a set.
    Set(SetOperation),
    /// Assigns a string to a register. The client may send none.
    Register(Option<Bytes>),
    /// Assigns a value of any type to a register.
    Typed(TypedValue),
    /// The same for a value that was computed from the stored one. It loses against any concurrent assignment.
    Edited(TypedValue),
    /// Enables or disables a flag.
    Flag(bool),
    /// Changes a map inside the map.
    Map(MapOperation),
}

impl FieldUpdate {
    /// The field that is updated.
    pub fn field(&self) -> FieldName {
        FieldName { name: self.name.clone(), kind: self.kind() }
    }

    fn path_in(&self, map: &Path) -> Path {
        paths::child(map, &self.name, self.kind())
    }

    fn kind(&self) -> FieldKind {
        match self.operation {
            FieldOperation::Counter(_) => FieldKind::Counter,
            FieldOperation::Set(_) => FieldKind::Set,
            FieldOperation::Register(_) | FieldOperation::Typed(_) | FieldOperation::Edited(_) => FieldKind::Register,
            FieldOperation::Flag(_) => FieldKind::Flag,
            FieldOperation::Map(_) => FieldKind::Map,
        }
    }
}

impl SetOperation {
    fn only_removes(&self) -> bool {
        self.adds.is_empty() && !self.removes.is_empty()
    }
}

impl MapOperation {
    fn only_removes(&self) -> bool {
        self.adds.is_empty()
            && !(self.removes.is_empty() && self.updates.is_empty())
            && self.updates.iter().all(|update| update.operation.only_removes())
    }
}

impl FieldOperation {
    /// The text that the operation assigns to a register.
    pub(crate) fn assigned_text(&self) -> Option<&[u8]> {
        match self {
            Self::Register(text) => Some(text.as_deref().unwrap_or_default()),
            Self::Typed(value) | Self::Edited(value) => Some(&value.text),
            _ => None,
        }
    }

    fn only_removes(&self) -> bool {
        match self {
            Self::Set(set) => set.only_removes(),
            Self::Map(map) => map.only_removes(),
            _ => false,
        }
    }
}

impl Operation {
    pub(crate) fn only_removes(&self) -> bool {
        match self {
            Self::Document(patch) => patch.only_removes(),
            Self::Set(set) => set.only_removes(),
            Self::Map(map) => map.only_removes(),
            _ => false,
        }
    }

    /// The members, fields and flags that the operation removes or disables. Only these need a context.
    pub(crate) fn removed(&self) -> impl Iterator<Item = CellKey> + use<> {
        let plan =
            if let Self::Document(patch) = self { Self::Map(patch.removals()).plan(false) } else { self.plan(false) };
        plan.into_iter().filter_map(|selection| match selection {
            Selection::Key(key) if matches!(key.element, Element::Member(_) | Element::Presence | Element::Flag) => {
                Some(key)
            }
            _ => None,
        })
    }

    /// The data type that the operation is for.
    pub fn data_type(&self) -> DataType {
        match self {
            Self::Counter(_) => DataType::Counter,
            Self::Set(_) => DataType::Set,
            Self::GSet(_) => DataType::GSet,
            Self::Hll(_) => DataType::Hll,
            Self::Map(_) | Self::Document(_) => DataType::Map,
        }
    }

    /// The approximate memory for the names, members and values of the operation, in bytes.
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Counter(_) => ELEMENT_BYTES,
            Self::Set(operation) => operation.size_bytes(),
            Self::GSet(members) | Self::Hll(members) => members_bytes(members),
            Self::Map(operation) => operation.size_bytes(),
            Self::Document(patch) => patch.size_bytes(),
        }
    }

    /// The cells that [`update::resolve`] needs. Adding and enabling needs none, and neither does removing with a
    /// context. The siblings are always among them, because an update replaces tombstones.
    pub fn plan(&self, with_context: bool) -> Vec<Selection> {
        let mut plan = Plan { with_context, selections: Vec::with_capacity(4) };
        let root = Path::root();
        match self {
            Self::Counter(_) => plan.see(root, Element::Counter),
            Self::Set(operation) => plan.set(&root, operation),
            Self::GSet(_) => {}
            Self::Hll(_) => plan.see(root, Element::Hll),
            Self::Map(operation) => plan.map(&root, operation),
            Self::Document(patch) => patch.plan(&root, with_context, &mut plan.selections),
        }
        if plan.selections.len() > 1 {
            plan.selections.sort();
            plan.selections.dedup_by(|a, b| matches!(a, Selection::Key(key) if b.takes(key)));
        }
        plan.selections.push(Selection::Siblings);
        plan.selections
    }
}

/// The approximate memory for an element, without its name and value, in bytes.
pub(crate) const ELEMENT_BYTES: usize = 64;

fn members_bytes(members: &[Bytes]) -> usize {
    members.iter().map(|member| ELEMENT_BYTES + member.len()).sum()
}

impl SetOperation {
    fn size_bytes(&self) -> usize {
        members_bytes(&self.adds) + members_bytes(&self.removes)
    }
}

impl MapOperation {
    fn size_bytes(&self) -> usize {
        let fields = self.adds.iter().chain(&self.removes).map(|field| ELEMENT_BYTES + field.name.len());
        let updates = self.updates.iter().map(|update| {
            let inside = match &update.operation {
                FieldOperation::Counter(_) | FieldOperation::Flag(_) => 0,
                FieldOperation::Set(operation) => operation.size_bytes(),
                FieldOperation::Register(value) => value.as_ref().map_or(0, Bytes::len),
                FieldOperation::Typed(value) | FieldOperation::Edited(value) => value.text.len(),
                FieldOperation::Map(operation) => operation.size_bytes(),
            };
            ELEMENT_BYTES + update.name.len() + inside
        });
        fields.chain(updates).sum()
    }
}

struct Plan {
    with_context: bool,
    selections: Vec<Selection>,
}

impl Plan {
    fn see(&mut self, path: Path, element: Element) {
        self.selections.push(Selection::Key(CellKey { path, element }));
    }

    fn set(&mut self, path: &Path, operation: &SetOperation) {
        if !self.with_context {
            self.selections.reserve(operation.removes.len());
            operation.removes.iter().for_each(|member| self.see(path.clone(), Element::Member(member.clone())));
        }
    }

    fn map(&mut self, path: &Path, operation: &MapOperation) {
        if !self.with_context {
            operation.removes.iter().for_each(|field| self.see(path.child(field.clone()), Element::Presence));
        }
        // To add a counter is to write its total again under a new dot.
        for field in operation.adds.iter().filter(|field| field.kind == FieldKind::Counter) {
            self.see(path.child(field.clone()), Element::Counter);
        }
        for update in &operation.updates {
            let path = || update.path_in(path);
            match &update.operation {
                FieldOperation::Counter(_) => self.see(path(), Element::Counter),
                FieldOperation::Set(operation) if operation.removes.is_empty() => {}
                FieldOperation::Set(operation) => self.set(&path(), operation),
                FieldOperation::Register(_) | FieldOperation::Typed(_) | FieldOperation::Edited(_) => {
                    self.see(path(), Element::Register)
                }
                FieldOperation::Flag(false) if !self.with_context => self.see(path(), Element::Flag),
                FieldOperation::Flag(_) => {}
                FieldOperation::Map(operation) => self.map(&path(), operation),
            }
        }
    }
}
