//! Objects and requests that are too large for one way to them.

use ombak::internals::message::generated::{DtUpdateReq, RpbContent, RpbPair, RpbPutReq};
use ombak::internals::message::{Reply, Request};

use crate::http::{TEXT, ask, exchange, expect_status};
use crate::requests::{set, update, update_req};
use crate::support::{Server, sized, wait_until};

const JSON: &str = "Content-Type: application/json";

#[track_caller]
fn expect(status: u16, reason: &str, answer: &str) {
    expect_status(status, answer);
    assert!(answer.contains(reason), "{answer}");
}

/// A server with a set of five members that is larger than a reply.
fn with_large_set() -> Server {
    let server = Server::start_with(&[
        ("OMBAK_FRAME_SIZE_BYTES_MAX", "200000"),
        ("OMBAK_OBJECT_SIZE_BYTES_MAX", "100000"),
        ("OMBAK_OBJECT_SIZE_BYTES_WARN", "100000"),
    ]);
    for digit in 0..5 {
        let add = update("sets", "k", set(&[&digit.to_string().repeat(50_000)], &[]));
        assert!(matches!(server.connect().ask(&add), Reply::DtUpdate(_)));
    }
    server
}

#[test]
fn a_write_whose_result_cannot_be_returned_is_not_applied() {
    let server = with_large_set();
    let too_large = "the value exceeds the response size limit";
    let returning =
        |op| Request::DtUpdate(Box::new(DtUpdateReq { return_body: Some(true), ..update_req("sets", "k", op) }));
    let count = || server.printed(&["inspect", "sets/b", "k", "count"]).replace(|it: char| !it.is_numeric(), "");
    let mut connection = server.connect();
    assert_eq!(connection.refused(&returning(set(&["a"], &[]))), too_large);
    assert_eq!(connection.refused(&returning(set(&[], &["z"]))), r#"{precondition,{not_present,<<"z">>}}"#);
    for (status, request, content_type, body) in [
        (500, "POST /types/sets/buckets/b/datatypes/k?returnbody=true", JSON, r#"{"add":"b"}"#),
        (500, "PUT /types/sets/buckets/b/keys/k?returnbody=true", TEXT, "v"),
        (422, "POST /v1/types/sets/buckets/b/keys/k?return_body=true", JSON, r#"{"add":"b"}"#),
    ] {
        let answer = ask(&server, request, &[content_type], body);
        assert!(answer.contains(too_large) && !answer.contains("applied"), "{answer}");
        expect_status(status, &answer);
    }
    assert_eq!(count(), "5");
    assert!(!server.printed(&["export", "sets/b"]).contains("siblings"));

    // The result counts, and not the size before the write.
    let [first, second] = ["0", "1"].map(|digit| digit.repeat(50_000));
    assert_eq!(connection.refused(&returning(set(&[], &[&first]))), too_large);
    assert!(matches!(connection.ask(&returning(set(&["a"], &[&first, &second]))), Reply::DtUpdate(_)));
    assert_eq!(connection.refused(&returning(set(&[&first], &[]))), too_large);
    assert!(matches!(connection.ask(&returning(set(&[&first[..49_000]], &[]))), Reply::DtUpdate(_)));
    assert_eq!(count(), "5");
}

#[test]
fn an_update_whose_result_is_not_text_is_not_applied_over_http() {
    let server = Server::start();
    let body = r#"{"update":{"r_register":{"base64":"/w=="}}}"#;
    expect_status(204, &ask(&server, "POST /v1/types/maps/buckets/b/keys/k", &[JSON], body));
    let update = |body| ask(&server, "POST /types/maps/buckets/b/datatypes/k?returnbody=true", &[JSON], body);
    expect(500, "UTF-8", &update(r#"{"update":{"n_counter":1}}"#));
    expect(200, r#""n_counter":1,"#, &update(r#"{"update":{"n_counter":1,"r_register":"text"}}"#));
}

#[test]
fn a_data_type_that_is_larger_than_a_reply_can_be_deleted() {
    let server = with_large_set();
    expect_status(412, &ask(&server, "DELETE /types/sets/buckets/b/keys/k", &["If-Match: \"other\""], ""));
    expect_status(204, &ask(&server, "DELETE /types/sets/buckets/b/keys/k", &[], ""));
    expect_status(404, &ask(&server, "GET /types/sets/buckets/b/datatypes/k", &[], ""));
}

#[test]
fn very_many_headers_cause_no_panic() {
    let server = Server::start_with(&[("OMBAK_HTTP_HEADERS_MAX", "100000"), ("OMBAK_SLOW_REQUEST_MS", "0")]);
    let stored_and_read = |names: u32| {
        let pair = |name: u32| RpbPair { key: Some(name.to_string().into()), value: Some("v".into()) };
        let content = Some(RpbContent { usermeta: (0..names).map(pair).collect(), ..RpbContent::default() });
        let put = RpbPutReq { bucket: Some("b".into()), key: Some("k".into()), content, ..RpbPutReq::default() };
        assert!(matches!(server.connect().ask(&Request::Put(Box::new(put))), Reply::Put(_)));
        ask(&server, "GET /buckets/b/keys/k", &[], "")
    };
    expect(200, "\r\nX-Riak-Meta-23999: v\r\n", &stored_and_read(24_000));
    expect(500, "more than 24000 metadata and index headers", &stored_and_read(50_000));
    expect_status(204, &ask(&server, "DELETE /buckets/b/keys/k", &[], ""));
    expect_status(431, &ask(&server, "GET /ping", &vec!["X:"; 25_000], ""));
}

#[test]
fn a_long_name_with_many_index_entries_is_refused() {
    let server = Server::start();
    let long = "n".repeat(60_000);
    let terms = (0..sized(600, 10_000)).map(|term| term.to_string()).collect::<Vec<_>>().join(", ");
    for [bucket, key, index] in [[&long, "k", "a"], ["b", &long, "a"], ["b", "k", &long]] {
        let entries = format!("X-Riak-Index-{index}_bin: {terms}");
        let answer = ask(&server, &format!("PUT /buckets/{bucket}/keys/{key}"), &[TEXT, &entries], "v");
        expect(413, "key and index names are limited to 33554432 bytes in total", &answer);
    }
}

#[test]
fn large_properties_are_refused() {
    let server = Server::start();
    let set = |bytes| {
        let props = format!(r#"{{"props":{{"backend":"{}"}}}}"#, "x".repeat(bytes));
        ask(&server, "PUT /buckets/b/props", &[JSON], &props)
    };
    expect(400, "a property is limited to 262144 bytes", &set(300_000));
    expect(413, "larger than 2097152 bytes", &set(3_000_000));
}

#[test]
fn a_head_that_is_too_large_is_refused_with_a_sentence() {
    let server = Server::start();
    let get = |url_bytes: usize| format!("GET /riak/b/{}", "k".repeat(url_bytes - 8));
    expect_status(404, &ask(&server, &get(65_534), &[], ""));
    let sentence = "\r\n\r\nThe URL is longer than 65534 bytes.";
    let answer = ask(&server, &get(65_535), &[], "");
    expect(414, sentence, &answer);
    expect(414, &format!("Content-Length: {}\r\n", answer.split_once("\r\n\r\n").unwrap().1.len()), &answer);
    expect(431, "http_headers_max", &ask(&server, "GET /ping", &vec!["X: x"; 1100], ""));
    let second = format!("GET /ping HTTP/1.1\r\nHost: x\r\n\r\n{} HTTP/1.1\r\nHost: x\r\n\r\n", get(70_000));
    expect(200, sentence, &exchange(&server, second.as_bytes()));
}

#[test]
fn a_complete_head_is_limited_exactly_and_its_refusal_is_logged() {
    let server = Server::start_with(&[("OMBAK_HTTP_HEADER_SIZE_BYTES_MAX", "10000"), ("OMBAK_ACCESS_LOG", "true")]);
    let get = |path: &str, bytes: usize| {
        let start = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nX: ");
        exchange(&server, format!("{start:x<0$}\r\n\r\n", bytes - 4).as_bytes())
    };
    expect_status(200, &get("/ping", 10_000));
    expect(431, "http_header_size_bytes_max", &get("/ping", 10_001));
    expect(431, "headers_too_large", &get("/v1/types", 10_001));
    wait_until("both refusals are logged", || server.logged("larger than 10000 bytes").len() == 2);
}

#[test]
fn members_in_json_are_counted_before_they_are_parsed() {
    let server = Server::start_with(&[("OMBAK_UPDATE_ELEMENTS_MAX", "10")]);
    let post = |body: String| ask(&server, "POST /types/sets/buckets/b/datatypes/k", &[JSON], &body);
    // A parser would find that the list has no end.
    expect(413, "is limited to 10 members", &post(format!(r#"{{"add_all":["\\",{}"#, r#""a","#.repeat(2000))));
    expect_status(204, &post(format!(r#"{{"add":"\"{}"}}"#, ",".repeat(2000))));
}
