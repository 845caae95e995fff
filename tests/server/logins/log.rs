//! What refused clients leave in the log.

use openssl::ssl::{SslFiletype, SslVersion};

use super::{Secured, call, expect_line, until_closed};
use crate::support::{Connection, Server, http_get};

#[test]
fn failed_handshakes_are_logged_with_address_and_reason() {
    let (secured, other) = (Secured::start(&[]), Secured::start(&[]));
    let server = &secured.server;
    let mut old = secured.connector();
    old.set_security_level(0);
    old.set_min_proto_version(None).unwrap();
    old.set_max_proto_version(Some(SslVersion::TLS1_1)).unwrap();
    let mut foreign = secured.connector();
    foreign.set_max_proto_version(Some(SslVersion::TLS1_2)).unwrap();
    foreign.set_certificate_chain_file(other.dir.path().join("pem")).unwrap();
    foreign.set_private_key_file(other.dir.path().join("key"), SslFiletype::PEM).unwrap();
    for (connector, reason) in [(old.build(), "unsupported protocol"), (foreign.build(), "self-signed certificate")] {
        for address in [server.address, server.https.unwrap(), server.grpc.unwrap()] {
            // A health check is no refusal.
            drop(Connection::open(address));
            let mut connection = Connection::open(address);
            if address == server.address {
                assert_eq!(connection.call(255, b"").0, 255);
            }
            let peer = connection.stream.local_addr().unwrap().to_string();
            assert!(connector.connect("localhost", connection.stream).is_err());
            expect_line(server, &["a client was refused", &peer, reason]);
        }
    }
    assert_eq!(server.log().matches("a client was refused").count(), 6);
    for _ in 0..20 {
        until_closed(server.https.unwrap(), b"GET / HTTP/1.0\r\n\r\n");
    }
    expect_line(server, &["did not start with a TLS handshake"]);
    assert!(server.log().matches("did not start with a TLS handshake").count() <= 10);
    assert_eq!((http_get(server.http.unwrap(), "/ping", &[]).0, server.connect().call(1, b"").0), (426, 0));
    for protocol in ["\"http\"", "\"pbc\""] {
        expect_line(server, &[protocol, "logins need TLS"]);
    }
}

#[test]
fn failed_logins_and_their_pauses_are_logged_and_requests_have_their_user() {
    let mut secured = Secured::start(&[("OMBAK_AUTH_FAILURES_PER_MINUTE_MAX", "1"), ("OMBAK_ACCESS_LOG", "true")]);
    secured.run("del-source all 127.0.0.1/32");
    for user in ["ops", "ops", "eve\nforged"] {
        assert_eq!(secured.ping(user, "outdated", &[]), 401);
    }
    assert_eq!(secured.ping("app", "right", &[]), 200);
    assert_eq!(call(&mut secured.log_in("app"), 1, b"").0, 2);
    let server = &mut secured.server;
    expect_line(server, &["a login failed", "address=127.0.0.1 user=\"ops\"", "the password is wrong"]);
    expect_line(server, &["a login failed", "user=\"eve\\nforged\"", "no such user"]);
    expect_line(server, &["GET ping", "user=\"app\""]);
    expect_line(server, &["RpbPingReq", "user=\"app\""]);
    let warnings = server.warnings();
    assert!(matches!(&warnings[..], [line] if line.contains("delayed") && line.contains("\"ops\"")), "{warnings:?}");
    assert!(!server.log().contains("outdated"));
}

#[test]
fn sighup_does_not_end_a_server_without_a_certificate() {
    let server = Server::start();
    server.signal("HUP");
    expect_line(&server, &["SIGHUP ignored"]);
    server.connect().expect_alive();
}
