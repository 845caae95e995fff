//! Maps as JSON documents, on the store that the environment selects.

use serde_json::{Value as Json, json};

use crate::support::Server;
use crate::v1::{Client, Watcher, key};

/// The path of a document in the bucket `maps/b`.
pub fn document(name: &str) -> String {
    key("maps", name) + "?document=true"
}

/// The text of a document, with the digits of its numbers as the server has sent them.
#[track_caller]
pub fn read(client: &mut Client, name: &str) -> String {
    let (status, body) = client.text("GET", &document(name), "");
    let value = body.split_once(r#""value":"#).and_then(|(_, rest)| rest.rsplit_once(r#","context":"#));
    value.unwrap_or_else(|| panic!("{status} {body}")).0.to_owned()
}

#[track_caller]
pub fn put(client: &mut Client, name: &str, value: &str) {
    assert_eq!(
        client.text("PUT", &document(name), &format!(r#"{{"value":{value}}}"#)),
        (204, String::new()),
        "{value}"
    );
}

#[track_caller]
pub fn update(client: &mut Client, name: &str, changes: &str) {
    assert_eq!(
        client.text("POST", &document(name), &format!(r#"{{"update":{changes}}}"#)),
        (204, String::new()),
        "{changes}"
    );
}

/// A value of every type, and values that look like those of another type.
pub const EVERY_TYPE: &str = concat!(
    r#"{"$$ref":"x","bytes":{"$bytes":"NDI="},"digits":"80571","exact":0.10000000000000000000001,"false":false,"#,
    r#""list":[1,"2",null,{"$time":"2030-01-31T12:00:00.000Z"},{"$$a":[true]}],"no list":"[1]","no null":"null","#,
    r#""null":null,"object":{"empty":{},"n":-7},"price":9.50,"set":{"$set":["a",{"$bytes":"/w=="}]},"#,
    r#""time":{"$time":"1990-01-31T12:00:00.000000001Z"},"$base64:/w==":1e300}"#
);

#[test]
fn each_type_is_read_as_it_was_written_and_riak_clients_see_one_field_for_it() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    put(client, "put", EVERY_TYPE);
    update(client, "updated", EVERY_TYPE);
    assert_eq!([read(client, "put"), read(client, "updated")], [EVERY_TYPE; 2]);
    let fetched: Json = serde_json::from_str(&server.printed(&["fetch", "maps/b", "put"])).unwrap();
    let fields = json!({
        "$ref_register": "x", "bytes_register": "42", "digits_register": "80571",
        "exact_register": "0.10000000000000000000001", "false_flag": false,
        "list_register": r#"[1,"2",null,{"$time":"2030-01-31T12:00:00.000Z"},{"$$a":[true]}]"#,
        "no list_register": "[1]", "no null_register": "null", "null_register": "null",
        "object_map": { "empty_map": {}, "n_register": "-7" }, "price_register": "9.50",
        "set_set": ["a", { "base64": "/w==" }], "time_register": "1990-01-31T12:00:00.000000001Z",
        "base64:/w==_register": "1e300",
    });
    assert_eq!(fetched["value"], fields);
}

#[test]
fn a_register_from_a_riak_client_is_a_string() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    put(client, "k", r#"{"a":1,"b":{"$time":"2030-01-31T12:00:00Z"},"c":{"$bytes":"AA=="},"d":[]}"#);
    let registers = json!({ "a_register": "2", "b_register": "2030-01-31T12:00:00.000Z", "c_register": "null", "d_register": "[1]" });
    let strings = r#"{"a":"2","b":"2030-01-31T12:00:00.000Z","c":"null","d":"[1]"}"#;
    server.printed(&["update", "maps/b", "k", &json!({ "update": registers }).to_string()]);
    client.write("POST", &key("maps", "v1"), json!({ "update": registers }));
    assert_eq!([read(client, "k"), read(client, "v1")], [strings; 2]);
}

/// The stored value of `a`, its change, and the result. Without a result, the change has the wrong type.
const CHANGES: &[(&str, &str, Option<&str>)] = &[
    ("10", r#"{"$increment":-3}"#, Some("7")),
    ("4.35", r#"{"$increment":-4}"#, Some("0.35")),
    ("0.1", r#"{"$increment":0.2}"#, Some("0.3")),
    ("9223372036854775807", r#"{"$increment":1}"#, Some("9223372036854775808")),
    ("1", r#"{"$increment":100000000000000000000}"#, Some("100000000000000000001")),
    ("null", r#"{"$increment":2}"#, Some("2")),
    (r#""80571""#, r#"{"$increment":1}"#, None),
    ("true", r#"{"$increment":1}"#, None),
    ("{}", r#"{"$increment":1}"#, None),
    (r#"["a","b","a",1]"#, r#"{"$remove":["a",1.0],"$append":[{"b":2}]}"#, Some(r#"["b",{"b":2}]"#)),
    (r#"[{"x":1,"y":2}]"#, r#"{"$remove":[{"y":2,"x":1}]}"#, Some("[]")),
    (r#"["a"]"#, r#"{"$add":["c"]}"#, None),
    (r#"[{"qty":1}]"#, r#"{"0":{"qty":{"$increment":1}}}"#, None),
    (r#"{"$set":["a","b"]}"#, r#"{"$add":["c"],"$remove":["a","absent"]}"#, Some(r#"{"$set":["b","c"]}"#)),
    (r#"{"$set":["a","b"]}"#, r#"{"$set":["c"]}"#, Some(r#"{"$set":["c"]}"#)),
    (r#"{"$set":["a"]}"#, r#"{"$append":["c"]}"#, None),
    (r#""a""#, r#"{"$remove":["a"]}"#, None),
    (r#"{"x":1,"y":2}"#, r#"{"x":{"$unset":true},"z":3}"#, Some(r#"{"y":2,"z":3}"#)),
    (r#"{"x":1,"y":2}"#, r#"{"$replace":{"x":3}}"#, Some(r#"{"x":3}"#)),
    (r#"{"x":1}"#, r#"{"$replace":{}}"#, Some("{}")),
    (r#"{"x":1}"#, "true", Some("true")),
    ("true", r#""7""#, Some(r#""7""#)),
    (r#""7""#, "7", Some("7")),
    ("7", r#"{"x":1}"#, Some(r#"{"x":1}"#)),
    ("7", r#"{"x":{"$increment":1}}"#, None),
];

#[test]
fn a_change_fits_the_stored_type_or_writes_nothing() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    for (stored, change, result) in CHANGES {
        put(client, "k", &format!(r#"{{"a":{stored}}}"#));
        let changes = format!(r#"{{"a":{change},"b":1}}"#);
        if let Some(result) = result {
            update(client, "k", &changes);
            assert_eq!(read(client, "k"), format!(r#"{{"a":{result},"b":1}}"#), "{stored} {change}");
        } else {
            let refusal = client.refused("POST", &document("k"), format!(r#"{{"update":{changes}}}"#));
            assert_eq!(
                (&refusal[..], read(client, "k")),
                ("409 wrong_type", format!(r#"{{"a":{stored}}}"#)),
                "{change}"
            );
        }
    }
}

#[test]
fn an_assignment_replaces_earlier_increments() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    for (change, number) in [
        (r#"{"$increment":5}"#, "5"),
        ("100", "100"),
        (r#"{"$increment":0.5}"#, "100.5"),
        (r#"{"$increment":-30}"#, "70.5"),
        ("1.25", "1.25"),
        (r#"{"$increment":1}"#, "2.25"),
    ] {
        update(client, "k", &format!(r#"{{"n":{change}}}"#));
        assert_eq!(read(client, "k"), format!(r#"{{"n":{number}}}"#));
    }
    update(client, "counter", r#"{"views":{"$increment":5}}"#);
    put(client, "counter", r#"{"views":6}"#);
    assert_eq!(client.get(&key("maps", "counter"))["value"], json!({ "views_counter": 6 }));
}

#[test]
fn an_unset_with_a_context_keeps_a_number_that_has_changed_since() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    put(client, "k", r#"{"changed":10,"same":10}"#);
    let context = client.get(&document("k"))["context"].clone();
    update(client, "k", r#"{"changed":{"$increment":1}}"#);
    let unset = json!({ "changed": { "$unset": true }, "same": { "$unset": true } });
    client.write("POST", &document("k"), json!({ "update": unset, "context": context }));
    assert_eq!(read(client, "k"), r#"{"changed":11}"#);
}

#[test]
fn fields_that_share_a_name_are_siblings_and_no_operation_drops_them() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let fields =
        json!({ "a_counter": 1, "a_set": ["x"], "a_map": { "n_counter": 1 }, "b_register": "x", "b_flag": true });
    client.write("PUT", &key("maps", "k"), json!({ "value": fields }));
    update(client, "k", r#"{"a":{"$increment":1}}"#);
    let value = read(client, "k");
    assert_eq!(value, r#"{"a":{"$siblings":[2,{"n":1},{"$set":["x"]}]},"b":{"$siblings":["x",true]}}"#);
    put(client, "k", &value);
    put(client, "copy", &value);
    assert_eq!([read(client, "k"), read(client, "copy")], [value.as_str(); 2]);
    let names = client.get(&(key("maps", "k") + "/fields?document=true&limit=1"));
    let siblings = json!([{ "type": "number", "value": 2 }, { "type": "object" }, { "type": "set" }]);
    assert_eq!(names["fields"], json!([{ "name": "a", "type": "siblings", "siblings": siblings }]));
    update(client, "k", r#"{"a":null,"b":{"$unset":true}}"#);
    assert_eq!(read(client, "k"), r#"{"a":null}"#);
}

#[test]
fn conditions_see_the_value_that_a_read_returns() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let stored = r#"{"list":[1,"x"],"none":null,"pin":1234,"set":{"$set":["x"]},"usage":{"calls":4.35},"zip":"7"}"#;
    put(client, "k", stored);
    update(
        client,
        "k",
        r#"{"usage":{"calls":{"$increment":-4}},"seen":{"$now":true},"due":{"$time":"2999-01-01T00:00:00+02:00"}}"#,
    );
    let (now, year) = (json!({ "$now": true }), |year: u32| json!({ "$time": format!("{year}-01-01T00:00:00Z") }));
    // The first operand holds, and the second fails.
    for (field, comparison, operands) in [
        (json!(["usage", "calls"]), "equals", json!([0.35, 4.35])),
        (json!("usage.calls"), "at_most", json!([0.35, 0.3])),
        (json!("pin"), "equals", json!([1234.0, "1234"])),
        (json!("zip"), "not_equals", json!([7, "7"])),
        (json!("zip"), "at_least", json!(["10", 1])),
        (json!("pin"), "one_of", json!([[1, 1234], []])),
        (json!("pin"), "greater_than", json!([1233, 1234])),
        (json!("missing"), "less_than", json!([1, 0])),
        (json!("none"), "equals", json!([null, false])),
        (json!("none"), "exists", json!([true, false])),
        (json!(["usage", "missing"]), "exists", json!([false, true])),
        (json!("list"), "contains", json!([1, "1"])),
        (json!("list"), "equals", json!([[1.0, "x"], ["x", 1]])),
        (json!("set"), "lacks", json!(["y", "x"])),
        (json!("seen"), "at_most", json!([now, year(2020)])),
        (json!("due"), "greater_than", json!([now, year(2999)])),
    ] {
        let statuses = [0, 1].map(|at| {
            let require = json!([{ "field": field, comparison: operands[at] }]);
            client.text("POST", &document("k"), &json!({ "require": require, "update": {} }).to_string()).0
        });
        assert_eq!(statuses, [204, 412], "{field} {comparison} {operands}");
    }
    for field in [json!(["list", "0"]), json!("zip"), json!("set"), json!("usage")] {
        let body = json!({ "require": [{ "field": field, "at_most": 9999 }], "update": {} });
        assert_eq!(client.refused("POST", &document("k"), body), "412 precondition_failed", "{field}");
    }
}

#[test]
fn malformed_and_excessive_documents_write_nothing() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let stored = format!(r#"{{"card":{{"number":1}},"large":["{}"],"n":{}}}"#, "x".repeat(1 << 20), "9".repeat(400));
    put(client, "k", &stored);
    let nested = |open: &str, close: &str, depth| format!(r#"{{"a":{}1{}}}"#, open.repeat(depth), close.repeat(depth));
    for (changes, reason) in [
        (nested(r#"{"a":"#, "}", 100_000), "too deep"),
        (nested(r#"{"a":"#, "}", 100), "nested"),
        (nested("[", "]", 33), "nested"),
        (format!(r#"{{"a":{}}}"#, "9".repeat(1 << 20)), "digits"),
        (r#"{"a":1e999999999}"#.into(), "digits"),
        (r#"{"a":[1e-401]}"#.into(), "digits"),
        (r#"{"n":{"$increment":1.5}}"#.into(), "digits"),
        (r#"{"large":{"$append":[1]}}"#.into(), "limited"),
        (
            json!({ "a": { "$add": Vec::from_iter((0..200_001).map(|it| it.to_string())) } }).to_string(),
            "update_elements_max",
        ),
        (r#"{"card.number":{"$unset":true}}"#.into(), "dots"),
        (r#"{"a":1,"a":2}"#.into(), "more than once"),
        (r#"{"a":{"$inc":1}}"#.into(), "unknown"),
        (r#"{"a":{"$increment":1,"b":2}}"#.into(), "only key"),
        (r#"{"a":{"$increment":"1"}}"#.into(), "must be a number"),
        (r#"{"a":{"$time":"2030-01-31"}}"#.into(), "RFC 3339"),
        (r#"{"a":{"$set":[1]}}"#.into(), "must be a string"),
        (r#"{"a":[{"$set":[]}]}"#.into(), "inside a list"),
        (r#"{"a":{"$replace":{"b":{"$increment":1}}}}"#.into(), "replacement"),
    ] {
        let body = format!(r#"{{"update":{{"first":1,{}}}"#, &changes[1..]);
        let (status, problem) = client.text("POST", &document("k"), &body);
        assert!((400..500).contains(&status) && problem.contains(reason), "{reason}: {status} {problem}");
    }
    assert!(read(client, "k") == stored);
}

#[test]
fn parts_watches_and_deadlines_use_the_same_values() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let (props, naming) =
        ("/v1/types/maps/buckets/b/props?document=true", |name| json!({ "props": { "expire_at_field": name } }));
    assert_eq!(client.refused("PATCH", props, naming("meta.ends")), "422 invalid");
    for name in ["cash_register_register", "ends"] {
        client.write("PATCH", props, naming(name));
        assert_eq!(client.get(props)["props"]["expire_at_field"], name);
    }
    put(client, "k", r#"{"ends":4102444800,"in":{"stock":10,"tags":{"$set":["a"]}}}"#);
    update(client, "k", r#"{"ends":{"$increment":3600},"in":{"stock":{"$increment":-3}}}"#);
    let read = client.get(&document("k"));
    assert_eq!(
        (&read["value"]["ends"], &read["expires_at"]),
        (&json!(4102448400_u64), &json!("2100-01-01T01:00:00.000Z"))
    );
    assert_eq!(Watcher::with_query(&server, &key("maps", "k"), "?document=true").state()["value"], read["value"]);
    let mut part = |part: &str| client.get(&format!("{}/{part}&document=true", key("maps", "k")));
    let names = json!([{ "name": "stock", "type": "number", "value": 7 }, { "name": "tags", "type": "set" }]);
    assert_eq!(part("fields?field=in")["fields"], names);
    assert_eq!(part("count?field=in")["count"], 2);
    assert_eq!(part("members?field=in&field=tags")["members"], json!(["a"]));
    assert_eq!(part("value?field=in")["value"], read["value"]["in"]);
    let stock = part("value?field=in&field=stock");
    assert_eq!(stock["value"], 7);
    client.write(
        "POST",
        &document("k"),
        json!({ "update": { "in": { "stock": { "$unset": true } } }, "context": stock["context"] }),
    );
    update(client, "k", r#"{"ends":{"$time":"2101-01-01T00:00:00Z"}}"#);
    let read = client.get(&document("k"));
    assert_eq!(
        (&read["value"]["in"], &read["expires_at"]),
        (&json!({ "tags": { "$set": ["a"] } }), &json!("2101-01-01T00:00:00.000Z"))
    );
    let unset_time = r#"{"update":{"ends":{"$time":"1970-01-01T00:00:00Z"}}}"#;
    assert_eq!(client.refused("POST", &document("k"), unset_time), "422 invalid");
}

/// Each client changes the same document through its own server. No change may be lost.
pub fn check_concurrent_changes(servers: &[&Server], rounds: usize) {
    let clients = 6;
    put(&mut Client::of(servers[0]), "busy", r#"{"whole":100,"fraction":0.5,"list":[],"set":{"$set":[]}}"#);
    std::thread::scope(|scope| {
        for number in 0..clients {
            scope.spawn(move || {
                let client = &mut Client::patient(servers[number % servers.len()]);
                for round in 0..rounds {
                    let id = format!("{number}-{round}");
                    for changes in [
                        json!({ "whole": { "$increment": 1 }, "set": { "$add": [id] }, format!("own {number}"): round }),
                        json!({ "fraction": { "$increment": 0.25 } }),
                        json!({ "fraction": { "$increment": 1 } }),
                        json!({ "list": { "$append": [id, "dropped"], "$remove": ["dropped"] } }),
                    ] {
                        update(client, "busy", &changes.to_string());
                    }
                }
            });
        }
    });
    let (value, count) = (&Client::of(servers[0]).get(&document("busy"))["value"], clients * rounds);
    assert_eq!(
        (value["whole"].as_f64(), value["fraction"].as_f64()),
        (Some(100.0 + count as f64), Some(0.5 + 1.25 * count as f64))
    );
    assert_eq!(
        [&value["list"], &value["set"]["$set"]].map(|items| items.as_array().unwrap().len()),
        [count + 1, count]
    );
    assert!((0..clients).all(|number| value[format!("own {number}")] == rounds - 1), "{value}");
}
