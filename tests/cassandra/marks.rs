//! The requests that leave and read the marks of [`crate::history`].

use bytes::Bytes;
use ombak::internals::message::generated::{RpbIndexReq, RpbPair};
use ombak::internals::message::{Reply, Request};

use crate::history::{DIGITS, Kind, Mark, Place};
use crate::requests::*;
use crate::support::text;

/// The bucket type of the puts. It must keep siblings.
pub const SIBLINGS: &str = "siblings";
/// A query of the index covers the puts of so many keys.
const KEYS_OF_A_QUERY: u64 = 16;

/// The kinds of objects. A write of a map has two kinds of marks, and so has a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Set,
    Counter,
    Map,
    Plain,
}

impl Shape {
    pub const ALL: [Shape; 4] = [Shape::Set, Shape::Counter, Shape::Map, Shape::Plain];

    /// How many objects are written at a time, and how many writes each gets.
    pub fn objects_and_writes(self) -> (u64, u64) {
        match self {
            Shape::Set => (24, 200),
            Shape::Counter => (8, DIGITS),
            Shape::Map => (2, 4 * DIGITS),
            Shape::Plain => (1, 4),
        }
    }
}

/// The objects of one history. Their keys begin with this text.
pub struct Objects(pub String);

impl Objects {
    fn key(&self, object: u64) -> String {
        format!("{}-{object}", self.0)
    }

    /// The write number `item` of an object.
    pub fn write(&self, shape: Shape, object: u64, item: u64) -> (Request, Vec<Mark>) {
        let (key, name, digit) = (self.key(object), item.to_string(), 1 << (item % DIGITS * 2));
        let mark = |kind| ((kind, object), item);
        match shape {
            Shape::Set => (update("sets", &key, set(&[&name], &[])), vec![mark(Kind::Set)]),
            Shape::Counter => (update("counters", &key, counter(digit)), vec![mark(Kind::Counter)]),
            Shape::Map => {
                let fields = [in_set("items", &[&name], &[]), in_counter(&(item / DIGITS).to_string(), digit)];
                (update("maps", &key, map(&[], &fields)), vec![mark(Kind::SetInMap), mark(Kind::CountersInMap)])
            }
            Shape::Plain => {
                let term = object * shape.objects_and_writes().1 + item;
                let Request::Put(mut put) = put(SIBLINGS, &self.0, &key, &name) else { unreachable!() };
                let entry = RpbPair { key: Some("n_int".into()), value: Some(term.to_string().into()) };
                put.content.as_mut().unwrap().indexes.push(entry);
                (Request::Put(put), vec![mark(Kind::Siblings), ((Kind::Index, object / KEYS_OF_A_QUERY), term)])
            }
        }
    }

    pub fn remove(&self, ((_, object), item): Mark, context: &[u8]) -> Request {
        update_with("sets", &self.key(object), set(&[], &[&item.to_string()]), context)
    }

    pub fn read(&self, (kind, number): Place) -> Request {
        let key = self.key(number);
        match kind {
            Kind::Set => fetch("sets", &key),
            Kind::Counter => fetch("counters", &key),
            Kind::SetInMap | Kind::CountersInMap => fetch("maps", &key),
            Kind::Siblings => get(SIBLINGS, &self.0, &key),
            Kind::Index => {
                let terms = KEYS_OF_A_QUERY * Shape::Plain.objects_and_writes().1;
                Request::Index(Box::new(RpbIndexReq {
                    r#type: Some(SIBLINGS.into()),
                    bucket: Some(self.0.clone().into()),
                    index: Some("n_int".into()),
                    qtype: Some(1),
                    range_min: Some((number * terms).to_string().into()),
                    range_max: Some((number * terms + terms - 1).to_string().into()),
                    return_terms: Some(true),
                    ..RpbIndexReq::default()
                }))
            }
        }
    }
}

/// The marks in the reply to [`Objects::read`].
pub fn found(place: Place, reply: &Reply) -> Vec<(Place, Vec<u64>)> {
    let number = |bytes: &Bytes| text(bytes).parse::<u64>().unwrap();
    let items = match reply {
        Reply::Get(reply) => reply.content.iter().map(|content| number(&content.value)).collect(),
        Reply::Index(reply) => reply.results.iter().map(|pair| number(pair.key.as_ref().unwrap())).collect(),
        Reply::DtFetch(reply) => {
            let value = reply.value.clone().unwrap_or_default();
            match place.0 {
                Kind::Set => value.set_value.iter().map(number).collect(),
                Kind::Counter => digits(value.counter_value.unwrap_or(0), 0).collect(),
                _ => {
                    let (mut members, mut counted) = (Vec::new(), Vec::new());
                    for entry in value.map_value {
                        members.extend(entry.set_value.iter().map(number));
                        if let Some(sum) = entry.counter_value {
                            counted.extend(digits(sum, number(&entry.field.name.unwrap()) * DIGITS));
                        }
                    }
                    return vec![((Kind::SetInMap, place.1), members), ((Kind::CountersInMap, place.1), counted)];
                }
            }
        }
        reply => panic!("{reply:?} answers a read of {place:?}"),
    };
    vec![(place, items)]
}

/// The increments in a counter, each as often as it has counted.
fn digits(sum: i64, first: u64) -> impl Iterator<Item = u64> {
    (0..=DIGITS).flat_map(move |at| std::iter::repeat_n(first + at, (sum >> (at * 2) & 3) as usize))
}
