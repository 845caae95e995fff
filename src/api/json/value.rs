//! Encodes the values of data types as JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value as Json, json};

use super::document_writer::DocumentWriter;
use super::text::{Encoded, enclosed, push_text, text_bytes};
use super::{Dialect, field};
use crate::domain::cell::FieldKind;
use crate::domain::datatype::DataType;
use crate::domain::datatype::document::{Event, Reader};
use crate::domain::datatype::value::{Full, Kind, Part, ValueSink};
use crate::domain::selection::Observation;
use crate::domain::tag::Tag;

/// A longer text changes its owner, and is not copied.
const COPIED_BYTES_MAX: usize = 64 * 1024;

/// Enough for a small map with its type and context.
const TYPICAL_BYTES: usize = 512;

/// Bytes as text if they are, and otherwise as `{"base64": "…"}`.
pub(crate) fn bytes(value: &[u8]) -> Json {
    std::str::from_utf8(value).map_or_else(|_| json!({ "base64": base64(value) }), Json::from)
}

/// Bytes as base64, for contexts.
pub(crate) fn base64(value: &[u8]) -> String {
    BASE64.encode(value)
}

/// Builds the JSON text while the value is read.
#[derive(Debug)]
pub(crate) struct JsonValue {
    written: Vec<u8>,
    dialect: Dialect,
    size_bytes_max: usize,
    /// The value itself, and the nested fields around the current position.
    open: Vec<Kind>,
    /// Whether the next member or field is the first of its set or map.
    is_first: bool,
    /// The size of the text that is no longer in `written`.
    moved_bytes: usize,
    /// Whether it has met bytes for which its dialect has no form.
    has_gaps: bool,
    /// Set if the value is written as a document.
    document: Option<Box<(Reader, DocumentWriter)>>,
    pub(crate) observation: Option<Box<Observation>>,
}

impl JsonValue {
    /// A value with a size limit in bytes.
    pub(crate) fn new(kind: Kind, dialect: Dialect, size_bytes_max: usize) -> Self {
        let (written, open) = (Vec::with_capacity(TYPICAL_BYTES), Vec::new());
        let mut value = Self {
            written,
            dialect,
            size_bytes_max,
            open,
            is_first: true,
            moved_bytes: 0,
            has_gaps: false,
            document: None,
            observation: None,
        };
        value.begin(kind);
        value
    }

    /// A map, or a set inside a map, in the form of a document.
    pub(crate) fn document(kind: Kind, size_bytes_max: usize) -> Self {
        let mut value = Self::new(kind, Dialect::Web, size_bytes_max);
        let mut writer = DocumentWriter::default();
        value.written.clear();
        writer.write(if kind.is_map() { Event::Object } else { Event::Set }, &mut value.written);
        Self { document: Some(Box::new((Reader::default(), writer))), ..value }
    }

    /// The value of a whole object in `/v1`.
    pub(crate) fn of_object(data_type: DataType, as_document: bool, size_bytes_max: usize) -> Self {
        match data_type {
            DataType::Map if as_document => Self::document(Kind::Root(data_type), size_bytes_max),
            _ => Self::new(Kind::Root(data_type), Dialect::Web, size_bytes_max),
        }
    }

    /// Whether a field with this name would continue the last value of a document.
    pub(crate) fn is_at(&self, name: &[u8]) -> bool {
        self.document.as_ref().is_some_and(|document| document.0.is_at(name))
    }

    fn begin(&mut self, kind: Kind) {
        if kind.is_map() {
            self.written.push(b'{');
        } else if kind.is_set() {
            self.written.push(b'[');
        }
        self.open.push(kind);
        self.is_first = true;
    }

    fn end(&mut self) {
        match self.open.pop() {
            Some(kind) if kind.is_map() => self.written.push(b'}'),
            Some(kind) if kind.is_set() => self.written.push(b']'),
            _ => {}
        }
        self.is_first = false;
    }

    fn separate(&mut self) {
        if !std::mem::take(&mut self.is_first) {
            self.written.push(b',');
        }
    }

    fn push_bytes(&mut self, value: &[u8]) -> Result<(), Full> {
        let Some(encoded) = Encoded::new(value, self.dialect, self.size_bytes()) else {
            self.has_gaps = true;
            return Ok(());
        };
        self.check_size(encoded.size_bytes)?;
        encoded.push(&mut self.written);
        Ok(())
    }

