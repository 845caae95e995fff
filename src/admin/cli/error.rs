//! The errors of commands.

use super::advice::explained;
use super::outcome::FAILED;
use crate::admin::control::{ControlError, ControlReply};
use crate::api::json::error::OperationError;
use crate::api::pbc::client::ClientError;
use crate::domain::printable;
use crate::support::tls::TlsError;

/// The errors of commands.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CliError {
    /// The server of the data directory did not answer.
    #[error(transparent)]
    Control(#[from] ControlError),
    /// The server did not answer on the client port, or refused the request.
    #[error("{}", explained(.0))]
    Client(ClientError),
    /// A file for TLS is missing or invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The operation is malformed.
    #[error("{}", printable::line(.0.to_string()))]
    Operation(OperationError),
    /// An argument is invalid.
    #[error("{argument}: {reason}")]
    Argument {
        /// The name in the help text.
        argument: &'static str,
        /// The reason.
        reason: String,
    },
    /// A value cannot be read from standard input.
    #[error("cannot read standard input: {cause}")]
    Stdin {
        /// What the system said.
        cause: std::io::Error,
    },
    /// There is no terminal to ask for a password.
    #[error("cannot ask for a password: {cause}")]
    Password {
        /// What the system said.
        cause: std::io::Error,
    },
    /// The server could not carry out the request.
    #[error("{reason}")]
    Failed {
        /// The reason.
        reason: String,
    },
    /// The server sent a reply of another kind.
    #[error("unexpected response from the server")]
    UnexpectedReply,
    /// There is no such object.
    #[error("not found")]
    NotFound,
}

// A derived conversion would make the error its own source, and its text would be printed twice.
impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        Self::Client(error)
    }
}

impl From<OperationError> for CliError {
    fn from(error: OperationError) -> Self {
        Self::Operation(error)
    }
}

impl CliError {
    /// A failure in one line, whatever names its reason has.
    pub(super) fn failed(reason: String) -> Self {
        Self::Failed { reason: printable::line(reason) }
    }

    /// The error for an unexpected reply of the control socket.
    pub(super) fn of_reply(reply: ControlReply) -> Self {
        match reply {
            ControlReply::Failed { reason } => Self::failed(reason),
            _ => Self::UnexpectedReply,
        }
    }

    /// The exit code: 2 for wrong arguments, and 1 for anything else.
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Operation(_) | Self::Argument { .. } => 2,
            _ => FAILED,
        }
    }
}
