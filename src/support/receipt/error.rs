//! Failures of a store.

use std::io;

use thiserror::Error;

use crate::support::budget::NoMemory;
use crate::support::telemetry::request::Severity;

/// The failure of a store. After a failed write, [`is_certain`](StoreError::is_certain) tells whether the write can
/// still exist.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StoreError {
    /// An earlier write failed, so no more are taken: until a full disk has room, or else until a restart.
    #[error("the store is read-only since a write failed: {reason}")]
    ReadOnly {
        /// The kind of the failure.
        kind: FailureKind,
        /// The text of the error.
        reason: String,
    },
    /// The store was closed, and takes no more writes.
    #[error("the store is closing")]
    Closed,
    /// A part of the store reported an error. If the request was a write, it may be durable or not.
    #[error("the storage engine failed: {reason}")]
    Failed {
        /// The kind of the failure.
        kind: FailureKind,
        /// The text of the error.
        reason: String,
    },
    /// The request needs more replicas than there are. Nothing was done.
    #[error("too few replicas are available")]
    Unavailable {
        /// How many it needs.
        wanted: u32,
        /// How many there are.
        had: u32,
    },
    /// Too few replicas answered in time. If the request was a write, some replicas may have it, or get it later.
    #[error("too few replicas responded in time")]
    Unanswered {
        /// How many it needs.
        wanted: u32,
        /// How many answered.
        had: u32,
    },
    /// The database of the store is overloaded. A write may still have been made. The caller can retry.
    #[error("the database is overloaded")]
    Overloaded,
    /// The write is too large for the store. Nothing was done.
    #[error("a write is larger than {size_bytes_max} bytes when encoded, which is the store's limit")]
    TooLarge {
        /// The largest write, as it is encoded in the log, in bytes.
        size_bytes_max: usize,
    },
    /// Another server has changed the records in the meantime. Nothing was done. The caller can read them again and
    /// retry.
    #[error("bucket types or properties were changed concurrently")]
    Overtaken,
    /// The right to issue times has ended. Nothing was done. The caller can retry.
    #[error("this server cannot accept writes at the moment")]
    NotGranted,
    /// Too many writes wait for the disk. Nothing was done. The caller can retry.
    #[error("more than {size_bytes_max} bytes are waiting to be written to disk")]
    Crowded {
        /// The greatest number of bytes that may wait.
        size_bytes_max: usize,
    },
    /// A stored row does not decode.
    #[error("a stored row is damaged: {what}")]
    Damaged {
        /// The row or part.
        what: &'static str,
    },
    /// Too few primaries were there, or too few replicas have succeeded because others have failed.
    #[error("{quorum} is not met, replicas: {had} of {wanted}")]
    Shortfall { quorum: QuorumName, wanted: u32, had: u32 },
    /// A write adds a name of more than so many bytes, and such names have used up their memory.
    #[error(
        "nothing was written, because keys, field names, members and index terms of more than {bytes_max} bytes have \
         used up their memory: delete some, or raise store_memory_bytes_max"
    )]
    LongNames { bytes_max: usize },
    /// Other answers have held the memory that a read needs for too long.
    #[error("other large answers hold all memory for answers: read it again later, or raise buffered_bytes_max")]
    NoMemory,
    /// The server follows an archive.
    #[error("this server is a standby, and takes no writes until `ombak promote`")]
    Standby,
    /// A standby of the server's archive was promoted.
    #[error("this server takes no writes, because its standby was promoted")]
    Replaced,
    /// A client has not asked for a standby's old data.
    #[error(
        "this server is a standby, and takes no writes until `ombak promote`. Its data may be out of date, so it \
         serves reads only with standby_stale_reads = true, or over HTTP with `Cache-Control: max-stale`"
    )]
    StaleStandby,
    /// A former primary refuses to serve outdated data.
    #[error(
        "this server takes no writes, because its standby was promoted. Its data is out of date, so it serves reads \
         only with standby_stale_reads = true, or over HTTP with `Cache-Control: max-stale`"
    )]
    StaleFormerPrimary,
    /// A transaction would change too much stored data.
    #[error(
        "nothing was written, because the transaction would add, change or remove more than {bytes_max} bytes of \
         stored rows: split it, or write its large objects separately"
    )]
    ManyRows { bytes_max: usize },
    /// A standby is replacing its objects one by one.
    #[error(
        "this standby is recovering from a gap in the archive, so its objects are from different times: try again \
         when `ombak status` reports no problem"
    )]
    Resyncing,
    /// The store has as many idempotency keys as it may.
    #[error(
        "nothing was written, because there are too many idempotency keys: try again later, or raise \
         idempotency_keys_max"
    )]
    TooManyKeys,
    #[error("too many reads are waiting for the disk: try again later")]
    DiskBusy,
    /// The request needs a quorum of every datacenter.
    #[error("nothing was written, because this request needs every datacenter and one is unreachable")]
    DatacenterUnreachable,
    /// A write could not claim its object in time, or an earlier write of the object is still unfinished.
    #[error("nothing was written, because the object could not be locked in time: try again")]
    NotClaimed,
    /// A read of several pages would have shown a part of an update.
    #[error(
        "the object changed while it was read: try again. If it is very large and busy, read it in parts or split it"
    )]
    Changing,
    /// A context does not identify all cells that its client was shown, so a remove would miss some.
    #[error(
        "nothing was written, because the context is from a datacenter that had not caught up with this object, and \
         does not identify all the data to remove: read again later, or send no context"
    )]
    IncompleteContext,
    #[error("nothing was written, because another map has the same {}, which has a unique index", .0.fields)]
    Duplicate(Box<Duplicate>),
    #[error(
        "nothing was written, because the index on {fields} is limited to {members_max} members of a map's sets and \
         lists, counting their combinations too"
    )]
    ManyMembers { fields: Box<str>, members_max: usize },
    #[error(
        "nothing was written, because the unique index on {fields} cannot compare objects, nested lists or values of \
         several types"
    )]
    Incomparable { fields: Box<str> },
}

