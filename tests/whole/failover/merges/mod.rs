//! Unplanned failovers whose stranded writes are merged, and compared with the reference model of the data types.

mod history;
#[path = "../../../../src/tests/model/reference.rs"]
mod reference;

use std::collections::BTreeSet;

use bytes::Bytes;
use fastrand::Rng;
use ombak::internals::domain::cell::FieldKind;
use ombak::internals::domain::datatype::{
    DataType, FieldOperation, FieldUpdate, FieldValue, MapOperation, Operation, SetOperation, Value,
};
use ombak::internals::domain::dot::{ActorId, Dot, Time};
use ombak::internals::message::Reply;
use ombak::internals::message::generated::{DtOp, MapField, MapUpdate};
use serde_json::{Value as Json, json};

use self::history::{Attempt, Reading};
use self::reference::Reference;
use super::cluster::{Cluster, Failover};
use super::invariants;
use super::link::Fault;
use crate::clients::http::{Http, JSON};
use crate::clients::pbc::Pbc;
use crate::conductor::End;
use crate::program::Place;
use crate::requests::{fetch, in_counter, in_flag, in_map, in_set, map, set, update, update_with};
use crate::support::{PATIENCE, text};

const UPDATES_PER_SIDE: usize = 12;
/// The model is slow for long histories, so each object is used for only this many failovers.
const FAILOVERS_PER_OBJECT: u64 = 5;
const COUNTER: &str = "/v1/types/counters/buckets/b/keys/retried";

/// A set or a map, with every update that any server has accepted.
struct Object {
    data_type: DataType,
    key: String,
    reference: Reference,
    updates: BTreeSet<Dot>,
}

impl Object {
    fn bucket_type(&self) -> &'static str {
        if self.data_type == DataType::Set { "sets" } else { "maps" }
    }

    /// Sends random updates to a server that has the updates in `seen`.
    fn change(&mut self, place: &Place, actor: u64, mut seen: BTreeSet<Dot>, random: &mut Rng) {
        let (mut client, bucket_type) = (Pbc::open(place).unwrap(), self.bucket_type());
        let Reply::DtFetch(read) = client.call(&fetch(bucket_type, &self.key)).unwrap() else { panic!("no value") };
        let saw = seen.clone();
        for _ in 0..UPDATES_PER_SIDE {
            let (operation, message) = random_operation(self.data_type, random);
            let dot = Dot { actor: ActorId(actor), time: Time(self.updates.len() as u64 + 1) };
            let context = read.context.as_ref().filter(|_| !saw.is_empty() && random.bool());
            let reading = context.map(|_| Reading { saw: saw.clone() });
            let attempt = Attempt { operation, dot, assigned: dot.time, hll_precision: 14, reading };
            // Without a context, removing something that is absent is an error.
            if self.reference.update(&attempt, &seen).is_ok() {
                let request = match context {
                    Some(context) => update_with(bucket_type, &self.key, message, context),
                    None => update(bucket_type, &self.key, message),
                };
                client.call(&request).unwrap();
                seen.insert(dot);
                self.updates.insert(dot);
            }
        }
    }

    fn check(&self, place: &Place) {
        let expected = match self.reference.value(self.data_type, &self.updates) {
            Value::Set(members) => FieldValue::Set(members),
            Value::Map(fields) => FieldValue::Map(fields),
            value => panic!("{value:?}"),
        };
        let path = format!("/v1/types/{}/buckets/b/keys/{}", self.bucket_type(), self.key);
        assert_eq!(read(place, &path), as_json(&expected), "{path}");
    }
}

fn read(place: &Place, path: &str) -> Json {
    Http::open(place).unwrap().get(path).unwrap().json().unwrap()["value"].take()
}

fn as_json(value: &FieldValue) -> Json {
    let suffix = |kind: FieldKind| format!("{kind:?}").to_lowercase();
    match value {
        FieldValue::Counter(number) => json!(number),
        FieldValue::Flag(is_enabled) => json!(is_enabled),
        FieldValue::Register(value) => json!(value.as_deref().map(text)),
        FieldValue::Typed(value) => json!(text(&value.text)),
        FieldValue::Set(members) => members.iter().map(|member| text(member)).collect(),
        FieldValue::Map(fields) => fields
            .iter()
            .map(|(it, value)| (format!("{}_{}", text(&it.name), suffix(it.kind)), as_json(value)))
            .collect(),
    }
}

