//! How documents lie in tantivy. Its schema is fixed, so all of Solr's fields share a few of its own, in which each term
//! begins with the name of its field.

use bytes::Bytes;
use tantivy::fieldnorm::FieldNormReader;
use tantivy::schema::{FAST, Field, INDEXED, IndexRecordOption, STORED, Schema, TextFieldIndexing, TextOptions};
use tantivy::store::Compressor;
use tantivy::tokenizer::{Token, TokenStream, Tokenizer};
use tantivy::{IndexSettings, TantivyDocument};
use xxhash_rust::xxh3::Xxh3;

use crate::domain::key::{BucketName, ObjectName};
use crate::search::solr::document::Document;
use crate::search::solr::map_fields::TERM_BYTES_MAX;
use crate::search::solr::packed::{self, Fields, Items};
use crate::search::solr::query::Target;

/// The name of the tokenizer, and so a part of tantivy's schema. Raise its number when this layout or the terms of any
/// value change: an index with another schema is built again.
pub(super) const FORMAT: &str = "ombak-4";

/// The name of the object, by which documents are removed and ties are broken.
pub(super) const NAME: Field = Field::from_field_id(0);
pub(super) const BUCKET: Field = Field::from_field_id(1);
pub(super) const TERMS: Field = Field::from_field_id(2);
pub(super) const WORDS: Field = Field::from_field_id(3);
const SORT: Field = Field::from_field_id(4);
pub(super) const VALUES: Field = Field::from_field_id(5);
/// The size of the stored values, which a query must know before it reads them.
const SIZE: Field = Field::from_field_id(6);
/// The length of each text field, as `lengths` describes.
pub(super) const LENGTHS: Field = Field::from_field_id(7);
/// When the object expires, in microseconds since 1970. A change of the bucket's expiry reindexes the bucket.
const EXPIRY: Field = Field::from_field_id(8);

pub(super) const NAME_COLUMN: &str = "name";
pub(super) const SORT_COLUMN: &str = "sort";
pub(super) const SIZE_COLUMN: &str = "size";
pub(super) const EXPIRY_COLUMN: &str = "expiry";

/// UTF-8 never has this byte, so it sorts behind all text.
pub(super) const BEHIND_ALL: u8 = 0xff;

pub(super) fn schema() -> Schema {
    let indexed = |option: IndexRecordOption| {
        let indexing = TextFieldIndexing::default().set_tokenizer(FORMAT).set_index_option(option);
        TextOptions::default().set_indexing_options(indexing.set_fieldnorms(false))
    };
    let mut schema = Schema::builder();
    schema.add_bytes_field(NAME_COLUMN, INDEXED | FAST);
    schema.add_bytes_field("bucket", INDEXED);
    schema.add_text_field("terms", indexed(IndexRecordOption::Basic));
    schema.add_text_field("words", indexed(IndexRecordOption::WithFreqsAndPositions));
    schema.add_bytes_field(SORT_COLUMN, FAST);
    schema.add_bytes_field("values", STORED);
    schema.add_u64_field(SIZE_COLUMN, FAST);
    schema.add_text_field("lengths", indexed(IndexRecordOption::WithFreqs));
    schema.add_u64_field(EXPIRY_COLUMN, FAST);
    schema.build()
}

/// Each document is a block of the store, so that reading it costs the same beside a huge one.
pub(super) fn settings() -> IndexSettings {
    IndexSettings {
        docstore_blocksize: 0,
        docstore_compression: Compressor::None,
        docstore_compress_dedicated_thread: false,
        ..IndexSettings::default()
    }
}

pub(super) fn document(bucket: &[u8], name: &[u8], document: &Document) -> TantivyDocument {
    let Document { terms, words, sort_terms, stored, .. } = document;
    let mut out = TantivyDocument::with_capacity(
        2 * name.len() + terms.len() + words.len() + sort_terms.len() + stored.len() + 64,
    );
    out.add_bytes(NAME, name);
    out.add_bytes(BUCKET, bucket);
    out.add_text(TERMS, terms);
    if !words.is_empty() {
        out.add_text(WORDS, words);
        out.add_text(LENGTHS, length_terms(words));
    }
    Unpacker.token_stream(sort_terms).process(&mut |token| out.add_bytes(SORT, token.text.as_bytes()));
    out.add_bytes(VALUES, stored.as_bytes());
    out.add_u64(SIZE, stored.len() as u64);
    if let Some(expiry) = document.expiry {
        out.add_u64(EXPIRY, expiry.0);
    }
    out
}

