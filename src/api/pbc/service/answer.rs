//! Answers requests: decodes them, has them carried out, and turns errors into replies.

use std::pin::pin;

use bytes::Bytes;

use super::decode::decode;
use super::dispatch::dispatch;
use super::outcome::Outcome;
use super::raw_request::RawRequest;
use super::refusal::Refusal;
use super::state::{ClientState, Service};
use super::stream::Replies;
use super::{error, login, search};
use crate::api::pbc::message::Reply;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::map_op::{MapOpLayout, MapOpLayoutOption};
use crate::api::riak::job_error;
use crate::engine::{EngineError, Turn};
use crate::support::receipt::Receipt;
use crate::support::telemetry::monitor::Sighting;
use crate::support::telemetry::request::RequestInfo;
use crate::support::telemetry::task::caught;

/// The answer to a request. The connection sends a reply when [`settled`] allows it for the reply's receipt.
#[derive(Debug)]
pub enum Answer {
    /// One reply.
    Reply(Reply, Receipt),
    /// One reply. Then the connection is closed.
    LastReply(Reply, Receipt),
    /// A stream of replies, which ends with the channel. If the channel is dropped, the request is cancelled.
    Stream(Replies),
    /// One reply. Then the client begins a TLS handshake on the same connection.
    Handshake(Reply),
}

/// Waits until a reply may be sent: until everything that it depends on is durable. It is cancellation safe.
///
/// # Errors
/// When the store has failed, so that this never happens. The error is the reply to send instead.
pub async fn settled(receipt: &mut Receipt) -> Result<(), Reply> {
    receipt.await.map_err(|failure| error::reply(&EngineError::from(failure).into()))
}

impl Service {
    /// Answers the request with this code and payload.
    pub async fn answer(&self, state: &mut ClientState, code: u8, payload: &Bytes) -> Answer {
        let raw_request = |caller| RawRequest { caller, code, payload: payload.clone() };
        let caller = state.caller;
        let mut receipt = Receipt::default();
        // A refusal can hold much of the request, so the turn lasts until the reply is made.
        let mut turn = Turn::default();
        self.catch_up().await;
        let answered = if state.login.is_some() {
            Box::pin(login::answer(self, state, code, payload)).await
        } else if let Some(code) = Code::from_number(code).filter(|code| code.is_of_search()) {
            let answering = Box::pin(search::answer(self, &state.access, code, payload, &mut receipt));
            caught("a request", answering).await.unwrap_or_else(|panicked| Err(panicked.into()))
        } else {
            match decode(&self.engine, code, payload, &mut turn).await {
                Ok(request) => {
                    // The future is large. Pinned here, it is not moved.
                    let answering = pin!(dispatch(self, state, (request, payload), &mut receipt));
                    caught("a request", answering).await.unwrap_or_else(|panicked| Err(panicked.into()))
                }
                Err(refusal) => Err(refusal),
            }
        };
        match answered {
            Ok(Outcome::Reply(reply)) => Answer::Reply(reply, receipt),
            Ok(Outcome::Stream(stream)) => Answer::Stream(stream.begin(raw_request(caller))),
            Ok(Outcome::Handshake(reply)) => Answer::Handshake(reply),
            Err(refusal) => {
                let refusal = if receipt.is_applied() { Refusal::Applied(Box::new(refusal)) } else { refusal };
                raw_request(caller).log(&refusal);
                let reply = error::reply(&refusal);
                if error::closes(&refusal) { Answer::LastReply(reply, receipt) } else { Answer::Reply(reply, receipt) }
            }
        }
    }

    /// Finds the monitors that want to see a request which was answered just now.
    pub(crate) fn sight(&self, state: &ClientState, code: u8, payload: &Bytes, may_fail: bool) -> Sighting {
        let assumed = match self.options.map_op_layout {
            MapOpLayoutOption::Auto => state.map_op_layout.unwrap_or(MapOpLayout::Released),
            MapOpLayoutOption::Released => MapOpLayout::Released,
            MapOpLayoutOption::Preview => MapOpLayout::Preview,
        };
        RawRequest { caller: state.caller, code, payload: payload.clone() }.sight(assumed, may_fail)
    }
}

/// Describes a request for logs and traces.
pub fn request_info(state: &ClientState, code: u8, payload: &Bytes) -> RequestInfo {
    let info = RawRequest { caller: state.caller, code, payload: payload.clone() }.info();
    RequestInfo { user: state.access.user().map(str::to_owned), ..info }
}

/// The reason for logs and traces why a stream has ended with an error of this text.
pub(crate) fn stream_failure(text: Bytes) -> Bytes {
    job_error::without_values(&text).map_or(text, Bytes::from)
}

/// The reply to a frame that is too large to be read. The rest of the frame is not read, so the connection must be
/// closed.
pub fn frame_too_large() -> Reply {
    error::reply(&Refusal::FrameTooLarge)
}
