//! Expiry beside exports, listings, index queries and watches.

use std::time::Duration;

use ombak::internals::message::generated::{RpbContent, RpbPair};

use super::{MIB, Paused, bytes_read, noise, put_bytes, put_content, restart, start};
use crate::support::{Server, http_get};
use crate::v1::{Watcher, key};

fn set_age_max(server: &Server, ms: u64) {
    server.printed(&["bucket-type", "update", "aging", &format!(r#"{{"props":{{"expire_after_ms":{ms}}}}}"#)]);
}

#[test]
fn a_slow_export_has_what_was_alive_at_its_moment() {
    let server = start(&[]);
    server.create_type("aging", r#"{"expire_after_ms":3600000}"#);
    for number in 0..8 {
        put_bytes(&server, ("aging", "a", &number.to_string()), noise(number, MIB));
    }
    put_bytes(&server, ("aging", "b", "k"), "v".into());
    let export = Paused::start(&server, &["export"]);
    set_age_max(&server, 1);
    assert_eq!(http_get(server.http.unwrap(), &key("aging", "k"), &[]).0, 404);
    assert_eq!(export.lines().len(), 9);
}

#[test]
fn a_watch_follows_a_change_of_the_age_limit() {
    let server = start(&[]);
    server.create_type("aging", "{}");
    put_bytes(&server, ("aging", "b", "k"), "v".into());
    let mut watcher = Watcher::of(&server, &key("aging", "k"));
    assert_eq!(watcher.state()["siblings"][0]["value"], "v");
    std::thread::sleep(Duration::from_millis(2));
    set_age_max(&server, 1);
    watcher.until(|state| state["type"].is_null());
    set_age_max(&server, 0);
    watcher.until(|state| state["siblings"][0]["value"] == "v");
}

#[test]
fn an_age_costs_no_value_and_no_index_entries() {
    let env = [("OMBAK_CACHE_SIZE_BYTES", "1048576")];
    let mut first = start(&env);
    first.create_type("aging", r#"{"expire_after_ms":3600000}"#);
    for number in 0..10 {
        let term = |term| RpbPair { key: Some("n_int".into()), value: Some(format!("{term}").into()) };
        let content = RpbContent {
            value: noise(number, 2 * MIB).into(),
            indexes: (0..20).map(term).collect(),
            ..RpbContent::default()
        };
        put_content(&first, ("aging", "b", &number.to_string()), content);
    }
    let server = restart(&mut first, &env);
    for (path, end) in [
        ("buckets/b/keys?keys=true", r#""8","9""#),
        ("buckets?buckets=true", r#"["b""#),
        ("buckets/b/index/n_int/0/99", r#""8","9""#),
        ("buckets/b/index/$bucket/_", r#""8","9""#),
    ] {
        let read = bytes_read(&server, || {
            let (_, body) = http_get(server.http.unwrap(), &format!("/types/aging/{path}"), &[]);
            assert!(body.contains(end), "{path}: {body}");
        });
        assert!(read < MIB, "{path} reads {read} bytes");
    }
}

#[test]
fn an_index_follows_an_age_that_goes_back_or_on() {
    let server = start(&[]);
    server.create_type("aging", r#"{"expire_after_ms":3600000}"#);
    let now = std::time::UNIX_EPOCH.elapsed().unwrap();
    for (hours_ago, is_found) in [(0, true), (2, false), (0, true)] {
        let us = (now - Duration::from_hours(hours_ago)).as_micros() as u64;
        let sibling = serde_json::json!({"value": "v", "last_modified_us": us, "indexes": [["n_int", 1]]});
        let line = serde_json::json!({"bucket_type": "aging", "bucket": "b", "key": "k", "siblings": [sibling]});
        // An import skips objects that have already expired.
        server.printed(&["bucket-type", "update", "aging", r#"{"props":{"expire_after_ms":"1d"}}"#]);
        crate::export::any_store::imported(&server, line.to_string());
        server.printed(&["bucket-type", "update", "aging", r#"{"props":{"expire_after_ms":"1h"}}"#]);
        let (_, found) = http_get(server.http.unwrap(), "/types/aging/buckets/b/index/n_int/1", &[]);
        assert_eq!(found.contains(r#""k""#), is_found, "{hours_ago}: {found}");
    }
}