fn random_operation(data_type: DataType, random: &mut Rng) -> (Operation, DtOp) {
    if data_type == DataType::Set {
        let (operation, adds, removes) = random_set(random);
        return (Operation::Set(operation), set(&adds, &removes));
    }
    let (operation, removes, updates) = random_map(random);
    (Operation::Map(operation), map(&removes, &updates))
}

fn random_set(random: &mut Rng) -> (SetOperation, Vec<&'static str>, Vec<&'static str>) {
    let member = vec![random.choice(["a", "b", "c", "d", "e"]).unwrap()];
    let (adds, removes) = if random.bool() { (member, Vec::new()) } else { (Vec::new(), member) };
    let bytes = |members: &[&'static str]| members.iter().map(|member| Bytes::from(*member)).collect();
    (SetOperation { adds: bytes(&adds), removes: bytes(&removes) }, adds, removes)
}

/// Registers are left out, because the servers' clocks decide between concurrent assignments.
fn random_map(random: &mut Rng) -> (MapOperation, Vec<MapField>, Vec<MapUpdate>) {
    let (amount, is_enabled) = (random.i64(-9..100), random.bool());
    let (operation, message) = match random.u8(..4) {
        0 => (FieldOperation::Counter(amount), in_counter("f", amount)),
        1 => (FieldOperation::Flag(is_enabled), in_flag("f", is_enabled)),
        2 => {
            let (operation, adds, removes) = random_set(random);
            (FieldOperation::Set(operation), in_set("f", &adds, &removes))
        }
        _ => {
            let (operation, removes, updates) = random_map(random);
            (FieldOperation::Map(operation), in_map("f", &removes, &updates))
        }
    };
    let update = FieldUpdate { name: "f".into(), operation };
    match random.u8(..4) {
        0 => (
            MapOperation { removes: vec![update.field()], ..MapOperation::default() },
            Vec::from_iter(message.field),
            Vec::new(),
        ),
        _ => (MapOperation { updates: vec![update], ..MapOperation::default() }, Vec::new(), vec![message]),
    }
}

/// Adds `number` to a counter, with that number as the idempotency key.
fn increment(place: &Place, number: u64) {
    let headers = format!("{JSON}Idempotency-Key: {number}\r\n");
    Http::open(place).unwrap().call("POST", COUNTER, &headers, number.to_string().as_bytes()).unwrap().ok().unwrap();
}

/// Each former primary is rebuilt, so every failover brings a new actor.
pub fn fail_over_and_merge(cluster: &mut Cluster, failovers: u64, random: &mut Rng) {
    let mut objects = Vec::new();
    for round in 0..failovers {
        if round.is_multiple_of(FAILOVERS_PER_OBJECT) {
            let new = |data_type| Object {
                data_type,
                key: format!("model-{round}"),
                reference: Reference::default(),
                updates: BTreeSet::new(),
            };
            objects = vec![new(DataType::Set), new(DataType::Map)];
        }
        objects.iter_mut().for_each(|it| it.change(cluster.primary().place(), round, it.updates.clone(), random));
        let shared: Vec<_> = objects.iter().map(|object| object.updates.clone()).collect();
        cluster.wait_until_archived();
        cluster.primary().link.inject(Fault::Unreachable, 10 * PATIENCE);
        let numbers = 10 * round..10 * (round + 1);
        for is_new_primary in [false, true] {
            if is_new_primary {
                cluster.end(cluster.primary, End::Kill);
                cluster.fail_over(&cluster.others(), Failover::Unplanned);
            }
            let place = cluster.primary().place();
            for (object, seen) in objects.iter_mut().zip(&shared) {
                object.change(place, round + u64::from(is_new_primary), seen.clone(), random);
            }
            numbers.clone().filter(|_| !is_new_primary || random.bool()).for_each(|number| increment(place, number));
            assert!(cluster.accepts_write(cluster.primary));
        }
        invariants::check(cluster);
        numbers.clone().filter(|_| random.bool()).for_each(|number| increment(cluster.primary().place(), number));
        for node in &cluster.nodes {
            objects.iter().for_each(|object| object.check(node.place()));
            assert_eq!(read(node.place(), COUNTER), (0..numbers.end).sum::<u64>());
        }
    }
}
