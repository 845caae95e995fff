//! A client of `/v1`, over HTTP/1.1 without TLS.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use serde_json::Value as Json;

use crate::support::{Connection, Server};

pub struct Client(BufReader<TcpStream>);

/// The path of a key in the bucket `b`.
pub fn key(bucket_type: &str, key: &str) -> String {
    format!("/v1/types/{bucket_type}/buckets/b/keys/{key}")
}

/// Sends one request to a server that may be killed. Returns `None` without a certain answer.
#[allow(dead_code, reason = "not every test binary uses it")]
pub fn attempt(address: SocketAddr, method: &str, path: &str, body: &Json) -> Option<(u16, Json)> {
    let (mut stream, body, mut response) = (TcpStream::connect(address).ok()?, body.to_string(), String::new());
    let headers = format!("Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes()).ok()?;
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head[9..12].parse().ok().filter(|status| *status != 503)?;
    Some((status, if status == 204 { Json::Null } else { serde_json::from_str(body).ok()? }))
}

impl Client {
    pub fn of(server: &Server) -> Client {
        Client(BufReader::new(Connection::open(server.http.unwrap()).stream))
    }

    /// A client that waits longer than the server's own timeouts.
    #[allow(dead_code, reason = "not every test binary uses it")]
    pub fn patient(server: &Server) -> Client {
        let (client, patience) = (Client::of(server), Some(10 * crate::support::PATIENCE));
        client.0.get_ref().set_read_timeout(patience).unwrap();
        client.0.get_ref().set_write_timeout(patience).unwrap();
        client
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    /// Sends a request. Returns the status of the answer, its length, and its entity tag.
    fn begin(&mut self, method: &str, path: &str, headers: &[&str], body: &str) -> (u16, usize, String) {
        let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
        let headers =
            format!("{headers}Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
        self.0.get_mut().write_all(format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes()).unwrap();
        let head: Vec<_> = std::iter::repeat_with(|| self.line()).take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: "));
        let status = head[0][9..12].parse().unwrap();
        assert_eq!(
            status >= 400 && path.starts_with("/v1"),
            head.contains(&"Content-Type: application/problem+json".to_owned()),
            "{head:?}"
        );
        let tag = head.iter().find(|line| line.to_lowercase().starts_with("etag: ")).map_or("", |line| &line[6..]);
        (status, length.map_or(0, |length| length.parse().unwrap()), tag.to_owned())
    }

    pub fn text(&mut self, method: &str, path: &str, body: &str) -> (u16, String) {
        let (status, body, _) = self.send(method, path, &[], body);
        (status, body)
    }

    /// The status, the body and the entity tag of the answer to a request with further headers.
    pub fn send(&mut self, method: &str, path: &str, headers: &[&str], body: &str) -> (u16, String, String) {
        let (status, length, tag) = self.begin(method, path, headers, body);
        let mut body = vec![0; length];
        self.0.read_exact(&mut body).unwrap();
        (status, String::from_utf8(body).unwrap(), tag)
    }

    /// The lines of server-sent events.
    pub fn events(mut self, path: &str, last_id: &str) -> impl Iterator<Item = String> + use<> {
        assert_eq!(
            self.begin("GET", path, &["Accept: text/event-stream", &format!("Last-Event-ID: {last_id}")], "").0,
            200
        );
        std::iter::from_fn(move || self.chunk()).flat_map(|chunk| chunk.lines().map(str::to_owned).collect::<Vec<_>>())
    }

    /// The next chunk of a body. `None` at its end.
    fn chunk(&mut self) -> Option<String> {
        let length = usize::from_str_radix(&self.line(), 16).unwrap();
        let mut chunk = vec![0; length + 2];
        self.0.read_exact(&mut chunk).unwrap();
        (length > 0).then(|| String::from_utf8(chunk[..length].to_vec()).unwrap())
    }

    #[track_caller]
    pub fn get(&mut self, path: &str) -> Json {
        let (status, body) = self.text("GET", path, "");
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    #[track_caller]
    pub fn write(&mut self, method: &str, path: &str, body: Json) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        assert_eq!(self.text(method, path, &body), (204, String::new()), "{path}");
    }

    /// The status and the code of a refusal, as in `404 not_found`.
    #[track_caller]
    pub fn refused(&mut self, method: &str, path: &str, body: impl ToString) -> String {
        let (status, body) = self.text(method, path, &body.to_string());
        let problem: Json = serde_json::from_str(&body).unwrap_or_else(|_| panic!("{path}: {status} {body}"));
        assert_eq!(problem["status"], status, "{path}: {body}");
        format!("{status} {}", problem["code"].as_str().unwrap())
    }
}

pub struct Watcher(Client);

impl Watcher {
    #[track_caller]
    pub fn of(server: &Server, key_path: &str) -> Watcher {
        Self::with_query(server, key_path, "")
    }

    #[track_caller]
    pub fn with_query(server: &Server, key_path: &str, query: &str) -> Watcher {
        let mut client = Client::of(server);
        assert_eq!(client.begin("GET", &format!("{key_path}/watch{query}"), &[], "").0, 200);
        Watcher(client)
    }

    /// The next event with its name. `None` at the end of the stream.
    pub fn event(&mut self) -> Option<(String, Json)> {
        // Comments keep the socket's own timeout from ending the wait.
        for _ in 0..12 {
            let chunk = self.0.chunk()?;
            if let Some((name, data)) = chunk.strip_prefix("event: ").and_then(|rest| rest.split_once("\ndata: ")) {
                assert!(chunk.len() <= 256 * 1024 && data.matches('\n').count() == 2, "{}", chunk.len());
                return Some((name.to_owned(), serde_json::from_str(data).unwrap()));
            }
        }
        panic!("no event comes");
    }

    #[track_caller]
    pub fn state(&mut self) -> Json {
        let (name, state) = self.event().unwrap();
        assert_eq!(name, "state", "{state}");
        state
    }

    #[track_caller]
    pub fn until(&mut self, holds: impl Fn(&Json) -> bool) -> Json {
        std::iter::repeat_with(|| self.state()).find(holds).unwrap()
    }
}
