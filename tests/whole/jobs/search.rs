//! Queries a search index whose folder is deleted now and then. After each quiet moment, it has the model of this job's
//! writes, and agrees with that of a writer. In the end, it has lost all that has expired.

use std::collections::BTreeMap;
use std::time::Instant;
use std::{fs, thread};

use fastrand::Rng;
use serde_json::{Value as Json, json};

use super::insist;
use crate::clients::http::{Http, JSON};
use crate::clients::{Outcome, PATIENCE, json};
use crate::ledger::TIMED;
use crate::model::{Shape, Value};
use crate::program::Place;
use crate::round::{OWN, Round, TICK};

const KEYS: u32 = 60;
const BUCKETS: u32 = 3;

fn call(round: &Round, method: &str, path: &str, body: Json) {
    insist(round, |place| Http::open(place)?.call(method, path, JSON, body.to_string().as_bytes())?.ok());
}

/// The values of a field by key.
fn query(place: &Place, query: &str, field: &str) -> Outcome<BTreeMap<String, Json>> {
    let answer =
        Http::open(place)?.get(&format!("/search/query/all?wt=json&rows=5000&fl=_yz_rk,{field}&q={query}"))?.json()?;
    let hits = answer["response"]["docs"].as_array().unwrap().iter();
    let hits: BTreeMap<_, _> =
        hits.map(|hit| (hit["_yz_rk"].as_str().unwrap().to_owned(), hit[field].clone())).collect();
    assert_eq!(answer["response"]["numFound"], hits.len(), "a key is there twice");
    Ok(hits)
}

/// Writes the map that [`check_words`] finds.
pub fn prepare(place: &Place) {
    let update = r#"{"update":{"name_register":"Green tea 抹茶ラテ"}}"#;
    place.run(&["update", &format!("maps/{OWN}words"), "k", update]).unwrap();
}

