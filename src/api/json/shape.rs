//! Takes parsed JSON apart, and names the place where it has another shape than expected.

use std::collections::HashSet;

use bytes::Bytes;

use super::operation::{Parser, whole_number};
use crate::support::erlang::json::{self, Object};
use crate::support::erlang::{Term, print};
use crate::support::raw_json::Raw;

/// JSON of the wrong shape. `place` is the path to it, as names and positions.
#[derive(Debug, thiserror::Error)]
#[error("{} {reason}", if place.is_empty() { "it".to_owned() } else { format!("`{}`", place.join(".")) })]
pub(crate) struct Mismatch {
    place: Vec<String>,
    reason: String,
}

impl<T: Into<String>> From<T> for Mismatch {
    fn from(reason: T) -> Self {
        Self { place: Vec::new(), reason: reason.into() }
    }
}

impl Mismatch {
    pub(crate) fn within(mut self, name: &[u8]) -> Self {
        self.place.insert(0, print::text(name));
        self
    }
}

/// Reads each member of an object. No name may repeat.
pub(crate) fn members<'a>(
    term: &'a Term,
    mut read: impl FnMut(&'a [u8], &'a Term) -> Result<(), Mismatch>,
) -> Result<(), Mismatch> {
    let mut names = HashSet::new();
    Object::of(term).ok_or("must be a JSON object")?.members().try_for_each(|(name, value)| {
        let read = if names.insert(name) { read(name, value) } else { Err("appears more than once".into()) };
        read.map_err(|mismatch| mismatch.within(name))
    })
}

pub(crate) fn list<T>(term: &Term, read: impl Fn(&Term) -> Result<T, Mismatch>) -> Result<Vec<T>, Mismatch> {
    let Term::List(elements) = term else { return Err("must be a list".into()) };
    let mut items = Vec::new();
    for (index, term) in elements.iter().enumerate() {
        items.push(read(term).map_err(|error| error.within(index.to_string().as_bytes()))?);
    }
    Ok(items)
}

pub(crate) fn bytes(term: &Term) -> Result<Bytes, Mismatch> {
    Ok(Parser::CLIENT.bytes(term)?)
}

/// The same for JSON that is not parsed yet.
pub(crate) fn raw_bytes(raw: Raw<'_>) -> Result<Bytes, Mismatch> {
    // The form with base64 has three terms.
    bytes(&json::parse(raw.text().as_bytes(), 3).unwrap_or(Term::atom("null")))
}

pub(crate) fn bytes_or_null(term: &Term) -> Result<Option<Bytes>, Mismatch> {
    (!term.is_atom("null")).then(|| bytes(term)).transpose()
}

pub(crate) fn boolean(term: &Term) -> Result<bool, Mismatch> {
    let is_true = term.is_atom("true");
    if is_true || term.is_atom("false") { Ok(is_true) } else { Err("must be true or false".into()) }
}

pub(crate) fn integer(term: &Term) -> Result<i64, Mismatch> {
    let number = match *term {
        Term::Integer(number) => i64::try_from(number).ok(),
        Term::Float(number) => whole_number(number),
        // Parsers that preserve the digits of a fraction return it as an atom.
        Term::Atom(ref text) => str::from_utf8(text).ok().and_then(|text| whole_number(text.parse().ok()?)),
        _ => None,
    };
    Ok(number.ok_or("must be a 64-bit integer, without quotes")?)
}
