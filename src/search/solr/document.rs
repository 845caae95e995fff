//! Turns names and values into the terms and stored values of a document, by a schema.

use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;
use std::time::Duration;

use super::error::BadDocument;
use super::map_fields::{TERM_BYTES_MAX, WORDS, WORDS_FIELD};
use super::packed;
use super::problem::add_reason;
use super::schema::{Field, Kind, Schema};
use crate::domain::dot::Time;

const NAME_BYTES_MAX: usize = 4096;
const POSITION_MAX: usize = i32::MAX as usize;

/// The memory that an index takes for a new term, besides its name and text.
const TERM_MEMORY_BYTES: usize = 72;
/// The memory that a field takes besides its content.
const FIELD_MEMORY_BYTES: usize = 64;
/// A stored value is in the document, in the block of the store, and in the buffer of its file.
const STORED_COPIES: usize = 3;
/// A field is only dropped if it uses at least 1/64 of the memory limit, because each drop scans all fields.
const LARGE_FIELD_DIVISOR: usize = 64;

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
    /// The reasons why values were not indexed.
    pub(crate) omissions: Vec<String>,
    /// The time after which queries ignore it.
    pub(crate) expiry: Option<Time>,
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
    has_value: bool,
    /// The field was too large, so its remaining values are skipped.
    is_dropped: bool,
    memory_bytes: usize,
    next_position: usize,
    terms: String,
    stored: String,
}

struct Memory {
    bytes: usize,
    bytes_max: usize,
}

impl Memory {
    fn take(&mut self, bytes: usize) -> Result<(), BadDocument> {
        self.bytes += bytes;
        if self.bytes > self.bytes_max { Err(BadDocument::too_large()) } else { Ok(()) }
    }
}

pub(super) struct Builder {
    fields: HashMap<String, Values>,
    now: Duration,
    memory: Memory,
    drops_large_fields: bool,
    /// The required fields for which the object has a value that cannot be indexed.
    skipped_required: HashSet<String>,
    omissions: Vec<String>,
}

impl Builder {
    pub(super) fn new(now: Duration, memory_bytes_max: usize) -> Self {
        let memory = Memory { bytes: 0, bytes_max: memory_bytes_max };
        Self {
            fields: HashMap::with_capacity(14),
            now,
            memory,
            drops_large_fields: false,
            skipped_required: HashSet::new(),
            omissions: Vec::new(),
        }
    }

    pub(super) fn dropping_large_fields(self) -> Self {
        Self { drops_large_fields: true, ..self }
    }

    pub(super) fn record_omission(&mut self, reason: impl Into<String>) {
        add_reason(&mut self.omissions, reason.into());
    }

    /// Adds a value to its field, and to those that copy it.
    pub(super) fn add(&mut self, schema: &Schema, name: &[u8], value: &[u8]) -> Result<(), BadDocument> {
        self.add_or_else(schema, name, value, |_, rejection| Err(rejection))
    }

    /// Like [`add`](Self::add), but records an omission for each field that cannot take the value. Fails only at the
    /// memory limit.
    pub(super) fn add_or_skip(&mut self, schema: &Schema, name: &[u8], value: &[u8]) -> Result<(), BadDocument> {
        self.add_or_else(schema, name, value, |builder, rejection| {
            if rejection.is_too_large() {
                return Err(rejection);
            }
            let required = schema.required.iter().find(|(required, _)| required.as_bytes() == name);
            builder.skipped_required.extend(required.map(|(required, _)| required.clone()));
            builder.record_omission(rejection.0);
            Ok(())
        })
    }

    fn add_or_else(
        &mut self,
        schema: &Schema,
        name: &[u8],
        value: &[u8],
        on_error: impl Fn(&mut Self, BadDocument) -> Result<(), BadDocument>,
    ) -> Result<(), BadDocument> {
        let (name, value) = match as_text(name, value) {
            Ok(text) => text,
            Err(_) if is_ignored(schema, &String::from_utf8_lossy(name)) => return Ok(()),
            Err(rejection) => return on_error(self, rejection),
        };
        let mut is_copied = false;
        for (name, value) in schema.copies(name, value) {
            is_copied = true;
            self.add_to(schema, &name, value).or_else(|rejection| on_error(self, rejection))?;
        }
        if is_copied && schema.field(name).is_none() {
            return Ok(());
        }
        self.add_to(schema, name, value).or_else(|rejection| on_error(self, rejection))
    }

