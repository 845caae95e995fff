//! Reads and writes many keys at once, and repeats writes with idempotency keys until they succeed.

use std::time::UNIX_EPOCH;

use fastrand::Rng;
use serde_json::{Value as Json, json};

use crate::clients::http::{Http, JSON};
use crate::clients::riak_http::bucket_path;
use crate::clients::{Failure, Outcome, json};
use crate::model::{MIB, Value};
use crate::program::Place;
use crate::round::{OWN, Round, TICK};

const KEYS: usize = 5;
/// The keys of the first batch, which is large enough to run in parallel parts.
const FIRST_KEYS: usize = 128;
const BATCHES: u64 = 10;

pub fn read(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let ledger = round.any_ledger(random, |_| true).unwrap();
    let (mut http, mut window, bucket) = (Http::open(place)?, ledger.open(), format!("/v1{}", bucket_path(ledger)));
    let names: Vec<_> = (0..3).filter_map(|_| ledger.any_key(random)).map(|key| key.name()).collect();
    let page = http.get(&format!("{bucket}/keys?values=true"))?.json()?;
    let named =
        http.call("POST", &format!("{bucket}/get"), JSON, json!({ "keys": names }).to_string().as_bytes())?.json()?;
    for (keys, answer) in [(&page["keys"], &page), (&json!(names), &named)] {
        let objects = answer["objects"].as_array().unwrap();
        assert_eq!(objects.iter().map(|object| object["key"].clone()).collect::<Json>(), *keys);
        for object in objects {
            let id = ledger.id_of(object["key"].as_str().unwrap());
            match () {
                () if object["too_large"] == true => {
                    ledger.expect(&mut window, id, &"too large", |key| key.size_bytes() > MIB)
                }
                () if object["type"].is_null() => ledger.expect_value(&mut window, id, &Value::Absent),
                () => ledger.expect_value(&mut window, id, &json::value_of(&ledger.family.shape, object)),
            }
        }
    }
    assert_eq!(http.get(&format!("{bucket}/props"))?.json()?["props"]["n_val"], 3);
    Ok(())
}

/// Posts a batch, and fails if any of its writes does.
pub fn send(place: &Place, path: &str, headers: &str, body: &Json) -> Outcome<Json> {
    let answer = Http::open(place)?.call("POST", path, headers, body.to_string().as_bytes())?.json()?;
    let failed = answer["results"].as_array().into_iter().flatten().find(|result| result["status"] != 204);
    failed.map(|result| Failure::new(result.to_string())).map_or(Ok(answer), Err)
}

pub fn retry(round: &Round, _: &Place, random: &mut Rng) -> Outcome {
    while !round.is_over() && send_twice(round, random).is_none() {}
    Ok(())
}

/// All batches are sent a second time after a pause, in which the server may end or its disk may fill. Every other
/// idempotency key is short-lived. Returns `None` if the round has ended, or a long outage has left these keys too
/// little time.
fn send_twice(round: &Round, random: &mut Rng) -> Option<()> {
    let keys: Vec<_> = (0..FIRST_KEYS).map(|_| random.u64(..).to_string()).collect();
    let deadline_s = UNIX_EPOCH.elapsed().unwrap().as_secs() + 295;
    let writes: Vec<_> = keys.iter().map(|key| json!({ "key": key, "update": { "n_counter": 1 } })).collect();
    let until_done = |route: &str, headers: &str, body: Json| {
        let path = format!("/v1/types/maps/buckets/{OWN}retried/{route}");
        let ask = |place: &Place| send(place, &path, headers, &body);
        let has_time = || !round.is_over() && UNIX_EPOCH.elapsed().unwrap().as_secs() + 120 < deadline_s;
        std::iter::from_fn(|| has_time().then(|| round.attempt(ask))).flatten().next()
    };
    for number in (0..BATCHES).chain(0..BATCHES) {
        let key = if number % 2 == 0 { format!("until={deadline_s}:{number}") } else { number.to_string() };
        let mut writes = writes[..if number == 0 { FIRST_KEYS } else { KEYS }].to_vec();
        // The libraries give a repeated write its own idempotency key.
        writes
            .insert(1, json!({ "key": keys[0], "update": { "n_counter": 1 }, "idempotency_key": format!("{key}-1") }));
        until_done("write", &format!("{JSON}Idempotency-Key: {key}\r\n"), json!({ "writes": writes }))?;
        round.sleep(5 * TICK);
    }
    let answer = until_done("get", JSON, json!({ "keys": keys }))?;
    let counts = answer["objects"].as_array().unwrap().iter().map(|object| object["value"]["n_counter"].as_u64());
    let expected = |at| match at {
        0 => 2 * BATCHES,
        1..KEYS => BATCHES,
        _ => 1,
    };
    assert!(counts.eq((0..FIRST_KEYS).map(expected).map(Some)), "{answer}");
    Some(())
}
