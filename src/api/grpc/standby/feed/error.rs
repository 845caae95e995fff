//! The errors that end a feed, or one attempt at it.

use thiserror::Error;
use tonic::{Code, Status};

use crate::api::grpc::replication::STALE_TERM;
use crate::engine::atomix::MapError;

/// An error that ends a feed, because another attempt would not help.
#[derive(Debug, Error)]
pub enum FeedError {
    /// The address is malformed.
    #[error("{to} is not a valid address: {cause}")]
    Address {
        /// The address.
        to: String,
        /// The reason.
        cause: tonic::transport::Error,
    },
    /// The standby uses TLS, but this feed has no TLS options.
    #[error("the standby's address begins with https, but TLS is not configured")]
    NoTls,
    /// The options have certificates or a login, but the standby does not use TLS.
    #[error("certificates and logins require TLS: use a standby address that begins with https")]
    NotBehindTls,
    /// The standby has refused a request.
    #[error("the standby refused replication: {} ({:?})", status.message(), status.code())]
    Refused {
        /// Its answer.
        status: Box<Status>,
    },
    /// A client has written to the standby.
    #[error(
        "the standby refused replication (stale term), because it has taken over from this server. To keep its \
         changes, run `ombak map backup --to PRIMARY --once` on the standby. To discard them, add --replace"
    )]
    TakenOver,
    /// The local maps cannot be read.
    #[error(transparent)]
    Map(#[from] MapError),
    /// The standby is this server.
    #[error("the standby is this server itself")]
    Itself,
    /// The standby has maps of another origin.
    #[error(
        "the standby has the maps of another database, and nothing was changed. Check --to, and whether this server \
         has lost its data. To delete all maps on the standby, add --replace"
    )]
    OtherOrigin,
    /// The standby cannot remove its maps.
    #[error("the standby does not support --replace: upgrade it, or start it with an empty data directory")]
    CannotReplace,
}

/// An error that ends one attempt.
pub(super) enum Lost {
    /// Another attempt may succeed.
    ForNow(String),
    /// Another attempt would not help.
    ForGood(FeedError),
}

impl Lost {
    pub(super) fn stream_ended() -> Self {
        Self::ForNow("the replication stream ended".to_owned())
    }

    pub(super) fn no_answer() -> Self {
        Self::ForNow("the request timed out".to_owned())
    }
}

impl From<MapError> for Lost {
    fn from(error: MapError) -> Self {
        match error {
            MapError::Busy => Self::ForNow(error.to_string()),
            error => Self::ForGood(error.into()),
        }
    }
}

impl From<Status> for Lost {
    fn from(status: Status) -> Self {
        match status.code() {
            Code::FailedPrecondition if status.message() == STALE_TERM => Self::ForGood(FeedError::TakenOver),
            Code::FailedPrecondition
            | Code::InvalidArgument
            | Code::NotFound
            | Code::PermissionDenied
            | Code::Unauthenticated
            | Code::Unimplemented
            | Code::DataLoss => Self::ForGood(FeedError::Refused { status: Box::new(status) }),
            _ => Self::ForNow(status.message().to_owned()),
        }
    }
}
