//! Imports the objects that were recorded from Riak (`tests/vectors/riak`), and compares them with what Riak said.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, Bytes};
use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};
use serde_json::{Value as Json, json};

use super::source::{Fault, Name, Source, content, name, raw_set, vclock};
use super::{INCOMPLETE, import, imported};
use crate::support::{Connection, Server, text};

pub fn recordings(file: &str) -> Vec<Json> {
    let dir = std::env::var("OMBAK_TEST_RECORDINGS").unwrap_or("tests/vectors/riak".to_owned());
    let lines = std::fs::read_to_string(format!("{dir}/{file}.jsonl")).unwrap();
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

pub fn bytes(base64: &Json) -> Option<Bytes> {
    base64.as_str().map(|text| STANDARD.decode(text).unwrap().into())
}

pub fn base64(bytes: impl AsRef<[u8]>) -> Json {
    STANDARD.encode(bytes).into()
}

pub fn name_of(record: &Json) -> Name {
    ["type", "bucket", "key"].map(|part| bytes(&record[part]).unwrap())
}

pub fn list(list: &Json) -> &[Json] {
    list.as_array().map_or(&[], Vec::as_slice)
}

pub fn reply_of(object: &Json) -> RpbGetResp {
    let pair = |pair: &Json| RpbPair { key: bytes(&pair["key"]), value: bytes(&pair["value"]) };
    let link =
        |link: &Json| RpbLink { bucket: bytes(&link["bucket"]), key: bytes(&link["key"]), tag: bytes(&link["tag"]) };
    let content = |content: &Json| RpbContent {
        value: bytes(&content["value"]).unwrap_or_default(),
        content_type: bytes(&content["content_type"]),
        charset: bytes(&content["charset"]),
        content_encoding: bytes(&content["content_encoding"]),
        vtag: bytes(&content["vtag"]),
        links: list(&content["links"]).iter().map(link).collect(),
        last_mod: content["last_mod"].as_u64().map(|seconds| seconds as u32),
        last_mod_usecs: content["last_mod_usecs"].as_u64().map(|micros| micros as u32),
        usermeta: list(&content["usermeta"]).iter().map(pair).collect(),
        indexes: list(&content["indexes"]).iter().map(pair).collect(),
        deleted: content["deleted"].as_bool(),
    };
    let get = &object["get"];
    let content = list(&get["content"]).iter().map(content).collect();
    RpbGetResp { content, vclock: bytes(&get["vclock"]), unchanged: get["unchanged"].as_bool() }
}

/// A source with these objects, and the options that name its types.
pub fn source_of<'a>(objects: impl IntoIterator<Item = &'a Json>) -> (Source, String) {
    let source = Source::start();
    let mut data = source.data();
    for object in objects {
        let name = name_of(object);
        let bucket_type = text(&name[0]);
        let props = RpbBucketProps {
            allow_mult: Some(!["default", "lww", "nomult"].contains(&&*bucket_type)),
            last_write_wins: Some(bucket_type == "lww"),
            write_once: (bucket_type == "wo").then_some(true),
            hll_precision: bucket_type.strip_prefix("hll").and_then(|precision| precision.parse().ok()),
            datatype: object["datatype"].as_str().map(|name| name.to_owned().into()),
            ..RpbBucketProps::default()
        };
        if object["datatype"] == "legacy_counter" {
            let props = RpbBucketProps { allow_mult: Some(true), ..RpbBucketProps::default() };
            data.buckets.insert([name[0].clone(), name[1].clone()], props);
        } else if props.datatype.is_some() || !data.types.contains_key(&name[0]) {
            data.types.insert(name[0].clone(), props);
        }
        data.objects.insert(name, reply_of(object));
    }
    let types = data.types.keys().map(|name| format!(" --type {}", text(name))).collect();
    drop(data);
    (source, types)
}

/// Whether an import has nothing to say about an object.
pub fn is_sound(object: &Json) -> bool {
    !list(&object["tags"]).contains(&json!("corrupt")) && object["get"]["unchanged"] != true
}

