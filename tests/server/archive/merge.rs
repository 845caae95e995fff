//! `ombak archive merge`.

use std::process::Output;

use serde_json::{Value as Json, json};

use super::lines::{copy, ignore_warnings};
use super::{Site, status, wait_for_status};
use crate::archives::*;
use crate::dumps::{done, expect_refusal, members, succeeded};
use crate::indexing::any_store::{indexing, reach};
use crate::map_documents::any_store::{self as documents, EVERY_TYPE};
use crate::requests::{put, set, update};
use crate::support::{Env, Server, text, wait_until};
use crate::v1::{Client, key};

/// Two primaries with a common past.
pub(super) struct Fork {
    pub winner: Server,
    pub loser: Server,
    pub history: String,
    pub site: Site,
}

impl Fork {
    pub fn after(env: Env, prepare: impl FnOnce(&Server)) -> Self {
        Self::at(Site::in_directory(), env, prepare)
    }

    pub fn at(site: Site, env: Env, prepare: impl FnOnce(&Server)) -> Self {
        let original = site.primary("loser", env);
        prepare(&original);
        stop(original);
        copy(&site, "loser", "winner");
        let [mut winner, mut loser] = ["winner", "loser"].map(|name| site.primary(name, env));
        winner.warnings();
        loser.warnings();
        Self { history: history_of(&loser), winner, loser, site }
    }

    pub fn resolve(&self) {
        wait_until_shipped(&self.loser);
        self.winner.printed(&["promote", "--force"]);
        wait_for_status(&self.winner, &format!("ombak archive merge --history {}", self.history));
    }

    pub fn merge(&self, options: &[&str]) -> Output {
        self.winner.ombak(&[&["archive", "merge", "--history", &self.history], options].concat())
    }

    #[track_caller]
    pub fn expect_skip(&self, reason: &str) {
        let output = self.merge(&[]);
        assert!(output.status.code() == Some(3) && text(&output.stdout).contains(reason), "{output:?}");
    }

    pub fn restart_winner(&mut self, env: Env) {
        self.winner.kill();
        self.winner = self.site.primary("winner", env);
        self.winner.warnings();
    }
}

#[track_caller]
pub(super) fn post(server: &Server, name: &str, idempotency_key: Option<&str>, body: Json) {
    let header = idempotency_key.map(|key| format!("Idempotency-Key: {key}"));
    let response = Client::of(server).send("POST", &key("maps", name), header.as_deref().as_slice(), &body.to_string());
    assert_eq!(response.0, 204, "{response:?}");
}

#[track_caller]
pub(super) fn add(server: &Server, name: &str, idempotency_key: Option<&str>, amount: i64) {
    post(server, name, idempotency_key, json!({ "update": { "n_counter": amount } }));
}

#[track_caller]
pub(super) fn value(server: &Server, name: &str) -> Json {
    Client::of(server).get(&key("maps", name))["value"].take()
}

fn siblings(server: &Server, bucket: &str, key: &str) -> Vec<String> {
    let object: Json = serde_json::from_str(&server.printed(&["get", bucket, key])).unwrap();
    let siblings = object["siblings"].as_array().unwrap().iter();
    let mut values: Vec<_> = siblings.map(|it| it["value"].as_str().unwrap().to_owned()).collect();
    values.sort();
    values
}

