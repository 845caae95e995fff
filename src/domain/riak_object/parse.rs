//! Reads the states of sets and maps from their terms.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

use super::error::StateError;
use super::state::{Counter, Field, Map, Set, State};
use super::terms::{Terms, malformed};
use crate::domain::cell::{CounterShare, FieldKind, FieldName, RegisterValue};
use crate::domain::context::CausalContext;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::support::erlang::external::Token;
use crate::support::sorting::CollectTree;

/// The number of Riak's actors in one object. One more number is kept free.
pub(crate) const ACTORS_MAX: usize = 4094;
/// No configuration allows maps to be nested more deeply.
const DEPTH_MAX: usize = 48;

/// Reads the states of one object. It numbers their actors, from 1.
#[derive(Debug, Default)]
pub(super) struct Parser {
    actors: RefCell<HashMap<Bytes, ActorId>>,
}

impl Parser {
    /// The names of the actors, in the order of their numbers.
    pub(super) fn into_actors(self) -> Vec<Bytes> {
        let by_number: BTreeMap<_, _> =
            self.actors.into_inner().into_iter().map(|(name, id)| (id, name)).collect_tree();
        by_number.into_values().collect()
    }

    pub(super) fn state(&self, terms: &mut Terms, kind: FieldKind, depth: usize) -> Result<State, StateError> {
        Ok(match kind {
            FieldKind::Counter => State::Counter(self.counter(terms)?),
            FieldKind::Register => State::Register(register(terms)?),
            FieldKind::Flag => State::Flag(self.flag(terms)?),
            FieldKind::Set => State::Set(self.set(terms)?),
            FieldKind::Map if depth < DEPTH_MAX => State::Map(self.map(terms, depth + 1)?),
            FieldKind::Map => return Err(StateError::TooLarge("maps are nested more than 48 levels deep")),
        })
    }

    fn actor(&self, terms: &mut Terms) -> Result<ActorId, StateError> {
        let (name, mut actors) = (terms.binary()?, self.actors.borrow_mut());
        let next = ActorId(actors.len() as u64 + 1);
        let id = *actors.entry(name).or_insert(next);
        if actors.len() > ACTORS_MAX {
            Err(StateError::TooLarge("the value has more than 4094 actors"))
        } else {
            Ok(id)
        }
    }

    fn dot(&self, terms: &mut Terms) -> Result<Dot, StateError> {
        terms.tuple(2)?;
        Ok(Dot { actor: self.actor(terms)?, time: Time(terms.number()?) })
    }

    fn clock(&self, terms: &mut Terms) -> Result<CausalContext, StateError> {
        let mut dots = Vec::new();
        terms.list(|terms| self.dot(terms).map(|dot| dots.push(dot)))?;
        Ok(dots.into_iter().filter(|dot| dot.time > Time(0)).collect())
    }

    fn pending<T>(
        &self,
        terms: &mut Terms,
        target: impl Fn(&mut Terms) -> Result<T, StateError>,
    ) -> Result<Vec<(CausalContext, T)>, StateError> {
        let mut pending = Vec::new();
        terms.entries(
            |terms| self.clock(terms),
            |terms, context| terms.list(|terms| target(terms).map(|target| pending.push((context.clone(), target)))),
        )?;
        Ok(pending)
    }

    fn counter(&self, terms: &mut Terms) -> Result<Counter, StateError> {
        terms.tuple(2)?;
        let mut counter = Counter { clock: self.clock(terms)?, shares: BTreeMap::new() };
        terms.entries(
            |terms| self.actor(terms),
            |terms, actor| {
                terms.tuple(3)?;
                let event = Time(terms.number()?);
                let share = CounterShare { incremented: terms.number()?, decremented: terms.number()? };
                counter.shares.insert(actor, (event, share));
                Ok(())
            },
        )?;
        Ok(counter)
    }

    fn flag(&self, terms: &mut Terms) -> Result<Set, StateError> {
        terms.tuple(3)?;
        let mut flag = Set { clock: self.clock(terms)?, ..Set::default() };
        flag.members.insert(Bytes::new(), self.clock(terms)?);
        terms.list(|terms| self.clock(terms).map(|context| flag.pending.push((context, Bytes::new()))))?;
        Ok(flag)
    }

    fn set(&self, terms: &mut Terms) -> Result<Set, StateError> {
        terms.tuple(3)?;
        let (clock, mut members) = (self.clock(terms)?, BTreeMap::new());
        terms
            .entries(Terms::binary, |terms, member| self.clock(terms).map(|dots| drop(members.insert(member, dots))))?;
        Ok(Set { clock, members, pending: self.pending(terms, |terms| terms.binary())? })
    }

    fn map(&self, terms: &mut Terms, depth: usize) -> Result<Map, StateError> {
        terms.tuple(3)?;
        let (clock, mut fields) = (self.clock(terms)?, BTreeMap::new());
        terms.entries(field_name, |terms, name| {
            terms.tuple(2)?;
            let mut versions = BTreeMap::new();
            terms.entries(
                |terms| self.dot(terms),
                |terms, dot| self.state(terms, name.kind, depth).map(|state| drop(versions.insert(dot, state))),
            )?;
            let mark = self.state(terms, name.kind, depth)?;
            fields.insert(name, Field { versions, mark });
            Ok(())
        })?;
        Ok(Map { clock, fields, pending: self.pending(terms, field_name)? })
    }
}

fn field_name(terms: &mut Terms) -> Result<FieldName, StateError> {
    terms.tuple(2)?;
    let name = terms.binary()?;
    let kind = match &terms.atom()?[..] {
        b"riak_dt_emcntr" => FieldKind::Counter,
        b"riak_dt_lwwreg" => FieldKind::Register,
        b"riak_dt_map" => FieldKind::Map,
        b"riak_dt_od_flag" => FieldKind::Flag,
        b"riak_dt_orswot" => FieldKind::Set,
        _ => return malformed("a field has an unknown type"),
    };
    Ok(FieldName { name, kind })
}

fn register(terms: &mut Terms) -> Result<RegisterValue, StateError> {
    terms.tuple(2)?;
    let value = match terms.token()? {
        Token::Binary(value) => Some(value),
        Token::Atom(word) if word == "undefined" => None,
        _ => return malformed("a register value is not a binary"),
    };
    Ok(RegisterValue { value, assigned: Time(terms.number()?) })
}
