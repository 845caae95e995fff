//! The JSON of a plain value with its metadata. Pairs are lists, because their names may repeat and their order counts.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Map, Value as Json, json};

use super::error::{Fault, OperationError};
use super::operation::Parser;
use super::shape::{self, Mismatch};
use super::value::bytes;
use crate::domain::content::{Content, Link};
use crate::erlang::Term;

const NAMES: &str =
    "value, content_type, charset, content_encoding, meta, indexes, links, last_modified_us and deleted";

/// The members of a sibling. Those without content are left out.
pub(crate) fn write(content: &Content) -> Map<String, Json> {
    let text = |text: &Option<Bytes>| text.as_deref().map(bytes);
    let list = |list: Vec<Json>| (!list.is_empty()).then_some(Json::Array(list));
    let pairs = |pairs: &[(Bytes, Bytes)]| list(pairs.iter().map(|(a, b)| json!([bytes(a), bytes(b)])).collect());
    let link = |link: &Link| json!([text(&link.bucket), text(&link.key), text(&link.tag)]);
    let members = [
        ("value", Some(bytes(&content.value))),
        ("content_type", text(&content.content_type)),
        ("charset", text(&content.charset)),
        ("content_encoding", text(&content.content_encoding)),
        ("last_modified_us", u64::try_from(content.modified.as_micros()).ok().filter(|us| *us > 0).map(Json::from)),
        ("meta", pairs(&content.user_metadata)),
        ("indexes", pairs(&content.indexes)),
        ("links", list(content.links.iter().map(link).collect())),
        ("deleted", content.deleted.then_some(Json::Bool(true))),
    ];
    members.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

/// Reads a sibling to put, and the context among its members if there is one.
pub(crate) fn parse(parser: &Parser, text: &str) -> Result<(Content, Option<Bytes>), OperationError> {
    let (term, context) = parser.term_and_context(text)?;
    let invalid =
        |error: Mismatch| Fault::Invalid { kind: "object", excerpt: String::new(), reason: error.to_string() };
    Ok((read(&term).map_err(invalid)?, context))
}

/// Reads a sibling. Its index entries are unchecked. Without a time, `modified` is zero.
pub(super) fn read(term: &Term) -> Result<Content, Mismatch> {
    let (mut content, mut value) = (Content::default(), None);
    shape::members(term, |name, term| {
        match name {
            _ if term.is_atom("null") => {}
            b"value" => value = Some(shape::bytes(term)?),
            b"content_type" => content.content_type = Some(shape::bytes(term)?),
            b"charset" => content.charset = Some(shape::bytes(term)?),
            b"content_encoding" => content.content_encoding = Some(shape::bytes(term)?),
            b"last_modified_us" => content.modified = time(term)?,
            b"meta" => content.user_metadata = shape::list(term, pair)?,
            b"indexes" => content.indexes = shape::list(term, pair)?,
            b"links" => content.links = shape::list(term, link)?,
            b"deleted" => content.deleted = shape::boolean(term)?,
            // `ombak get` prints it.
            b"vtag" => {}
            _ => return Err(format!("is unknown; a sibling has {NAMES}").into()),
        }
        Ok(())
    })?;
    Ok(Content { value: value.ok_or("has no `value`")?, ..content })
}

pub(super) fn time(term: &Term) -> Result<Duration, Mismatch> {
    let time = u64::try_from(shape::integer(term)?).ok().map(Duration::from_micros);
    // Riak's protocol has 32 bits for the seconds.
    let time = time.filter(|time| u32::try_from(time.as_secs()).is_ok());
    Ok(time.ok_or("must be microseconds since 1970, before the year 2106")?)
}

fn pair(term: &Term) -> Result<(Bytes, Bytes), Mismatch> {
    let part = |term: &Term| match term {
        Term::Integer(number) => Ok(number.to_string().into()),
        term => shape::bytes(term),
    };
    let [name, value] = shape::list(term, part)?.try_into().map_err(|_| "must be [NAME, VALUE]")?;
    Ok((name, value))
}

fn link(term: &Term) -> Result<Link, Mismatch> {
    let parts = shape::list(term, shape::bytes_or_null)?;
    let [bucket, key, tag] = parts.try_into().map_err(|_| "must be [BUCKET, KEY, TAG]")?;
    Ok(Link { bucket, key, tag })
}
