//! Riak's HTTP API on the wire: requests that are refused, the rules for web pages, and the limits for clients.
//! `tests/suites/http` replays conversations to compare the answers with those of Riak.

mod agents;
mod causes;
mod conditions;
mod durability;
mod javascript;
mod job_access;
mod json;
mod large;
mod report;
mod request_forms;
mod riak_clocks;
mod search;
mod search_analysis;
mod search_queries;
mod spelling;
mod v1;

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use socket2::SockRef;

use crate::support::{Connection, Server, text, wait_until};
use crate::{requests, support};

/// Sends bytes over a new connection, and returns everything until it closes.
#[track_caller]
fn exchange(server: &Server, bytes: &[u8]) -> String {
    rest(begin(server, bytes))
}

/// Opens a connection and sends bytes on it.
#[track_caller]
fn begin(server: &Server, bytes: &[u8]) -> TcpStream {
    let mut stream: TcpStream = Connection::open(server.http.unwrap()).stream;
    stream.write_all(bytes).unwrap();
    stream
}

/// Like [`begin`], but also waits until the server has read the bytes.
#[track_caller]
fn begin_and_wait(server: &Server, bytes: &[u8]) -> TcpStream {
    let expected = server.received_bytes("http") + bytes.len();
    let stream = begin(server, bytes);
    wait_until("the server has read the request", || server.received_bytes("http") >= expected);
    stream
}

/// Returns everything else on a connection until it ends.
fn rest(mut stream: TcpStream) -> String {
    let mut answers = Vec::new();
    let ended = stream.read_to_end(&mut answers);
    // If the server closes the connection while the client still sends, the client may get an error here.
    assert!(!ended.is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "the connection does not end");
    text(&answers)
}

/// Sends a request which asks the server to close the connection after the answer.
#[track_caller]
fn ask(server: &Server, request_line: &str, headers: &[&str], body: &str) -> String {
    let mut request = format!("{request_line} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n", body.len());
    if !headers.iter().any(|header| header.starts_with("Host:")) {
        request.push_str("Host: localhost\r\n");
    }
    headers.iter().for_each(|header| request.push_str(&format!("{header}\r\n")));
    exchange(server, format!("{request}\r\n{body}").as_bytes())
}

#[track_caller]
fn expect_status(status: u16, answer: &str) {
    assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "wanted {status}: {answer}");
}

/// The value of the first header with exactly this name.
#[track_caller]
fn exact_header<'a>(answer: &'a str, name: &str) -> &'a str {
    let value = answer.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    value.unwrap_or_else(|| panic!("no {name}: {answer}"))
}

/// Starts a server with HTTPS. Its certificate is `server.pem` in `dir`.
fn start_with_https(dir: &Path) -> Server {
    let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out server.pem \
                     -subj /CN=test -addext subjectAltName=IP:127.0.0.1";
    let made = Command::new("openssl").args(arguments.split(' ')).current_dir(dir).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    Server::start_with(&[
        ("OMBAK_TLS_CERTIFICATE_FILE", dir.join("server.pem").to_str().unwrap()),
        ("OMBAK_TLS_KEY_FILE", dir.join("key.pem").to_str().unwrap()),
        ("OMBAK_TLS_REQUIRED", "false"),
        ("OMBAK_HTTPS_LISTEN", "127.0.0.1:0"),
    ])
}

/// The head and body that curl gets. It trusts the certificate in `dir`.
#[track_caller]
fn curl_trusting(dir: &Path, arguments: &[&str]) -> String {
    let mut curl = Command::new("curl");
    curl.args(["-q", "-sSi", "--noproxy", "*", "--cacert", "server.pem"]).args(arguments).current_dir(dir);
    let output = curl.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    text(&output.stdout)
}

