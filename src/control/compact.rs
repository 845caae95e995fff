//! The request to compact the store. It is no [`ControlRequest`](super::ControlRequest), because programs may match
//! all variants of that.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::client::send;
use super::error::ControlError;
use super::message::decode;
use crate::engine::Engine;

#[derive(Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case")]
enum CompactRequest {
    Compact,
}

/// The reply. A failure has the same form as that of other requests.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
pub(crate) enum CompactReply {
    /// The size of the tables before and after, in bytes. `None` if the store has no tables of its own.
    Compacted {
        sizes: Option<(u64, u64)>,
    },
    Failed {
        reason: String,
    },
}

/// Has the server of a data directory compact its store, and waits for the end.
///
/// # Errors
/// When no server runs there, or the connection fails.
pub(crate) async fn request_compaction(data_dir: &Path) -> Result<CompactReply, ControlError> {
    send(data_dir, &CompactRequest::Compact).await?.next_of_kind().await
}

pub(super) fn is_request(line: &[u8]) -> bool {
    decode::<CompactRequest>(line).is_ok()
}

pub(super) async fn answer(engine: &Engine) -> CompactReply {
    match engine.compact().await {
        Ok(sizes) => CompactReply::Compacted { sizes },
        Err(error) => CompactReply::Failed { reason: error.to_string() },
    }
}
