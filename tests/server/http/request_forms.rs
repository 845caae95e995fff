//! Less usual forms of requests, and the forms of errors.

use std::io::Read;

use super::{TEXT, ask, begin, curl_trusting, exact_header, exchange, expect_status};
use crate::support::Server;

const JSON: &str = "Content-Type: application/json";

fn server_with_object() -> Server {
    let server = Server::start();
    expect_status(204, &ask(&server, "PUT /riak/b/k", &[TEXT], "v"));
    server
}

#[test]
fn boolean_properties_may_be_0_or_1() {
    let server = Server::start();
    server.create_type("plain", "{}");
    for path in ["/buckets/b/props", "/types/plain/props"] {
        for name in ["allow_mult", "basic_quorum", "notfound_ok"] {
            for (number, shown) in [(1, true), (0, false)] {
                let props = format!(r#"{{"props":{{"{name}":{number}}}}}"#);
                expect_status(204, &ask(&server, &format!("PUT {path}"), &[JSON], &props));
                assert!(ask(&server, &format!("GET {path}"), &[], "").contains(&format!("\"{name}\":{shown}")));
            }
        }
    }
}

#[test]
fn head_has_the_headers_of_get_and_no_body() {
    let server = server_with_object();
    expect_status(204, &ask(&server, "PUT /riak/b/empty", &[TEXT], ""));
    let headers = |answer: String| {
        let lines = answer.lines().take_while(|line| !line.is_empty());
        let lines = lines.filter(|line| !line.starts_with("Date") && !line.starts_with("Transfer-Encoding"));
        let mut lines: Vec<_> = lines.map(|line| line.split("boundary=").next().unwrap().to_owned()).collect();
        lines.sort();
        lines
    };
    let paths = "/b/index/$bucket/_?stream=true /b/index/a_bin/x /b/keys?keys=stream /b/keys?keys=true ?buckets=stream \
                 /b/keys/k /b/keys/empty /b/keys/none /b/props";
    for path in paths.split(' ') {
        for encoding in ["Accept-Encoding: identity", "Accept-Encoding: gzip"] {
            let [get, head] = ["GET", "HEAD"].map(|method| {
                let request = format!("{method} /buckets{path} HTTP/1.1\r\nConnection: close\r\n{encoding}\r\n\r\n");
                let mut answer = Vec::new();
                begin(&server, request.as_bytes()).read_to_end(&mut answer).unwrap();
                String::from_utf8_lossy(&answer).into_owned()
            });
            assert!(head.ends_with("\r\n\r\n"), "{head}");
            assert_eq!(headers(head), headers(get), "{path}");
        }
        let url = format!("http://{}/buckets{path}", server.http.unwrap());
        assert!(curl_trusting(&server.data_dir, &["--head", "--http2-prior-knowledge", &url]).starts_with("HTTP/2"));
    }
}

#[test]
fn a_delete_of_a_missing_key_is_404_whatever_is_accepted() {
    let server = server_with_object();
    for accepted in ["Accept: application/json", "Accept-Encoding: *;q=0"] {
        expect_status(404, &ask(&server, "DELETE /riak/b/none", &[accepted], ""));
        expect_status(406, &ask(&server, "DELETE /riak/b/k", &[accepted], ""));
    }
}

#[test]
fn a_referer_that_does_not_parse_is_refused() {
    let server = server_with_object();
    for referer in ["not a url", "garbage", "http://[", "://", "/a b", "ftp://localhost/", "//other/", "http://ü/"] {
        expect_status(403, &ask(&server, "GET /riak/b/k", &[&format!("Referer: {referer}")], ""));
    }
    expect_status(403, &ask(&server, "GET /riak/b/k", &["Referer: a b", "Origin: http://localhost"], ""));
    expect_status(200, &ask(&server, "GET /riak/b/k", &["Referer: http://localhost/page#top"], ""));
}

#[test]
fn errors_have_a_type_and_a_final_newline() {
    let server = server_with_object();
    for (answer, end) in [
        (ask(&server, "DELETE /riak/b/k?w=4", &[], ""), "n value of 3\n"),
        (ask(&server, "DELETE /riak/b/k?rw=4", &[], ""), "n value of 3\n"),
        (ask(&server, "GET /buckets/b/index/a_bin/x?timeout=x", &[], ""), "\"x\". Must be a non-negative integer\n"),
        (ask(&server, "GET /buckets/b/index/a_bin/x?timeout=-1", &[], ""), " -1. Must be a non-negative integer\n"),
        (ask(&server, "PUT /riak/b/k", &[TEXT, "If-None-Match: *"], ""), "\n"),
        (ask(&server, "PUT /riak/b/k", &[TEXT, "X-Riak-If-Not-Modified: g2o="], ""), "modified\n"),
        (exchange(&server, b"GET / HTTP/1.1\r\nno header\r\n\r\n"), "write a space as %20.\n"),
    ] {
        assert_eq!(exact_header(&answer, "Content-Type"), "text/plain");
        assert!(answer.starts_with("HTTP/1.1 4") && answer.ends_with(end), "{answer}");
    }
}

#[test]
fn text_around_a_link_is_ignored() {
    let server = Server::start();
    for links in [
        &b"</riak/p/a>; riaktag=\"t\", Link: </riak/p/%FF>; riaktag=\"t\""[..],
        b"\"</riak/p/a>; riaktag=\"t\"; title=x, <x> </y> </riak/p/%FF>;riaktag=\"t\";",
        b"</riak/p/a>; riaktag=\"t\"; title=\"a, b\", </riak/p/\xff>; riaktag=\"t\"",
    ] {
        let head = format!("PUT /riak/p/c?returnbody=true HTTP/1.1\r\nConnection: close\r\n{TEXT}\r\nLink: ");
        let answer = exchange(&server, &[head.as_bytes(), links, b"\r\n\r\n"].concat());
        let stored = r#"</riak/p>; rel="up", </riak/p/a>; riaktag="t", </riak/p/%FF>; riaktag="t""#;
        assert_eq!(exact_header(&answer, "Link"), stored);
    }
}

#[test]
fn a_tab_may_follow_the_comma_between_index_entries() {
    let answer = ask(&Server::start(), "PUT /riak/b/k?returnbody=true", &[TEXT, "x-riak-index-n_int: 1,\t2"], "v");
    assert_eq!(exact_header(&answer, "x-riak-index-n_int"), "1, 2");
}

#[test]
fn a_quality_that_is_no_number_causes_no_panic() {
    let server = Server::start();
    expect_status(204, &ask(&server, "PUT /riak/b/k", &["Content-Type: text/plain; charset=utf-8"], "v"));
    let mut random = fastrand::Rng::with_seed(1);
    for name in ["Accept", "Accept-Encoding", "Accept-Charset"].repeat(10) {
        let mut quality = || if random.bool() { f32::NAN } else { random.f32() };
        let entries: Vec<_> = (0..40).map(|number| format!("a/{number};q={}", quality())).collect();
        expect_status(200, &ask(&server, "GET /riak/b/k", &[&format!("{name}: {}, *;q=NaN", entries.join(","))], ""));
    }
}

#[test]
fn a_tag_overrules_a_date() {
    let server = server_with_object();
    let get = |headers: &[&str]| ask(&server, "GET /riak/b/k", headers, "");
    let since = format!("If-Modified-Since: {}", exact_header(&get(&[]), "Last-Modified"));
    expect_status(304, &get(&[&since]));
    expect_status(200, &get(&[&since, "If-None-Match: \"older\""]));
    let until = "If-Unmodified-Since: Thu, 01 Jan 2015 00:00:00 GMT";
    let tag = format!("If-Match: {}", exact_header(&get(&[]), "ETag"));
    expect_status(412, &ask(&server, "PUT /riak/b/k", &[TEXT, until], "v"));
    expect_status(204, &ask(&server, "PUT /riak/b/k", &[TEXT, until, &tag], "v"));
}

#[test]
fn json_may_begin_with_a_byte_order_mark() {
    let server = server_with_object();
    for (line, json, status) in [
        ("POST /types/sets/buckets/b/datatypes/k", r#"{"add":"x"}"#, 204),
        ("PUT /buckets/b/props", r#"{"props":{"r":1}}"#, 204),
        ("PUT /types/sets/props", r#"{"props":{"r":1}}"#, 204),
        ("POST /mapred", r#"{"inputs":"b","query":[]}"#, 200),
    ] {
        let json = format!("\u{feff}{json}\r\n");
        expect_status(status, &ask(&server, line, &[JSON], &json));
        let wide: Vec<_> = json.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let head = format!("{line} HTTP/1.0\r\n{JSON}\r\nContent-Length: {}\r\n\r\n", wide.len());
        assert!(exchange(&server, &[head.as_bytes(), &wide].concat()).contains("UTF-16"), "{line}");
    }
    assert!(ask(&server, "PUT /riak/b/k?returnbody=true", &[JSON], "\u{feff}1").ends_with("\u{feff}1"));
}

#[test]
fn other_content_types_are_taken_for_jobs_and_refused_for_data_types() {
    let server = Server::start();
    for headers in [&[TEXT][..], &[]] {
        expect_status(200, &ask(&server, "POST /mapred", headers, r#"{"inputs":"b","query":[]}"#));
        expect_status(415, &ask(&server, "POST /types/counters/buckets/b/datatypes/k", headers, "1"));
    }
}
