//! Export and import of JSON Lines. The lines travel as they are, and one reply ends the connection. Neither has a
//! timeout, since the command may be part of a slow pipe.

use std::io::{self, ErrorKind};
use std::path::Path;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWriteExt, BufWriter};
use tokio::net::unix::OwnedWriteHalf;

use super::client::{Replies, decode_reply, send};
use super::connection::{Connection, Served};
use super::error::ControlError;
use super::request::ControlRequest;
use super::socket::{read_on, write_reply, write_unhurried};
use crate::backup::transfer::jsonl::{Counts, ExportOptions, ImportOptions, Importer, LINE_START, LineSink, export};
use crate::domain::key::BucketName;
use crate::support::spill::Spill;

/// Lines are read so many bytes at a time. Every reply is shorter.
const PIECE_BYTES: usize = 1024 * 1024;

#[derive(Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
enum LinesReply {
    Ready,
    Done(Counts),
    Failed { reason: String },
}

/// The number of objects, or why the work has ended early.
type Ended = Result<Counts, String>;

impl LinesReply {
    fn ended(self) -> Result<Ended, ControlError> {
        match self {
            Self::Done(counts) => Ok(Ok(counts)),
            Self::Failed { reason } => Ok(Err(reason)),
            Self::Ready => Err(ControlError::BadReply {
                reason: "expected a completion message, but received a ready message".to_owned(),
            }),
        }
    }
}

/// Has the server of a data directory export to a sink.
pub(crate) async fn request_export(
    data_dir: &Path,
    bucket: Option<BucketName>,
    options: ExportOptions,
    sink: &mut impl LineSink,
) -> Result<Ended, ControlError> {
    let io = |cause| ControlError::Io { data_dir: data_dir.to_owned(), cause };
    let bucket = bucket.map(|name| (name.bucket_type, name.bucket));
    let request = match options.expiry_at {
        _ if options.as_documents => ControlRequest::ExportDocuments { bucket, expiry_at: options.expiry_at },
        None => ControlRequest::Export { bucket },
        Some(expiry_at) => ControlRequest::ExportWith { bucket, expiry_at },
    };
    let Replies { mut reader, .. } = send(data_dir, &request).await?;
    let (mut piece, mut is_at_start) = (Vec::new(), true);
    loop {
        piece.clear();
        let has_end = read_on(&mut reader, &mut piece, PIECE_BYTES).await.map_err(io)?;
        if !has_end && piece.len() < PIECE_BYTES {
            return Ok(Err("the server has stopped".to_owned()));
        }
        if is_at_start && !piece.starts_with(LINE_START.as_bytes()) {
            return decode_reply::<LinesReply>(&piece)?.ended();
        }
        piece.extend(has_end.then_some(b'\n'));
        is_at_start = has_end;
        if let Err(error) = sink.write_lines(&piece).await {
            return Ok(Err(error.to_string()));
        }
    }
}

/// Has the server of a data directory import lines, which come in pieces. If none runs there, no piece is taken.
pub(crate) async fn request_import(
    data_dir: &Path,
    options: ImportOptions,
    pieces: &mut impl Iterator<Item = String>,
) -> Result<Ended, ControlError> {
    let request = if options == ImportOptions::default() {
        ControlRequest::ImportJsonl
    } else {
        ControlRequest::ImportJsonlWith { options }
    };
    let mut replies = send(data_dir, &request).await?;
    if let LinesReply::Failed { reason } = replies.next_of_kind().await? {
        return Ok(Err(reason));
    }
    let mut writer = BufWriter::new(replies.reader.get_mut());
    let sending = async {
        for piece in pieces {
            writer.write_all(piece.as_bytes()).await?;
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

struct Socket<'a> {
    writer: &'a mut OwnedWriteHalf,
    is_in_line: bool,
}

impl LineSink for Socket<'_> {
    async fn write_lines(&mut self, piece: &[u8]) -> io::Result<()> {
        self.is_in_line = piece.last().map_or(self.is_in_line, |last| *last != b'\n');
        self.writer.write_all(piece).await
    }
}

/// Sends the lines of a type and bucket, or of all, and then the reply.
pub(super) async fn serve_export(
    bucket: Option<(Bytes, Bytes)>,
    options: ExportOptions,
    served: &Served,
    to: &mut Connection,
) -> io::Result<()> {
    let bucket = bucket.map(|(bucket_type, bucket)| BucketName { bucket_type, bucket });
    let mut socket = Socket { writer: &mut to.writer, is_in_line: false };
    let exported = export(&served.admin.engine, bucket, options, Spill::in_dir(&served.data_dir), &mut socket).await;
    if socket.is_in_line {
        socket.write_lines(b"\n").await?;
    }
    end(&mut to.writer, exported.map_err(|error| error.to_string())).await
}

/// After `Ready`, the client sends lines, and then closes its sending side.
pub(super) async fn serve_import(
    options: ImportOptions,
    served: &Served,
    Connection { reader, writer }: &mut Connection,
) -> io::Result<()> {
    write_reply(writer, &LinesReply::Ready).await?;
    let importer = Importer::new(&served.admin.engine, options, Spill::in_dir(&served.data_dir));
    end(writer, import(importer, reader).await?).await
}

async fn end(writer: &mut OwnedWriteHalf, ended: Ended) -> io::Result<()> {
    let reply = ended.map_or_else(|reason| LinesReply::Failed { reason }, LinesReply::Done);
    write_unhurried(writer, &reply).await
}

async fn import(mut importer: Importer<'_>, reader: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Ended> {
    loop {
        let text = reader.fill_buf().await?;
        if text.is_empty() {
            return Ok(importer.finish().await.map_err(|error| error.to_string()));
        }
        if let Err(error) = importer.push(text).await {
            return Ok(Err(error.to_string()));
        }
        let length = text.len();
        reader.consume(length);
    }
}
