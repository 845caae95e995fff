//! Requests about data types.

mod ambiguous;
pub(super) mod counter;
pub(super) mod fetch;
mod operation;
pub(super) mod update;

use bytes::Bytes;

use crate::api::pbc::service::refusal::{AskedBy, PbcRefusal};
use crate::engine::EngineError;

/// The error for a data type request without a bucket type. The connection stays open.
fn untyped() -> PbcRefusal {
    PbcRefusal::NoBucketType { bucket_type: None, asked_by: AskedBy::DataType }
}

/// The error for a failed data type request. These requests have their own text for a missing bucket type.
fn refusal(error: EngineError, bucket_type: &Bytes) -> PbcRefusal {
    match error {
        EngineError::NoSuchType => {
            PbcRefusal::NoBucketType { bucket_type: Some(bucket_type.clone()), asked_by: AskedBy::DataType }
        }
        other => other.into(),
    }
}
