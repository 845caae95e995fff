//! Reads the headers with which a request asks for guarantees: its conditions, and its idempotency key.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use super::request::Head;
use crate::domain::idempotency::{IdempotencyKey, KeyError};
use crate::domain::precondition::{Preconditions, Tags};

pub(super) const IDEMPOTENCY_KEY: &str = "idempotency-key";
pub(super) const IDEMPOTENT_REPLAYED: &str = "idempotent-replayed";

pub(super) fn conditions(head: &Head) -> Preconditions {
    Preconditions {
        if_match: head.header("if-match").as_deref().map(tags),
        if_unmodified_since: date(head, "if-unmodified-since"),
        if_none_match: head.header("if-none-match").as_deref().map(tags),
        if_modified_since: date(head, "if-modified-since").filter(|since| UNIX_EPOCH + *since <= SystemTime::now()),
    }
}

pub(super) fn idempotency_key(head: &Head, names_object: bool) -> Result<Option<IdempotencyKey>, KeyError> {
    IdempotencyKey::of_request(head.header(IDEMPOTENCY_KEY).as_deref().map(unquoted), names_object)
}

/// The draft of the IETF puts an idempotency key in quotes, and most clients do not.
pub(super) fn unquoted(key: &[u8]) -> Bytes {
    let ([b'"', text @ .., b'"'] | text) = key;
    Bytes::copy_from_slice(text)
}

/// The quoted tags in a header. Everything between them is ignored.
fn tags(value: &[u8]) -> Tags {
    let quoted = value.split(|byte| *byte == b'"').skip(1).step_by(2).map(Bytes::copy_from_slice);
    if value == b"*" { Tags::Any } else { Tags::OneOf(quoted.collect()) }
}

/// The date in a header. Invalid dates are ignored. The time zone may be missing.
fn date(head: &Head, name: &str) -> Option<Duration> {
    let text = head.text(name)?;
    let date = httpdate::parse_http_date(&text).or_else(|_| httpdate::parse_http_date(&format!("{text} GMT")));
    date.ok()?.duration_since(UNIX_EPOCH).ok()
}