/// A violation of a unique index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Duplicate {
    pub(crate) fields: String,
    /// The position of the refused write among those of its commit.
    pub(crate) write: usize,
    /// The key of the stored map that has the value. Without one, an earlier write of the same commit has taken it.
    pub(crate) owner: Option<bytes::Bytes>,
}

/// The kind of a failure. The operator can react differently to each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The disk has no room left.
    DiskFull,
    /// Anything else.
    Other,
}

impl FailureKind {
    /// The kind of a failure that the system has reported.
    pub(crate) fn of(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge => Self::DiskFull,
            _ => Self::Other,
        }
    }
}

impl StoreError {
    /// A failure of a part of the store, of no particular kind.
    pub(crate) fn failed(reason: impl Into<String>) -> Self {
        Self::Failed { kind: FailureKind::Other, reason: reason.into() }
    }

    /// Whether it is certain that the request has written nothing.
    pub fn is_certain(&self) -> bool {
        self.class() != ErrorClass::Uncertain
    }

    pub(crate) fn class(&self) -> ErrorClass {
        match self {
            Self::Failed { .. }
            | Self::Unanswered { .. }
            | Self::Overloaded
            | Self::Shortfall { quorum: QuorumName::W | QuorumName::Dw, .. } => ErrorClass::Uncertain,
            Self::IncompleteContext => ErrorClass::Conflict,
            Self::Duplicate(_) => ErrorClass::Duplicate,
            Self::Incomparable { .. } => ErrorClass::WrongType,
            Self::TooLarge { .. } | Self::LongNames { .. } | Self::ManyRows { .. } | Self::ManyMembers { .. } => {
                ErrorClass::OverLimit
            }
            Self::ReadOnly { .. }
            | Self::Closed
            | Self::Unavailable { .. }
            | Self::Overtaken
            | Self::NotGranted
            | Self::Crowded { .. }
            | Self::Damaged { .. }
            | Self::Shortfall { quorum: QuorumName::R | QuorumName::Pr | QuorumName::Pw, .. }
            | Self::NoMemory
            | Self::Standby
            | Self::Replaced
            | Self::StaleStandby
            | Self::StaleFormerPrimary
            | Self::Resyncing
            | Self::TooManyKeys
            | Self::DiskBusy
            | Self::DatacenterUnreachable
            | Self::Changing
            | Self::NotClaimed => ErrorClass::Unavailable,
        }
    }

    /// The severity of this error for the operator of the server, if a request fails with it.
    pub fn severity(&self) -> Severity {
        match self {
            // The store has logged the cause itself, and each later request fails with the same error.
            Self::Unavailable { .. }
            | Self::Unanswered { .. }
            | Self::ReadOnly { .. }
            | Self::Closed
            | Self::Shortfall { .. }
            | Self::Standby
            | Self::Replaced
            | Self::StaleStandby
            | Self::StaleFormerPrimary
            | Self::Resyncing
            | Self::DatacenterUnreachable
            | Self::NotClaimed
            | Self::IncompleteContext => Severity::Known,
            Self::TooLarge { .. }
            | Self::Overloaded
            | Self::Crowded { .. }
            | Self::NotGranted
            | Self::Overtaken
            | Self::LongNames { .. }
            | Self::NoMemory
            | Self::Changing
            | Self::DiskBusy
            | Self::TooManyKeys => Severity::Limit,
            Self::ManyRows { .. } | Self::ManyMembers { .. } | Self::Duplicate(_) | Self::Incomparable { .. } => {
                Severity::None
            }
            Self::Failed { .. } | Self::Damaged { .. } => Severity::Fault,
        }
    }

    /// Whether the disk was full.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::ReadOnly { kind, .. } | Self::Failed { kind, .. } if *kind == FailureKind::DiskFull)
    }
}

impl From<NoMemory> for StoreError {
    fn from(NoMemory: NoMemory) -> Self {
        Self::NoMemory
    }
}

/// What an error of the store or the engine means for the client. Each HTTP API has one status for each class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    Invalid,
    NoSuchType,
    WrongType,
    /// A removed member or field does not exist.
    NotPresent,
    ResponseTooLarge,
    /// The server is at fault.
    Fault,
    KeyReused,
    /// A unique index already has the value.
    Duplicate,
    /// A query would read too many maps.
    NeedsIndex,
    Conflict,
    OverLimit,
    /// The same request may succeed later.
    Unavailable,
    /// The write may have been applied. With every other class, nothing was written.
    Uncertain,
}

/// The quorums of Riak's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum QuorumName {
    #[error("r")]
    R,
    #[error("pr")]
    Pr,
    #[error("w")]
    W,
    #[error("dw")]
    Dw,
    #[error("pw")]
    Pw,
}
