//! The rules and limits of search indexes, and how they follow the embedded store and its copies.

pub mod any_store;
mod arbitrary_maps;
mod consistent;
mod problems;
mod settings;

use std::collections::BTreeMap;
use std::fs;

use serde_json::{Value as Json, json};

use self::any_store::*;
use crate::archives::{stop, wait_until_followed};
use crate::dumps::{embedded, succeeded};
use crate::export::any_store::imported;
use crate::support::{Server, setting, sized, wait_until};
use crate::v1::Client;

const OFF: (&str, &str) = ("OMBAK_SEARCH", "false");
const IMPATIENT: (&str, &str) = ("OMBAK_SEARCH_WAIT_MS", "0");

/// Writes maps whose keys are these numbers, into so many buckets.
fn load(server: &Server, numbers: std::ops::Range<u64>, buckets: u64) {
    let line = |number: u64| {
        let (bucket, key) = ((number % buckets).to_string(), number.to_string());
        json!({ "bucket_type": "maps", "bucket": bucket, "key": key, "type": "map", "value": { "n_counter": number } })
    };
    imported(server, numbers.map(|number| format!("{}\n", line(number))).collect::<String>());
}

/// The number of all documents, or the text of a 503.
fn count(server: &Server) -> Result<u64, String> {
    match Client::of(server).text("GET", ALL, "") {
        (503, text) => Err(text),
        (_, text) => Ok(serde_json::from_str::<Json>(&text).unwrap()["response"]["numFound"].as_u64().unwrap()),
    }
}