    fn add_to(&mut self, schema: &Schema, name: &str, value: &str) -> Result<(), BadDocument> {
        check_name(name.as_bytes())?;
        let field = schema.field(name).ok_or_else(|| BadDocument::of_field(name, "the field is not in the schema"))?;
        if !field.is_indexed && !field.is_stored && field.is_multi_valued {
            return Ok(());
        }
        if let Kind::Place { suffix } = &*field.kind {
            let halves = place(value).ok_or_else(|| BadDocument::of_field(name, "the value is not 'lat,lon'"))?;
            if let (Some(suffix), true) = (suffix, field.is_indexed) {
                self.add_to(schema, &format!("{name}_0{suffix}"), halves.0)?;
                self.add_to(schema, &format!("{name}_1{suffix}"), halves.1)?;
            }
        }
        self.add_value(name, field, value)
    }

    /// Adds a term to a [hidden field](super::map_fields). Fails only at the memory limit.
    pub(super) fn add_term(&mut self, name: &str, term: &str, is_sortable: bool) -> Result<(), BadDocument> {
        static FIELDS: LazyLock<[Field; 2]> = LazyLock::new(|| [false, true].map(Field::hidden));
        // The suffixed field has already been reported.
        if name.len() > NAME_BYTES_MAX || term.len() > TERM_BYTES_MAX {
            return Ok(());
        }
        let is_known = self.fields.get_mut(name).map(|values| values.is_sortable = false).is_some();
        self.add_value(name, &FIELDS[usize::from(is_known || !is_sortable)], term)
    }

    /// Adds a string of a map to [`WORDS`]. Fails only at the memory limit.
    pub(super) fn add_words(&mut self, text: &str) -> Result<(), BadDocument> {
        self.add_value(WORDS, &WORDS_FIELD, text)
    }

    /// Adds the whole value, or nothing of it.
    fn add_value(&mut self, name: &str, field: &Field, value: &str) -> Result<(), BadDocument> {
        let rank = self.fields.len();
        let values = match self.fields.get_mut(name) {
            Some(values) if values.is_dropped => return Ok(()),
            Some(values) if field.is_multi_valued || !values.has_value => values,
            Some(_) => {
                return Err(BadDocument::of_field(
                    name,
                    "the field has several values, but the schema does not declare it multiValued",
                ));
            }
            None => {
                self.memory.bytes += FIELD_MEMORY_BYTES + STORED_COPIES * name.len();
                let (is_text, is_sortable) = (field.text().is_some(), field.is_sortable());
                // The index records the length of a text field in two more terms.
                self.memory.bytes += if is_text { 2 * (TERM_MEMORY_BYTES + name.len()) } else { 0 };
                self.fields.entry(name.into()).or_insert(Values { rank, is_text, is_sortable, ..Values::default() })
            }
        };
        let (bytes_before, terms_length, stored_length) = (self.memory.bytes, values.terms.len(), values.stored.len());
        let added = self.memory.take(0).and_then(|()| values.add(name, field, value, self.now, &mut self.memory));
        let value_bytes = self.memory.bytes - bytes_before;
        let Err(rejection) = added else {
            values.has_value = true;
            values.memory_bytes += value_bytes;
            if field.is_indexed && field.scalar().misreads_as_false(value) {
                let reason = "words such as 'yes' and 'on' are indexed as false: store true instead";
                self.record_omission(BadDocument::of_field(name, reason).0);
            }
            return Ok(());
        };
        roll_back(&mut values.terms, terms_length);
        roll_back(&mut values.stored, stored_length);
        self.memory.bytes = bytes_before;
        if self.drops_large_fields && rejection.is_too_large() && self.drop_largest_field(name, value_bytes) {
            return self.add_value(name, field, value);
        }
        Err(rejection)
    }

