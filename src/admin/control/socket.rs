//! The socket file, and lines over the socket.

use std::fs;
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::OwnedWriteHalf;
use tokio::net::{UnixListener, UnixStream};

use super::error::ControlError;
use super::message::{LINE_SIZE_BYTES_MAX, encode, is_map_change};
use super::socket_path::SocketPath;

/// The name of the socket in the data directory.
pub const SOCKET_NAME: &str = "control.sock";

/// How long a client may take to send a line or to read a reply.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Binds the socket of a directory. This replaces the socket of a crashed server: the lock on the directory guarantees
/// that nobody uses it any more.
pub(super) fn bind(data_dir: &Path) -> Result<UnixListener, ControlError> {
    // Only the error matters: a file that is no socket must not be replaced.
    exists(data_dir)?;
    let bound = SocketPath::new(data_dir, SOCKET_NAME).and_then(|path| path.bind());
    bound.map_err(|cause| ControlError::Bind { data_dir: data_dir.to_owned(), cause })
}

/// Whether a directory shows a socket. Any other file with its name is an error.
pub(super) fn exists(data_dir: &Path) -> Result<bool, ControlError> {
    let path = data_dir.join(SOCKET_NAME);
    match fs::symlink_metadata(&path) {
        Ok(metadata) if !metadata.file_type().is_socket() => Err(ControlError::NotASocket { path }),
        found => Ok(found.is_ok()),
    }
}

/// Connects to the server of a directory.
pub(super) async fn connect(data_dir: &Path) -> Result<UnixStream, ControlError> {
    let error = |cause: io::Error| match cause.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => {
            ControlError::NoServer { data_dir: data_dir.to_owned() }
        }
        _ => ControlError::Io { data_dir: data_dir.to_owned(), cause },
    };
    let path = SocketPath::new(data_dir, SOCKET_NAME).map_err(error)?;
    UnixStream::connect(path.get()).await.map_err(error)
}

/// The result of reading a line.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line {
    /// A whole line, without its end.
    Whole(Vec<u8>),
    /// The connection was closed, perhaps in the middle of a line.
    Closed,
    /// The line is too long. The next one cannot be found.
    TooLong,
    /// A line with the value of a map exceeds its limit.
    ValueTooLong,
}

pub(super) async fn write_reply(writer: &mut OwnedWriteHalf, reply: &impl Serialize) -> io::Result<()> {
    tokio::time::timeout(IDLE_TIMEOUT, write_unhurried(writer, reply)).await?
}

/// Writes a reply without a timeout, for a command that may be part of a slow pipe.
pub(super) async fn write_unhurried(writer: &mut OwnedWriteHalf, reply: &impl Serialize) -> io::Result<()> {
    let mut line = encode(reply)?;
    line.push(b'\n');
    writer.write_all(&line).await
}

/// Reads a reply; `None` if the connection was closed. It is not cancellation safe: bytes that were read are lost.
pub(super) async fn read_reply(reader: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    Ok(read_on(reader, &mut line, usize::MAX).await?.then_some(line))
}

/// Reads a request, which may have a value of so many bytes for a map. It is not cancellation safe either.
pub(super) async fn read_request(reader: &mut (impl AsyncBufRead + Unpin), value_bytes_max: usize) -> io::Result<Line> {
    let mut line = Vec::new();
    if read_on(reader, &mut line, LINE_SIZE_BYTES_MAX + 1).await? {
        return Ok(Line::Whole(line));
    }
    if !is_map_change(&line) || value_bytes_max == 0 {
        return Ok(if line.len() > LINE_SIZE_BYTES_MAX { Line::TooLong } else { Line::Closed });
    }
    let base64_bytes = base64::encoded_len(value_bytes_max, true).unwrap_or(usize::MAX);
    if !read_on(reader, &mut line, base64_bytes).await? {
        return Ok(if line.len() > base64_bytes { Line::ValueTooLong } else { Line::Closed });
    }
    // The additional room is for one string. Lists would take many times their size when they are parsed.
    let punctuation = line.iter().filter(|byte| matches!(byte, b',' | b'[' | b'{')).count();
    Ok(if punctuation > LINE_SIZE_BYTES_MAX / 2 { Line::TooLong } else { Line::Whole(line) })
}

/// Appends at most so many bytes of a line. Returns whether its end was among them, and leaves that out.
pub(super) async fn read_on(
    reader: &mut (impl AsyncBufRead + Unpin),
    line: &mut Vec<u8>,
    bytes_max: usize,
) -> io::Result<bool> {
    reader.take(bytes_max as u64).read_until(b'\n', line).await?;
    Ok(line.pop_if(|last| *last == b'\n').is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_are_bounded() {
        let full = [vec![b'x'; LINE_SIZE_BYTES_MAX], b"\nrest".to_vec()].concat();
        let mut reader = full.as_slice();
        let whole = Line::Whole(vec![b'x'; LINE_SIZE_BYTES_MAX]);
        assert_eq!(read_request(&mut reader, 3000).await.unwrap(), whole);
        assert_eq!(read_request(&mut reader, 3000).await.unwrap(), Line::Closed);
        assert_eq!(read_request(&mut reader, 3000).await.unwrap(), Line::Closed);
        let endless = vec![b'x'; LINE_SIZE_BYTES_MAX + 2];
        assert_eq!(read_request(&mut endless.as_slice(), 3000).await.unwrap(), Line::TooLong);
        let lists =
            format!("{}{}\n", r#"{"version":1,"body":{"request":"map_change","#, "[".repeat(LINE_SIZE_BYTES_MAX));
        assert_eq!(read_request(&mut lists.as_bytes(), 3000).await.unwrap(), Line::TooLong);
    }
}
