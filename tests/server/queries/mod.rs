//! Queries of maps by their fields, and unique indexes.

mod any_store;
pub mod query_model;

use std::collections::BTreeMap;
use std::sync::RwLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;

use fastrand::Rng;
use serde_json::{Value as Json, json};

use self::any_store::{keys, put};
use self::query_model::{BUCKET, declare, fill, first_error, indexes, query, wait_for_indexes};
use crate::requests::{in_register, map, update};
use crate::support::{Server, seed, sized, wait_until};
use crate::v1::{Client, attempt, key};

#[test]
#[cfg(debug_assertions)]
fn the_model_finds_entries_that_a_write_or_a_build_omits() {
    for fault in ["write_omits_entries", "build_omits_entries"] {
        let (server, random) = (Server::start_with(&[("PLANTED_FAULT", fault)]), &mut Rng::with_seed(seed()));
        declare(&server, if fault.starts_with("write") { indexes() } else { json!({}) });
        fill(&server, random);
        declare(&server, indexes());
        assert!((0..10).any(|_| first_error(&server, "", random).is_err()), "{fault}");
    }
}

#[test]
fn a_directory_with_indexes_passes_a_check_and_keeps_them_through_a_repair() {
    let (dir, random) = (tempfile::tempdir().unwrap(), &mut Rng::with_seed(seed()));
    let data = dir.path().join("data");
    let mut server = Server::start_on(&data, &[]);
    declare(&server, indexes());
    fill(&server, random);
    for commands in [&["check", "repair"][..], &["check"]] {
        server.signal("TERM");
        assert!(server.wait().success());
        commands.iter().for_each(|command| drop(server.printed(&[command])));
        server = Server::start_on(&data, &[]);
        server.warnings();
        wait_for_indexes(&server);
        first_error(&server, "", random).unwrap();
    }
}

