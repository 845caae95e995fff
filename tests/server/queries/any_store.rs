//! Queries and indexes, on the store that the environment selects.

use fastrand::Rng;
use serde_json::{Value as Json, json};

use super::query_model::{
    BUCKET, check, declare, fill, first_error, indexes, places, query, under_writes, wait_for_indexes,
};
use crate::dumps::{backup, on_cluster, restored};
use crate::support::{Server, seed};
use crate::v1::{Client, key};

pub fn put(client: &mut Client, name: &str, value: Json) {
    client.write("PUT", &(key("maps", name) + "?document=true"), json!({ "value": value }));
}

pub fn keys(page: &Json) -> String {
    page["objects"].as_array().unwrap().iter().map(|object| object["key"].as_str().unwrap()).collect()
}

#[test]
fn queries_agree_with_a_filter_through_writes_builds_kills_and_a_restore() {
    let (dir, random) = (tempfile::tempdir().unwrap(), &mut Rng::with_seed(seed()));
    let data = dir.path().join("data");
    let mut server = Server::start_on(&data, &[]);
    fill(&server, random);
    check(&[&server], random);
    under_writes(&places(&[&server]), random, |_| declare(&server, indexes()));
    check(&[&server], random);

    let mut more = indexes();
    more["name"] = json!({ "fields": ["owner"] });
    more.as_object_mut().unwrap().remove("owner");
    under_writes(&places(&[&server]), random, |_| {
        Client::patient(&server).write("PATCH", &format!("{BUCKET}/props"), json!({ "props": { "indexes": more } }));
        server.kill();
    });
    server = Server::start_on(&data, &[]);
    server.warnings();
    first_error(&server, "fixed", random).unwrap();
    wait_for_indexes(&server);
    first_error(&server, "", random).unwrap();

    let copy = restored(&dir.path().join("copy"), &backup(on_cluster(&data), &[]));
    wait_for_indexes(&copy);
    check(&[&copy], random);
}

#[test]
fn values_sort_by_type_and_then_by_value() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let values = [
        json!(null),
        json!(-10),
        json!(9.5),
        json!(10),
        json!({ "$time": "1969-01-01T00:00:00Z" }),
        json!({ "$time": "2100-01-01T00:00:00Z" }),
        json!("10"),
        json!("9"),
    ];
    put(client, "a", json!({ "other": 1 }));
    for (name, value) in "bcdefghi".chars().zip(values) {
        put(client, &name.to_string(), json!({ "in": { "v": value } }));
    }
    for declared in [json!({}), json!({ "v": { "fields": ["in.v"] } })] {
        declare(&server, declared);
        let mut find = |conditions| keys(&query(client, &json!({ "where": conditions, "sort": ["in.v"] })));
        assert_eq!(find(json!([])), "abcdefghi");
        assert_eq!(find(json!([{ "field": "in.v", "at_least": 9.50 }])), "de");
        assert_eq!(find(json!([{ "field": ["in", "v"], "less_than": "9" }])), "h");
        assert_eq!(find(json!([{ "field": "in.v", "less_than": { "$now": true } }])), "f");
    }
}

#[test]
fn keys_are_listed_in_reverse_order() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let names = ["a", "b", "ba", "baa", "bab", "bb", "bca", "c"];
    names.iter().for_each(|name| put(client, name, json!({ "n": 1 })));
    for (prefix, limit) in [("", 1), ("", 3), ("b", 1), ("b", 2), ("ba", 100)] {
        let (mut listed, mut after) = (Vec::new(), String::new());
        loop {
            let page = client.get(&format!("{BUCKET}/keys?reverse=true&prefix={prefix}&limit={limit}{after}"));
            listed.extend(page["keys"].as_array().unwrap().clone());
            let Some(next) = page["next"].as_str() else { break };
            after = format!("&after={next}");
        }
        assert_eq!(listed, names.into_iter().rev().filter(|name| name.starts_with(prefix)).collect::<Vec<_>>());
    }
}

#[test]
fn riak_clients_query_an_index_on_one_field() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    declare(&server, json!({ "v": { "fields": ["v"] }, "pair": { "fields": ["v", "w"] } }));
    let values = [json!(10), json!(9), json!(9.5), json!("tea"), json!({ "$set": ["tea", "rice"] }), json!([7, "rye"])];
    for (name, value) in "abcdef".chars().zip(values) {
        put(client, &name.to_string(), json!({ "v": value }));
    }
    let index =
        |arguments: &[&str]| server.printed(&[&["index", "maps/b"], arguments].concat()).replace(['\n', '\t'], " ");
    assert_eq!(index(&["v_int", "0", "100", "--return-terms"]), "7 f 9 b 10 a ");
    assert_eq!(index(&["v_bin", "tea"]), "d e ");
    assert_eq!(index(&["v_bin", "r", "s", "--return-terms"]), "rice e rye f ");
    assert_eq!(client.get(&format!("{BUCKET}/indexes/v_int?term=10"))["keys"], json!(["a"]));
    assert_eq!(client.refused("GET", &format!("{BUCKET}/indexes/pair_bin?term=tea"), ""), "422 invalid");
}

#[test]
fn a_write_with_too_many_indexed_members_is_refused_but_older_maps_are_found() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let value = |count| json!({ "tags": { "$set": (0..count).map(|it: u32| it.to_string()).collect::<Json>() } });
    put(client, "a", value(1001));
    declare(&server, json!({ "tags": { "fields": ["tags"] } }));
    put(client, "b", value(1000));
    let path = key("maps", "b") + "?document=true";
    let (status, problem) = client.text("POST", &path, r#"{"update":{"tags":{"$add":["x"]}}}"#);
    assert!(status == 413 && problem.contains("limited to 1000 members"), "{problem}");
    let mut find = |tag| keys(&query(client, &json!({ "where": [{ "field": "tags", "contains": tag }] })));
    assert_eq!([find("999"), find("1000"), find("x")], ["ab", "a", ""]);
    let (status, problem) = client.text("GET", &format!("{BUCKET}/indexes/tags_bin?term=1"), "");
    assert!(status == 422 && problem.contains("the map `a` has more than 1000"), "{problem}");

    declare(&server, json!({ "pairs": { "fields": ["x", "y"] } }));
    for (sizes, status) in [([30, 30], 204), ([1000, 1], 413)] {
        let [x, y] = sizes.map(|size| value(size)["tags"].clone());
        let body = json!({ "update": { "x": x, "y": y } }).to_string();
        assert_eq!(client.text("POST", &(key("maps", "c") + "?document=true"), &body).0, status);
    }
}
