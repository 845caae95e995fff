//! The socket file, and lines over the socket. The path of a socket may have up to 107 bytes, but that of a data
//! directory may be longer. So both sides use the path of the directory's file descriptor, which is short.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};
use tokio::net::{UnixListener, UnixStream};

use super::error::ControlError;
use super::message::LINE_SIZE_BYTES_MAX;

/// The name of the socket in the data directory.
pub const SOCKET_NAME: &str = "control.sock";

/// Binds the socket of a directory. This replaces the socket of a crashed server: the lock on the directory guarantees
/// that nobody uses it any more.
pub(super) fn bind(data_dir: &Path) -> Result<UnixListener, ControlError> {
    let path = data_dir.join(SOCKET_NAME);
    let error = |cause| ControlError::Bind { data_dir: data_dir.to_owned(), cause };
    if exists(data_dir)? {
        fs::remove_file(&path).map_err(error)?;
    }
    let directory = File::open(data_dir).map_err(error)?;
    let listener = UnixListener::bind(short_path(&directory, data_dir)).map_err(error)?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).map_err(error)?;
    Ok(listener)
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
    let directory = File::open(data_dir).map_err(error)?;
    UnixStream::connect(short_path(&directory, data_dir)).await.map_err(error)
}

/// A short path to the socket, which is valid while `directory` is open. Without `/proc` this is the plain path, which
/// may be too long.
fn short_path(directory: &File, data_dir: &Path) -> PathBuf {
    let by_descriptor = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
    if by_descriptor.exists() { by_descriptor.join(SOCKET_NAME) } else { data_dir.join(SOCKET_NAME) }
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
}

/// Reads a line. It is not cancellation safe: bytes that were read are lost.
pub(super) async fn read_line(reader: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Line> {
    let mut line = Vec::new();
    let mut bounded = reader.take(LINE_SIZE_BYTES_MAX as u64 + 1);
    bounded.read_until(b'\n', &mut line).await?;
    if line.last() == Some(&b'\n') {
        line.pop();
        return Ok(Line::Whole(line));
    }
    Ok(if line.len() > LINE_SIZE_BYTES_MAX { Line::TooLong } else { Line::Closed })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lines_are_bounded() {
        let full = [vec![b'x'; LINE_SIZE_BYTES_MAX], b"\nrest".to_vec()].concat();
        let mut reader = full.as_slice();
        let whole = Line::Whole(vec![b'x'; LINE_SIZE_BYTES_MAX]);
        assert_eq!(read_line(&mut reader).await.unwrap(), whole);
        assert_eq!(read_line(&mut reader).await.unwrap(), Line::Closed);
        assert_eq!(read_line(&mut reader).await.unwrap(), Line::Closed);
        let endless = vec![b'x'; LINE_SIZE_BYTES_MAX + 2];
        assert_eq!(read_line(&mut endless.as_slice()).await.unwrap(), Line::TooLong);
    }
}
