//! The head of a request.

use std::borrow::Cow;
use std::sync::OnceLock;

use bytes::Bytes;
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Uri, Version};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, percent_encode};

use super::error::HttpError;
use crate::security::Access;
use crate::support::net::{Caller, SMALL_BYTES_MAX};

/// The greatest number of simultaneous requests on an HTTP/2 connection.
pub(super) const STREAMS_MAX: u32 = 100;

/// The bytes that are percent-encoded in URLs for clients.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The parts of a request before its body.
#[derive(Clone, Debug)]
pub(super) struct Head {
    pub(super) method: Method,
    pub(super) uri: Uri,
    pub(super) headers: HeaderMap,
    /// The decoded parameters of the URL, in their order.
    parameters: Vec<(Bytes, Bytes)>,
    pub(super) caller: Caller,
    /// The client's rights, once it was admitted. The log names its user.
    pub(super) login: OnceLock<Access>,
    /// The size up to which the bodies of request and answer are small. They need no part of the budget then.
    pub(super) small_bytes_max: usize,
}

impl Head {
    pub(super) fn new(parts: Parts, caller: Caller) -> Self {
        let Parts { method, uri, headers, version, .. } = parts;
        let parameters = form_pairs(uri.query().unwrap_or_default()).collect();
        // All requests of a connection share the bytes that need no budget.
        let requests_max = if version == Version::HTTP_2 { STREAMS_MAX as usize } else { 1 };
        Self {
            method,
            uri,
            headers,
            parameters,
            caller,
            login: OnceLock::new(),
            small_bytes_max: SMALL_BYTES_MAX / requests_max,
        }
    }

    /// The library limits an HTTP/1 head only while it is incomplete, so a larger one can pass if it arrives at once.
    /// Its limit for HTTP/2 is stricter than this check.
    pub(super) fn check_size(&self, bytes_max: usize) -> Result<(), HttpError> {
        let target = self.uri.path_and_query().map_or("", |target| target.as_str());
        let headers = self.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + ": \r\n".len());
        let bytes = self.method.as_str().len() + target.len() + "  HTTP/1.1\r\n\r\n".len() + headers.sum::<usize>();
        if bytes > bytes_max { Err(HttpError::HeadTooLarge { bytes_max }) } else { Ok(()) }
    }

    /// Whether the request only reads.
    pub(super) fn is_read(&self) -> bool {
        self.method == Method::GET || self.method == Method::HEAD
    }

    /// The parts of the path, not decoded. Several slashes in a row count as one.
    pub(super) fn segments(&self) -> Vec<&str> {
        self.uri.path().split('/').filter(|segment| !segment.is_empty()).collect()
    }

    /// The value of a parameter. If it appears twice, the first one counts.
    pub(super) fn parameter(&self, name: &str) -> Option<&Bytes> {
        self.parameters.iter().find(|(found, _)| found == name).map(|(_, value)| value)
    }

    /// The names and values of all parameters, in their order.
    pub(super) fn parameters(&self) -> &[(Bytes, Bytes)] {
        &self.parameters
    }

    /// The media type of the body, without its parameters.
    pub(super) fn media_type(&self) -> Option<&str> {
        let value = self.headers.get(hyper::header::CONTENT_TYPE)?.to_str().ok()?;
        Some(value.split(';').next().unwrap_or_default().trim())
    }

    /// Whether a parameter has exactly this value.
    pub(super) fn says(&self, name: &str, word: &str) -> bool {
        self.parameter(name).is_some_and(|value| value == word)
    }

    /// The value of a header. If it appears several times, the values are joined with commas.
    pub(super) fn header(&self, name: &str) -> Option<Cow<'_, [u8]>> {
        let mut lines = self.headers.get_all(name).iter();
        let first = lines.next()?.as_bytes();
        let Some(second) = lines.next() else { return Some(Cow::Borrowed(first)) };
        let lines: Vec<_> = [first, second.as_bytes()].into_iter().chain(lines.map(|line| line.as_bytes())).collect();
        Some(Cow::Owned(lines.join(&b", "[..])))
    }

    /// The value of a header, if it is valid text.
    pub(super) fn text(&self, name: &str) -> Option<Cow<'_, str>> {
        match self.header(name)? {
            Cow::Borrowed(value) => std::str::from_utf8(value).ok().map(Cow::Borrowed),
            Cow::Owned(value) => String::from_utf8(value).ok().map(Cow::Owned),
        }
    }
}

/// The decoded names and values of a query string or a form.
pub(super) fn form_pairs(text: &str) -> impl Iterator<Item = (Bytes, Bytes)> {
    text.split(['&', ';']).filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (decoded(name), decoded(value))
    })
}

/// Decodes a part of a URL. A `+` becomes a blank, and an invalid escape stays unchanged.
pub(super) fn decoded(text: &str) -> Bytes {
    if !text.contains(['%', '+']) {
        return Bytes::copy_from_slice(text.as_bytes());
    }
    let text = text.replace('+', " ");
    percent_decode(text.as_bytes()).collect::<Vec<u8>>().into()
}

/// Encodes a name as a part of a path.
pub(super) fn encoded(name: &[u8]) -> String {
    percent_encode(name, ENCODED).to_string()
}

/// Encodes a name for a link, where Riak writes a blank as `+`.
pub(super) fn form_encoded(name: &[u8]) -> String {
    encoded(name).replace("%20", "+")
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Head {
        pub(in crate::api::http) fn of(method: &str, target: &str, headers: &[(&str, &str)]) -> Self {
            let request = hyper::Request::builder().method(method).uri(target);
            let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
            Self::new(
                request.body(()).unwrap().into_parts().0,
                Caller { protocol: crate::support::net::Protocol::Http, peer: None },
            )
        }
    }

    #[test]
    fn paths_and_parameters_are_taken_as_riak_takes_them() {
        let head = Head::of("GET", "//buckets/a%2Fb//keys/c+d/?r=one&r=x&e=%zz%2&q=a%20+b;z", &[]);
        assert_eq!(head.segments(), ["buckets", "a%2Fb", "keys", "c+d"]);
        assert_eq!((&decoded("a%2Fb")[..], &decoded("c+d%2B")[..]), (&b"a/b"[..], &b"c d+"[..]));
        assert!(head.says("r", "one") && head.says("e", "%zz%2") && head.says("q", "a  b") && head.says("z", ""));
        assert_eq!(head.parameter("x"), None);
        assert_eq!((&encoded(b"a b/\xff")[..], &form_encoded(b"a b:~")[..]), ("a%20b%2F%FF", "a+b%3A~"));
    }

    #[test]
    fn lines_of_one_header_are_joined() {
        let head = Head::of("GET", "/", &[("x-a", "1"), ("x-b", "2"), ("X-A", "3, 4")]);
        assert_eq!(head.text("x-a").as_deref(), Some("1, 3, 4"));
        assert_eq!(head.text("x-b").as_deref(), Some("2"));
        assert_eq!(head.header("x-c"), None);
    }
}
