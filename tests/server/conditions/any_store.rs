//! Conditions and map replacements, on the store that the environment selects.

use ombak::internals::message::generated::MapUpdate;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use serde_json::{Value as Json, json};

use crate::requests::{allow_siblings, in_counter, in_flag, in_map, in_register, in_set, map, put, update};
use crate::support::{Server, cluster_env, sized, text, wait_until};
use crate::v1::{Client, key};

const FAILED: &str = "412 precondition_failed";

#[test]
fn conditions_decide_updates_over_http_and_pbc() {
    let (server, path) = (Server::start(), &key("maps", "k"));
    let client = &mut Client::of(&server);
    let inner = json!({ "n_counter": 5, "r_register": "a", "price_register": "9.90", "price_counter": -2, "f_flag": true, "s_set": ["a"], "empty_map": {} });
    client.write("PUT", path, json!({ "value": { "m_map": inner } }));
    let cases = [
        ("n_counter", "equals", json!(["5", 4])),
        ("n_counter", "at_least", json!([5, 6])),
        ("n_counter", "at_most", json!([5, 4])),
        ("r_register", "equals", json!(["a", ""])),
        ("price_register", "at_least", json!([9.9, "9.90000000000000000001"])),
        ("price_register", "at_most", json!([10, -10])),
        ("price_register", "sum_at_least", json!([7.9, 7.91])),
        ("price_register", "sum_at_most", json!([7.9, 7.89])),
        ("n_register", "sum_at_least", json!([5, 5.5])),
        ("missing_register", "sum_at_most", json!([0, -1])),
        ("f_flag", "equals", json!([true, false])),
        ("s_set", "contains", json!([{ "base64": "YQ==" }, "b"])),
        ("s_set", "lacks", json!(["b".repeat(70_000), "a"])),
        ("empty_map", "exists", json!([true, false])),
        ("missing_counter", "equals", json!([0, 1])),
        ("missing_flag", "equals", json!([false, true])),
        ("missing_set", "exists", json!([false, true])),
    ];
    for (field, predicate, operands) in &cases {
        let [holds, fails] = [0, 1].map(|at| json!({ "field": ["m_map", field], *predicate: operands[at] }));
        let [applied, refused] = [json!([holds]), json!([holds, fails])]
            .map(|require| json!({ "require": require, "update": { "applied_counter": "1" } }).to_string());
        let named = format!("require[1] is not met: m_map.{field} {predicate}");
        let (status, problem) = client.text("POST", path, &refused);
        assert!(status == 412 && problem.contains(&named) && problem.contains("\"condition\":1"), "{problem}");
        assert!(text(&server.ombak(&["update", "maps/b", "k", &refused]).stderr).contains(&named));
        assert_eq!(client.text("POST", path, &applied).0, 204);
        server.printed(&["update", "maps/b", "k", &applied]);
    }
    assert_eq!(client.get(path)["value"]["applied_counter"], 2 * cases.len());
    assert_eq!(client.refused("POST", path, json!({ "require": [{ "field": "no_register", "equals": "" }] })), FAILED);
    for field in ["r_register", "missing_register"] {
        let require = json!([{ "field": ["m_map", field], "at_most": 1e99 }]);
        assert_eq!(client.refused("POST", path, json!({ "require": require })), FAILED);
    }

    server.connect().ask(&allow_siblings("b"));
    let (count, add) = (r#"{"require":[{"at_most":0}],"increment":1}"#, r#"{"require":[{"lacks":1}],"add":1}"#);
    for (bucket, kind, body) in
        [("counters/b", "counter", count), ("default/b", "counter", count), ("sets/b", "set", add)]
    {
        let command = ["update", bucket, "k", body, "--as", kind];
        server.printed(&command);
        assert!(text(&server.ombak(&command).stderr).contains("precondition failed"), "{bucket}");
    }
}

#[test]
fn malformed_and_excessive_conditions_write_nothing() {
    let (server, path) = (Server::start(), &key("maps", "k"));
    let client = &mut Client::of(&server);
    for require in [
        json!(null),
        json!([{}]),
        json!([{ "at_least": 0 }]),
        json!([{ "field": "n", "exists": false }]),
        json!([{ "field": "m_map.s_set", "lacks": 0 }]),
        json!([{ "field": "n_counter", "above": 0 }]),
        json!([{ "field": "n_counter", "at_most": 0.5 }]),
        json!([{ "field": "n_counter", "at_least": 0, "at_most": 0 }]),
        json!([{ "field": "n_counter", "lacks": 0 }]),
        json!([{ "field": "r_register", "at_least": "ten" }]),
        json!([{ "field": "n_counter", "sum_at_least": 0 }]),
        json!([{ "field": ["s_set", "n_counter"], "equals": 0 }]),
        json!([{ "field": vec!["m_map"; 65], "exists": false }]),
    ] {
        assert_eq!(client.refused("POST", path, json!({ "require": require })), "422 invalid", "{require}");
    }
    for (count, bytes) in [(101, 1), (2, 600_000)] {
        let require = vec![json!({ "field": "s_set", "lacks": "x".repeat(bytes) }); count];
        assert_eq!(client.refused("POST", path, json!({ "require": require })), "413 over_limit");
    }
    let plain = json!({ "require": [{ "exists": true }], "value": "v" });
    assert_eq!(client.refused("PUT", &key("default", "k"), plain), "422 invalid");
    assert_eq!(client.text("POST", "/types/maps/buckets/b/datatypes/k", r#"{"require":[{"exists":true}]}"#).0, 400);
    assert_eq!(client.text("GET", path, "").0, 404);
}

#[test]
fn a_retry_must_have_the_same_conditions_but_does_not_check_them() {
    let server = Server::start();
    let send = |method, id, body: Json| {
        Client::of(&server).send(method, &key("maps", "k"), &[&format!("Idempotency-Key: {id}")], &body.to_string()).0
    };
    let create = |exists| send("POST", "a", json!({ "require": [{ "exists": exists }] }));
    assert_eq!([true, false, false, true].map(create), [412, 204, 204, 422]);
    assert_eq!(["a", "b"].map(|id| send("POST", id, json!({}))), [422, 204]);
    assert_eq!(send("PUT", "b", json!({ "value": {} })), 422);
}

#[test]
fn a_delete_checks_its_conditions() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let path = &key("maps", "lease");
    let owned_by = |owner: &str| json!([{ "field": "owner_register", "equals": owner }]);
    let delete = |client: &mut Client, way: usize, owner: &str| match way {
        0 => client.text("DELETE", path, &json!({ "require": owned_by(owner) }).to_string()).0 == 204,
        1 => {
            let writes = json!({ "writes": [{ "key": "lease", "delete": true, "require": owned_by(owner) }] });
            batch(client, "", None, &writes) == [204]
        }
        _ => {
            let body = json!({ "delete": true, "require": owned_by(owner) }).to_string();
            server.ombak(&["update", "maps/b", "lease", &body]).status.success()
        }
    };
    for way in 0..3 {
        client.write("POST", path, json!({ "update": { "owner_register": "ann" } }));
        assert!(!delete(client, way, "bob"));
        assert_eq!(client.get(path)["value"]["owner_register"], "ann");
        assert_eq!([(); 2].map(|()| delete(client, way, "ann")), [true, false]);
        assert_eq!(client.text("GET", path, "").0, 404);
    }
    let exists = json!({ "require": [{ "exists": true }] });
    assert_eq!(client.refused("DELETE", &key("default", "k"), exists), "409 wrong_type");
}

/// Returns the status of each write.
fn batch(client: &mut Client, query: &str, idempotency_key: Option<&str>, body: &Json) -> Vec<u64> {
    let header = idempotency_key.map(|key| format!("Idempotency-Key: {key}"));
    let path = format!("/v1/types/maps/buckets/b/write{query}");
    let (status, body, _) = client.send("POST", &path, header.as_deref().as_slice(), &body.to_string());
    assert_eq!(status, 200, "{body}");
    let results = serde_json::from_str::<Json>(&body).unwrap()["results"].take();
    results.as_array().unwrap().iter().map(|result| result["status"].as_u64().unwrap()).collect()
}

fn debit(amount: i64) -> Json {
    let require = json!([{ "field": "n_counter", "at_least": amount }]);
    json!({ "key": "ann", "require": require, "update": { "n_counter": -amount } })
}

#[test]
fn an_ordered_batch_with_an_invalid_write_applies_none() {
    let mut server =
        Server::start_with(&[("OMBAK_OBJECT_SIZE_BYTES_MAX", "1000"), ("OMBAK_MEMBER_SIZE_BYTES_MAX", "5")]);
    server.printed(&["props", "set", "maps/b", r#"{"props":{"expire_at_field":"until_register"}}"#]);
    let client = &mut Client::of(&server);
    client.write("POST", &key("maps", "ann"), json!({ "update": { "n_counter": 100 } }));
    for (credit, status) in [
        (json!({ "key": "bob", "update": { "n_counter": 30.5 } }), 422),
        (json!({ "key": "bob", "update": { "n_counter": null } }), 422),
        (json!({ "key": "bob", "update": { "n": 30 } }), 422),
        (json!({ "key": "bob", "updates": { "n_counter": 30 } }), 422),
        (json!({ "key": "", "update": { "n_counter": 30 } }), 422),
        (json!({ "key": "bob", "update": { "until_register": 1_900_000_000_000_u64 } }), 422),
        (json!({ "key": "bob", "update": { "s_set": { "add": "too long" } } }), 413),
        (json!({ "key": "bob", "require": [{ "at_least": 1 }] }), 422),
        (json!({ "key": "bob", "remove": "s_set", "context": "AAAA" }), 422),
        (json!({ "key": "bob", "if_match": "unquoted" }), 400),
        (json!({ "key": "bob", "bucket": "other" }), 422),
    ] {
        let body = json!({ "stop_on_failure": true, "writes": [debit(30), credit, debit(1)] });
        assert_eq!(batch(client, "", Some("1"), &body), [424, status, 424], "{credit}");
    }
    if !cluster_env().is_empty() {
        let credit = json!({ "key": "bob", "update": { "r_register": "v".repeat(5 << 20) } });
        let body = json!({ "stop_on_failure": true, "writes": [debit(30), credit] });
        assert_eq!(batch(client, "", None, &body), [424, 413]);
        server.expect_warning("a write is larger than");
    }
    assert_eq!(client.get(&key("maps", "ann"))["value"]["n_counter"], 100);

    let puts = json!({ "stop_on_failure": true, "writes": [{ "key": "a", "value": "v" }, { "key": "b", "value": "v".repeat(1001) }] });
    let results = client.text("POST", "/v1/types/default/buckets/b/write", &puts.to_string()).1;
    assert!(results.contains("413") && client.text("GET", &key("default", "a"), "").0 == 404, "{results}");
}

#[test]
fn the_retry_of_an_ordered_batch_succeeds_although_a_write_has_become_invalid() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let writes = ["ann", "bob"].map(|key| json!({ "key": key, "update": { format!("{key}_register"): "x" } }));
    let body = json!({ "stop_on_failure": true, "writes": writes });
    assert_eq!(batch(client, "", Some("1"), &body), [204, 204]);
    server.printed(&["props", "set", "maps/b", r#"{"props":{"expire_at_field":"bob_register"}}"#]);
    assert_eq!(["1", "2"].map(|id| batch(client, "", Some(id), &body)), [[204, 204], [424, 422]]);
}

#[test]
fn a_final_refusal_holds_for_every_attempt() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let path = &key("maps", "ann");
    let enough = json!([{ "field": "n_counter", "at_least": 0 }, { "field": "n_counter", "at_least": 30 }]);
    let singles = [
        ("POST", None, json!({ "require": enough, "update": { "n_counter": -30 } })),
        ("DELETE", None, json!({ "require": enough })),
        ("PUT", Some("If-Match: *"), json!({ "value": {} })),
        ("POST", None, json!({ "remove": "n_counter" })),
    ];
    let send_all = |client: &mut Client, query: &str| -> Vec<_> {
        let send = |(id, (method, header, body)): (usize, &(&str, Option<&str>, Json))| {
            let id = format!("Idempotency-Key: {id}");
            let headers: Vec<_> = header.iter().copied().chain([&*id]).collect();
            let (status, body, _) = client.send(method, &format!("{path}{query}"), &headers, &body.to_string());
            let mut problem: Json = serde_json::from_str(&body).unwrap_or_default();
            // Only a failed condition keeps its detail.
            problem["detail"] = if status == 412 { problem["detail"].take() } else { Json::Null };
            (status, problem)
        };
        singles.iter().enumerate().map(send).collect()
    };
    let credit = json!({ "key": "bob", "update": { "n_counter": 30 } });
    let transfer = json!({ "stop_on_failure": true, "writes": [debit(30), credit] });
    let unordered = json!({ "writes": [debit(30), { "key": "ann", "update": { "seen_counter": 1 } }] });

    let refusals = send_all(client, "?final=true");
    assert_eq!(refusals.iter().map(|(status, _)| *status).collect::<Vec<_>>(), [412, 412, 412, 409]);
    assert_eq!(batch(client, "?final=true", Some("transfer"), &transfer), [412, 424]);
    assert_eq!(batch(client, "", Some("open"), &transfer), [412, 424]);
    assert_eq!(batch(client, "?final=true", Some("unordered"), &unordered), [412, 204]);
    client.write("POST", path, json!({ "update": { "n_counter": 100 } }));
    for query in ["?final=true", ""] {
        assert_eq!(send_all(client, query), refusals);
        assert_eq!(batch(client, query, Some("transfer"), &transfer), [412, 424]);
        assert_eq!(batch(client, query, Some("unordered"), &unordered), [412, 204]);
    }
    assert_eq!(batch(client, "", Some("open"), &transfer), [204, 204]);
    assert_eq!(client.get(path)["value"], json!({ "n_counter": 70, "seen_counter": 1 }));
    assert_eq!(client.send("POST", path, &["Idempotency-Key: 0"], "{}").0, 422);
    assert_eq!(client.refused("POST", &format!("{path}?final=true"), "{}"), "422 invalid");
}

#[test]
fn only_the_embedded_store_has_transactions() {
    let server = Server::start();
    let client = &mut Client::of(&server);
    let write = json!({ "atomic": true, "writes": [{ "key": "k", "update": { "n_counter": 1 } }] });
    for (route, body) in [("write", write), ("get", json!({ "atomic": true, "keys": ["k"] }))] {
        let (status, body) = client.text("POST", &format!("/v1/types/maps/buckets/b/{route}"), &body.to_string());
        let expected = if cluster_env().is_empty() { (200, false) } else { (409, true) };
        assert_eq!((status, body.contains("keep related values in one map")), expected, "{body}");
    }
    assert_eq!(client.text("GET", &key("maps", "k"), "").0, if cluster_env().is_empty() { 200 } else { 404 });
}

#[test]
fn an_expired_map_counts_as_missing() {
    let (server, path) = (Server::start(), &key("brief", "k"));
    server.create_type("brief", r#"{"datatype":"map","expire_after_ms":1000}"#);
    let client = &mut Client::of(&server);
    client.write("PUT", path, json!({ "value": { "n_counter": 1 } }));
    wait_until("the map expires", || client.text("GET", path, "").0 == 404);
    assert_eq!(client.refused("POST", path, json!({ "require": [{ "field": "n_counter", "at_least": 1 }] })), FAILED);
}

#[test]
fn a_replacement_with_a_context_requires_an_unchanged_map() {
    let (mut server, path, copy) = (Server::start(), &key("maps", "k"), &key("maps", "copy"));
    let client = &mut Client::of(&server);
    let members: Vec<_> = (0..1500).collect();
    client.write("PUT", path, json!({ "value": { "n_counter": 5, "s_set": members, "f_flag": true } }));
    server.connect().ask(&put("maps", "b", "k", "sibling"));
    let mut edited = client.get(path);
    edited["value"] = json!({ "n_counter": 2, "s_set": ["7"], "r_register": null });
    for path in [path, copy] {
        client.write("PUT", path, edited.clone());
        assert_eq!(client.refused("PUT", path, &edited), FAILED);
        assert_eq!(client.get(path)["value"], edited["value"]);
    }
    assert_eq!(client.get(path)["siblings"][0]["value"], "sibling");
    let before_delete = client.get(copy);
    client.write("DELETE", copy, Json::Null);
    assert_eq!(client.refused("PUT", copy, before_delete), FAILED);
    client.write("PUT", copy, json!({ "value": {} }));
    assert_eq!(client.get(copy)["value"], json!({}));
    for body in [
        r#"{"value":{"name":1}}"#,
        r#"{"value":{},"update":{}}"#,
        r#"{"value":{},"type":"set"}"#,
        r#"{"value":{},"etag":"x"}"#,
    ] {
        assert_eq!(client.refused("PUT", path, body), "422 invalid");
    }
    // As in an update, each removed member leaves a tombstone. Cassandra warns when a read passes 1,000 of them.
    let warnings = server.warnings();
    assert!(warnings.iter().all(|line| line.contains("tombstone_warn_threshold")), "{warnings:?}");
}

#[test]
fn a_replacement_with_an_oversized_difference_is_refused_only_if_other_servers_may_write() {
    let (mut server, path) = (Server::start_with(&[("OMBAK_UPDATE_ELEMENTS_MAX", "10")]), &key("maps", "k"));
    let client = &mut Client::of(&server);
    for field in 0..11 {
        client.write("POST", path, json!({ "update": { format!("f{field}_counter"): 5 } }));
    }
    let (before, replacement) = (client.get(path), json!({ "value": { "f0_counter": 4 } }));
    if cluster_env().is_empty() {
        client.write("PUT", path, replacement.clone());
        assert_eq!(client.get(path)["value"], replacement["value"]);
    } else {
        assert_eq!(client.refused("PUT", path, replacement), "413 over_limit");
        assert_eq!(client.get(path)["value"], before["value"]);
        server.warnings();
    }
}

#[test]
fn a_batch_whose_response_exhausts_the_memory_for_responses_does_not_block_its_own_writes() {
    let server = Server::start_with(&[("OMBAK_BUFFERED_BYTES_MAX", "2MiB"), ("OMBAK_FRAME_SIZE_BYTES_MAX", "1MiB")]);
    let (client, large) = (&mut Client::of(&server), "v".repeat(500_000));
    for name in ["updated", "replaced", "with_sibling"] {
        client.write("PUT", &key("maps", name), json!({ "value": { "r_register": large } }));
    }
    server.connect().ask(&put("maps", "b", "with_sibling", &large));
    let increment = |name| json!({ "key": name, "update": { "n_counter": 1 } });
    let writes =
        [increment("updated"), json!({ "key": "replaced", "value": { "n_counter": 1 } }), increment("with_sibling")];
    let (path, body) = ("/v1/types/maps/buckets/b/write?return_body=true", json!({ "writes": writes }).to_string());
    let response: Json = serde_json::from_str(&client.text("POST", path, &body).1).unwrap();
    for result in [0, 1, 2].map(|index| &response["results"][index]) {
        assert_eq!(result["object"]["value"]["n_counter"], 1, "{} {}", result["error"], result["object"]["error"]);
    }
}

#[test]
fn a_batch_replaces_maps_checks_conditions_and_returns_objects() {
    let server = Server::start();
    let require = json!([{ "field": "n_counter", "at_least": 1 }]);
    let sale = json!({ "key": "k", "require": require, "update": { "n_counter": -1 } });
    let writes = json!([{ "key": "k", "value": { "n_counter": 1 } }, sale, sale, { "key": "k", "delete": true }]);
    let (path, body) = ("/v1/types/maps/buckets/b/write?return_body=true", json!({ "writes": writes }).to_string());
    let response: Json = serde_json::from_str(&Client::of(&server).text("POST", path, &body).1).unwrap();
    let summary = |result: &Json| json!([result["status"], result["object"]["value"]["n_counter"]]);
    let results: Json = response["results"].as_array().unwrap().iter().map(summary).collect();
    assert_eq!(results, json!([[204, 1], [204, 0], [412, null], [204, null]]));
}

#[test]
fn an_edit_does_not_override_concurrent_removals_of_unchanged_values() {
    let (server, path) = (Server::start(), &key("maps", "k"));
    let client = &mut Client::of(&server);
    let members: Vec<_> = (0..600).map(|number| number.to_string()).chain(["a".to_owned()]).collect();
    let inner =
        json!({ "s_set": members, "t_set": ["old"], "f_flag": true, "gone_register": "x", "n_counter": i64::MIN });
    client.write("PUT", path, json!({ "value": { "m_map": inner } }));
    let mut edited = client.get(path);
    edited["value"]["m_map"]["s_set"] = json!(["a", "c"]);
    edited["value"]["m_map"]["t_set"] = json!([]);
    edited["value"]["m_map"]["n_counter"] = json!(7);
    client.write("PUT", path, edited.clone());
    let removals = json!({ "remove": "gone_register", "update": { "s_set": { "remove": "a" }, "f_flag": false } });
    client.write("POST", path, json!({ "update": { "m_map": removals }, "context": edited["context"] }));
    assert_eq!(
        client.get(path)["value"]["m_map"],
        json!({ "s_set": ["c"], "t_set": [], "f_flag": false, "n_counter": 7 })
    );
}

#[test]
fn concurrent_increments_return_distinct_values() {
    let server = &Server::start();
    let writes: Vec<_> = (0..8).map(|key| json!({ "key": key.to_string(), "increment": 1 })).collect();
    let batch = json!({ "writes": writes }).to_string();
    let requests = [("keys/7", "1", "/value"), ("write", &batch, "/results/7/object/value")];
    let draw_numbers = || {
        let mut client = Client::of(server);
        Vec::from_iter(requests.iter().cycle().take(30).map(|(path, body, pointer)| {
            let response = client.text("POST", &format!("/v1/types/counters/buckets/b/{path}?return_body=true"), body);
            serde_json::from_str::<Json>(&response.1).unwrap().pointer(pointer).unwrap().as_u64().unwrap()
        }))
    };
    let mut numbers =
        std::thread::scope(|scope| [(); 8].map(|()| scope.spawn(draw_numbers)).map(|it| it.join().unwrap()).concat());
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(1..=240));
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![vec(any::<u8>(), 0..4), "(base64|base64:/w==|value|context|a_set|.{0,3})".prop_map(String::into_bytes)]
}

fn fields(depth: u32) -> BoxedStrategy<Vec<MapUpdate>> {
    let inner = if depth == 0 { Just(Vec::new()).boxed() } else { fields(depth - 1) };
    let field = prop_oneof![
        prop_oneof![any::<i64>(), -1..2_i64, Just(i64::MIN), Just(i64::MAX)].prop_map(|amount| in_counter("", amount)),
        proptest::option::of(bytes())
            .prop_map(|value| MapUpdate { register_op: value.map(Into::into), ..in_register("", "") }),
        any::<bool>().prop_map(|is_enabled| in_flag("", is_enabled)),
        vec(bytes(), 0..4).prop_map(|members| {
            let mut set = in_set("", &[], &[]);
            set.set_op.as_mut().unwrap().adds = members.into_iter().map(Into::into).collect();
            set
        }),
        inner.prop_map(|inner| in_map("", &[], &inner)),
    ];
    let named = |(name, mut update): (Vec<u8>, MapUpdate)| {
        update.field.as_mut().unwrap().name = Some(name.into());
        update
    };
    proptest::collection::btree_map(bytes(), field, 0..7)
        .prop_map(move |all| all.into_iter().map(named).collect())
        .boxed()
}

#[test]
fn a_get_followed_by_a_put_copies_any_map() {
    let server = Server::start();
    Client::of(&server).write("PUT", &key("maps", "edited"), json!({ "value": {} }));
    let config = Config { cases: sized(40, 2000), failure_persistence: None, ..Config::default() };
    let outcome = TestRunner::new(config).run(&fields(3), |fields| {
        let (client, name) = (&mut Client::of(&server), fastrand::u64(..).to_string());
        server.connect().ask(&update("maps", &name, map(&[], &fields)));
        let original = client.get(&key("maps", &name));
        let edit = json!({ "value": original["value"], "context": client.get(&key("maps", "edited"))["context"] });
        for (target, body) in [
            (name + "-copy", original.clone()),
            ("reused".into(), json!({ "value": original["value"] })),
            ("edited".into(), edit),
        ] {
            client.write("PUT", &key("maps", &target), body);
            prop_assert_eq!(&client.get(&key("maps", &target))["value"], &original["value"]);
        }
        Ok(())
    });
    outcome.unwrap();
}
