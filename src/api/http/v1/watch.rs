//! The states of an object as server-sent events.

use std::io;

use bytes::Bytes;
use serde_json::json;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::call::Call;
use super::endpoints::READ;
use super::events::{self, CHECK_INTERVAL, Rights, event};
use super::objects::{large_object_json, object_json};
use crate::api::http::body::Source;
use crate::api::http::problem::Problem;
use crate::api::http::response::Response;
use crate::api::json::value::JsonValue;
use crate::domain::datatype::{DataType, Value};
use crate::domain::key::ObjectName;
use crate::engine::{Forms, State, Watch};

/// After so many checks of its rights, an idle watcher gets a comment. So proxies keep the connection, and both sides notice when it breaks.
const CHECKS_PER_COMMENT: usize = 5;

pub(super) async fn watch(call: Call<'_, '_>) -> Result<Response, Problem> {
    let mut watch = call.engine.watch(call.name, &call.api.shared.watches, encode).await?;
    let events = Events {
        first: Some(watch.next().await?),
        as_document: call.parameters.as_document,
        watch,
        left: call.parameters.events.unwrap_or(usize::MAX),
        rights: Rights { name: call.name.detached(), access: call.access },
        stopping: call.api.stopping.clone(),
    };
    Ok(events::stream(events))
}

fn encode(name: &ObjectName, state: &State) -> Forms {
    let in_form = |as_document: bool| {
        let json = match state {
            State::Absent => json!({ "type": null }).to_string().into_bytes(),
            State::Large(data_type, expires_at) => large_object_json(*data_type, *expires_at),
            State::Small(view, value) => {
                let data_type = view.typed.map_or(DataType::Counter, |typed| typed.data_type);
                let mut written = JsonValue::of_object(data_type, as_document, usize::MAX);
                // Without a limit there is always room.
                let _ = value.write(&mut written);
                object_json(name, view, written, false)
            }
        };
        event("state", &json)
    };
    let suffixed = in_form(false);
    let document = if matches!(state, State::Small(_, Value::Map(_))) { in_form(true) } else { suffixed.clone() };
    Forms { suffixed, document }
}

struct Events {
    first: Option<Forms>,
    as_document: bool,
    watch: Watch,
    /// The number of events until the end.
    left: usize,
    rights: Rights,
    stopping: CancellationToken,
}

impl Events {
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
            self.rights.check(READ)?;
            if let Some(Forms { suffixed, document }) = state {
                self.left -= 1;
                return Ok(Some(if self.as_document { document } else { suffixed }));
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
            Some(events::error(&problem, failure))
        }))
    }
}
