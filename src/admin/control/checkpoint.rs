//! The server's part of a checkpoint: it flushes, and keeps its tables until the client leaves. The command makes the
//! links, since a service often may not write outside of its data directory.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tokio::io::AsyncBufReadExt;

use super::client::{Replies, send};
use super::connection::{Connection, Served};
use super::error::ControlError;
use super::request::ControlRequest;
use super::socket::write_reply;
use crate::support::receipt::StoreError;
use crate::support::telemetry::task::spawn_blocking;

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
pub(crate) enum PinReply {
    /// A store that is read-only has not flushed.
    Pinned {
        is_flushed: bool,
    },
    Failed {
        reason: String,
    },
}

/// Has the server of a data directory flush, and keep its tables until the connection in the result is dropped.
pub(crate) async fn pin_tables(data_dir: &Path) -> Result<(PinReply, Replies), ControlError> {
    let mut replies = send(data_dir, &ControlRequest::PinTables).await?;
    Ok((replies.next_of_kind().await?, replies))
}

pub(super) async fn serve(served: &Served, Connection { reader, writer }: &mut Connection) -> io::Result<()> {
    let pinned = served.admin.engine.pin_tables().await;
    let reply = match &pinned {
        Ok(Some(_)) => PinReply::Pinned { is_flushed: true },
        Ok(None) => PinReply::Failed { reason: "the server does not use the embedded store".to_owned() },
        Err(StoreError::ReadOnly { .. } | StoreError::Failed { .. }) => PinReply::Pinned { is_flushed: false },
        Err(error) => PinReply::Failed { reason: error.to_string() },
    };
    write_reply(writer, &reply).await?;
    let left = reader.fill_buf().await.map(drop);
    // The last holder of a merged table deletes its file.
    spawn_blocking("the release of tables", move || drop(pinned));
    left
}
