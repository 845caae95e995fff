//! Requests with a missing or incomplete header.

use ombak::internals::grpc::generated::atomix::pb::headers::RequestHeader;
use ombak::internals::grpc::generated::atomix::pb::map::{BackupRequest, GetRequest, PutRequest, RemoveRequest};
use tonic::Code;

use crate::grpc_client::*;
use crate::support::Server;

#[tokio::test]
async fn requests_without_a_header_share_the_default_map_with_the_command_line() {
    let server = Server::start();
    let mut client = connect(server.grpc.unwrap()).await;
    client.put(PutRequest { header: None, key: "foo".into(), value: value("bar", 0) }).await.unwrap();
    assert!(server.printed(&["map", "get", "--default-map", "foo"]).contains("\"bar\""));
    assert_eq!(server.printed(&["map", "keys", "--default-map"]), "foo\n");
    server.printed(&["map", "put", "--default-map", "foo", "baz"]);
    for wrong in [&["put", "foo"][..], &["remove", "foo", "foo"], &["get", "foo", "--protocol", "p"], &["keys", "m"]] {
        assert_eq!(server.ombak(&[&["map"], wrong, &["--default-map"]].concat()).status.code(), Some(2), "{wrong:?}");
    }
    // Earlier releases with grpc_partition_auto stored requests without a header under the empty names.
    for header in [
        None,
        Some(RequestHeader::default()),
        Some(RequestHeader { partition: home("foo"), ..RequestHeader::default() }),
    ] {
        let found = client.get(GetRequest { header, key: "foo".into() }).await.unwrap();
        assert_eq!(found.into_inner().value, value("baz", 2));
    }
    client.remove(RemoveRequest { header: None, key: "foo".into(), value: None }).await.unwrap();
    assert_eq!(server.printed(&["map", "keys", "--default-map"]), "");
}

#[tokio::test]
async fn a_backup_request_without_a_header_may_span_partitions() {
    let server = Server::start();
    let mut client = connect(server.grpc.unwrap()).await;
    let keys = ["a", "b"];
    assert_ne!(home("a"), home("b"));
    let mut stream = Stream::open(&mut client).await;
    stream.send(BackupRequest { header: None, entries: keys.map(|key| entry(key, Some(key), 2, 7)).into() }).await;
    stream.expect_ok().await;
    for key in keys {
        let found = client.get(GetRequest { header: None, key: key.into() }).await.unwrap();
        assert_eq!(found.into_inner().value, value(key, 7));
    }
    // A client's write starts a new term.
    put(&mut client, "b", "x", 0).await.unwrap();
    stream.send(BackupRequest { header: None, entries: keys.map(|key| entry(key, None, 2, 9)).into() }).await;
    assert_eq!(stream.expect_error().await.message(), "stale term");
}

#[tokio::test]
async fn an_incomplete_header_is_refused_with_the_missing_field() {
    let server = Server::start_with(&[("OMBAK_GRPC_PROTOCOLS", "default/test")]);
    let mut client = connect(server.grpc.unwrap()).await;
    for (header, field, key) in
        [(None, "protocol", "grpc_protocols"), (header_of("m", 0), "partition", "grpc_partition_auto")]
    {
        let of_get = client.get(GetRequest { header: header.clone(), key: "foo".into() }).await.unwrap_err();
        let stream = Stream::open(&mut client).await;
        stream.send(BackupRequest { header, entries: vec![entry("foo", None, 1, 1)] }).await;
        for status in [of_get, stream.expect_error().await] {
            assert_eq!(status.code(), Code::NotFound);
            assert!(status.message().starts_with(&format!("map not found: header.{field} is missing")), "{status}");
            assert!(status.message().contains(key), "{status}");
        }
    }
}
