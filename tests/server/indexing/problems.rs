//! Objects that are missing from an index, or are indexed without some of their values.

use serde_json::{Value as Json, json};

use super::any_store::*;
use crate::support::Server;
use crate::v1::Client;

/// Reads the listing in pages of two objects.
fn problems(server: &Server) -> Vec<Json> {
    let (mut objects, mut after) = (Vec::new(), String::new());
    loop {
        let page = Client::of(server).get(&format!("/v1/search/i/problems?limit=2{after}"));
        objects.extend_from_slice(page["objects"].as_array().unwrap());
        let Some(next) = page["next"].as_str() else { return objects };
        after = format!("&after={next}");
    }
}

fn states(server: &Server) -> Json {
    problems(server).iter().map(|object| json!([object["key"], object["state"]])).collect()
}

fn put(server: &Server, key: &str, json: &str) {
    assert_eq!(Client::of(server).text("PUT", &format!("/buckets/b/keys/{key}"), json).0, 204);
}

#[test]
fn problems_survive_a_crash_and_end_with_a_rewrite_a_delete_or_a_detach() {
    let dir = tempfile::tempdir().unwrap();
    let start = || Server::start_on(&dir.path().join("data"), &[]);
    let mut server = indexing(start(), "default/b");
    // Each commit adds a segment that has only a marker, and these segments are then merged.
    let keys = Vec::from_iter((10..30).map(|number| number.to_string()));
    for key in keys.iter().rev() {
        put(&server, key, r#"{"n_i": "secret"}"#);
        assert_eq!(found_consistently(&server, "*:*"), "");
    }
    put(&server, "malformed", "{secret");
    assert_eq!(found_consistently(&server, "-n_i:1"), "malformed");
    let warnings = server.warnings();
    server.kill();

    let server = &mut start();
    let missing = keys.iter().map(|key| json!([key, "missing"]));
    assert_eq!(states(server), Json::from_iter(missing.chain([json!(["malformed", "incomplete"])])));
    assert_eq!(problems(server)[0]["reasons"], json!(["field 'n_i': the value is not of the type int"]));
    assert!(!json!(problems(server)).to_string().contains("secret"));
    assert!(server.printed(&["status"]).contains("0 rejected, 20 missing, 1 incomplete"));
    let metrics =
        || ["documents", "missing_objects", "incomplete_objects", "builds_total"].map(|it| metric(server, it));
    assert_eq!(metrics(), [1.0, 20.0, 1.0, 0.0]);
    let faceted = Client::of(server).get(&format!("{ALL}&facet=true&facet.field=n_i&facet.missing=true"));
    assert_eq!(faceted["facet_counts"]["facet_fields"]["n_i"], json!([null, 1]));

    ["10", "malformed"].iter().for_each(|key| put(server, key, "{}"));
    delete(server, "default/b", "11");
    assert_eq!(found_consistently(server, "*:*"), "10 malformed");
    assert_eq!((metrics(), problems(server).len()), ([2.0, 18.0, 0.0, 0.0], 18));
    attach(server, "default/b", "_dont_index_");
    assert_eq!(states(server), json!([]));
    assert_eq!(server.warnings(), warnings);
}

#[test]
fn objects_with_binary_or_very_long_keys_are_listed_separately() {
    let server = &mut indexing(Server::start(), "maps/b");
    let [long_a, long_b] = ["a", "b"].map(|end| "k".repeat(33_000) + end);
    ["%FE", "%FF", &long_a, &long_b].iter().for_each(|key| write(server, "maps/b", key, "v"));
    assert_eq!((&found_consistently(server, "*:*")[..], problems(server).len()), ("", 4));
    ["%FE", &long_a].iter().for_each(|key| delete(server, "maps/b", key));
    assert_eq!(found_consistently(server, "*:*"), "");
    assert_eq!(states(server), json!([[long_b, "missing"], [{ "base64": "/w==" }, "missing"]]));
    server.warnings();
}

#[test]
fn a_map_loses_only_the_values_that_its_schema_cannot_index() {
    let server = &indexing(Server::start(), "maps/b");
    let fields = r#"<fields><field name="photo_register" type="ignored"/>
        <field name="state_register" type="string" default="new"/><copyField source="long_register" dest="text"/>"#;
    put_schema(server, "_yz_default", &schema_with(server, "TrieIntField").replace("<fields>", fields)).unwrap();
    let binary = json!({ "base64": "/w==" });
    for (key, fields) in [
        ("binary", json!({ "state_register": binary })),
        ("dots", json!({ "a_map.b_register": "x", "a_map": { "update": { "b_register": "y" } } })),
        ("ignored", json!({ "photo_register": binary })),
        ("long", json!({ "long_register": "word ".repeat(7000) })),
        ("many", (0..50).map(|number| (format!("{number}_register"), binary.clone())).collect()),
        ("type", json!({ "r_register": "ten" })),
    ] {
        update(server, "maps/b", key, json!({ "update": fields }));
    }
    assert_eq!(found_consistently(server, "*:*"), "binary dots ignored long many type");
    assert_eq!([found(server, "-state_register:new"), found(server, "text:word")], ["binary", "long"]);
    let count_reasons = |object: &Json| json!([object["key"], object["reasons"].as_array().unwrap().len()]);
    assert_eq!(
        Json::from_iter(problems(server).iter().map(count_reasons)),
        json!([["binary", 1], ["dots", 1], ["long", 1], ["many", 11], ["type", 1]])
    );
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn a_field_beyond_the_memory_limit_does_not_hide_its_map() {
    let server = Server::start();
    // Each term includes the name of its field, so a long name reaches the limit with few members.
    let name = "n".repeat(4000) + "_set";
    for part in 0..3 {
        let members = Vec::from_iter((0..14_000).map(|number| format!("{part}.{number}")));
        let fields = json!({ "a_flag": true, &name: { "add_all": members }, "z_set": { "add": "m" } });
        update(&server, "maps/b", "k", json!({ "update": fields }));
    }
    let server = &indexing(server, "maps/b");
    assert_eq!([found(server, "a_flag:true+AND+z_set:m"), found(server, &format!("{name}:*"))], ["k", ""]);
    assert!(problems(server)[0]["reasons"][0].as_str().unwrap().contains("too large"));
}
