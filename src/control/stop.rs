//! The request to stop the server. The server signals itself, because a command in another container cannot.

use std::path::Path;

use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};

use super::calls::CallReply;
use super::client::send;
use super::error::ControlError;
use super::message::decode;
use crate::telemetry::health::Health;

#[derive(Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case")]
enum StopRequest {
    Stop,
}

/// Stops the server of a data directory, and waits until its process has ended.
///
/// # Errors
/// When no server runs there, or the connection fails.
pub(crate) async fn request_stop(data_dir: &Path) -> Result<CallReply<()>, ControlError> {
    let mut replies = send(data_dir, &StopRequest::Stop).await?;
    let reply = replies.next_of_kind().await?;
    if let CallReply::Done { .. } = reply {
        // Nothing follows but the end of the connection.
        let _ = replies.next().await;
    }
    Ok(reply)
}

pub(super) fn is_request(line: &[u8]) -> bool {
    decode::<StopRequest>(line).is_ok()
}

pub(super) fn answer(health: &Health) -> CallReply<()> {
    // A second signal would cut off the requests in work.
    let signalled = if health.begin_stop() { kill_process(getpid(), Signal::TERM) } else { Ok(()) };
    signalled.map_or_else(|error| CallReply::Failed { reason: error.to_string() }, |result| CallReply::Done { result })
}
