//! Reads the siblings of a line, in every form that `/v1` accepts.

use crate::api::json::content;
use crate::api::json::operation::Parser;
use crate::api::json::shape::{self, Mismatch};
use crate::domain::content::Content;
use crate::support::erlang::Term;
use crate::support::erlang::json::Object;
use crate::support::raw_json::Raw;

/// Reads `term`, the parsed `siblings` of `line`. JSON documents are copied from the line, to preserve their bytes.
pub(super) fn siblings(term: &Term, line: &[u8]) -> Result<Vec<Content>, Mismatch> {
    if !matches!(term, Term::List(siblings) if siblings.iter().any(has_document)) {
        return shape::list(term, content::read);
    }
    let line = str::from_utf8(line).ok().and_then(|line| Raw::new(line).ok());
    let siblings = line.and_then(|line| line.members()?.find(|(name, _)| name.is("siblings"))?.1.items());
    let read = |(index, sibling): (usize, Raw<'_>)| match content::parse(&Parser::CLIENT, sibling.text()) {
        Ok((content, _)) => Ok(content),
        Err(error) => Err(Mismatch::from(format!("is invalid: {error}")).within(index.to_string().as_bytes())),
    };
    siblings.ok_or("is not valid JSON")?.enumerate().map(read).collect()
}

fn has_document(sibling: &Term) -> bool {
    let is_bytes = |value: &Term| {
        value.as_binary().is_some() || matches!(Object::of(value).and_then(Object::only), Some((b"base64", _)))
    };
    Object::of(sibling).is_some_and(|sibling| {
        sibling.members().any(|(name, value)| name == b"json" || (name == b"value" && !is_bytes(value)))
    })
}
