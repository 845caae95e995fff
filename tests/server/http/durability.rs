//! `sync_on_write` on a server that does not sync by itself within a test. A write that only waits gets no answer.

use ombak::internals::message::Reply;

use crate::http::{TEXT, ask, expect_status};
use crate::requests;
use crate::support::{Server, http_get};

const JSON: &str = "Content-Type: application/json";

/// Each kind of write: its request, media type, body and status.
const WRITES: [(&str, &str, &str, u16); 6] = [
    ("PUT /buckets/b/keys/k?", TEXT, "v", 204),
    ("DELETE /buckets/b/keys/k?", TEXT, "", 204),
    ("POST /buckets/b/keys?returnbody=true", TEXT, "v", 201),
    ("POST /buckets/b/counters/c?", TEXT, "1", 204),
    ("POST /types/sums/buckets/b/datatypes/c?", JSON, "1", 204),
    ("POST /types/sums/buckets/b/datatypes?returnbody=true", JSON, "1", 201),
];

fn relaxed(property: &str) -> Server {
    let server = Server::start_with(&[("OMBAK_DURABILITY", "relaxed:3600000")]);
    server.create_type("sums", &format!(r#"{{"datatype":"counter","sync_on_write":"{property}"}}"#));
    let props = format!(r#"{{"props":{{"allow_mult":true,"sync_on_write":"{property}"}}}}"#);
    expect_status(204, &ask(&server, "PUT /buckets/b/props", &[JSON], &props));
    server
}

fn expect_sync(server: &Server, what: &str, write: impl FnOnce()) {
    let synced = || -> f64 {
        let (_, metrics) = http_get(server.http.unwrap(), "/metrics", &[]);
        metrics.lines().find_map(|line| line.strip_prefix("ombak_store_sync_writes_sum ")).unwrap().parse().unwrap()
    };
    let before = synced();
    write();
    assert!(synced() > before, "{what} was answered without a sync");
}

fn expect_syncs_over_http(server: &Server, parameter: &str) {
    for (line, media_type, body, status) in WRITES {
        let line = format!("{line}&sync_on_write={parameter}");
        expect_sync(server, &line, || expect_status(status, &ask(server, &line, &[media_type], body)));
    }
}

#[test]
fn the_parameter_syncs_every_kind_of_write() {
    let server = relaxed("backend");
    expect_syncs_over_http(&server, "one");
    expect_syncs_over_http(&server, "all");
}

#[test]
fn the_property_syncs_every_kind_of_write_in_both_protocols() {
    let server = relaxed("all");
    expect_syncs_over_http(&server, "default");
    expect_syncs_over_http(&server, "backend");
    for request in [
        requests::put("default", "b", "k", "v"),
        requests::delete("default", "k"),
        requests::update("default", "c", requests::counter(1)),
        requests::update("sums", "c", requests::counter(1)),
    ] {
        let write = || assert!(!matches!(server.connect().ask(&request), Reply::Error(_)));
        expect_sync(&server, &format!("{request:?}"), write);
    }
}

#[test]
fn a_refused_write_syncs_what_it_has_seen() {
    let server = relaxed("backend");
    expect_status(204, &ask(&server, "PUT /buckets/b/keys/k", &[TEXT], "v"));
    let line = "PUT /buckets/b/keys/k?sync_on_write=all";
    expect_sync(&server, line, || expect_status(412, &ask(&server, line, &[TEXT, "If-None-Match: *"], "v")));
}
