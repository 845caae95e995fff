//! The client of the control socket, for `ombak` commands.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::error::ControlError;
use super::message::{ControlReply, LINE_SIZE_BYTES_MAX, decode, encode, is_map_change};
use super::request::Request;
use super::socket::{connect, read_reply};

/// Sends a request to the server of a data directory. Returns its reply.
///
/// # Errors
/// When no server runs there, or the connection fails.
pub(crate) async fn ask<T: DeserializeOwned>(data_dir: &Path, request: &Request) -> Result<T, ControlError> {
    send(data_dir, request).await?.next_of_kind().await
}

/// Decodes the result in a `CallReply`. This is a separate step, so that the reply's decoder is compiled only once.
pub(crate) fn decode_result<T: DeserializeOwned>(result: serde_json::Value) -> Result<T, ControlError> {
    serde_json::from_value(result).map_err(|error| ControlError::BadReply { reason: error.to_string() })
}

/// Replaces the reason for a refusal if the server's release does not know the request that `option` needs.
pub(crate) fn explain_unsupported(reason: String, option: &str) -> String {
    if !reason.starts_with("request not understood: unknown variant") {
        return reason;
    }
    format!("the server runs an earlier release, which does not support {option}. Nothing was changed")
}

/// Sends a request that may have several replies.
pub(crate) async fn send(data_dir: &Path, request: &Request) -> Result<Replies, ControlError> {
    let io = |cause| ControlError::Io { data_dir: data_dir.to_owned(), cause };
    let mut line = encode(request).map_err(|error| io(error.into()))?;
    if line.len() > LINE_SIZE_BYTES_MAX && !is_map_change(&line) {
        return Err(ControlError::LineTooLong);
    }
    line.push(b'\n');
    let mut stream = connect(data_dir).await?;
    match stream.write_all(&line).await {
        // The server has stopped reading, and its reply says why.
        Err(cause) if matches!(cause.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {}
        written => written.map_err(io)?,
    }
    Ok(Replies { reader: BufReader::new(stream), data_dir: data_dir.to_owned() })
}

/// The replies to a request. Dropping this closes the connection.
#[derive(Debug)]
pub struct Replies {
    pub(super) reader: BufReader<UnixStream>,
    data_dir: PathBuf,
}

impl Replies {
    /// Waits for the next reply.
    ///
    /// # Errors
    /// When the server closes the connection, or the reply is malformed.
    pub async fn next(&mut self) -> Result<ControlReply, ControlError> {
        self.next_of_kind().await
    }

    /// The bytes that a reply has announced.
    pub(super) async fn next_bytes(&mut self, count: usize) -> Result<Vec<u8>, ControlError> {
        let mut bytes = vec![0; count];
        let read = self.reader.read_exact(&mut bytes).await;
        read.map(|_| bytes).map_err(|cause| ControlError::Io { data_dir: self.data_dir.clone(), cause })
    }

    pub(crate) async fn next_of_kind<T: DeserializeOwned>(&mut self) -> Result<T, ControlError> {
        let io = |cause| ControlError::Io { data_dir: self.data_dir.clone(), cause };
        match read_reply(&mut self.reader).await.map_err(io)? {
            Some(line) => decode(&line).map_err(|reason| ControlError::BadReply { reason }),
            None => Err(io(ErrorKind::UnexpectedEof.into())),
        }
    }
}