const TEXT: &str = "Content-Type: text/plain";

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs /proc")]
fn a_connection_with_tls_does_not_keep_the_memory_of_its_answers() {
    use openssl::ssl::{SslConnector, SslMethod};

    let dir = tempfile::tempdir().unwrap();
    let (mut server, value) = (start_with_https(dir.path()), "0123456789".repeat(1_000_000));
    assert_eq!(crate::v1::Client::of(&server).text("PUT", "/buckets/b/keys/k", &value).0, 204);
    let mut connector = SslConnector::builder(SslMethod::tls()).unwrap();
    connector.set_ca_file(dir.path().join("server.pem")).unwrap();
    let (connector, before) = (connector.build(), server.memory("VmRSS").unwrap());
    let read = |_| {
        let mut stream = connector.connect("127.0.0.1", TcpStream::connect(server.https.unwrap()).unwrap()).unwrap();
        stream.write_all(b"GET /buckets/b/keys/k HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        let (mut stream, mut body) = (std::io::BufReader::new(stream), vec![0; value.len()]);
        std::io::BufRead::lines(&mut stream).find(|line| line.as_ref().unwrap().is_empty());
        stream.read_exact(&mut body).unwrap();
        assert!(body == value.as_bytes());
        stream
    };
    let _idle: Vec<_> = (0..20).map(read).collect();
    assert!(server.memory("VmRSS").unwrap() < before + 100_000_000);
    server.expect_warning("an object is large");
}

#[test]
fn an_unclear_length_in_the_last_header_is_refused_at_once() {
    let server = Server::start();
    for header in ["Content-Length: x", "Transfer-Encoding: zip"] {
        let request = format!("PUT /buckets/b/keys/k HTTP/1.1\r\nHost: x\r\n{TEXT}\r\n{header}\r\n\r\n");
        expect_status(400, &rest(begin(&server, request.as_bytes())));
    }
}

#[test]
fn a_content_type_keeps_its_non_ascii_parameters() {
    let server = Server::start();
    server.printed(&["put", "b", "k", "v", "--content-type", "text/plain; name=\"é\""]);
    let answer = ask(&server, "GET /buckets/b/keys/k", &[], "");
    assert!(answer.contains("text/plain; name=\"é\""), "{answer}");
}

#[test]
fn who_is_refused_may_send_the_body_first() {
    let server = Server::start();
    let mut stream =
        begin_and_wait(&server, b"PUT /types/none/buckets/b/keys/k HTTP/1.1\r\nHost: x\r\nContent-Type: text/plain\r\nContent-Length: 1\r\n\r\n");
    stream.write_all(b"vGET /ping HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
    let answers = rest(stream);
    expect_status(404, &answers);
    assert!(answers.contains("HTTP/1.1 200 OK"), "{answers}");
}

#[test]
fn who_is_refused_and_sends_no_body_keeps_nobody_waiting() {
    let server =
        Server::start_with(&[("OMBAK_REQUESTS_IN_FLIGHT_MAX", "1"), ("OMBAK_AUTHENTICATION_TIMEOUT_MS", "3600000")]);
    let head = format!("PUT /types/none/buckets/b/keys/k HTTP/1.1\r\nHost: x\r\n{TEXT}\r\nContent-Length: 1\r\n\r\n");
    let _refused = begin_and_wait(&server, head.as_bytes());
    expect_status(404, &ask(&server, "GET /buckets/b/keys/k", &[], ""));
}

/// The Python client waits for ever if a stream has another status.
#[test]
fn a_stream_that_takes_too_long_says_so_in_its_body() {
    let server = Server::start();
    for key in 0..200 {
        expect_status(204, &ask(&server, &format!("PUT /buckets/b/keys/{key}"), &[TEXT], "v"));
    }
    for path in ["keys?keys=stream&", "index/$bucket/_?stream=true&"] {
        for _ in 0..50 {
            let answer = ask(&server, &format!("GET /buckets/b/{path}timeout=1"), &[], "");
            expect_status(200, &answer);
            assert!(["{\"keys\":[", "{\"error\":\"timeout\"}"].iter().any(|part| answer.contains(part)), "{answer}");
        }
    }
}

#[test]
fn requests_that_two_may_read_differently_are_refused() {
    let server = Server::start();
    let hidden =
        "PUT /buckets/b/keys/hidden HTTP/1.1\r\nHost: x\r\nContent-Type: text/plain\r\nContent-Length: 1\r\n\r\nv";
    for head in [
        "Content-Length: 5\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked\r\nContent-Length: 5",
        "Content-Length: 5\r\nContent-Length: 6",
        "Content-Length: +5",
        "Transfer-Encoding: chunked, x",
        "X: a\rContent-Length: 5",
        "X: a\r\n Content-Length: 5",
        "Content-Length : 5",
    ] {
        let request = format!("PUT /buckets/b/keys/k HTTP/1.1\r\nHost: x\r\n{TEXT}\r\n{head}\r\n\r\n0\r\n\r\n{hidden}");
        let answers = exchange(&server, request.as_bytes());
        expect_status(400, &answers);
        assert_eq!(answers.matches("HTTP/1.1").count(), 1, "{head}: {answers}");
    }
    let chunked = format!("PUT /buckets/b/keys/k HTTP/1.1\r\nHost: x\r\n{TEXT}\r\nTransfer-Encoding: chunked\r\n\r\n");
    for chunks in ["x\r\n", "1\r\nabc\r\n0\r\n\r\n", "-1\r\n\r\n", "fffffffffffffffff\r\n"] {
        expect_status(400, &exchange(&server, format!("{chunked}{chunks}{hidden}").as_bytes()));
    }
    for key in ["k", "hidden"] {
        expect_status(404, &ask(&server, &format!("GET /buckets/b/keys/{key}"), &[], ""));
    }
}

#[test]
fn pages_of_strangers_neither_write_nor_read() {
    let server = Server::start();
    expect_status(204, &ask(&server, "PUT /buckets/b/keys/secret", &[TEXT], "v"));
    for stranger in [
        "Origin: http://evil.example",
        "Origin: null",
        "Origin: http://localhost:9",
        "Referer: http://evil.example/page",
        "Sec-Fetch-Site: cross-site",
    ] {
        for request_line in [
            "PUT /buckets/b/keys/k",
            "POST /buckets/b/keys",
            "GET /buckets/b/keys/secret",
            "DELETE /buckets/b/keys/secret",
        ] {
            let answer = ask(&server, request_line, &[stranger, TEXT], "v");
            expect_status(403, &answer);
            assert!(!answer.to_lowercase().contains("access-control"), "{answer}");
        }
    }
    expect_status(404, &ask(&server, "GET /buckets/b/keys/k", &[], ""));
    let answer = ask(&server, "GET /buckets/b/keys/secret", &["Origin: http://localhost"], "");
    expect_status(200, &answer);
    assert!(answer.contains("\r\nX-Content-Type-Options: nosniff\r\n"), "{answer}");
    assert!(answer.contains("\r\nContent-Security-Policy: sandbox; default-src 'none'\r\n"), "{answer}");
}

#[test]
fn what_is_configured_is_allowed() {
    let env = [("OMBAK_HTTP_ALLOWED_ORIGINS", "https://app.example"), ("OMBAK_HTTP_HOSTS", "riak.example")];
    let server = Server::start_with(&[&env[..], &[("OMBAK_HTTP_ACTIVE_CONTENT", "true")]].concat());
    let page = "Origin: https://app.example";
    let answer = ask(&server, "OPTIONS /buckets/b/keys/k", &[page, "Access-Control-Request-Method: PUT"], "");
    expect_status(204, &answer);
    assert!(answer.contains("\r\nAccess-Control-Allow-Methods: PUT\r\n"), "{answer}");
    let answer = ask(&server, "PUT /buckets/b/keys/k", &[page, "Sec-Fetch-Site: cross-site", TEXT], "v");
    expect_status(204, &answer);
    assert!(answer.contains("\r\nAccess-Control-Allow-Origin: https://app.example\r\n"), "{answer}");
    assert!(!answer.contains("Content-Security-Policy"), "{answer}");
    for (host, status) in [("riak.example:8098", 200), ("rebound.example", 421), ("localhost:1", 200), ("[::1]", 200)] {
        expect_status(status, &ask(&server, "GET /buckets/b/keys/k", &[&format!("Host: {host}")], ""));
    }
}

#[test]
fn requests_are_bounded() {
    let size = "131072";
    let limits = [
        ("OMBAK_FRAME_SIZE_BYTES_MAX", size),
        ("OMBAK_OBJECT_SIZE_BYTES_MAX", "65536"),
        ("OMBAK_OBJECT_SIZE_BYTES_WARN", "65536"),
    ];
    let server = Server::start_with(&[&limits[..], &[("OMBAK_HTTP_HEADER_SIZE_BYTES_MAX", "32768")]].concat());
    let headers: Vec<_> = (0..300).map(|number| format!("X-Riak-Meta-{number}: {number}")).collect();
    let mut headers: Vec<_> = headers.iter().map(String::as_str).collect();
    headers.push(TEXT);
    expect_status(204, &ask(&server, "PUT /buckets/b/keys/k", &headers, "v"));
    assert!(ask(&server, "GET /buckets/b/keys/k", &[], "").contains("\r\nX-Riak-Meta-299: 299\r\n"));

    expect_status(431, &ask(&server, "GET /ping", &[&format!("X: {}", "x".repeat(40_000))], ""));
    expect_status(431, &ask(&server, "GET /ping", &vec!["X: x"; 1100], ""));
    expect_status(413, &ask(&server, "PUT /buckets/b/keys/k", &[TEXT], &"v".repeat(131_073)));
    let endless = format!("PUT /buckets/b/keys/k HTTP/1.1\r\nHost: x\r\n{TEXT}\r\nTransfer-Encoding: chunked\r\n\r\n");
    let endless = endless + &format!("1000\r\n{}\r\n", "v".repeat(4096)).repeat(100);
    expect_status(413, &exchange(&server, endless.as_bytes()));
}

#[test]
fn who_closes_his_side_behind_the_request_gets_the_answer() {
    let server = Server::start();
    for request in
        ["GET /ping HTTP/1.1\r\nHost: x\r\n\r\n", "GET /buckets/b/keys?keys=true HTTP/1.1\r\nHost: x\r\n\r\n"]
    {
        let stream = begin(&server, request.as_bytes());
        stream.shutdown(Shutdown::Write).unwrap();
        expect_status(200, &rest(stream));
    }
}

#[test]
fn a_job_ends_when_its_client_leaves() {
    let server = Server::start_with(&[
        ("OMBAK_MAPREDUCE_JAVASCRIPT", "true"),
        ("OMBAK_MAPREDUCE_JAVASCRIPT_ENGINES_MAX", "1"),
        ("OMBAK_MAPREDUCE_JAVASCRIPT_TIMEOUT_MS_MAX", "600000"),
    ]);
    expect_status(204, &ask(&server, "PUT /buckets/b/keys/k", &[TEXT], "v"));
    let job = |function: &str| {
        format!(r#"{{"inputs":[["b","k"]],"query":[{{"map":{{"language":"javascript","source":"{function}"}}}}]}}"#)
    };
    let for_ever = job("function() { for (;;) {} }");
    let headers = "POST /mapred HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length:";
    let first = begin(&server, format!("{headers} {}\r\n\r\n{for_ever}", for_ever.len()).as_bytes());
    wait_until("the first job holds the engine", || server.has_javascript_worker());
    SockRef::from(&first).set_linger(Some(Duration::ZERO)).unwrap();
    drop(first);
    let answer = ask(&server, "POST /mapred", &["Content-Type: application/json"], &job("function() { return [1] }"));
    assert!(answer.ends_with("[1]"), "{answer}");
}

#[test]
fn who_is_slow_keeps_nobody_waiting() {
    let server = Server::start_with(&[("OMBAK_REQUESTS_IN_FLIGHT_MAX", "1"), ("OMBAK_BUFFERED_BYTES_MAX", "1048576")]);
    let head = format!(
        "PUT /buckets/b/keys/slow HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{TEXT}\r\nContent-Length: 9\r\n\r\n"
    );
    let mut slow = begin_and_wait(&server, head.as_bytes());
    // This value takes the whole budget for large values.
    let large = "v".repeat(1 << 20);
    expect_status(204, &ask(&server, "PUT /buckets/b/keys/large", &[TEXT], &large));

    wait_until("the budget is free", || server.metric("ombak_buffered_bytes") == 0.0);
    // The writer has all the bytes, and then waits for its request. The reader has its request, and waits for the
    // bytes.
    let mut writer = server.connect();
    let put = requests::put("default", "b", "other", &large);
    let frame = support::frame(put.code().number(), &put.encode());
    writer.stream.write_all(&frame[..100_000]).unwrap();
    wait_until("the writer holds the budget", || server.metric("ombak_buffered_bytes") > 0.0);
    let reader = begin_and_wait(&server, b"GET /buckets/b/keys/large HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    writer.stream.write_all(&frame[100_000..]).unwrap();
    assert_eq!(writer.receive().0, 12);
    assert!(rest(reader).ends_with(&large));

    slow.write_all(b"123456789").unwrap();
    expect_status(204, &rest(slow));
}

#[test]
fn who_does_not_log_in_has_to_leave() {
    let server = Server::start_with(&[("OMBAK_AUTHENTICATION_TIMEOUT_MS", "1000")]);
    let early = begin(&server, b"");
    server.printed(&["security", "add-user", "bob"]);
    server.printed(&["security", "add-source", "all", "127.0.0.1/32", "trust"]);
    server.printed(&["security", "enable"]);
    assert_eq!(rest(begin(&server, b"")), "");
    expect_status(426, &rest(begin(&server, b"GET /ping HTTP/1.1\r\nHost: x\r\n\r\n")));
    // A connection from before `enable` needs no login until it sends a request.
    let mut early = early;
    early.write_all(b"GET /ping HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
    expect_status(426, &rest(early));
}

/// A frame of HTTP/2.
fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
}

#[test]
fn who_takes_nothing_of_an_answer_is_cut_off_over_http_2_as_well() {
    let server = Server::start_with(&[("OMBAK_WRITE_TIMEOUT_MS", "1000")]);
    expect_status(204, &ask(&server, "PUT /buckets/b/keys/k", &[TEXT], "v"));
    let (path, host) = ("/buckets/b/keys/k", "localhost");
    let field = |index: u8, value: &str| [&[index, value.len() as u8], value.as_bytes()].concat();
    // GET and http are in the static table of HTTP/2. The settings begin every answer with an empty window, so no data
    // may be sent.
    let headers = [&[0x82, 0x86][..], &field(0x44, path), &field(0x41, host)].concat();
    let settings = frame(4, 0, 0, &[0, 4, 0, 0, 0, 0]);
    let request = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &settings[..], &frame(1, 5, 1, &headers)].concat();
    let mut stream = begin(&server, &request);
    let mut answers = Vec::new();
    let _ = stream.read_to_end(&mut answers);
    // The headers of the answer arrived, but no data. Headers have the kind 1, and data have 0.
    let kinds: Vec<u8> = frames(&answers).iter().filter(|(_, stream)| *stream == 1).map(|(kind, _)| *kind).collect();
    assert_eq!(kinds[0], 1, "{answers:?}");
    assert!(!kinds.contains(&0), "{answers:?}");
}

/// Returns the kind and the stream of each frame.
fn frames(mut bytes: &[u8]) -> Vec<(u8, u8)> {
    let mut frames = Vec::new();
    while let [high, middle, low, kind, _, _, _, _, stream, rest @ ..] = bytes {
        frames.push((*kind, *stream));
        bytes = rest.get(u32::from_be_bytes([0, *high, *middle, *low]) as usize..).unwrap_or_default();
    }
    frames
}

#[test]
fn a_connection_may_begin_with_http_2() {
    let server = Server::start();
    let url = format!("http://{}/buckets/b/keys/k", server.http.unwrap());
    let curl = |arguments: &[&str]| {
        let mut command = Command::new("curl");
        let output = command.args(["--silent", "--fail", "--http2-prior-knowledge"]).args(arguments).arg(&url).output();
        let output = output.expect("curl is installed");
        assert!(output.status.success(), "{output:?}");
        text(&output.stdout)
    };
    let large = "v".repeat(200_000);
    curl(&["--request", "PUT", "--header", TEXT, "--data", &large[..100_000]]);
    assert_eq!(curl(&[]), large[..100_000]);
    assert_eq!(curl(&["--output", "/dev/null", "--write-out", "%{http_version}"]), "2");
}

#[test]
fn status_shows_the_listener() {
    let server = Server::start();
    let line = format!("serves Riak's HTTP API on {}\n", server.http.unwrap());
    assert!(server.printed(&["status"]).contains(&line));
    let server = Server::start_with(&[("OMBAK_HTTP_LISTEN", "off")]);
    assert!(server.http.is_none() && !server.printed(&["status"]).contains("HTTP"));
}
