//! The hidden fields by which `/v1` finds a map under the names of its document.
//!
//! Each path of a document is a field, whose terms are the [terms of its values](Leaf::term). They sort by type, and
//! then by value.

use xxhash_rust::xxh3::xxh3_128;

use crate::domain::datatype::document::Leaf;

/// Lucene's limit.
pub(crate) const TERM_BYTES_MAX: usize = 32_766;
/// The name of a hidden field is this character followed by the path.
pub(crate) const PREFIX: char = '\0';
/// Every map has an empty term in this field. It also has a [term](split_term) for each number that it stores in two fields.
pub(super) const MARKS: &str = "\u{1}";

pub(super) fn field_name(path: &str) -> String {
    format!("{PREFIX}{path}")
}

/// `stem` is the suffixed name of the number's fields, without the last suffix.
pub(super) fn split_term(stem: &str) -> String {
    format!("{}:{stem}", stem.len())
}

/// The end of a very long string is replaced by its hash.
pub(super) fn term(value: &Leaf) -> String {
    let mut term = value.term();
    if term.len() > TERM_BYTES_MAX {
        let hash = format!("{:032x}", xxh3_128(term.as_bytes()));
        term.truncate(term.floor_char_boundary(TERM_BYTES_MAX - hash.len()));
        term += &hash;
    }
    term
}
