//! `ombak import riak`. `tests/long.sh import` runs the tests of `any_store` over Cassandra too.

mod any_store;
mod old_tls;
mod second_ombak;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use ombak::internals::message::generated::{RpbBucketProps, RpbCommitHook, RpbGetResp, RpbModFun};

use self::any_store::recorded::{fetch, recordings, reply_of};
use self::any_store::source::{Fault, SET, Source, content, name, raw_set};
use self::any_store::{INCOMPLETE, Running, import, imported, spawn_import};
use crate::dumps::{backup, embedded, restore, succeeded};
use crate::export::any_store::exported;
use crate::requests::{hll, update};
use crate::support::{Server, text};

/// A set whose term says that it inflates to one length, and does to another.
fn compressed_set(declared: u32, inflated: usize) -> Bytes {
    let mut encoder = ZlibEncoder::new([SET, &[131, 80], &declared.to_be_bytes()].concat(), Compression::fast());
    encoder.write_all(&vec![0; inflated]).unwrap();
    encoder.finish().unwrap().into()
}

#[test]
fn what_cannot_be_copied_is_listed_and_the_rest_is_copied() {
    let (source, server) = (Source::start(), Server::start());
    source.add_type("sets", Some("set"));
    source.add_type("counters", Some("map"));
    server.printed(&["update", "counters/b", "k", r#"{"increment":1}"#]);
    let sound = raw_set(&[("member", 1)]);
    source.put("sets/b/sound", sound.clone());
    source.put("sets/b/bomb", compressed_set(u32::MAX, 100));
    source.put("sets/b/lying bomb", compressed_set(100, 1 << 20));
    source.put_all("sets/b/cut\x1b[2J", vec![content(sound.slice(..sound.len() - 1)), content(sound)]);
    source.put_all("sets/b/siblings", vec![content("v"); 101]);
    source.data().objects.insert(name("sets/b/no vclock"), RpbGetResp { unchanged: Some(true), ..Default::default() });
    for (key, fault) in [("sets/b/closes", Fault::Close), ("sets/b/refused", Fault::Refuse("\x1b[2J\nno"))] {
        source.put(key, "v");
        source.data().faults.insert(name(key), vec![fault; 99]);
    }
    let types = "--type sets --type counters --type typo --retries 1";
    let (lines, last) = imported(&server, source.address, types, INCOMPLETE);
    let damaged = "a damaged CRDT value is imported as a plain value";
    let expected = [
        "counters: the bucket type and its objects are skipped: already_active: this predefined type has objects",
        "sets/b/bomb: the data type is too large to import: the value decompresses to more than 64 MiB",
        "sets/b/closes: ",
        &format!("sets/b/cut%1B[2J: {damaged}: the value is not a complete Erlang term"),
        &format!("sets/b/lying%20bomb: {damaged}: the compressed Erlang term is corrupt"),
        "sets/b/no%20vclock: the source does not return the object because its vclock is empty",
        r"sets/b/refused: the source returned `\u001b[2J\nno`",
        "sets/b/siblings: the object would have 101 siblings: see siblings_max",
        "typo: the bucket type and its objects are skipped: the source returned `Invalid bucket type",
    ];
    assert!(
        lines.len() == expected.len() && lines.iter().zip(expected).all(|(it, start)| it.starts_with(start)),
        "{lines:#?}"
    );
    assert_eq!(last, "8 keys, 3 copied, 5 failed; 9 problems");
    for key in ["sets/b/sound", "sets/b/cut\x1b[2J"] {
        assert_eq!(fetch(&mut server.connect(), &name(key)).0[0], "bWVtYmVy");
    }
}

#[test]
fn a_search_index_that_the_source_does_not_show_is_a_problem_only_if_a_bucket_names_it() {
    let (source, server) = (Source::start(), Server::start());
    source.data().search_refusal = Some("Permission denied");
    source.data().types.insert("t".into(), RpbBucketProps::default());
    source.put("t/b/k", vec![b'x']);
    imported(&server, source.address, "--type t", 0);
    let searched = RpbBucketProps { search_index: Some("i".into()), ..Default::default() };
    source.data().buckets.insert(["t".into(), "b".into()], searched);
    for arguments in ["--type t", "--type t --verify"] {
        let output = import(&server, source.address, arguments);
        let said = text(&output.stdout);
        assert!(!output.status.success() && said.contains("t/b: the search index i is not copied: "), "{output:?}");
    }
}

#[test]
fn a_dry_run_needs_no_server_and_says_what_is_not_served() {
    let (source, dir) = (Source::start(), tempfile::tempdir().unwrap());
    let modfun = Some(RpbModFun { module: Some("m".into()), function: Some("f".into()) });
    let hooks = vec![RpbCommitHook { modfun, name: None }];
    let hooked = RpbBucketProps { has_precommit: Some(true), precommit: hooks.clone(), ..Default::default() };
    source.data().types.insert("t".into(), hooked.clone());
    let (search_index, backend) = (Some("i".into()), Some("cache".into()));
    let searched = RpbBucketProps { search_index, backend, has_postcommit: Some(true), postcommit: hooks, ..hooked };
    source.data().buckets.insert(["t".into(), "b".into()], searched);
    source.put("t/b/k", vec![b'x'; 3020]);
    source.put_all("t/b/two", vec![content(vec![b'x'; 1000]); 2]);
    let arguments = ["import", "riak", "--from", &source.address.to_string(), "--type", "t", "--dry-run"];
    // In the container, the temporary directory is read-only.
    let output = embedded(&dir.path().join("data")).env("TMPDIR", "/none").args(arguments).output().unwrap();
    assert!(output.status.success() && text(&output.stderr).contains("slows a busy cluster"), "{output:?}");
    let unserved = "t: Ombak cannot run the precommit hook m:f, so writes are refused until you remove it\n\
                    t/b: Ombak does not run postcommit hooks: m:f\n\
                    t/b: uses the Riak backend cache. If that backend expires objects, set the expire_after_ms \
                    property in Ombak\n\
                    t/b: the search index i is not copied: the source returned `Unknown message code: 54`\n";
    let sizes = "t: 2 objects of 5.05 KiB, 1 with siblings; the largest has 3.02 KiB\n";
    assert_eq!(text(&output.stdout), format!("{unserved}{sizes}2 keys, 2 can be copied; no problems\n"));
    assert!(!dir.path().join("data").exists());

    // A hook does not keep the objects out.
    let server = Server::start();
    imported(&server, source.address, "--type t --dry-run", 0);
    assert!(!server.printed(&["bucket-type", "list"]).contains("\nt "));
    let output = import(&server, source.address, "--type t");
    assert_eq!(text(&output.stdout), format!("{unserved}2 keys, 2 copied; no problems\n"));
}

#[test]
fn a_file_of_keys_takes_the_place_of_listings() {
    let (source, server) = (Source::start(), Server::start());
    source.add_type("t", None);
    ["default/b/é/1", "t/b/50% off", "t/b/unnamed"].iter().for_each(|key| source.put(key, "v"));
    let file = server.data_dir.with_extension("keys");
    let options = format!("--keys-from {}", file.display());
    for (bad, reason) in [
        ("default/b/k\nb/k", "line 2 is not TYPE/BUCKET/KEY"),
        ("default/b/k\n\nt/b/50% off", "line 3 has a % without"),
        ("t/b/k\tnote", "line 1 contains a tab"),
        ("\"t/b/k\"", "line 1 is in quotes"),
        ("t/b/k \n", "line 1 ends with a space"),
        ("# none\n", "contains no keys"),
    ] {
        std::fs::write(&file, bad).unwrap();
        let output = import(&server, source.address, &options);
        assert!(output.status.code() == Some(2) && text(&output.stderr).contains(reason), "{output:?}");
    }
    assert_eq!(source.data().gets, 0);

    std::fs::write(&file, "\u{feff}# keys\r\n t/b/50%25 off\r\n\r\ndefault/b/é/1\r\nt/b/50%25%20off\r\nt/b/typo")
        .unwrap();
    let (lines, last) = imported(&server, source.address, &options, INCOMPLETE);
    assert_eq!(lines, ["t/b/typo: the object does not exist in the source"]);
    assert_eq!(last, "3 keys, 2 copied, 1 without an object; 1 problem");
    assert_eq!(
        imported(&server, source.address, &format!("{options} --type default"), 0).1,
        "3 keys, 1 unchanged, 2 left out by --type; no problems"
    );
    let keys: Vec<_> = exported(&server, &[]).iter().map(|line| line["key"].to_string()).collect();
    assert!(keys == ["\"é/1\"", "\"50% off\""] && source.data().listings == 0, "{keys:?}");
}

#[test]
fn verify_finds_twenty_changed_hyperloglogs() {
    let (source, server) = (Source::start(), Server::start());
    source.add_type("hlls", Some("hll"));
    let objects = recordings("objects");
    let recorded =
        objects.iter().find(|object| object["type"] == "aGxscw==" && object["dt_fetch"]["value"] != 0).unwrap();
    source.data().objects.extend((10..35).map(|at| (name(&format!("hlls/b/{at}")), reply_of(recorded))));
    imported(&server, source.address, "--type hlls", 0);
    let elements: Vec<_> = (0..20).map(|element| format!("new {element}")).collect();
    let elements: Vec<_> = elements.iter().map(String::as_str).collect();
    (10..30).for_each(|at| drop(server.connect().ask(&update("hlls", &at.to_string(), hll(&elements)))));
    let planted: Vec<_> = (10..30).map(|at| format!("hlls/b/{at}: the object's CRDT value differs")).collect();
    assert_eq!(imported(&server, source.address, "--type hlls --verify", INCOMPLETE).0, planted);
}

#[test]
fn an_import_follows_until_it_is_stopped() {
    let (source, server) = (Source::start(), Server::start());
    let mut running = Running(spawn_import(&server, source.address, "--follow --pause 10ms --rate 1000"));
    let mut lines = BufReader::new(running.0.stdout.take().unwrap()).lines().take(10_000).map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "Pass 1: 0 keys; no problems");
    source.put("default/b/k", "v");
    assert!(lines.any(|line| line.ends_with(": 1 key, 1 copied; no problems")));
    source.remove("default/b/k");
    assert!(lines.any(|line| line.ends_with(": 1 key, 1 removed; no problems")));
}

#[test]
fn a_source_that_is_away_or_hangs_ends_the_import() {
    let (server, silent) = (Server::start(), TcpListener::bind("127.0.0.1:0").unwrap());
    let address = silent.local_addr().unwrap();
    let fails_with = |reason: &str| {
        let output = import(&server, address, "--retries 1 --timeout 50ms --listing-timeout 50ms");
        assert!(output.status.code() == Some(1) && text(&output.stderr).contains(reason), "{output:?}");
    };
    fails_with("did not respond in time");
    drop(silent);
    fails_with("cannot read from the source");
}

#[test]
fn a_backup_keeps_what_imports_know_and_a_stopped_server_can_import() {
    let (source, dir) = (Source::start(), tempfile::tempdir().unwrap());
    let server = Server::start();
    ["default/b/kept", "default/b/removed"].iter().for_each(|key| source.put(key, "old"));
    imported(&server, source.address, "", 0);
    source.remove("default/b/removed");
    server.printed(&["del", "b", "removed"]);
    let restored = dir.path().join("data");
    succeeded(restore(embedded(&restored), &backup(embedded(&server.data_dir), &[]), &[]));

    source.put("default/b/removed", "old");
    source.put("default/b/kept", "new");
    let arguments = ["import", "riak", "--from", &source.address.to_string()];
    let output = embedded(&restored).args(arguments).output().unwrap();
    assert_eq!(text(&output.stdout), "2 keys, 1 replaced, 1 changed only here; no problems\n", "{output:?}");
    assert!(embedded(&restored).arg("check").output().unwrap().status.success());
    let lines = exported(&Server::start_on(&restored, &[]), &[]);
    assert!(lines.len() == 1 && lines[0]["siblings"][0]["value"] == "new", "{lines:?}");
}
