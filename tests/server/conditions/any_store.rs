//! Conditions and map replacements, on the store that the environment selects.

use ombak::message::generated::MapUpdate;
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
    let inner = json!({ "n_counter": 5, "r_register": "a", "f_flag": true, "s_set": ["a"], "empty_map": {} });
    client.write("PUT", path, json!({ "value": { "m_map": inner } }));
    let cases = [
        ("n_counter", "equals", json!(["5", 4])),
        ("n_counter", "at_least", json!([5, 6])),
        ("n_counter", "at_most", json!([5, 4])),
        ("r_register", "equals", json!(["a", ""])),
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
