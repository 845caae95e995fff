//! The request to merge stranded writes. Closing the connection stops the merge.

use std::io;

use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::connection::{Connection, Served, while_there};
use super::socket::write_unhurried;
use crate::backup::archive::{Merge, MergeOptions, MergeSummary};

/// The merge pauses while this many lines wait for the client.
const LINES_MAX: usize = 64;

/// Any number of lines, followed by one of the other replies.
#[derive(Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
pub(crate) enum MergeReply {
    Line { text: String },
    Done { summary: MergeSummary },
    Failed { reason: String },
}

pub(super) async fn serve(options: MergeOptions, served: &Served, connection: &mut Connection) -> io::Result<()> {
    let (Connection { reader, writer }, (lines, mut listed)) = (connection, mpsc::channel(LINES_MAX));
    let merge = Merge { engine: &served.admin.engine, options, lines };
    let merging = async { io::Result::Ok(served.archive.merge(merge).await) };
    let listing = async {
        while let Some(text) = listed.recv().await {
            write_unhurried(writer, &MergeReply::Line { text }).await?;
        }
        io::Result::Ok(())
    };
    let reply = match while_there(reader, async { tokio::try_join!(merging, listing) }).await.transpose()? {
        Some((Ok(summary), ())) => MergeReply::Done { summary },
        Some((Err(error), ())) => MergeReply::Failed { reason: error.to_string() },
        None => return Ok(()),
    };
    write_unhurried(writer, &reply).await
}