fn length_terms(words: &str) -> String {
    let (mut fields, mut terms) = (String::new(), String::new());
    for (name, tokens) in Fields(words) {
        // Tokens at the same position, such as the n-grams of a word, count once.
        let mut previous = None;
        let length = tokens.filter(|(position, _)| previous.replace(*position) != Some(*position)).count();
        let code = FieldNormReader::fieldnorm_to_id(length as u32);
        terms.clear();
        (0..code).for_each(|_| packed::push(&mut terms, 0, ""));
        packed::push(&mut terms, 0, &code.to_string());
        packed::push_field(&mut fields, name, &terms);
    }
    fields
}

pub(super) fn field_of(target: &Target) -> Field {
    if target.is_text { WORDS } else { TERMS }
}

/// A term of a field as tantivy has it. The length keeps the terms of a field together, whatever other names there are.
pub(super) fn term(field: &str, term: &str) -> Vec<u8> {
    let mut out = String::new();
    push_prefix(&mut out, field);
    (out + term).into_bytes()
}

/// The field name at the start of a [`term`].
pub(super) fn field_name_of(term: &[u8]) -> Option<&str> {
    let (length, rest) = str::from_utf8(term).ok()?.split_once(':')?;
    rest.get(..length.parse().ok()?)
}

fn push_prefix(out: &mut String, field: &str) {
    use std::fmt::Write as _;
    _ = write!(out, "{}:{field}", field.len());
}

/// Names sort by their parts: each byte is raised by one, and a zero ends a part.
///
/// If the result would be ambiguous or too long for a term, it ends in a hash instead. Objects with such names cannot be
/// indexed, so the term only identifies a marker (`problems`) and is never decoded.
fn join(parts: &[&Bytes]) -> Vec<u8> {
    let mut term: Vec<_> =
        parts.iter().flat_map(|part| part.iter().map(|byte| byte.saturating_add(1)).chain([0])).collect();
    if term.len() > TERM_BYTES_MAX || term.contains(&u8::MAX) {
        let mut hash = Xxh3::new();
        for part in parts {
            hash.update(&(part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        term.truncate(TERM_BYTES_MAX);
        term.extend(hash.digest128().to_be_bytes());
    }
    term
}

pub(super) fn bucket_term(bucket: &BucketName) -> Vec<u8> {
    join(&[&bucket.bucket_type, &bucket.bucket])
}

pub(super) fn name_term(name: &ObjectName) -> Vec<u8> {
    join(&[&name.bucket.bucket_type, &name.bucket.bucket, &name.key])
}

pub(super) fn name_of(term: &[u8]) -> ObjectName {
    let text: Bytes = term.iter().map(|byte| byte.wrapping_sub(1)).collect();
    let mut parts = text.split(|byte| *byte == u8::MAX);
    let [bucket_type, bucket, key] = [(); 3].map(|()| text.slice_ref(parts.next().unwrap_or_default()));
    ObjectName { bucket: BucketName { bucket_type, bucket }, key }
}

/// Gives tantivy the terms of a packed list of fields, one at a time.
#[derive(Clone)]
pub(super) struct Unpacker;

pub(super) struct Unpacked<'a> {
    fields: Fields<'a>,
    terms: Items<'a>,
    prefix_bytes: usize,
    token: Token,
}

impl Tokenizer for Unpacker {
    type TokenStream<'a> = Unpacked<'a>;

    fn token_stream<'a>(&'a mut self, text: &'a str) -> Unpacked<'a> {
        Unpacked { fields: Fields(text), terms: Items::default(), prefix_bytes: 0, token: Token::default() }
    }
}

impl TokenStream for Unpacked<'_> {
    fn advance(&mut self) -> bool {
        loop {
            if let Some((position, term)) = self.terms.next() {
                self.token.text.truncate(self.prefix_bytes);
                self.token.text += term;
                self.token.position = position;
                return true;
            }
            let Some((name, terms)) = self.fields.next() else { return false };
            self.token.text.clear();
            push_prefix(&mut self.token.text, name);
            (self.terms, self.prefix_bytes) = (terms, self.token.text.len());
        }
    }

    fn token(&self) -> &Token {
        &self.token
    }

    fn token_mut(&mut self) -> &mut Token {
        &mut self.token
    }
}
