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
    /// How the members of the current set are indexed.
    members: Option<Indexing>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Indexing {
    /// The schema splits the suffixed field into words, so there are no whole values.
    Words,
    ValuesAndWords,
}

impl MapDocument {
    pub(super) fn new() -> Self {
        let field = PREFIX.to_string().into_bytes();
        Self { outer: vec![(field.len(), 0)], field, stem: Vec::new(), number_fields: 0, members: None }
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
                self.members = self.indexing(schema, "_set");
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
            Event::Member(member) if let Some(indexing) = self.members => {
                self.add(&Leaf::of_text(Bytes::copy_from_slice(member)), indexing, 0, builder)?;
            }
            Event::Leaf(leaf) => {
                let suffixes: &[_] = match leaf {
                    Leaf::Boolean(_) => &["_flag"],
                    Leaf::Number(_) => &["_counter", "_register"],
                    _ => &["_register"],
                };
                if let Some(indexing) = suffixes.iter().filter_map(|suffix| self.indexing(schema, suffix)).max() {
                    self.add(&leaf, indexing, LIST_DEPTH_MAX, builder)?;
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

    /// A value is left out if the schema ignores its suffixed field.
    fn indexing(&self, schema: &Schema, suffix: &str) -> Option<Indexing> {
        let field = schema.field(&[str::from_utf8(&self.stem).ok()?, suffix].concat())?;
        field.is_indexed.then(|| if field.text().is_some() { Indexing::Words } else { Indexing::ValuesAndWords })
    }

    fn add(
        &mut self,
        leaf: &Leaf,
        indexing: Indexing,
        depth_left: usize,
        builder: &mut Builder,
    ) -> Result<(), BadDocument> {
        if let Leaf::String(text) = leaf {
            builder.add_words(&String::from_utf8_lossy(text))?;
        }
        match leaf {
            Leaf::Bytes(_) => Ok(()),
            Leaf::List(_) | Leaf::Object(_) if depth_left == 0 => Ok(()),
            Leaf::List(json) | Leaf::Object(json) => items(json).try_for_each(|(key, item)| {
                let name = key.and_then(|key| parse_name(&key.into()));
                let length = name.map_or(self.field.len(), |name| descend(&mut self.field, b'.', &name));
                let added = self.add(&item, indexing, depth_left - 1, builder);
                self.field.truncate(length);
                added
            }),
            _ if indexing == Indexing::Words => Ok(()),
            _ => str::from_utf8(&self.field).map_or(Ok(()), |field| {
                builder.add_term(field, &map_fields::term(leaf), depth_left == LIST_DEPTH_MAX && *leaf != Leaf::Null)
            }),
        }
    }
}
