//! The answers of a server that cannot serve, such as a standby or a former primary.

use std::io;

use bytes::Bytes;
use hyper::StatusCode;

use super::body::{Body, Source};
use super::request::Head;
use super::response::{self, Response};

/// Whether a request has `Cache-Control: max-stale`, with which a client accepts data of any age.
pub(super) fn accepts_stale_data(head: &Head) -> bool {
    let is_max_stale = |directive: &str| directive.trim().eq_ignore_ascii_case("max-stale");
    head.text("cache-control").is_some_and(|directives| directives.split(',').any(is_max_stale))
}

/// Marks the answer to such a request (RFC 7234, 5.5.1).
pub(super) fn mark_as_stale(response: &mut Response) {
    response::set(response.headers_mut(), "warning", "110 ombak \"Response is Stale\"");
}

/// Basho's Python and PHP clients try another node only if the connection fails, so they get an answer that breaks off.
/// Unlike browsers and tools, they send `Accept` without `User-Agent`.
pub(super) fn refusal_for_basho_client(head: &Head) -> Option<Response> {
    let is_basho_client = head.headers.contains_key("accept") && !head.headers.contains_key("user-agent");
    is_basho_client.then(|| response::with_body(StatusCode::SERVICE_UNAVAILABLE, response::TEXT, Body::of(BrokenOff)))
}

struct BrokenOff;

impl Source for BrokenOff {
    async fn next(&mut self, _: &mut Option<String>) -> io::Result<Option<Bytes>> {
        Err(io::Error::other("this server is not the primary"))
    }
}
