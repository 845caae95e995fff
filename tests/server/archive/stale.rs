//! With the default settings, a standby and a former primary serve their data only to those who ask for it.

use std::io::{Read, Write};
use std::net::TcpStream;

use ombak::internals::message::Request;
use ombak::internals::message::code::Code;

use super::{STALE_READS, Site};
use crate::archives::wait_until_followed;
use crate::dumps::{expect_refusal, succeeded};
use crate::grpc_client;
use crate::support::{Server, http_get};

const OBJECT: &str = "/buckets/b/keys/k";
const DATA_PATHS: [&str; 9] = [
    OBJECT,
    "/buckets/b/keys/k?r=all&pr=all",
    "/riak/b/k",
    "/buckets/b/keys?keys=true",
    "/buckets/b/index/$bucket/b",
    "/buckets/b/props",
    "/types/counters/buckets/b/datatypes/k",
    "/v1/types/default/buckets/b/keys/k",
    "/v1/types/default/buckets/b/keys",
];
const SERVER_PATHS: [&str; 7] = ["/", "/ping", "/stats", "/livez", "/metrics", "/v1/status", "/console/"];
/// An `RpbGetReq` for that object.
const GET: &[u8] = b"\x0a\x01b\x12\x01k";

fn grpc_get(server: &Server) -> Result<(), tonic::Code> {
    let get = async { grpc_client::get(&mut grpc_client::connect(server.grpc.unwrap()).await, "k").await };
    tokio::runtime::Runtime::new().unwrap().block_on(get).map(drop).map_err(|status| status.code())
}

#[track_caller]
fn expect_clients_served(server: &Server) {
    assert_eq!(server.connect().call(Code::RpbGetReq.number(), GET).0, Code::RpbGetResp.number());
    for path in DATA_PATHS {
        assert_eq!(http_get(server.http.unwrap(), path, &[]).0, 200, "{path}");
    }
    assert_eq!(grpc_get(server), Ok(()));
    assert_eq!(succeeded(server.ombak(&["get", "b", "k", "--raw"])), "v");
}

#[track_caller]
fn expect_clients_turned_away(server: &Server, reason: &str) {
    assert!(server.connect().refused(&Request::Ping).contains(reason));
    for (code, payload) in [(Code::RpbGetReq, GET), (Code::RpbDelReq, GET), (Code::RpbGetServerInfoReq, b"")] {
        let mut connection = server.connect();
        connection.send_frame(code.number(), payload);
        connection.expect_end();
    }
    let http = server.http.unwrap();
    for path in DATA_PATHS {
        let (status, body) = http_get(http, path, &[]);
        assert!(status == 503 && body.contains(reason) && body.contains("standby_stale_reads"), "{path}: {body}");
        assert_eq!(http_get(http, path, &["Cache-Control: max-stale=5"]).0, 503, "{path}");
        assert_eq!(http_get(http, path, &["Cache-Control: no-cache, max-stale"]).0, 200, "{path}");
    }
    assert_eq!(grpc_get(server), Err(tonic::Code::Unavailable));

    // Basho's HTTP clients must not get a complete answer.
    let (mut basho, mut answer) = (TcpStream::connect(http).unwrap(), String::new());
    write!(basho, "GET {OBJECT} HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\nConnection: close\r\n\r\n").unwrap();
    drop(basho.read_to_string(&mut answer));
    assert!(answer.is_empty() || answer.ends_with("chunked\r\n\r\n") || answer.ends_with("GMT\r\n\r\n"), "{answer}");

    for path in SERVER_PATHS {
        assert_eq!(http_get(http, path, &[]).0, 200, "{path}");
    }
    for command in ["get b k", "fetch counters/b k", "keys b", "search list"] {
        let printed = succeeded(server.ombak(&Vec::from_iter(command.split(' '))));
        assert!(printed.ends_with("so its data may be out of date\n"), "{command}: {printed}");
    }
    let host = server.address.to_string();
    assert_eq!(server.printed(&["ping", "--host", &host]), "pong\n");
    assert!(succeeded(server.ombak(&["get", "b", "k", "--raw", "--host", &host])).starts_with("vombak: warning: "));
    expect_refusal(server.ombak(&["put", "b", "k", "w"]), reason);
}

#[test]
fn only_the_primary_serves_clients_unless_stale_reads_are_allowed() {
    let mut site = Site::in_directory();
    site.env.retain(|(name, _)| *name != STALE_READS.0);
    let mut primary = site.primary("primary", &[]);
    primary.printed(&["put", "b", "k", "v"]);
    primary.printed(&["update", "counters/b", "k", "1"]);
    let standby = site.archiving_standby("standby");
    wait_until_followed(&primary, &standby);
    expect_clients_served(&primary);
    expect_clients_turned_away(&standby, "this server is a standby");
    assert_eq!(http_get(standby.http.unwrap(), "/readyz?fresh", &[]).0, 200);
    expect_clients_served(&site.standby("reader", &[STALE_READS]));

    let mut pooled = primary.connect();
    pooled.expect_alive();
    standby.printed(&["promote"]);
    pooled.send_frame(Code::RpbGetReq.number(), GET);
    pooled.expect_end();
    expect_clients_served(&standby);
    primary.expect_warning("a standby was promoted");
    primary.kill();
    let mut primary = site.primary("primary", &[]);
    expect_clients_turned_away(&primary, "its standby was promoted");
    primary.warnings();
}
