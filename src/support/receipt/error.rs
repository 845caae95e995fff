//! Failures of a store.

use std::io;

use thiserror::Error;

use super::cause::{Cause, ErrorClass};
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
    #[error("{}", failure_text(reason))]
    Failed {
        /// The kind of the failure.
        kind: FailureKind,
        /// The text of the error.
        reason: String,
    },
    /// The request needs more replicas than there are. Nothing was done.
    #[error("{had} of {wanted} replicas are available")]
    Unavailable {
        /// How many it needs.
        wanted: u32,
        /// How many there are.
        had: u32,
    },
    /// Too few replicas answered in time. If the request was a write, some replicas may have it, or get it later.
    #[error("{had} of {wanted} replicas responded in time")]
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
            Self::Failed { .. } => Cause::of(self).map_or(ErrorClass::Uncertain, Cause::class),
            Self::Unanswered { .. } | Self::Overloaded => ErrorClass::Uncertain,
            Self::TooLarge { .. } => ErrorClass::OverLimit,
            Self::ReadOnly { .. }
            | Self::Closed
            | Self::Unavailable { .. }
            | Self::Overtaken
            | Self::NotGranted
            | Self::Crowded { .. }
            | Self::Damaged { .. } => ErrorClass::Unavailable,
        }
    }

    /// The severity of this error for the operator of the server, if a request fails with it.
    pub fn severity(&self) -> Severity {
        match self {
            // The store has logged the cause itself, and each later request fails with the same error.
            Self::Unavailable { .. } | Self::Unanswered { .. } | Self::ReadOnly { .. } | Self::Closed => {
                Severity::Known
            }
            Self::TooLarge { .. } | Self::Overloaded | Self::Crowded { .. } | Self::NotGranted | Self::Overtaken => {
                Severity::Limit
            }
            Self::Failed { .. } | Self::Damaged { .. } => Cause::of(self).map_or(Severity::Fault, Cause::severity),
        }
    }

    /// Whether the disk was full.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::ReadOnly { kind, .. } | Self::Failed { kind, .. } if *kind == FailureKind::DiskFull)
    }
}

/// The text of a failure. One with a [`Cause`] is no fault of the store.
fn failure_text(reason: &str) -> String {
    if Cause::decode(reason).is_some() { reason.to_owned() } else { format!("the storage engine failed: {reason}") }
}

impl Cause {
    /// The cause that an error stands for, if any.
    pub(crate) fn of(error: &StoreError) -> Option<Self> {
        let StoreError::Failed { reason, .. } = error else { return None };
        Self::decode(reason)
    }

    /// The error that stands for it.
    pub(crate) fn error(self) -> StoreError {
        StoreError::failed(self.encode())
    }
}

impl From<NoMemory> for StoreError {
    fn from(NoMemory: NoMemory) -> Self {
        Cause::NoMemory.error()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::receipt::DeadlineMistake::{Duration, Milliseconds, Other, Unset};
    use crate::support::receipt::QuorumName::{Dw, Pr, Pw, R, W};

    #[test]
    fn every_cause_comes_back_and_no_failure_passes_for_one() {
        let deadlines = [Milliseconds, Duration, Unset, Other].map(|mistake| Cause::InvalidDeadline { mistake });
        let shortfalls = [R, Pr, W, Dw, Pw].map(|quorum| Cause::Shortfall { quorum, wanted: 3, had: 2 });
        let others = [
            Cause::LongNames { bytes_max: 1024 },
            Cause::NoMemory,
            Cause::Standby,
            Cause::Replaced,
            Cause::StaleStandby,
            Cause::StaleFormerPrimary,
            Cause::KeyReused,
            Cause::KeyInDoubt,
            Cause::TooManyKeys,
            Cause::DatacenterUnreachable,
            Cause::NotClaimed,
            Cause::MapTooLarge,
            Cause::IncompleteContext,
            Cause::ChangeInDoubt,
        ];
        for cause in shortfalls.into_iter().chain(others).chain(deadlines) {
            let error = cause.error();
            assert_eq!(Cause::of(&error), Some(cause));
            assert!(!error.to_string().contains("failed"), "{error}");
            assert_eq!(Cause::of(&StoreError::failed(format!("cannot write table files: {error}"))), None);
        }
    }
}
