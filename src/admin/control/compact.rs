//! The request to compact the store.

use std::io;

use serde::{Deserialize, Serialize};

use super::connection::{Connection, Served, while_there};
use super::socket::write_reply;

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

pub(super) async fn serve(served: &Served, Connection { reader, writer }: &mut Connection) -> io::Result<()> {
    match while_there(reader, served.admin.engine.compact()).await {
        Some(Ok(sizes)) => write_reply(writer, &CompactReply::Compacted { sizes }).await,
        Some(Err(error)) => write_reply(writer, &CompactReply::Failed { reason: error.to_string() }).await,
        None => Ok(()),
    }
}
