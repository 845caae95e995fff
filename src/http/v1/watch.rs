//! The states of an object as server-sent events.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use serde_json::json;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::call::{Call, require};
use super::endpoints::READ;
use super::objects::object_json;
use super::schemas::PLAIN;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::Kind;
use crate::domain::key::ObjectName;
use crate::engine::{State, Watch};
use crate::http::body::{Body, Source};
use crate::http::login::NoLogin;
use crate::http::problem::Problem;
use crate::http::response::{self, Response, set};
use crate::json::Dialect;
use crate::json::value::JsonValue;
use crate::security::{Access, Logins};

pub(super) const EVENT_STREAM: &str = "text/event-stream";

/// How often the rights of an idle watcher are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After so many checks it gets a comment. So proxies keep the connection, and both sides notice when it breaks.
const CHECKS_PER_COMMENT: usize = 5;

pub(super) async fn watch(call: Call<'_, '_>) -> Result<Response, Problem> {
    let mut watch = call.engine.watch(call.name, &call.api.shared.watches, encode).await?;
    let events = Events {
        first: Some(watch.next().await?),
        watch,
        left: call.parameters.events.unwrap_or(usize::MAX),
        name: call.name.detached(),
        access: call.access,
        logins: call.exchange.server.logins.clone(),
        stopping: call.api.stopping.clone(),
    };
    let mut response = response::with_body(StatusCode::OK, EVENT_STREAM, Body::of(events));
    // Nginx would hold the events back.
    set(response.headers_mut(), "x-accel-buffering", "no");
    Ok(response)
}

fn event(name: &str, json: &[u8]) -> Bytes {
    [b"event: ", name.as_bytes(), b"\ndata: ", json, b"\n\n"].concat().into()
}

fn encode(name: &ObjectName, state: &State) -> Bytes {
    let json = match state {
        State::Absent => json!({ "type": null }).to_string().into_bytes(),
        State::Large(data_type) => {
            format!("{{\"type\":\"{}\",\"too_large\":true}}", data_type.map_or(PLAIN, DataType::name)).into_bytes()
        }
        State::Small(view, value) => {
            let data_type = view.typed.map_or(DataType::Counter, |typed| typed.data_type);
            let mut written = JsonValue::new(Kind::Root(data_type), Dialect::Web, usize::MAX);
            // Without a limit there is always room.
            let _ = value.write(&mut written);
            object_json(name, view, written, false)
        }
    };
    event("state", &json)
}

struct Events {
    first: Option<Bytes>,
    watch: Watch,
    /// The number of events until the end.
    left: usize,
    name: ObjectName,
    access: Access,
    logins: Option<Logins>,
    stopping: CancellationToken,
}

impl Events {
    fn check_rights(&self) -> Result<(), Problem> {
        // Security may have been enabled since the watch began.
        if self.access.is_unlimited() && self.logins.as_ref().is_some_and(Logins::are_asked_for) {
            return Err(NoLogin::Refused.into());
        }
        require(&self.access, READ, &self.name)
    }

    /// The next event or comment. `None` when the server stops.
    async fn piece(&mut self) -> Result<Option<Bytes>, Problem> {
        for _ in 0..CHECKS_PER_COMMENT {
            let state = match self.first.take() {
                Some(first) => Some(first),
                None => tokio::select! {
                    biased;
                    () = self.stopping.cancelled() => return Ok(None),
                    state = self.watch.next() => Some(state?),
                    () = sleep(CHECK_INTERVAL) => None,
                },
            };
            self.check_rights()?;
            if state.is_some() {
                self.left -= 1;
                return Ok(state);
            }
        }
        Ok(Some(Bytes::from_static(b":\n\n")))
    }
}

impl Source for Events {
    async fn next(&mut self, failure: &mut Option<String>) -> io::Result<Option<Bytes>> {
        if self.left == 0 {
            return Ok(None);
        }
        Ok(self.piece().await.unwrap_or_else(|problem| {
            self.left = 0;
            *failure = Some(problem.to_string());
            Some(event("error", problem.json().as_bytes()))
        }))
    }
}
