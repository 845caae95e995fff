//! Indexes the values of a map under the names of its document.

use bytes::Bytes;

use super::formats::descend;
use crate::domain::datatype::document::{Event, LIST_DEPTH_MAX, Leaf, items, parse_name};
use crate::search::solr::document::Builder;
use crate::search::solr::error::BadDocument;
use crate::search::solr::map_fields::{self, MARKS, PREFIX};
use crate::search::solr::schema::Schema;

/// The position in a document.
pub(super) struct MapDocument {
    /// The hidden field of the current name.
    field: Vec<u8>,
    /// The suffixed field of that name, without its last suffix.
    stem: Vec<u8>,
    /// The lengths of both at the beginning of each open object or set.
    outer: Vec<(usize, usize)>,
    /// How many of a counter and a register the current name has.
    pub(super) number_fields: u8,
    indexes_members: bool,
}

impl MapDocument {
    pub(super) fn new() -> Self {
        let field = PREFIX.to_string().into_bytes();
        Self { outer: vec![(field.len(), 0)], field, stem: Vec::new(), number_fields: 0, indexes_members: false }
    }

    /// Fails only at the memory limit.
    pub(super) fn take(&mut self, event: Event<'_>, schema: &Schema, builder: &mut Builder) -> Result<(), BadDocument> {
        match event {
            Event::Name(name) => {
                self.truncate();
                self.field.extend_from_slice(name);
                self.stem.extend_from_slice(name);
                self.number_fields = 0;
            }
            Event::Object => {
                self.field.push(b'.');
                self.stem.extend_from_slice(b"_map.");
                self.outer.push((self.field.len(), self.stem.len()));
            }
            Event::Set => {
                self.indexes_members = self.is_indexed(schema, "_set");
                self.outer.push((self.field.len(), self.stem.len()));
            }
            Event::End => {
                self.truncate();
                self.outer.pop();
                if self.stem.ends_with(b"_map.") && self.field.ends_with(b".") {
                    self.field.pop();
                    self.stem.truncate(self.stem.len() - b"_map.".len());
                }
            }
            Event::Member(member) if self.indexes_members => {
                self.add(&Leaf::of_text(Bytes::copy_from_slice(member)), 0, builder)?;
            }
            Event::Leaf(leaf) => {
                let suffixes: &[_] = match leaf {
                    Leaf::Boolean(_) => &["_flag"],
                    Leaf::Number(_) => &["_counter", "_register"],
                    _ => &["_register"],
                };
                if suffixes.iter().any(|suffix| self.is_indexed(schema, suffix)) {
                    self.add(&leaf, LIST_DEPTH_MAX, builder)?;
                }
                if let (Leaf::Number(_), 2, Ok(stem)) = (leaf, self.number_fields, str::from_utf8(&self.stem)) {
                    builder.add_term(MARKS, &map_fields::split_term(stem), false)?;
                }
            }
            // A register that has a sibling is no part of the counter's number.
            Event::Sibling => self.number_fields = 0,
            Event::Member(_) => {}
        }
        Ok(())
    }

    fn truncate(&mut self) {
        let (field, stem) = self.outer.last().copied().unwrap_or_default();
        self.field.truncate(field);
        self.stem.truncate(stem);
    }

    /// A value is left out if the schema ignores its suffixed field, or splits that field into words.
    fn is_indexed(&self, schema: &Schema, suffix: &str) -> bool {
        let field = str::from_utf8(&self.stem).ok().and_then(|stem| schema.field(&[stem, suffix].concat()));
        field.is_some_and(|field| field.is_indexed && field.text().is_none())
    }

    fn add(&mut self, leaf: &Leaf, depth_left: usize, builder: &mut Builder) -> Result<(), BadDocument> {
        match leaf {
            Leaf::Bytes(_) => Ok(()),
            Leaf::List(_) | Leaf::Object(_) if depth_left == 0 => Ok(()),
            Leaf::List(json) | Leaf::Object(json) => items(json).try_for_each(|(key, item)| {
                let name = key.and_then(|key| parse_name(&key.into()));
                let length = name.map_or(self.field.len(), |name| descend(&mut self.field, b'.', &name));
                let added = self.add(&item, depth_left - 1, builder);
                self.field.truncate(length);
                added
            }),
            _ => str::from_utf8(&self.field).map_or(Ok(()), |field| {
                builder.add_term(field, &map_fields::term(leaf), depth_left == LIST_DEPTH_MAX && *leaf != Leaf::Null)
            }),
        }
    }
}
