//! The hidden fields by which `/v1` finds a map under the names of its document.
//!
//! Each path of a document is a field, whose terms are the [terms of its values](Leaf::term). They sort by type, and
//! then by value.

use std::sync::{Arc, LazyLock};

use xxhash_rust::xxh3::xxh3_128;

use super::analysis::{Analyzer, Filter, Normalizer, Tokenizer};
use super::schema::{Field, Kind, Text};
use crate::domain::datatype::document::Leaf;

/// Lucene's limit.
pub(crate) const TERM_BYTES_MAX: usize = 32_766;
/// The name of a hidden field is this character followed by the path.
pub(crate) const PREFIX: char = '\0';
/// Every map has an empty term in this field. It also has a [term](split_term) for each number that it stores in two fields.
pub(crate) const MARKS: &str = "\u{1}";
/// This field has the words of all strings of a map, without case and accents.
pub(super) const WORDS: &str = "\u{2}words";
pub(super) static WORDS_FIELD: LazyLock<Field> = LazyLock::new(|| {
    // Normalization can grow a text 11 times, so it applies to single tokens, whose length is limited.
    let normalizers = [Normalizer::PlainLetters, Normalizer::AsciiFolding, Normalizer::GreekLowerCase];
    let filters = normalizers.map(Filter::Normalize).into_iter().chain([Filter::Length { min: 1, max: usize::MAX }]);
    let analyzer = Analyzer { char_filters: Vec::new(), tokenizer: Tokenizer::Words, filters: filters.collect() };
    let text =
        Text { index: analyzer.clone(), query: analyzer.clone(), multi_term: analyzer, gap: 0, makes_phrases: false };
    Field { kind: Arc::new(Kind::Text(Box::new(text))), ..Field::hidden(true) }
});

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
