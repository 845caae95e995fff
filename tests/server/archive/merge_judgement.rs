//! What `ombak archive merge` does with incomplete logs, deleted objects and rollbacks.

use std::process::Output;

use serde_json::json;

use super::merge::{Fork, add, post, value};
use super::{Site, status, wait_for_status};
use crate::archives::*;
use crate::dumps::succeeded;
use crate::support::{Server, text, wait_until};
use crate::v1::{Client, key};

/// Without tombstones, only the log shows that an object was deleted.
const NO_TOMBSTONES: (&str, &str) = ("OMBAK_DELETE_MODE", "immediate");

fn replace(server: &Server, name: &str, count: i64) {
    Client::of(server).write("PUT", &key("maps", name), json!({ "value": { "n_counter": count } }));
}

fn count(server: &Server, name: &str) -> Option<i64> {
    let (_, body) = Client::of(server).text("GET", &key("maps", name), "");
    serde_json::from_str::<serde_json::Value>(&body).unwrap()["value"]["n_counter"].as_i64()
}

/// The keys in the lines that begin with `label`.
fn listed(output: &Output, label: &str) -> Vec<String> {
    let lines = text(&output.stdout);
    let fields = lines.lines().map(|line| Vec::from_iter(line.split('\t')));
    fields.filter(|fields| fields[0] == label).map(|fields| fields[2].to_owned()).collect()
}

