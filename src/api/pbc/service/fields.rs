//! Converts fields that many requests have.

use std::time::Duration;

use bytes::Bytes;

use crate::domain::quorum::Quorum;

pub(super) fn quorum(value: Option<u32>) -> Option<Quorum> {
    value.map(Quorum)
}

pub(super) fn timeout(value: Option<u32>) -> Option<Duration> {
    value.map(|ms| Duration::from_millis(ms.into()))
}

/// The value of a required field. A missing one counts as empty (`riak-behaviour.md#decoding`).
pub(super) fn required(value: Option<Bytes>) -> Bytes {
    value.unwrap_or_default()
}
