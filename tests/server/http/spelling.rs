//! Clients that compare the names of headers exactly.

use std::io::{Read, Write};

use ombak::internals::message::generated::RpbPair;
use ombak::internals::message::{Reply, Request};
use openssl::ssl::{SslConnector, SslMethod, SslStream};

use super::{TEXT, ask, curl_trusting, exact_header, exchange, expect_status, start_with_https};
use crate::requests::put;
use crate::support::{Connection, Server, text};

#[test]
fn a_fetch_and_a_store_with_the_defaults_of_libcurl_lose_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let server = start_with_https(dir.path());
    server.create_type("plain", "{}");
    let curl = |arguments: &[&str]| curl_trusting(dir.path(), arguments);
    let store = |url: &str, headers: &[&str], value| {
        let headers = headers.iter().flat_map(|header| ["-H", header]);
        curl(&headers.chain(["-d", value, url]).collect::<Vec<_>>())
    };
    let stored = ["Content-Type: application/json", "X-Riak-Meta-Colour: red", "x-riak-index-mail_bin: a"];
    for (scheme, address) in [("http", server.http), ("https", server.https)] {
        let origin = format!("{scheme}://{}", address.unwrap());
        let bucket = format!("{origin}/types/plain/buckets/{scheme}");
        let url = origin + exact_header(&store(&format!("{bucket}/keys"), &stored, "1"), "Location");
        let fetched = curl(&[&url]);
        let known = ["Content-Type", "X-Riak-Vclock", "X-Riak-Meta-", "x-riak-index-"];
        let seen: Vec<_> = fetched.lines().filter(|line| known.iter().any(|name| line.starts_with(name))).collect();
        expect_status(204, &store(&url, &seen, "2"));

        let fetched = curl(&[&url]);
        // Siblings would give 300.
        expect_status(200, &fetched);
        assert!(stored.iter().chain(&["2"]).all(|wanted| fetched.lines().any(|line| line == *wanted)), "{fetched}");
        let (found, key) = (curl(&[&format!("{bucket}/index/mail_bin/a")]), url.rsplit('/').next().unwrap());
        assert!(found.ends_with(&format!(r#"{{"keys":["{key}"]}}"#)), "{found}");
    }
}

fn connect(server: &Server, dir: &std::path::Path, protocols: &[u8]) -> SslStream<std::net::TcpStream> {
    let mut connector = SslConnector::builder(SslMethod::tls_client()).unwrap();
    connector.set_ca_file(dir.join("server.pem")).unwrap();
    connector.set_alpn_protos(protocols).unwrap();
    connector.build().connect("127.0.0.1", Connection::open(server.https.unwrap()).stream).unwrap()
}

#[test]
fn https_takes_http_2_only_if_nothing_else_is_offered() {
    let dir = tempfile::tempdir().unwrap();
    let server = start_with_https(dir.path());
    for (offered, agreed) in [("\x02h2\x08http/1.1", "http/1.1"), ("\x08http/1.1\x02h2", "http/1.1"), ("\x02h2", "h2")]
    {
        let stream = connect(&server, dir.path(), offered.as_bytes());
        assert_eq!(text(stream.ssl().selected_alpn_protocol().unwrap()), agreed);
    }
}

#[test]
fn pipelined_answers_have_the_spelling_and_their_values_stay() {
    let dir = tempfile::tempdir().unwrap();
    let server = start_with_https(dir.path());
    for copies in [1, 20_000] {
        let value = "HTTP/1.1 200 OK\r\nEtag: value\r\n\r\n".repeat(copies);
        let length = value.len();
        let round = "GET /riak/b/k HTTP/1.1\r\n\r\nHEAD /riak/b/k HTTP/1.1\r\n\r\nGET /riak/b?keys=stream HTTP/1.1\r\n\r\n\
                     GET /riak/b/k HTTP/1.1\r\nIf-None-Match: *\r\n\r\n";
        let put = format!("PUT /riak/b/k?returnbody=true HTTP/1.1\r\n{TEXT}\r\nExpect: 100-continue");
        let requests = format!(
            "{put}\r\nContent-Length: {length}\r\n\r\n{value}{}GET /riak/b/k HTTP/1.0\r\n\r\n",
            round.repeat(8)
        );
        let (mut stream, mut secure) = (connect(&server, dir.path(), b"\x08http/1.1"), String::new());
        stream.write_all(requests.as_bytes()).unwrap();
        stream.read_to_string(&mut secure).unwrap();
        for answers in [secure, exchange(&server, requests.as_bytes())] {
            assert_eq!((answers.matches("\nETag: \"").count(), answers.matches(&value).count()), (26, 10));
        }
    }
}

#[test]
fn metadata_keeps_its_stored_spelling_in_heads_and_parts() {
    let server = Server::start();
    server.create_type("plain", "{}");
    let pair = |name: &'static str| RpbPair { key: Some(name.into()), value: Some("1".into()) };
    for (status, tag) in [(200, "ETag"), (300, "Etag")] {
        let Request::Put(mut request) = put("plain", "b", "k", tag) else { panic!("a put") };
        let content = request.content.as_mut().unwrap();
        content.usermeta = vec![pair("X-Riak-Meta-userID"), pair("LINK")];
        content.indexes = vec![pair("First-Name_bin"), pair("x-riak-index-a_int")];
        assert!(matches!(server.connect().ask(&Request::Put(request)), Reply::Put(_)));
        let answer = ask(&server, "GET /types/plain/buckets/b/keys/k", &["Accept: multipart/mixed, */*;q=0.1"], "");
        expect_status(status, &answer);
        for name in
            ["X-Riak-Meta-userID", "X-Riak-Meta-Link", "x-riak-index-first-name_bin", "x-riak-index-x-riak-index-a_int"]
        {
            assert_eq!(exact_header(&answer, name), "1");
        }
        assert!(["ETag", tag, "Link"].iter().all(|name| !exact_header(&answer, name).is_empty()));
    }
}
