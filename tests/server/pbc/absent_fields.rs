//! Fields that clients leave out. Riak needs some of them, and works without the others.

use ombak::internals::message::generated::map_field::MapFieldType;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};

use crate::requests::*;
use crate::support::{Connection, Server};

/// An update of a register without a value. Clients send it for a value that is null in their language.
fn unassigned(name: &str) -> MapUpdate {
    MapUpdate { register_op: None, ..in_register(name, "") }
}

#[track_caller]
fn entries(connection: &mut Connection, key: &str) -> Vec<MapEntry> {
    match connection.ask(&fetch("maps", key)) {
        Reply::DtFetch(reply) => reply.value.expect("a value").map_value,
        reply => panic!("{reply:?}"),
    }
}

fn register(name: &str, value: Option<&str>) -> MapEntry {
    let register_value = value.map(|value| value.to_owned().into());
    MapEntry { field: field(name, MapFieldType::Register), register_value, ..MapEntry::default() }
}

#[test]
fn a_register_without_its_operation_has_no_value() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path().join("data");
    let mut server = Server::start_on(&data_dir, &[]);
    let mut connection = server.connect();
    let op = map(&[], &[unassigned("a"), in_register("b", "v"), in_map("m", &[], &[unassigned("c")])]);
    let request = DtUpdateReq { return_body: Some(true), ..update_req("maps", "k", op) };
    let inner =
        MapEntry { map_value: vec![register("c", None)], field: field("m", MapFieldType::Map), ..MapEntry::default() };
    let expected = [register("a", None), register("b", Some("v")), inner.clone()];
    match connection.ask(&Request::DtUpdate(Box::new(request))) {
        Reply::DtUpdate(reply) => assert_eq!(reply.map_value, expected),
        reply => panic!("{reply:?}"),
    }
    assert_eq!(entries(&mut connection, "k"), expected);
    assert_eq!(server.printed(&["fetch", "maps/b", "k"]).matches("null").count(), 2);

    // Register `b` loses its value, and `a` gets one. Both changes survive a crash.
    let op = map(&[], &[unassigned("b"), in_register("a", "")]);
    assert!(matches!(connection.ask(&update("maps", "k", op)), Reply::DtUpdate(_)));
    server.kill();
    let server = Server::start_on(&data_dir, &[]);
    assert_eq!(entries(&mut server.connect(), "k"), [register("a", Some("")), register("b", None), inner]);
}

#[test]
fn a_name_that_lacks_a_part_names_nothing() {
    let server = Server::start();
    let mut connection = server.connect();
    assert_eq!(connection.ask(&allow_siblings("")), Reply::SetBucket);
    // An empty name is a name too. Requests without a name do not find these objects.
    let empty = || Some(Default::default());
    let filled = DtUpdateReq { bucket: empty(), ..update_req("counters", "", counter(1)) };
    assert!(matches!(connection.ask(&Request::DtUpdate(Box::new(filled))), Reply::DtUpdate(_)));
    let old = RpbCounterUpdateReq { bucket: empty(), key: empty(), amount: Some(1), ..Default::default() };
    assert!(matches!(connection.ask(&Request::CounterUpdate(old.clone())), Reply::CounterUpdate(_)));

    let typed = Some("counters".into());
    for (bucket, key) in [(None, empty()), (empty(), None)] {
        let (bucket, key, r#type) = (bucket.clone(), key.clone(), typed.clone());
        let get = RpbGetReq { bucket: bucket.clone(), key: key.clone(), ..Default::default() };
        assert_eq!(connection.ask(&Request::Get(get)), Reply::Get(RpbGetResp::default()));
        let get = RpbCounterGetReq { bucket: bucket.clone(), key: key.clone(), ..Default::default() };
        assert_eq!(connection.ask(&Request::CounterGet(get)), Reply::CounterGet(RpbCounterGetResp::default()));
        let fetch =
            DtFetchReq { bucket: bucket.clone(), key: key.clone(), r#type: r#type.clone(), ..Default::default() };
        let Reply::DtFetch(reply) = connection.ask(&Request::DtFetch(fetch)) else { panic!("a fetch") };
        assert_eq!((reply.r#type, reply.value), (1, None));
        let delete = RpbDelReq { bucket: bucket.clone(), key: key.clone(), r#type, ..Default::default() };
        assert_eq!(connection.ask(&Request::Delete(delete)), Reply::Delete);
        // A write needs a bucket and a key.
        let update = RpbCounterUpdateReq { bucket, key, ..old.clone() };
        assert!(server.connect().refused(&Request::CounterUpdate(update)).contains("without bucket or key"));
    }
    let fetch = DtFetchReq { bucket: empty(), key: empty(), r#type: typed, ..Default::default() };
    let Reply::DtFetch(reply) = connection.ask(&Request::DtFetch(fetch)) else { panic!("a fetch") };
    assert_eq!(reply.value.unwrap().counter_value, Some(1), "nothing has touched it");
}

#[test]
fn a_data_type_request_without_type_leaves_the_connection_open() {
    let server = Server::start();
    let mut connection = server.connect();
    let fetch = DtFetchReq { r#type: None, ..fetch_req("sets", "k") };
    assert_eq!(connection.refused(&Request::DtFetch(fetch)), "Error no bucket type `undefined`");
    let update = DtUpdateReq { r#type: None, ..update_req("sets", "k", set(&["x"], &[])) };
    assert_eq!(connection.refused(&Request::DtUpdate(Box::new(update))), "Error no bucket type `undefined`");
    connection.expect_alive();
}

#[test]
fn an_old_counter_without_amount_is_made_and_stays() {
    let server = Server::start();
    let mut connection = server.connect();
    assert_eq!(connection.ask(&allow_siblings("b")), Reply::SetBucket);
    let bare = RpbCounterUpdateReq {
        bucket: Some("b".into()),
        key: Some("k".into()),
        returnvalue: Some(true),
        ..RpbCounterUpdateReq::default()
    };
    for (amount, value) in [(None, 0), (Some(3), 3), (None, 3)] {
        let request = Request::CounterUpdate(RpbCounterUpdateReq { amount, ..bare.clone() });
        let expected = RpbCounterUpdateResp { value: Some(value) };
        assert_eq!(connection.ask(&request), Reply::CounterUpdate(expected));
    }
}

#[test]
fn an_index_query_of_no_kind_goes_by_its_bounds() {
    let server = Server::start();
    let mut connection = server.connect();
    for key in ["a", "b", "c"] {
        assert!(matches!(connection.ask(&put("default", "b", key, "v")), Reply::Put(_)));
    }
    let bare = RpbIndexReq { bucket: Some("b".into()), index: Some("$key".into()), ..RpbIndexReq::default() };
    let mut found = |request: RpbIndexReq| match connection.ask(&Request::Index(Box::new(request))) {
        Reply::Index(reply) => reply.keys,
        reply => panic!("{reply:?}"),
    };
    let (range_min, range_max) = (Some("b".into()), Some("c".into()));
    assert_eq!(found(RpbIndexReq { range_min, range_max, ..bare.clone() }), ["b", "c"]);
    assert_eq!(found(RpbIndexReq { key: Some("a".into()), ..bare }), ["a"]);
}
