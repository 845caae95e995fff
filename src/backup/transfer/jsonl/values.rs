//! Reads the numbers and siblings of a line, in every form that `/v1` accepts.

use crate::api::json::content;
use crate::api::json::literal::number;
use crate::api::json::operation::Parser;
use crate::api::json::raw::Raw;
use crate::api::json::shape::{self, Mismatch};
use crate::domain::content::Content;
use crate::support::erlang::Term;
use crate::support::erlang::json::{self, Object, ParseError};

/// Parses a line. Floats inside a `value` stay atoms with their original text, so a register stores `1.50` unchanged.
pub(super) fn parse(line: &[u8], terms_max: usize) -> Result<Term, ParseError> {
    let mut term = json::parse_counting_all_keeping_floats(line, terms_max)?;
    convert_floats(&mut term);
    Ok(term)
}

fn convert_floats(term: &mut Term) {
    match term {
        Term::Tuple(member) if member.first().and_then(Term::as_binary).is_some_and(|name| name == "value") => {}
        Term::Tuple(parts) | Term::List(parts) => parts.iter_mut().for_each(convert_floats),
        Term::Atom(text) => {
            if let Some(float) = number(text) {
                *term = Term::Float(float);
            }
        }
        _ => {}
    }
}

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
