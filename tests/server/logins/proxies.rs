//! The test plays the proxy. `tests/suites/security/haproxy.sh` has a real one.

use super::{Secured, expect_line, until_closed};
use crate::support::{Connection, Server, http_get, ombak, text};

const OUTSIDE: &str = "X-Forwarded-For: 203.0.113.9";
const INSIDE: &str = "X-Forwarded-For: 10.0.0.1";
const HEADER: &str = "PROXY TCP4 203.0.113.9 127.0.0.1 4711 80\r\n";

fn request() -> Vec<u8> {
    format!("{HEADER}GET /livez HTTP/1.0\r\n\r\n").into()
}

#[test]
fn an_outside_client_does_not_get_the_trust_of_its_proxy() {
    let secured = Secured::start(&[]);
    // This login is remembered.
    assert_eq!(secured.ping("ops", "wrong", &[]), 200);
    assert_eq!(secured.ping("ops", "wrong", &["X-Forwarded-For: 127.0.0.1"]), 200);
    for header in [OUTSIDE, "Forwarded: for=_hidden", "X-Forwarded-For: 127.0.0.1, 203.0.113.9, 127.0.0.1"] {
        assert_eq!(secured.ping("ops", "wrong", &[header]), 401, "{header}");
    }
    assert_eq!(secured.ping("ops", "right", &[OUTSIDE]), 200);
    // The header gains nothing.
    secured.run("del-source all 127.0.0.1/32; add-source all 10.0.0.0/8 trust");
    assert_eq!(secured.ping("ops", "wrong", &[INSIDE]), 401);
    secured.run("del-source all 0.0.0.0/0");
    assert_eq!(secured.ping("ops", "right", &[INSIDE]), 401);
}

#[test]
fn a_trusted_proxy_names_the_client() {
    let secured = Secured::start(&[("OMBAK_TRUSTED_PROXIES", "127.0.0.0/8, ::1"), ("OMBAK_ACCESS_LOG", "true")]);
    secured.run("del-source all 127.0.0.1/32; add-source all 10.0.0.0/8 trust");
    for (headers, status) in [
        (&[INSIDE][..], 200),
        (&["Forwarded: for=10.0.0.1"], 200),
        (&[INSIDE, OUTSIDE], 401),
        (&["Forwarded: for=10.0.0.1", OUTSIDE], 401),
        (&["Forwarded: for=203.0.113.9", INSIDE], 401),
    ] {
        assert_eq!(secured.ping("ops", "wrong", headers), status, "{headers:?}");
    }
    expect_line(&secured.server, &["a login failed", "address=203.0.113.9"]);
    expect_line(&secured.server, &["ombak::access", "peer=\"10.0.0.1:0\"", "user=\"ops\""]);
}

#[test]
fn a_trusted_proxy_must_send_the_proxy_protocol_on_the_listeners_that_have_it() {
    let server = Server::start_with(&[
        ("OMBAK_TRUSTED_PROXIES", "127.0.0.1"),
        ("OMBAK_PROXY_PROTOCOL", "127.0.0.1:0,metrics"),
        ("OMBAK_METRICS_LISTEN", "127.0.0.1:0"),
        ("OMBAK_ACCESS_LOG", "true"),
    ]);
    drop(Connection::open(server.address));
    let mut connection = server.connect();
    connection.send(HEADER.as_bytes());
    connection.expect_alive();
    assert!(until_closed(server.report.unwrap(), &request()).contains(" 200 "));
    for protocol in ["\"pbc\"", "\"http\""] {
        expect_line(&server, &[protocol, "peer=\"203.0.113.9:4711\""]);
    }
    assert!(!server.log().contains("refused"));
    assert_eq!(until_closed(server.address, b"\0\0\0\x01\x01"), "");
    expect_line(&server, &["127.0.0.1:", "no PROXY protocol header"]);
    assert_eq!(http_get(server.http.unwrap(), "/ping", &[]).0, 200);
}

#[test]
fn other_peers_are_served_directly_and_cannot_use_the_proxy_protocol() {
    let server = Server::start_with(&[("OMBAK_TRUSTED_PROXIES", "127.0.0.2"), ("OMBAK_PROXY_PROTOCOL", "pbc,http")]);
    server.connect().expect_alive();
    assert!(until_closed(server.http.unwrap(), &request()).contains(" 400 "));
}

#[test]
fn wrong_values_are_refused_with_their_cause() {
    for (key, value, cause) in [
        ("OMBAK_TRUSTED_PROXIES", "10.0.0.0/33", "is not an IP address or a network"),
        ("OMBAK_TRUSTED_PROXIES", "balancer", "is not an IP address or a network"),
        ("OMBAK_PROXY_PROTOCOL", "riak", "must be one of pbc, http"),
        ("OMBAK_PROXY_PROTOCOL", "pbc", "needs trusted_proxies"),
    ] {
        let output = ombak().env(key, value).args(["config", "show"]).output().unwrap();
        assert!(!output.status.success() && text(&output.stderr).contains(cause), "{output:?}");
    }
}