fn last_write_wins(server: &Server) {
    server.printed(&["props", "set", "sessions", r#"{"props":{"last_write_wins":true}}"#]);
}

#[test]
fn an_object_is_skipped_if_a_missing_part_of_the_log_may_conflict_with_it() {
    let mut fork = Fork::after(&[NO_TOMBSTONES], |server| {
        ["both", "untouched", "deleted", "incremented"].into_iter().for_each(|name| add(server, name, None, 5));
        server.create_type("timed", r#"{"datatype":"map","expire_at_field":"until_register"}"#);
        for name in ["deleted-here", "deleted-there"] {
            server.printed(&["update", "timed/b", name, r#"{"update":{"until_register":"2999-01-01T00:00:00Z"}}"#]);
        }
        last_write_wins(server);
        server.printed(&["put", "sessions", "revoked", "old"]);
    });
    let Fork { winner, loser, .. } = &fork;
    let increment = r#"{"update":{"n_counter":1}}"#;
    winner.printed(&["del", "timed/b", "deleted-here"]);
    winner.printed(&["update", "timed/b", "deleted-here", increment]);
    ["both", "untouched", "deleted"].into_iter().for_each(|name| replace(loser, name, 10));
    ["incremented", "new"].into_iter().for_each(|name| add(loser, name, None, 1));
    loser.printed(&["update", "timed/b", "deleted-here", increment]);
    loser.printed(&["del", "timed/b", "deleted-there"]);
    loser.printed(&["put", "sessions", "revoked", "new"]);
    replace(winner, "both", 10);
    add(winner, "incremented", None, 100);
    winner.printed(&["del", "maps/b", "deleted"]);
    winner.printed(&["update", "timed/b", "deleted-there", increment]);
    winner.printed(&["del", "sessions", "revoked"]);
    wait_until_shipped(winner);
    let log = fork.site.pieces.join(history_of(winner)).join("log");
    fork.resolve();
    files(&log).into_iter().for_each(|segment| std::fs::remove_file(segment).unwrap());
    fork.restart_winner(&[]);

    for options in [&["--dry-run"][..], &[]] {
        let output = fork.merge(options);
        assert_eq!(
            listed(&output, "skip"),
            ["both", "deleted", "deleted-here", "deleted-there", "revoked"],
            "{output:?}"
        );
        assert_eq!(listed(&output, "revive"), ["incremented", "new"]);
        assert_eq!(output.status.code(), Some(3));
    }
    let counts = ["both", "untouched", "deleted", "incremented", "new"].map(|name| count(&fork.winner, name));
    assert_eq!(counts, [Some(10), Some(10), None, Some(106), Some(1)]);
    assert_eq!(fork.winner.printed(&["keys", "sessions"]), "");
}

#[test]
fn retention_keeps_the_log_that_a_merge_needs() {
    let mut fork = Fork::after(&[], |server| add(server, "k", None, 5));
    [&fork.loser, &fork.winner].into_iter().for_each(|server| replace(server, "k", 10));
    add(&fork.loser, "new", None, 1);
    fork.resolve();
    let history = fork.site.pieces.join(history_of(&fork.winner));
    add(&fork.winner, "other", None, 1);
    wait_until_shipped(&fork.winner);
    fork.restart_winner(&[("OMBAK_ARCHIVE_RETENTION_MS", "1s")]);
    let first_segment = files(&history.join("log")).remove(0);
    let write_until = |what: &str, is_done: &dyn Fn() -> bool| {
        wait_until(what, || {
            add(&fork.winner, "other", None, 1);
            is_done()
        });
    };
    // The second of these base backups is later than the first segment.
    for _ in 0..3 {
        let part = wait_until("there is a base backup", || files(&history.join("parts")).pop());
        write_until("the base backup is pruned", &|| !part.exists());
    }
    assert!(first_segment.exists());
    let output = fork.merge(&[]);
    assert!(text(&output.stdout).contains("k\tone server has replaced this map"), "{output:?}");
    assert!(listed(&output, "revive").is_empty(), "{output:?}");
    assert!(fork.site.histories().iter().all(|history| history["faults"] == json!([])));

    succeeded(fork.site.archive(&["dismiss", "--history", &fork.history]));
    write_until("the log is pruned", &|| !first_segment.exists());
}

#[test]
fn retention_does_not_download_stranded_writes_at_every_check() {
    let mut fork = Fork::at(Site::new(), &[], |_| ());
    add(&fork.loser, "k", None, 1);
    fork.resolve();
    fork.loser.kill();
    let segment = files(&fork.site.pieces.join(&fork.history).join("log")).pop().unwrap();
    // Requests of the killed servers may still arrive at the first endpoint.
    let s3 = fork.site.s3.another_endpoint();
    // The retention is checked four times in each base interval.
    fork.restart_winner(&[("OMBAK_ARCHIVE_BASE_INTERVAL_MS", "1s"), ("OMBAK_ARCHIVE_S3_ENDPOINT", &s3.endpoint)]);
    wait_until("there are several new base backups", || {
        add(&fork.winner, "k", None, 1);
        fork.winner.logged("a new base backup").len() >= 5
    });
    // The status report and the retention each count the stranded writes once.
    let count = s3.requests(&["GET", segment.file_name().unwrap().to_str().unwrap()]).len();
    assert!((1..=2).contains(&count), "{count} downloads");
}

#[test]
fn a_rollback_to_a_time_before_a_merge_strands_its_writes_again() {
    let mut fork = Fork::after(&[], |server| add(server, "replaced", None, 5));
    (0..20).for_each(|_| add(&fork.loser, "k", None, 1));
    [&fork.loser, &fork.winner].into_iter().for_each(|server| replace(server, "replaced", 10));
    fork.resolve();
    add(&fork.winner, "k", None, 100);
    wait_until_shipped(&fork.winner);
    let before_merge = now();
    let dismiss = |fork: &Fork| {
        succeeded(fork.site.archive(&["dismiss", "--history", &fork.history]));
        wait_until("the report ends", || !status(&fork.winner).contains("stranded"));
    };
    let roll_back = |fork: &mut Fork, time: &str| {
        wait_until_shipped(&fork.winner);
        fork.winner.kill();
        std::fs::remove_dir_all(&fork.winner.data_dir).unwrap();
        succeeded(fork.site.restore("winner", &["--at", time]));
        fork.winner = fork.site.primary("winner", &[]);
        fork.winner.warnings();
    };

    fork.expect_skip("20 merged, 0 already present, 1 skipped");
    assert!(status(&fork.winner).contains("1 write that a merge has skipped"));
    assert_eq!(metric(&fork.winner, "stranded_writes"), Some(1.0));
    dismiss(&fork);
    roll_back(&mut fork, &before_merge);
    wait_for_status(&fork.winner, "up to 21 writes are stranded");
    fork.expect_skip("20 merged");
    // This merge might have skipped other writes than the first.
    assert!(status(&fork.winner).contains("1 write that a merge has skipped"));
    dismiss(&fork);

    let after_merge = now();
    add(&fork.winner, "k", None, 1000);
    roll_back(&mut fork, &after_merge);
    assert!(succeeded(fork.merge(&[])).contains(" 0 merged"));
    assert_eq!(count(&fork.winner, "k"), Some(120));

    roll_back(&mut fork, &before_merge);
    wait_for_status(&fork.winner, "up to 21 writes are stranded");
    dismiss(&fork);
    assert_eq!(count(&fork.winner, "k"), Some(100));
}

#[test]
fn objects_that_would_come_back_after_a_delete_are_named_and_can_be_skipped() {
    for skips in [false, true] {
        let names = ["deleted", "reset", "other-field", "deleted-twice"];
        let fork = Fork::after(&[NO_TOMBSTONES], |server| {
            names.into_iter().for_each(|name| add(server, name, None, 1000));
            post(server, "other-field", None, json!({ "update": { "m_counter": 1 } }));
            server.create_type("mult", "{}");
            server.printed(&["put", "mult/b", "plain", "old"]);
        });
        let Fork { winner, loser, .. } = &fork;
        names.into_iter().for_each(|name| add(loser, name, None, 1));
        loser.printed(&["put", "mult/b", "plain", "new"]);
        loser.printed(&["del", "maps/b", "deleted-twice"]);
        for [bucket, name] in [["maps/b", "deleted"], ["maps/b", "deleted-twice"], ["mult/b", "plain"]] {
            winner.printed(&["del", bucket, name]);
        }
        post(winner, "reset", None, json!({ "remove": "n_counter" }));
        post(winner, "other-field", None, json!({ "remove": "m_counter" }));
        fork.resolve();

        for dry_run in [&["--dry-run"][..], &[]] {
            let output = fork.merge(&[dry_run, if skips { &["--skip-deleted"] } else { &[] }].concat());
            let label = if skips { "skip" } else { "revive" };
            assert_eq!(listed(&output, label), ["deleted", "reset", "plain"], "{output:?}");
            assert_eq!(output.status.success(), !skips);
        }
        let revived = (!skips).then_some(1001);
        assert_eq!(names.map(|name| count(winner, name)), [revived, revived, Some(1001), None]);
        assert_eq!(winner.ombak(&["get", "mult/b", "plain"]).status.success(), !skips);
    }
}

#[test]
fn without_siblings_the_later_of_a_put_and_a_delete_wins() {
    let buckets = ["sessions", "default-properties"];
    let fork = Fork::after(&[NO_TOMBSTONES], |server| {
        last_write_wins(server);
        for bucket in buckets {
            ["revoked", "renewed"].into_iter().for_each(|name| drop(server.printed(&["put", bucket, name, "old"])));
        }
    });
    let Fork { winner, loser, .. } = &fork;
    for bucket in buckets {
        winner.printed(&["del", bucket, "renewed"]);
        ["revoked", "renewed"].into_iter().for_each(|name| drop(loser.printed(&["put", bucket, name, "new"])));
        winner.printed(&["del", bucket, "revoked"]);
    }
    fork.resolve();
    let output = fork.merge(&[]);
    assert_eq!(listed(&output, "drop"), ["revoked"; 2]);
    assert_eq!(listed(&output, "revive"), ["renewed"; 2]);
    assert!(succeeded(output).contains("2 merged, 0 already present, 0 skipped, 2 obsolete"));
    assert_eq!(buckets.map(|bucket| winner.printed(&["keys", bucket])), ["renewed\n"; 2]);
    assert!(!status(winner).contains("stranded"));
}

#[test]
fn a_write_to_a_map_that_has_expired_on_both_servers_does_not_hold_up_its_transaction() {
    let mut fork = Fork::after(&[], |server| server.create_type("limits", r#"{"datatype":"map"}"#));
    let update = |bucket_type| json!({ "bucket_type": bucket_type, "key": "k", "update": { "n_counter": 90 } });
    let body = json!({ "atomic": true, "writes": [update("limits"), update("maps")] }).to_string();
    assert_eq!(Client::of(&fork.loser).text("POST", "/v1/types/maps/buckets/b/write", &body).0, 200);
    let increment = ["update", "limits/b", "k", r#"{"update":{"n_counter":1}}"#];
    fork.winner.printed(&increment);
    fork.resolve();
    fork.winner.printed(&[
        "props",
        "set",
        "limits/b",
        r#"{"props":{"expire_after_ms":1000,"changes_retention_ms":60000}}"#,
    ]);
    wait_until("the map has expired", || fork.winner.metric("ombak_objects_expired_total") == 1.0);
    fork.restart_winner(&[]);
    assert!(succeeded(fork.merge(&[])).contains("1 merged, 0 already present, 0 skipped, 1 obsolete"));
    assert_eq!(value(&fork.winner, "k")["n_counter"], 90);
    assert!(!status(&fork.winner).contains("stranded"));
}

/// Each stranded transaction increments a session and the map of the same name. The primary then ends every session.
#[test]
fn a_transaction_is_merged_unless_its_write_to_an_expired_map_may_keep_that_map_alive() {
    const PAST: &str = "2002-01-01T00:00:00Z";
    const FUTURE: &str = "2999-01-01T00:00:00Z";
    let names = ["inherited", "assigned", "deleted-there", "deleted-here", "shortened", "extended", "cleared"];
    let set_deadline = |server: &Server, name: &str, deadline: &str| {
        Client::of(server).write("POST", &key("sessions", name), json!({ "update": { "until_register": deadline } }));
    };
    for ttl in [0, 86_400_000] {
        // With a feed, expired objects are removed at once.
        let props = json!({ "datatype": "map", "expire_after_ms": ttl, "changes_retention_ms": "1h" });
        // The deadlines take effect only after the writes, so the test needs no timing.
        let deadlines = ["props", "set", "sessions/b", r#"{"props":{"expire_at_field":"until_register"}}"#];
        let fork = Fork::after(&[], |server| {
            server.create_type("sessions", &props.to_string());
            for name in names {
                set_deadline(server, name, if ["deleted-there", "shortened"].contains(&name) { FUTURE } else { PAST });
            }
        });
        let Fork { winner, loser, .. } = &fork;
        for name in names {
            let update =
                |bucket_type| json!({ "bucket_type": bucket_type, "key": name, "update": { "n_counter": 30 } });
            let body = json!({ "atomic": true, "writes": [update("maps"), update("sessions")] }).to_string();
            assert_eq!(Client::of(loser).text("POST", "/v1/types/maps/buckets/b/write", &body).0, 200);
        }
        set_deadline(loser, "deleted-here", PAST);
        set_deadline(loser, "extended", FUTURE);
        loser.printed(&["update", "sessions/b", "cleared", r#"{"remove":["until_register"]}"#]);
        loser.printed(&["del", "sessions/b", "deleted-there"]);
        set_deadline(loser, "assigned", PAST);
        fork.resolve();
        winner.printed(&["del", "sessions/b", "deleted-here"]);
        for name in ["shortened", "deleted-there"] {
            set_deadline(winner, name, PAST);
        }
        winner.printed(&deadlines);
        wait_until("the sessions have expired", || winner.metric("ombak_objects_expired_total") == 6.0);

        let output = fork.merge(&[]);
        assert_eq!(listed(&output, "drop"), names[..4], "{output:?}");
        assert_eq!(names.map(|name| count(winner, name)), [Some(30), Some(30), Some(30), Some(30), None, None, None]);
        assert_eq!(winner.printed(&["keys", "sessions/b"]), "");
    }
}
