//! Answers with several parts.

use std::io::Write;

use bytes::Bytes;
use hyper::HeaderMap;

use super::spelling::{self, title_case};
use crate::api::http::response::MULTIPART;
use crate::domain::content::Content;
use crate::engine::{EngineError, generate_key};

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

    /// Adds a part with a value.
    pub(super) fn push(&mut self, headers: &HeaderMap, content: &Content) {
        self.begin();
        let start = self.written.len();
        for (name, value) in headers {
            self.written.extend_from_slice(title_case(name.as_str()).as_bytes());
            self.written.extend_from_slice(b": ");
            self.written.extend_from_slice(value.as_bytes());
            self.written.extend_from_slice(b"\r\n");
        }
        spelling::of_part(headers, content).correct(&mut self.written[start..]);
        self.written.extend_from_slice(b"\r\n");
        self.written.extend_from_slice(&content.value);
    }

    /// Adds a part that has parts itself.
    pub(super) fn push_parts(&mut self, parts: Self) {
        self.begin();
        let _ = write!(self.written, "Content-Type: {}\r\n\r\n", parts.content_type());
        self.written.extend_from_slice(&parts.finish());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_stand_between_boundaries() {
        let mut parts = Multipart { boundary: "b".into(), written: Vec::new() };
        let content = Content { value: "one".into(), ..Content::default() };
        parts.push(&HeaderMap::from_iter([("x-riak-meta-a".parse().unwrap(), "1".parse().unwrap())]), &content);
        assert_eq!(parts.take(), "\r\n--b\r\nX-Riak-Meta-A: 1\r\n\r\none");
        parts.push_json(b"{}");
        assert_eq!(parts.finish(), "\r\n--b\r\nContent-Type: application/json\r\n\r\n{}\r\n--b--\r\n");
    }
}