#[test]
fn a_query_that_would_read_too_many_maps_names_the_index_that_it_needs() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    for thousand in 0..11 {
        let write = |n: u32| json!({ "key": format!("{n:05}"), "update": { "n": n, "shop": n % 2 } });
        let writes: Json = (thousand * 1000..(thousand + 1) * 1000).map(write).collect();
        assert_eq!(
            client.text("POST", &format!("{BUCKET}/write?document=true"), &json!({ "writes": writes }).to_string()).0,
            200
        );
    }
    let asked = json!({ "where": [{ "field": "shop", "equals": 0 }], "sort": ["n"], "reverse": true, "limit": 2 });
    let (status, problem) = client.text("POST", &format!("{BUCKET}/query"), &asked.to_string());
    assert!(status == 409 && problem.contains(r#"add {\"fields\": [\"shop\",\"n\"]}"#), "{problem}");
    declare(&server, json!({ "latest": { "fields": ["shop", "n"] } }));
    assert_eq!(keys(&query(client, &asked)), "1099810996");
    assert_eq!(query(client, &json!({ "where": asked["where"], "count": true, "limit": 0 }))["count"], 5500);
    let printed = server.printed(&["query", "maps/b", &asked.to_string()]);
    assert!(printed.lines().count() == 2 && printed.contains(r#""value":{"n":10996,"shop":0}"#), "{printed}");
    let all = server.printed(&["query", "maps/b", r#"{"where":[{"field":"shop","equals":1}]}"#]);
    assert_eq!(all.lines().count(), 5500);
    declare(&server, json!({}));
    assert_eq!(client.refused("POST", &format!("{BUCKET}/query"), asked), "409 needs_index");
}

#[test]
fn dropping_an_index_frees_its_space() {
    let (server, random) = (Server::start(), &mut Rng::with_seed(seed()));
    let mut text = || (0..400).map(|_| random.alphanumeric()).collect::<String>();
    let writes: Json = (0..1000).map(|n| json!({ "key": n.to_string(), "update": { "text": text() } })).collect();
    let body = json!({ "writes": writes }).to_string();
    assert_eq!(Client::of(&server).text("POST", &format!("{BUCKET}/write?document=true"), &body).0, 200);
    let table_bytes = || {
        server.printed(&["compact"]);
        server.metric("ombak_store_tables_bytes")
    };
    let without_index = table_bytes();
    declare(&server, json!({ "text": { "fields": ["text"] } }));
    wait_for_indexes(&server);
    assert!(table_bytes() > without_index + 300e3);
    declare(&server, json!({}));
    wait_until("the entries are removed", || table_bytes() < without_index + 50e3);
}

#[test]
fn a_wrong_query_or_declaration_is_refused_with_its_reason() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    ["a", "b"].into_iter().for_each(|name| put(client, name, json!({ "n": 1, "o": [{ "name": name }] })));
    let cursor = query(client, &json!({ "sort": ["n"], "limit": 1 }))["next"].take();
    for (body, reason) in [
        (json!({ "wher": [] }), "is unknown"),
        (json!({ "where": [{ "equals": 1 }] }), "field"),
        (json!({ "where": vec![json!({ "field": "n", "equals": 1 }); 1000] }), "is limited to"),
        (json!({ "sort": vec!["n"; 9] }), "is limited to 8 fields"),
        (json!({ "where": [{ "field": "a_map.n_counter", "equals": 1 }] }), "omit suffixes"),
        (json!({ "sort": ["-n"] }), "use `reverse`"),
        (json!({ "sort": ["n DESC"] }), "use `reverse`"),
        (json!({ "sort": ["n:desc"] }), "use `reverse`"),
        (json!({ "sort": ["n,o"] }), "of its own"),
        (json!({ "sort": [""] }), "is empty"),
        (json!({ "limit": 0 }), "between 1 and 1000"),
        (json!({ "after": "x" }), "earlier response"),
        (json!({ "sort": ["m"], "after": cursor }), "the same query"),
    ] {
        let (status, problem) = client.text("POST", &format!("{BUCKET}/query"), &body.to_string());
        assert!(status == 422 && problem.contains(reason), "{body}: {problem}");
    }
    assert_eq!(client.refused("POST", "/v1/types/sets/buckets/b/query", "{}"), "409 wrong_type");
    let many: Json = (0..17).map(|it| (format!("i{it}"), json!({ "fields": [it.to_string()] }))).collect();
    for (declared, reason) in [
        (many, "limited to 16 indexes"),
        (json!({ "A": { "fields": ["n"] } }), "lowercase"),
        (json!({ "a": ["n"] }), "index `a`, `fields` must be a list"),
        (json!({ "n_int": { "fields": ["n"] } }), "must not end in"),
        (json!({ "a": { "fields": ["n_register"], "unique": true } }), "omit suffixes"),
        (json!({ "a": { "fields": ["o"], "unique": true } }), "has an object"),
        (json!({ "a": { "fields": [] } }), "1 to 8 fields"),
        (json!({ "a": { "fields": ["n"], "uniq": true } }), "unknown field"),
        (json!({ "a": { "fields": ["n"], "unique": true } }), "`a` and `b`"),
    ] {
        let body = json!({ "props": { "indexes": declared } });
        let (status, problem) = client.text("PATCH", &format!("{BUCKET}/props"), &body.to_string());
        assert!(status == 422 && problem.contains(reason), "{body}: {problem}");
    }
    put(client, "c", json!({ "n": 1, "site_map": 1 }));
    declare(&server, json!({ "site": { "fields": [["site_map"]] } }));
    let first = query(client, &json!({ "sort": [["site_map"]], "reverse": true, "limit": 1 }));
    let rest = query(client, &json!({ "sort": [["site_map"]], "reverse": true, "after": first["next"] }));
    assert_eq!([keys(&first), keys(&rest)], ["c", "ba"]);
}

fn unique_address() -> Json {
    json!({ "address": { "fields": ["address"], "unique": true } })
}

#[test]
fn a_write_or_transaction_that_repeats_a_unique_value_changes_nothing() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    declare(&server, unique_address());
    put(client, "a", json!({ "address": "x" }));
    put(client, "b", json!({ "address": "y" }));
    ["c", "d"].into_iter().for_each(|name| put(client, name, json!({ "address": null })));
    let refusal = server.connect().refused(&update("maps", "b", map(&[], &[in_register("address", "x")])));
    assert!(refusal.contains("the same `address`"), "{refusal}");
    for address in [json!({ "city": "Ubud" }), json!([{ "city": "Ubud" }]), json!([[1]])] {
        let (path, body) = (key("maps", "c") + "?document=true", json!({ "update": { "address": address } }));
        assert_eq!(client.refused("POST", &path, body), "409 wrong_type");
    }
    let nested = r#"{"update":{"address_map":{"update":{"n_counter":1}}}}"#;
    assert_eq!(client.text("POST", "/types/maps/buckets/b/datatypes/c", nested).0, 409);
    let path = format!("{BUCKET}/write?document=true");
    let assign = |pairs: [(&str, &str); 2]| json!({ "atomic": true, "writes": pairs.map(|(key, address)| json!({ "key": key, "update": { "address": address } })) });
    assert_eq!(client.refused("POST", &path, assign([("c", "z"), ("d", "z")])), "409 duplicate");
    assert_eq!(client.refused("POST", &path, assign([("c", "z"), ("d", "x")])), "409 duplicate");
    assert_eq!(client.text("POST", &path, &assign([("a", "y"), ("b", "x")]).to_string()).0, 200);
    assert_eq!(keys(&query(client, &json!({ "sort": ["address"] }))), "cdba");

    client.write("PATCH", &format!("{BUCKET}/props"), json!({ "props": { "expire_at_field": "until_register" } }));
    client.write("POST", &key("maps", "b"), json!({ "update": { "until_register": "2020-01-01T00:00:00Z" } }));
    put(client, "e", json!({ "address": "x" }));
    client.write("PATCH", &format!("{BUCKET}/props"), json!({ "props": { "indexes": {} } }));
    put(client, "f", json!({ "address": "x" }));
}

/// Sixteen clients try to register each address. Returns the number of owners of each address.
fn race_for_addresses(planted_fault: &str, kills: usize) -> Vec<usize> {
    const CLIENTS: usize = 16;
    let (dir, addresses) = (tempfile::tempdir().unwrap(), sized(60, 2000));
    let start = || Server::start_on(&dir.path().join("data"), &[("PLANTED_FAULT", planted_fault)]);
    let mut server = start();
    declare(&server, unique_address());
    let (current, answered) = (&RwLock::new(server.http.unwrap()), &AtomicUsize::new(0));
    let register = |client: usize, address: usize| {
        let (name, body) = (format!("{client}-{address}"), json!({ "update": { "address_register": address } }));
        let send = || attempt(*current.read().unwrap(), "POST", &key("maps", &name), &body);
        let (status, problem) = wait_until("a registration is answered", send);
        assert!(status == 204 || problem["code"] == "duplicate", "{problem}");
        answered.fetch_add(1, SeqCst);
        (status == 204).then_some(name)
    };
    let mut acknowledged: Vec<_> = thread::scope(|scope| {
        let run =
            |client| scope.spawn(move || (0..addresses).filter_map(|it| register(client, it)).collect::<Vec<_>>());
        let clients: Vec<_> = (0..CLIENTS).map(run).collect();
        for kill in 1..=kills {
            wait_until("the race proceeds", || answered.load(SeqCst) >= CLIENTS * addresses * kill / (kills + 1));
            server.kill();
            server = start();
            server.warnings();
            *current.write().unwrap() = server.http.unwrap();
        }
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });
    acknowledged.sort();
    assert_eq!(server.printed(&["keys", "maps/b"]).lines().collect::<Vec<_>>(), acknowledged);
    let mut owners = BTreeMap::<_, usize>::from_iter((0..addresses).map(|address| (address, 0)));
    acknowledged
        .iter()
        .for_each(|name| *owners.entry(name.split_once('-').unwrap().1.parse().unwrap()).or_default() += 1);
    owners.into_values().collect()
}

#[test]
fn each_address_gets_one_owner_through_kills() {
    let owners = race_for_addresses("", sized(3, 20));
    assert!(owners.iter().all(|count| *count == 1), "{owners:?}");
}

#[test]
#[cfg(debug_assertions)]
fn the_race_finds_a_check_that_overlooks_concurrent_writes() {
    assert!((0..20).any(|_| race_for_addresses("unique_check_races", 0).iter().any(|count| *count > 1)));
}
