//! What `/v1` reads and writes, on the embedded store and over Cassandra.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde_json::{Value as Json, json};

use crate::support::Server;
use crate::v1::{Client, Watcher, key};

fn encoded(bytes: &[u8]) -> String {
    percent_encode(bytes, NON_ALPHANUMERIC).to_string()
}

fn json_of(bytes: &[u8]) -> Json {
    std::str::from_utf8(bytes).map_or_else(|_| json!({ "base64": BASE64_STANDARD.encode(bytes) }), Json::from)
}

fn bytes_of(json: &Json) -> Vec<u8> {
    json.as_str().map_or_else(|| BASE64_STANDARD.decode(json["base64"].as_str().unwrap()).unwrap(), Vec::from)
}

/// The items of all pages. `path` ends with its query.
fn all_pages(client: &mut Client, path: &str, list: &str) -> Vec<Json> {
    let (mut items, mut after) = (Vec::new(), String::new());
    loop {
        let page = client.get(&format!("{path}{after}"));
        items.extend(page[list].as_array().unwrap().iter().cloned());
        if page["next"].is_null() {
            return items;
        }
        after = format!("&after={}", encoded(&bytes_of(&page["next"])));
    }
}

fn fetched(server: &Server, bucket: &str) -> Json {
    serde_json::from_str::<Json>(&server.printed(&["fetch", bucket, "k"])).unwrap()["value"].take()
}

