//! Turns the states of data types into cells, and so too a bare value.

use std::collections::BTreeMap;

use super::error::{Budget, StateError};
use super::state::{Field, State, dots};
use crate::domain::cell::{Cell, CellKey, CounterShare, Element, FieldKind, Path, Payload, RegisterValue};
use crate::domain::datatype::value::{Full, Part, ValueSink};
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::tag::Tag;

/// The dot of cells for which Riak has none. It gets its time when the object is stored.
pub(super) const OWN: Dot = Dot { actor: ActorId(0), time: Time(1) };

/// The cells so far.
#[derive(Debug)]
pub(super) struct Cells {
    pub(super) cells: Vec<Cell>,
    /// The field whose value is being taken.
    path: Path,
}

impl Cells {
    pub(super) fn new() -> Self {
        let mut cells = Self { cells: Vec::new(), path: Path::root() };
        cells.put(Element::Presence, OWN, Payload::Mark);
        cells
    }

    pub(super) fn put(&mut self, element: Element, dot: Dot, payload: Payload) {
        self.cells.push(Cell { key: CellKey { path: self.path.clone(), element }, dot, payload });
    }

    /// Riak's registers are strings.
    fn put_register(&mut self, dot: Dot, register: RegisterValue) {
        let tag = register.value.as_deref().and_then(Tag::of_string);
        self.put(Element::Register, dot, Payload::Register(register));
        tag.into_iter().for_each(|tag| self.put(tag.element(), dot, Payload::Mark));
    }

    /// Adds a set or a map. Its pending removals are left out: they wait for writes that a read of all replicas lacks.
    pub(super) fn add_root(&mut self, state: State, steps: &mut Budget) -> Result<(), StateError> {
        let clock = match &state {
            State::Set(set) => set.clock.clone(),
            State::Map(map) => map.clock.clone(),
            _ => Default::default(),
        };
        dots(&clock).for_each(|dot| self.put(Element::Presence, dot, Payload::Mark));
        self.add(state, steps)
    }

    fn add(&mut self, state: State, steps: &mut Budget) -> Result<(), StateError> {
        match state {
            State::Counter(counter) => counter.shares.into_iter().for_each(|(actor, (time, share))| {
                self.put(Element::Counter, Dot { actor, time }, Payload::Counter(share));
            }),
            State::Flag(flag) => {
                flag.members.values().flat_map(dots).for_each(|dot| self.put(Element::Flag, dot, Payload::Mark));
            }
            State::Set(set) => set.members.iter().for_each(|(member, added)| {
                dots(added).for_each(|dot| self.put(Element::Member(member.clone()), dot, Payload::Mark));
            }),
            State::Register(_) => {}
            State::Map(map) => {
                let around = self.path.clone();
                for (name, field) in map.fields {
                    let kind = name.kind;
                    self.path = around.child(name);
                    self.add_field(field, kind, steps)?;
                }
                self.path = around;
            }
        }
        Ok(())
    }

    fn add_field(&mut self, field: Field, kind: FieldKind, steps: &mut Budget) -> Result<(), StateError> {
        // A removal that covers only the newest version of a register brings back an older one.
        let mut registers = BTreeMap::<ActorId, (Dot, RegisterValue)>::new();
        for (&dot, version) in &field.versions {
            self.put(Element::Presence, dot, Payload::Mark);
            if let State::Register(register) = version
                && register.assigned > Time(0)
            {
                let earlier = registers.remove(&dot.actor).map(|(_, earlier)| earlier);
                registers.insert(dot.actor, (dot, earlier.into_iter().fold(register.clone(), Ord::max)));
            }
        }
        registers.into_values().for_each(|(dot, value)| self.put_register(dot, value));
        // Each field around it gets a presence for each of its actors.
        let (settled, before) = (field.settled(kind, steps)?, self.cells.len());
        self.add(settled, steps)?;
        if kind != FieldKind::Map {
            steps.spend((1 + self.cells.len() - before) * self.path.fields().len())?;
        }
        Ok(())
    }
}

impl ValueSink for Cells {
    fn take(&mut self, part: Part<'_>) -> Result<(), Full> {
        match part {
            Part::Counter(sum) => self.put(Element::Counter, OWN, Payload::Counter(CounterShare::default().plus(sum))),
            Part::Member(member) => self.put(Element::Member(member.clone()), OWN, Payload::Mark),
            Part::Register(value) => {
                self.put_register(OWN, RegisterValue { assigned: OWN.time, value: value.cloned() });
            }
            Part::Flag(true) => self.put(Element::Flag, OWN, Payload::Mark),
            Part::Flag(false) => {}
            // An estimate does not tell the registers.
            Part::Hll(_) => return Err(Full),
            Part::FieldStart(field) => {
                self.path = self.path.child(field.clone());
                self.put(Element::Presence, OWN, Payload::Mark);
            }
            Part::FieldEnd => {
                self.path = self.path.fields().split_last().map_or(Vec::new(), |(_, around)| around.to_vec()).into();
            }
        }
        Ok(())
    }
}
