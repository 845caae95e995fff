//! Turns names and values into the terms and stored values of a document, by a schema.

use std::collections::HashMap;
use std::time::Duration;

use super::error::Rejection;
use super::packed;
use super::schema::{Field, Kind, Schema};

/// Lucene's limit.
pub(crate) const TERM_BYTES_MAX: usize = 32_766;
const NAME_BYTES_MAX: usize = 4096;
const POSITION_MAX: usize = i32::MAX as usize;

/// The memory that an index takes for a new term, besides its name and text.
const TERM_MEMORY_BYTES: usize = 72;
/// The same for a field.
const FIELD_MEMORY_BYTES: usize = 64;
/// A stored value is in the document, in the block of the store, and in the buffer of its file.
const STORED_COPIES: usize = 3;

/// Each part is a [list of fields](packed::Fields).
#[derive(Debug, Default)]
pub(crate) struct Document {
    /// The terms of values that are indexed whole.
    pub(crate) terms: String,
    /// The tokens of text, with their positions.
    pub(crate) words: String,
    /// The term of each field that can be sorted by.
    pub(crate) sort_terms: String,
    /// The values for answers.
    pub(crate) stored: String,
    /// An estimate of the most memory that it takes until it is in the index.
    pub(crate) memory_bytes: usize,
}

/// What a field has got so far.
#[derive(Default)]
struct Values {
    /// Fields keep the order in which they came.
    rank: usize,
    is_text: bool,
    is_sortable: bool,
    next_position: usize,
    terms: String,
    stored: String,
}

struct Memory {
    bytes: usize,
    bytes_max: usize,
}

impl Memory {
    fn take(&mut self, bytes: usize) -> Result<(), Rejection> {
        self.bytes += bytes;
        if self.bytes > self.bytes_max { Err(Rejection::too_large()) } else { Ok(()) }
    }
}

pub(super) struct Builder {
    fields: HashMap<String, Values>,
    now: Duration,
    memory: Memory,
}

impl Builder {
    pub(super) fn new(now: Duration, memory_bytes_max: usize) -> Self {
        Self { fields: HashMap::with_capacity(14), now, memory: Memory { bytes: 0, bytes_max: memory_bytes_max } }
    }

    /// Adds a value to its field, and to those that copy it.
    pub(super) fn add(&mut self, schema: &Schema, name: &[u8], value: &[u8]) -> Result<(), Rejection> {
        check_name(name)?;
        let (Ok(name), Ok(value)) = (str::from_utf8(name), str::from_utf8(value)) else {
            return Err(Rejection::of_field(name, "the field's name or value is not UTF-8"));
        };
        let mut is_copied = false;
        for (name, value) in schema.copies(name, value) {
            is_copied = true;
            self.add_to(schema, &name, value)?;
        }
        if is_copied && schema.field(name).is_none() { Ok(()) } else { self.add_to(schema, name, value) }
    }

    fn add_to(&mut self, schema: &Schema, name: &str, value: &str) -> Result<(), Rejection> {
        check_name(name.as_bytes())?;
        let field = schema.field(name).ok_or_else(|| Rejection::of_field(name, "the field is not in the schema"))?;
        if !field.is_indexed && !field.is_stored && field.is_multi_valued {
            return Ok(());
        }
        if let Kind::Place { suffix } = &*field.kind {
            let halves = place(value).ok_or_else(|| Rejection::of_field(name, "the value is not 'lat,lon'"))?;
            if let (Some(suffix), true) = (suffix, field.is_indexed) {
                self.add_to(schema, &format!("{name}_0{suffix}"), halves.0)?;
                self.add_to(schema, &format!("{name}_1{suffix}"), halves.1)?;
            }
        }
        let rank = self.fields.len();
        let values = match self.fields.get_mut(name) {
            Some(values) if field.is_multi_valued => values,
            Some(_) => {
                return Err(Rejection::of_field(
                    name,
                    "the field has several values, but the schema does not declare it multiValued",
                ));
            }
            None => {
                self.memory.take(FIELD_MEMORY_BYTES + STORED_COPIES * name.len())?;
                let (is_text, is_sortable) = (field.text().is_some(), field.is_sortable());
                self.fields.entry(name.into()).or_insert(Values { rank, is_text, is_sortable, ..Values::default() })
            }
        };
        values.add(name, field, value, self.now, &mut self.memory)
    }

    pub(super) fn finish(mut self, schema: &Schema) -> Result<Document, Rejection> {
        for (name, default) in &schema.required {
            if !self.fields.contains_key(name) {
                let default = default.as_ref().ok_or_else(|| Rejection::of_field(name, "it is required"))?;
                self.add_to(schema, name, default)?;
            }
        }
        let mut fields: Vec<_> = self.fields.into_iter().collect();
        fields.sort_unstable_by_key(|(_, values)| values.rank);
        let mut document = Document { memory_bytes: self.memory.bytes, ..Document::default() };
        for (name, values) in fields {
            let terms = if values.is_text { &mut document.words } else { &mut document.terms };
            packed::push_field(terms, &name, &values.terms);
            packed::push_field(&mut document.stored, &name, &values.stored);
            if values.is_sortable {
                packed::push_field(&mut document.sort_terms, &name, &values.terms);
            }
        }
        Ok(document)
    }
}

impl Values {
    fn add(
        &mut self,
        name: &str,
        field: &Field,
        value: &str,
        now: Duration,
        memory: &mut Memory,
    ) -> Result<(), Rejection> {
        let scalar = field.scalar();
        // The reason goes to the log, so it leaves out the value.
        let invalid = || Rejection::of_field(name, format_args!("the value is not of the type {}", scalar.name()));
        let term = scalar.term(value, now).ok_or_else(invalid)?;
        if field.is_stored {
            let text = scalar.text(&term);
            memory.take(STORED_COPIES * (text.len() + 2))?;
            packed::push(&mut self.stored, 0, &text);
        }
        let first_position = self.next_position;
        let mut index = |position: usize, term: &str| {
            if term.len() > TERM_BYTES_MAX {
                return Err(Rejection::of_field(name, format_args!("a term is longer than {TERM_BYTES_MAX} bytes")));
            }
            if first_position + position > POSITION_MAX {
                return Err(Rejection::of_field(name, "the field has too many values"));
            }
            memory.take(TERM_MEMORY_BYTES + (name.len() + 2 * term.len()) * if self.is_sortable { 2 } else { 1 })?;
            packed::push(&mut self.terms, first_position + position, term);
            Ok(())
        };
        match &*field.kind {
            Kind::Scalar(_) if field.is_indexed => index(0, &term)?,
            Kind::Text(text) if field.is_indexed => self.next_position += text.index.tokens(value, index)? + text.gap,
            _ => {}
        }
        Ok(())
    }
}

fn check_name(name: &[u8]) -> Result<(), Rejection> {
    if name.len() > NAME_BYTES_MAX {
        return Err(Rejection::of_field(name, format_args!("the field name is longer than {NAME_BYTES_MAX} bytes")));
    }
    Ok(())
}

fn place(value: &str) -> Option<(&str, &str)> {
    let is_within = |half: &str, degrees| half.trim().parse::<f64>().is_ok_and(|half| half.abs() <= degrees);
    value.split_once(',').filter(|(latitude, longitude)| is_within(latitude, 90.0) && is_within(longitude, 180.0))
}
