//! Why an operation failed.

use thiserror::Error;

use crate::domain::context::ContextError;
use crate::domain::datatype::limits::LimitError;
use crate::domain::datatype::{DataType, UpdateError};
use crate::domain::deadline::InvalidDeadline;
use crate::domain::index::IndexError;
use crate::domain::object::ObjectError;
use crate::domain::props::{Hook, PropsError};
use crate::domain::quorum::QuorumError;
use crate::support::budget::NoMemory;
use crate::support::receipt::{DeadlineMistake, StoreError};
use crate::support::telemetry::request::Severity;

/// Why an operation failed. Nothing of it was applied, unless the store failed while it was writing.
#[derive(Debug, Error)]
pub enum EngineError {
    /// The bucket type does not exist or is not active.
    #[error("there is no such bucket type")]
    NoSuchType,
    /// A quorum cannot be met.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// A put or delete was refused.
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// A data type update was refused.
    #[error(transparent)]
    Update(#[from] UpdateError),
    /// An update exceeds a limit.
    #[error(transparent)]
    UpdateLimit(#[from] LimitError),
    /// The client's context does not decode.
    #[error("cannot decode the context: {0}")]
    Context(#[from] ContextError),
    /// The client's context names too many actors.
    #[error("the context contains too many actors ({0})")]
    TooManyActors(usize),
    /// An index entry was refused.
    #[error(transparent)]
    Index(#[from] IndexError),
    /// The key is longer than the limit.
    #[error("the key is longer than {bytes_max} bytes")]
    KeyTooLarge {
        /// The limit.
        bytes_max: usize,
    },
    /// The bucket's name is longer than the limit.
    #[error("a bucket name is limited to {bytes_max} bytes")]
    BucketTooLarge {
        /// The limit.
        bytes_max: usize,
    },
    /// The bucket has a precommit hook, which cannot be run.
    #[error("a precommit hook cannot be run")]
    Precommit(Hook),
    /// The request needs conditions that hold across all servers, but the store checks them per server.
    #[error(
        "field conditions, map replacements and strongly consistent buckets need cassandra_conditional = \"cluster\""
    )]
    ConsistentUnavailable,
    /// The bucket does not keep siblings, which data types need.
    #[error("the bucket must be allow_mult=true")]
    MustAllowMult,
    /// The bucket's type has no data type.
    #[error("the bucket type has no data type")]
    NoDataType,
    /// The operation is for another data type.
    #[error("the operation is for a {operation:?}, but the bucket type stores a {bucket:?}")]
    DataTypeMismatch {
        /// The data type of the operation.
        operation: DataType,
        /// The data type of the bucket.
        bucket: DataType,
    },
    /// The value does not fit into a reply.
    #[error("the value exceeds the response size limit")]
    ValueTooLarge,
    /// The new properties were refused.
    #[error(transparent)]
    Props(#[from] PropsError),
    /// The deadline passed before the operation began to write, or before a listing ended.
    #[error("timeout")]
    Timeout,
    /// A later release has written something that this one cannot read.
    #[error("the {what} in this data directory were written by a later release")]
    LaterRelease {
        /// The part of the data, such as the bucket types.
        what: &'static str,
    },
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The system returned no random numbers.
    #[error("cannot generate random numbers: {0}")]
    Random(getrandom::Error),
}

impl From<NoMemory> for EngineError {
    fn from(error: NoMemory) -> Self {
        Self::Store(error.into())
    }
}

impl From<InvalidDeadline> for EngineError {
    fn from(error: InvalidDeadline) -> Self {
        let mistake = match error {
            InvalidDeadline::Milliseconds => DeadlineMistake::Milliseconds,
            InvalidDeadline::Duration => DeadlineMistake::Duration,
            InvalidDeadline::Unset => DeadlineMistake::Unset,
            InvalidDeadline::Other => DeadlineMistake::Other,
        };
        Self::Store(StoreError::InvalidDeadline { mistake })
    }
}

impl EngineError {
    /// The text, with the key of the configuration if a limit is the reason.
    pub(crate) fn with_setting(&self) -> String {
        let key = match self {
            Self::Object(ObjectError::TooManySiblings(_)) => "siblings_max",
            Self::Object(ObjectError::TooLarge(_)) => "object_size_bytes_max",
            Self::KeyTooLarge { .. } | Self::BucketTooLarge { .. } => "key_size_bytes_max",
            Self::TooManyActors(_) => "context_actors_max",
            Self::UpdateLimit(LimitError::Elements { .. }) => "update_elements_max",
            Self::UpdateLimit(LimitError::Member { .. }) => "member_size_bytes_max",
            Self::UpdateLimit(LimitError::FieldName { .. }) => "field_name_size_bytes_max",
            Self::UpdateLimit(LimitError::Names { .. }) => "update_names_bytes_max",
            _ => return self.to_string(),
        };
        format!("{self}: see {key}")
    }

    /// How much it matters to the operator of the server that a request fails with this error.
    pub fn severity(&self) -> Severity {
        match self {
            Self::Store(error) => error.severity(),
            Self::Random(_) => Severity::Fault,
            _ => Severity::None,
        }
    }
}
