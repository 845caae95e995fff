//! Checks the names in requests as get, put and preflist do (`riak-behaviour.md#names`).

use bytes::Bytes;

use crate::api::pbc::service::refusal::{AskedBy, Name, PbcRefusal};
use crate::domain::key::BucketName;
use crate::engine::EngineError;

/// Checks that bucket, key and type are not empty. The order of the checks matters: clients get the first error.
pub(in crate::api::pbc::service) fn checked(
    bucket_type: Option<Bytes>,
    bucket: Option<Bytes>,
    key: Option<&Bytes>,
) -> Result<BucketName, PbcRefusal> {
    let bucket = bucket.unwrap_or_default();
    if bucket.is_empty() {
        return Err(PbcRefusal::EmptyName(Name::Bucket));
    }
    if key.is_some_and(Bytes::is_empty) {
        return Err(PbcRefusal::EmptyName(Name::Key));
    }
    if bucket_type.as_ref().is_some_and(Bytes::is_empty) {
        return Err(PbcRefusal::EmptyName(Name::Type));
    }
    Ok(BucketName::new(bucket_type, bucket))
}

/// The error for a listing, query or fold that cannot begin.
pub(in crate::api::pbc::service) fn listing_refusal(error: EngineError, bucket_type: &Bytes) -> PbcRefusal {
    match error {
        EngineError::NoSuchType => no_bucket_type(bucket_type),
        other => other.into(),
    }
}

/// The error with which listings and bucket properties report a missing type.
pub(in crate::api::pbc::service) fn no_bucket_type(bucket_type: &Bytes) -> PbcRefusal {
    PbcRefusal::NoBucketType { bucket_type: Some(bucket_type.clone()), asked_by: AskedBy::Bucket }
}
