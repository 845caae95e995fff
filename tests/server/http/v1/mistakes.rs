//! Writes that must not have an effect which their author did not intend, on the store that the environment selects.

use serde_json::{Value as Json, json};

use crate::requests::{in_counter, map, update};
use crate::support::{Server, text};
use crate::v1::{Client, key};

#[test]
fn an_ignored_removal_creates_neither_objects_nor_fields() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let in_room = |operation| json!({ "update": { "players_set": operation } });
    let (add, remove) = (json!({ "add": "ann" }), json!({ "remove": "ann" }));
    for (bucket_type, add, mut remove) in
        [("maps", in_room(&add), in_room(&remove)), ("sets", add.clone(), remove.clone())]
    {
        let path = &key(bucket_type, "room");
        client.write("POST", path, add);
        remove["context"] = client.get(path)["context"].take();
        client.write("DELETE", path, Json::Null);
        client.write("POST", &format!("{path}?ignore_absent=true"), remove);
        assert_eq!(client.refused("GET", path, ""), "404 not_found");
    }
    for has_context in [false, true] {
        let path = &key("maps", &has_context.to_string());
        client.write("POST", path, json!({ "update": { "gone_map": in_room(&add), "kept_map": in_room(&add) } }));
        let mut removal =
            json!({ "update": { "gone_map": in_room(&remove), "kept_map": in_room(&remove), "n_counter": 1 } });
        if has_context {
            removal["context"] = client.get(path)["context"].take();
        }
        client.write("POST", path, json!({ "remove": "gone_map" }));
        client.write("POST", &format!("{path}?ignore_absent=true"), removal);
        assert_eq!(client.get(path)["value"], json!({ "kept_map": { "players_set": [] }, "n_counter": 1 }));
    }
}

#[test]
fn a_dotted_name_for_a_nested_field_is_refused_unless_such_a_field_exists() {
    let (server, path) = (Server::start(), &key("maps", "k"));
    let client = &mut Client::of(&server);
    client.write("PUT", path, json!({ "value": { "stock_map": { "left_counter": 5, "in_map": {} } } }));
    let (before, decrement) = (client.get(path), json!({ "update": { "stock_map.left_counter": -1 } }));
    for body in [
        decrement.clone(),
        json!({ "update": { "stock_map": { "update": { "in_map.x_flag": true } } } }),
        json!({ "remove": "stock_map.left_counter" }),
        json!({ "update": { "stock_map.tags_set": { "remove": ["x"] } }, "context": before["context"] }),
        json!({ "require": [{ "field": ["stock_map.left_counter"], "at_most": 0 }], "update": { "n_counter": 1 } }),
    ] {
        assert_eq!(client.refused("POST", path, &body), "422 invalid", "{body}");
        let error = text(&server.ombak(&["update", "maps/b", "k", &body.to_string()]).stderr);
        assert!(error.contains("nest the operation"), "{body}: {error}");
    }
    let replacement = json!({ "value": {}, "require": [{ "field": ["stock_map.left_counter"], "at_most": 0 }] });
    assert_eq!(client.refused("PUT", path, replacement), "422 invalid");
    assert_eq!(client.get(path), before);

    server.connect().ask(&update("maps", "k", map(&[], &[in_counter("stock_map.left", 9)])));
    client.write("POST", path, json!({ "update": { "site_map.xml_counter": 1 } }));
    server.printed(&["update", "maps/b", "k", &decrement.to_string()]);
    client.write("POST", path, decrement);
    let read = client.get(path);
    client.write("PUT", path, read);
    assert_eq!(client.get(path)["value"]["stock_map.left_counter"], 7);
}

#[test]
fn the_removal_of_a_dotted_field_can_be_repeated() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let path = &key("maps", "k");
    let ignoring = &format!("{path}?ignore_absent=true");
    let fields = json!({ "site_map": {}, "site_map.gone_set": ["a"] });
    client.write("PUT", path, json!({ "value": { "site_map": fields, "site_map.gone_set": ["a"] } }));
    let mut removal =
        json!({ "remove": "site_map.gone_set", "update": { "site_map": { "remove": "site_map.gone_set" } } });
    let without_context = removal.clone();
    removal["context"] = client.get(path)["context"].take();
    for _ in 0..2 {
        server.printed(&["update", "maps/b", "k", &without_context.to_string(), "--idempotency-key", "once"]);
    }
    server.printed(&["update", "maps/b", "k", &removal.to_string()]);
    client.write("POST", path, removal);
    client.write("POST", ignoring, without_context);
    client.write("POST", ignoring, json!({ "update": { "site_map.gone_set": { "remove": ["a"] } } }));
    let creation = json!({ "update": { "site_map.gone_set": { "add": ["a"] } } });
    assert_eq!(client.refused("POST", ignoring, creation), "422 invalid");
    assert_eq!(client.get(path)["value"], json!({ "site_map": { "site_map": {} } }));
}

