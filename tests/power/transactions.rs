//! A load of transactions, at the same time as the other load. Each increments the same few counters.

use serde_json::{Value as Json, json};

use crate::load::Progress;
use crate::run::Told;
use crate::support::Server;
use crate::v1::Client;

const BUCKET: &str = "/v1/types/counters/buckets/transactions";
const KEYS: [&str; 3] = ["a", "b", "c"];

pub fn work(server: &Server, told: &Told<'_>, count: usize) {
    let mut client = Client::of(server);
    let body = json!({ "atomic": true, "writes": KEYS.map(|key| json!({ "key": key, "increment": 1 })) }).to_string();
    for _ in 0..count {
        told.note("transacts");
        assert_eq!(client.text("POST", &format!("{BUCKET}/write"), &body).0, 200);
        told.note("transacted");
    }
}

/// Checks that all counters have the same allowed value, and returns that value.
pub fn check(server: &Server, Progress { acknowledged, sent }: Progress) -> u64 {
    let body = Client::of(server).text("POST", &format!("{BUCKET}/get"), &json!({ "keys": KEYS }).to_string()).1;
    let objects = serde_json::from_str::<Json>(&body).unwrap()["objects"].take();
    let values = [0, 1, 2].map(|at| objects[at]["value"].as_u64().unwrap_or_default());
    assert_eq!(values, [values[0]; 3], "a transaction is applied in part");
    assert!((acknowledged..=sent).contains(&values[0]), "{values:?}: {acknowledged} of {sent} were acknowledged");
    values[0]
}
