//! The states of Riak's sets and maps, and Riak's merge of them. A state keeps no floors: what it has seen and no
//! longer has, it has removed.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use bytes::Bytes;

use super::error::{Budget, StateError};
use crate::domain::cell::{CounterShare, FieldKind, FieldName, RegisterValue};
use crate::domain::context::CausalContext;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::support::sorting::CollectTree;

/// The state of a set, a map or a field.
#[derive(Debug)]
pub(super) enum State {
    Counter(Counter),
    Register(RegisterValue),
    /// A flag is a set with one possible member.
    Flag(Set),
    Set(Set),
    Map(Map),
}

#[derive(Debug, Default)]
pub(super) struct Counter {
    pub(super) clock: CausalContext,
    /// Each actor's last event, and its totals.
    pub(super) shares: BTreeMap<ActorId, (Time, CounterShare)>,
}

#[derive(Debug, Default)]
pub(super) struct Set {
    pub(super) clock: CausalContext,
    /// The members with the dots of their adds.
    pub(super) members: BTreeMap<Bytes, CausalContext>,
    /// Removals whose contexts have seen more than the clock.
    pub(super) pending: Vec<(CausalContext, Bytes)>,
}

#[derive(Debug, Default)]
pub(super) struct Map {
    pub(super) clock: CausalContext,
    pub(super) fields: BTreeMap<FieldName, Field>,
    pub(super) pending: Vec<(CausalContext, FieldName)>,
}

#[derive(Debug)]
pub(super) struct Field {
    /// The states that concurrent updates have left, under their dots.
    pub(super) versions: BTreeMap<Dot, State>,
    /// An empty state. Its clock has what removals of the field have seen.
    pub(super) mark: State,
}

pub(super) fn dots(context: &CausalContext) -> impl Iterator<Item = Dot> {
    context.entries().iter().map(|&(actor, time)| Dot { actor, time })
}

impl State {
    /// An empty state that has seen everything in the clock.
    pub(super) fn empty(kind: FieldKind, clock: CausalContext) -> Self {
        match kind {
            FieldKind::Counter => Self::Counter(Counter { clock, ..Counter::default() }),
            FieldKind::Register => Self::Register(RegisterValue { assigned: Time(0), value: Some(Bytes::new()) }),
            FieldKind::Flag => Self::Flag(Set { clock, ..Set::default() }),
            FieldKind::Set => Self::Set(Set { clock, ..Set::default() }),
            FieldKind::Map => Self::Map(Map { clock, ..Map::default() }),
        }
    }

    /// Merges two states of one kind.
    pub(super) fn merge(self, other: Self, steps: &mut Budget) -> Result<Self, StateError> {
        Ok(match (self, other) {
            (Self::Counter(a), Self::Counter(b)) => Self::Counter(a.merge(b, steps)?),
            (Self::Register(a), Self::Register(b)) => Self::Register(a.max(b)),
            (Self::Flag(a), Self::Flag(b)) => Self::Flag(a.merge(b, steps)?),
            (Self::Set(a), Self::Set(b)) => Self::Set(a.merge(b, steps)?),
            (Self::Map(a), Self::Map(b)) => Self::Map(a.merge(b, steps)?),
            _ => return Err(StateError::Malformed("the states to merge have different data types")),
        })
    }
}

fn joined(a: &CausalContext, b: &CausalContext, steps: &mut Budget) -> Result<CausalContext, StateError> {
    steps.spend(1 + a.entries().len() + b.entries().len())?;
    Ok(dots(a).chain(dots(b)).collect())
}

/// The keys of two maps, each with the values that it has in them.
fn zipped<K: Ord + Clone, V>(
    mut a: BTreeMap<K, V>,
    mut b: BTreeMap<K, V>,
) -> impl Iterator<Item = (K, Option<V>, Option<V>)> {
    let keys: BTreeSet<K> = a.keys().chain(b.keys()).cloned().collect_tree();
    keys.into_iter().map(move |key| {
        let (of_a, of_b) = (a.remove(&key), b.remove(&key));
        (key, of_a, of_b)
    })
}