    fn push_integer(&mut self, integer: impl ToString, magnitude: u64) {
        let digits = integer.to_string();
        if self.dialect == Dialect::Web && magnitude >= 1 << f64::MANTISSA_DIGITS {
            push_text(&mut self.written, digits.as_bytes());
        } else {
            self.written.extend_from_slice(digits.as_bytes());
        }
    }

    fn check_size(&self, more_bytes: usize) -> Result<(), Full> {
        if self.size_bytes() + more_bytes > self.size_bytes_max { Err(Full) } else { Ok(()) }
    }

    /// Whether the text lacks bytes that are not UTF-8, and so is of no use. Only Riak's dialect cannot show them.
    pub(crate) fn has_gaps(&self) -> bool {
        self.has_gaps
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.moved_bytes + self.written.len()
    }

    /// Moves the text that it has so far to the end of another one, unless the text may still change.
    pub(crate) fn move_to(&mut self, out: &mut Vec<u8>) {
        if self.document.as_mut().is_some_and(|document| !document.1.release()) {
            return;
        }
        self.moved_bytes += self.written.len();
        if self.written.len() > out.len().max(COPIED_BYTES_MAX) {
            *out = enclosed(out, std::mem::take(&mut self.written), b"");
        } else {
            out.append(&mut self.written);
        }
    }

    /// The JSON text of an object with the type, the whole value, and the context if there is one.
    pub(crate) fn finish_typed(self, data_type: DataType, context: Option<&[u8]>) -> Vec<u8> {
        let head = format!("{{\"type\":\"{}\",\"value\":", data_type.name());
        let context = context.map(|context| format!(",\"context\":\"{}\"", base64(context))).unwrap_or_default();
        enclosed(head.as_bytes(), self.finish(), (context + "}").as_bytes())
    }

    /// The JSON text. The whole value must have been read.
    pub(crate) fn finish(mut self) -> Vec<u8> {
        if let Some((reader, writer)) = self.document.as_deref_mut() {
            reader.flush(&mut |event| writer.write(event, &mut self.written));
            writer.write(Event::End, &mut self.written);
            return self.written;
        }
        if self.size_bytes() == 0 {
            // A counter or HyperLogLog without any value counts as 0.
            self.written.push(b'0');
        }
        self.end();
        self.written
    }
}

impl ValueSink for JsonValue {
    fn observation(&mut self) -> Option<&mut Observation> {
        self.observation.as_deref_mut()
    }

    fn take(&mut self, part: Part<'_>) -> Result<(), Full> {
        if self.document.is_some() {
            // A register is held back, so its size is checked when it arrives.
            let held_bytes = if let Part::Register(Some(text)) = part { text_bytes(text) } else { 0 };
            self.check_size(held_bytes)?;
        }
        if let Some((reader, writer)) = self.document.as_deref_mut() {
            reader.take(part, &mut |event| writer.write(event, &mut self.written));
            return self.check_size(0);
        }
        match part {
            Part::Counter(sum) => self.push_integer(sum, sum.unsigned_abs()),
            Part::Hll(estimate) => self.push_integer(estimate, estimate),
            Part::Flag(enabled) => self.written.extend_from_slice(if enabled { b"true" } else { b"false" }),
            Part::Register(Some(value)) => self.push_bytes(value)?,
            Part::Register(None) => self.written.extend_from_slice(b"null"),
            Part::Member(member) => return self.take_member(member),
            Part::FieldStart(field) => return self.take_field_start(&field.name, field.kind),
            Part::FieldEnd => self.end(),
        }
        self.check_size(0)
    }

    fn take_field_start(&mut self, name: &[u8], kind: FieldKind) -> Result<(), Full> {
        if let Some((reader, writer)) = self.document.as_deref_mut() {
            reader.take_field_start(name, kind, &mut |event| writer.write(event, &mut self.written));
            return self.check_size(0);
        }
        self.separate();
        let text = field::text(name, kind, self.dialect);
        match self.dialect {
            Dialect::Riak => self.push_bytes(&text)?,
            _ => push_text(&mut self.written, &text),
        }
        self.written.push(b':');
        self.begin(Kind::Field(kind));
        self.check_size(0)
    }

