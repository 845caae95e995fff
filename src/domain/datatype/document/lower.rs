//! Turns a patch into an ordinary map operation, after checking the types of the stored values.

use std::collections::BTreeSet;

use bytes::Bytes;
use thiserror::Error;

use super::leaf::Leaf;
use super::list::{self, EDITED_BYTES_MAX};
use super::patch::{Change, Items, Patch, integer};
use super::stored::{Held, Stored, cells_within, nested_by_dots};
use crate::domain::cell::{Element, FieldKind, FieldName, Path};
use crate::domain::context::CausalContext;
use crate::domain::datatype::{FieldOperation, FieldUpdate, MapOperation, SetOperation, paths};
use crate::domain::decimal::{DIGITS_MAX, Decimal};
use crate::domain::dot::Time;
use crate::domain::key::quoted;
use crate::domain::selection::LiveCells;

/// Why the stored document does not allow a patch.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DocumentError {
    #[error("nothing was written, because `{path}` has the type {found}, and {needs}")]
    WrongType { path: String, found: &'static str, needs: &'static str },
    #[error(
        r#"nothing was written, because the dots in `{0}` do not select the nested value: nest the change, as in {{"address": {{"city": ...}}}}"#
    )]
    DottedName(String),
    #[error(
        "an update with a context cannot assign `{0}` or remove from a list: omit the context, or require that the \
         document is unchanged"
    )]
    AssignsWithContext(String),
    #[error(
        "nothing was written, because appends and removals are limited to lists of {EDITED_BYTES_MAX} bytes: assign \
         `{0}` as a whole, or use a set or an object"
    )]
    LargeList(String),
    #[error("nothing was written, because `{0}` would have more than {DIGITS_MAX} digits, or overflow its counter")]
    LargeNumber(String),
}

/// The circumstances of a request.
#[derive(Clone, Copy, Default)]
pub(crate) struct Rules<'a> {
    pub(crate) now: Time,
    /// Whether the cells are the whole map. A replacement then writes only what differs.
    pub(crate) is_whole: bool,
    pub(crate) context: Option<&'a CausalContext>,
    /// Whether other servers may update the map at the same moment.
    pub(crate) is_shared: bool,
    /// The top-level name that holds the deadline. Its whole value must be in a register.
    pub(crate) deadline: Option<&'a [u8]>,
}

pub(crate) struct Lowered {
    pub(crate) operation: MapOperation,
    /// The operation was computed from a stored value, so merging it with another such operation would be wrong.
    pub(crate) depends_on_stored: bool,
    /// The operation is correct only if it is lowered again from the whole map.
    pub(crate) needs_whole: bool,
}

impl Patch {
    /// `seen` must have the cells that [`plan`](Self::plan) selects.
    pub(crate) fn lower(&self, seen: &LiveCells, rules: Rules<'_>) -> Result<Lowered, DocumentError> {
        let mut lowering = Lowering { seen, rules, depends_on_stored: false, needs_whole: false };
        let operation = lowering.object(&Path::root(), self, self.replaces && !rules.is_whole)?;
        Ok(Lowered { operation, depends_on_stored: lowering.depends_on_stored, needs_whole: lowering.needs_whole })
    }
}

struct Lowering<'a> {
    seen: &'a LiveCells,
    rules: Rules<'a>,
    depends_on_stored: bool,
    needs_whole: bool,
}

/// One name of an object, and the operation for that object.
struct Slot<'a> {
    map: &'a Path,
    name: &'a Bytes,
    stored: Stored,
    /// Whether the update removes an enclosing field, and so everything that is stored here.
    is_cleared: bool,
    /// Whether a value that equals the stored one is left alone.
    keeps_equal: bool,
    out: &'a mut MapOperation,
}

