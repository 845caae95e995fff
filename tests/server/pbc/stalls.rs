//! The disk stalls, or a limit is reached. Everybody waits, and goes on when it is over.

use std::io::Write;
use std::time::Duration;

use ombak::internals::config::Config;
use ombak::internals::message::Reply;
use ombak::internals::message::generated::{RpbBucketProps, RpbGetBucketReq, RpbSetBucketReq};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::in_process::InProcess;
use crate::pbc::leave;
use crate::requests::{get, put};
use crate::support::{Server, frame, raise_open_files_limit, sized, wait_until};

/// The system asks several times within this time whether a peer is still there.
const SEVERAL_PROBES: Duration = Duration::from_secs(4);

fn put_frame(key: &str) -> Vec<u8> {
    let request = put("default", "b", key, &"v".repeat(16));
    frame(request.code().number(), &request.encode())
}

/// Sends this many puts at once, and reads their replies.
async fn pipeline_puts(mut stream: TcpStream, connection: usize, count: usize) {
    let requests: Vec<u8> = (0..count).flat_map(|number| put_frame(&format!("{connection}/{number}"))).collect();
    let (mut reading, mut writing) = stream.split();
    let reading = async {
        // A reply without a payload has only a length and a code.
        let mut replies = vec![0; 5 * count];
        reading.read_exact(&mut replies).await.unwrap();
        assert!(replies.chunks(5).all(|reply| reply == [0, 0, 0, 1, 12]));
    };
    tokio::join!(async { writing.write_all(&requests).await.unwrap() }, reading);
}

#[test]
fn those_who_wait_for_a_permit_let_their_replies_leave() {
    const CONNECTIONS: usize = 8;
    let puts = sized(500, 2_000);
    let mut server = Server::start_with(&[("OMBAK_REQUESTS_IN_FLIGHT_MAX", "64")]);
    let mut connections: Vec<_> = (0..CONNECTIONS).map(|_| server.connect()).collect();
    for (number, connection) in connections.iter_mut().enumerate() {
        let requests: Vec<_> = (0..puts).flat_map(|key| put_frame(&format!("{number}/{key}"))).collect();
        connection.send(&requests);
    }
    for connection in &mut connections {
        (0..puts).for_each(|_| assert_eq!(connection.receive(), (12, vec![])));
    }
    server.connect().expect_alive();
    server.signal("TERM");
    assert_eq!(server.wait().code(), Some(0));
    connections.iter_mut().for_each(|connection| connection.expect_end());
}

#[test]
fn a_stall_of_the_disk_under_pipelined_puts_ends_with_it() {
    /// All connections together send nearly twice as many requests as may be in progress.
    const PUTS: usize = 300;
    let (connections, in_flight_max) = sized((13, 2048), (400, Config::default().requests_in_flight_max));
    raise_open_files_limit();
    let server = InProcess::start(&Config { requests_in_flight_max: in_flight_max, ..Config::default() });
    server.disk.stall();
    let runtime = server.runtime.as_ref().unwrap();
    let mut other = server.connect();
    other.expect_alive();
    // The connections are made one by one, because the listener's backlog is short.
    let connect = || {
        let mut connection = server.connect();
        connection.expect_alive();
        connection.stream.set_nonblocking(true).unwrap();
        let _inside = runtime.enter();
        TcpStream::from_std(connection.stream).unwrap()
    };
    let streams: Vec<_> = (0..connections).map(|_| connect()).collect();
    let puts = streams.into_iter().enumerate();
    let puts: Vec<_> = puts.map(|(number, stream)| runtime.spawn(pipeline_puts(stream, number, PUTS))).collect();
    wait_until("the limit on requests is reached", || server.metric("ombak_requests_in_flight") == in_flight_max);
    other.send_frame(1, b"");
    // A server that accepts a later connection has been notified of the ping.
    let free = server.free_connections();
    let _later = server.connect();
    wait_until("the server accepts a later connection", || server.free_connections() < free);
    other.stream.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
    assert!(other.stream.peek(&mut [0]).is_err(), "a request beyond the limit was answered");
    server.disk.go_on();
    let patience = tokio::time::Duration::from_secs(300);
    runtime.block_on(async {
        for put in puts {
            tokio::time::timeout(patience, put).await.expect("the server has stopped for good").unwrap();
        }
    });
    server.connect().expect_alive();
}

