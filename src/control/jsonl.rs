//! Export and import of JSON Lines. The lines travel as they are, and one reply ends the connection. Neither has a
//! timeout, since the command may be part of a slow pipe.

use std::io::{self, ErrorKind};
use std::path::Path;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufRead, AsyncWriteExt, BufWriter};
use tokio::net::unix::OwnedWriteHalf;

use super::client::{Replies, send};
use super::error::ControlError;
use super::message::decode;
use super::socket::{read_on, read_reply, write_reply};
use crate::domain::key::BucketName;
use crate::engine::Engine;
use crate::export::{LineSink, export};
use crate::import::jsonl::Importer;
use crate::json::line::{LINE_BYTES_MAX, LINE_START};

#[derive(Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case")]
pub(super) enum LinesRequest {
    /// The lines of a type and bucket, or of all, come before the reply.
    Export { bucket: Option<(Bytes, Bytes)> },
    /// After `Ready`, the client sends lines, and then closes its sending side.
    ImportJsonl,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
enum LinesReply {
    Ready,
    Done { objects: u64 },
    Failed { reason: String },
}

/// The number of objects, or why the work has ended early.
type Ended = Result<u64, String>;

impl LinesReply {
    fn ended(self) -> Result<Ended, ControlError> {
        match self {
            Self::Done { objects } => Ok(Ok(objects)),
            Self::Failed { reason } => Ok(Err(reason)),
            Self::Ready => Err(ControlError::BadReply { reason: "it is ready instead of done".to_owned() }),
        }
    }
}

/// Has the server of a data directory export to a sink.
///
/// # Errors
/// When no server runs there, or the connection fails.
pub(crate) async fn request_export(
    data_dir: &Path,
    bucket: Option<BucketName>,
    sink: &mut impl LineSink,
) -> Result<Ended, ControlError> {
    let io = |cause| ControlError::Io { data_dir: data_dir.to_owned(), cause };
    let bucket = bucket.map(|name| (name.bucket_type, name.bucket));
    let Replies { mut reader, .. } = send(data_dir, &LinesRequest::Export { bucket }).await?;
    loop {
        let Some(mut line) = read_reply(&mut reader).await.map_err(io)? else {
            return Ok(Err("the server has stopped".to_owned()));
        };
        if !line.starts_with(LINE_START.as_bytes()) {
            return decode::<LinesReply>(&line).map_err(|reason| ControlError::BadReply { reason })?.ended();
        }
        line.push(b'\n');
        if let Err(error) = sink.write_lines(&line).await {
            return Ok(Err(error.to_string()));
        }
    }
}

/// Has the server of a data directory import lines. If none runs there, no line is taken.
///
/// # Errors
/// When no server runs there, or the connection fails.
pub(crate) async fn request_import(
    data_dir: &Path,
    lines: &mut impl Iterator<Item = String>,
) -> Result<Ended, ControlError> {
    let mut replies = send(data_dir, &LinesRequest::ImportJsonl).await?;
    if let LinesReply::Failed { reason } = replies.next_of_kind().await? {
        return Ok(Err(reason));
    }
    let mut writer = BufWriter::new(replies.reader.get_mut());
    let sending = async {
        for line in lines {
            writer.write_all(line.as_bytes()).await?;
            writer.write_all(b"\n").await?;
        }
        writer.shutdown().await
    };
    // If the server has stopped reading, its reply says why.
    let has_left = [ErrorKind::BrokenPipe, ErrorKind::ConnectionReset, ErrorKind::NotConnected];
    if let Some(cause) = sending.await.err().filter(|cause| !has_left.contains(&cause.kind())) {
        return Err(ControlError::Io { data_dir: data_dir.to_owned(), cause });
    }
    match replies.next_of_kind::<LinesReply>().await {
        Err(ControlError::Io { .. }) => Ok(Err("the server has stopped: run the import again".to_owned())),
        reply => reply?.ended(),
    }
}

impl LineSink for OwnedWriteHalf {
    async fn write_lines(&mut self, lines: &[u8]) -> io::Result<()> {
        self.write_all(lines).await
    }
}

pub(super) async fn serve(
    request: LinesRequest,
    engine: &Engine,
    reader: &mut (impl AsyncBufRead + Unpin),
    writer: &mut OwnedWriteHalf,
) -> io::Result<()> {
    let ended = match request {
        LinesRequest::Export { bucket } => {
            let bucket = bucket.map(|(bucket_type, bucket)| BucketName { bucket_type, bucket });
            export(engine, bucket, writer).await.map_err(|error| error.to_string())
        }
        LinesRequest::ImportJsonl => {
            write_reply(writer, &LinesReply::Ready).await?;
            import(engine, reader).await?
        }
    };
    let reply = ended.map_or_else(|reason| LinesReply::Failed { reason }, |objects| LinesReply::Done { objects });
    write_reply(writer, &reply).await
}

async fn import(engine: &Engine, reader: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Ended> {
    let mut importer = Importer::new(engine);
    loop {
        let mut line = Vec::new();
        if !read_on(reader, &mut line, LINE_BYTES_MAX + 1).await? {
            let finished = importer.finish().await.map_err(|error| error.to_string());
            return Ok(if line.is_empty() { finished } else { Err("a line is too long, or has no end".to_owned()) });
        }
        if let Err(error) = importer.push(&line).await {
            return Ok(Err(error.to_string()));
        }
    }
}
