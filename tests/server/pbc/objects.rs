//! The exact bytes of replies about data types, keys of every length, and the fields of replies
//! (`riak-behaviour.md#map-operations`, `riak-behaviour.md#fetch`, `riak-behaviour.md#update`,
//! `riak-behaviour.md#old-counters`).

use bytes::Bytes;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};

use crate::requests::*;
use crate::support::{Connection, Server, text, unhex};

#[test]
fn golden_bytes_of_the_types() {
    let server = Server::start();
    let mut connection = server.connect();
    let mut check = |request: &str, reply: &str| assert_eq!(connection.call_hex(request), reply.replace(' ', ""));
    // These objects do not exist.
    check("50 0a0162 12016b 1a08636f756e74657273", "51 1001");
    check("50 0a0162 12016b 1a0473657473", "51 1002");
    check("50 0a0162 12016b 1a046d617073", "51 1003");
    check("50 0a0162 12016b 1a04686c6c73", "51 1004");
    check("50 0a0162 12016b 1a056773657473", "51 1005");
    // The counter gets -5, and then +1, because the second increment has no amount.
    check("52 0a0162 12016b 1a08636f756e74657273 2a04 0a02 0809", "53");
    check("52 0a0162 12016b 1a08636f756e74657273 2a02 0a00 4801", "53 1807");
    check("52 0a0162 12017a 1a08636f756e74657273 2a04 0a02 0800", "53");
    check("50 0a0162 12017a 1a08636f756e74657273", "51 1001 1a02 0800");
    // A set that gets x and y returns them. Later both are removed, and the value is empty. These requests ask for no
    // context.
    check("52 0a0162 12016b 1a0473657473 2a08 1206 0a0178 0a0179 4801 6800", "53 220178 220179");
    check("50 0a0162 12016b 1a0473657473 5800", "51 1002 1a06 120178 120179");
    check("52 0a0162 12016b 1a0473657473 2a08 1206 120178 120179", "53");
    check("50 0a0162 12016b 1a0473657473 5800", "51 1002 1a00");
    // The reply has the value of the gset. Riak fails here.
    check("52 0a0162 12016b 1a056773657473 2a08 2a06 0a0162 0a0161 4801", "53 3a0161 3a0162");
    check("50 0a0162 12016b 1a056773657473", "51 1005 1a06 2a0161 2a0162");
    check("52 0a0162 12016b 1a04686c6c73 2a08 2206 0a0178 0a0179", "53");
    check("50 0a0162 12016b 1a04686c6c73", "51 1004 1a02 2002");
    // These are five fields with the same name, ordered by data type.
    let updates = [
        in_set("f", &["z", "a"], &[]),
        in_flag("f", true),
        in_map("f", &[], &[in_register("in", "w")]),
        in_register("f", "v"),
        in_counter("f", 1),
    ];
    let request = DtUpdateReq {
        return_body: Some(true),
        include_context: Some(false),
        ..update_req("maps", "k", map(&[], &updates))
    };
    let (code, reply) = connection.call(82, &Request::DtUpdate(Box::new(request)).encode());
    let expected = "2a09 0a05 0a0166 1001 1002  2a0a 0a05 0a0166 1003 220176
                    2a14 0a05 0a0166 1005 320b 0a06 0a02 696e 1003 220177
                    2a09 0a05 0a0166 1004 2801  2a0d 0a05 0a0166 1002 1a0161 1a017a";
    assert_eq!((code, reply), (83, unhex(expected)));
}

