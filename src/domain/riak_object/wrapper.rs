//! Finds the state of a data type in the bytes of a value, and merges those of siblings.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, Bytes};

use super::cells::{Cells, OWN};
use super::error::{Budget, StateError};
use super::hll::Ranks;
use super::parse::Parser;
use super::state::State;
use super::terms::{Terms, inflated, malformed};
use crate::domain::cell::{Cell, CounterShare, Element, FieldKind, Payload};
use crate::domain::datatype::DataType;

/// The first byte of a data type.
const WRAPPER: u8 = 69;
/// The second byte: a counter of Riak 1.4 follows, or the name of a module.
const OLD_COUNTER: u8 = 1;
const NAMED: u8 = 2;
/// The tag and version of each half of an old counter.
const HALF: [u8; 2] = [70, 1];
/// The memory that a member or an entry of a clock takes until its object is written or compared.
pub(crate) const MEMBER_BYTES: usize = 320;
/// The same on average in a map, where a field has several items and some trees.
const MAP_ITEM_BYTES: usize = 800;

/// The state of one or more siblings.
#[derive(Debug)]
enum Root {
    Counter(BTreeMap<Bytes, CounterShare>),
    GSet(BTreeSet<Bytes>),
    Hll(Ranks),
    Clocked(State),
}

/// Decodes the values of one object.
#[derive(Debug)]
pub(super) struct Decoder {
    data_type: DataType,
    /// The bytes that each state of the bucket begins with, up to the module's own.
    wrapper: Vec<u8>,
    /// The first of the module's own bytes.
    tag: u8,
    parser: Parser,
    merged: Option<Root>,
    bytes: Budget,
    items: Budget,
    steps: Budget,
}

impl Decoder {
    pub(super) fn new(data_type: DataType, is_default_type: bool, memory_bytes_max: usize) -> Self {
        let (module, tag) = match data_type {
            DataType::Counter => ("riak_dt_pncounter", 71),
            DataType::Set => ("riak_dt_orswot", 75),
            DataType::Map => ("riak_dt_map", 77),
            DataType::GSet => ("riak_dt_gset", 82),
            DataType::Hll => ("riak_kv_hll", 86),
        };
        let wrapper = match is_default_type {
            true => vec![WRAPPER, OLD_COUNTER],
            false => [&[WRAPPER, NAMED, 0, 0, 0, module.len() as u8], module.as_bytes()].concat(),
        };
        let item_bytes = if data_type == DataType::Map { MAP_ITEM_BYTES } else { MEMBER_BYTES };
        let (bytes, items, steps) =
            (Budget::inflated_bytes(), Budget::items(memory_bytes_max / item_bytes), Budget::steps());
        Self { data_type, wrapper, tag, parser: Parser::default(), merged: None, bytes, items, steps }
    }

    /// Takes in a value, and returns whether it is a state of the bucket's data type.
    pub(super) fn take(&mut self, value: &Bytes) -> Result<bool, StateError> {
        if !value.starts_with(&self.wrapper) {
            return Ok(false);
        }
        let root = self.parse(value.slice(self.wrapper.len()..))?;
        self.merged = Some(match (self.merged.take(), root) {
            (Some(Root::Counter(mut shares)), Root::Counter(others)) => {
                for (actor, other) in others {
                    let share = shares.entry(actor).or_default();
                    share.incremented = share.incremented.max(other.incremented);
                    share.decremented = share.decremented.max(other.decremented);
                }
                Root::Counter(shares)
            }
            (Some(Root::GSet(mut members)), Root::GSet(others)) => {
                members.extend(others);
                Root::GSet(members)
            }
            (Some(Root::Hll(a)), Root::Hll(b)) => Root::Hll(a.merge(b)),
            (Some(Root::Clocked(a)), Root::Clocked(b)) => Root::Clocked(a.merge(b, &mut self.steps)?),
            (_, first) => first,
        });
        Ok(true)
    }

