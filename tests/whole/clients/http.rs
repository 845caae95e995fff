//! HTTP/1.1 for both APIs. Unlike the clients of other tests, it takes a broken connection as an outcome.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::Value as Json;

use super::{Failure, Outcome, dial, json};
use crate::program::Place;

pub const JSON: &str = "Content-Type: application/json\r\n";

/// It reads the answers through `R`.
pub struct Http<R = TcpStream> {
    requests: TcpStream,
    answers: BufReader<R>,
}

pub struct Answer {
    request: String,
    pub status: u16,
    pub body: Vec<u8>,
}

impl Http {
    pub fn open(place: &Place) -> Outcome<Self> {
        Self::through(place, |stream| stream)
    }
}

impl<R: Read> Http<R> {
    pub fn through(place: &Place, reader: impl FnOnce(TcpStream) -> R) -> Outcome<Self> {
        let requests = dial(place.http)?;
        Ok(Self { answers: BufReader::new(reader(requests.try_clone()?)), requests })
    }

    /// Each of the `headers` has its line end.
    pub fn call(&mut self, method: &str, path: &str, headers: &str, body: &[u8]) -> Outcome<Answer> {
        let request = format!("{method} {path}");
        let head = format!("{request} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {}\r\n\r\n", body.len());
        let (status, body) = self.exchange(&head, body).map_err(|failure| failure.within(&request))?;
        Ok(Answer { request, status, body })
    }

    pub fn get(&mut self, path: &str) -> Outcome<Answer> {
        self.call("GET", path, "", &[])
    }

    fn exchange(&mut self, head: &str, body: &[u8]) -> Outcome<(u16, Vec<u8>)> {
        self.requests.write_all(head.as_bytes())?;
        self.requests.write_all(body)?;
        let status = self.line()?[9..12].parse().unwrap();
        let (mut length, mut is_chunked, mut body) = (0, false, Vec::new());
        while let Some((name, value)) = self.line()?.to_lowercase().split_once(": ") {
            length = if name == "content-length" { value.parse().unwrap() } else { length };
            is_chunked |= name == "transfer-encoding";
        }
        self.append(&mut body, length)?;
        while is_chunked {
            let length = usize::from_str_radix(&self.line()?, 16).unwrap();
            self.append(&mut body, length)?;
            self.line()?;
            is_chunked = length > 0;
        }
        Ok((status, body))
    }

    fn line(&mut self) -> Outcome<String> {
        let mut line = String::new();
        self.answers.read_line(&mut line)?;
        Ok(line.strip_suffix("\r\n").ok_or(Failure::new("the connection has ended"))?.to_owned())
    }

    fn append(&mut self, body: &mut Vec<u8>, length: usize) -> Outcome {
        let mut part = vec![0; length];
        self.answers.read_exact(&mut part)?;
        body.append(&mut part);
        Ok(())
    }
}

impl Answer {
    /// The body of a success.
    pub fn ok(self) -> Outcome<Vec<u8>> {
        if (200..300).contains(&self.status) {
            return Ok(self.body);
        }
        let body = String::from_utf8_lossy(&self.body);
        let text = format!("{}: status {}: {body:.500}", self.request, self.status);
        Err(Failure { text, is_unwritten: body.contains(r#""code":"unavailable""#) })
    }

    pub fn json(self) -> Outcome<Json> {
        Ok(json::parse(&self.ok()?))
    }

    /// The JSON of a success, or null for 404.
    pub fn json_or_null(self) -> Outcome<Json> {
        if self.status == 404 { Ok(Json::Null) } else { self.json() }
    }
}