impl Counter {
    fn merge(self, other: Self, steps: &mut Budget) -> Result<Self, StateError> {
        steps.spend(self.shares.len() + other.shares.len())?;
        let shares = zipped(self.shares, other.shares).filter_map(|(actor, a, b)| {
            let is_new_to = |clock: &CausalContext, time| !clock.covers(Dot { actor, time });
            let share = match (a, b) {
                (Some(a), Some(b)) => Some(if b.0 > a.0 { b } else { a }),
                (a, b) => a.filter(|a| is_new_to(&other.clock, a.0)).or(b.filter(|b| is_new_to(&self.clock, b.0))),
            };
            Some((actor, share?))
        });
        Ok(Self { shares: shares.collect_tree(), clock: joined(&self.clock, &other.clock, steps)? })
    }
}

impl Set {
    fn merge(self, other: Self, steps: &mut Budget) -> Result<Self, StateError> {
        let mut merged = Self { clock: joined(&self.clock, &other.clock, steps)?, ..Self::default() };
        for (member, a, b) in zipped(self.members, other.members) {
            let (a, b) = (a.unwrap_or_default(), b.unwrap_or_default());
            steps.spend(1 + a.entries().len() + b.entries().len())?;
            let of_a = dots(&a).filter(|dot| b.time_of(dot.actor) == Some(dot.time) || !other.clock.covers(*dot));
            let kept: CausalContext = of_a.chain(dots(&b).filter(|dot| !self.clock.covers(*dot))).collect();
            if !kept.is_empty() {
                merged.members.insert(member, kept);
            }
        }
        for (context, member) in self.pending.into_iter().chain(other.pending) {
            let added = merged.members.remove(&member).unwrap_or_default();
            steps.spend(1 + context.entries().len() + added.entries().len())?;
            let left: CausalContext = dots(&added).filter(|dot| !context.covers(*dot)).collect();
            if !left.is_empty() {
                merged.members.insert(member.clone(), left);
            }
            if !merged.clock.covers_all(&context) {
                merged.pending.push((context, member));
            }
        }
        Ok(merged)
    }
}

impl Map {
    fn merge(self, other: Self, steps: &mut Budget) -> Result<Self, StateError> {
        let mut merged = Self { clock: joined(&self.clock, &other.clock, steps)?, ..Self::default() };
        for (name, a, b) in zipped(self.fields, other.fields) {
            // A map that lacks the field has removed all of it that it has seen.
            let removed = |clock: &CausalContext| Field {
                versions: BTreeMap::new(),
                mark: State::empty(name.kind, clock.clone()),
            };
            let (a, b) = (a.unwrap_or_else(|| removed(&self.clock)), b.unwrap_or_else(|| removed(&other.clock)));
            steps.spend(1 + a.versions.len() + b.versions.len())?;
            let versions = zipped(a.versions, b.versions).filter_map(|(dot, a, b)| {
                let of_a = a.filter(|_| b.is_some() || !other.clock.covers(dot));
                Some((dot, of_a.or(b.filter(|_| !self.clock.covers(dot)))?))
            });
            let versions: BTreeMap<_, _> = versions.collect_tree();
            if !versions.is_empty() {
                merged.fields.insert(name, Field { versions, mark: a.mark.merge(b.mark, steps)? });
            }
        }
        for (context, name) in self.pending.into_iter().chain(other.pending) {
            steps.spend(1 + context.entries().len())?;
            merged.remove(&name, &context, steps)?;
            if !merged.clock.covers_all(&context) {
                merged.pending.push((context, name));
            }
        }
        Ok(merged)
    }

    fn remove(&mut self, name: &FieldName, context: &CausalContext, steps: &mut Budget) -> Result<(), StateError> {
        let Some(Field { mut versions, mark }) = self.fields.remove(name) else { return Ok(()) };
        steps.spend(versions.len())?;
        versions.retain(|dot, _| !context.covers(*dot));
        if !versions.is_empty() {
            let seen_by_both = |dot: Dot| Some(Dot { time: dot.time.min(self.clock.time_of(dot.actor)?), ..dot });
            let removal = State::empty(name.kind, dots(context).filter_map(seen_by_both).collect());
            self.fields.insert(name.clone(), Field { versions, mark: removal.merge(mark, steps)? });
        }
        Ok(())
    }
}

impl Field {
    /// The state that a reader sees: all versions, without what the mark has seen.
    pub(super) fn settled(mut self, kind: FieldKind, steps: &mut Budget) -> Result<State, StateError> {
        let mut versions = mem::take(&mut self.versions).into_values();
        let merged = versions.try_fold(State::empty(kind, CausalContext::new()), |all, one| all.merge(one, steps))?;
        self.mark.merge(merged, steps)
    }
}