#[test]
fn the_property_is_checked_once_there_is_an_index_and_an_earlier_one_does_no_harm() {
    let dir = tempfile::tempdir().unwrap();
    let (data, types) = (&dir.path().join("data"), dir.path().to_str().unwrap());
    let server = Server::start_on(data, &[]);
    attach(&server, "maps/early", "i");
    write(&server, "maps/early", "k", "v");
    assert!(!data.join("search").exists());
    Client::of(&server).write("PUT", "/search/index/two", json!({ "n_val": 2 }));
    stop(server);
    fs::write(dir.path().join("t.dt"), r#"{"props":{"search_index":"none"}}"#).unwrap();
    let server = &mut Server::start_on(data, &[("OMBAK_BUCKET_TYPES_DIR", types)]);
    let n_val = "Bucket n_val 3 must match the associated search_index two n_val 2";
    for (name, props, refusal) in [
        ("maps/early", json!({ "search_index": "i", "n_val": 5 }), ""),
        ("t/b", json!({ "r": 1 }), ""),
        ("maps/b", json!({ "search_index": "i" }), "i does not exist"),
        ("sets", json!({ "search_index": "i" }), "i does not exist"),
        ("maps/b", json!({ "search_index": "two" }), n_val),
        ("maps/b", json!({ "search_index": "two", "n_val": 2 }), ""),
        ("sets", json!({ "search_index": "two", "n_val": 2 }), ""),
        ("maps/b", json!({ "n_val": 3 }), n_val),
    ] {
        let (status, text) = set_props(server, name, props.clone());
        assert!((status == 204) == refusal.is_empty() && text.contains(refusal), "{name} {props}: {status} {text}");
    }
    assert!(!server.ombak(&["bucket-type", "create", "u", r#"{"props":{"search_index":"i"}}"#]).status.success());
    create(server, "i");
    assert_eq!(found(server, "*:*"), "k");
    assert_eq!(set_props(server, "maps/early", json!({ "r": 1 })).0, 204);
    for (bucket, index) in [("maps/early", INDEX), ("maps/b", "/search/index/two")] {
        assert_eq!(Client::of(server).text("DELETE", index, "").0, 409);
        attach(server, bucket, "_dont_index_");
        Client::of(server).write("DELETE", index, Json::Null);
    }
    wait_until("the folder is gone", || !data.join("search").exists());
    create(server, "i");
    assert_eq!(found(server, "*:*"), "");
    server.expect_warning("`ombak search create none`");
}

#[test]
fn an_index_misses_nothing_that_happened_while_it_was_away() {
    let dir = tempfile::tempdir().unwrap();
    let (data, random) = (&dir.path().join("data"), &mut fastrand::Rng::with_seed(1));
    stop(indexing(Server::start_on(data, &[]), "maps"));
    let (mut of_type, mut own, mut written) = ("i", BTreeMap::new(), Vec::new());
    let rounds = setting("OMBAK_SEARCH_RESTART_ROUNDS", sized(4, 20));
    for round in 0..rounds {
        let mut server = Server::start_on(data, &[OFF]);
        for step in 0..12 {
            let (name, index) = (["a", "b"][random.usize(..2)], ["i", "i", "_dont_index_"][random.usize(..3)]);
            let (bucket, key) = (&format!("maps/{name}"), format!("{round:02}.{step:02}"));
            write(&server, bucket, &key, "v");
            written.push((name, key));
            match random.u8(..8) {
                0 => {
                    attach(&server, "maps", index);
                    of_type = index;
                }
                1..5 => {
                    attach(&server, bucket, index);
                    own.insert(name, index);
                }
                _ => {
                    Client::of(&server).write("DELETE", &format!("/types/maps/buckets/{name}/props"), Json::Null);
                    own.remove(name);
                }
            }
        }
        server.kill();
        let server = &Server::start_on(data, &[]);
        let attached = written.iter().filter(|(bucket, _)| *own.get(bucket).unwrap_or(&of_type) == "i");
        assert_eq!(found(server, "*:*"), Vec::from_iter(attached.map(|(_, key)| &key[..])).join(" "), "round {round}");
    }
}

#[test]
fn only_an_index_that_has_missed_writes_is_behind_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let (data, short) = (&dir.path().join("data"), ("OMBAK_SEARCH_RETENTION_MS", "4000"));
    let server = indexing(Server::start_on(data, &[]), "maps/b");
    create(&server, "j");
    attach(&server, "maps/other", "j");
    assert_eq!(found(&server, "*:*"), "");
    stop(server);
    for (env, bucket, expected) in [(&[short][..], "maps/other", ("", 0.0)), (&[short, OFF], "maps/b", ("k", 1.0))] {
        let server = Server::start_on(data, env);
        write(&server, bucket, "k", "v");
        wait_until("the entry is deleted", || {
            server.printed(&["status", "--json"]).contains("rows_deleted_total\": 1")
        });
        stop(server);
        let server = Server::start_on(data, &[]);
        assert_eq!((&found(&server, "*:*")[..], metric(&server, "builds_total")), expected);
        stop(server);
    }
}

/// Only a debug build has planted faults.
#[test]
#[cfg(debug_assertions)]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn a_build_of_thousands_of_buckets_goes_on_after_a_crash_and_never_shows_a_part() {
    let dir = tempfile::tempdir().unwrap();
    let data = &dir.path().join("data");
    let mut server = Server::start_on(data, &[("PLANTED_FAULT", "search_commit:4")]);
    load(&server, 0..25_000, 3);
    load(&server, 25_000..30_000, 2500);
    server = indexing(server, "maps");
    assert!(!server.wait().success());
    let (server, mut refusals) = (&Server::start_on(data, &[IMPATIENT]), Vec::new());
    wait_until("it is built", || {
        count(server).map(|all| assert_eq!(all, 30_000)).map_err(|it| refusals.push(it)).is_ok()
    });
    assert!(refusals.iter().any(|text| text.contains("is being built: objects read: ")), "{refusals:?}");
    assert_eq!(metric(server, "builds_total"), 0.0);
    load(server, 30_000..35_000, 5000);
    write(server, "maps/0", "last", "v");
    reach(server, "r_register:v", "last");
    assert_eq!(count(server), Ok(35_001));
}

#[test]
#[cfg(debug_assertions)]
fn an_index_behind_a_damaged_entry_of_the_feed_is_built_again() {
    let server = &indexing(Server::start_with(&[("PLANTED_FAULT", "damaged_search_entry")]), "maps/b");
    assert_eq!(found(server, "*:*"), "");
    for (key, all) in [("damaged", "damaged"), ("later", "damaged later")] {
        write(server, "maps/b", key, "v");
        reach(server, "*:*", all);
    }
    assert_eq!(metric(server, "builds_total"), 2.0);
}

#[test]
fn an_index_gets_no_schema_whose_default_would_reject_every_object() {
    let server = &indexing(Server::start(), "maps/b");
    let with = |default| {
        let field = format!(r#"<fields><field name="p" type="int" default="{default}"/>"#);
        put_schema(server, "_yz_default", &schema_with(server, "StrField").replace("<fields>", &field))
    };
    assert!(with("zz").unwrap_err().contains("has a default that is no"));
    with("7").unwrap();
    write(server, "maps/b", "k", "v");
    reach(server, "p:7", "k");
}

#[test]
fn a_change_of_allow_mult_shows_and_hides_siblings() {
    let server = &indexing(Server::start(), "default/b");
    set_props(server, "default/b", json!({ "allow_mult": true }));
    (0..2).for_each(|number| Client::of(server).write("PUT", "/buckets/b/keys/k", json!({ "n_i": number })));
    reach(server, "*:*", "k k");
    for (allow_mult, keys) in [(false, "k"), (true, "k k")] {
        set_props(server, "default/b", json!({ "allow_mult": allow_mult }));
        assert_eq!(found(server, "*:*"), keys);
    }
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn large_sets_are_part_of_a_build_and_are_not_lost_in_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let start = || Server::start_on(&dir.path().join("data"), &[]);
    let add = |server: &Server, key, members: std::ops::Range<u32>| {
        update(server, "sets/b", key, json!({ "add_all": Vec::from_iter(members.map(|it| format!("{it:0200}"))) }));
    };
    let having = |member: u32| format!("set:{member:0200}");
    let server = start();
    [("large", 60_000), ("medium", 2000), ("small", 1)].iter().for_each(|(key, count)| add(&server, *key, 0..*count));
    let mut server = indexing(server, "sets/b");
    assert_eq!(found(&server, &having(0)), "large medium small");
    ["large", "small"].iter().for_each(|key| add(&server, key, 70_000..70_001));
    wait_until("the small one is there", || found(&server, &having(70_000)).contains("small"));
    server.warnings();
    server.kill();
    assert_eq!(found(&start(), &having(70_000)), "large small");
}

#[test]
fn with_relaxed_durability_a_write_is_synced_before_it_is_found() {
    let server = &indexing(Server::start_with(&[("OMBAK_DURABILITY", "relaxed:5000")]), "maps/b");
    let status = || serde_json::from_slice::<Json>(&server.ombak(&["status", "--json"]).stdout).unwrap();
    let syncs = || status()["metrics"]["ombak_store_syncs_total"].as_u64().unwrap();
    let before = syncs();
    for number in 0..10 {
        write(server, "maps/b", "k", &number.to_string());
        reach(server, &format!("r_register:{number}"), "k");
    }
    assert!(syncs() >= before + 9);
}

#[test]
fn an_index_that_cannot_be_written_says_so_holds_up_no_write_and_recovers() {
    let server = &mut Server::start_with(&[IMPATIENT]);
    let folder = server.data_dir.join("search");
    fs::write(&folder, "").unwrap();
    assert_eq!(Client::of(server).text("PUT", &format!("{INDEX}?timeout=100"), "{}").0, 202);
    attach(server, "maps/b", "i");
    write(server, "maps/b", "k", "v");
    wait_until("it has failed", || count(server).unwrap_err().contains("cannot be updated"));
    assert!(server.failing_status().contains("search index i: PROBLEM: it cannot be updated"));
    assert!(metric(server, "ready") == 0.0 && metric(server, "lag_seconds") > 0.0);
    fs::remove_file(folder).unwrap();
    wait_until("it has recovered", || count(server) == Ok(1) && metric(server, "lag_seconds") == 0.0);
    assert_eq!(server.warnings().iter().filter(|line| line.contains("cannot be updated")).count(), 1);
}

#[test]
fn a_standby_a_checkpoint_and_a_repaired_store_have_indexes_of_their_own() {
    let dir = tempfile::tempdir().unwrap();
    let checkpoint = &dir.path().join("checkpoint");
    let (url, interval) = (format!("file://{}/archive", dir.path().display()), ("OMBAK_ARCHIVE_INTERVAL_MS", "100"));
    let primary = Server::start_with(&[("OMBAK_ARCHIVE_URL", &url), interval]);
    let standby =
        &mut Server::start_with(&[("OMBAK_STANDBY_OF_ARCHIVE", &url), interval, ("OMBAK_STANDBY_STALE_READS", "true")]);
    let primary = &mut indexing(primary, "maps/b");
    for (key, all) in [("a", "a"), ("b", "a b")] {
        write(primary, "maps/b", key, "v");
        wait_until_followed(primary, standby);
        reach(standby, "*:*", all);
    }
    assert_eq!(Client::of(standby).text("PUT", "/search/index/j", "{}").0, 503);
    primary.printed(&["backup", "--checkpoint", checkpoint.to_str().unwrap()]);
    assert!(!checkpoint.join("search").exists());
    standby.printed(&["promote"]);
    write(standby, "maps/b", "c", "v");
    reach(standby, "*:*", "a b c");
    drop((primary.warnings(), standby.warnings()));

    let mut copy = Server::start_on(checkpoint, &[]);
    write(&copy, "maps/b", "lost", "v");
    reach(&copy, "*:*", "a b lost");
    copy.kill();
    succeeded(embedded(checkpoint).arg("check").output().unwrap());
    fs::remove_dir_all(checkpoint.join("log")).unwrap();
    embedded(checkpoint).arg("repair").output().unwrap();
    // Then the position of the index is no longer ahead of the store.
    let mut repaired = Server::start_on(checkpoint, &[OFF]);
    (0..20).for_each(|_| write(&repaired, "maps/b", "a", "v"));
    repaired.warnings();
    stop(repaired);
    assert_eq!(found(&Server::start_on(checkpoint, &[]), "*:*"), "a b");
}

#[test]
#[ignore = "stress test, run by `.ci/run nightly`"]
fn indexes_and_schemas_are_limited_and_all_indexes_follow() {
    let server = &Server::start();
    let padded = |bytes| schema_with(server, "StrField") + &" ".repeat(bytes);
    assert!(put_schema(server, "s", &padded(512 * 1024)).unwrap_err().contains("bytes in a schema"));
    let refusal = (0..20).find_map(|number| put_schema(server, &number.to_string(), &padded(450_000)).err());
    assert!(refusal.unwrap().contains("bytes in all schemas"));
    let names = Vec::from_iter((0..256).map(|number| number.to_string()));
    for name in &names {
        attach(server, &format!("maps/{name}"), name);
    }
    // Each request waits for a pass over all indexes, and concurrent requests share a pass.
    std::thread::scope(|scope| {
        for names in names.chunks(16) {
            scope.spawn(|| names.iter().for_each(|name| create(server, name)));
        }
    });
    assert!(Client::of(server).text("PUT", INDEX, "{}").1.contains("at most 256 search indexes"));
    load(server, 0..256, 256);
    names.iter().for_each(|name| wait_until("it has its key", || found_in(server, name, "*:*") == *name));
    if let Ok(threads) = fs::read_dir(format!("/proc/{}/task", server.pid())) {
        assert!(threads.count() < 256);
    }
}

#[test]
fn an_index_whose_files_are_cut_while_it_is_open_is_built_again() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start_on(&dir.path().join("data"), &[]);
    write(&server, "maps/b", "k", "v");
    let mut server = indexing(server, "maps/b");
    assert_eq!(found_in(&server, "i", "r_register:v"), "k");
    let folder = dir.path().join("data/search").read_dir().unwrap().next().unwrap().unwrap().path();
    let files = folder.read_dir().unwrap().map(|file| file.unwrap().path());
    files
        .filter(|file| file.extension().is_some_and(|it| it == "term"))
        .for_each(|file| std::fs::write(file, "").unwrap());
    wait_until("it answers", || Client::of(&server).text("GET", ALL, "").0 == 200);
    assert_eq!(found_in(&server, "i", "r_register:v"), "k");
    server.warnings();
}