impl Slot<'_> {
    fn update(&mut self, operation: FieldOperation) {
        self.out.updates.push(FieldUpdate { name: self.name.clone(), operation });
    }

    fn remove(&mut self, kind: FieldKind) {
        if self.stored.has(kind) && !self.is_cleared {
            self.out.removes.push(FieldName { name: self.name.clone(), kind });
        }
    }

    fn path(&self, kind: FieldKind) -> Path {
        paths::child(self.map, self.name, kind)
    }

    fn text(&self) -> String {
        let names = self.map.fields().iter().map(|field| &field.name).chain([self.name]);
        names.map(|name| quoted(name).to_string()).collect::<Vec<_>>().join(".")
    }

    fn wrong_type(&self, needs: &'static str) -> DocumentError {
        DocumentError::WrongType { path: self.text(), found: self.stored.value().type_name(), needs }
    }
}

type Result<T, E = DocumentError> = std::result::Result<T, E>;

impl Lowering<'_> {
    fn object(&mut self, map: &Path, patch: &Patch, is_cleared: bool) -> Result<MapOperation> {
        let mut out = MapOperation { updates: Vec::with_capacity(patch.changes.len()), ..MapOperation::default() };
        let keeps_equal = patch.replaces && !is_cleared;
        for (name, change) in &patch.changes {
            let stored = Stored::at(self.seen, map.fields(), name);
            let slot = &mut Slot { map, name, stored, is_cleared, keeps_equal, out: &mut out };
            if !patch.replaces
                && !slot.stored.exists()
                && nested_by_dots(map.fields(), name).is_some_and(|nested| Stored::of(self.seen, &nested).exists())
            {
                return Err(DocumentError::DottedName(slot.text()));
            }
            self.change(slot, change)?;
        }
        if keeps_equal {
            let fields = cells_within(self.seen, map).filter_map(|cell| cell.key.path.fields().get(map.fields().len()));
            let others: BTreeSet<_> = fields.filter(|field| patch.get(&field.name).is_none()).collect();
            out.removes.extend(others.into_iter().cloned());
        }
        Ok(out)
    }

    fn change(&mut self, slot: &mut Slot<'_>, change: &Change) -> Result<()> {
        match change {
            Change::Unset if let Some(context) = self.rules.context => {
                // A number may be spread over several cells. Removing only some of them would change its value.
                let is_number = |kind: &FieldKind| matches!(kind, FieldKind::Counter | FieldKind::Register);
                let has_changed =
                    |kind| cells_within(self.seen, &slot.path(kind)).any(|cell| !context.covers(cell.dot));
                let keeps_number = FieldKind::ALL.into_iter().filter(is_number).any(has_changed);
                // A context may cover fields that have not arrived from another datacenter yet.
                let kinds = FieldKind::ALL.into_iter().filter(|kind| !(keeps_number && is_number(kind)));
                slot.out.removes.extend(kinds.map(|kind| FieldName { name: slot.name.clone(), kind }));
            }
            Change::Unset => FieldKind::ALL.into_iter().for_each(|kind| slot.remove(kind)),
            Change::Increment(amount) => self.increment(slot, amount)?,
            Change::Items(items) => self.items(slot, items)?,
            Change::Object(patch) if !patch.replaces && (slot.stored.has(FieldKind::Map) || !slot.stored.exists()) => {
                let inner = self.object(&slot.path(FieldKind::Map), patch, slot.is_cleared)?;
                if !patch.only_removes() || inner != MapOperation::default() {
                    slot.update(FieldOperation::Map(inner));
                }
            }
            Change::Object(patch)
                if !patch.replaces
                    && (!patch.only_assigns()
                        || matches!(slot.stored.value(), Held::Set | Held::Leaf(Leaf::List(_)))) =>
            {
                return Err(slot.wrong_type("a nested change needs an object: to replace the value, use $replace"));
            }
            _ if self.rules.context.is_some() => return Err(DocumentError::AssignsWithContext(slot.text())),
            _ => self.assign(slot, change.parts())?,
        }
        Ok(())
    }

    /// Writes the fields for some values, and removes the other fields of the name.
    fn assign(&mut self, slot: &mut Slot<'_>, values: &[Change]) -> Result<()> {
        if let [Change::Assign(leaf)] = values
            && slot.keeps_equal
            && matches!(slot.stored.value(), Held::Leaf(stored) if stored == *leaf)
        {
            return Ok(());
        }
        let needs_register = |value: &Change| matches!(value, Change::Assign(leaf) if !matches!(leaf, Leaf::Boolean(_) | Leaf::Number(_)));
        let mut kept = [false; FieldKind::ALL.len()];
        for value in values {
            let kind = match value {
                Change::Assign(Leaf::Boolean(is_enabled)) => {
                    slot.update(FieldOperation::Flag(*is_enabled));
                    FieldKind::Flag
                }
                Change::Assign(Leaf::Number(number)) => {
                    let is_counter = slot.stored.has(FieldKind::Counter) && !slot.stored.has(FieldKind::Register);
                    let wants_counter = (is_counter && !self.is_deadline(slot)) || values.iter().any(needs_register);
                    // Both ways decide what becomes of the counter.
                    kept[FieldKind::Counter as usize] = true;
                    match integer(number).filter(|_| wants_counter) {
                        Some(number) => self.set_counter(slot, number).map(|()| FieldKind::Counter)?,
                        None => self.set_number(slot, number.clone(), false).map(|()| FieldKind::Register)?,
                    }
                }
                Change::Assign(leaf) => self.set_register(slot, leaf, false),
                Change::Now => self.set_register(slot, &Leaf::now(self.rules.now), false),
                Change::AssignSet(members) => self.set_members(slot, members),
                Change::Object(patch) => {
                    let compares = self.rules.is_whole && !slot.is_cleared;
                    if !compares {
                        slot.remove(FieldKind::Map);
                    }
                    let inner = self.object(&slot.path(FieldKind::Map), patch, !compares)?;
                    if !(compares && slot.stored.has(FieldKind::Map) && inner == MapOperation::default()) {
                        slot.update(FieldOperation::Map(inner));
                    }
                    FieldKind::Map
                }
                Change::Siblings(_) | Change::Unset | Change::Increment(_) | Change::Items(_) => continue,
            };
            kept[kind as usize] = true;
        }
        FieldKind::ALL.into_iter().filter(|kind| !kept[*kind as usize]).for_each(|kind| slot.remove(kind));
        Ok(())
    }

    fn is_deadline(&self, slot: &Slot<'_>) -> bool {
        slot.map.fields().is_empty() && self.rules.deadline == Some(slot.name)
    }

    /// An edit is computed from the stored value. It must lose against a concurrent assignment on another server.
    fn set_register(&mut self, slot: &mut Slot<'_>, leaf: &Leaf, is_edit: bool) -> FieldKind {
        self.depends_on_stored |= is_edit;
        let operation = if is_edit && self.rules.is_shared { FieldOperation::Edited } else { FieldOperation::Typed };
        if let Some(value) = leaf.to_register() {
            slot.update(operation(value));
        }
        FieldKind::Register
    }

    /// Puts a whole number into the register, so a counter of the same name must become 0.
    fn set_number(&mut self, slot: &mut Slot<'_>, number: Bytes, is_edit: bool) -> Result<()> {
        self.set_register(slot, &Leaf::Number(number), is_edit);
        match slot.stored.scalars.counter {
            // A concurrent increment would bring back its server's share of a removed counter.
            Some(counter) if self.rules.is_shared || self.rules.context.is_some() => {
                self.needs_whole |= slot.is_cleared;
                if counter != 0 {
                    self.set_counter(slot, 0)?;
                }
            }
            _ => slot.remove(FieldKind::Counter),
        }
        Ok(())
    }

    fn set_counter(&mut self, slot: &mut Slot<'_>, number: i64) -> Result<()> {
        let stored = slot.stored.scalars.counter;
        self.depends_on_stored = true;
        self.needs_whole |= self.rules.is_shared && slot.is_cleared && stored.is_some();
        let amount = match i64::try_from(i128::from(number) - stored.filter(|_| !slot.is_cleared).unwrap_or(0)) {
            Ok(amount) => amount,
            Err(_) if self.rules.is_shared || self.rules.context.is_some() => {
                return Err(DocumentError::LargeNumber(slot.text()));
            }
            Err(_) => {
                slot.remove(FieldKind::Counter);
                number
            }
        };
        slot.update(FieldOperation::Counter(amount));
        Ok(())
    }

    fn set_members(&self, slot: &mut Slot<'_>, members: &[Bytes]) -> FieldKind {
        let mut operation = SetOperation { adds: members.to_vec(), removes: Vec::new() };
        if slot.keeps_equal && slot.stored.has(FieldKind::Set) {
            let path = slot.path(FieldKind::Set);
            let stored = cells_within(self.seen, &path).filter_map(|cell| match &cell.key.element {
                Element::Member(member) => Some(member),
                _ => None,
            });
            let (old, new) = (BTreeSet::from_iter(stored), BTreeSet::from_iter(members));
            // If no member remains, one floor is enough. Otherwise the remaining members must keep their dots.
            if old == new || !old.is_disjoint(&new) {
                [operation.adds, operation.removes] =
                    [&new - &old, &old - &new].map(|it| it.into_iter().cloned().collect());
                if old != new {
                    slot.update(FieldOperation::Set(operation));
                }
                return FieldKind::Set;
            }
        }
        slot.remove(FieldKind::Set);
        slot.update(FieldOperation::Set(operation));
        FieldKind::Set
    }

    fn increment(&mut self, slot: &mut Slot<'_>, amount: &[u8]) -> Result<()> {
        let for_counter = integer(amount).filter(|_| !self.is_deadline(slot));
        if let Some(amount) = for_counter.filter(|_| slot.stored.has(FieldKind::Counter) || !slot.stored.exists()) {
            slot.update(FieldOperation::Counter(amount));
            return Ok(());
        }
        // The first value is that of the register, if there is one.
        let number = match slot.stored.scalars.leaves().next() {
            Some(Leaf::Number(number)) => number,
            Some(Leaf::Null) => Bytes::from_static(b"0"),
            None if !slot.stored.exists() => Bytes::from_static(b"0"),
            _ => return Err(slot.wrong_type("an increment needs a number")),
        };
        if let Some(amount) = for_counter {
            slot.update(FieldOperation::Counter(amount));
            return Ok(());
        }
        let sum = Decimal::add(&number, amount);
        Decimal::parse_limited(sum.as_bytes()).ok_or_else(|| DocumentError::LargeNumber(slot.text()))?;
        self.set_number(slot, sum.into(), true)
    }

    fn items(&mut self, slot: &mut Slot<'_>, items: &Items) -> Result<()> {
        let Items { added, appended, removed } = items;
        let is_missing = !slot.stored.exists();
        if appended.is_none() && (is_missing || slot.stored.has(FieldKind::Set)) {
            if !is_missing && removed.iter().any(|item| item.as_member().is_none()) {
                return Err(slot.wrong_type("the members of a set are strings"));
            }
            let adds = added.clone().unwrap_or_default();
            let added_again: BTreeSet<_> = adds.iter().filter(|_| !removed.is_empty()).collect();
            let removes: Vec<_> = items.removed_members().filter(|it| !added_again.contains(it)).cloned().collect();
            if added.is_some() && is_missing && adds.is_empty() {
                // Without its removals, the operation creates the empty set.
                slot.update(FieldOperation::Set(SetOperation::default()));
            } else if !adds.is_empty() || !removes.is_empty() {
                slot.update(FieldOperation::Set(SetOperation { adds, removes }));
            }
            return Ok(());
        }
        let list = match slot.stored.scalars.leaves().next() {
            _ if added.is_some() => return Err(slot.wrong_type("$add needs a set: for a list, use $append")),
            Some(Leaf::List(list)) => list,
            None if is_missing => Bytes::from_static(b"[]"),
            _ if appended.is_some() => return Err(slot.wrong_type("$append needs a list: for a set, use $add")),
            _ => return Err(slot.wrong_type("$remove needs a set or a list")),
        };
        if self.rules.context.is_some() && !removed.is_empty() {
            return Err(DocumentError::AssignsWithContext(slot.text()));
        }
        let is_small = |list: &Bytes| list.len() <= EDITED_BYTES_MAX;
        let edited = is_small(&list).then(|| list::edited(&list, removed, appended.as_deref().unwrap_or_default()));
        let edited = edited.filter(is_small).ok_or_else(|| DocumentError::LargeList(slot.text()))?;
        if is_missing || edited != list {
            self.set_register(slot, &Leaf::List(edited), true);
        }
        Ok(())
    }
}
