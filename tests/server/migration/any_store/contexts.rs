//! Clients go on with the contexts and vclocks that Riak gave them.

use std::io::{BufRead, BufReader, Write};

use bytes::Bytes;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};
use prost::Message;
use serde_json::{Value as Json, json};

use super::recorded::{base64, bytes, fetch, get, is_sound, list, name_of, recordings, source_of};
use super::source::{Name, Source, content, context, name, raw_set, vclock};
use super::{Running, import, imported, spawn_import};
use crate::requests::{field, in_flag, in_set, map, set};
use crate::support::{Connection, Server, text};

fn update(connection: &mut Connection, name: &Name, op: DtOp, context: Option<Bytes>) -> Reply {
    let [r#type, bucket, key] = name.clone().map(Some);
    let request = DtUpdateReq { r#type, bucket, key, op: Some(op), context, ..DtUpdateReq::default() };
    connection.ask(&Request::DtUpdate(Box::new(request)))
}

fn put_req(name: &Name, value: Bytes, vclock: Option<Bytes>) -> RpbPutReq {
    let [r#type, bucket, key] = name.clone().map(Some);
    RpbPutReq { r#type, bucket, key, vclock, content: Some(content(value)), ..RpbPutReq::default() }
}

/// Plays a conversation, and returns how many steps it had.
fn play(connection: &mut Connection, record: &Json, noted: &str) -> usize {
    let (name, mut contexts) = (name_of(record), vec![None]);
    let (mut is_exact, mut has_seen_all) = (true, false);
    for step in list(&record["steps"]) {
        let at = format!("{}, step {}: {}", record["name"], contexts.len(), step["what"]);
        let held = |held: &Json| match held["n"].as_u64() {
            Some(step) => Option::clone(&contexts[step as usize]),
            None => bytes(&held["bytes"]),
        };
        let reply = match (bytes(&step["op"]), bytes(&step["value"])) {
            (Some(op), _) => update(connection, &name, DtOp::decode(op).unwrap(), held(&step["context"])),
            (None, Some(value)) => {
                connection.ask(&Request::Put(Box::new(put_req(&name, value, held(&step["vclock"])))))
            }
            (None, None) => {
                let ([r#type, bucket, key], vclock) = (name.clone().map(Some), held(&step["vclock"]));
                connection.ask(&Request::Delete(RpbDelReq { r#type, bucket, key, vclock, ..RpbDelReq::default() }))
            }
        };
        let (after, fails) = match &step[noted] {
            Json::Null => (&step["after"], !step["error"].is_null()),
            noted => (noted, noted["error"] == true),
        };
        assert_eq!(matches!(reply, Reply::Error(_)), fails, "{at}: {reply:?}");
        if record["kind"] != "plain" {
            let (value, context) = fetch(connection, &name);
            assert_eq!(value, after["value"], "{at}");
            contexts.push(context);
            continue;
        }
        let found = get(connection, &name);
        let (tombstones, values): (Vec<_>, Vec<_>) = found.content.iter().partition(|content| content.deleted());
        let mut values: Vec<_> = values.iter().map(|content| base64(&content.value)).collect();
        let mut recorded = list(&after["values"]).to_vec();
        has_seen_all |= step["covers_all"] == true;
        if has_seen_all && (name[0] == "nodvv" || list(&record["tags"]).contains(&json!("crafted"))) {
            // These values have no dots in Riak, so it may keep them even if the client has seen them.
            recorded.retain(|value| list(&record["steps"]).iter().any(|step| step["value"] == *value));
        }
        // A get does not show the dots of siblings. So one stays that Riak has dropped, and none may be lost.
        is_exact &= step["covers_some_dots"] != true;
        for value in &recorded {
            values.remove(
                values.iter().position(|found| found == value).unwrap_or_else(|| panic!("{at}: {value} is lost")),
            );
        }
        assert!(!is_exact || (values.is_empty() && after["tombstones"] == tombstones.len()), "{at}: {found:?}");
        contexts.push(found.vclock);
    }
    contexts.len() - 1
}

/// Starts an import that follows, and waits for the end of its first pass.
fn follow(server: &Server, source: &Source, types: &str) -> Running {
    let mut running = Running(spawn_import(server, source.address, &format!("{types} --follow --pause 1h")));
    let mut lines = BufReader::new(running.0.stdout.as_mut().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().starts_with("Pass 1: ")));
    running
}

fn play_all(is_following: bool) {
    let (objects, records) = (recordings("objects"), recordings("contexts"));
    let records: Vec<_> = records.iter().filter(|record| record["kind"] != "merge").collect();
    let records: Vec<_> = records.into_iter().filter(|record| !is_following || record["kind"] == "datatype").collect();
    let needed = objects.iter().filter(|object| records.iter().any(|record| record["object"] == object["name"]));
    let ((source, types), server) = (source_of(needed), Server::start_with(&[("OMBAK_DELETE_MODE", "keep")]));
    let _running = is_following.then(|| follow(&server, &source, &types));
    if !is_following {
        let output = import(&server, source.address, &types);
        assert!(output.status.success() || !objects.iter().all(is_sound), "{output:?}");
    }
    let (mut connection, noted) = (server.connect(), if is_following { "after_clamp" } else { "after_sealed" });
    let steps: usize = records.iter().map(|record| play(&mut connection, record, noted)).sum();
    assert!(steps > records.len());
    println!("{steps} steps of {} conversations", records.len());
}

#[test]
fn every_recorded_step_has_its_result_after_an_import() {
    play_all(false);
}

#[test]
fn every_recorded_update_has_its_result_while_an_import_follows() {
    play_all(true);
}

#[test]
fn a_context_that_is_ahead_counts_only_while_an_import_follows() {
    let (source, server, key) = (Source::start(), Server::start(), name("sets/b/k"));
    source.add_type("sets", Some("set"));
    // Such counts are no times of a store.
    let huge = i128::from(i64::MAX) - 9;
    source.put("sets/b/k", raw_set(&[("a", 1), ("b", 2), ("c", huge - 1), ("d", huge)]));
    imported(&server, source.address, "--type sets --follow --passes 1", 0);
    let mut connection = server.connect();
    let mut left = |removes: &[&str], count| {
        update(&mut connection, &key, set(&[], removes), Some(context(count)));
        list(&fetch(&mut connection, &key).0).iter().map(|member| text(&bytes(member).unwrap())).collect::<String>()
    };
    assert_eq!(left(&["a"], huge + 1), "abcd");
    assert_eq!(left(&["b", "c", "d"], huge - 1), "ad");
    let _running = follow(&server, &source, "--type sets");
    assert_eq!(left(&["a"], huge + 1), "d");
}

#[test]
fn a_removed_field_does_not_come_back_with_what_other_actors_had_added() {
    let objects = recordings("objects");
    let maps: Vec<_> = objects.iter().filter(|object| object["datatype"] == "map" && is_sound(object)).collect();
    let (source, types) = source_of(maps.iter().copied());
    let server = Server::start_with(&[("OMBAK_MAP_OP_LAYOUT", "released")]);
    imported(&server, source.address, &types, 0);
    let (mut connection, mut removed) = (server.connect(), 0);
    for object in maps {
        for entry in list(&object["dt_fetch"]["value"]).iter().take(8) {
            let Ok(label) = String::from_utf8(bytes(&entry[0][0]).unwrap().into()) else { continue };
            let (kind, again, empty) = match entry[0][1].as_str().unwrap() {
                "set" => (map_field::MapFieldType::Set, in_set(&label, &[], &[]), json!([])),
                "flag" => (map_field::MapFieldType::Flag, in_flag(&label, false), json!(false)),
                _ => continue,
            };
            update(&mut connection, &name_of(object), map(&[field(&label, kind)], &[]), None);
            update(&mut connection, &name_of(object), map(&[], &[again]), Some(context(0)));
            let (value, _) = fetch(&mut connection, &name_of(object));
            assert!(list(&value).contains(&json!([entry[0], empty])), "{}: {label}", object["name"]);
            removed += 1;
        }
    }
    assert!(removed > 20);
}

#[test]
fn if_not_modified_takes_the_imported_vclock_until_the_first_write() {
    let (source, server, key) = (Source::start(), Server::start(), name("default/b/k"));
    source.put("default/b/k", "v");
    source.put("default/b/http", "v");
    imported(&server, source.address, "", 0);
    let put = |count| {
        let request = RpbPutReq { if_not_modified: Some(true), ..put_req(&key, "new".into(), Some(vclock(count))) };
        Request::Put(Box::new(request))
    };
    let mut connection = server.connect();
    assert_eq!([0, 2].map(|count| connection.refused(&put(count))), ["modified"; 2]);
    assert!(matches!(connection.ask(&put(1)), Reply::Put(_)));
    assert_eq!(connection.refused(&put(1)), "modified");

    let over_http = |count| {
        let mut stream = Connection::open(server.http.unwrap()).stream;
        let condition = format!("X-Riak-If-Not-Modified: {}", base64(vclock(count)).as_str().unwrap());
        let head = "PUT /buckets/b/keys/http HTTP/1.1\r\nHost: h\r\nContent-Type: text/plain\r\nContent-Length: 0";
        write!(stream, "{head}\r\n{condition}\r\n\r\n").unwrap();
        BufReader::new(stream).lines().next().unwrap().unwrap()[9..12].to_owned()
    };
    assert_eq!([2, 1, 1].map(over_http), ["409", "204", "409"]);
}