#[test]
fn old_counters() {
    let server = Server::start();
    let mut connection = server.connect();
    assert_eq!(connection.call_hex("34 0a0162 12016b"), "35", "not found has no value");
    assert_eq!(connection.ask(&allow_siblings("b")), Reply::SetBucket);
    assert_eq!(connection.call_hex("32 0a0162 12016b 1803"), "33");
    assert_eq!(connection.call_hex("34 0a0162 12016b"), "350803", "-2");
    assert_eq!(connection.call_hex("32 0a0162 12016b 180e 3801"), "33080a", "5");
    // The newer messages read and write the same counter. Their reply has its value, which Riak leaves out.
    let request = DtUpdateReq { return_body: Some(true), ..update_req("default", "k", counter(2)) };
    let Reply::DtUpdate(reply) = connection.ask(&Request::DtUpdate(Box::new(request))) else { panic!("an update") };
    assert_eq!((reply.counter_value, reply.context, reply.key), (Some(7), None, None));
    let Reply::DtFetch(reply) = connection.ask(&fetch("default", "k")) else { panic!("a fetch") };
    assert_eq!((reply.r#type, reply.value.unwrap().counter_value, reply.context), (1, Some(7), None));
}

#[test]
fn a_generated_key_is_told_once_and_leads_to_the_object() {
    let server = Server::start();
    let mut connection = server.connect();
    let mut keys = std::collections::HashSet::new();
    for return_body in [None, Some(true)] {
        let request = DtUpdateReq { key: None, return_body, ..update_req("sets", "", set(&["x"], &[])) };
        let Reply::DtUpdate(reply) = connection.ask(&Request::DtUpdate(Box::new(request))) else { panic!("an update") };
        let key = text(&reply.key.expect("a key"));
        assert!((26..=27).contains(&key.len()) && key.chars().all(|c| c.is_ascii_alphanumeric()), "{key}");
        assert_eq!(reply.set_value.len(), usize::from(return_body.is_some()));
        let Reply::DtFetch(found) = connection.ask(&fetch("sets", &key)) else { panic!("a fetch") };
        assert_eq!(found.value.unwrap().set_value, ["x"]);
        keys.insert(key);
    }
    assert_eq!(keys.len(), 2);
}

#[test]
fn keys_as_long_as_riak_takes_them() {
    let server = Server::start();
    server.create_type("plain", "{}");
    let mut connection = server.connect();
    let longest = "k".repeat(65_536);
    // This key differs from the other one only at its end.
    let neighbour = format!("{}l", &longest[1..]);
    for (key, value) in [(&longest, "one"), (&neighbour, "two")] {
        assert!(matches!(connection.ask(&put("plain", "b", key, value)), Reply::Put(_)));
        assert!(matches!(connection.ask(&update("sets", key, set(&[value], &[]))), Reply::DtUpdate(_)));
    }
    for (key, value) in [(&longest, "one"), (&neighbour, "two")] {
        let Reply::Get(found) = connection.ask(&get("plain", "b", key)) else { panic!("a get") };
        assert_eq!(found.content.len(), 1);
        assert_eq!(found.content[0].value, value);
        let Reply::DtFetch(found) = connection.ask(&fetch("sets", key)) else { panic!("a fetch") };
        assert_eq!(found.value.unwrap().set_value, [value]);
    }
    connection.send_frame(17, &unhex("0a0162 1a05 706c61696e"));
    let mut listed = Vec::new();
    loop {
        let (code, payload) = connection.receive();
        let Reply::ListKeys(part) = Reply::decode(code, Bytes::from(payload)).unwrap() else { panic!("code {code}") };
        listed.extend(part.keys.iter().map(|key| key.len()));
        if part.done() {
            break;
        }
    }
    assert_eq!(listed, [65_536, 65_536]);

    let too_long = "k".repeat(65_537);
    for request in [put("plain", "b", &too_long, "v"), update("sets", &too_long, set(&["x"], &[]))] {
        let mut connection = server.connect();
        let refused = connection.refused(&request);
        assert_eq!(refused, "Error processing incoming message: {error,key_too_large}");
    }
    let Reply::Get(found) = server.connect().ask(&get("plain", "b", &too_long)) else { panic!("a get") };
    assert!(found.content.is_empty());
}

#[test]
fn an_object_too_large_is_named() {
    let server =
        Server::start_with(&[("OMBAK_OBJECT_SIZE_BYTES_MAX", "100000"), ("OMBAK_OBJECT_SIZE_BYTES_WARN", "100000")]);
    let mut connection = server.connect();
    // The limit applies to the size that the object would have in Riak. That is 110 bytes more than the value if there
    // is nothing else.
    let refused = connection.refused(&put("default", "b", "k", &"v".repeat(99_891)));
    assert_eq!(refused, "{too_large,100001}");
    assert!(matches!(connection.ask(&put("default", "b", "k", &"v".repeat(99_890))), Reply::Put(_)));
    // Metadata counts too.
    let Request::Put(mut marked) = put("default", "b", "k", &"v".repeat(99_890)) else { unreachable!() };
    marked.content.as_mut().unwrap().usermeta = vec![RpbPair { key: Some("a".into()), value: Some("1".into()) }];
    assert_eq!(connection.refused(&Request::Put(marked)), "{too_large,100042}");
}

#[test]
fn a_value_that_is_put_as_deleted_is_kept() {
    let server = Server::start();
    server.create_type("plain", "{}");
    let mut connection = server.connect();
    let mut asked = |key: &str, value: &str, deleted| {
        let Request::Put(mut request) = put("plain", "b", key, value) else { unreachable!() };
        request.content.as_mut().unwrap().deleted = deleted;
        request.return_body = Some(true);
        match connection.ask(&Request::Put(request)) {
            Reply::Put(reply) => shown(&reply.content),
            reply => panic!("{reply:?}"),
        }
    };
    let gone = ("gone".to_owned(), Some(true));
    assert_eq!(asked("k", "gone", Some(true)), std::slice::from_ref(&gone));
    // The reply to this put repeats the field `deleted` as the client sent it. Later replies do not.
    assert_eq!(asked("k", "live", Some(false)), [gone.clone(), ("live".to_owned(), Some(false))]);
    let live = ("live".to_owned(), None);
    assert_eq!(asked("k", "new", None), [gone.clone(), live.clone(), ("new".to_owned(), None)]);
    let Reply::Get(found) = connection.ask(&get("plain", "b", "k")) else { panic!("a get") };
    assert_eq!(shown(&found.content), [gone, live, ("new".to_owned(), None)]);
}

fn shown(contents: &[RpbContent]) -> Vec<(String, Option<bool>)> {
    contents.iter().map(|content| (text(&content.value), content.deleted)).collect()
}

#[test]
fn a_delete_that_writes_nothing_needs_no_quorum() {
    let server = Server::start_with(&[("OMBAK_DELETE_MODE", "keep")]);
    let mut connection = server.connect();
    let Request::Delete(bare) = delete("default", "k") else { unreachable!() };
    let far = Some(100);
    let demands = [
        RpbDelReq { w: far, ..bare.clone() },
        RpbDelReq { dw: far, ..bare.clone() },
        RpbDelReq { pw: far, ..bare.clone() },
    ];
    let mut all = |expected: &Reply| {
        for request in &demands {
            assert_eq!(&connection.ask(&Request::Delete(request.clone())), expected, "{request:?}");
        }
    };
    all(&Reply::Delete);
    let mut writer = server.connect();
    assert!(matches!(writer.ask(&put("default", "b", "k", "v")), Reply::Put(_)));
    all(&Reply::Error(RpbErrorResp { errmsg: "{n_val_violation,3}".into(), errcode: 0 }));
    assert_eq!(writer.ask(&Request::Delete(bare.clone())), Reply::Delete);
    // Only a tombstone is left, so these deletes write nothing.
    all(&Reply::Delete);
    // A delete with a vclock always writes. The read before a delete has its own quorum.
    for request in [RpbDelReq { vclock: Some(Bytes::new()), w: far, ..bare.clone() }, RpbDelReq { r: far, ..bare }] {
        assert_eq!(writer.refused(&Request::Delete(request)), "{n_val_violation,3}");
    }
}

#[test]
fn a_data_type_under_an_empty_key_is_deleted() {
    let server = Server::start();
    let mut connection = server.connect();
    assert_eq!(connection.ask(&allow_siblings("b")), Reply::SetBucket);
    for (bucket_type, op) in [
        ("counters", counter(1)),
        ("sets", set(&["x"], &[])),
        ("maps", map(&[], &[in_counter("c", 1)])),
        ("default", counter(1)),
    ] {
        let value = |connection: &mut Connection| match connection.ask(&fetch(bucket_type, "")) {
            Reply::DtFetch(reply) => reply.value,
            reply => panic!("{reply:?}"),
        };
        assert!(matches!(connection.ask(&update(bucket_type, "", op)), Reply::DtUpdate(_)));
        assert!(value(&mut connection).is_some(), "{bucket_type}");
        assert_eq!(connection.ask(&delete(bucket_type, "")), Reply::Delete);
        assert_eq!(value(&mut connection), None, "{bucket_type}");
    }
}

#[test]
fn nobody_confirms_what_is_not_there() {
    let server = Server::start();
    let mut connection = server.connect();
    let (node_confirms, notfound_ok) = (Some(1), Some(false));
    let confirmed = |bucket_type: &str| {
        let request = DtFetchReq { node_confirms, notfound_ok, ..fetch_req(bucket_type, "k") };
        Request::DtFetch(request)
    };
    let old = RpbCounterGetReq {
        bucket: Some("b".into()),
        key: Some("k".into()),
        node_confirms,
        notfound_ok,
        ..Default::default()
    };
    let Request::Get(plain) = get("default", "b", "k") else { unreachable!() };
    let plain = RpbGetReq { node_confirms, notfound_ok, ..plain };
    for request in [confirmed("sets"), confirmed("maps"), Request::CounterGet(old.clone()), Request::Get(plain.clone())]
    {
        assert_eq!(connection.refused(&request), "{insufficient_nodes,0,need,1}", "{request:?}");
    }
    // A fetch with the newer messages does not report this for old counters.
    assert!(matches!(connection.ask(&confirmed("default")), Reply::DtFetch(_)));
    assert!(matches!(connection.ask(&update("sets", "k", set(&["x"], &[]))), Reply::DtUpdate(_)));
    assert!(matches!(connection.ask(&confirmed("sets")), Reply::DtFetch(_)));
    // A tombstone counts as an object.
    assert_eq!(connection.ask(&delete("sets", "k")), Reply::Delete);
    assert!(matches!(connection.ask(&confirmed("sets")), Reply::DtFetch(_)));

    // The bucket can set this for all its requests.
    let props = Some(RpbBucketProps { notfound_ok, ..RpbBucketProps::default() });
    let set_bucket = RpbSetBucketReq { bucket: Some("b".into()), props, ..RpbSetBucketReq::default() };
    assert_eq!(connection.ask(&Request::SetBucket(Box::new(set_bucket))), Reply::SetBucket);
    let by_bucket = RpbGetReq { notfound_ok: None, ..plain };
    assert_eq!(connection.refused(&Request::Get(by_bucket)), "{insufficient_nodes,0,need,1}");
}

#[test]
fn siblings_are_kept_and_resolved() {
    let server = Server::start();
    server.create_type("plain", "{}");
    let mut connection = server.connect();
    for value in ["a", "b", "c"] {
        assert!(matches!(connection.ask(&put("plain", "b", "k", value)), Reply::Put(_)));
    }
    let Reply::Get(found) = connection.ask(&get("plain", "b", "k")) else { panic!("a get") };
    assert_eq!(found.content.len(), 3);
    let Request::Put(mut resolved) = put("plain", "b", "k", "abc") else { unreachable!() };
    resolved.vclock = found.vclock;
    assert!(matches!(connection.ask(&Request::Put(resolved)), Reply::Put(_)));
    let Reply::Get(found) = connection.ask(&get("plain", "b", "k")) else { panic!("a get") };
    assert_eq!(found.content.iter().map(|content| text(&content.value)).collect::<Vec<_>>(), ["abc"]);
}

#[test]
fn a_delete_removes_the_sibling_that_a_tombstone_hides() {
    let server = Server::start_with(&[("OMBAK_DELETE_MODE", "keep")]);
    let mut connection = server.connect();
    let allow_mult = |is_on| {
        let props = Some(RpbBucketProps { allow_mult: Some(is_on), ..Default::default() });
        Request::SetBucket(Box::new(RpbSetBucketReq { bucket: Some("b".into()), props, ..Default::default() }))
    };
    let Request::Delete(bare) = delete("default", "k") else { unreachable!() };
    let blind = Request::Delete(RpbDelReq { vclock: Some(Bytes::new()), ..bare.clone() });
    let value = put("default", "b", "k", "v");
    for request in [allow_mult(true), value, blind, allow_mult(false), Request::Delete(bare), allow_mult(true)] {
        assert!(!matches!(connection.ask(&request), Reply::Error(_)), "{request:?}");
    }
    let Reply::Get(found) = connection.ask(&get("default", "b", "k")) else { panic!("a get") };
    assert_eq!(shown(&found.content), []);
}

#[test]
fn of_two_faults_in_a_conditional_put_the_condition_is_named() {
    let server = Server::start();
    let mut connection = server.connect();
    let mut refused = |key: &str, change: &dyn Fn(&mut RpbPutReq)| {
        let Request::Put(mut request) = put("default", "b", key, "v") else { unreachable!() };
        change(&mut request);
        connection.refused(&Request::Put(request))
    };
    let long = "k".repeat(65_537);
    // An unconditional put with one of these faults is refused.
    type Fault<'a> = (&'a str, &'a str, fn(&mut RpbPutReq));
    let faults: [Fault; 4] = [
        ("k", "{n_val_violation,3}", |put| put.w = Some(4)),
        ("k", "{precommit_fail,[{unknown_field_type,<<\"x\">>}]}", |put| {
            let entry = RpbPair { key: Some("x".into()), value: Some("1".into()) };
            put.content.as_mut().unwrap().indexes.push(entry);
        }),
        ("k", "invalid_context", |put| put.vclock = Some("none".into())),
        (&long, "Error processing incoming message: {error,key_too_large}", |_| {}),
    ];
    // These add a condition to the put with the fault.
    let absent = |change: fn(&mut RpbPutReq)| {
        move |put: &mut RpbPutReq| {
            change(put);
            put.if_none_match = Some(true);
        }
    };
    let unmodified = |change: fn(&mut RpbPutReq)| {
        move |put: &mut RpbPutReq| {
            change(put);
            put.if_not_modified = Some(true);
        }
    };
    for (key, fault, change) in faults {
        assert_eq!(refused(key, &change), fault);
        // There is no object. So `if_none_match` holds, and `if_not_modified` does not.
        assert_eq!(refused(key, &absent(change)), fault);
        assert_eq!(refused(key, &unmodified(change)), "notfound", "{fault}");
    }
    assert!(matches!(server.connect().ask(&put("default", "b", "k", "v")), Reply::Put(_)));
    for &(key, fault, change) in &faults[..3] {
        assert_eq!(refused(key, &absent(change)), "match_found", "{fault}");
        // A context that does not decode cannot be compared.
        let expected = if fault == "invalid_context" { fault } else { "modified" };
        assert_eq!(refused(key, &unmodified(change)), expected, "{fault}");
    }
    // The read for a condition has quorums too.
    let n_val: fn(&mut RpbPutReq) = |put| put.n_val = Some(4);
    assert_eq!(refused("k", &unmodified(n_val)), "{n_val_violation,4}");
    assert_eq!(refused("k", &absent(n_val)), "{n_val_violation,4}");
}
