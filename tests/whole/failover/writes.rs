//! The kinds of writes in the load. To add one, add an entry to [`KINDS`].
//!
//! A failover may lose writes, and two servers may briefly accept them, so the sequential [`crate::model`] does not
//! apply. Instead, each write has a unique number, is sent once, and leaves a trace from which its number can be read.

use std::collections::BTreeSet;

use bytes::Bytes;
use ombak::internals::message::generated::{DtValue, MapEntry};
use ombak::internals::message::{Reply, Request};
use serde_json::json;

use crate::clients::Outcome;
use crate::clients::pbc::{Pbc, value_of};
use crate::jobs::sales;
use crate::model::Value;
use crate::program::Place;
use crate::requests::{counter, fetch, get, in_counter, in_map, in_set, map, put, set, update};
use crate::support::text;

struct Kind {
    writes_per_key: u64,
    /// Sends the write with the given index, which is below `writes_per_key`, to a key.
    write: fn(&Place, &str, u64) -> Outcome,
    /// Returns the indexes of the writes that a key contains. Panics if one was applied twice or partially.
    read: fn(&mut Pbc, &str) -> Outcome<Vec<u64>>,
}

/// Each increment sets one base-4 digit of a counter, so a repeated increment is visible.
const COUNTER_DIGITS: u64 = 30;

const MAPS: &str = "/v1/types/maps/buckets/b/keys";

const KINDS: &[Kind] = &[
    Kind {
        writes_per_key: 200,
        write: |place, key, index| {
            let inner = in_map("inner", &[], &[in_set("members", &[&index.to_string()], &[])]);
            send(place, &update("maps", key, map(&[], &[in_counter("visits", 1), in_map("outer", &[], &[inner])])))
        },
        read: |client, key| {
            let fields = fetched(client, "maps", key)?.map_value;
            let inner = field(&field(&fields, "outer").map_value, "inner");
            let indexes = parsed(&field(&inner.map_value, "members").set_value);
            assert_eq!(field(&fields, "visits").counter_value(), indexes.len() as i64, "map {key} has {indexes:?}");
            Ok(indexes)
        },
    },
    Kind {
        writes_per_key: COUNTER_DIGITS,
        write: |place, key, index| send(place, &update("counters", key, counter(1 << (2 * index)))),
        read: |client, key| {
            let value = fetched(client, "counters", key)?.counter_value();
            let indexes: Vec<_> = (0..COUNTER_DIGITS).filter(|index| (value >> (2 * index)) & 1 == 1).collect();
            let expected: i64 = indexes.iter().map(|index| 1_i64 << (2 * index)).sum();
            assert_eq!(value, expected, "an increment of counter {key} was repeated");
            Ok(indexes)
        },
    },
    Kind {
        writes_per_key: 200,
        write: |place, key, index| send(place, &update("sets", key, set(&[&index.to_string()], &[]))),
        read: |client, key| Ok(parsed(&fetched(client, "sets", key)?.set_value)),
    },
    Kind {
        writes_per_key: 1,
        write: |place, key, _| send(place, &put("default", "objects", key, key)),
        read: |client, key| {
            let reply = client.call(&get("default", "objects", key))?;
            let Reply::Get(reply) = reply else { panic!("{reply:?}") };
            match value_of(reply) {
                Value::Absent => Ok(vec![]),
                Value::Bytes(value) if value == key => Ok(vec![0]),
                value => panic!("object {key} is {value:?}"),
            }
        },
    },
    Kind {
        writes_per_key: 200,
        write: |place, key, index| {
            let path = format!("{MAPS}/conditional-{key}");
            let body = json!({
                "require": [{ "field": "orders_set", "lacks": index }],
                "update": { "orders_set": { "add": index }, "sold_counter": 1 },
            });
            assert!(sales::write(place, "POST", &path, &body)?, "{path} already has order {index}");
            // The condition must make this duplicate harmless, whatever has happened to the server.
            let _ = sales::write(place, "POST", &path, &body);
            Ok(())
        },
        read: |client, key| {
            let fields = fetched(client, "maps", &format!("conditional-{key}"))?.map_value;
            let indexes = parsed(&field(&fields, "orders").set_value);
            assert_eq!(field(&fields, "sold").counter_value(), indexes.len() as i64, "map {key} has {indexes:?}");
            Ok(indexes)
        },
    },
    Kind {
        // A merge skips a list that both primaries have changed.
        writes_per_key: 1,
        write: |place, key, _| {
            for item in [0, 1] {
                let changes = json!({ "list": { "$append": [item] }, "halves": { "$increment": 0.5 } });
                let body = json!({ "require": [{ "field": "list", "lacks": item }], "update": changes });
                sales::write(place, "POST", &format!("{MAPS}/document-{key}?document=true"), &body)?;
            }
            Ok(())
        },
        read: |client, key| {
            let fields = fetched(client, "maps", &format!("document-{key}"))?.map_value;
            match ["list", "halves"]
                .map(|name| field(&fields, name).register_value().to_vec())
                .each_ref()
                .map(Vec::as_slice)
            {
                [b"", b""] | [b"[0]", b"0.5"] => Ok(vec![]),
                [b"[0,1]", b"1" | b"1.0"] => Ok(vec![0]),
                _ => panic!("document {key} has a part of an update: {fields:?}"),
            }
        },
    },
    Kind {
        writes_per_key: 1,
        write: |place, key, _| {
            for value in [json!({ "n_counter": 1, "draft_flag": true }), json!({ "n_counter": 2 })] {
                assert!(sales::write(place, "PUT", &format!("{MAPS}/replaced-{key}"), &json!({ "value": value }))?);
            }
            Ok(())
        },
        read: |client, key| {
            let fields = fetched(client, "maps", &format!("replaced-{key}"))?.map_value;
            match (field(&fields, "n").counter_value(), fields.len()) {
                (0, 0) | (1, 2) => Ok(vec![]),
                (2, 1) => Ok(vec![0]),
                _ => panic!("map {key} was partly replaced: {fields:?}"),
            }
        },
    },
    Kind {
        writes_per_key: COUNTER_DIGITS,
        write: |place, key, index| {
            let amount = 1_i64 << (2 * index);
            let writes = [("debits", -amount), ("credits", amount)]
                .map(|(side, amount)| json!({ "key": format!("{side}-{key}"), "increment": amount }));
            let body = json!({ "atomic": true, "writes": writes });
            sales::write(place, "POST", "/v1/types/counters/buckets/b/write", &body).map(drop)
        },
        read: |client, key| {
            let mut read = |side| fetched(client, "counters", &format!("{side}-{key}")).map(|it| it.counter_value());
            // A standby may apply a transaction between two reads.
            let [before, debits, credits] = [read("credits")?, read("debits")?, read("credits")?];
            assert!((before..=credits).contains(&-debits), "transaction {key} is applied in part");
            let indexes: Vec<_> = (0..COUNTER_DIGITS).filter(|index| (credits >> (2 * index)) & 1 == 1).collect();
            assert_eq!(credits, indexes.iter().map(|index| 1_i64 << (2 * index)).sum::<i64>(), "{key} was repeated");
            Ok(indexes)
        },
    },
];

