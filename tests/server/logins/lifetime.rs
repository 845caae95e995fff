//! How logins begin, and what ends them.

use std::io::Read;

use ombak::internals::grpc::generated::atomix::partition::JoinPartitionGroupRequest;
use ombak::internals::grpc::generated::atomix::partition::partition_service_client::PartitionServiceClient;
use ombak::internals::security::basic_authorization;
use ombak::internals::tls::{TlsClient, TlsClientFiles};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use super::{Secured, call, expect_line, until_closed};
use crate::grpc_client::{Client, Stream, entry, request};
use crate::support::{Server, block_on, http_get, with_sufficient_timeout};

const GET: &[u8] = b"\x0a\x01b\x12\x01k";

async fn channel(secured: &Secured) -> Result<Channel, tonic::transport::Error> {
    let files = TlsClientFiles { authorities: Some(secured.dir.path().join("pem")), certificate: None };
    let endpoint = Endpoint::from_shared(format!("https://localhost:{}", secured.server.grpc.unwrap().port()));
    endpoint?.connect_with_connector(TlsClient::new(&files).unwrap().connector()).await
}

fn sent_by<T>(user: &str, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("authorization", basic_authorization(user, "right").parse().unwrap());
    request
}

async fn backup(secured: &Secured, user: &str) -> Result<Stream, Box<dyn std::error::Error>> {
    let (requests, sent) = tokio::sync::mpsc::channel(1);
    let answers = Client::new(channel(secured).await?).backup(sent_by(user, ReceiverStream::new(sent))).await;
    Ok(Stream { requests, answers: answers?.into_inner() })
}

#[tokio::test]
async fn a_login_ends_with_its_user_or_its_password() {
    let secured = Secured::start(&[]);
    secured.run("add-source app 127.0.0.1/32 password; add-user bob; add-source bob 127.0.0.1/32 trust");
    for (term, user, harmless, change, reason) in [
        (10, "ops", "alter-user ops password=unused", "del-user ops; add-user ops", "no user 'ops' any more"),
        (20, "app", "alter-user app k=v", "alter-user app password=other", "'app' has a new password"),
    ] {
        let (mut connection, mut stream) = (secured.log_in(user), backup(&secured, user).await.unwrap());
        secured.run(harmless);
        assert_eq!(call(&mut connection, 9, GET).0, 10);
        let mut partitions = PartitionServiceClient::new(channel(&secured).await.unwrap());
        let watch = partitions.join_partition_group(sent_by(user, JoinPartitionGroupRequest::default())).await;
        let mut watch = watch.unwrap().into_inner();
        assert!(watch.message().await.unwrap().is_some());

        secured.run(change);
        let (code, text) = call(&mut connection, 9, GET);
        assert!(code == 0 && text.contains(reason), "{code} {text}");
        assert_eq!(connection.read(&mut [0]).unwrap(), 0);
        let entries = request(vec![entry("k", Some("v"), term, 1)]);
        stream.send(entries.clone()).await;
        let refused = stream.next().await.and(stream.next().await).unwrap_err();
        assert!(refused.code() == Code::PermissionDenied && refused.message().contains(reason), "{refused}");
        // A new term is news for those who watch.
        let mut other = backup(&secured, "bob").await.unwrap();
        other.send(entries).await;
        other.expect_ok().await;
        assert_eq!(watch.message().await.unwrap_err().code(), Code::PermissionDenied);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_timeout_ends_grpc_connections_without_a_login() {
    let (secured, mut stream, _watch) = with_sufficient_timeout(|timeout_ms| {
        let secured = Secured::start(&[("OMBAK_AUTHENTICATION_TIMEOUT_MS", &timeout_ms.to_string())]);
        let stream = block_on(backup(&secured, "ops")).ok()?;
        let mut health = HealthClient::new(block_on(channel(&secured)).ok()?);
        let watch = block_on(health.watch(HealthCheckRequest::default())).ok()?;
        // A client reconnects by itself if the timeout has closed its first connection.
        secured.server.logged("a client was refused").is_empty().then_some((secured, stream, watch))
    });
    let _silent = secured.server.connect();
    for bytes in [&b"PRI"[..], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0"] {
        until_closed(secured.server.grpc.unwrap(), bytes);
    }
    stream.send(request(vec![entry("k", Some("v"), 9, 1)])).await;
    stream.expect_ok().await;
    expect_line(&secured.server, &["\"pbc\"", "authentication_timeout_ms"]);
    assert_eq!(secured.server.log().matches("a client was refused door=\"grpc\"").count(), 2);
}

#[test]
fn the_timeout_ends_incomplete_beginnings_without_security_too() {
    let server = Server::start_with(&[
        ("OMBAK_AUTHENTICATION_TIMEOUT_MS", "100"),
        ("OMBAK_TRUSTED_PROXIES", "127.0.0.1"),
        ("OMBAK_PROXY_PROTOCOL", "pbc"),
    ]);
    until_closed(server.grpc.unwrap(), b"PR");
    assert_eq!(until_closed(server.address, b"PR"), "");
}

#[test]
fn the_scheme_of_a_login_may_have_any_case() {
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token, "0123456789abcdef").unwrap();
    let secured = Secured::start(&[("OMBAK_METRICS_TOKEN_FILE", token.path().to_str().unwrap())]);
    for (scheme, status) in [("basic", 200), ("BASIC ", 200), ("Bearer", 401), ("Basics", 401)] {
        let login = basic_authorization("ops", "right").replace("Basic", scheme);
        assert_eq!(secured.ping_with(&[&format!("Authorization: {login}")]), status, "{scheme}");
    }
    assert_eq!(http_get(secured.server.http.unwrap(), "/metrics", &["Authorization: bearer 0123456789abcdef"]).0, 200);
}
