//! Encodes the values of data types as JSON.

use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Full, Kind, Part, ValueSink};

/// The kinds of fields, and the suffixes of their names.
const KINDS: [(FieldKind, &str); 5] = [
    (FieldKind::Counter, "_counter"),
    (FieldKind::Set, "_set"),
    (FieldKind::Register, "_register"),
    (FieldKind::Flag, "_flag"),
    (FieldKind::Map, "_map"),
];

/// The field for a name in JSON. The suffix of the name is the kind of the field. `None` if there is no such suffix.
pub(crate) fn field(name: &[u8]) -> Option<FieldName> {
    KINDS.iter().find_map(|&(kind, suffix)| {
        let name = name.strip_suffix(suffix.as_bytes())?;
        Some(FieldName { name: bytes::Bytes::copy_from_slice(name), kind })
    })
}

/// Appends a text in quotes. JSON can only have UTF-8, so other bytes are replaced with a special character. The rest
/// of the answer stays useful.
pub(crate) fn push_text(out: &mut Vec<u8>, bytes: &[u8]) {
    // Writes to memory never fail.
    let _ = serde_json::to_writer(&mut *out, &String::from_utf8_lossy(bytes));
}

/// Builds the JSON text while the value is read.
#[derive(Debug)]
pub(crate) struct JsonValue {
    written: Vec<u8>,
    size_bytes_max: usize,
    /// The value itself, and the nested fields around the current position.
    open: Vec<Kind>,
}

impl JsonValue {
    /// A value with a size limit in bytes.
    pub(crate) fn new(data_type: DataType, size_bytes_max: usize) -> Self {
        let mut value = Self { written: Vec::new(), size_bytes_max, open: Vec::new() };
        value.begin(Kind::Root(data_type));
        value
    }

    fn begin(&mut self, kind: Kind) {
        if kind.is_map() {
            self.written.push(b'{');
        } else if kind.is_set() {
            self.written.push(b'[');
        }
        self.open.push(kind);
    }

    fn end(&mut self) {
        match self.open.pop() {
            Some(kind) if kind.is_map() => self.written.push(b'}'),
            Some(kind) if kind.is_set() => self.written.push(b']'),
            _ => {}
        }
    }

    fn separate(&mut self) {
        if !matches!(self.written.last(), None | Some(b'{' | b'[')) {
            self.written.push(b',');
        }
    }

    /// The JSON text. The whole value must have been read.
    pub(crate) fn finish(mut self) -> Vec<u8> {
        if self.written.is_empty() {
            // A counter or HyperLogLog without any value counts as 0.
            self.written.push(b'0');
        }
        self.end();
        self.written
    }
}

impl ValueSink for JsonValue {
    fn take(&mut self, part: Part<'_>) -> Result<(), Full> {
        match part {
            Part::Counter(sum) => self.written.extend_from_slice(sum.to_string().as_bytes()),
            Part::Hll(estimate) => self.written.extend_from_slice(estimate.to_string().as_bytes()),
            Part::Flag(enabled) => self.written.extend_from_slice(if enabled { b"true" } else { b"false" }),
            Part::Register(Some(value)) => push_text(&mut self.written, value),
            Part::Register(None) => self.written.extend_from_slice(b"null"),
            Part::Member(member) => {
                self.separate();
                push_text(&mut self.written, member);
            }
            Part::FieldStart(field) => {
                self.separate();
                let suffix = KINDS.iter().find(|(kind, _)| *kind == field.kind).map_or("", |(_, suffix)| suffix);
                push_text(&mut self.written, &[&field.name[..], suffix.as_bytes()].concat());
                self.written.push(b':');
                self.begin(Kind::Field(field.kind));
            }
            Part::FieldEnd => self.end(),
        }
        if self.written.len() > self.size_bytes_max { Err(Full) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(data_type: DataType, parts: &[Part<'_>]) -> String {
        let mut value = JsonValue::new(data_type, 1000);
        for part in parts {
            value.take(*part).unwrap();
        }
        String::from_utf8(value.finish()).unwrap()
    }

    #[test]
    fn values_are_written_in_their_form() {
        let (a, odd) = ("a".into(), bytes::Bytes::from_static(b"[\"\xff"));
        assert_eq!(written(DataType::Counter, &[Part::Counter(-3)]), "-3");
        assert_eq!(written(DataType::Counter, &[]), "0");
        assert_eq!(written(DataType::Set, &[]), "[]");
        assert_eq!(written(DataType::GSet, &[Part::Member(&odd), Part::Member(&a)]), "[\"[\\\"\u{fffd}\",\"a\"]");
        assert_eq!(written(DataType::Map, &[]), "{}");
        let fields = ["m_map", "s_set", "t_set", "f_flag", "r_register"].map(|name| field(name.as_bytes()).unwrap());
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
    fn a_value_that_is_too_large_ends_early() {
        let mut value = JsonValue::new(DataType::Set, 10);
        assert_eq!(value.take(Part::Member(&"123456".into())), Ok(()));
        assert_eq!(value.take(Part::Member(&"1".into())), Err(Full));
    }
}