    fn take_member(&mut self, member: &[u8]) -> Result<(), Full> {
        if let Some((_, writer)) = self.document.as_deref_mut() {
            writer.write(Event::Member(member), &mut self.written);
            return self.check_size(0);
        }
        self.separate();
        self.push_bytes(member)
    }

    fn take_tag(&mut self, tag: Tag) {
        self.document.iter_mut().for_each(|document| document.0.take_tag(tag));
    }

    fn room_bytes(&self) -> Option<usize> {
        (!self.has_gaps).then(|| self.size_bytes_max.saturating_sub(self.size_bytes()))
    }

    fn restart(&mut self, size_bytes_max: usize) {
        if let Some(kind) = self.open.first() {
            *self = match self.document {
                Some(_) => Self::document(*kind, size_bytes_max),
                None => Self::new(*kind, self.dialect, size_bytes_max),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::cell::FieldName;

    fn written(data_type: DataType, parts: &[Part<'_>]) -> String {
        let mut value = JsonValue::new(Kind::Root(data_type), Dialect::Riak, 1000);
        for part in parts {
            value.take(*part).unwrap();
        }
        String::from_utf8(value.finish()).unwrap()
    }

    #[test]
    fn values_are_written_in_their_form() {
        let (a, odd) = ("a".into(), bytes::Bytes::from("[\"ö\u{7f}🌊"));
        assert_eq!(written(DataType::Counter, &[Part::Counter(-3)]), "-3");
        assert_eq!(written(DataType::Counter, &[]), "0");
        assert_eq!(written(DataType::Hll, &[Part::Hll(u64::MAX)]), "18446744073709551615");
        assert_eq!(written(DataType::Set, &[]), "[]");
        assert_eq!(
            written(DataType::GSet, &[Part::Member(&odd), Part::Member(&a)]),
            r#"["[\"\u00f6\u007f\ud83c\udf0a","a"]"#
        );
        assert_eq!(written(DataType::Map, &[]), "{}");
        let fields = ["m_map", "s_set", "t_set", "f_flag", "r_register"]
            .map(|name| field::parse(name.as_bytes(), Dialect::Riak).unwrap());
        let [map, set, other, flag, register] = &fields;
        let parts = [
            Part::FieldStart(map),
            Part::FieldStart(set),
            Part::Member(&a),
            Part::FieldEnd,
            Part::FieldStart(other),
            Part::FieldEnd,
            Part::FieldEnd,
            Part::FieldStart(flag),
            Part::Flag(false),
            Part::FieldEnd,
            Part::FieldStart(register),
            Part::Register(None),
            Part::FieldEnd,
        ];
        let expected = r#"{"m_map":{"s_set":["a"],"t_set":[]},"f_flag":false,"r_register":null}"#;
        assert_eq!(written(DataType::Map, &parts), expected);
    }

    #[test]
    fn the_extended_dialect_writes_any_bytes_and_reads_its_names_back() {
        let mut value = JsonValue::new(Kind::Root(DataType::Map), Dialect::Extended, 1000);
        for name in [&b"a"[..], b"base64:x", b"\xff"] {
            let set = FieldName { name: name.into(), kind: FieldKind::Set };
            assert_eq!(
                field::parse(&field::text(&set.name, set.kind, Dialect::Extended), Dialect::Extended).as_ref(),
                Ok(&set)
            );
            for part in [Part::FieldStart(&set), Part::Member(&set.name), Part::FieldEnd] {
                value.take(part).unwrap();
            }
        }
        let expected =
            r#"{"a_set":["a"],"base64:YmFzZTY0Ong=_set":["base64:x"],"base64:/w==_set":[{"base64":"/w=="}]}"#;
        assert_eq!(value.finish(), expected.as_bytes());
        assert_eq!(field::parse(b"base64:/w==_set", Dialect::Riak).unwrap().name, "base64:/w==");
    }

    #[test]
    fn a_value_that_is_too_large_ends_early() {
        let mut value = JsonValue::new(Kind::Root(DataType::Set), Dialect::Riak, 10);
        assert_eq!(value.take(Part::Member(&"123456".into())), Ok(()));
        assert_eq!(value.take(Part::Member(&"1".into())), Err(Full));
    }
}
