//! The entry point for each frame: executes its request, and turns the result or the error into an answer.

use std::pin::pin;

use bytes::Bytes;

use super::decode::decode;
use super::dispatch::dispatch;
use super::outcome::PbcOutcome;
use super::raw_request::RawRequest;
use super::refusal::PbcRefusal;
use super::state::{ClientState, Service};
use super::stream::Replies;
use super::{error, login, permission};
use crate::api::pbc::message::{Place, Reply, Request};
use crate::api::riak::job_error;
use crate::domain::key::DEFAULT_TYPE;
use crate::engine::{EngineError, Turn};
use crate::security::NoAccess;
use crate::support::receipt::Receipt;
use crate::support::telemetry::monitor::Sighting;
use crate::support::telemetry::request::RequestInfo;
use crate::support::telemetry::task::caught;
use crate::support::telemetry::top::busiest;

/// The answer to a request. A reply may be sent when `settled` allows it for the reply's receipt.
#[derive(Debug)]
pub enum Answer {
    Reply(Reply, Receipt),
    /// One reply. Then the connection is closed.
    LastReply(Reply, Receipt),
    /// A stream of replies, which ends with the channel. If the channel is dropped, the request is cancelled.
    Stream(Replies),
    /// One reply. Then the client begins a TLS handshake on the same connection.
    Handshake(Reply),
}

/// An [`Answer`] without the receipt, which is large and stays with the connection.
pub(crate) enum Response {
    Reply(Reply),
    /// A `DtUpdateResp` without fields.
    Updated,
    LastReply(Reply),
    /// The connection closes instead of sending this error, so that the client tries another server.
    TurnedAway(Reply),
    Stream(Replies),
    Handshake(Reply),
}

/// Waits until a reply may be sent: until everything that it depends on is durable. It is cancellation safe.
///
/// # Errors
/// When the store has failed, so that this never happens. The error is the reply to send instead.
pub(crate) async fn settled(receipt: &mut Receipt) -> Result<(), Reply> {
    receipt.await.map_err(|failure| error::reply(&EngineError::from(failure).into()))
}

impl Service {
    /// Answers the request with this code and payload, for a caller that has no connection.
    pub async fn answer(&self, state: &mut ClientState, code: u8, payload: &Bytes) -> Answer {
        let mut receipt = Receipt::default();
        match self.respond(state, code, payload, &mut receipt).await {
            Response::Reply(reply) | Response::TurnedAway(reply) => Answer::Reply(reply, receipt),
            Response::Updated => Answer::Reply(Reply::DtUpdate(Box::default()), receipt),
            Response::LastReply(reply) => Answer::LastReply(reply, receipt),
            Response::Stream(replies) => Answer::Stream(replies),
            Response::Handshake(reply) => Answer::Handshake(reply),
        }
    }

    /// Like [`answer`](Self::answer), but fills in the caller's new receipt. Streams and handshakes do not need it.
    pub(crate) async fn respond(
        &self,
        state: &mut ClientState,
        code: u8,
        payload: &Bytes,
        receipt: &mut Receipt,
    ) -> Response {
        // An error can quote much of a large request, so the request keeps its memory share until the reply is built.
        let mut turn = Turn::default();
        // Pinning the large future here avoids moving it.
        let executed = caught("a request", pin!(self.execute(state, code, payload, &mut turn, receipt))).await;

        let raw_request = || RawRequest { caller: state.caller, code, payload: payload.clone() };
        match executed.unwrap_or_else(|panicked| Err(panicked.into())) {
            Ok(PbcOutcome::Reply(reply)) => Response::Reply(reply),
            Ok(PbcOutcome::Updated) => Response::Updated,
            Ok(PbcOutcome::Stream(stream)) => Response::Stream(stream.begin(raw_request())),
            Ok(PbcOutcome::Handshake(reply)) => Response::Handshake(reply),
            Err(PbcRefusal::Engine(error)) if self.turns_away(state, &error) && !receipt.is_applied() => {
                let refusal = error.into();
                raw_request().log(&refusal);
                Response::TurnedAway(error::reply(&refusal))
            }
            Err(refusal) => refuse(&raw_request(), refusal, receipt),
        }
    }

    /// Decodes a request, checks the client's permission, and runs the handler.
    async fn execute(
        &self,
        state: &mut ClientState,
        code: u8,
        payload: &Bytes,
        turn: &mut Turn,
        receipt: &mut Receipt,
    ) -> Result<PbcOutcome, PbcRefusal> {
        self.catch_up().await;
        if state.login.is_some() {
            return Box::pin(login::answer(self, state, code, payload)).await;
        }
        if state.access.has_expired() {
            return Err(NoAccess::Expired.into());
        }
        let code = self.served_code(code)?;
        let request = decode(&self.engine, code, payload, turn).await?;
        permission::check(&state.access, code, &request)?;
        if busiest::is_on() {
            count_for_top(&request);
        }
        dispatch(self, state, request, receipt).await
    }

    /// Finds the monitors that want to see a request which was answered just now.
    pub(crate) fn sight(&self, state: &ClientState, code: u8, payload: &Bytes, may_fail: bool) -> Sighting {
        let assumed = self.map_op_options(state).layout_for(None);
        RawRequest { caller: state.caller, code, payload: payload.clone() }.sight(assumed, may_fail)
    }
}

#[cold]
fn count_for_top(request: &Request) {
    if let Place { bucket_type, bucket: Some(bucket), key } = request.place() {
        busiest::count_bucket(bucket_type.map_or(DEFAULT_TYPE, |name| name), bucket, key.map(|key| &key[..]));
    }
}

/// Logs why a request failed, and builds its error reply.
fn refuse(request: &RawRequest, refusal: PbcRefusal, receipt: &Receipt) -> Response {
    let refusal = if receipt.is_applied() { PbcRefusal::Applied(Box::new(refusal)) } else { refusal };
    request.log(&refusal);
    let reply = error::reply(&refusal);
    if error::closes(&refusal) { Response::LastReply(reply) } else { Response::Reply(reply) }
}

/// Describes a request for logs and traces.
pub(crate) fn request_info(state: &ClientState, code: u8, payload: &Bytes) -> RequestInfo {
    let info = RawRequest { caller: state.caller, code, payload: payload.clone() }.info();
    RequestInfo { user: state.access.user().map(str::to_owned), ..info }
}

/// The reason for logs and traces why a stream has ended with an error of this text.
pub(crate) fn stream_failure(text: Bytes) -> Bytes {
    job_error::without_values(&text).map_or(text, Bytes::from)
}

/// The reply to a frame that is too large to be read. The rest of the frame is not read, so the connection must be
/// closed.
pub(crate) fn frame_too_large() -> Reply {
    error::reply(&PbcRefusal::FrameTooLarge)
}

/// The reply to a frame that exceeds the configured limit. Riak's text is used only for lengths that Riak refuses too.
pub(crate) fn frame_over_limit(length_bytes: usize, max_bytes: usize) -> Reply {
    const RIAK_REFUSED_BYTES_MIN: usize = 0x7fff_fffc;
    if length_bytes >= RIAK_REFUSED_BYTES_MIN {
        return frame_too_large();
    }
    error::reply(&PbcRefusal::FrameOverLimit { length_bytes, max_bytes })
}