pub fn index_words(place: &Place) -> Outcome {
    let (mut http, props) = (Http::open(place)?, format!("/v1/types/maps/buckets/{OWN}words/props"));
    http.call("PUT", "/v1/search/words", JSON, b"")?.ok()?;
    http.call("PATCH", &props, JSON, br#"{"props":{"search_index":"words"}}"#)?.ok().map(drop)
}

pub fn check_words(place: &Place) -> Outcome {
    // With Cassandra, a consistent query is slow, and the first one also covers the second.
    for (words, total) in [("抹茶+TEA&consistent=true", 1), ("茶抹", 0)] {
        let found = Http::open(place)?.get(&format!("/v1/search/words?words={words}"))?.json()?;
        assert_eq!(found["total"], total, "the words {words} match the wrong maps: {found}");
    }
    Ok(())
}

/// Writes a map with a binary register. A consistent query must find the map, and the index must list it as incomplete.
fn check_incomplete_map(round: &Round, value: u64) {
    let fields = json!({ "latest_register": value.to_string(), "photo_register": { "base64": "/w==" } });
    call(round, "POST", &format!("/v1/types/maps/buckets/{OWN}incomplete/keys/k"), json!({ "update": fields }));
    insist(round, |place| {
        let get = |path: &str| -> Outcome<Json> { Http::open(place)?.get(path)?.json() };
        let found = get(&format!("/v1/search/all?consistent=true&q=latest_register:{value}"))?;
        assert!(found["total"] == 1, "the index differs from the latest write: {found}");
        assert!(found["incomplete"].as_u64() >= Some(1), "the map is not counted as incomplete: {found}");
        let mut page = get("/v1/search/all/problems")?;
        while page["objects"].as_array().unwrap().iter().all(|object| object["bucket"] != format!("{OWN}incomplete")) {
            page =
                get(&format!("/v1/search/all/problems?after={}", page["next"].as_str().expect("the map is listed")))?;
        }
        Ok(())
    });
}

pub fn search(round: &Round, _: &Place, random: &mut Rng) -> Outcome {
    let ledger = round.any_ledger(random, |it| matches!(it.family.shape, Shape::NestedMap)).unwrap();
    let own =
        |bucket_type, key: u32| format!("/v1/types/{bucket_type}/buckets/{OWN}searched-{}/keys/{key}", key % BUCKETS);
    call(round, "PUT", "/search/index/all", json!({}));
    // The writer's bucket may have properties of its own, and may lose them.
    for name in ["maps", TIMED, &format!("maps/buckets/{}", ledger.bucket)] {
        call(round, "PUT", &format!("/types/{name}/props"), json!({ "props": { "search_index": "all" } }));
    }
    insist(round, index_words);
    let (mut model, mut is_last) = (BTreeMap::new(), false);
    let mut passes = 0;
    while !is_last {
        for _ in 0..30 {
            let (key, value) = (random.u32(..KEYS), json!(random.u64(..).to_string()));
            match random.u8(..100) {
                0 => round
                    .place()
                    .iter()
                    .for_each(|place| round.deleted_files.delete_folder(&place.data_dir.join("search"))),
                1..20 => {
                    call(round, "DELETE", &own("maps", key), Json::Null);
                    model.remove(&key.to_string());
                }
                20..40 => call(round, "PUT", &own(TIMED, key), json!({ "json": { "own_s": value } })),
                _ => {
                    call(round, "POST", &own("maps", key), json!({ "update": { "own_register": value } }));
                    model.insert(key.to_string(), value);
                }
            }
        }
        check_incomplete_map(round, random.u64(..));
        passes += 1;
        is_last = round.is_over() && passes >= super::PASSES_MIN;
        let (mut window, began) = (ledger.open(), Instant::now());
        let (found, visits) = insist(round, |place| {
            // A complete index that gets a new key has all earlier writes.
            query(place, "mark_flag:false", "mark_flag")?;
            let mark = random.u32(KEYS..);
            for attempt in 0.. {
                assert!(began.elapsed() < PATIENCE, "a write is never found");
                if attempt % 100 == 0 {
                    call(round, "POST", &own("maps", mark), json!({ "update": { "mark_flag": true } }));
                }
                if !query(place, &format!("_yz_rk:{mark}"), "mark_flag")?.is_empty() {
                    break;
                }
                thread::sleep(2 * TICK);
            }
            let visits = query(place, &format!("_yz_rb:{}", ledger.bucket), "visits_counter")?;
            Ok((query(place, "own_register:*", "own_register")?, visits))
        });
        assert_eq!(found, model, "the index differs");
        for id in ledger.ids() {
            let found = visits.get(&ledger.key(id).name());
            ledger.expect(&mut window, id, &found, |key| match key.value() {
                Value::Map(fields) => found == Some(&fields["visits"]),
                _ => found.is_none(),
            });
        }
    }
    insist(round, check_words);
    let (timed, began) = (&format!("_yz_rt:{TIMED}+AND+_yz_rb:{OWN}searched*"), Instant::now());
    while !insist(round, |place| query(place, timed, "own_s")).is_empty() {
        assert!(began.elapsed() < PATIENCE, "the index keeps what has expired");
        thread::sleep(10 * TICK);
    }
    Ok(())
}

/// Creates an index with a schema of its own, which must have an earlier write at once, and deletes it.
pub fn come_and_go(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let (name, schema) = (&format!("{OWN}{}", random.u64(..)), round.scratch.join("schema.xml"));
    let (bucket, http) = (&format!("sets/{name}"), &mut Http::open(place)?);
    fs::write(&schema, http.get("/search/schema/_yz_default")?.ok()?)?;
    http.call("POST", &format!("/v1/types/sets/buckets/{name}/keys/k"), JSON, br#"{"add":"m"}"#)?.ok()?;
    place.run(&["search", "create", name, bucket, "--schema", schema.to_str().unwrap()])?;
    let found = json::parse(&round.hop(place).run(&["search", "query", name, "set:m", "--json", "--values"])?);
    assert_eq!(json!([found["total"], found["objects"][0]["value"]]), json!([1, ["m"]]));
    assert!(!String::from_utf8_lossy(&place.run(&["search", "problems", name])?).contains("sets/"));
    place.run(&["search", "delete", name, bucket])?;
    assert!(!String::from_utf8_lossy(&round.hop(place).run(&["search", "list"])?).contains(name));
    set_up_through_v1(round, place, name)
}

/// Indexes the same bucket again, with the routes of `/v1` instead of commands.
fn set_up_through_v1(round: &Round, place: &Place, name: &str) -> Outcome {
    let index = &format!("/v1/search/{name}");
    let props = &format!("/v1/types/sets/buckets/{name}/props");
    let send =
        |method: &str, path: &str, body: &str| Http::open(place)?.call(method, path, JSON, body.as_bytes())?.ok();
    Http::open(&round.hop(place))?.call("PUT", index, JSON, b"")?.ok()?;
    send("PATCH", props, &json!({ "props": { "search_index": name } }).to_string())?;
    assert_eq!(json::parse(&send("GET", &format!("{index}?q=set:m"), "")?)["total"], 1);
    send("DELETE", props, "")?;
    send("DELETE", index, "")?;
    assert!(!String::from_utf8_lossy(&send("GET", "/v1/search", "")?).contains(name));
    Ok(())
}
