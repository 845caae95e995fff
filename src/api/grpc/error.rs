//! The gRPC status for every failure (`atomix.md#operations`, `atomix.md#failures`).

use tonic::codegen::http::{HeaderValue, Response};
use tonic::{Code, Status};

use super::header;
use crate::domain::atomix::NotServing;
use crate::engine::atomix::MapError;
use crate::support::receipt::{Receipt, StoreError};

/// Waits until the result of an operation may be sent: until everything that it depends on is durable. This holds for
/// errors too.
pub(super) async fn settled<T>(outcome: Result<T, MapError>, receipt: Receipt) -> Result<T, MapError> {
    receipt.await?;
    outcome
}

/// The status for a failed mutation.
pub(super) fn status(error: &MapError) -> Status {
    let text = error.to_string();
    match error {
        MapError::MapNotFound => Status::not_found(text),
        MapError::OptimisticLockFailure(_) => Status::permission_denied(text),
        MapError::KeyElsewhere { .. }
        | MapError::KeyTooLarge { .. }
        | MapError::ValueTooLarge { .. }
        | MapError::NameTooLarge { .. }
        | MapError::DigestOutOfRange => Status::invalid_argument(text),
        // The mutation has certainly not begun.
        MapError::Busy => Status::unavailable(text),
        MapError::NumbersExhausted | MapError::OtherPartitions { .. } => Status::failed_precondition(text),
        MapError::Interrupted => Status::unknown(text),
        MapError::Store(error) => store_status(error),
    }
}

/// The status for a request that a member of a group has not begun.
pub(super) fn refused(refusal: &NotServing, term: u64) -> Status {
    let mut status = Status::unavailable(refusal.to_string());
    header::put_term(status.metadata_mut(), term);
    if let NotServing::NotPrimary(Some(address)) = refusal {
        header::put_primary(status.metadata_mut(), address);
    }
    status
}

/// The status for a failed read. It never says that the outcome is unknown.
pub(super) fn read_status(error: &MapError) -> Status {
    match error {
        MapError::Store(StoreError::Failed { .. }) => Status::internal(error.to_string()),
        MapError::Store(StoreError::Unanswered { .. }) => Status::unavailable(error.to_string()),
        error => status(error),
    }
}

fn store_status(error: &StoreError) -> Status {
    let text = error.to_string();
    match error {
        error if error.is_disk_full() => Status::resource_exhausted(text),
        error if !error.is_certain() => Status::unknown("outcome unknown"),
        StoreError::TooLarge { .. } => Status::invalid_argument(text),
        StoreError::Damaged { .. } => Status::data_loss(text),
        _ => Status::unavailable(text),
    }
}

/// Corrects the status for a message that is too large. Tonic uses OUT_OF_RANGE, but gRPC has RESOURCE_EXHAUSTED for
/// this.
pub(super) fn with_usual_status<B>(mut response: Response<B>) -> Response<B> {
    if let Some(status) = response.headers_mut().get_mut("grpc-status")
        && *status == HeaderValue::from(Code::OutOfRange as i32)
    {
        *status = HeaderValue::from(Code::ResourceExhausted as i32);
    }
    response
}

/// Does the same as [`with_usual_status`] for a stream that has begun.
pub(super) fn usual(status: Status) -> Status {
    if status.code() == Code::OutOfRange { Status::resource_exhausted(status.message()) } else { status }
}

/// An error with its causes in one line. The outermost text is often no more than "transport error".
pub(super) fn in_one_line(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::atomix::OptimisticLockFailure;
    use crate::support::receipt::FailureKind;

    #[test]
    fn every_failure_has_the_status_of_the_specification() {
        let failed = |kind| MapError::Store(StoreError::Failed { kind, reason: "broken".into() });
        let read_only = |kind| MapError::Store(StoreError::ReadOnly { kind, reason: "broken".into() });
        for (error, code, text) in [
            (MapError::MapNotFound, Code::NotFound, "map not found"),
            (OptimisticLockFailure.into(), Code::PermissionDenied, "optimistic lock failure"),
            (MapError::KeyElsewhere { home: 3 }, Code::InvalidArgument, "the key belongs to partition 3"),
            (failed(FailureKind::Other), Code::Unknown, "outcome unknown"),
            (MapError::Interrupted, Code::Unknown, "outcome unknown"),
            (MapError::Store(StoreError::Unanswered { wanted: 2, had: 1 }), Code::Unknown, "outcome unknown"),
            (MapError::Store(StoreError::Closed), Code::Unavailable, "the store is closing"),
            (read_only(FailureKind::Other), Code::Unavailable, "the store is read-only since a write failed: broken"),
            (MapError::Busy, Code::Unavailable, "the partition is busy"),
        ] {
            let status = status(&error);
            assert_eq!((status.code(), status.message()), (code, text), "{error:?}");
        }
        for full in [failed(FailureKind::DiskFull), read_only(FailureKind::DiskFull)] {
            assert_eq!(status(&full).code(), Code::ResourceExhausted);
        }
        assert_eq!(read_status(&failed(FailureKind::Other)).code(), Code::Internal);
        assert_eq!(read_status(&MapError::Store(StoreError::Closed)).code(), Code::Unavailable);
        assert_eq!(read_status(&MapError::MapNotFound).code(), Code::NotFound);
    }
}