    fn parse(&mut self, mut own: Bytes) -> Result<Root, StateError> {
        let version = match own.try_get_u16().map(u16::to_be_bytes) {
            Ok([tag, version @ (1 | 2)]) if tag == self.tag => version,
            _ => return malformed("the value has an unknown tag or version"),
        };
        if self.data_type == DataType::Counter && version == 1 {
            return self.old_counter(own);
        }
        let term = inflated(own, &mut self.bytes)?;
        Terms::whole(&term, &mut self.items, |terms| match self.data_type {
            DataType::Counter => {
                let mut shares = BTreeMap::new();
                terms.list(|terms| {
                    terms.tuple(3)?;
                    let actor = terms.binary()?;
                    shares.insert(actor, CounterShare { incremented: terms.number()?, decremented: terms.number()? });
                    Ok(())
                })?;
                Ok(Root::Counter(shares))
            }
            DataType::GSet => {
                let mut members = BTreeSet::new();
                terms.list(|terms| terms.binary().map(|member| _ = members.insert(member)))?;
                Ok(Root::GSet(members))
            }
            DataType::Hll => Ranks::parse(terms).map(Root::Hll),
            DataType::Set => self.parser.state(terms, FieldKind::Set, 0).map(Root::Clocked),
            DataType::Map => self.parser.state(terms, FieldKind::Map, 0).map(Root::Clocked),
        })
    }

    /// The increments and then the decrements, each behind their length.
    fn old_counter(&mut self, mut own: Bytes) -> Result<Root, StateError> {
        let mut shares = BTreeMap::<Bytes, CounterShare>::new();
        for is_decrement in [false, true] {
            let length = own.try_get_u32().ok().map(|length| length as usize).filter(|length| *length <= own.len());
            let Some(half) = length.map(|length| own.split_to(length)).filter(|half| half.starts_with(&HALF)) else {
                return malformed("the counter's increments or decrements are missing");
            };
            let term = inflated(half.slice(HALF.len()..), &mut self.bytes)?;
            Terms::whole(&term, &mut self.items, |terms| {
                terms.entries(Terms::binary, |terms, actor| {
                    let share = shares.entry(actor).or_default();
                    *if is_decrement { &mut share.decremented } else { &mut share.incremented } = terms.number()?;
                    Ok(())
                })
            })?;
        }
        if own.is_empty() { Ok(Root::Counter(shares)) } else { malformed("unexpected bytes after the counter") }
    }

    /// The cells of all states, and the names of their actors. There are no cells if there was no state.
    pub(super) fn finish(mut self) -> Result<(Vec<Cell>, Vec<Bytes>), StateError> {
        let Some(merged) = self.merged else { return Ok(Default::default()) };
        let mut cells = Cells::new();
        match merged {
            // No context names an actor of these three, and a later import replaces them whole.
            Root::Counter(shares) => {
                let sum = shares.into_values().fold(CounterShare::default(), CounterShare::and);
                cells.put(Element::Counter, OWN, Payload::Counter(sum));
            }
            Root::GSet(members) => {
                members.into_iter().for_each(|it| cells.put(Element::Member(it), OWN, Payload::Mark))
            }
            Root::Hll(ranks) => cells.put(Element::Hll, OWN, Payload::Hll(ranks.registers())),
            Root::Clocked(state) => cells.add_root(state, &mut self.steps)?,
        }
        Ok((cells.cells, self.parser.into_actors()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::NO_MEMORY;
    use super::*;

    #[test]
    fn a_state_is_refused_if_its_members_do_not_fit_into_memory() {
        // A list of the binaries `a` and `b`.
        let term = b"\x83l\0\0\0\x02m\0\0\0\x01am\0\0\0\x01bj";
        let take = |memory_bytes_max| {
            let mut decoder = Decoder::new(DataType::GSet, false, memory_bytes_max);
            decoder.take(&[&decoder.wrapper[..], &[decoder.tag, 1], term].concat().into())
        };
        assert_eq!(take(2 * MEMBER_BYTES), Ok(true));
        assert_eq!(take(2 * MEMBER_BYTES - 1), Err(StateError::TooLarge(NO_MEMORY)));
    }
}
