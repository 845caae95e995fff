//! Later passes: what they replace, what they remove, and what they leave alone.

use std::time::UNIX_EPOCH;

use ombak::internals::message::generated::{RpbBucketProps, RpbContent, RpbGetReq, RpbPair};
use ombak::internals::message::{Reply, Request};
use serde_json::Value as Json;

use super::recorded::{bytes, fetch, get, list};
use super::source::{Fault, Source, content, name, raw_set};
use super::{INCOMPLETE, imported};
use crate::support::{Server, text, wait_until};

const FOLLOW: &str = "--type default --type sets --follow --passes 1";

/// The values of a key, or the members of its set, one after the other.
fn shown(server: &Server, key: &str) -> String {
    let mut connection = server.connect();
    if key.starts_with("sets/") {
        return list(&fetch(&mut connection, &name(key)).0).iter().map(|it| text(&bytes(it).unwrap())).collect();
    }
    get(&mut connection, &name(key)).content.iter().map(|content| text(&content.value)).collect()
}

/// Deletes an object, and waits until its tombstone is gone too.
fn erase(server: &Server, key: &str) {
    let (bucket, last) = key.rsplit_once('/').unwrap();
    server.printed(&["del", bucket, last]);
    let [r#type, bucket, key] = name(key).map(Some);
    let request = Request::Get(RpbGetReq { r#type, bucket, key, deletedvclock: Some(true), ..RpbGetReq::default() });
    let mut connection = server.connect();
    wait_until("the tombstone is removed", || connection.ask(&request) == Reply::Get(Default::default()));
}

#[test]
fn a_pass_replaces_and_removes_only_what_was_not_written_here() {
    let (source, server) = (Source::start(), Server::start_with(&[("OMBAK_DELETE_MODE", "immediate")]));
    source.add_type("sets", Some("set"));
    // Each key says what happens to it there, and then here. A set has one member of this name.
    let changes = ["same", "written", "removed"];
    let cases = || {
        ["default", "sets"]
            .into_iter()
            .flat_map(|it| changes.map(|there| changes.map(|here| (it, there, here))))
            .flatten()
    };
    let put = |key: &str, value: &'static str| match key.starts_with("sets/") {
        true => source.put(key, raw_set(&[(value, 1)])),
        false => source.put(key, value),
    };
    cases().for_each(|(kind, there, here)| put(&format!("{kind}/b/{there}-{here}"), "old"));
    assert_eq!(imported(&server, source.address, FOLLOW, 0).1, "Pass 1: 18 keys, 18 copied; no problems");

    for (kind, there, here) in cases() {
        let (bucket, key) = (format!("{kind}/b"), format!("{there}-{here}"));
        match there {
            "written" => put(&format!("{bucket}/{key}"), "new"),
            "removed" => source.remove(&format!("{bucket}/{key}")),
            _ => {}
        }
        match (here, kind) {
            ("written", "sets") => drop(server.printed(&["update", &bucket, &key, r#"{"add":"own","remove":"old"}"#])),
            ("written", _) => drop(server.printed(&["put", &bucket, &key, "own"])),
            ("removed", _) => erase(&server, &format!("{bucket}/{key}")),
            _ => {}
        }
    }
    let conflicts = ["default", "sets"].map(|kind| {
        [
            "removed-written: the object was deleted in the source but has changed locally",
            "written-removed: the object has changed in the source but was deleted locally",
            "written-written: the object has changed both in the source and locally",
        ]
        .map(|conflict| format!("{kind}/b/{conflict}, so the local state is kept"))
    });
    for counts in ["16 keys, 2 replaced, 2 removed, 2 unchanged", "14 keys, 4 unchanged"] {
        let (lines, last) = imported(&server, source.address, FOLLOW, INCOMPLETE);
        assert_eq!(lines, conflicts.concat());
        assert_eq!(last, format!("Pass 1: {counts}, 4 changed only here, 6 in conflict; 6 problems"));
        for (kind, there, here) in cases() {
            let value = match (there, here) {
                (_, "written") => "own",
                (_, "removed") | ("removed", _) => "",
                ("written", _) => "new",
                _ => "old",
            };
            assert_eq!(shown(&server, &format!("{kind}/b/{there}-{here}")), value, "{kind} {there} {here}");
        }
    }

    // What the import has removed can come again, even with the same dots.
    put("sets/b/removed-same", "old");
    put("default/b/removed-same", "old");
    imported(&server, source.address, "--type default --type sets", INCOMPLETE);
    let keys = ["sets/b/removed-same", "default/b/removed-same", "sets/b/same-removed", "default/b/same-removed"];
    assert_eq!(keys.map(|key| shown(&server, key)), ["old", "old", "", ""]);

    let file = server.data_dir.with_extension("keys");
    let keys = ["sets/b/written-written", "sets/b/same-removed", "default/b/written-removed"];
    std::fs::write(&file, keys.join("\n")).unwrap();
    imported(&server, source.address, &format!("--overwrite --keys-from {}", file.display()), 0);
    assert_eq!(keys.map(|key| shown(&server, key)), ["new", "old", "new"]);
}

#[test]
fn what_was_here_before_stays_and_so_does_its_removal() {
    let (source, server) = (Source::start(), Server::start_with(&[("OMBAK_DELETE_MODE", "immediate")]));
    source.put("default/b/k", "theirs");
    server.printed(&["put", "b", "k", "own"]);
    server.printed(&["put", "b", "other", "own"]);
    let (lines, _) = imported(&server, source.address, "--follow --passes 1", INCOMPLETE);
    assert_eq!(
        lines,
        ["default/b/k: the object was written locally before it was imported, so the local state is kept"]
    );
    assert_eq!(["default/b/k", "default/b/other"].map(|key| shown(&server, key)), ["own"; 2]);
    erase(&server, "default/b/k");
    imported(&server, source.address, "", INCOMPLETE);
    assert_eq!(shown(&server, "default/b/k"), "");
}

#[test]
fn a_key_is_gone_only_when_a_get_says_so_and_the_import_follows() {
    let (source, server) = (Source::start(), Server::start());
    let keys = ["default/b/unlisted", "default/b/unanswered", "default/emptied/gone"];
    let indexes = vec![RpbPair { key: Some("i_bin".into()), value: Some("term".into()) }];
    keys.iter().for_each(|key| source.put_all(key, vec![RpbContent { indexes: indexes.clone(), ..content("v") }]));
    imported(&server, source.address, "", 0);
    source.data().unlisted.insert(name(keys[0]));
    keys[1..].iter().for_each(|key| source.remove(key));
    source.data().faults.insert(name(keys[1]), vec![Fault::Refuse("{pr_val_unsatisfied,3,2}"); 2]);
    imported(&server, source.address, "", 0);
    assert_eq!(keys.map(|key| shown(&server, key)), ["v"; 3]);
    assert_eq!(server.printed(&["index", "emptied", "i_bin", "term"]), "gone\n");

    let (lines, _) = imported(&server, source.address, "--follow --passes 1 --retries 1", INCOMPLETE);
    assert_eq!(lines, ["default/b/unanswered: the source returned `{pr_val_unsatisfied,3,2}`"]);
    assert_eq!(keys.map(|key| shown(&server, key)), ["v", "v", ""]);
    assert_eq!(server.printed(&["index", "emptied", "i_bin", "term"]), "");
}

#[test]
fn large_objects_are_copied_whole_and_replaced_whole() {
    let (source, server) = (Source::start(), Server::start());
    source.add_type("sets", Some("set"));
    source.add_type("mult", None);
    for round in [0, 1] {
        // Each is more than one write to Cassandra may have.
        let members: Vec<_> = (1..=5_000).map(|count| (format!("{:0900}", count * 2 + round), count)).collect();
        let values: Vec<_> = (0..80).map(|number| format!("{:060000}", number * 2 + round)).collect();
        source.put("sets/b/k", raw_set(&members));
        source.put_all("mult/b/k", values.iter().cloned().map(content).collect());
        imported(&server, source.address, "--type sets --type mult", 0);
        assert!(shown(&server, "sets/b/k") == members.into_iter().map(|(member, _)| member).collect::<String>());
        assert!(shown(&server, "mult/b/k") == values.concat());
    }
}

#[test]
fn properties_are_copied_when_they_change_there() {
    let (source, server) = (Source::start(), Server::start());
    let props = |of: &[&str]| serde_json::from_str::<Json>(&server.printed(of)).unwrap()["props"].take();
    let of_type =
        RpbBucketProps { allow_mult: Some(false), last_write_wins: Some(true), r: Some(1), ..Default::default() };
    source.data().types.insert("lww".into(), of_type.clone());
    source.data().buckets.insert(["lww".into(), "own".into()], RpbBucketProps { w: Some(3), ..of_type.clone() });
    source.put("lww/own/k", "v");
    source.put("lww/plain/k", "v");
    imported(&server, source.address, "--type lww", 0);
    let own = props(&["props", "get", "lww/own"]);
    assert!(own["w"] == 3 && own["r"] == 1 && own["last_write_wins"] == true, "{own}");

    server.printed(&["bucket-type", "update", "lww", r#"{"props":{"r":2}}"#]);
    source.data().types.insert("lww".into(), RpbBucketProps { dw: Some(1), ..of_type });
    imported(&server, source.address, "--type lww", 0);
    server.printed(&["bucket-type", "update", "lww", r#"{"props":{"pw":1}}"#]);
    let plain = props(&["props", "get", "lww/plain"]);
    assert!(plain["r"] == 2 && plain["dw"] == 1 && plain["pw"] == 1, "{plain}");
}

#[test]
fn objects_keep_their_age_and_expire_by_it() {
    let (source, server) = (Source::start(), Server::start_with(&[("OMBAK_DELETE_MODE", "immediate")]));
    source.add_type("sets", Some("set"));
    source.add_type("mult", None);
    let put = |key: &str, days: u32| {
        let last_mod = Some(UNIX_EPOCH.elapsed().unwrap().as_secs() as u32 - days * 86_400);
        let value = if key.starts_with("sets/") { raw_set(&[("v", 1)]) } else { "v".into() };
        source.put_all(key, vec![RpbContent { last_mod, ..content(value) }]);
    };
    let keys = ["sets/b/old", "mult/b/old", "sets/b/young", "mult/b/young"];
    keys.into_iter().zip([20, 20, 5, 5]).for_each(|(key, days)| put(key, days));
    let types = "--type sets --type mult";
    imported(&server, source.address, types, 0);
    assert_eq!(keys.map(|key| shown(&server, key)), ["v"; 4]);
    for name in ["sets", "mult"] {
        server.printed(&["bucket-type", "update", name, r#"{"props":{"expire_after_ms":864000000}}"#]);
    }
    assert_eq!(keys.map(|key| shown(&server, key)), ["", "", "v", "v"]);
    assert_eq!(imported(&server, source.address, types, 0).1, "4 keys, 2 unchanged, 2 expired; no problems");
    assert_eq!(imported(&server, source.address, &format!("{types} --verify"), 0).1, "4 keys, 4 equal; no problems");

    // No client has removed what has expired, so a later write is copied.
    keys[..2].iter().for_each(|key| put(key, 1));
    assert_eq!(imported(&server, source.address, types, 0).1, "4 keys, 2 copied, 2 unchanged; no problems");
    assert_eq!(keys.map(|key| shown(&server, key)), ["v"; 4]);

    // What a client has removed stays removed, even when the copy would have expired by now.
    for key in &keys[2..] {
        erase(&server, key);
        put(key, 0);
        let name = key.split('/').next().unwrap();
        server.printed(&["bucket-type", "update", name, r#"{"props":{"expire_after_ms":172800000}}"#]);
    }
    assert_eq!(
        imported(&server, source.address, types, INCOMPLETE).1,
        "4 keys, 2 unchanged, 2 in conflict; 2 problems"
    );
    assert_eq!(keys.map(|key| shown(&server, key)), ["v", "v", "", ""]);
}