/// Checks that a write to `k` is refused alone, in a batch and in a transaction.
#[track_caller]
fn expect_invalid(client: &mut Client, method: &str, bucket_type: &str, query: &str, mut body: Json) {
    let path = key(bucket_type, "k");
    assert_eq!(client.refused(method, &format!("{path}{query}"), &body), "422 invalid", "{body}");
    body["key"] = "k".into();
    if method == "DELETE" {
        body["delete"] = true.into();
    }
    for is_atomic in [false, true] {
        let batch = json!({ "atomic": is_atomic, "writes": [body] }).to_string();
        let (_, result) = client.text("POST", &format!("/v1/types/{bucket_type}/buckets/b/write{query}"), &batch);
        // Cassandra refuses every transaction.
        let is_unsupported = is_atomic && std::env::var("OMBAK_STORE").is_ok_and(|store| store == "cassandra");
        let code = if is_unsupported { "conflict" } else { "invalid" };
        assert!(result.contains(&format!(r#""code":"{code}""#)), "{batch}: {result}");
    }
}

#[test]
fn a_removal_with_a_dotted_name_is_refused_if_the_nested_field_exists() {
    let (server, path) = (Server::start(), &key("maps", "k"));
    let client = &mut Client::of(&server);
    let card = json!({ "number_register": "4", "tags_set": ["x"], "owner_map": { "name_register": "Ann" } });
    client.write("PUT", path, json!({ "value": { "card_map": card } }));
    let before = client.get(path);
    for mut removal in [
        json!({ "remove": "card_map.number_register" }),
        json!({ "remove": "card_map.owner_map" }),
        json!({ "remove": "card_map.owner_map.name_register" }),
        json!({ "update": { "card_map": { "remove": "owner_map.name_register" } } }),
        json!({ "update": { "card_map.tags_set": { "remove": "x" } } }),
    ] {
        expect_invalid(client, "POST", "maps", "?ignore_absent=true", removal.clone());
        removal["context"] = before["context"].clone();
        let error = text(&server.ombak(&["update", "maps/b", "k", &removal.to_string()]).stderr);
        assert!(error.contains("nest the operation"), "{removal}: {error}");
        expect_invalid(client, "POST", "maps", "", removal);
    }
    assert_eq!(client.get(path), before);
}

#[test]
fn the_context_of_another_object_is_refused_where_it_would_remove_nothing() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let map = json!({ "value": { "s_set": ["x"], "on_flag": true, "off_flag": false } });
    for name in ["k", "other"] {
        client.write("PUT", &key("maps", name), map.clone());
        client.write("POST", &key("sets", name), json!({ "add": "x" }));
        client.write("POST", &key("counters", name), json!(1));
        client.write("PUT", &key("default", name), json!({ "value": "v" }));
    }
    for (method, bucket_type, mut body) in [
        ("POST", "maps", json!({ "remove": "s_set" })),
        ("POST", "maps", json!({ "update": { "s_set": { "remove": "x" }, "n_counter": 1 } })),
        ("POST", "maps", json!({ "update": { "on_flag": false } })),
        ("POST", "sets", json!({ "remove": "x" })),
        ("PUT", "default", json!({ "value": "new" })),
        ("DELETE", "maps", json!({})),
        ("DELETE", "counters", json!({})),
        ("DELETE", "default", json!({})),
    ] {
        let before = client.get(&key(bucket_type, "k"));
        body["context"] = client.get(&key(bucket_type, "other"))["context"].take();
        let bucket = format!("{bucket_type}/b");
        let output = match method {
            "POST" => Some(server.ombak(&["update", &bucket, "k", &body.to_string()])),
            "DELETE" => Some(server.ombak(&["del", &bucket, "k", "--vclock", body["context"].as_str().unwrap()])),
            _ => None,
        };
        assert!(output.is_none_or(|it| text(&it.stderr).contains("not from a read of this object")), "{body}");
        expect_invalid(client, method, bucket_type, "", body);
        assert_eq!(client.get(&key(bucket_type, "k")), before);
    }
    let other = client.get(&key("maps", "other"));
    client.write("POST", &key("maps", "k"), json!({ "update": { "n_counter": 1 }, "context": other["context"] }));
    client.write("PUT", &key("maps", "copy"), other);
}

#[test]
fn a_batch_entry_with_only_conditions_writes_nothing() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let guard = |key: &str| json!({ "key": key, "require": [{ "field": "n_counter", "at_most": 0 }] });
    let add = json!({ "key": "k", "update": { "n_counter": 1 } });
    let batch = json!({ "stop_on_failure": true, "writes": [guard("absent"), add, guard("k"), add] }).to_string();
    for _ in 0..2 {
        let (_, results, _) = client.send("POST", "/v1/types/maps/buckets/b/write", &["Idempotency-Key: 1"], &batch);
        let results: Json = serde_json::from_str(&results).unwrap();
        assert_eq!([0, 1, 2, 3].map(|at| results["results"][at]["status"].clone()), [204, 204, 412, 424]);
    }
    assert_eq!(client.refused("GET", &key("maps", "absent"), ""), "404 not_found");
}

#[test]
fn a_sum_is_compared_exactly_however_many_digits_it_has() {
    let (server, path) = (Server::start(), &key("maps", "k"));
    let client = &mut Client::of(&server);
    for (register, counter, comparison, bound, status) in [
        ("5.551115123125783e-17", 2_000_000, "sum_at_least", json!(1), 204),
        ("5.551115123125783e-17", 2_000_000, "sum_at_most", json!(2_000_000), 412),
        ("5", 3, "sum_at_most", json!(1e300), 204),
        ("5", 3, "sum_at_least", json!(1e300), 412),
    ] {
        client.write("PUT", path, json!({ "value": { "n_register": register, "n_counter": counter } }));
        let body = json!({ "require": [{ "field": "n_register", comparison: bound }], "update": {} });
        assert_eq!(client.text("POST", path, &body.to_string()).0, status, "{register}: {body}");
    }
}

#[test]
fn increments_accept_whole_numbers_with_a_decimal_point() {
    let (server, path) = (Server::start(), &key("maps", "k"));
    let client = &mut Client::of(&server);
    client.write("POST", path, json!({ "update": { "a_counter": 5.0, "b_counter": { "decrement": 2.0 } } }));
    for amount in [json!(0.5), json!(1e17), json!(true)] {
        assert_eq!(client.refused("POST", path, json!({ "update": { "a_counter": amount } })), "422 invalid");
    }
    assert_eq!(client.get(path)["value"], json!({ "a_counter": 5, "b_counter": -2 }));
}

#[test]
fn a_batch_stops_at_its_first_failure_and_a_retry_completes_it() {
    let (server, path) = (Server::start(), "/v1/types/counters/buckets/b/write");
    let client = &mut Client::of(&server);
    let add = |key: &str| json!({ "key": key, "increment": 1 });
    let debit = json!({ "key": "b", "require": [{ "at_least": 5 }], "decrement": 5 });
    let batch = json!({ "writes": [add("a"), debit, add("b"), add("c")], "stop_on_failure": true }).to_string();
    let send = |client: &mut Client| -> Json {
        let body: Json = serde_json::from_str(&client.send("POST", path, &["Idempotency-Key: 1"], &batch).1).unwrap();
        body["results"].as_array().unwrap().iter().map(|result| result["status"].clone()).collect()
    };
    assert_eq!(send(client), json!([204, 412, 424, 424]));
    assert_eq!(server.printed(&["keys", "counters/b"]), "a\n");
    client.write("POST", &key("counters", "b"), json!(5));
    for _ in 0..2 {
        assert_eq!(send(client), json!([204, 204, 204, 204]));
        assert_eq!(["a", "b", "c"].map(|name| client.get(&key("counters", name))["value"].take()), [1, 1, 1]);
    }
    let other = client.send("POST", path, &["Idempotency-Key: 1"], &batch.replace(r#""c""#, r#""d""#)).1;
    assert!(other.contains(r#"{"key":"a","status":422"#) && other.contains(r#"{"key":"d","status":424"#), "{other}");
    for options in
        [r#""stop_on_failure": "true""#, r#""stop_on_failure": true, "stop_on_failure": false"#, r#""stop": true"#]
    {
        assert_eq!(client.refused("POST", path, format!(r#"{{"writes": [], {options}}}"#)), "422 invalid");
    }
}
