//! The JSON of a plain value with its metadata. Pairs are lists, because their names may repeat and their order counts.

use std::time::Duration;

use bytes::Bytes;

use super::error::{Fault, OperationError};
use super::literal;
use super::operation::Parser;
use super::shape::{self, Mismatch};
use super::text::{SPARE_BYTES, push_bytes, push_list};
use crate::domain::content::{Content, Link};
use crate::support::erlang::Term;
use crate::support::raw_json::Raw;

const MEDIA_TYPE: &str = "application/json";
const NAMES: &str =
    "value, content_type, charset, content_encoding, meta, indexes, links, last_modified_us and deleted";

/// Appends a sibling. Members without content are left out.
pub(crate) fn push(out: &mut Vec<u8>, content: &Content) {
    push_metadata(out, content);
    out.extend(b"\"value\":");
    push_bytes(out, &content.value);
    out.push(b'}');
}

/// Does the same, but a value that is JSON, and says so, is the member `json` instead.
pub(crate) fn push_with_document(out: &mut Vec<u8>, content: &Content) {
    let Some(document) = document_of(content) else { return push(out, content) };
    push_metadata(out, content);
    out.reserve(document.text().len() + SPARE_BYTES);
    ["\"json\":", document.text(), "}"].iter().for_each(|part| out.extend_from_slice(part.as_bytes()));
}

fn document_of(content: &Content) -> Option<Raw<'_>> {
    let media_type =
        content.content_type.as_ref()?.split(|byte| *byte == b';').next()?.trim_ascii().to_ascii_lowercase();
    let is_json = media_type == MEDIA_TYPE.as_bytes() || media_type.ends_with(b"+json");
    is_json.then(|| Raw::new(str::from_utf8(&content.value).ok()?).ok()).flatten()
}

/// Begins a sibling, up to its value.
fn push_metadata(out: &mut Vec<u8>, content: &Content) {
    out.push(b'{');
    let texts = [
        ("charset", &content.charset),
        ("content_encoding", &content.content_encoding),
        ("content_type", &content.content_type),
    ];
    for (name, text) in texts.into_iter().filter(|(_, text)| text.is_some()) {
        push_member(out, name, |out| push_optional(out, text));
    }
    if content.deleted {
        push_member(out, "deleted", |out| out.extend(b"true"));
    }
    push_pairs(out, "indexes", &content.indexes);
    if let Ok(us @ 1..) = u64::try_from(content.modified.as_micros()) {
        push_member(out, "last_modified_us", |out| out.extend(us.to_string().bytes()));
    }
    if !content.links.is_empty() {
        let push_link =
            |out: &mut Vec<u8>, link: &Link| push_list(out, [&link.bucket, &link.key, &link.tag], push_optional);
        push_member(out, "links", |out| push_list(out, &content.links, push_link));
    }
    push_pairs(out, "meta", &content.user_metadata);
}

/// Appends a member that is not the last.
fn push_member(out: &mut Vec<u8>, name: &str, push_value: impl FnOnce(&mut Vec<u8>)) {
    ["\"", name, "\":"].iter().for_each(|part| out.extend_from_slice(part.as_bytes()));
    push_value(out);
    out.push(b',');
}

fn push_optional(out: &mut Vec<u8>, text: &Option<Bytes>) {
    match text {
        Some(text) => push_bytes(out, text),
        None => out.extend(b"null"),
    }
}

fn push_pairs(out: &mut Vec<u8>, name: &str, pairs: &[(Bytes, Bytes)]) {
    let push_pair = |out: &mut Vec<u8>, (a, b): &(Bytes, Bytes)| push_list(out, [&a[..], &b[..]], push_bytes);
    if !pairs.is_empty() {
        push_member(out, name, |out| push_list(out, pairs, push_pair));
    }
}

/// Reads a sibling to put, and the context among its members if there is one. Its value may be a JSON document.
pub(crate) fn parse(parser: &Parser, text: &str) -> Result<(Content, Option<Bytes>), OperationError> {
    let invalid =
        |error: Mismatch| Fault::Invalid { kind: "object", excerpt: String::new(), reason: error.to_string() };
    let sibling = Raw::new(text)?;
    let Some(document) = document_in(sibling).map_err(invalid)? else {
        let (term, context) = parser.term_and_context(text)?;
        return Ok((read(&term).map_err(invalid)?, context));
    };
    let rest = sibling.without(|name, _| name.is("json") || name.is("value"));
    let (term, context) = parser.term_and_context(&rest)?;
    let content = read_with(&term, Some(Bytes::copy_from_slice(document.text().as_bytes()))).map_err(invalid)?;
    Ok((Content { content_type: content.content_type.or(Some(MEDIA_TYPE.into())), ..content }, context))
}

/// The member `json`, or a `value` that stands for no bytes.
fn document_in(sibling: Raw<'_>) -> Result<Option<Raw<'_>>, Mismatch> {
    let (mut value, mut json) = (None, None);
    for (name, member) in sibling.members().into_iter().flatten() {
        for (word, found) in [("value", &mut value), ("json", &mut json)] {
            if name.is(word) && found.replace(member).is_some() {
                return Err(Mismatch::from("appears more than once").within(word.as_bytes()));
            }
        }
    }
    let is_bytes = |value: &Raw<'_>| match value.members() {
        Some(members) => members.map(|(name, _)| name.is("base64")).eq([true]),
        None => value.text().starts_with('"'),
    };
    match (value.filter(|value| !value.is_null()), json) {
        (Some(_), Some(json)) if !json.is_null() => {
            Err("has both `value` and `json`, but only one of them is allowed".into())
        }
        (Some(value), _) => Ok(Some(value).filter(|value| !is_bytes(value))),
        (None, json) => Ok(json),
    }
}

/// Reads a sibling. Its index entries are unchecked. Without a time, `modified` is zero.
pub(crate) fn read(term: &Term) -> Result<Content, Mismatch> {
    read_with(term, None)
}

fn read_with(term: &Term, mut value: Option<Bytes>) -> Result<Content, Mismatch> {
    let mut content = Content::default();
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
            _ => return Err(format!("is unknown; the fields of a sibling are {NAMES}").into()),
        }
        Ok(())
    })?;
    Ok(Content { value: value.ok_or("has no `value`")?, ..content })
}

pub(crate) fn time(term: &Term) -> Result<Duration, Mismatch> {
    let time = u64::try_from(shape::integer(term)?).ok().map(Duration::from_micros);
    // Riak's protocol has 32 bits for the seconds.
    let time = time.filter(|time| u32::try_from(time.as_secs()).is_ok());
    Ok(time.ok_or("must be a Unix timestamp in microseconds, before the year 2106")?)
}

fn pair(term: &Term) -> Result<(Bytes, Bytes), Mismatch> {
    let [name, value] = shape::list(term, literal::scalar)?.try_into().map_err(|_| "must be [NAME, VALUE]")?;
    Ok((name, value))
}

fn link(term: &Term) -> Result<Link, Mismatch> {
    let parts = shape::list(term, shape::bytes_or_null)?;
    let [bucket, key, tag] = parts.try_into().map_err(|_| "must be [BUCKET, KEY, TAG]")?;
    Ok(Link { bucket, key, tag })
}
