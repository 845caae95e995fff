//! The document of a counter, set, map or HyperLogLog, which is made while its value is read.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use super::formats::descend;
use super::map_document::MapDocument;
use super::object::{self, Documents};
use crate::domain::cell::FieldKind;
use crate::domain::datatype::DataType;
use crate::domain::datatype::document::{Event, Reader};
use crate::domain::datatype::value::{Full, Part, ValueSink};
use crate::domain::key::ObjectName;
use crate::domain::tag::Tag;
use crate::search::solr::document::Builder;
use crate::search::solr::error::BadDocument;
use crate::search::solr::map_fields::MARKS;
use crate::search::solr::schema::Schema;

/// A sink that skips the values that cannot be indexed. It is full once the document exceeds its memory limit.
pub(crate) struct DataTypeExtractor {
    schema: Arc<Schema>,
    name: ObjectName,
    builder: Result<Builder, BadDocument>,
    /// The name of the field that gets the next value.
    path: Vec<u8>,
    /// Its length before each open field of a map.
    lengths: Vec<usize>,
    /// Set for a map.
    document: Option<(Reader, MapDocument)>,
    /// Whether the next register was written as bytes, so nobody expects it to be indexed as text.
    has_bytes: bool,
}

impl DataTypeExtractor {
    pub(crate) fn new(
        schema: Arc<Schema>,
        name: &ObjectName,
        data_type: DataType,
        now: Duration,
        memory_bytes_max: usize,
    ) -> Self {
        let path = match data_type {
            DataType::Counter => "counter",
            DataType::Set => "set",
            DataType::GSet => "gset",
            DataType::Hll => "hll",
            DataType::Map => "",
        };
        let builder = Ok(Builder::new(now, memory_bytes_max));
        let document = (data_type == DataType::Map).then(|| (Reader::default(), MapDocument::new()));
        Self { schema, name: name.clone(), builder, path: path.into(), lengths: Vec::new(), document, has_bytes: false }
    }

    /// At the memory limit, drops the largest fields instead of rejecting the object.
    pub(crate) fn dropping_large_fields(self) -> Self {
        Self { builder: self.builder.map(Builder::dropping_large_fields), ..self }
    }

    pub(crate) fn finish(mut self) -> Result<Documents, BadDocument> {
        // The builder keeps the reason why it is full.
        _ = self.read_document(|reader, mut emit| reader.flush(&mut emit));
        let mut builder = self.builder?;
        if self.document.is_some() {
            builder.add_term(MARKS, "", false)?;
        }
        Ok(Documents(vec![object::finish(builder, &self.schema, &self.name, None)?]))
    }

    fn read_document(&mut self, read: impl FnOnce(&mut Reader, &mut dyn FnMut(Event<'_>))) -> Result<(), Full> {
        let Self { document: Some((reader, document)), builder, schema, .. } = self else { return Ok(()) };
        read(reader, &mut |event| {
            if let Some(rejection) =
                builder.as_mut().ok().and_then(|builder| document.take(event, schema, builder).err())
            {
                *builder = Err(rejection);
            }
        });
        builder.as_ref().map(drop).map_err(|_| Full)
    }

    fn add(&mut self, value: &[u8]) -> Result<(), Full> {
        let added = self.builder.as_mut().map_err(|_| Full)?.add_or_skip(&self.schema, &self.path, value);
        added.map_err(|rejection| {
            self.builder = Err(rejection);
            Full
        })
    }
}

impl ValueSink for DataTypeExtractor {
    fn take(&mut self, part: Part<'_>) -> Result<(), Full> {
        if !matches!(part, Part::FieldStart(_)) {
            self.read_document(|reader, mut emit| reader.take(part, &mut emit))?;
        }
        if let (Part::Counter(_) | Part::Register(_), Some((_, document))) = (part, &mut self.document) {
            document.number_fields += 1;
        }
        match part {
            Part::Counter(number) => self.add(number.to_string().as_bytes())?,
            Part::Hll(number) => self.add(number.to_string().as_bytes())?,
            Part::Flag(is_enabled) => self.add(if is_enabled { b"true" } else { b"false" })?,
            Part::Register(Some(value)) if mem::take(&mut self.has_bytes) && str::from_utf8(value).is_err() => {}
            Part::Member(value) | Part::Register(Some(value)) => self.add(value)?,
            Part::Register(None) => {}
            Part::FieldStart(field) => self.take_field_start(&field.name, field.kind)?,
            Part::FieldEnd => self.path.truncate(self.lengths.pop().unwrap_or_default()),
        }
        Ok(())
    }

    fn take_field_start(&mut self, name: &[u8], kind: FieldKind) -> Result<(), Full> {
        self.read_document(|reader, mut emit| reader.take_field_start(name, kind, &mut emit))?;
        self.lengths.push(descend(&mut self.path, b'.', name));
        self.path.extend_from_slice(match kind {
            FieldKind::Counter => b"_counter",
            FieldKind::Register => b"_register",
            FieldKind::Map => b"_map",
            FieldKind::Flag => b"_flag",
            FieldKind::Set => b"_set",
        });
        Ok(())
    }

    fn take_member(&mut self, member: &[u8]) -> Result<(), Full> {
        self.read_document(|_, emit| emit(Event::Member(member)))?;
        self.add(member)
    }

    fn take_tag(&mut self, tag: Tag) {
        self.has_bytes = tag == Tag::Bytes;
        self.document.iter_mut().for_each(|(reader, _)| reader.take_tag(tag));
    }
}
