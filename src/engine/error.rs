//! Why an operation failed.

use thiserror::Error;

use crate::domain::context::ContextError;
use crate::domain::datatype::document::DocumentError;
use crate::domain::datatype::limits::LimitError;
use crate::domain::datatype::{DataType, UpdateError};
use crate::domain::deadline::InvalidDeadline;
use crate::domain::index::IndexError;
use crate::domain::object::ObjectError;
use crate::domain::props::{Hook, PropsError};
use crate::domain::query::QueryError;
use crate::domain::quorum::QuorumError;
use crate::support::budget::NoMemory;
use crate::support::receipt::{ErrorClass, StoreError};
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
    /// The stored document does not allow a patch.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// A patch must run again while it excludes other servers, and possibly with the whole map.
    #[error("the update must exclude concurrent writes")]
    NeedsExclusion { reads_whole: bool },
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
        "field conditions, map replacements, updates that depend on a stored value and strongly consistent buckets \
         need cassandra_conditional = \"cluster\""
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
    /// The idempotency key of a write was used for another one.
    #[error("this idempotency key was used for another request to this object")]
    KeyReused,
    /// An earlier attempt with the same idempotency key got a final refusal, whose details were not stored.
    #[error(
        "nothing was written, because an earlier attempt with this idempotency key was refused as final: it {fault}"
    )]
    RefusedBefore { fault: RefusedFor },
    /// The store cannot change or read several objects atomically.
    #[error(
        "transactions and atomic reads need the embedded store, so nothing was done. With Cassandra, keep related \
         values in one map, or send the writes with stop_on_failure, an idempotency key and final=true"
    )]
    NoTransactions,
    /// The writes of a transaction together exceed the limits of one update.
    #[error(
        "nothing was written, because the transaction is too large: all its writes together are limited to \
         {elements_max} members, fields and metadata entries (update_elements_max), and their names are limited by \
         update_names_bytes_max"
    )]
    LargeTransaction { elements_max: usize },
    #[error(
        "the earlier write with this idempotency key may be missing, because it overlapped with the object's expiry or \
         with a backup that was restored: read the object"
    )]
    KeyInDoubt,
    #[error(
        "the deadline in this idempotency key has passed, so the server cannot tell whether an earlier attempt was \
         applied: read the object"
    )]
    KeyExpired,
    /// A stored map is too large to be compared with its replacement.
    #[error(
        "nothing was written, because the stored map is too large to be replaced: change it with updates, or delete \
         it first"
    )]
    MapTooLarge,
    /// The request depends on whether an object has expired.
    #[error(
        "objects that can expire are unavailable, because the server's clock has jumped or is out of sync: try again \
         later, or use another server"
    )]
    WrongClock,
    /// A write has an invalid value in the field that `expire_at_field` names.
    #[error(
        "nothing was written, because the deadline in the bucket's expire_at_field {0}: send Unix seconds, or \
         an RFC 3339 time with an offset, such as 2030-01-31T12:00:00Z"
    )]
    InvalidDeadline(#[from] InvalidDeadline),
    /// An earlier attempt of a batch rejected this write, and then made later writes to the same object.
    #[error(
        "this write was rejected when the batch was first sent, and was not applied: to try it again, use a new \
         idempotency key"
    )]
    RejectedInBatch,
    #[error(transparent)]
    Query(#[from] QueryError),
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

/// What was wrong with a refused write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum RefusedFor {
    #[error("was invalid for the stored object")]
    Invalid,
    #[error("removed a member or field that did not exist")]
    NotPresent,
    #[error("made the object exceed a limit")]
    OverLimit,
    #[error("conflicted with the stored object")]
    Conflict,
    #[error("did not match the type of a stored value")]
    WrongType,
    #[error("violated a unique index")]
    Duplicate,
}

impl EngineError {
    pub(crate) fn class(&self) -> ErrorClass {
        match self {
            Self::Store(error) => error.class(),
            Self::Context(_)
            | Self::TooManyActors(_)
            | Self::Index(_)
            | Self::Props(_)
            | Self::InvalidDeadline(_)
            | Self::Document(DocumentError::DottedName(_) | DocumentError::AssignsWithContext(_))
            | Self::RefusedBefore { fault: RefusedFor::Invalid } => ErrorClass::Invalid,
            Self::NoSuchType => ErrorClass::NoSuchType,
            Self::NoDataType
            | Self::DataTypeMismatch { .. }
            | Self::Document(DocumentError::WrongType { .. })
            | Self::RefusedBefore { fault: RefusedFor::WrongType } => ErrorClass::WrongType,
            Self::Update(UpdateError::MemberNotPresent(_) | UpdateError::FieldNotPresent(_))
            | Self::RefusedBefore { fault: RefusedFor::NotPresent } => ErrorClass::NotPresent,
            Self::UpdateLimit(_)
            | Self::KeyTooLarge { .. }
            | Self::BucketTooLarge { .. }
            | Self::Object(ObjectError::TooLarge(_))
            | Self::LargeTransaction { .. }
            | Self::MapTooLarge
            | Self::Document(DocumentError::LargeList(_) | DocumentError::LargeNumber(_))
            | Self::RefusedBefore { fault: RefusedFor::OverLimit } => ErrorClass::OverLimit,
            Self::Update(UpdateError::CounterOverflow | UpdateError::FieldExists)
            | Self::Object(_)
            | Self::Quorum(_)
            | Self::Precommit(_)
            | Self::ConsistentUnavailable
            | Self::MustAllowMult
            | Self::NoTransactions
            | Self::KeyInDoubt
            | Self::KeyExpired
            | Self::RejectedInBatch
            | Self::RefusedBefore { fault: RefusedFor::Conflict } => ErrorClass::Conflict,
            Self::RefusedBefore { fault: RefusedFor::Duplicate } => ErrorClass::Duplicate,
            Self::Query(error) => match error {
                QueryError::NotMaps => ErrorClass::WrongType,
                QueryError::WrongCursor | QueryError::NotForRiak { .. } | QueryError::ManyMembers { .. } => {
                    ErrorClass::Invalid
                }
                QueryError::NeedsIndex { .. } | QueryError::TooBroad => ErrorClass::NeedsIndex,
                QueryError::Building { .. } | QueryError::IndexChanged => ErrorClass::Unavailable,
                QueryError::Unsupported(_) => ErrorClass::Conflict,
            },
            Self::KeyReused => ErrorClass::KeyReused,
            Self::ValueTooLarge => ErrorClass::ResponseTooLarge,
            Self::Timeout | Self::WrongClock => ErrorClass::Unavailable,
            Self::LaterRelease { .. } | Self::Random(_) | Self::NeedsExclusion { .. } => ErrorClass::Fault,
        }
    }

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
            Self::WrongClock => Severity::Known,
            Self::MapTooLarge => Severity::Limit,
            _ => Severity::None,
        }
    }
}
