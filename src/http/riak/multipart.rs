//! Answers with several parts.

use std::io::Write;

use bytes::Bytes;
use hyper::HeaderMap;

use crate::engine::{EngineError, generate_key};
use crate::http::response::MULTIPART;

/// Builds an answer with several parts.
pub(super) struct Multipart {
    boundary: String,
    written: Vec<u8>,
}

impl Multipart {
    /// # Errors
    /// When the system has no random numbers for the boundary.
    pub(super) fn new() -> Result<Self, EngineError> {
        Ok(Self { boundary: generate_key()?, written: Vec::new() })
    }

    /// The media type of the whole answer.
    pub(super) fn content_type(&self) -> String {
        format!("{MULTIPART}; boundary={}", self.boundary)
    }

    /// The media type without a blank. Riak uses it for streams of JSON.
    pub(super) fn tight_content_type(&self) -> String {
        format!("{MULTIPART};boundary={}", self.boundary)
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.written.len()
    }

    /// Adds a part.
    pub(super) fn push(&mut self, headers: &HeaderMap, body: &[u8]) {
        self.begin();
        for (name, value) in headers {
            let name = match name.as_str() {
                "x-riak-sibling-vtags" => "X-Riak-Sibling-VTags".into(),
                name => title_case(name),
            };
            self.written.extend_from_slice(name.as_bytes());
            self.written.extend_from_slice(b": ");
            self.written.extend_from_slice(value.as_bytes());
            self.written.extend_from_slice(b"\r\n");
        }
        self.written.extend_from_slice(b"\r\n");
        self.written.extend_from_slice(body);
    }

    /// Adds a part with JSON.
    pub(super) fn push_json(&mut self, json: &[u8]) {
        self.begin();
        self.written.extend_from_slice(b"Content-Type: application/json\r\n\r\n");
        self.written.extend_from_slice(json);
    }

    fn begin(&mut self) {
        // Writes to memory never fail.
        let _ = write!(self.written, "\r\n--{}\r\n", self.boundary);
    }

    /// Returns the bytes since the last call.
    pub(super) fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.written).into()
    }

    /// Ends the answer. Returns the bytes since the last call of `take`.
    pub(super) fn finish(mut self) -> Bytes {
        let _ = write!(self.written, "\r\n--{}--\r\n", self.boundary);
        self.written.into()
    }
}

/// The name of a header with capitals, as Riak writes it.
pub(super) fn title_case(name: &str) -> String {
    let mut is_first = true;
    let letter = |letter: char| {
        let written = if is_first { letter.to_ascii_uppercase() } else { letter.to_ascii_lowercase() };
        is_first = letter == '-';
        written
    };
    name.chars().map(letter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_stand_between_boundaries() {
        let mut parts = Multipart { boundary: "b".into(), written: Vec::new() };
        parts.push(&HeaderMap::from_iter([("x-riak-meta-a".parse().unwrap(), "1".parse().unwrap())]), b"one");
        assert_eq!(parts.take(), "\r\n--b\r\nX-Riak-Meta-A: 1\r\n\r\none");
        parts.push_json(b"{}");
        assert_eq!(parts.finish(), "\r\n--b\r\nContent-Type: application/json\r\n\r\n{}\r\n--b--\r\n");
    }
}
