//! Logins over all front ends: behind proxies, in the log, and after changes of their users.

mod anonymous;
mod commands;
mod lifetime;
mod log;
mod proxies;
mod security;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use ombak::internals::security::basic_authorization;
use openssl::ssl::{SslConnector, SslConnectorBuilder, SslMethod, SslStream};
use tempfile::TempDir;

use crate::support::{Connection, Env, Server, frame, wait_until};

/// A server with security. `ops` and `app` have the password `right`, which they need except from 127.0.0.1.
struct Secured {
    server: Server,
    dir: TempDir,
}

impl Secured {
    fn start(env: Env) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let request =
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -keyout key -out pem";
        assert!(Command::new("openssl").args(request.split(' ')).current_dir(&dir).output().unwrap().status.success());
        let [certificate, key] = ["pem", "key"].map(|name| dir.path().join(name).display().to_string());
        let own = [
            ("OMBAK_TLS_CERTIFICATE_FILE", &certificate[..]),
            ("OMBAK_TLS_KEY_FILE", &key),
            ("OMBAK_TLS_CA_FILE", &certificate),
            ("OMBAK_TLS_REQUIRED", "false"),
            ("OMBAK_HTTPS_LISTEN", "127.0.0.1:0"),
            // It is the faster one in a debug build.
            ("OMBAK_PASSWORD_HASH", "argon2id"),
        ];
        let secured = Self { server: Server::start_with(&[&own[..], env].concat()), dir };
        secured.run("add-user ops password=right; add-user app password=right; add-source all 127.0.0.1/32 trust");
        secured.run(
            "add-source all 0.0.0.0/0 password; grant riak_kv.get,atomix.backup,atomix.admin on any to all; enable",
        );
        secured
    }

    fn run(&self, commands: &str) {
        for command in commands.split("; ") {
            self.server.printed(&["security"].into_iter().chain(command.split(' ')).collect::<Vec<_>>());
        }
    }

    fn connector(&self) -> SslConnectorBuilder {
        let mut connector = SslConnector::builder(SslMethod::tls_client()).unwrap();
        connector.set_ca_file(self.dir.path().join("pem")).unwrap();
        connector
    }

    fn tls(&self, address: SocketAddr) -> SslStream<TcpStream> {
        self.connector().build().connect("localhost", Connection::open(address).stream).unwrap()
    }

    /// The status of a ping over HTTPS.
    fn ping_with(&self, headers: &[&str]) -> u16 {
        let (mut stream, mut status) = (self.tls(self.server.https.unwrap()), [0; 12]);
        write!(stream, "GET /ping HTTP/1.1\r\nHost: localhost\r\n{}\r\n\r\n", headers.join("\r\n")).unwrap();
        stream.read_exact(&mut status).unwrap();
        str::from_utf8(&status[9..]).unwrap().parse().unwrap()
    }

    fn ping(&self, user: &str, password: &str, headers: &[&str]) -> u16 {
        let login = format!("Authorization: {}", *basic_authorization(user, password));
        self.ping_with(&[&[&login[..]], headers].concat())
    }

    /// Logs in over Riak's protocol. The name has three letters.
    fn log_in(&self, user: &str) -> SslStream<TcpStream> {
        let mut stream = self.tls(self.server.address);
        assert_eq!(call(&mut stream, 253, format!("\x0a\x03{user}\x12\x05right").as_bytes()).0, 254);
        stream
    }
}

fn call(stream: &mut SslStream<TcpStream>, code: u8, payload: &[u8]) -> (u8, String) {
    stream.write_all(&frame(code, payload)).unwrap();
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut reply = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut reply).unwrap();
    (reply[0], String::from_utf8_lossy(&reply[1..]).into_owned())
}

/// Waits for a line of the log with all these parts.
#[track_caller]
fn expect_line(server: &Server, parts: &[&str]) {
    wait_until(&format!("the log contains a line with {parts:?}"), || {
        let log = server.log();
        if log.lines().any(|line| parts.iter().all(|part| line.contains(part))) { Ok(()) } else { Err(log) }
    });
}

/// Sends bytes, and returns all that the server sends until it ends the connection.
#[track_caller]
fn until_closed(address: SocketAddr, bytes: &[u8]) -> String {
    let (mut connection, mut answer) = (Connection::open(address), Vec::new());
    connection.send(bytes);
    if let Err(error) = connection.stream.read_to_end(&mut answer) {
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
    }
    String::from_utf8_lossy(&answer).into_owned()
}