pub fn write(place: &Place, number: u64) -> Outcome {
    let (kind, rank) = (&KINDS[(number % KINDS.len() as u64) as usize], number / KINDS.len() as u64);
    (kind.write)(place, &(rank / kind.writes_per_key).to_string(), rank % kind.writes_per_key)
}

/// Returns the numbers of the writes that a server contains, given how many were sent.
pub fn read_all(place: &Place, sent: u64) -> Outcome<BTreeSet<u64>> {
    let mut numbers = BTreeSet::new();
    for (offset, kind) in (0..KINDS.len() as u64).zip(KINDS) {
        for key in 0..=sent / KINDS.len() as u64 / kind.writes_per_key {
            // A replaced primary closes long-lived connections, so each key has its own.
            let indexes = (kind.read)(&mut Pbc::open(place)?, &key.to_string())?;
            numbers
                .extend(indexes.iter().map(|index| (key * kind.writes_per_key + index) * KINDS.len() as u64 + offset));
        }
    }
    Ok(numbers)
}

fn send(place: &Place, request: &Request) -> Outcome {
    Pbc::open(place)?.call(request).map(drop)
}

fn fetched(client: &mut Pbc, bucket_type: &str, key: &str) -> Outcome<DtValue> {
    match client.call(&fetch(bucket_type, key))? {
        Reply::DtFetch(reply) => Ok(reply.value.unwrap_or_default()),
        reply => panic!("{reply:?}"),
    }
}

fn field(fields: &[MapEntry], name: &str) -> MapEntry {
    fields.iter().find(|entry| entry.field.name() == name.as_bytes()).cloned().unwrap_or_default()
}

fn parsed(members: &[Bytes]) -> Vec<u64> {
    members.iter().map(|member| text(member).parse().unwrap()).collect()
}
