//! The request of a monitor. It gets replies until it leaves.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;

use super::client::{Replies, send};
use super::connection::{Connection, while_there};
use super::error::ControlError;
use super::message::encode;
use super::request::ControlRequest;
use super::socket::write_reply;
use crate::support::telemetry::monitor::{MONITORS_MAX, Monitor, RequestFilter, RequestLine, Waiting};

#[derive(Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
pub(crate) enum MonitorReply {
    /// Each request that begins from now on is told of.
    Started,
    Line {
        line: Box<RequestLine>,
    },
    /// So many lines are missing here.
    Lost {
        lines: u64,
    },
    Failed {
        reason: String,
    },
}

/// Starts a monitor, whose replies are [`MonitorReply`].
pub(crate) async fn request_monitor(data_dir: &Path, filter: RequestFilter) -> Result<Replies, ControlError> {
    send(data_dir, &ControlRequest::Monitor { filter }).await
}

/// The client sets the pace, so writes have no timeout.
pub(super) async fn serve(filter: RequestFilter, to: &mut Connection) -> io::Result<()> {
    let Some(monitor) = Monitor::start(filter) else {
        let reason = format!("the limit of {MONITORS_MAX} concurrent monitors has been reached");
        return write_reply(&mut to.writer, &MonitorReply::Failed { reason }).await;
    };
    write_reply(&mut to.writer, &MonitorReply::Started).await?;
    while let Some(Waiting { lines, lost }) = while_there(&mut to.reader, monitor.take()).await {
        let lines = lines.into_iter().map(|line| MonitorReply::Line { line: Box::new(line) });
        let mut bytes = Vec::new();
        for reply in lines.chain((lost > 0).then_some(MonitorReply::Lost { lines: lost })) {
            bytes.extend(encode(&reply)?);
            bytes.push(b'\n');
        }
        to.writer.write_all(&bytes).await?;
    }
    Ok(())
}
