//! The headers that change the effect of a request. Each is honoured or refused.

use bytes::Bytes;
use hyper::StatusCode;

use crate::api::http::guarantees::{conditions, idempotency_key};
use crate::api::http::problem::{Code, Problem};
use crate::api::http::request::Head;
use crate::api::http::response::{self, Response};
use crate::domain::precondition::{Preconditions, Tags, Unmet, Version};
use crate::engine::Guarantees;

/// The headers, or their beginnings, that would ask for something that a write does not do, each with the advice.
const REFUSED: [(&str, &str); 9] = [
    ("x-riak-vclock", "send `context` in the body"),
    ("x-riak-if-not-modified", "send If-Match"),
    ("x-riak-index-", "send `indexes` in the body of a PUT"),
    ("x-riak-meta-", "send `meta` in the body of a PUT"),
    ("link", "send `links` in the body of a PUT"),
    ("content-range", "send the whole value"),
    ("x-http-method", "use the intended HTTP method directly"),
    ("x-http-method-override", "use the intended HTTP method directly"),
    ("x-idempotency-key", "send Idempotency-Key"),
];

/// What the headers of a read ask for. A malformed tag matches nothing.
pub(super) fn of_read(head: &Head) -> Guarantees {
    let preconditions = conditions(head);
    let if_match = head.header("if-match").map(|value| if_match(&value).unwrap_or(Tags::OneOf(Vec::new())));
    // No answer has a date by which a cache could ask.
    let preconditions = Preconditions { if_match, if_modified_since: None, ..preconditions };
    Guarantees { preconditions, ..Guarantees::default() }
}

pub(super) fn of_write(head: &Head) -> Result<Guarantees, Problem> {
    for name in head.headers.keys() {
        let is = |refused: &str| name == refused || (refused.ends_with('-') && name.as_str().starts_with(refused));
        if let Some((_, advice)) = REFUSED.iter().find(|(refused, _)| is(refused)) {
            return Err(Problem::new(
                Code::MALFORMED,
                format_args!("this API does not support the {name} header: {advice}"),
            ));
        }
    }
    let preconditions = Preconditions {
        if_match: head.header("if-match").as_deref().map(if_match).transpose()?,
        if_none_match: head.header("if-none-match").as_deref().map(if_none_match).transpose()?,
        if_modified_since: None,
        ..conditions(head)
    };
    if preconditions.if_unmodified_since.is_none() && head.headers.contains_key("if-unmodified-since") {
        return Err(Problem::new(Code::MALFORMED, "If-Unmodified-Since is not a valid HTTP date"));
    }
    Ok(Guarantees { preconditions, idempotency_key: idempotency_key(head, true)?, ..Guarantees::default() })
}

/// Bucket properties and search indexes have no versions, and changing them twice is harmless.
pub(super) fn refuse_guarantees(head: &Head) -> Result<(), Problem> {
    let Guarantees { preconditions, idempotency_key, .. } = of_write(head)?;
    if preconditions.is_empty() && idempotency_key.is_none() {
        return Ok(());
    }
    Err(Problem::new(Code::MALFORMED, "this route does not support conditional headers or Idempotency-Key"))
}

/// A weak tag matches nothing here (RFC 9110, 13.1.1).
pub(super) fn if_match(value: &[u8]) -> Result<Tags, Problem> {
    tags(value, false)
}

pub(super) fn if_none_match(value: &[u8]) -> Result<Tags, Problem> {
    tags(value, true)
}

fn tags(value: &[u8], takes_weak: bool) -> Result<Tags, Problem> {
    if value == b"*" {
        return Ok(Tags::Any);
    }
    let malformed =
        || Problem::new(Code::MALFORMED, "If-Match and If-None-Match must be `*` or a list of quoted entity tags");
    // Empty list items are ignored (RFC 9110, 5.6.1.2).
    let items = value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
    let mut items = items.filter(|item| !item.is_empty()).peekable();
    // An empty If-None-Match would silently make the write unconditional.
    items.peek().ok_or_else(malformed)?;
    let tag = |item: &[u8]| match item {
        [b'"', tag @ .., b'"'] => Some(Ok(Bytes::copy_from_slice(tag))),
        [b'W', b'/', b'"', tag @ .., b'"'] => takes_weak.then(|| Ok(Bytes::copy_from_slice(tag))),
        _ => Some(Err(malformed())),
    };
    items.filter_map(tag).collect::<Result<_, _>>().map(Tags::OneOf)
}

/// Checks the conditions of a read. Returns the answer if the client already has this version.
pub(super) fn not_modified(
    head: &Head,
    conditions: &Preconditions,
    version: Option<&Version>,
) -> Result<Option<Response>, Problem> {
    match conditions.check(version) {
        Ok(()) => Ok(None),
        Err(Unmet::Matches(version)) if head.is_read() => {
            Ok(Some(tagged(response::empty(StatusCode::NOT_MODIFIED), &version)))
        }
        Err(unmet) => Err(unmet.into()),
    }
}

pub(super) fn tagged(mut response: Response, version: &Version) -> Response {
    version.tag.as_ref().inspect(|tag| response::set_tag(response.headers_mut(), tag));
    response
}
