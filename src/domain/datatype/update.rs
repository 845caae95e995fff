//! Turns an update, and the cells that it needs, into a delta.

use std::borrow::Borrow;

use bytes::Bytes;
use thiserror::Error;

use super::puts::Puts;
use super::{FieldOperation, MapOperation, Operation, SetOperation};
use crate::domain::cell::{Cell, CellKey, CounterShare, Element, FieldKind, FieldName, Path, Payload, RegisterValue};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::{Dot, Time};
use crate::domain::floor::{Floor, FloorTarget, Floors};
use crate::domain::hll::Sketch;
use crate::domain::selection::LiveCells;
use crate::domain::tag::Tag;

/// Why an update was refused. Nothing of it is applied.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum UpdateError {
    /// Without a context, the update removes a member that is not in the set.
    #[error("the set has no such member")]
    MemberNotPresent(Bytes),
    /// Without a context, the update removes a field that is not in the map.
    #[error("the map has no such field")]
    FieldNotPresent(FieldName),
    /// The update must add only new fields, and one of its fields exists.
    #[error("the map has this field already")]
    FieldExists,
    /// The counter would leave the range of a 64-bit signed integer. For a read, a merge or an import has taken it there.
    #[error("the counter would overflow 64 bits")]
    CounterOverflow,
}

/// The parts of a request that decide its result, besides the operation and the cells.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UpdateInput<'a> {
    /// The request's dot.
    pub dot: Dot,
    /// The assignment time for registers. It is later than the dot's time if a stored assignment is later.
    pub assigned: Time,
    /// The context of the client. `None` if it sent none.
    pub context: Option<&'a CausalContext>,
    /// The precision of HyperLogLogs in the bucket. An object keeps a lower one.
    pub hll_precision: u8,
}

/// Turns an update into a delta. `seen` has the live cells that [`Operation::plan`] asks for.
///
/// If the caller gives the operation and the cells away, they are dropped before the delta is built. All three may be
/// large.
///
/// With `ignores_absent`, it is no error to remove what is not there, and a removal does not create the fields that
/// enclose it.
pub(crate) fn resolve(
    operation: impl Borrow<Operation>,
    request: UpdateInput<'_>,
    seen: impl Borrow<LiveCells>,
    ignores_absent: bool,
) -> Result<Delta, UpdateError> {
    // Most fields get their presence and one more cell.
    let expected = if let Operation::Map(map) = operation.borrow() { 2 * map.updates.len() } else { 1 };
    let puts = Puts::new(request.dot, expected);
    let floors = Floors::default();
    let mut update =
        Update { request, ignores_absent, seen: seen.borrow(), puts, floors, replaced: Vec::new(), has_tags: false };
    let root = Path::root();
    match operation.borrow() {
        Operation::Counter(amount) => update.increment(root, *amount)?,
        Operation::Set(operation) => update.set(&root, operation)?,
        Operation::GSet(adds) => update.add(&root, adds),
        Operation::Hll(elements) => update.add_to_estimate(elements),
        Operation::Map(operation) => update.map(&root, operation)?,
        Operation::Document(_) => unreachable!("the engine lowers a patch before it resolves the update"),
    }
    update.erase_replaced();
    update.replace_tombstones();
    let Update { puts, floors, .. } = update;
    drop((operation, seen));
    Ok(Delta { dot: request.dot, puts: puts.into_cells(), floors: floors.into_list() })
}

/// The writes of the request so far. Its later operations build on them.
struct Update<'a> {
    request: UpdateInput<'a>,
    ignores_absent: bool,
    seen: &'a LiveCells,
    puts: Puts,
    floors: Floors,
    /// The register cells of other actors that assignments have read and replaced.
    replaced: Vec<(CellKey, Dot)>,
    has_tags: bool,
}

