//! Exports, imports and restores keep the age of objects. The ages are days away from the limit, so no test waits.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value as Json, json};

use super::any_store::{exported, imported};
use crate::dumps::{backup, embedded, restore, succeeded};
use crate::requests::{counter, update};
use crate::support::{Server, http_get, ombak, text};

const DAY_MS: u64 = 86_400_000;

fn days_ago(days: u64) -> u64 {
    (SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() * 1000 - days * DAY_MS) * 1000
}

/// The keys of an export, sorted.
fn keys(server: &Server) -> Vec<String> {
    let mut keys: Vec<_> = exported(server, &[]).iter().map(|line| line["key"].as_str().unwrap().to_owned()).collect();
    keys.sort();
    keys
}

#[test]
fn imports_and_restores_keep_the_age_of_values_and_data_types() {
    let (old, young) = (days_ago(20), days_ago(5));
    let line = |bucket_type: &str, key: &str, mut line: Json| {
        (line["bucket_type"], line["bucket"], line["key"]) = (bucket_type.into(), "b".into(), key.into());
        line
    };
    let sibling = |value: &str, time: u64| json!({"value": value, "last_modified_us": time});
    // These take several writes.
    let members: Vec<_> = (0..3).map(|member| member.to_string().repeat(300_000)).collect();
    let stay = [
        line("counters", "counter", json!({"last_modified_us": young, "type": "counter", "value": 7})),
        line("default", "value", json!({"siblings": [sibling("v", young)]})),
        line("sets", "set", json!({"last_modified_us": young, "type": "set", "value": members})),
        line("sets", "siblings", json!({"siblings": [sibling("a", old), sibling("b", young)]})),
        line(
            "sets",
            "mixed",
            json!({"siblings": [sibling("a", young)], "last_modified_us": old, "type": "set", "value": ["x"]}),
        ),
    ];
    let expired = [
        line("default", "old", json!({"siblings": [sibling("v", old)]})),
        line("maps", "old", json!({"last_modified_us": old, "type": "map", "value": {"r_register": "x"}})),
    ];
    let undated = line("maps", "undated", json!({"type": "map", "value": {}}));
    let lines: String = stay.iter().chain(&expired).chain([&undated]).map(|line| format!("{line}\n")).collect();
    let mut server = Server::start_with(&[("OMBAK_EXPIRE_AFTER_MS_DEFAULT", "10d")]);
    for _ in 0..2 {
        imported(&server, &lines);
        assert_eq!(keys(&server), ["counter", "mixed", "set", "siblings", "undated", "value"]);
        let found = exported(&server, &[]);
        assert!(stay.iter().all(|line| found.contains(line)));
    }
    server.printed(&["update", "counters/b", "counter", "1"]);
    assert!(server.printed(&["fetch", "counters/b", "counter"]).contains('8'));
    server.kill();

    // Without a server, the configuration of the command counts.
    let mut export = ombak();
    export.arg("--data-dir").arg(&server.data_dir).arg("export").env("OMBAK_EXPIRE_AFTER_MS_DEFAULT", "2d");
    let export = export.output().unwrap();
    assert_eq!(text(&export.stdout).lines().count(), 2);
    assert!(succeeded(export).contains("skipped 4 objects that had expired"));

    let restored = server.data_dir.with_extension("restored");
    succeeded(restore(embedded(&restored), &backup(embedded(&server.data_dir), &[]), &[]));
    let server = Server::start_on(&restored, &[("OMBAK_EXPIRE_AFTER_MS_DEFAULT", "2d")]);
    assert_eq!(keys(&server), ["counter", "undated"]);
}

#[test]
fn the_property_is_known_to_declarations_commands_and_http() {
    let server = Server::start_with(&[("OMBAK_BUCKET_TYPES", r#"{"t": {"expire_after_ms": "30d"}}"#)]);
    let siblings = [json!({"value": "v", "last_modified_us": days_ago(20)})];
    imported(&server, json!({"bucket_type": "t", "bucket": "b", "key": "k", "siblings": siblings}).to_string());
    let get = |path: &str| http_get(server.http.unwrap(), &format!("/types/t/buckets{path}"), &[]);
    assert!(get("/b/props").1.contains(r#""expire_after_ms":2592000000"#));
    assert_eq!(get("/b/keys/k"), (200, "v".to_owned()));

    let props = |value: &str| format!(r#"{{"props": {{"expire_after_ms": {value}}}}}"#);
    let updated = server.ombak(&["bucket-type", "update", "t", &props(&DAY_MS.to_string())]);
    assert!(updated.status.success() && updated.stderr.is_empty(), "{updated:?}");
    assert_eq!(get("/b/keys/k").0, 404);
    assert!(get("/b/keys?keys=true").1.contains(r#""keys":[]"#) && get("?buckets=true").1.contains(r#""buckets":[]"#));

    let refused = server.ombak(&["props", "set", "b", &props("-1")]);
    assert!(text(&refused.stderr).contains("must be a whole number of milliseconds"), "{refused:?}");
    server.printed(&["props", "set", "b", &props("5")]);
}

/// The time of an update decides when a data type expires.
#[test]
fn restarts_do_not_date_updates_in_the_future() {
    let dir = tempfile::tempdir().unwrap();
    for (durability, signal) in [("fsync", "TERM"), ("fsync", "KILL"), ("relaxed:1000", "TERM"), ("fsync", "TERM")] {
        let env = [("OMBAK_DURABILITY", durability), ("OMBAK_EXPIRE_AFTER_MS_DEFAULT", "1d"), ("OMBAK_LOG", "error")];
        let mut server = Server::start_on(dir.path(), &env);
        server.connect().ask(&update("counters", "k", counter(1)));
        let written = exported(&server, &[])[0]["last_modified_us"].as_u64().unwrap();
        assert!(u128::from(written) <= UNIX_EPOCH.elapsed().unwrap().as_micros());
        server.signal(signal);
        server.wait();
    }
}
