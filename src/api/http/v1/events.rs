//! What all requests share that wait for changes: server-sent events, and rights that may end meanwhile.

use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;

use super::call::require;
use super::endpoints::Need;
use crate::api::http::body::{Body, Source};
use crate::api::http::login::NoLogin;
use crate::api::http::problem::Problem;
use crate::api::http::response::{self, Response, set};
use crate::domain::key::ObjectName;
use crate::security::Access;

pub(super) const EVENT_STREAM: &str = "text/event-stream";

/// How often the rights of an idle client are checked.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn stream(events: impl Source) -> Response {
    let mut response = response::with_body(StatusCode::OK, EVENT_STREAM, Body::of(events));
    // Nginx would hold the events back.
    set(response.headers_mut(), "x-accel-buffering", "no");
    response
}

pub(super) fn event(name: &str, json: &[u8]) -> Bytes {
    [b"event: ", name.as_bytes(), b"\ndata: ", json, b"\n\n"].concat().into()
}

/// The last event of a stream that fails.
pub(super) fn error(problem: &Problem, failure: &mut Option<String>) -> Bytes {
    *failure = Some(problem.to_string());
    event("error", problem.json().as_bytes())
}

/// The rights of a client for a place.
pub(super) struct Rights {
    pub(super) name: ObjectName,
    pub(super) access: Access,
}

impl Rights {
    pub(super) fn check(&self, need: Need) -> Result<(), Problem> {
        if self.access.has_expired() {
            return Err(NoLogin::Refused.into());
        }
        require(&self.access, need, &self.name)
    }
}