    /// Hidden fields are dropped first. The field `growing` counts as `extra_bytes` larger than it is.
    /// Returns `false` if all fields are small.
    fn drop_largest_field(&mut self, growing: &str, extra_bytes: usize) -> bool {
        let size = |name: &str, values: &Values| values.memory_bytes + if name == growing { extra_bytes } else { 0 };
        let bytes_min = self.memory.bytes_max / LARGE_FIELD_DIVISOR;
        let large = self.fields.iter_mut().filter(|(name, values)| size(name, values) > bytes_min);
        let Some((name, values)) =
            large.max_by_key(|(name, values)| (name.starts_with(char::is_control), size(name, values), values.rank))
        else {
            return false;
        };
        self.memory.bytes -= values.memory_bytes;
        *values = Values { is_dropped: true, ..Values::default() };
        let reason = BadDocument::of_field(
            name.trim_start_matches(char::is_control),
            "the field is too large for the search memory limit",
        );
        self.record_omission(reason.0);
        true
    }

    pub(super) fn finish(mut self, schema: &Schema) -> Result<Document, BadDocument> {
        for (name, default) in &schema.required {
            // A default must not replace a value that was skipped.
            if !self.fields.contains_key(name) && !self.skipped_required.contains(name) {
                let default = default.as_ref().ok_or_else(|| BadDocument::of_field(name, "it is required"))?;
                self.add_to(schema, name, default)?;
            }
        }
        let mut fields: Vec<_> = self.fields.into_iter().collect();
        fields.sort_unstable_by_key(|(_, values)| values.rank);
        let mut document =
            Document { memory_bytes: self.memory.bytes, omissions: self.omissions, ..Document::default() };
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
    ) -> Result<(), BadDocument> {
        let scalar = field.scalar();
        let invalid = || BadDocument::of_field(name, scalar.mismatch_reason(value));
        let value = &*field.canonical_value(value);
        let term = scalar.term(value, now).ok_or_else(invalid)?;
        if field.is_stored {
            let text = scalar.text(&term);
            memory.take(STORED_COPIES * (text.len() + 2))?;
            packed::push(&mut self.stored, 0, &text);
        }
        let first_position = self.next_position;
        let mut index = |position: usize, term: &str| {
            if term.len() > TERM_BYTES_MAX {
                return Err(BadDocument::of_field(name, format_args!("a term is longer than {TERM_BYTES_MAX} bytes")));
            }
            if first_position + position > POSITION_MAX {
                return Err(BadDocument::of_field(name, "the field has too many values"));
            }
            memory.take(TERM_MEMORY_BYTES + (name.len() + 2 * term.len()) * if self.is_sortable { 2 } else { 1 })?;
            packed::push(&mut self.terms, first_position + position, term);
            Ok(())
        };
        match &*field.kind {
            Kind::Scalar(_) | Kind::Uuid if field.is_indexed => index(0, &term)?,
            Kind::Text(text) if field.is_indexed => {
                let positions = text.index.tokens(value, |reason| BadDocument::of_field(name, reason), index)?;
                self.next_position += positions + text.gap;
            }
            _ => {}
        }
        Ok(())
    }
}

/// Truncates a list, and frees the memory of the removed part if that part was large.
fn roll_back(list: &mut String, length: usize) {
    list.truncate(length);
    list.shrink_to(2 * length);
}

fn is_ignored(schema: &Schema, name: &str) -> bool {
    schema.field(name).is_some_and(|field| !field.is_indexed && !field.is_stored)
        && schema.copies(name, "").next().is_none()
}

fn as_text<'a>(name: &'a [u8], value: &'a [u8]) -> Result<(&'a str, &'a str), BadDocument> {
    check_name(name)?;
    let text = str::from_utf8(name).ok().zip(str::from_utf8(value).ok());
    text.ok_or_else(|| BadDocument::of_field(name, "the field's name or value is not UTF-8"))
}

fn check_name(name: &[u8]) -> Result<(), BadDocument> {
    if name.len() > NAME_BYTES_MAX {
        return Err(BadDocument::of_field(name, format_args!("the field name is longer than {NAME_BYTES_MAX} bytes")));
    }
    Ok(())
}

/// Returns the latitude and longitude of `lat,lon` or `lon lat`.
fn place(value: &str) -> Option<(&str, &str)> {
    let is_within = |half: &str, degrees| half.trim().parse::<f64>().is_ok_and(|half| half.abs() <= degrees);
    let halves = value.split_once(',').or_else(|| value.trim().split_once(' ').map(|(x, y)| (y, x)));
    halves.filter(|(latitude, longitude)| is_within(latitude, 90.0) && is_within(longitude, 180.0))
}
