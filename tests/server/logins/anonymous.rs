//! Clients without a login: where they are served, and what `security enable` does to them.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;

use tonic::Code;

use super::until_closed;
use crate::grpc_client::{self, Stream, entry, request};
use crate::support::{Connection, Env, Server, error_frame, http_get, ombak, serve, text};

const GET: &[u8] = b"\x0a\x01b\x12\x01k";
const PUT: &[u8] = b"\x0a\x01b\x12\x01k\x22\x03\x0a\x01v";
const EXPIRED: &str = "Security is enabled, please reconnect and authenticate";

fn read_until(stream: &mut TcpStream, end: &str) {
    let (mut received, mut byte) = (Vec::new(), [0]);
    while !received.ends_with(end.as_bytes()) {
        stream.read_exact(&mut byte).unwrap();
        received.extend(byte);
    }
}

/// Sends the head of a request, and reads the response up to a text.
fn begin(server: &Server, head: &str, until: &str) -> TcpStream {
    let mut stream = Connection::open(server.http.unwrap()).stream;
    write!(stream, "{head}\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    read_until(&mut stream, until);
    stream
}

fn rest(mut stream: TcpStream) -> String {
    let mut received = Vec::new();
    if let Err(error) = stream.read_to_end(&mut received) {
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
    }
    text(&received)
}

#[test]
fn enabling_security_closes_protocol_buffers_connections_at_their_next_request() {
    let server = Server::start();
    let connections = [(1, &b""[..]), (9, GET), (11, PUT), (17, b"\x0a\x01b"), (255, b"")].map(|request| {
        let mut connection = server.connect();
        connection.expect_alive();
        (connection, request)
    });
    server.printed(&["security", "enable"]);
    for (mut connection, (code, payload)) in connections {
        assert_eq!(connection.call(code, payload), error_frame(EXPIRED), "{code}");
        connection.expect_end();
    }
    server.printed(&["security", "disable"]);
    assert_eq!(server.connect().call(9, GET), (10, vec![]));
}

#[test]
fn enabling_security_ends_listings_that_a_client_has_paused() {
    const KEYS: usize = 4000;
    let server = Server::start_with(&[("OMBAK_DURABILITY", "relaxed:1000")]);
    // The listing has 32 MB, which is more than the sockets can buffer.
    let mut writer = server.connect();
    for number in 0..KEYS {
        let key = format!("{number:-<8192}");
        let put = [&b"\x0a\x01b\x12\x80\x40"[..], key.as_bytes(), b"\x22\x03\x0a\x01v"].concat();
        assert_eq!(writer.call(11, &put).0, 12);
    }
    let http = begin(&server, "GET /buckets/b/keys?keys=stream HTTP/1.1", "---");
    let mut pbc = server.connect();
    assert_eq!(pbc.call(17, b"\x0a\x01b").0, 18);
    server.printed(&["security", "enable"]);

    let listed = rest(http);
    assert!(listed.matches("-\"").count() < KEYS && !listed.ends_with("0\r\n\r\n"));
    let last = std::iter::repeat_with(|| pbc.receive()).find(|(code, payload)| *code != 18 || payload.len() < 8192);
    assert_eq!(last, Some(error_frame(EXPIRED)));
    pbc.expect_end();
}

#[test]
fn enabling_security_refuses_http_writes_whose_body_has_not_arrived() {
    let server = Server::start();
    let body = r#"{"increment":1}"#;
    let headers = format!("Content-Type: application/json\r\nContent-Length: {}\r\nExpect: 100-continue", body.len());
    let paths = ["/buckets/b/keys/k", "/types/counters/buckets/b/datatypes/k", "/v1/types/counters/buckets/b/keys/k"];
    let writes = paths.map(|path| begin(&server, &format!("POST {path} HTTP/1.1\r\n{headers}"), "Continue\r\n\r\n"));
    server.printed(&["security", "enable"]);
    for mut stream in writes {
        stream.write_all(body.as_bytes()).unwrap();
        let response = rest(stream);
        assert!(response.starts_with("HTTP/1.1 403 ") && response.contains(EXPIRED), "{response}");
    }
    server.printed(&["security", "disable"]);
    assert_eq!(paths.map(|path| http_get(server.http.unwrap(), path, &[]).0), [404; 3]);
}

#[tokio::test]
async fn enabling_security_ends_grpc_streams() {
    let server = Server::start();
    let mut client = grpc_client::connect(server.grpc.unwrap()).await;
    let backup = Stream::open(&mut client).await;
    server.printed(&["security", "enable"]);

    backup.send(request(vec![entry("k", Some("v"), 9, 1)])).await;
    assert_eq!(backup.expect_error().await.code(), Code::Unauthenticated);
    assert_eq!(grpc_client::get(&mut client, "k").await.unwrap_err().code(), Code::Unauthenticated);
    server.printed(&["security", "disable"]);
    assert_eq!(grpc_client::get(&mut client, "k").await.unwrap(), None);
}

#[test]
fn every_listener_refuses_unknown_host_names_while_security_is_off() {
    let any = "0.0.0.0:0";
    let mut server = Server::start_with(&[
        ("OMBAK_HTTP_LISTEN", any),
        ("OMBAK_METRICS_LISTEN", any),
        ("OMBAK_HTTP_HOSTS", "db.example"),
    ]);
    server.expect_warning("other machines can reach this server");
    let status = |listener: Option<SocketAddr>, request: &str, host: &str| {
        let address = SocketAddr::from(([127, 0, 0, 1], listener.unwrap().port()));
        let request = format!("{request} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        until_closed(address, request.as_bytes())[9..12].to_owned()
    };
    for request in ["GET /buckets/b/keys/k", "DELETE /buckets/b/keys/k", "GET /v1/types", "GET /console/"] {
        assert_eq!(status(server.http, request, "rebind.example:8098"), "421", "{request}");
    }
    assert_eq!(status(server.report, "GET /metrics", "rebind.example"), "421");
    for host in ["db.example:8098", "ombak", "192.0.2.1:8098"] {
        assert_eq!(status(server.http, "GET /ping", host), "200", "{host}");
    }
    server.printed(&["security", "enable"]);
    assert_eq!(status(server.http, "GET /readyz", "rebind.example"), "200");
    assert_eq!(status(server.http, "GET /buckets/b/keys/k", "rebind.example"), "426");
}

/// Starts a server with the configuration of the image, on free loopback ports. `dir` stands for `/etc/riak`.
fn start_image(dir: &Path, env: Env) -> Result<Server, String> {
    let (config, data, log) = (dir.join("ombak.toml"), dir.join("data"), dir.join("log"));
    let text = include_str!("../../../deploy/image/ombak.toml").replace("/etc/riak", dir.to_str().unwrap());
    fs::write(&config, text).unwrap();
    fs::create_dir_all(dir.join("schemas")).unwrap();
    fs::write(dir.join("schemas/carts.dt"), "set").unwrap();
    fs::write(&log, "").unwrap();
    let mut command = serve(&data);
    command.env("OMBAK_CONFIG", config).envs(env.iter().copied());
    Server::try_spawn(command, &data, &log)
}

#[test]
fn the_image_needs_security_or_its_variable() {
    let dir = tempfile::tempdir().unwrap();
    let start = |env: Env| start_image(dir.path(), env);
    let refusal = start(&[]).err().unwrap();
    assert!(refusal.contains("OMBAK_ALLOW_ANONYMOUS=true") && refusal.contains("OMBAK_SECURITY_FILE"), "{refusal}");
    start(&[("OMBAK_ALLOW_ANONYMOUS", "true")]).unwrap().connect().expect_alive();

    let file = dir.path().join("commands");
    let env = [("OMBAK_SECURITY_FILE", file.to_str().unwrap())];
    fs::write(&file, "add-user ann\n").unwrap();
    assert!(start(&env).err().unwrap().contains("security is off"));
    fs::write(&file, "add-user ann\nenable\n").unwrap();
    let mut server = start(&env).unwrap();
    server.expect_warning("No user would be able to log in");
    assert!(text(&server.ombak(&["security", "disable"]).stdout).contains("OMBAK_ALLOW_ANONYMOUS"));
    assert_eq!(server.connect().call(9, GET).0, 0);
    drop(server);
    assert_eq!(start(&[]).unwrap().printed(&["security", "status"]), "Enabled\n");
}

#[test]
fn a_check_of_the_configuration_refuses_anonymous_access_as_a_first_start_would() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("commands");
    for (commands, is_refused) in [("add-user ann\n", true), ("add-user ann\nenable\n", false)] {
        fs::write(&file, commands).unwrap();
        let mut check = ombak();
        check.args(["config", "check"]).env("OMBAK_DATA_DIR", dir.path().join("data"));
        let output = check.env("OMBAK_ALLOW_ANONYMOUS", "false").env("OMBAK_SECURITY_FILE", &file).output().unwrap();
        assert_eq!(
            (!output.status.success(), text(&output.stderr).contains("security is off")),
            (is_refused, is_refused)
        );
    }
}

#[test]
fn the_image_refuses_to_ignore_what_is_mounted_for_riak() {
    let convert = "ombak config convert";
    for (name, advice) in [
        ("riak.conf", convert),
        ("user.conf", convert),
        ("advanced.config", convert),
        ("app.config", convert),
        ("conf.d/buckets.conf", convert),
        ("poststart.d/10-types.sh", "OMBAK_BUCKET_TYPES"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, "buckets.default.allow_mult = true\n").unwrap();
        let refusal = start_image(dir.path(), &[("OMBAK_ALLOW_ANONYMOUS", "true")]).err().unwrap();
        assert!(refusal.contains(name.split('/').next().unwrap()) && refusal.contains(advice), "{refusal}");
        assert!(!dir.path().join("data").exists());
    }
}
