//! Strongly consistent bucket types, on the store that the environment names.

use std::io::{Read, Write};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use ombak::internals::message::generated::*;
use ombak::internals::message::{Reply, Request};

use crate::requests::{counter, fetch, update};
use crate::support::{Connection, Server, cluster_env, sized, text};

fn start(env: &[(&str, &str)]) -> Server {
    let server = Server::start_with(env);
    server.create_type("strong", r#"{"consistent":true,"precommit":[{"name":"never_runs"}],"r":3}"#);
    server
}

fn named<T>(make: impl FnOnce([Option<Bytes>; 3]) -> T) -> T {
    make(["strong", "b", "k"].map(|name| Some(Bytes::from(name))))
}

fn get(connection: &mut Connection) -> RpbGetResp {
    let (r, deletedvclock) = (Some(9), Some(true));
    let get = named(|[r#type, bucket, key]| RpbGetReq { r#type, bucket, key, r, deletedvclock, ..Default::default() });
    match connection.ask(&Request::Get(get)) {
        Reply::Get(reply) => reply,
        other => panic!("{other:?}"),
    }
}

/// Whether a write has succeeded. It may only be refused with `failed`.
#[track_caller]
fn succeeds(connection: &mut Connection, request: Request) -> bool {
    match connection.ask(&request) {
        Reply::Error(error) => {
            assert_eq!(text(&error.errmsg), "failed");
            false
        }
        _ => true,
    }
}

/// A put with options that a consistent bucket ignores.
fn put(value: impl ToString, vclock: Option<Bytes>) -> Request {
    let indexes = vec![RpbPair { key: Some("v_bin".into()), value: Some(value.to_string().into()) }];
    let content = Some(RpbContent { value: value.to_string().into(), indexes, ..Default::default() });
    let ignored = RpbPutReq { w: Some(9), n_val: Some(9), if_none_match: Some(true), ..Default::default() };
    Request::Put(named(|[r#type, bucket, key]| RpbPutReq { r#type, bucket, key, content, vclock, ..ignored }.into()))
}

fn delete(vclock: Option<Bytes>) -> Request {
    Request::Delete(named(|[r#type, bucket, key]| RpbDelReq {
        r#type,
        bucket,
        key,
        vclock,
        rw: Some(9),
        ..Default::default()
    }))
}

/// The status and the body of a request for the same object over HTTP.
fn http(server: &Server, method: &str, headers: &[String]) -> (u16, String) {
    let mut stream = Connection::open(server.http.unwrap()).stream;
    let (head, body) =
        ("Host: localhost\r\nConnection: close\r\nContent-Type: text/plain", "Content-Length: 1\r\n\r\nh");
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    write!(stream, "{method} /types/strong/buckets/b/keys/k HTTP/1.1\r\n{head}\r\n{headers}{body}").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    (answer[9..12].parse().unwrap(), answer.split_once("\r\n\r\n").unwrap().1.to_owned())
}

#[test]
fn a_write_needs_the_current_vclock() {
    let server = start(&[]);
    let connection = &mut server.connect();
    assert!(succeeds(connection, delete(None)) && succeeds(connection, put("a", Some(Bytes::new()))));
    let first = get(connection).vclock;
    assert!(!succeeds(connection, put("b", None)) && succeeds(connection, put("c", first.clone())));
    assert!(!succeeds(connection, put("d", first.clone())) && !succeeds(connection, delete(first.clone())));
    let RpbGetResp { content, vclock: second, .. } = get(connection);
    assert_eq!(content.iter().map(|content| text(&content.value)).collect::<Vec<_>>(), ["c"]);
    assert_eq!(server.printed(&["index", "strong/b", "v_bin", "c", "--host", &server.address.to_string()]), "k\n");

    assert!(succeeds(connection, delete(second.clone())));
    assert_eq!(get(connection), RpbGetResp::default());
    assert_eq!(server.printed(&["keys", "strong/b", "--host", &server.address.to_string()]), "");
    assert!(!succeeds(connection, delete(second.clone())) && !succeeds(connection, put("e", second)));
    // Some clients send Riak's encoding of an empty vclock with a new object.
    assert!(succeeds(connection, put("f", Some(Bytes::from_static(b"\x6b\xce\x02\x00")))));

    let vclock = |vclock: Option<Bytes>| format!("X-Riak-Vclock: {}", BASE64_STANDARD.encode(vclock.unwrap()));
    let (current, stale, failed) = (vclock(get(connection).vclock), vclock(first), (412, String::new()));
    assert_eq!(http(&server, "PUT", &["If-Match: *".into()]), failed);
    for method in ["PUT", "DELETE"] {
        assert_eq!(http(&server, method, std::slice::from_ref(&stale)), failed);
    }
    assert_eq!(http(&server, "PUT", &[current.clone(), "If-Match: \"other\"".into()]).0, 412);
    assert_eq!(http(&server, "PUT", &[current]).0, 204);
    assert_eq!(http(&server, "GET", &[]), (200, "h".into()));
    assert_eq!(["DELETE", "GET", "PUT"].map(|method| http(&server, method, &[]).0), [204, 404, 204]);

    server.create_type("both", r#"{"consistent":true,"datatype":"counter"}"#);
    for request in [update("both", "k", counter(1)), fetch("both", "k")] {
        assert!(connection.refused(&request).contains("not a supported type"));
    }
}

/// Over Cassandra, the clients are at two servers. `OMBAK_TEST_REQUESTS` is the number of increments.
#[test]
fn eight_clients_lose_no_increment() {
    let (count, keyspace) = (std::env::var("OMBAK_TEST_REQUESTS"), format!("strong_{}", std::process::id()));
    let each: u64 = count.map_or(sized(160, 400), |count| count.parse().unwrap()) / 8;
    let env = [("OMBAK_CASSANDRA_KEYSPACE", &keyspace[..])];
    let servers: Vec<_> =
        [start(&env)].into_iter().chain(cluster_env().first().map(|_| Server::start_with(&env))).collect();
    let value =
        |reply: &RpbGetResp| reply.content.iter().map(|it| text(&it.value).parse::<u64>().unwrap()).sum::<u64>();
    std::thread::scope(|scope| {
        for server in servers.iter().cycle().take(8) {
            scope.spawn(move || {
                let (connection, mut done) = (&mut server.connect(), 0);
                while done < each {
                    let seen = get(connection);
                    done += u64::from(succeeds(connection, put(value(&seen) + 1, seen.vclock)));
                }
            });
        }
    });
    assert!(servers.iter().all(|server| value(&get(&mut server.connect())) == 8 * each));
}

#[test]
fn they_are_served_wherever_conditions_hold_for_all_servers() {
    let server = start(&[("OMBAK_CASSANDRA_CONDITIONAL", "server")]);
    let answer = server.connect().ask(&put("a", None));
    if cluster_env().is_empty() {
        assert!(matches!(answer, Reply::Put(_)), "{answer:?}");
    } else {
        assert!(matches!(answer, Reply::Error(error) if error.errmsg == "unavailable"));
        assert_eq!(http(&server, "GET", &[]), (500, "Error:\nunavailable\n".into()));
    }
}
