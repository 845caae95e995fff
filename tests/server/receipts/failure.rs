//! A write has failed. Clients of every protocol can still read what is durable, also on older connections.

use ombak::internals::control::{ControlReply, Question};
use ombak::internals::message::generated::RpbListKeysReq;
use ombak::internals::message::{Reply, Request};

use crate::grpc_client::{connect, get as get_key, put as put_key};
use crate::in_process::request;
use crate::receipts::control::{inspect, serve_control};
use crate::receipts::grpc::serve_maps;
use crate::receipts::{server, wait_until_visible};
use crate::requests::{get, put, set, update};
use crate::support::{Connection, frame, text};

#[track_caller]
fn expect_value(connection: &mut Connection, key: &str, value: &str) {
    match connection.ask(&get("default", "b", key)) {
        Reply::Get(reply) => assert_eq!(reply.content[0].value, value),
        reply => panic!("{reply:?}"),
    }
}

/// The write of one connection fails. The other connection is idle.
#[test]
fn what_is_durable_stays_readable_on_old_connections() {
    let server = server();
    let runtime = server.runtime.as_ref().unwrap();
    let (mut writer, mut idle) = (server.connect(), server.connect());
    writer.ask(&put("default", "b", "kept", "v"));
    writer.ask(&update("sets", "kept", set(&["x"], &[])));
    idle.expect_alive();
    let (_maps, mut client) = runtime.block_on(async {
        let (maps, address) = serve_maps(&server).await;
        serve_control(&server, maps.clone()).await;
        let mut client = connect(address).await;
        put_key(&mut client, "kept", "v", 0).await.unwrap();
        (maps, client)
    });

    server.disk.stall();
    // The first request waits for the disk, and the others wait for the first.
    for request in [put("default", "b", "lost", "v"), Request::Ping, get("default", "b", "kept")] {
        writer.send(&frame(request.code().number(), &request.encode()));
    }
    drop(wait_until_visible(&server, "b", "lost"));
    server.disk.fail();

    let (code, payload) = writer.receive();
    let Ok(Reply::Error(error)) = Reply::decode(code, payload.into()) else { panic!("the write was answered") };
    assert!(text(&error.errmsg).contains("the disk fails, as the test wants it"), "{error:?}");
    assert_eq!(writer.receive(), (2, vec![]), "a ping behind a write that failed");
    let (code, payload) = writer.receive();
    assert!(matches!(Reply::decode(code, payload.into()), Ok(Reply::Get(reply)) if reply.content[0].value == "v"));
    for connection in [&mut writer, &mut idle, &mut server.connect()] {
        connection.expect_alive();
        expect_value(connection, "kept", "v");
        let refusal = connection.refused(&put("default", "b", "more", "v"));
        assert!(refusal.starts_with("the store is read-only since a write failed: "), "{refusal}");
        assert_eq!(connection.refused(&get("default", "b", "lost")), refusal, "it may not be there after a restart");
        connection.expect_alive();
        expect_value(connection, "kept", "v");
    }
    runtime.block_on(async {
        assert_eq!(get_key(&mut client, "kept").await.unwrap(), Some((b"v".to_vec(), 1)));
        put_key(&mut client, "kept", "w", 0).await.unwrap_err();
        assert_eq!(get_key(&mut client, "kept").await.unwrap(), Some((b"v".to_vec(), 1)));
        let reply = request(&server.data_dir(), &inspect("sets", "kept", Question::Count)).await.unwrap();
        assert!(matches!(reply, ControlReply::Inspected { .. }), "{reply:?}");
    });
}

#[test]
fn a_stream_ends_with_one_error_where_it_would_show_a_write_that_failed() {
    let server = server();
    let (mut writer, mut reader) = (server.connect(), server.connect());
    server.disk.stall();
    let lost = put("default", "b", "lost", "v");
    writer.send(&frame(lost.code().number(), &lost.encode()));
    drop(wait_until_visible(&server, "b", "lost"));
    let list = Request::ListKeys(RpbListKeysReq { bucket: Some("b".into()), ..Default::default() });
    reader.send(&frame(list.code().number(), &list.encode()));
    server.disk.fail();
    let (code, payload) = reader.receive();
    assert!(matches!(Reply::decode(code, payload.into()), Ok(Reply::Error(_))));
    reader.expect_alive();
}