#[test]
fn stranded_writes_merge_as_concurrent_writes_and_reach_standbys_feeds_and_search() {
    let mut fork = Fork::after(&[], |server| {
        server.create_type("mult", "{}");
        server.printed(&["props", "set", "maps/b", r#"{"props":{"changes_retention_ms":3600000}}"#]);
        post(server, "k", None, json!({ "update": { "n_counter": 1, "s_set": { "add_all": ["a", "b", "c", "d"] } } }));
        add(server, "deleted", None, 1);
    });
    fork.winner = indexing(fork.winner, "maps/b");
    let Fork { winner, loser, site, .. } = &fork;
    post(loser, "k", None, json!({ "update": { "n_counter": 10, "s_set": { "add": "a", "remove_all": ["b", "c"] } } }));
    post(
        winner,
        "k",
        None,
        json!({ "update": { "n_counter": 100, "s_set": { "add": "b", "remove_all": ["a", "d"] } } }),
    );
    loser.printed(&["del", "maps/b", "deleted"]);
    for (server, name) in [(loser, "first"), (winner, "second")] {
        done(&mut server.connect(), &put("mult", "b", "k", name));
        done(&mut server.connect(), &put("default", "b", "won", name));
    }
    for (server, name) in [(winner, "first"), (loser, "second")] {
        done(&mut server.connect(), &put("default", "b", "lost", name));
    }
    expect_refusal(fork.merge(&[]), "promote --force");
    fork.resolve();
    let (standby, feed) = (site.standby("standby", &[]), "/v1/types/maps/buckets/b/changes?since=");
    let token = Client::of(winner).get(&format!("{feed}now"))["next"].take();
    expect_refusal(standby.ombak(&["archive", "merge", "--history", &fork.history]), "not the current primary");

    let listed = succeeded(fork.merge(&["--dry-run"]));
    assert!(listed.starts_with("merge\tmaps/b\tk\nmerge\tmaps/b\tdeleted\n"), "{listed}");
    assert_eq!((&value(winner, "k")["n_counter"], winner.ombak(&["status"]).status.code()), (&json!(101), Some(3)));

    assert!(succeeded(fork.merge(&[])).contains("conditions are not checked again"));
    wait_until("the warning clears", || winner.ombak(&["status"]).status.success());
    assert!(succeeded(fork.merge(&[])).contains(" 0 merged"));
    let changes = Client::of(winner).get(&format!("{feed}{}", token.as_str().unwrap()))["changes"].take();
    assert!(changes.as_array().unwrap().contains(&json!({ "key": "k", "deleted": false })), "{changes}");
    reach(winner, "n_counter:111", "k");
    // The values that lost are gone, and not only hidden.
    winner.printed(&["props", "set", "b", r#"{"props":{"allow_mult":true}}"#]);
    wait_until_followed(winner, &standby);
    succeeded(site.restore("restored", &[]));
    for server in [winner, &standby, &site.start("restored", &[])] {
        assert_eq!(value(server, "k"), json!({ "n_counter": 111, "s_set": ["a", "b"] }));
        assert_eq!(server.printed(&["keys", "maps/b"]), "k\n");
        assert_eq!(siblings(server, "mult/b", "k"), ["first", "second"]);
        assert_eq!(["won", "lost"].map(|key| siblings(server, "b", key)), [["second"], ["second"]]);
    }
}

/// Moves an amount between two maps in a transaction, and returns the status.
fn transfer(server: &Server, [from, to]: [&str; 2], idempotency_key: Option<&str>, amount: i64) -> u16 {
    let require = json!([{ "field": "n_counter", "at_least": amount }]);
    let (bucket_type, to) = to.split_once('/').unwrap_or(("maps", to));
    let credit = json!({ "bucket_type": bucket_type, "key": to, "update": { "n_counter": amount } });
    let writes = json!([{ "key": from, "require": require, "update": { "n_counter": -amount } }, credit]);
    let header = idempotency_key.map(|key| format!("Idempotency-Key: {key}"));
    let body = json!({ "atomic": true, "writes": writes }).to_string();
    Client::of(server).send("POST", "/v1/types/maps/buckets/b/write", header.as_deref().as_slice(), &body).0
}

#[test]
fn a_stranded_transaction_is_merged_or_skipped_as_a_whole() {
    let fork = Fork::after(&[], |server| ["a", "b", "replaced"].into_iter().for_each(|it| add(server, it, None, 1000)));
    let Fork { winner, loser, .. } = &fork;
    loser.create_type("odd", r#"{"datatype":"map"}"#);
    winner.create_type("odd", r#"{"datatype":"set"}"#);
    add(loser, "poor", None, 500);
    for (accounts, key, amount) in [
        (["a", "b"], None, 1),
        (["a", "b"], Some("retried"), 2),
        (["a", "replaced"], None, 4),
        (["a", "odd/c"], None, 8),
        (["poor", "b"], Some("declined"), 16),
        (["a", "b"], Some("last"), 32),
    ] {
        assert_eq!(transfer(loser, accounts, key, amount), 200);
    }
    assert_eq!(transfer(loser, ["rich", "b"], Some("granted"), 64), 412);
    add(winner, "rich", None, 64);
    assert_eq!(transfer(winner, ["rich", "b"], Some("granted"), 64), 200);
    assert_eq!(transfer(winner, ["a", "b"], Some("retried"), 2), 200);
    assert_eq!(transfer(winner, ["poor", "b"], Some("declined"), 16), 412);
    for server in [winner, loser] {
        Client::of(server).write("PUT", &key("maps", "replaced"), json!({ "value": { "n_counter": 7 } }));
    }
    fork.resolve();

    let rest = "skip\tmaps/b\ta\tanother write of its transaction cannot be merged";
    assert!(text(&fork.merge(&["--dry-run"]).stdout).contains(rest));
    for _ in 0..2 {
        fork.expect_skip(rest);
        let balances = ["a", "b", "replaced", "poor"].map(|name| value(winner, name)["n_counter"].take());
        assert_eq!(balances, [1000 - 35, 1000 + 35 + 64, 7, 500]);
    }
    assert_eq!(Client::of(winner).text("GET", &key("odd", "c"), "").0, 404);
    assert_eq!(transfer(winner, ["a", "b"], Some("last"), 32), 200);
    assert_eq!(transfer(winner, ["rich", "b"], Some("granted"), 64), 200);
    assert_eq!(value(winner, "b")["n_counter"], 1000 + 35 + 64);
}

/// The second transfer needs the type `later`. The writes after it depend on it, except for the last one.
fn fork_with_a_missing_type() -> Fork {
    let fork = Fork::after(&[], |server| ["a", "b", "free"].into_iter().for_each(|it| add(server, it, None, 1000)));
    let loser = &fork.loser;
    loser.create_type("later", r#"{"datatype":"map"}"#);
    assert_eq!(transfer(loser, ["a", "b"], None, 1), 200);
    assert_eq!(transfer(loser, ["a", "later/c"], Some("waiting"), 2), 200);
    assert_eq!(transfer(loser, ["a", "b"], None, 4), 200);
    post(loser, "b", None, json!({ "update": { "n_counter": 8, "s_set": { "add_all": ["x", "y"] } } }));
    post(loser, "b", None, json!({ "update": { "s_set": { "remove": "x" } } }));
    add(loser, "free", None, 16);
    fork.resolve();
    for _ in 0..2 {
        fork.expect_skip("skip\tmaps/b\tb\tit is part of a transaction that needs a missing bucket type");
        assert_eq!(["a", "b", "free"].map(|name| value(&fork.winner, name)["n_counter"].take()), [999, 1001, 1016]);
    }
    fork
}

#[test]
fn a_merge_brings_the_map_op_layouts_that_a_bucket_has_seen() {
    let fork = Fork::after(&[], |_| {});
    let call = |server: &Server, map_op: &str| {
        let request = format!("type: 'maps' bucket: 'b' key: 'k' op {{ map_op {{ {map_op} }} }}");
        server.printed(&["pbc", "call", "--preview", "DtUpdateReq", &request])
    };
    call(&fork.loser, "updates { field { name: 'n' type: COUNTER } counter_op { increment: 1 } }");
    fork.resolve();
    succeeded(fork.merge(&[]));
    call(&fork.winner, "adds { name: 'n' type: COUNTER }");
    assert_eq!(value(&fork.winner, "k"), json!({ "n_counter": 1 }));
}

#[test]
fn a_transaction_waits_for_its_bucket_type_and_later_writes_do_not_overtake_it() {
    for is_retried in [false, true] {
        let mut fork = fork_with_a_missing_type();
        fork.restart_winner(&[]);
        let winner = &fork.winner;
        add(winner, "free", None, 32);
        winner.create_type("later", r#"{"datatype":"map"}"#);
        if is_retried {
            assert_eq!(transfer(winner, ["a", "later/c"], Some("waiting"), 2), 200);
        }
        for options in [&["--dry-run"][..], &[], &[]] {
            assert!(succeeded(fork.merge(options)).contains(" 0 skipped"));
        }
        assert_eq!(transfer(winner, ["a", "later/c"], Some("waiting"), 2), 200);
        assert_eq!(["a", "free"].map(|name| value(winner, name)["n_counter"].take()), [993, 1048]);
        assert_eq!(value(winner, "b"), json!({ "n_counter": 1013, "s_set": ["y"] }));
        assert_eq!(Client::of(winner).get(&key("later", "c"))["value"]["n_counter"], 2);
        assert!(!status(winner).contains("stranded"));
    }
}

#[test]
fn a_waiting_transaction_is_skipped_if_its_bucket_type_is_created_differently() {
    let fork = fork_with_a_missing_type();
    fork.winner.create_type("later", r#"{"datatype":"set"}"#);
    for _ in 0..2 {
        fork.expect_skip("skip\tmaps/b\ta\tanother write of its transaction cannot be merged");
        assert_eq!(["a", "b"].map(|name| value(&fork.winner, name)["n_counter"].take()), [995, 1013]);
    }
}

#[test]
fn a_retried_write_counts_once_even_after_its_idempotency_key_has_expired() {
    for retention in ["1h", "1s"] {
        let fork = Fork::after(&[("OMBAK_IDEMPOTENCY_RETENTION_MS", retention)], |server| add(server, "k", None, 1));
        let Fork { winner, loser, .. } = &fork;
        for (key, amount) in [(None, 10), (Some("retried"), 100), (Some("later"), 1000), (Some("last"), -5)] {
            add(loser, "k", key, amount);
        }
        add(loser, "reset", Some("retried"), 100);
        post(loser, "reset", None, json!({ "remove": "n_counter" }));
        add(loser, "reset", None, 7);
        for (name, key, amount) in [("k", "retried", 100), ("k", "last", -5), ("reset", "retried", 100)] {
            add(winner, name, Some(key), amount);
        }
        fork.resolve();
        wait_until("the keys have expired", || retention == "1h" || winner.metric("ombak_idempotency_keys") == 0.0);
        assert!(succeeded(fork.merge(&[])).contains("4 merged, 3 already present, 0 skipped"));
        if retention == "1h" {
            add(winner, "k", Some("later"), 1000);
        }
        assert_eq!(["k", "reset"].map(|name| value(winner, name)["n_counter"].take()), [1106, 107]);
        stop(fork.winner);
        succeeded(fork.site.command("winner").arg("check").output().unwrap());
    }
}

#[test]
fn a_merge_ignores_the_limit_on_idempotency_keys() {
    let mut fork = Fork::after(&[("OMBAK_IDEMPOTENCY_KEYS_MAX", "3")], |_| ());
    ["a", "b"].into_iter().for_each(|key| add(&fork.loser, "k", Some(key), 1));
    ["c", "d"].into_iter().for_each(|key| add(&fork.winner, "k", Some(key), 10));
    fork.resolve();
    assert!(succeeded(fork.merge(&[])).contains("2 merged"));
    assert_eq!(value(&fork.winner, "k")["n_counter"], 22);
    fork.winner.warnings();
}

#[test]
fn unmergeable_writes_are_listed_and_a_second_merge_brings_nothing_back() {
    let env = [("OMBAK_IDEMPOTENCY_RETENTION_MS", "1s")];
    let fork = Fork::after(&env, |server| server.create_type("strong", r#"{"consistent":true}"#));
    let Fork { winner, loser, .. } = &fork;
    loser.create_type("new", r#"{"datatype":"set"}"#);
    loser.create_type("odd", r#"{"datatype":"set"}"#);
    winner.create_type("odd", r#"{"datatype":"map"}"#);
    for bucket_type in ["new", "odd", "sets"] {
        done(&mut loser.connect(), &update(bucket_type, "k", set(&["a", "b"], &[])));
    }
    done(&mut loser.connect(), &put("strong", "b", "two\nlines", "v"));
    loser.printed(&["map", "put", "sessions", "k", "v"]);
    loser.printed(&["security", "add-user", "ann"]);
    loser.printed(&["props", "set", "maps/b", r#"{"props":{"r":1}}"#]);
    add(loser, "k", Some("reused"), 1);
    add(loser, "k", None, 10);
    add(winner, "k", Some("reused"), 100);
    fork.resolve();
    let skipped = || {
        let output = fork.merge(&[]);
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        let lines = text(&output.stdout);
        Vec::from_iter(
            lines.lines().filter_map(|it| Some(it.strip_prefix("skip\t")?.rsplit_once('\t')?.0.replace('\t', " "))),
        )
    };
    let mut expected = vec![
        "settings type/new",
        "settings type/odd",
        "new/b k",
        "odd/b k",
        "strong/b two\\nlines",
        "sessions k",
        "settings security",
        "settings bucket/maps/b",
        "maps/b k",
    ];
    assert_eq!(skipped(), expected);

    done(&mut winner.connect(), &update("sets", "k", set(&[], &["a"])));
    winner.create_type("new", r#"{"datatype":"set"}"#);
    expected.retain(|line| !["new/b k", "settings type/new"].contains(line));
    assert_eq!(skipped(), expected);
    assert_eq!(members(winner, "k").0, ["b"]);
    assert_eq!(value(winner, "k")["n_counter"], 110);
    assert_eq!(["new/b", "odd/b", "strong/b"].map(|bucket| winner.printed(&["keys", bucket])), ["k\n", "", ""]);
    assert!(status(winner).contains("stranded"));
}

#[test]
#[cfg(debug_assertions)]
fn a_merge_that_is_interrupted_after_each_write_applies_each_write_once() {
    let mut fork = Fork::after(&[], |_| ());
    done(&mut fork.loser.connect(), &update("sets", "k", set(&["a", "b"], &[])));
    [(Some("retried"), 1), (None, 10), (None, 100)].into_iter().for_each(|(key, n)| add(&fork.loser, "k", key, n));
    add(&fork.winner, "k", Some("retried"), 1);
    fork.resolve();
    for attempt in 0..3 {
        fork.restart_winner(&[("PLANTED_FAULT", "merge-stops-before-progress")]);
        assert_eq!(fork.merge(&[]).status.code(), Some(1));
        // This also makes the merged write durable.
        done(&mut fork.winner.connect(), &update("sets", "k", set(&["c"], if attempt == 0 { &["a"] } else { &[] })));
    }
    fork.restart_winner(&[]);
    assert!(succeeded(fork.merge(&[])).contains("0 merged, 4 already present"));
    assert_eq!(members(&fork.winner, "k").0, ["b", "c"]);
    assert_eq!(value(&fork.winner, "k")["n_counter"], 111);
}

#[test]
fn an_expiry_on_the_losing_side_does_not_remove_a_renewed_object() {
    let mut fork = Fork::after(&[], |server| add(server, "k", None, 1));
    add(&fork.winner, "k", None, 10);
    fork.loser.kill();
    fork.loser = fork.site.primary("loser", &[("OMBAK_EXPIRE_AFTER_MS_DEFAULT", "1s")]);
    fork.loser.warnings();
    wait_until("the map has expired", || Client::of(&fork.loser).text("GET", &key("maps", "k"), "").0 == 404);
    post(&fork.loser, "k", None, json!({ "update": { "r_register": "new" } }));
    // The map must not expire a second time.
    fork.loser.kill();
    fork.loser = fork.site.primary("loser", &[]);
    fork.loser.warnings();
    add(&fork.loser, "k", None, 100);
    fork.resolve();
    fork.expect_skip("1 merged, 0 already present, 1 skipped");
    assert_eq!(value(&fork.winner, "k"), json!({ "n_counter": 11, "r_register": "new" }));
}

#[test]
fn a_merge_stops_at_a_gap_and_keeps_the_warning() {
    let fork = Fork::after(&[], |_| ());
    let segments = [1, 10, 100].map(|amount| {
        add(&fork.loser, "k", None, amount);
        wait_until_shipped(&fork.loser);
        files(&fork.site.pieces.join(&fork.history).join("log")).pop().unwrap()
    });
    fork.resolve();
    std::fs::rename(&segments[1], fork.site.path("delayed")).unwrap();
    let output = fork.merge(&[]);
    assert!(output.status.code() == Some(3) && text(&output.stderr).contains("are missing"), "{output:?}");
    assert!(value(&fork.winner, "k")["n_counter"] == 1 && status(&fork.winner).contains("stranded"));
    std::fs::rename(fork.site.path("delayed"), &segments[1]).unwrap();
    succeeded(fork.merge(&[]));
    assert_eq!(value(&fork.winner, "k")["n_counter"], 111);
}

#[test]
fn a_second_database_is_merged_only_if_it_began_empty() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[]);
    add(&primary, "k", None, 1);
    wait_until_shipped(&primary);
    primary.printed(&["backup", "--checkpoint", site.path("checkpoint").to_str().unwrap()]);
    let [empty, checkpoint] = [site.empty_primary("empty", &[]), site.primary("checkpoint", &[])];
    for server in [&empty, &checkpoint] {
        wait_until_shipped(server);
        add(server, "k", None, 10);
        wait_until_shipped(server);
    }
    primary.printed(&["promote", "--force"]);
    primary.printed(&["archive", "merge", "--history", &history_of(&empty)]);
    expect_refusal(primary.ombak(&["archive", "merge", "--history", &history_of(&checkpoint)]), "deleted data");
    assert_eq!(value(&primary, "k")["n_counter"], 11);
    ignore_warnings([primary, empty, checkpoint]);
}

#[test]
fn a_primary_without_an_archive_skips_a_write_whose_retry_it_may_have_forgotten() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[("OMBAK_ARCHIVE_INTERVAL_MS", "1h")]);
    let standby = site.standby("standby", &[("OMBAK_IDEMPOTENCY_RETENTION_MS", "1s")]);
    wait_until_shipped(&primary);
    ["retried", "untouched"].into_iter().for_each(|name| add(&primary, name, Some("key"), 1));
    drop(primary);
    standby.printed(&["promote", "--accept-loss"]);
    add(&standby, "retried", Some("key"), 1);
    let primary = site.primary("primary", &[]);
    wait_until_shipped(&primary);
    wait_until("the key has expired", || standby.metric("ombak_idempotency_keys") == 0.0);
    let merge = || text(&standby.ombak(&["archive", "merge", "--history", &history_of(&primary)]).stdout);
    let listed = merge();
    assert!(listed.starts_with("skip\tmaps/b\tretried\t") && listed.contains("1 merged"), "{listed}");
    assert_eq!(["retried", "untouched"].map(|name| value(&standby, name)["n_counter"].take()), [1, 1]);

    // Now only the ledger shows that the write was merged.
    post(&standby, "untouched", None, json!({ "remove": "n_counter" }));
    wait_until("the merged key has expired", || standby.metric("ombak_idempotency_keys") == 0.0);
    assert!(merge().contains("0 merged, 1 already present, 1 skipped"));
    assert_eq!(value(&standby, "untouched"), json!({}));
    ignore_warnings([primary, standby]);
}

#[test]
fn a_map_is_skipped_if_a_retried_replacement_has_changed_other_fields() {
    let fork = Fork::after(&[], |server| post(server, "k", None, json!({ "update": { "r_register": "x" } })));
    post(&fork.loser, "k", None, json!({ "update": { "r_register": "y", "n_counter": 5 } }));
    let replacement = json!({ "r_register": "x", "n_counter": 20 });
    for server in [&fork.loser, &fork.winner] {
        let body = json!({ "value": replacement }).to_string();
        assert_eq!(Client::of(server).send("PUT", &key("maps", "k"), &["Idempotency-Key: k"], &body).0, 204);
    }
    fork.resolve();
    fork.expect_skip("replaced this map");
    assert_eq!(value(&fork.winner, "k"), replacement);
}

#[test]
fn a_key_that_is_used_again_after_its_retention_is_a_new_write() {
    let fork = Fork::after(&[("OMBAK_IDEMPOTENCY_RETENTION_MS", "1s")], |_| ());
    add(&fork.loser, "k", Some("hourly"), 1);
    wait_until("the key has expired", || fork.loser.metric("ombak_idempotency_keys") == 0.0);
    add(&fork.loser, "k", Some("hourly"), 1);
    fork.resolve();
    succeeded(fork.merge(&[]));
    assert_eq!(value(&fork.winner, "k")["n_counter"], 2);
}

#[test]
fn an_expired_write_does_not_change_a_new_object() {
    let mut fork = Fork::after(&[], |_| ());
    add(&fork.loser, "k", None, 90);
    add(&fork.winner, "k", None, 5);
    fork.resolve();
    fork.restart_winner(&[("OMBAK_EXPIRE_AFTER_MS_DEFAULT", "3s")]);
    wait_until("the map has expired", || Client::of(&fork.winner).text("GET", &key("maps", "k"), "").0 == 404);
    add(&fork.winner, "k", None, 1);
    assert!(succeeded(fork.merge(&[])).contains("0 merged, 0 already present, 0 skipped, 1 obsolete"));
    assert!(!status(&fork.winner).contains("stranded"));
}

#[test]
fn a_dismissed_increment_does_not_return_with_a_later_one() {
    let mut fork = Fork::after(&[], |server| add(server, "k", None, 1));
    add(&fork.loser, "k", None, 100);
    wait_until_shipped(&fork.loser);
    fork.loser.kill();
    fork.loser = fork.site.primary("loser", &[("OMBAK_ARCHIVE_INTERVAL_MS", "1h")]);
    wait_until_shipped(&fork.loser);
    add(&fork.loser, "k", None, 10);
    fork.loser.warnings();
    fork.loser.kill();
    fork.winner.printed(&["promote", "--force"]);
    succeeded(fork.site.archive(&["dismiss", "--history", &fork.history]));
    assert!(succeeded(fork.merge(&[])).contains("dismissed earlier"));
    fork.loser = fork.site.primary("loser", &[]);
    fork.loser.warnings();
    wait_until_shipped(&fork.loser);
    succeeded(fork.merge(&[]));
    assert_eq!(value(&fork.winner, "k")["n_counter"], 11);
}

#[test]
fn an_import_copies_the_objects_that_a_merge_has_skipped() {
    let (fork, source) = (Fork::after(&[], |_| ()), Server::start());
    source.create_type("new", "{}");
    done(&mut source.connect(), &put("new", "b", "k", "v"));
    let address = source.address.to_string();
    let import = ["import", "riak", "--from", &address, "--type", "new"];
    succeeded(fork.loser.ombak(&import));
    fork.resolve();
    fork.expect_skip("not active here");
    succeeded(fork.winner.ombak(&import));
    assert_eq!(siblings(&fork.winner, "new/b", "k"), ["v"]);
}

#[test]
fn the_offsets_of_another_server_are_not_merged() {
    let fork = Fork::after(&[], |_| ());
    let Fork { winner, loser, site, .. } = &fork;
    [loser, winner].into_iter().for_each(|server| add(server, "k", Some("retried"), 100));
    fork.resolve();
    succeeded(fork.merge(&[]));
    let take_over = |server: &Server, former: &Server| {
        wait_until_shipped(former);
        server.printed(&["promote", "--force"]);
    };
    wait_for_status(loser, "is a former primary");
    take_over(loser, winner);
    // The forced promotion gave the winner a second history, and the older one must be merged first.
    wait_until("all of the winner's histories are merged", || {
        let report = status(loser);
        for rest in report.split("archive merge --history ").skip(1) {
            loser.ombak(&["archive", "merge", "--history", &rest[..16]]);
        }
        !report.contains("PROBLEM")
    });
    wait_until_shipped(loser);
    succeeded(site.restore("third", &[]));
    let third = site.primary("third", &[]);
    add(loser, "k", None, 1);
    take_over(&third, loser);
    succeeded(third.ombak(&["archive", "merge", "--history", &history_of(loser)]));
    assert_eq!(value(&third, "k")["n_counter"], 101);
    ignore_warnings([third]);
}

#[test]
fn the_declared_types_of_a_second_database_are_compared() {
    let site = Site::in_directory();
    let primary = site.primary("primary", &[("OMBAK_BUCKET_TYPES", "odd=map")]);
    wait_until_shipped(&primary);
    let second = site.empty_primary("second", &[("OMBAK_BUCKET_TYPES", "odd=set")]);
    wait_until_shipped(&second);
    done(&mut second.connect(), &update("odd", "k", set(&["a"], &[])));
    wait_until_shipped(&second);
    primary.printed(&["promote", "--force"]);
    let listed = text(&primary.ombak(&["archive", "merge", "--history", &history_of(&second)]).stdout);
    assert!(listed.contains("defined differently"), "{listed}");
    assert_eq!(primary.printed(&["keys", "odd/b"]), "");
    ignore_warnings([primary, second]);
}

#[test]
fn a_merge_leaves_no_part_of_an_expired_map_and_no_map_without_its_deadline() {
    let until =
        |year: u32| json!({ "update": { "until_register": format!("{year}-01-01T00:00:00Z"), "n_counter": 1 } });
    let inexact = ["expired", "recreated", "deleted-here", "renewed", "deleted-there"];
    let fork = Fork::after(&[], |server| {
        let props = r#"{"props":{"expire_at_field":"until_register","changes_retention_ms":3600000}}"#;
        server.printed(&["props", "set", "maps/b", props]);
        inexact.into_iter().chain(["alive"]).for_each(|name| post(server, name, None, until(2999)));
    });
    let Fork { winner, loser, .. } = &fork;
    ["alive", "new", "expired", "recreated", "deleted-here"].into_iter().for_each(|name| add(loser, name, None, 10));
    ["new", "renewed"].into_iter().for_each(|name| post(loser, name, None, until(3000)));
    loser.printed(&["del", "maps/b", "deleted-there"]);
    ["expired", "recreated", "renewed"].into_iter().for_each(|name| post(winner, name, None, until(2020)));
    wait_until("the maps are removed", || winner.metric("ombak_objects_expired_total") == 3.0);
    post(winner, "recreated", None, until(2999));
    winner.printed(&["del", "maps/b", "deleted-here"]);
    add(winner, "deleted-there", None, 1);
    fork.resolve();
    for options in [&["--dry-run"][..], &[]] {
        let listed = text(&fork.merge(options).stdout);
        let skipped = listed.lines().filter_map(|line| line.strip_prefix("skip\tmaps/b\t")?.split('\t').next());
        assert_eq!(Vec::from_iter(skipped), inexact, "{listed}");
    }
    assert_eq!(winner.printed(&["keys", "maps/b"]), "alive\ndeleted-there\nnew\nrecreated\n");
    for (name, count) in [("alive", 11), ("deleted-there", 2), ("new", 11), ("recreated", 1)] {
        let map = value(winner, name);
        assert!(map["n_counter"] == count && map["until_register"].is_string(), "{name}: {map}");
    }
}

#[test]
fn the_differences_of_two_replacements_do_not_add_up() {
    let names = ["twice", "retried", "once"];
    let fork = Fork::after(&[], |server| names.into_iter().for_each(|name| add(server, name, None, 100)));
    for (server, count) in [(&fork.loser, 3), (&fork.winner, 2)] {
        for name in names.into_iter().take(count) {
            let (header, body) = ((name == "retried").then_some("Idempotency-Key: k"), r#"{"value":{"n_counter":5}}"#);
            assert_eq!(Client::of(server).send("PUT", &key("maps", name), header.as_slice(), body).0, 204);
        }
    }
    fork.resolve();
    fork.expect_skip(
        "twice\tone server has replaced this map, or changed a list or a fraction in it, and the other has made such a \
         change too or removed data\n\
         Stranded writes: 1 merged, 1 already present, 1 skipped",
    );
    assert_eq!(names.map(|name| value(&fork.winner, name)["n_counter"].take()), [5, 5, 5]);
}

#[test]
fn keys_that_an_earlier_release_may_have_replaced_are_listed_and_need_force() {
    let fork = Fork::after(&[], |_| ());
    ["replaced", "updated"].into_iter().for_each(|name| add(&fork.loser, name, None, 1));
    add(&fork.winner, "updated", None, 1);
    let body = r#"{"value":{"n_counter":5}}"#;
    assert_eq!(Client::of(&fork.winner).send("PUT", &key("maps", "replaced"), &[], body).0, 204);
    fork.resolve();
    assert!(!succeeded(fork.merge(&["--dry-run"])).contains("check\t"));

    let path = fork.site.pieces.join(&fork.history).join("marks/history");
    let mut record: Json = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    record.as_object_mut().unwrap().remove("marks_replacements");
    std::fs::write(path, record.to_string()).unwrap();
    expect_refusal(fork.merge(&[]), "--force");
    for (option, count) in [("--dry-run", 5), ("--force", 6)] {
        let printed = succeeded(fork.merge(&[option]));
        assert!(
            printed.contains("check\tmaps/b\treplaced") && !printed.contains("check\tmaps/b\tupdated"),
            "{printed}"
        );
        assert_eq!(value(&fork.winner, "replaced")["n_counter"], count);
    }
}

#[test]
fn the_difference_of_a_replacement_is_not_applied_to_a_removed_counter() {
    let names = ["deleted", "dropped", "removed"];
    let fork = Fork::after(&[], |server| names.into_iter().for_each(|name| add(server, name, None, 100)));
    let replace = |server: &Server, name: &str, value: Json| {
        let body = json!({ "value": value }).to_string();
        assert_eq!(Client::of(server).send("PUT", &key("maps", name), &[], &body).0, 204);
    };
    fork.loser.printed(&["del", "maps/b", "deleted"]);
    replace(&fork.loser, "dropped", json!({ "r_register": "x" }));
    post(&fork.winner, "removed", None, json!({ "remove": "n_counter" }));
    for (server, name) in [&fork.winner, &fork.winner, &fork.loser].into_iter().zip(names) {
        replace(server, name, json!({ "n_counter": 120 }));
    }
    fork.resolve();
    fork.expect_skip("0 merged, 0 already present");
    assert_eq!(names.map(|name| value(&fork.winner, name)["n_counter"].as_i64()), [Some(120), Some(120), None]);
}

#[test]
fn a_counter_that_both_servers_have_imported_is_not_doubled() {
    let fork = Fork::after(&[], |server| add(server, "k", None, 100));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, fork.loser.printed(&["export"])).unwrap();
    for server in [&fork.loser, &fork.winner] {
        server.printed(&["import", "jsonl", file.path().to_str().unwrap()]);
    }
    fork.resolve();
    fork.expect_skip("has replaced this map");
    assert_eq!(value(&fork.winner, "k")["n_counter"], 100);
}

#[test]
fn a_merge_skips_a_list_that_both_servers_have_extended() {
    let fork = Fork::after(&[], |server| documents::put(&mut Client::of(server), "k", r#"{"list":[1]}"#));
    documents::update(&mut Client::of(&fork.loser), "k", r#"{"list":{"$append":[2]}}"#);
    documents::update(&mut Client::of(&fork.winner), "k", r#"{"list":{"$append":[3]}}"#);
    fork.resolve();
    fork.expect_skip("changed a list");
    assert_eq!(documents::read(&mut Client::of(&fork.winner), "k"), r#"{"list":[1,3]}"#);
}

#[test]
fn a_merge_keeps_the_types_of_a_document() {
    let fork = Fork::after(&[], |server| documents::put(&mut Client::of(server), "k", r#"{"digits":1}"#));
    documents::update(&mut Client::of(&fork.loser), "k", EVERY_TYPE);
    fork.resolve();
    succeeded(fork.merge(&[]));
    assert_eq!(documents::read(&mut Client::of(&fork.winner), "k"), EVERY_TYPE);
}
