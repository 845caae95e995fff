//! The request for a backup. Each reply announces a chunk of records, whose bytes follow its line.

use std::io;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::OwnedWriteHalf;

use super::client::{Replies, send};
use super::connection::{Connection, Served};
use super::error::ControlError;
use super::request::ControlRequest;
use super::socket::write_unhurried;
use crate::backup::dump::{Backup, Chunk, Progress, VERSION};
use crate::support::budget::{Allowance, Reservation};
use crate::support::spill::{Spill, Waiting};

#[derive(Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
enum BackupReply {
    Chunk { bytes: usize, progress: Progress },
    Failed { reason: String },
}

/// A backup that a server makes. It ends when this is dropped.
pub(crate) struct RemoteBackup(Replies);

impl RemoteBackup {
    pub(crate) async fn start(data_dir: &Path, without_security: bool) -> Result<Self, ControlError> {
        send(data_dir, &ControlRequest::Backup { format: VERSION, without_security }).await.map(Self)
    }

    /// The next chunk, or the reason why the server has given up.
    pub(crate) async fn next(&mut self) -> Result<Result<Chunk, String>, ControlError> {
        Ok(match self.0.next_of_kind().await? {
            BackupReply::Chunk { bytes, progress } => {
                let records = Waiting::InMemory(self.0.next_bytes(bytes).await?);
                Ok(Chunk { records, progress, memory: Reservation::default() })
            }
            BackupReply::Failed { reason } => Err(reason),
        })
    }
}

/// Sends all chunks. The client sets the pace, so writes have no timeout.
pub(super) async fn serve(format: u32, without_security: bool, served: &Served, to: &mut Connection) -> io::Result<()> {
    let (engine, writer) = (&served.admin.engine, &mut to.writer);
    if format != VERSION {
        return fail(
            writer,
            format!(
                "the server uses dump format {VERSION}, but this command requested a different format: run the backup \
                 with the same `ombak` version as the server"
            ),
        )
        .await;
    }
    let memory = Allowance::new(&engine.budget().answers, Duration::MAX);
    let mut backup = match engine.snapshot().await {
        Ok(snapshot) => Backup::start(snapshot, without_security, memory, Spill::in_dir(&served.data_dir)),
        Err(error) => return fail(writer, error.to_string()).await,
    };
    tracing::info!(without_security, "backup started");
    loop {
        let Chunk { records, progress, memory: _memory } = match backup.next().await {
            Ok(chunk) => chunk,
            Err(error) => return fail(writer, error.to_string()).await,
        };
        write_unhurried(writer, &BackupReply::Chunk { bytes: records.size_bytes(), progress }).await?;
        for piece in records.pieces() {
            writer.write_all(&piece?).await?;
        }
        if progress.is_complete {
            return Ok(());
        }
    }
}

async fn fail(writer: &mut OwnedWriteHalf, reason: String) -> io::Result<()> {
    tracing::warn!(reason, "backup failed");
    write_unhurried(writer, &BackupReply::Failed { reason }).await
}
