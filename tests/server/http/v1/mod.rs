//! `/v1`. `tests/suites/openapi` compares it with its OpenAPI document.

mod access;
mod any_store;
mod applications;
mod mistakes;
mod search;
mod watch;

use serde_json::json;

use super::{ask, exact_header, expect_status};
use crate::support::Server;
use crate::v1::{Client, key};

#[test]
fn bad_requests_get_a_problem_and_change_nothing() {
    let server =
        Server::start_with(&[("OMBAK_MEMBER_SIZE_BYTES_MAX", "5"), ("OMBAK_STREAM_LIST_KEYS_ENABLED", "false")]);
    let mut client = Client::of(&server);
    let (map, set, plain) = (&key("maps", "k"), &key("sets", "k"), &key("default", "k"));
    client.write("POST", map, json!({ "update": { "n_counter": i64::MAX } }));
    let before = client.get(map);
    let deep = format!("{map}/value?{}", "field=a_map&".repeat(65));
    for (method, path, body, expected) in [
        ("GET", "/v1", "", "404 no_such_route"),
        ("GET", "/v1/types//buckets", "", "404 no_such_route"),
        ("DELETE", &format!("{map}/"), "", "404 no_such_route"),
        ("PATCH", map, "{}", "405 wrong_method"),
        ("GET", &key("none", "k"), "", "404 no_such_type"),
        ("GET", &key("none", "k/watch"), "", "404 no_such_type"),
        ("GET", &key("any", "k"), "", "404 no_such_type"),
        ("GET", set, "", "404 not_found"),
        ("GET", &format!("{set}/members"), "", "404 not_found"),
        ("GET", &format!("{map}/value?field=x_set"), "", "404 no_such_field"),
        ("GET", &format!("{map}/members"), "", "409 wrong_type"),
        ("GET", &format!("{map}/value?field=x"), "", "400 malformed"),
        ("GET", &deep, "", "400 malformed"),
        ("GET", "/v1/types?limit=0", "", "400 malformed"),
        ("GET", "/v1/types?limit=1001", "", "400 malformed"),
        ("GET", "/v1/types?limit=1&limit=2", "", "400 malformed"),
        ("GET", "/v1/types/maps/buckets/b/keys", "", "403 disabled"),
        ("DELETE", &format!("{map}?field=n_counter"), "", "400 malformed"),
        ("DELETE", &format!("{map}?context="), "", "422 invalid"),
        ("DELETE", &format!("{map}?context=AAAA"), "", "422 invalid"),
        ("POST", map, r#"{"remove":"n_counter","context":""}"#, "422 invalid"),
        ("PUT", plain, r#"{"value":"v","context":""}"#, "422 invalid"),
        ("POST", map, "{", "400 malformed"),
        ("POST", map, r#"{"add":"x"}"#, "422 invalid"),
        ("POST", map, r#"{"update":{"n_counter":1}}"#, "409 conflict"),
        ("POST", map, r#"{"update":{"n_counter":-1},"remove":"x_set"}"#, "409 not_present"),
        ("POST", set, r#"{"add":"too long"}"#, "413 over_limit"),
        ("PUT", map, r#"{"value":"v"}"#, "409 wrong_type"),
        ("POST", plain, "1", "409 wrong_type"),
        ("PUT", plain, r#"{"valeu":"v"}"#, "422 invalid"),
        ("PUT", plain, r#"{"value":"v","deleted":true}"#, "422 invalid"),
        ("PUT", plain, r#"{"value":"v","indexes":[["age_int","x"]]}"#, "422 invalid"),
        ("PUT", &key("default", "base64:"), r#"{"value":"v"}"#, "422 invalid"),
    ] {
        assert_eq!(client.refused(method, path, body), expected, "{method} {path} {body}");
    }
    expect_status(415, &ask(&server, &format!("POST {map}"), &["Content-Type: text/plain"], "{}"));
    assert_eq!(exact_header(&ask(&server, &format!("PATCH {map}"), &[], ""), "Allow"), "GET, PUT, POST, DELETE");
    assert_eq!(client.get(map), before);
    assert_eq!([set, plain].map(|path| client.refused("GET", path, "")), ["404 not_found"; 2]);
}

#[test]
fn a_value_that_is_too_large_for_an_answer_can_be_read_in_parts() {
    let server = Server::start_with(&[("OMBAK_FRAME_SIZE_BYTES_MAX", "4096")]);
    let (mut client, set) = (Client::of(&server), key("sets", "k"));
    let members: Vec<_> = (0..10).map(|number| format!("{number:01000}")).collect();
    members[1..].iter().for_each(|member| client.write("POST", &set, json!({ "add": member })));
    assert_eq!(
        client.refused("POST", &format!("{set}?return_body=true"), json!({ "add": members[0] })),
        "422 too_large"
    );
    assert_eq!(client.refused("GET", &set, ""), "422 too_large");
    assert_eq!(client.get(&format!("{set}/members"))["members"], json!(members[1..5]));
}

#[test]
fn the_status_counts_the_requests_of_clients_but_its_own() {
    let server = Server::start();
    let mut client = Client::of(&server);
    client.get("/v1/status");
    client.get("/v1/types");
    server.printed(&["status"]);
    client.refused("GET", &key("maps", "k"), "");
    let status = client.get("/v1/status");
    assert!(
        status["requests"].as_array().unwrap().contains(&json!({ "door": "http", "count": 2, "errors": 1 })),
        "{status}"
    );
    assert_eq!(status["latency"].as_array().unwrap().last().unwrap()["count"], 2);
    let resources = &status["resources"];
    assert!(
        resources["connections"].as_u64() >= Some(1) && resources["disk_size_bytes"].as_u64() > Some(0),
        "{status}"
    );
    assert_eq!((&status["ready"], &status["user"]), (&json!(true), &json!(null)));
}

#[test]
fn the_listener_for_metrics_has_neither_data_nor_a_console() {
    let server = Server::start_with(&[("OMBAK_METRICS_LISTEN", "127.0.0.1:0")]);
    for path in ["/v1/types", "/console"] {
        assert_eq!(crate::support::http_get(server.report.unwrap(), path, &[]).0, 404);
        assert_eq!(crate::support::http_get(server.http.unwrap(), path, &[]).0, 200);
    }
}

#[test]
fn the_root_page_links_to_the_console() {
    let page = ask(&Server::start(), "GET /", &["Accept: text/html"], "");
    assert!(page.contains(r#"<a href="/console">"#), "{page}");
}

#[test]
fn empty_items_in_a_tag_list_are_ignored() {
    let server = Server::start();
    let path = key("counters", "k");
    let add = |header: &str| ask(&server, &format!("POST {path}"), &["Content-Type: application/json", header], "1");
    expect_status(204, &add("If-None-Match: *"));
    let read = ask(&server, &format!("GET {path}"), &[], "");
    let tags = format!(", {},,", exact_header(&read, "Etag"));
    expect_status(412, &add(&format!("If-None-Match: {tags}")));
    expect_status(204, &add(&format!("If-Match: {tags}")));
    expect_status(412, &add(&format!("If-Match: {tags}")));
    expect_status(400, &add("If-None-Match: ,"));
}

#[test]
fn a_consistent_put_without_a_context_is_told_to_send_one() {
    let server = Server::start();
    server.create_type("strong", r#"{"consistent":true}"#);
    let path = key("strong", "k");
    let put = |header: &str| {
        ask(&server, &format!("PUT {path}"), &["Content-Type: application/json", header], r#"{"value":"v"}"#)
    };
    expect_status(204, &put("If-None-Match: *"));
    let refused = put("If-Match: *");
    expect_status(409, &refused);
    assert!(refused.contains("requires a context"), "{refused}");
    let read = ask(&server, &format!("GET {path}"), &[], "");
    expect_status(204, &put(&format!("If-Match: {}", exact_header(&read, "Etag"))));
}

#[test]
fn mistakes_in_setup_requests_are_refused_and_change_nothing() {
    let server = Server::start();
    let mut client = Client::of(&server);
    let props = "/v1/types/maps/buckets/b/props";
    let index = "/v1/search/i";
    let before = client.get(props);
    for (method, path, body, expected, detail) in [
        ("PATCH", props, r#"{"props":{"r":1,"expire_after":"1h"}}"#, 422, "did you mean expire_after_ms?"),
        ("PATCH", props, r#"{"props":{"searchindex":"i"}}"#, 422, "did you mean search_index?"),
        ("PATCH", props, r#"{"props":{"expire_after_ms":"soon"}}"#, 422, "not a valid duration"),
        ("PATCH", props, r#"{"props":{"expire_after_ms":"1M"}}"#, 422, "ambiguous"),
        ("PATCH", props, r#"{"props":{"allow_mult":false}}"#, 422, "must be allow_mult=true"),
        ("PATCH", props, r#"{"props":{"r":1,"r":2}}"#, 422, "more than once"),
        ("PATCH", props, r#"{"props":{"name":"other"}}"#, 422, "cannot be changed"),
        ("PATCH", props, r#"{"props":{},"expire_after_ms":5}"#, 422, "read-only"),
        ("PATCH", props, r#"{"props":{},"r":1}"#, 422, "inside `props`"),
        ("PATCH", props, "{}", 422, "no `props`"),
        ("PATCH", props, r#"{"props":{"r":1,}}"#, 400, "malformed"),
        ("PATCH", props, "", 400, "needs a body"),
        ("PATCH", "/v1/types/none/buckets/b/props", r#"{"props":{}}"#, 404, "no_such_type"),
        ("DELETE", "/v1/types/none/buckets/b/props", "", 404, "no_such_type"),
        ("DELETE", props, r#"{"props":{"r":1}}"#, 400, "must not have a body"),
        ("PUT", index, r#"{"schema":"none"}"#, 422, "no schema none"),
        ("PUT", index, r#"{"shema":"_yz_default"}"#, 422, "is unknown"),
        ("PUT", index, r#"{"name":"other"}"#, 422, "differs"),
        ("PUT", index, r#"{"n_val":0}"#, 422, "positive"),
        ("PUT", "/v1/search/_dont_index_", "", 422, "index name"),
    ] {
        let (status, problem) = client.text(method, path, body);
        assert!(status == expected && problem.contains(detail), "{method} {path} {body}: {problem}");
    }
    let date = "If-Unmodified-Since: Thu, 01 Jan 2015 00:00:00 GMT";
    for header in ["If-Match: *", "If-None-Match: *", date, "Idempotency-Key: 1"] {
        for (method, path, body) in
            [("PATCH", props, r#"{"props":{"r":1}}"#), ("DELETE", props, ""), ("PUT", index, ""), ("DELETE", index, "")]
        {
            assert_eq!(client.send(method, path, &[header], body).0, 400, "{method} {path} {header}");
        }
    }
    expect_status(415, &ask(&server, &format!("PUT {index}"), &["Content-Type: text/plain"], "{}"));
    assert_eq!(client.get(props), before);
    assert_eq!(client.get("/v1/search"), json!({ "indexes": [] }));
}

#[test]
fn numbers_in_metadata_keep_their_digits() {
    let server = Server::start();
    let mut client = Client::of(&server);
    let path = &key("default", "k");
    for value in [r#""v""#, r#"{"a":1}"#] {
        let meta = r#"[["ends",1900000000.50],["n",7],["paid",true]]"#;
        let body = format!(r#"{{"value":{value},"meta":{meta},"last_modified_us":1.9e15}}"#);
        assert_eq!(client.text("PUT", path, &body), (204, String::new()));
        let stored = json!([["ends", "1900000000.50"], ["n", "7"], ["paid", "true"]]);
        assert_eq!(client.get(path)["siblings"][0]["meta"], stored);
    }
    assert_eq!(client.refused("PUT", path, r#"{"value":"v","indexes":[["n_int",1.5]]}"#), "422 invalid");
}