#[test]
fn bytes_and_large_counters_survive() {
    let server = Server::start();
    let (mut client, map, odd) = (Client::of(&server), key("maps", "k"), json!({ "base64": "/wA=" }));
    let (safe, large) = ((1_i64 << 53) - 1, -(1_i64 << 53) - 1);
    let update = json!({ "update": {
        "a_counter": safe, "b_counter": large.to_string(), "c_counter": { "increment": i64::MAX },
        "base64:/w==_map": { "update": { "r_register": odd, "s_set": { "add": ["", "\n", odd] } } },
    } });
    let inner = json!({ "r_register": odd, "s_set": ["", "\n", odd] });
    let value =
        |b: Json, c: Json| json!({ "a_counter": safe, "b_counter": b, "c_counter": c, "base64:/w==_map": inner });
    let (status, returned) = client.text("POST", &format!("{map}?return_body=true"), &update.to_string());
    assert_eq!((status, serde_json::from_str(&returned).unwrap()), (200, client.get(&map)));
    assert_eq!(client.get(&map)["value"], value(large.to_string().into(), i64::MAX.to_string().into()));
    assert_eq!(fetched(&server, "maps/b"), value(large.into(), i64::MAX.into()));
    let field = format!("field={}", encoded(b"base64:/w==_map"));
    assert_eq!(client.get(&format!("{map}/value?{field}&field=r_register"))["value"], odd);
    assert_eq!(client.get(&format!("{map}/members/%FF%00?{field}&field=s_set"))["member"], odd);
    assert_eq!(client.get(&format!("{map}/members/base64:?{field}&field=s_set"))["member"], "");
    assert_eq!(client.refused("GET", &format!("{map}/members/x?{field}&field=s_set"), ""), "404 no_such_member");
    assert_eq!(client.get(&format!("{map}/count?{field}&field=s_set")), json!({ "count": 3 }));
    server.printed(&["props", "set", "b", r#"{"props":{"allow_mult":true}}"#]);
    for (bucket_type, update, value) in [
        ("default", json!(3), json!(3)),
        ("counters", json!({ "decrement": 2 }), json!(-2)),
        ("gsets", json!({ "add": ["b", "a"] }), json!(["a", "b"])),
        ("hlls", json!({ "add": ["b", "a"] }), json!(2)),
    ] {
        client.write("POST", &key(bucket_type, "k"), update);
        assert_eq!(client.get(&key(bucket_type, "k"))["value"], value);
    }
}

#[test]
fn siblings_are_shown_resolved_and_deleted() {
    let server = Server::start();
    server.create_type("plain", "{}");
    let (mut client, path) = (Client::of(&server), key("plain", "a+b%2F"));
    let sibling = json!({
        "value": { "base64": "/wA=" }, "content_type": "image/png", "charset": "x", "content_encoding": "gzip",
        "meta": [["m", "1"]], "indexes": [["age_int", "7"]], "links": [["b", "k", "t"]],
    });
    client.write("PUT", &path, sibling.clone());
    server.printed(&["put", "plain/b", "a+b/", "other"]);
    let mut both = client.get(&path);
    assert_eq!((&both["type"], &both["siblings"][0]["value"]), (&json!("object"), &json!("other")));
    let mut kept = both["siblings"][1].take();
    kept["context"] = both["context"].clone();
    client.write("PUT", &path, kept);
    let mut one = client.get(&path);
    one["siblings"][0].as_object_mut().unwrap().remove("last_modified_us").unwrap();
    assert_eq!(one["siblings"], json!([sibling]));
    assert_eq!(server.printed(&["index", "plain/b", "age_int", "7"]), "a+b/\n");
    client.write("PUT", &path, json!({ "value": "unseen" }));
    client.write("DELETE", &format!("{path}?context={}", one["context"].as_str().unwrap()), Json::Null);
    let left = client.get(&path)["siblings"].take();
    assert_eq!((&left[0]["deleted"], &left[1]["value"], &left[2]), (&json!(true), &json!("unseen"), &Json::Null));
    client.write("DELETE", &path, Json::Null);
    assert_eq!(client.refused("GET", &path, ""), "404 not_found");
}

#[test]
fn a_data_type_outlives_a_delete_that_has_not_seen_its_last_update() {
    let server = Server::start();
    let (mut client, set) = (Client::of(&server), key("sets", "k"));
    client.write("POST", &set, json!({ "add": "seen" }));
    let context = client.get(&set)["context"].take();
    client.write("POST", &set, json!({ "add": "unseen" }));
    client.write("DELETE", &format!("{set}?context={}", context.as_str().unwrap()), Json::Null);
    let left = client.get(&set);
    assert_eq!((&left["value"], left.get("siblings")), (&json!(["seen", "unseen"]), None));
}

#[test]
fn pages_of_names_have_each_name_with_the_prefix_once() {
    let server = Server::start();
    let mut client = Client::of(&server);
    let short = [&b"a"[..], b"a\0", b"a\0b", b"ab", b"a\xff", b"a\xff\xff\xff\xff", b"b", b"ba", b"\xff", b"\xff\xff"];
    let mut names = Vec::from(short.map(Vec::from));
    names.extend(b"12".map(|end| [&[b'c'; 600][..], &[end; 100]].concat()));
    names.sort();
    for name in names.iter().map(|name| encoded(name)) {
        client.write("POST", &key("counters", &name), json!(1));
        client.write("POST", &format!("/v1/types/sets/buckets/{name}/keys/k"), json!({ "add": "x" }));
    }
    client.write("POST", &key("counters", "aa"), json!(1));
    client.write("DELETE", &key("counters", "aa"), Json::Null);
    for prefix in [&b""[..], b"a", b"a\0", b"a\xff", b"b", b"\xff", b"z", &[b'c'; 600], &names[9][..601]] {
        let expected: Vec<_> = names.iter().filter(|name| name.starts_with(prefix)).map(|name| json_of(name)).collect();
        for limit in [1, 3] {
            for (path, list) in [("counters/buckets/b/keys", "keys"), ("sets/buckets", "buckets")] {
                let path = format!("/v1/types/{path}?limit={limit}&prefix={}", encoded(prefix));
                assert_eq!(all_pages(&mut client, &path, list), expected, "{path}");
            }
        }
    }
    for (query, keys) in [("prefix=a&after=z", json!([])), ("prefix=b&after=a", json!(["b", "ba"]))] {
        assert_eq!(client.get(&format!("/v1/types/counters/buckets/b/keys?{query}"))["keys"], keys);
        assert_eq!(client.get(&format!("/v1/types/sets/buckets?{query}"))["buckets"], keys);
    }
    let types = all_pages(&mut client, "/v1/types?limit=2", "types");
    let names: Vec<_> = types.iter().map(|entry| entry["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["counters", "default", "gsets", "hlls", "maps", "sets"]);
    assert_eq!(client.get("/v1/types?prefix=m")["types"], json!([{ "name": "maps", "datatype": "map" }]));
}

#[test]
fn pages_of_members_go_on_after_one_that_no_url_can_have() {
    let server = Server::start();
    let (mut client, set) = (Client::of(&server), key("sets", "k"));
    let mut members: Vec<_> = (0..2500).map(|number| format!("{number:04}")).collect();
    members[999] += &"x".repeat(100_000);
    client.write("POST", &set, json!({ "add": members }));
    assert!(all_pages(&mut client, &format!("{set}/members?limit=1000"), "members") == members);
    assert_eq!(client.get(&format!("{set}/members"))["members"], json!(members[..100]));
    assert_eq!(client.get(&format!("{set}/members?after=2498"))["members"], json!(["2499"]));
    assert_eq!(client.get(&format!("{set}/count"))["count"], 2500);
}

#[test]
fn a_page_ends_early_if_its_token_would_not_fit_in_a_url() {
    let server = Server::start();
    let (mut client, set, map) = (Client::of(&server), key("sets", "k"), key("maps", "k"));
    // Percent-encoding triples the length.
    let long = ":".repeat(22_000);
    let names = ["a".to_owned(), format!("b{long}1"), format!("b{long}2")];
    for name in &names {
        client.write("POST", &set, json!({ "add": name }));
        client.write("POST", &map, json!({ "update": { format!("{name}_counter"): 1 } }));
        client.write("POST", &key("counters", name), json!(1));
        client.write("POST", &format!("/v1/types/gsets/buckets/{name}/keys/k"), json!({ "add": "x" }));
    }
    for (path, list) in [
        (format!("{set}/members?limit=2"), "members"),
        (format!("{map}/fields?limit=2"), "fields"),
        ("/v1/types/gsets/buckets?limit=2".to_owned(), "buckets"),
        ("/v1/types/counters/buckets/b/keys?limit=2".to_owned(), "keys"),
        ("/v1/types/counters/buckets/b/keys?limit=2&values=true".to_owned(), "objects"),
    ] {
        assert_eq!(all_pages(&mut client, &path, list).len(), 3, "{path}");
    }
    for (object, list, suffix) in [(&set, "members", ""), (&map, "fields", "_counter")] {
        let page = client.get(&format!("{object}/{list}?limit=2"));
        let removal = json!({ "remove": [format!("{}{suffix}", names[1])], "context": page["context"] });
        assert_eq!(client.refused("POST", object, removal), "409 out_of_scope");
        assert_eq!(client.refused("GET", &format!("{object}/{list}?limit=1&after=a{suffix}"), ""), "422 too_large");
    }
}

#[test]
fn pages_of_fields_pass_over_what_is_inside_and_what_was_removed() {
    let server = Server::start();
    let mut client = Client::of(&server);
    for count in [2, 1500] {
        let map = key("maps", &count.to_string());
        let members = json!({ "add": (0..count).map(|number| number.to_string()).collect::<Vec<_>>() });
        let inner = json!({ "update": { "s_set": members, "n_counter": 1 } });
        let fields = json!({ "update": {
            "a_counter": 1, "a_register": "r", "a_map": inner, "a_flag": true, "a_set": members,
            "a\u{0}_counter": 2, "b_set": members, "c_flag": false, "d_set": members,
        } });
        client.write("POST", &map, json!({ "update": { "m_map": fields, "z_counter": 1 } }));
        client.write("POST", &map, json!({ "update": { "m_map": { "remove": ["b_set", "a_flag"] } } }));
        let expected = json!([
            { "name": "a_counter", "value": 1 }, { "name": "a_register", "value": "r" }, { "name": "a_map" },
            { "name": "a_set" }, { "name": "a\u{0}_counter", "value": 2 }, { "name": "c_flag", "value": false },
            { "name": "d_set" },
        ]);
        for limit in [1, 2, 100] {
            let fields = all_pages(&mut client, &format!("{map}/fields?field=m_map&limit={limit}"), "fields");
            assert_eq!(json!(fields), expected, "{count} members, pages of {limit}");
        }
        let root = json!([{ "name": "m_map" }, { "name": "z_counter", "value": 1 }]);
        assert_eq!(client.get(&format!("{map}/fields"))["fields"], root);
    }
}

#[test]
fn the_context_of_a_part_removes_what_it_showed_and_nothing_else() {
    let server = Server::start();
    let (mut client, map) = (Client::of(&server), key("maps", "k"));
    let members = json!({ "add": ["a", "b", "c", "d"] });
    let inner = json!({ "update": { "s_set": members, "f_flag": true } });
    let fill =
        json!({ "update": { "a_counter": 1, "f_flag": true, "m_map": inner, "s_set": members, "z_counter": 1 } });
    let field = |name: &str| json!({ "remove": name });
    let member = |name: &str| json!({ "update": { "s_set": { "remove": name } } });
    let inside = |update: Json| json!({ "update": { "m_map": update } });
    let disable = || json!({ "update": { "f_flag": false } });
    let removes = [
        ("a", member("a")),
        ("b", member("b")),
        ("c", member("c")),
        ("d", member("d")),
        ("set", field("s_set")),
        ("first", field("a_counter")),
        ("last", field("z_counter")),
        ("flag", disable()),
        ("map", field("m_map")),
        ("inner-b", inside(member("b"))),
        ("inner-flag", inside(disable())),
    ];
    for (part, allowed) in [
        ("members?field=s_set&after=a&limit=2", "b c"),
        ("members?field=s_set&after=b", "c d"),
        ("members?field=s_set", "a b c d set"),
        ("members/b?field=s_set", "b"),
        ("members/b?field=m_map&field=s_set", "inner-b"),
        ("value?field=a_counter", "first"),
        ("value?field=m_map", "map inner-b inner-flag"),
        ("fields?limit=4", "first flag"),
        ("fields?after=a_counter", "last flag"),
        ("fields?field=m_map", "inner-flag"),
    ] {
        for (name, remove) in &removes {
            client.write("POST", &map, fill.clone());
            let (before, mut remove) = (client.get(&map)["value"].take(), remove.clone());
            remove["context"] = client.get(&format!("{map}/{part}"))["context"].take();
            let is_allowed = allowed.split(' ').any(|allowed| allowed == *name);
            if is_allowed {
                client.write("POST", &map, remove);
            } else {
                assert_eq!(client.refused("POST", &map, remove), "409 out_of_scope", "{part}: {name}");
            }
            assert_eq!(client.get(&map)["value"] != before, is_allowed, "{part}: {name}");
        }
    }

    let context = client.get(&format!("{map}/members?field=s_set&limit=3"))["context"].take();
    client.write("POST", &map, json!({ "update": { "s_set": { "add": ["a", "aa"] } } }));
    let remove = json!({ "update": { "s_set": { "remove": ["a", "aa", "b"] } }, "context": context });
    client.write("POST", &map, remove.clone());
    let before = client.get(&map);
    assert_eq!(before["value"]["s_set"], json!(["a", "aa", "c", "d"]));
    // Neither a delete, nor another key, nor Riak's protocol takes it.
    let context = context.as_str().unwrap();
    assert_eq!(client.refused("DELETE", &format!("{map}?context={context}"), ""), "409 out_of_scope");
    assert_eq!(client.refused("POST", &key("maps", "other"), remove), "422 invalid");
    assert!(!server.ombak(&["update", "maps/b", "k", r#"{"remove":"m_map"}"#, "--context", context]).status.success());
    assert!(!server.ombak(&["del", "maps/b", "k", "--context", context]).status.success());
    assert_eq!(client.get(&map), before);
}

#[test]
fn a_watcher_learns_of_writes_by_every_front_end_and_of_expiry() {
    let server = Server::start_with(&[("OMBAK_WATCH_INTERVAL_MS", "100")]);
    let (mut client, map) = (Client::of(&server), key("maps", "k"));
    let mut watcher = Watcher::of(&server, &map);
    assert_eq!(watcher.state(), json!({ "type": null }));
    let update = r#"{"update":{"n_counter":1}}"#;
    server.printed(&["update", "maps/b", "k", update]);
    assert_eq!(watcher.state(), client.get(&map));
    assert_eq!(client.text("POST", "/types/maps/buckets/b/datatypes/k", update).0, 204);
    assert_eq!(watcher.state()["value"], json!({ "n_counter": 2 }));
    client.write("DELETE", &map, Json::Null);
    assert_eq!(watcher.state(), json!({ "type": null }));
    client.write("POST", &map, json!({ "update": { "n_counter": 5 } }));
    assert_eq!(watcher.state()["value"], json!({ "n_counter": 5 }));
    server.printed(&["props", "set", "maps/b", r#"{"props":{"expire_after_ms":1}}"#]);
    assert_eq!(watcher.state(), json!({ "type": null }));
}

#[test]
fn properties_can_be_changed_sent_back_and_reset() {
    let server = Server::start();
    let mut client = Client::of(&server);
    for bucket_type in ["default", "maps", "hlls"] {
        let path = &format!("/v1/types/{bucket_type}/buckets/b/props");
        let inherited = client.get(path);
        client.write("PATCH", path, json!({ "props": { "expire_after_ms": "1h 30m", "r": "one" } }));
        client.write("PATCH", path, json!({ "props": { "changes_retention_ms": 60_000 } }));
        let changed = client.get(path);
        assert_eq!(changed["expire_after_ms"], 5_400_000);
        assert_eq!(changed["changes_retention_ms"], 60_000);
        assert_eq!(changed["props"]["r"], "one");
        client.write("PATCH", path, changed.clone());
        assert_eq!(client.get(path), changed);
        client.write("DELETE", path, Json::Null);
        assert_eq!(client.get(path), inherited);
    }
}

#[test]
fn a_search_index_can_be_created_attached_and_deleted() {
    let server = Server::start();
    let mut client = Client::of(&server);
    let index = "/v1/search/people";
    let props = "/v1/types/maps/buckets/b/props";
    let attach = json!({ "props": { "search_index": "people" } });
    assert_eq!(client.refused("PATCH", props, &attach), "422 invalid");
    client.write("PUT", index, Json::Null);
    let entry = json!({ "name": "people", "schema": "_yz_default", "n_val": 3 });
    assert_eq!(client.get("/v1/search"), json!({ "indexes": [entry] }));
    client.write("PUT", index, entry);
    assert_eq!(client.refused("PUT", index, json!({ "n_val": 2 })), "409 conflict");
    client.write("PATCH", props, attach);
    client.write("POST", &key("maps", "k"), json!({ "update": { "name_register": "Ann" } }));
    assert_eq!(client.get(&format!("{index}?q=name_register:Ann&consistent=true"))["total"], 1);

    let (status, problem) = client.text("DELETE", index, "");
    assert!(status == 409 && problem.contains("maps/b"), "{problem}");
    client.write("PATCH", props, json!({ "props": { "search_index": "_dont_index_" } }));
    client.write("DELETE", index, Json::Null);
    assert_eq!(client.refused("DELETE", index, ""), "404 no_such_index");
    assert_eq!(client.get("/v1/search"), json!({ "indexes": [] }));
}
