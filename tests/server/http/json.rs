//! The bytes of the JSON in Riak's HTTP API, on which old clients rely.

use ombak::internals::message::Request;
use ombak::internals::message::generated::{DtOp, SetOp};
use serde_json::{Value, json};

use crate::http::{TEXT, ask, expect_status};
use crate::requests::{put, update};
use crate::support::{Server, http_get};

const JSON: &str = "Content-Type: application/json";

#[test]
fn every_answer_is_ascii_and_has_riaks_order() {
    let server = Server::start();
    let (name, escaped) = ("malm%C3%B6%F0%9F%8C%8A", r"malm\u00f6\ud83c\udf0a");
    let stored = ask(&server, &format!("PUT /buckets/{name}/keys/{name}"), &[TEXT, "x-riak-index-t_bin: malmö🌊"], "x");
    expect_status(204, &stored);
    let map = "/types/maps/buckets/b/datatypes/k";
    let operation = r#"{"update":{"ö_set":{"add":"é"},"r_register":"ü"}}"#;
    expect_status(204, &ask(&server, &format!("POST {map}"), &[JSON], operation));
    for (path, part) in [
        (format!("/buckets/{name}/index/$bucket/_"), format!(r#"{{"keys":["{escaped}""#)),
        (format!("/buckets/{name}/index/t_bin/a/z?return_terms=true"), format!(r#"[{{"{escaped}":"{escaped}"}}"#)),
        (format!("/buckets/{name}/index/t_bin/a/z?stream=true"), format!(r#"["{escaped}"]"#)),
        (format!("/buckets/{name}/keys?keys=stream"), format!(r#"["{escaped}"]"#)),
        (format!("/riak/{name}?keys=true"), format!(r#""name":"{escaped}""#)),
        ("/buckets?buckets=true".into(), format!(r#"["{escaped}""#)),
        (format!("/buckets/{name}/props"), r#""chash_keyfun":{"mod":"riak_core_util","fun":"#.into()),
        ("/types/maps/props".into(), r#""linkfun":{"mod":"#.into()),
        (map.into(), r#"{"type":"map","value":{"r_register":"\u00fc","\u00f6_set":["\u00e9"]},"context":"#.into()),
        (format!("{map}2"), r#"{"type":"map","error":"notfound"}"#.into()),
    ] {
        let (_, body) = http_get(server.http.unwrap(), &path, &[]);
        assert!(body.is_ascii() && body.contains(&part), "{path}: {body}");
    }
    assert!(http_get(server.http.unwrap(), "/v1/types/maps/buckets/b/keys/k", &[]).1.contains('ü'));
}

#[test]
fn bytes_that_are_no_text_are_an_error_and_never_another_text() {
    let server = Server::start();
    let (mut connection, binary) = (server.connect(), bytes::Bytes::from_static(b"a\xff"));
    let add = DtOp { set_op: Some(SetOp { adds: vec![binary.clone()], removes: Vec::new() }), ..DtOp::default() };
    connection.ask(&update("sets", "k", add));
    let Request::Put(mut object) = put("default", "b", "k", "v") else { unreachable!() };
    object.key = Some(binary);
    connection.ask(&Request::Put(object));
    for (path, status) in [
        ("/types/sets/buckets/b/datatypes/k", 500),
        ("/buckets/b/keys?keys=true", 500),
        ("/buckets/b/index/$bucket/_", 500),
        ("/buckets/b/keys?keys=stream", 200),
    ] {
        let answer = http_get(server.http.unwrap(), path, &[]);
        assert!(answer.0 == status && answer.1.contains("is not UTF-8"), "{path}: {answer:?}");
    }
}

#[test]
fn each_way_to_list_keys_has_its_own_switch() {
    for (key, off, on) in [("list_keys", "true", "stream"), ("stream_list_keys", "stream", "true")] {
        let server = Server::start_with(&[(&format!("OMBAK_{}_ENABLED", key.to_uppercase()), "false")]);
        let list = |how| http_get(server.http.unwrap(), &format!("/buckets/b/keys?keys={how}"), &[]);
        assert_eq!(list(off), (403, format!("Operation '{{riak_kv,{key}}}' is not enabled")));
        assert_eq!(list(on).0, 200);
    }
}

/// Decodes a chunked answer without joining its chunks.
fn chunks_of(answer: &str) -> Vec<&str> {
    let mut rest = answer.split_once("\r\n\r\n").unwrap().1;
    let next = || {
        let (size, after) = rest.split_once("\r\n").unwrap();
        let (chunk, after) = after.split_at(usize::from_str_radix(size, 16).unwrap());
        rest = &after[2..];
        Some(chunk).filter(|chunk| !chunk.is_empty())
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn each_chunk_of_a_stream_is_one_object_or_one_part() {
    const KEYS: usize = 2500;
    let server = Server::start();
    for first in (0..KEYS).step_by(100) {
        let writes = Vec::from_iter((first..first + 100).map(|key| json!({ "key": key.to_string(), "value": "v" })));
        let body = json!({ "writes": writes }).to_string();
        expect_status(200, &ask(&server, "POST /v1/types/default/buckets/b/write", &[JSON], &body));
    }
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_else(|error| panic!("{error}: {text}"));
    let count = |objects: &[Value], member| objects.iter().filter_map(|it| it[member].as_array()).flatten().count();
    for (path, member, expected, has_props) in [
        ("/riak/b?keys=stream", "keys", KEYS, true),
        ("/riak/empty?keys=stream", "keys", 0, true),
        ("/riak/b?keys=stream&props=false", "keys", KEYS, false),
        ("/buckets/b/keys?keys=stream", "keys", KEYS, false),
        ("/riak?buckets=stream", "buckets", 1, false),
    ] {
        let answer = ask(&server, &format!("GET {path}"), &[], "");
        let objects = Vec::from_iter(chunks_of(&answer).into_iter().map(parse));
        assert_eq!((count(&objects, member), objects[0]["props"].is_object()), (expected, has_props), "{path}");
        assert_eq!(objects.last(), Some(&json!({ member: [] })), "{path}");
    }
    for (request, body, member) in [
        ("GET /buckets/b/index/$bucket/_?stream=true", "", "keys"),
        ("POST /mapred?chunked=true", r#"{"inputs":"b","query":[]}"#, "data"),
    ] {
        let answer = ask(&server, request, &[JSON], body);
        let mut chunks = chunks_of(&answer);
        assert!(chunks.pop().unwrap().ends_with("--\r\n"), "{request}");
        let objects = Vec::from_iter(chunks.iter().map(|part| parse(part.split_once("\r\n\r\n").unwrap().1)));
        assert_eq!(count(&objects, member), KEYS, "{request}");
    }
}

#[test]
fn anti_entropy_folds_are_refused_and_change_nothing() {
    let server = Server::start();
    expect_status(204, &ask(&server, "PUT /buckets/orders/keys/k", &[TEXT], "v"));
    // The filter is `{"change_method":"local"}`.
    let erase = "/erase/buckets/orders?filter=eyJjaGFuZ2VfbWV0aG9kIjoibG9jYWwifQ==";
    for path in ["/objectstats/buckets/orders", "/aaebucketlist", "/rangetrees/buckets/orders/keysclocks", erase] {
        let answer = ask(&server, &format!("GET {path}"), &[], "");
        expect_status(501, &answer);
        assert!(answer.contains("does not support anti-entropy folds"), "{answer}");
    }
    expect_status(501, &ask(&server, "POST /queuename/q", &[JSON], r#"{"keys-clocks":[]}"#));
    expect_status(200, &ask(&server, "GET /buckets/orders/keys/k", &[], ""));
}
