//! The errors that requests of Riak's protocol can get. `error.rs` has their texts.

use bytes::Bytes;
use thiserror::Error;

use crate::api::pbc::message::MessageError;
use crate::api::pbc::message::map_op::MapOpError;
use crate::api::riak::props_message;
use crate::api::riak::{NotStarted, Off, metadata_limit};
use crate::domain::datatype::condition::ConditionError;
use crate::domain::datatype::limits::LimitError;
use crate::domain::idempotency::KeyError;
use crate::domain::index::IndexFailure;
use crate::domain::pattern::PatternError;
use crate::domain::precondition::Unmet;
use crate::engine::{EngineError, TypeError};
use crate::mapreduce::{Busy, JobError};
use crate::search::SearchError;
use crate::security::NoAccess;
use crate::support::telemetry::request::Severity;
use crate::support::telemetry::task::Panicked;

/// An error that answers a request.
#[derive(Debug, Error)]
pub(super) enum PbcRefusal {
    /// The frame is not a valid request.
    #[error(transparent)]
    Message(#[from] MessageError),
    /// The frame is too large, so it was not read.
    #[error("the frame is too large")]
    FrameTooLarge,
    #[error("the frame has {length_bytes} bytes, but frame_size_bytes_max limits frames to {max_bytes} bytes")]
    FrameOverLimit { length_bytes: usize, max_bytes: usize },
    /// The repeated fields of the message have too many elements, so it was not decoded.
    #[error("the repeated fields of a request are limited to {max} elements")]
    TooManyElements { max: usize },
    /// The metadata of a put exceeds a limit.
    #[error("{}", metadata_limit(*.0))]
    Metadata(LimitError),
    /// The client id is too long.
    #[error("a client id is limited to {bytes_max} bytes")]
    ClientIdTooLarge { bytes_max: usize },
    /// The message lacks a part that the request needs.
    #[error(transparent)]
    Defect(#[from] Defect),
    /// The map operation is malformed or has a layout that is not accepted.
    #[error(transparent)]
    MapOperation(#[from] MapOpError),
    /// The client asks for TLS, but it does not have to log in, or has done so already.
    #[error("STARTTLS is not allowed on this connection")]
    SecurityOff,
    /// The client must begin a TLS handshake before anything else.
    #[error("the client must send STARTTLS first")]
    TlsFirst,
    /// The client must begin a TLS handshake, but the server has no certificate.
    #[error("authentication requires TLS, but tls_certificate_file is not set")]
    NoCertificate,
    /// The client must log in before anything else.
    #[error("the client must log in first")]
    LoginFirst,
    /// A login was wrong.
    #[error("authentication failed")]
    LoginFailed {
        /// Whether this was the last attempt on the connection.
        is_last: bool,
    },
    /// The user lacks a permission.
    #[error(transparent)]
    NoAccess(#[from] NoAccess),
    /// A MapReduce job follows links while security is on.
    #[error("link walking is not allowed while security is enabled")]
    Links,
    /// A name is empty that must not be.
    #[error("the name of the {0:?} is empty")]
    EmptyName(Name),
    /// The configuration does not allow the operation.
    #[error(transparent)]
    Off(#[from] Off),
    /// The bucket type does not exist, is not active, or is missing in the request.
    #[error("there is no bucket type {bucket_type:?}")]
    NoBucketType {
        /// The name of the type.
        bucket_type: Option<Bytes>,
        /// The kind of request, which decides the text.
        asked_by: AskedBy,
    },
    /// A bucket type cannot be changed.
    #[error(transparent)]
    Type(#[from] TypeError),
    /// The counters of the default type need a bucket that keeps siblings.
    #[error("counters require a bucket with allow_mult=true")]
    CounterWithoutSiblings,
    /// The request needs a data type, but the default type has only counters.
    #[error("the default bucket type supports no data types other than counters")]
    CountersOnly,
    /// An update cannot have its idempotency key.
    #[error(transparent)]
    IdempotencyKey(#[from] KeyError),
    /// A condition of an update is invalid, cannot be enforced, or does not hold.
    #[error("{0}")]
    Condition(String),
    /// A write to a strongly consistent bucket lacks the current vclock.
    #[error("the vclock in the request does not match the object's current vclock")]
    Stale,
    /// An update names a bucket type without a data type.
    #[error("cannot apply the update, because the bucket type has no data type")]
    UpdateWithoutDataType,
    /// An index query is invalid.
    #[error(transparent)]
    Query(#[from] QueryFault),
    /// The index has no such values.
    #[error(transparent)]
    Index(#[from] IndexFailure),
    /// The timeout of a stream has passed.
    #[error("timeout")]
    StreamTimeout,
    /// The operation failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The MapReduce job is invalid or has failed.
    #[error(transparent)]
    Job(#[from] JobError),
    /// The MapReduce job cannot run now.
    #[error(transparent)]
    Busy(#[from] Busy),
    /// The search that is the input of a job has failed.
    #[error("{0}")]
    JobSearch(String),
    #[error("the query is empty")]
    MissingQuery,
    /// A request about the index or schema of this name has failed.
    #[error("{error}")]
    Search { task: SearchTask, name: Bytes, error: Box<SearchError> },
    /// The request has failed after its write.
    #[error(transparent)]
    Applied(Box<PbcRefusal>),
    /// The request has panicked.
    #[error(transparent)]
    Panicked(#[from] Panicked),
}

impl From<ConditionError> for PbcRefusal {
    fn from(error: ConditionError) -> Self {
        Self::Condition(error.to_string())
    }
}

impl From<Unmet> for PbcRefusal {
    fn from(unmet: Unmet) -> Self {
        match unmet {
            Unmet::Condition(failed) => Self::Condition(failed.to_string()),
            _ => Self::Stale,
        }
    }
}

impl From<NotStarted> for PbcRefusal {
    fn from(error: NotStarted) -> Self {
        match error {
            NotStarted::Job(error) => error.into(),
            NotStarted::Busy(busy) => busy.into(),
            NotStarted::Search(reason) => Self::JobSearch(reason),
        }
    }
}

/// The kinds of requests that have different texts for the errors of search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SearchTask {
    Query,
    /// A get or a delete.
    Find,
    CreateIndex,
    StoreSchema,
}

impl SearchTask {
    pub(super) fn failed(self, name: &Bytes, error: SearchError) -> PbcRefusal {
        match error {
            SearchError::Engine(error) => error.into(),
            error => PbcRefusal::Search { task: self, name: name.clone(), error: Box::new(error) },
        }
    }
}

/// A missing or unknown part of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(super) enum Defect {
    #[error("a put request must include content")]
    PutWithoutContent,
    #[error("a counter update was sent without bucket or key: both are required")]
    CounterWithoutName,
    #[error("an update must specify a bucket")]
    UpdateWithoutBucket,
    #[error("an update in the default bucket type must specify a key")]
    UpdateWithoutKey,
    #[error("an update without operation")]
    UpdateWithoutOperation,
    #[error("the index query type is unknown")]
    UnknownQuery,
    #[error(transparent)]
    Props(props_message::Defect),
}

/// A part of an object's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Name {
    Type,
    Bucket,
    Key,
}

/// The kinds of requests that have different texts for a missing bucket type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AskedBy {
    /// Requests for data types.
    DataType,
    /// Requests for the type itself.
    Type,
    /// Other requests for a whole bucket.
    Bucket,
}

/// The reason why an index query is invalid.
#[derive(Debug, Error)]
pub(super) enum QueryFault {
    #[error("an exact-match query must specify a value")]
    NoValue,
    #[error("a range query must specify both bounds")]
    NoBound { from: Option<Bytes>, to: Option<Bytes> },
    #[error("{error}")]
    Pattern { pattern: Bytes, error: PatternError },
    #[error("a regular expression cannot be used in an integer index query")]
    PatternOfIntegers,
    #[error("the continuation belongs to a different query")]
    Continuation(Bytes),
    #[error("the result exceeds the response size limit: use streaming or pagination")]
    TooLarge,
}

impl PbcRefusal {
    /// How much the error matters to the operator of the server.
    pub(super) fn severity(&self) -> Severity {
        match self {
            // Without a certificate nobody can log in.
            Self::NoCertificate => Severity::Limit,
            Self::Panicked(_) | Self::Job(JobError::Interrupted) => Severity::Fault,
            Self::Busy(_) => Severity::Limit,
            Self::Search { error, .. } => error.severity(),
            Self::Applied(refusal) => refusal.severity(),
            Self::Engine(error) => error.severity(),
            Self::Type(TypeError::Store(error)) => error.severity(),
            _ => Severity::None,
        }
    }
}