pub fn get(connection: &mut Connection, name: &Name) -> RpbGetResp {
    let [r#type, bucket, key] = name.clone().map(Some);
    match connection.ask(&Request::Get(RpbGetReq { r#type, bucket, key, ..RpbGetReq::default() })) {
        Reply::Get(reply) => reply,
        reply => panic!("{name:?}: {reply:?}"),
    }
}

/// The value of a data type in the form of the recordings, and its context.
pub fn fetch(connection: &mut Connection, name: &Name) -> (Json, Option<Bytes>) {
    let [r#type, bucket, key] = name.clone().map(Some);
    let reply = match connection.ask(&Request::DtFetch(DtFetchReq { r#type, bucket, key, ..DtFetchReq::default() })) {
        Reply::DtFetch(reply) => reply,
        reply => panic!("{name:?}: {reply:?}"),
    };
    let value = reply.value.as_ref().map(|value| match reply.r#type() {
        dt_fetch_resp::DataType::Counter => json!(value.counter_value()),
        dt_fetch_resp::DataType::Hll => json!(value.hll_value()),
        dt_fetch_resp::DataType::Set => value.set_value.iter().map(base64).collect(),
        dt_fetch_resp::DataType::Gset => value.gset_value.iter().map(base64).collect(),
        dt_fetch_resp::DataType::Map => fields(&value.map_value),
    });
    (value.into(), reply.context)
}

fn fields(entries: &[MapEntry]) -> Json {
    let field = |entry: &MapEntry| {
        let (kind, value) = match entry.field.r#type() {
            MapFieldType::Counter => ("counter", json!(entry.counter_value())),
            MapFieldType::Set => ("set", entry.set_value.iter().map(base64).collect()),
            MapFieldType::Register => ("register", entry.register_value.as_ref().map(base64).into()),
            MapFieldType::Flag => ("flag", json!(entry.flag_value())),
            MapFieldType::Map => ("map", fields(&entry.map_value)),
        };
        json!([[base64(entry.field.name()), kind], value])
    };
    entries.iter().map(field).collect()
}

#[test]
fn every_recorded_object_gives_riaks_value_although_the_source_misbehaves() {
    let objects = recordings("objects");
    let ((source, types), server) = (source_of(&objects), Server::start());
    source.data().is_unreliable = true;
    for (number, object) in objects.iter().enumerate().filter(|(number, _)| number % 11 == 0) {
        let faults = match number % 5 {
            0 => vec![Fault::Close, Fault::Cut],
            1 => vec![Fault::Refuse("timeout"); 2],
            2 if number < 50 => vec![Fault::Hang],
            _ => vec![Fault::Cut],
        };
        source.data().faults.insert(name_of(object), faults);
    }
    let unsound = objects.iter().filter(|object| !is_sound(object)).count();
    let options = format!("{types} --timeout 2s --retries 9");
    let (lines, last) = imported(&server, source.address, &options, if unsound == 0 { 0 } else { INCOMPLETE });
    assert_eq!(lines.len(), unsound, "{lines:#?}");
    assert!(last.starts_with(&format!("{} keys, ", objects.len())), "{last}");
    assert!(source.data().faults.values().all(Vec::is_empty));

    let mut connection = server.connect();
    for object in objects.iter().filter(|object| object["get"]["unchanged"] != true) {
        let name = name_of(object);
        if !object["datatype"].is_null() {
            assert_eq!(fetch(&mut connection, &name).0, object["dt_fetch"]["value"], "{}", object["name"]);
            continue;
        }
        let has_time = reply_of(object).content.iter().all(|content| content.last_mod() > 0);
        let [recorded, found] = [reply_of(object), get(&mut connection, &name)].map(|reply| {
            let shown = reply.content.into_iter().map(|it| {
                let time = has_time.then_some((it.last_mod, it.last_mod_usecs));
                format!("{:?} at {time:?}", RpbContent { vtag: None, last_mod: None, last_mod_usecs: None, ..it })
            });
            let mut shown: Vec<_> = shown.collect();
            shown.sort();
            shown
        });
        assert_eq!(found, recorded, "{}", object["name"]);
    }
    let found = server.printed(&["index", "mult/p", "s_bin", "x19"]);
    assert!(found.contains("plain-siblings-20"), "{found}");

    source.data().is_unreliable = false;
    let verified = text(&import(&server, source.address, &format!("{types} --verify")).stdout);
    let equal = objects.iter().filter(|object| object["get"]["unchanged"] != true).count();
    assert!(verified.contains(&format!(" keys, {equal} equal")), "{verified}");
}

/// The values in an object as Riak stores it.
fn stored_values(mut object: Bytes) -> Vec<Bytes> {
    let take = |object: &mut Bytes| {
        let length = object.get_u32() as usize;
        object.split_to(length)
    };
    object.advance(2);
    take(&mut object);
    (0..object.get_u32()).map(|_| [take(&mut object), take(&mut object)][0].slice(1..)).collect()
}

#[test]
fn the_states_of_replicas_are_merged_as_in_riak_in_any_order() {
    let merges: Vec<_> = recordings("contexts").into_iter().filter(|record| record["kind"] == "merge").collect();
    let ((source, types), server) = (source_of(&merges), Server::start());
    let mut wanted = Vec::new();
    source.data().objects.clear();
    for (record, order) in merges.iter().flat_map(|record| [(record, 0), (record, 1)]) {
        let values = list(&record["replicas"]).iter().filter_map(bytes).flat_map(stored_values);
        let (mut content, mut name): (Vec<_>, _) = (values.map(content).collect(), name_of(record));
        if order == 1 {
            content.reverse();
            name[1] = "reversed".into();
        }
        source.data().objects.insert(name.clone(), RpbGetResp { content, vclock: Some(vclock(1)), unchanged: None });
        wanted.push((name, record["merged"]["value"].clone()));
    }
    // The second state has seen a member, and has removed it.
    let states = [raw_set(&[("gone", 1), ("kept", 2)]), raw_set(&[("kept", 2)])];
    for (key, order) in [("sets/b/removed", [0, 1]), ("sets/reversed/removed", [1, 0])] {
        source.put_all(key, order.map(|at: usize| content(states[at].clone())).into());
        wanted.push((name(key), json!([base64("kept")])));
    }
    imported(&server, source.address, &types, 0);
    let mut connection = server.connect();
    assert!(wanted.len() > 2);
    for (name, value) in wanted {
        assert_eq!(fetch(&mut connection, &name).0, value, "{name:?}");
    }
}