impl Update<'_> {
    fn map(&mut self, path: &Path, operation: &MapOperation) -> Result<(), UpdateError> {
        for field in &operation.adds {
            self.add_field(path.child(field.clone()), field.kind)?;
        }
        for field in &operation.removes {
            self.remove_field(path, field)?;
        }
        for update in &operation.updates {
            let path = update.path_in(path);
            if !(self.ignores_absent && update.operation.only_removes()) {
                self.mark(path.clone(), Element::Presence);
            }
            match &update.operation {
                FieldOperation::Counter(amount) => self.increment(path, *amount)?,
                FieldOperation::Set(operation) => self.set(&path, operation)?,
                FieldOperation::Register(value) => {
                    self.assign(path, value.as_ref(), value.as_deref().and_then(Tag::of_string), false)
                }
                FieldOperation::Typed(value) => self.assign(path, Some(&value.text), value.tag, false),
                FieldOperation::Edited(value) => self.assign(path, Some(&value.text), value.tag, true),
                FieldOperation::Flag(true) => self.mark(path, Element::Flag),
                FieldOperation::Flag(false) => self.disable(&path),
                FieldOperation::Map(operation) => self.map(&path, operation)?,
            }
        }
        Ok(())
    }

    fn set(&mut self, path: &Path, operation: &SetOperation) -> Result<(), UpdateError> {
        self.add(path, &operation.adds);
        for member in &operation.removes {
            let key = CellKey { path: path.clone(), element: Element::Member(member.clone()) };
            if !self.remove_element(key) && !self.ignores_absent {
                return Err(UpdateError::MemberNotPresent(member.clone()));
            }
        }
        Ok(())
    }

    fn add(&mut self, path: &Path, members: &[Bytes]) {
        let key = |member: &Bytes| CellKey { path: path.clone(), element: Element::Member(member.clone()) };
        self.puts.mark(members.iter().map(key));
    }

    /// Adds elements to a HyperLogLog. This changes only the actor's own registers.
    fn add_to_estimate(&mut self, elements: &[Bytes]) {
        let key = CellKey { path: Path::root(), element: Element::Hll };
        let mut sketch = Sketch::new(self.request.hll_precision);
        for cell in self.live(&key).filter(|cell| cell.dot.actor == self.request.dot.actor) {
            if let Payload::Hll(registers) = &cell.payload {
                sketch.take_in(registers);
            }
        }
        elements.iter().for_each(|element| sketch.add(element));
        self.puts.insert(key, Payload::Hll(sketch.pack()));
    }

    /// Adds a field without a value, as the preview layout of the protocol can ask for
    /// (`riak-behaviour.md#map-operations`). If the field exists, its value stays.
    fn add_field(&mut self, path: Path, kind: FieldKind) -> Result<(), UpdateError> {
        self.mark(path.clone(), Element::Presence);
        if kind == FieldKind::Counter { self.increment(path, 0) } else { Ok(()) }
    }

    fn increment(&mut self, path: Path, amount: i64) -> Result<(), UpdateError> {
        let key = CellKey { path, element: Element::Counter };
        let mut own = CounterShare::default();
        let mut others = CounterShare::default();
        for cell in self.live(&key) {
            if let Payload::Counter(share) = cell.payload {
                if cell.dot.actor == self.request.dot.actor { own = share } else { others = others.and(share) }
            }
        }
        if let Some(Payload::Counter(share)) = self.puts.get(&key) {
            own = *share;
        }
        let after = own.plus(amount);
        let (total_before, total_after) = (others.and(own).value(), others.and(after).value());
        // Merging can take a counter out of range. Then only updates that take it further out are refused.
        if i64::try_from(total_after).is_err() && total_after.abs() > total_before.abs() {
            return Err(UpdateError::CounterOverflow);
        }
        self.puts.insert(key, Payload::Counter(after));
        Ok(())
    }

    /// Assigns a value to a register. If a stored value has a later time, because clocks differ, it wins and is written
    /// again under the new dot (`ARCHITECTURE.md#the-model`).
    fn assign(&mut self, path: Path, value: Option<&Bytes>, tag: Option<Tag>, is_edit: bool) {
        let key = CellKey { path, element: Element::Register };
        let mut winner = None;
        for cell in self.seen.at(&key).iter().filter(|cell| !self.floors.cover(&cell.key, cell.dot)) {
            if let Payload::Register(register) = &cell.payload {
                winner = winner.max(Some(register));
            }
            if cell.dot.actor != self.request.dot.actor {
                self.replaced.push((key.clone(), cell.dot));
            }
        }
        let assigned = match winner {
            _ if !is_edit => self.request.assigned,
            winner => Time(winner.map_or(0, |winner| winner.assigned.0).saturating_add(1)),
        };
        let register = match winner {
            Some(winner) if winner.assigned >= assigned => winner.clone(),
            _ => RegisterValue { assigned, value: value.cloned() },
        };
        if tag.is_some() || self.has_tags {
            self.tag(&key, tag.filter(|_| register.value.as_ref() == value));
        }
        self.puts.insert(key, Payload::Register(register));
    }

    /// Gives a register its tag, instead of the tag of an earlier assignment in the same request.
    #[cold]
    fn tag(&mut self, register: &CellKey, tag: Option<Tag>) {
        let key = |tag: Tag| CellKey { path: register.path.clone(), element: tag.element() };
        if self.puts.get(register).is_some() {
            Tag::ALL.into_iter().for_each(|earlier| _ = self.puts.remove(&key(earlier)));
        }
        if let Some(tag) = tag {
            self.has_tags = true;
            self.puts.insert(key(tag), Payload::Mark);
        }
    }

    /// Removes the replaced register values, so that they leave the store and its backups. This comes last, because a
    /// second assignment of the same register must still see them.
    fn erase_replaced(&mut self) {
        while let Some((key, dot)) = self.replaced.pop() {
            self.floors.raise(FloorTarget::Element(key), &CausalContext::from_iter([dot]));
        }
    }

    /// Disables a flag. It is no error if the flag is not enabled.
    fn disable(&mut self, path: &Path) {
        self.remove_element(CellKey { path: path.clone(), element: Element::Flag });
    }

    /// Removes the part of an element that the client's context covers. Without a context it removes the whole element,
    /// and returns whether there was anything.
    fn remove_element(&mut self, key: CellKey) -> bool {
        if let Some(context) = self.request.context {
            self.floors.raise(FloorTarget::Element(key), context);
            return true;
        }
        let there: CausalContext = self.live(&key).map(|cell| cell.dot).collect();
        let pending = self.puts.remove(&key);
        let found = pending || !there.is_empty();
        self.floors.raise(FloorTarget::Element(key), &there);
        found
    }

    fn remove_field(&mut self, parent: &Path, field: &FieldName) -> Result<(), UpdateError> {
        let path = parent.child(field.clone());
        if let Some(context) = self.request.context {
            self.floors.raise(FloorTarget::Subtree(path), context);
            return Ok(());
        }
        let presence = CellKey { path: path.clone(), element: Element::Presence };
        let there: CausalContext = self.live(&presence).map(|cell| cell.dot).collect();
        if there.is_empty() && self.puts.get(&presence).is_none() {
            return if self.ignores_absent { Ok(()) } else { Err(UpdateError::FieldNotPresent(field.clone())) };
        }
        // The floor removes everything from before the request. The request's own earlier writes are dropped here,
        // because a floor that covers its dot would also remove its later writes.
        self.puts.remove_field(&path);
        self.floors.raise(FloorTarget::Subtree(path), &there);
        Ok(())
    }

    /// Removes the tombstones of the object. No later operation would (`riak-behaviour.md#plain-requests`).
    fn replace_tombstones(&mut self) {
        for (dot, _) in self.seen.siblings().filter(|(_, content)| content.deleted) {
            let Floor { target, context } = Floor::of_sibling(dot);
            self.floors.raise(target, &context);
        }
    }

    /// The cells at a key that were there before the request, and that it has not removed.
    fn live(&self, key: &CellKey) -> impl Iterator<Item = &Cell> {
        self.seen.at(key).iter().filter(|cell| !self.floors.cover(&cell.key, cell.dot))
    }

    #[inline(always)]
    fn mark(&mut self, path: Path, element: Element) {
        self.puts.insert(CellKey { path, element }, Payload::Mark);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::datatype::DataType;
    use crate::domain::datatype::value::{Value, fold};
    use crate::domain::dot::ActorId;

    #[test]
    fn a_counter_that_merging_took_out_of_range_takes_what_brings_it_no_further() {
        let share = |actor, time, incremented: u64| Cell {
            key: CellKey { path: Path::root(), element: Element::Counter },
            dot: Dot { actor: ActorId(actor), time: Time(time) },
            payload: Payload::Counter(CounterShare { incremented: incremented.into(), decremented: 0 }),
        };
        let largest = i64::MAX as u64;
        let seen = LiveCells::new(vec![share(1, 1, largest), share(2, 2, largest)]);
        assert_eq!(fold(DataType::Counter, &seen), Value::Counter(i64::MAX));
        let after = |amount| {
            let dot = Dot { actor: ActorId(1), time: Time(3) };
            let request = UpdateInput { dot, assigned: dot.time, context: None, hll_precision: 14 };
            resolve(Operation::Counter(amount), request, &seen, false)
        };
        assert_eq!(after(1), Err(UpdateError::CounterOverflow));
        assert!(after(0).is_ok() && after(-1).is_ok() && after(i64::MIN).is_ok());
    }
}