#[test]
fn requests_that_wait_for_bytes_hold_up_no_others() {
    let env = [
        ("OMBAK_BUFFERED_BYTES_MAX", "1048576"),
        ("OMBAK_REQUESTS_IN_FLIGHT_MAX", "4"),
        ("OMBAK_WRITE_TIMEOUT_MS", "600000"),
    ];
    let server = Server::start_with(&env);
    server.connect().ask(&put("default", "b", "large", &"x".repeat(900_000)));
    let request = get("default", "b", "large");
    let requests = frame(request.code().number(), &request.encode()).repeat(40);
    // One client has the whole budget for replies and reads nothing. The others wait for it.
    let mut readers: Vec<_> = (0..8).map(|_| server.connect()).collect();
    let expected = server.received_bytes("pbc") + readers.len() * requests.len();
    readers.iter_mut().for_each(|reader| reader.send(&requests));
    wait_until("the server has read all requests", || server.received_bytes("pbc") >= expected);
    let mut sent = 0.0;
    wait_until("the socket buffers are full", || {
        let before = std::mem::replace(&mut sent, server.metric(r#"ombak_sent_bytes_total{door="pbc"}"#));
        sent > 900_000.0 && sent == before && server.metric("ombak_buffered_bytes") > 0.0
    });
    server.connect().expect_alive();
}

#[test]
fn a_peer_that_left_while_its_large_frame_waited_for_bytes_is_gone() {
    let env = [("OMBAK_BUFFERED_BYTES_MAX", "1048576"), ("OMBAK_CONNECTIONS_MAX", "2")];
    let mut server = Server::start_with(&env);
    let request = put("default", "b", "k", &"x".repeat(900_000));
    let large = frame(request.code().number(), &request.encode());
    let (mut first, mut second) = (server.connect(), server.connect());
    first.send(&large[..100_000]);
    wait_until("the first frame holds the budget", || server.received_bytes("pbc") == 100_000);
    second.send(&large[..100_000]);
    wait_until("the server has read the second header", || server.received_bytes("pbc") > 100_000);
    leave::by_reset(second);
    // The second client has left, so its share of the budget is free.
    server.connect().expect_alive();
    first.send(&large[100_000..]);
    assert_eq!(first.receive(), (12, vec![]));
    // The third client may have arrived before the server noticed that the second had left.
    let warnings = server.warnings();
    assert!(warnings.iter().all(|line| line.contains("the connection limit is reached")), "{warnings:?}");
}

/// With so little memory, only the first write finds room while the disk stalls.
const NO_MEMORY_BYTES: usize = 256;

fn patient() -> Config {
    Config { request_timeout_ms_default: 600_000, keepalive_ms: 1_000, ..Config::default() }
}

#[test]
fn a_writer_that_left_while_it_waited_for_room_gives_its_place_back() {
    let server = InProcess::start_with_memory(&Config { requests_in_flight_max: 2, ..patient() }, NO_MEMORY_BYTES);
    server.disk.stall();
    let (mut first, mut second) = (server.connect(), server.connect());
    first.send(&put_frame("first"));
    server.disk.wait_until_asked();
    second.send(&put_frame("second"));
    wait_until("the second put waits for memory", || server.metric("ombak_store_writers_waiting") == 1);
    leave::by_reset(second);
    server.connect().expect_alive();
    server.disk.go_on();
    assert_eq!(first.receive(), (12, vec![]));
}

#[test]
fn a_client_that_closed_its_side_is_answered_however_long_that_takes() {
    let server = InProcess::start_with_memory(&patient(), NO_MEMORY_BYTES);
    server.disk.stall();
    let (mut first, mut second) = (server.connect(), server.connect());
    first.send(&put_frame("first"));
    server.disk.wait_until_asked();
    second.send(&[put_frame("second"), put_frame("third")].concat());
    second.half_close();
    wait_until("the second put waits for memory", || server.metric("ombak_store_writers_waiting") == 1);
    std::thread::sleep(SEVERAL_PROBES);
    server.disk.go_on();
    assert_eq!((second.receive(), second.receive()), ((12, vec![]), (12, vec![])));
    second.expect_end();
}

#[test]
fn what_is_sent_ahead_is_neither_lost_nor_read_without_bound() {
    /// The system buffers a few MiB between two sockets.
    const BUFFERED_BYTES_MAX: usize = 24 * 1024 * 1024;
    let server = InProcess::start_with_memory(&patient(), NO_MEMORY_BYTES);
    server.disk.stall();
    let (mut first, mut second) = (server.connect(), server.connect());
    first.send(&put_frame("first"));
    server.disk.wait_until_asked();
    second.send(&put_frame("second"));
    wait_until("the second put waits for memory", || server.metric("ombak_store_writers_waiting") == 1);
    // No object has this key, so replies are small.
    let request = get("default", "b", &"k".repeat(4096));
    let ahead = frame(request.code().number(), &request.encode());
    second.stream.set_write_timeout(Some(Duration::from_millis(900))).unwrap();
    let mut sent = 0;
    while sent < BUFFERED_BYTES_MAX {
        match second.stream.write(&ahead[sent % ahead.len()..]) {
            Ok(count) => sent += count,
            Err(_) => break,
        }
    }
    assert!(sent < BUFFERED_BYTES_MAX, "{sent} bytes were read ahead");
    server.disk.go_on();
    second.stream.set_write_timeout(None).unwrap();
    second.send(&ahead[sent % ahead.len()..]);
    second.half_close();
    assert_eq!(second.receive(), (12, vec![]));
    for _ in 0..=sent / ahead.len() {
        assert_eq!(second.receive(), (10, vec![]));
    }
    second.expect_end();
}

#[test]
fn properties_whose_setter_left_take_effect_all_the_same() {
    let server = InProcess::start_with_memory(&patient(), NO_MEMORY_BYTES);
    server.disk.stall();
    let mut setter = server.connect();
    let props = Some(RpbBucketProps { allow_mult: Some(true), ..RpbBucketProps::default() });
    let set = RpbSetBucketReq { bucket: Some("b".into()), props, ..RpbSetBucketReq::default() };
    let set = ombak::internals::message::Request::SetBucket(Box::new(set));
    setter.send_frame(set.code().number(), &set.encode());
    server.disk.wait_until_asked();
    let free = server.free_connections();
    leave::by_reset(setter);
    wait_until("the server has dropped the connection", || server.free_connections() > free);
    server.disk.go_on();
    let mut other = server.connect();
    // The record of the properties is older than this put. So it is durable before the put has its answer.
    other.send(&put_frame("k"));
    assert_eq!(other.receive(), (12, vec![]));
    let request = RpbGetBucketReq { bucket: Some("b".into()), ..RpbGetBucketReq::default() };
    let request = ombak::internals::message::Request::GetBucket(request);
    wait_until("the stored properties take effect", || match other.ask(&request) {
        Reply::Bucket(reply) => reply.props.allow_mult == Some(true),
        reply => panic!("{reply:?}"),
    });
}
