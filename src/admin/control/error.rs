//! The errors of the control socket.

use std::io::ErrorKind;
use std::path::PathBuf;

use super::message::LINE_SIZE_BYTES_MAX;

/// An error of the control socket or of a request to it.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// No server runs on this data directory.
    #[error(
        "No Ombak server is running on data directory {} (no control socket). Use --data-dir to select another directory",
        data_dir.display()
    )]
    NoServer {
        /// The directory.
        data_dir: PathBuf,
    },
    /// The socket cannot be created.
    #[error(
        "cannot create the control socket in {}: {cause}. If this file system cannot hold Unix sockets, put the data \
         directory on another one, such as a named volume in a container",
        data_dir.display()
    )]
    Bind {
        /// The directory.
        data_dir: PathBuf,
        /// What the system said.
        cause: std::io::Error,
    },
    /// The path of the socket is taken by another kind of file.
    #[error("cannot create the control socket: {} exists and is not a socket", path.display())]
    NotASocket {
        /// The file.
        path: PathBuf,
    },
    /// The connection failed.
    #[error("cannot talk to the server on data directory {}: {cause}", data_dir.display())]
    Io {
        /// The directory.
        data_dir: PathBuf,
        /// What the system said.
        cause: std::io::Error,
    },
    /// The server does not know the request.
    #[error(
        "the server runs a release before 0.6.0, and has changed nothing: use that release's `ombak`, or upgrade it"
    )]
    OldServer,
    /// A line is longer than allowed.
    #[error("a control message is longer than {LINE_SIZE_BYTES_MAX} bytes")]
    LineTooLong,
    /// The reply is malformed or unknown, perhaps because the server is of another release.
    #[error("the server sent a reply that this `ombak` does not understand: {reason}")]
    BadReply {
        /// What the parser said.
        reason: String,
    },
}

impl ControlError {
    /// Whether the server has ended the connection before its answer was complete.
    pub(crate) fn is_cut_off(&self) -> bool {
        matches!(self, Self::Io { cause, .. } if matches!(cause.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset))
    }
}
