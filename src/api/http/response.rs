//! Builds answers.

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, StatusCode};

use super::body::Body;

/// An answer.
pub(super) type Response = hyper::Response<Body>;

/// The greatest number of headers for what clients choose. The library panics when a message has more than 24,576.
pub(super) const HEADERS_MAX: usize = 24_000;

pub(super) const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain";
pub(super) const HTML: &str = "text/html";
pub(super) const MULTIPART: &str = "multipart/mixed";

/// An answer without a body.
pub(super) fn empty(status: StatusCode) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    response
}

/// An answer with a body, and with the media type of this.
pub(super) fn with_body(status: StatusCode, content_type: &'static str, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(super) fn text(status: StatusCode, text: impl Into<Bytes>) -> Response {
    with_body(status, TEXT, text.into())
}

pub(super) fn json(status: StatusCode, json: impl Into<Bytes>) -> Response {
    with_body(status, JSON, json.into())
}

/// Turns the answer to a GET into that to a HEAD. Over HTTP/2, the library would send the body.
pub(super) fn drop_body(response: &mut Response) {
    let length = hyper::body::Body::size_hint(&std::mem::take(response.body_mut())).exact();
    if let Some(length) = length.filter(|_| response.status() != StatusCode::NOT_MODIFIED) {
        response.headers_mut().insert("content-length", length.into());
    }
}

/// Sets a header, unless the value has bytes that headers may not have.
pub(super) fn set(headers: &mut HeaderMap, name: &'static str, value: impl Into<Bytes>) {
    if let Ok(value) = HeaderValue::from_maybe_shared(value.into()) {
        headers.insert(name, value);
    }
}

/// Sets the entity tag, which gets its quotes here.
pub(super) fn set_tag(headers: &mut HeaderMap, tag: &[u8]) {
    set(headers, "etag", [b"\"", tag, b"\""].concat());
}
