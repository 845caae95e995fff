//! Moves money between accounts with transactions. The balances add up to zero, also in each copy of the server.

use fastrand::Rng;
use serde_json::{Value as Json, json};

use super::insist;
use crate::clients::Outcome;
use crate::clients::http::{Http, JSON};
use crate::program::Place;
use crate::round::{OWN, Round};
use crate::settings::SETTINGS;

const ACCOUNTS: [&str; 4] = ["a", "b", "c", "d"];

fn post(place: &Place, route: &str, headers: &str, body: &Json) -> Outcome<Json> {
    let path = format!("/v1/types/maps/buckets/{OWN}accounts/{route}");
    Http::open(place)?.call("POST", &path, headers, body.to_string().as_bytes())?.json()
}

/// Returns the number of transfers so far.
fn check(place: &Place) -> Outcome<i64> {
    let objects = post(place, "get", JSON, &json!({ "atomic": true, "keys": ACCOUNTS }))?["objects"].take();
    let sum = |field: &str| objects.as_array().unwrap().iter().filter_map(|it| it["value"][field].as_i64()).sum();
    let [balance, debits] = ["balance_counter", "debits_counter"].map(sum);
    assert_eq!(balance, 0, "a transaction is applied in part: {objects}");
    Ok(debits)
}

pub fn check_copy(copy: &Place) {
    if !SETTINGS.is_shared {
        check(copy).unwrap();
    }
}

pub fn transfer(round: &Round, _: &Place, random: &mut Rng) -> Outcome {
    let before = insist(round, check);
    for _ in 0..10 {
        let mut accounts = ACCOUNTS;
        random.shuffle(&mut accounts);
        let amount = random.i64(1..1000);
        let debit = json!({ "key": accounts[0], "update": { "balance_counter": -amount, "debits_counter": 1 } });
        let credit = json!({ "key": accounts[1], "update": { "balance_counter": amount } });
        let body = json!({ "atomic": true, "writes": [debit, credit] });
        let headers = format!("{JSON}Idempotency-Key: {}\r\n", random.u64(..));
        insist(round, |place| post(place, "write", &headers, &body));
    }
    assert_eq!(insist(round, check), before + 10, "the number of transfers differs");
    Ok(())
}
