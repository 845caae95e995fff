//! Writes the lines of an object. The caller may send any part of them as soon as it is written.

use std::mem;

use bytes::Bytes;
use serde_json::json;

use super::weight::Weight;
use crate::api::json::text::{push_bytes, push_list};
use crate::api::json::value::{JsonValue, base64};
use crate::api::json::{Dialect, content};
use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::content::Content;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Full, Kind, Part, ValueSink};
use crate::domain::dot::Time;
use crate::domain::hll::{Form, Registers};
use crate::domain::key::ObjectName;
use crate::domain::tag::Tag;

/// Every line that is written begins with this.
pub(crate) const LINE_START: &str = r#"{"bucket_type":"#;

// After so many members and fields, or bytes, a value goes on in another line. This bounds the memory of both sides.
pub(super) const LINE_ELEMENTS_MAX: usize = 1024 * 1024;
const FULL_LINE_BYTES: usize = 32 * 1024 * 1024;

/// Appends the beginning of a line.
fn push_head(out: &mut Vec<u8>, name: &ObjectName, siblings: &[&Content]) {
    let parts = [&name.bucket.bucket_type, &name.bucket.bucket, &name.key];
    for (before, part) in [LINE_START, r#","bucket":"#, r#","key":"#].into_iter().zip(parts) {
        out.extend_from_slice(before.as_bytes());
        push_bytes(out, part);
    }
    if !siblings.is_empty() {
        out.extend_from_slice(br#","siblings":"#);
        push_list(out, siblings.iter().copied(), content::push);
    }
}

/// Appends the line of an object without a data type.
pub(crate) fn write_plain(name: &ObjectName, siblings: &[&Content], out: &mut Vec<u8>) {
    push_head(out, name, siblings);
    out.extend_from_slice(b"}\n");
}

/// Appends the lines of an object with a data type, while its value is read.
pub(crate) struct ValueLines<'a> {
    name: &'a ObjectName,
    data_type: DataType,
    /// The time of the last update, if each line is to have it.
    updated: Option<Time>,
    value: JsonValue,
    /// The fields around the current position. A register is begun only with its value, whose size counts.
    open: Vec<FieldName>,
    register: Option<FieldName>,
    /// The tag of that register.
    tag: Option<Tag>,
    /// The deadline of the map, until it has been written. The first line must have it.
    deadline: Option<(FieldName, Bytes)>,
    as_document: bool,
    /// The types of the line's tagged registers, and the number of fields in `open` that have begun in it.
    types: Option<(JsonValue, usize)>,
    /// An estimate for the text of the line that `weight` has not seen.
    held_weight: usize,
    elements: usize,
    elements_max: usize,
    weight: Weight,
    weight_max: usize,
    pub(crate) out: &'a mut Vec<u8>,
}

impl<'a> ValueLines<'a> {
    /// Begins the first line. Lines are kept so small that `import_bytes_max` of memory are enough to import each.
    pub(crate) fn new(
        (name, siblings): (&'a ObjectName, &[&Content]),
        (data_type, updated): (DataType, Option<Time>),
        as_document: bool,
        import_bytes_max: usize,
        out: &'a mut Vec<u8>,
    ) -> Self {
        let as_document = as_document && data_type == DataType::Map;
        let mut lines = Self {
            name,
            data_type,
            updated,
            value: empty(data_type, as_document),
            open: Vec::new(),
            register: None,
            tag: None,
            deadline: None,
            as_document,
            types: None,
            held_weight: 0,
            elements: 0,
            elements_max: LINE_ELEMENTS_MAX,
            weight: Weight::default(),
            weight_max: import_bytes_max / 8 * 7,
            out,
        };
        lines.begin_line(siblings, "");
        lines
    }

    /// An import decides by the first line whether the map has expired, so that line gets a copy of the deadline.
    pub(crate) fn with_deadline(self, deadline: Option<(FieldName, Bytes)>) -> Self {
        Self { deadline, ..self }
    }

    /// Ends the last line. A HyperLogLog comes with its registers, since they do not follow from its estimate.
    pub(crate) fn finish(mut self, registers: Option<&Registers>) {
        self.end_line(&registers.map_or_else(String::new, |registers| {
            let form = if registers.form() == Form::Sparse { "sparse" } else { "dense" };
            let json = json!({ "precision": registers.precision(), form: { "base64": base64(registers.packed()) } });
            format!(r#","registers":{json}"#)
        }));
    }

    fn begin_line(&mut self, siblings: &[&Content], more: &str) {
        let start = self.out.len();
        push_head(self.out, self.name, siblings);
        let updated = self.updated.map_or_else(String::new, |time| format!(r#","last_modified_us":{}"#, time.0));
        let member = if self.as_document { "document" } else { "value" };
        self.out.extend(format!(r#"{more}{updated},"type":"{}","{member}":"#, self.data_type.name()).bytes());
        (self.elements, self.weight, self.held_weight) = (0, Weight::default(), 0);
        self.weight.add(&self.out[start..]);
    }

    fn end_line(&mut self, tail: &str) {
        let rest = mem::replace(&mut self.value, empty(self.data_type, self.as_document)).finish();
        let types = self.types.take().map_or_else(Vec::new, |(mut types, depth)| {
            (0..depth).for_each(|_| _ = types.take(Part::FieldEnd));
            [br#","types":"#, &types.finish()[..]].concat()
        });
        for part in [&rest, &types, tail.as_bytes(), b"}\n"] {
            self.out.extend_from_slice(part);
        }
    }

    /// Goes on in the next line, if this one has no room for a member or field of this size.
    fn make_room(&mut self, size_bytes: usize) -> Result<(), Full> {
        let is_full = self.elements >= self.elements_max || self.value.size_bytes() >= FULL_LINE_BYTES;
        let weight = self.weight.bytes() + self.held_weight + Weight::of_element(size_bytes);
        if is_full || (self.elements > 0 && weight > self.weight_max) {
            self.open.iter().try_for_each(|_| self.value.take(Part::FieldEnd))?;
            if let Some((field, value)) = self.deadline.take() {
                let parts = [Part::FieldStart(&field), Part::Register(Some(&value)), Part::FieldEnd];
                parts.into_iter().try_for_each(|part| self.value.take(part))?;
            }
            self.end_line("");
            self.begin_line(&[], r#","continued":true"#);
            self.open.iter().try_for_each(|field| self.value.take(Part::FieldStart(field)))?;
        }
        self.elements += 1;
        Ok(())
    }

    fn begin_field(&mut self, field: FieldName, value_bytes: usize) -> Result<(), Full> {
        // In a document, a counter and its register are one number, which cannot be split.
        if !self.value.is_at(&field.name) {
            self.make_room(field.name.len() + value_bytes)?;
        }
        self.deadline.take_if(|(deadline, _)| self.open.is_empty() && *deadline == field);
        self.value.take(Part::FieldStart(&field))?;
        self.open.push(field);
        Ok(())
    }

    /// Records the tag of the register that has just begun.
    fn add_type(&mut self, tag: Tag) -> Result<(), Full> {
        if self.as_document {
            self.value.take_tag(tag);
            return Ok(());
        }
        let (types, depth) = self.types.get_or_insert_with(|| (empty(DataType::Map, false), 0));
        for field in &self.open[mem::replace(depth, self.open.len())..] {
            types.take(Part::FieldStart(field))?;
            self.held_weight += Weight::of_element(field.name.len());
            self.elements += 1;
        }
        types.take(Part::Register(Some(&tag.name().into())))
    }

    fn end_field(&mut self) -> Result<(), Full> {
        if let Some((types, depth)) = self.types.as_mut().filter(|(_, depth)| *depth == self.open.len()) {
            *depth -= 1;
            types.take(Part::FieldEnd)?;
        }
        self.open.pop();
        self.value.take(Part::FieldEnd)
    }
}

fn empty(data_type: DataType, as_document: bool) -> JsonValue {
    let kind = Kind::Root(data_type);
    if as_document {
        JsonValue::document(kind, usize::MAX)
    } else {
        JsonValue::new(kind, Dialect::Extended, usize::MAX)
    }
}

impl ValueSink for ValueLines<'_> {
    fn take_tag(&mut self, tag: Tag) {
        self.tag = Some(tag);
    }

    fn take(&mut self, part: Part<'_>) -> Result<(), Full> {
        if let Some(register) = self.register.take() {
            self.begin_field(register, part.size_bytes())?;
        }
        if let Some(tag) = self.tag.take() {
            self.add_type(tag)?;
        }
        match part {
            Part::FieldStart(field) if field.kind == FieldKind::Register => self.register = Some(field.clone()),
            Part::FieldStart(field) => self.begin_field(field.clone(), 0)?,
            Part::Member(member) => self.make_room(member.len()).and_then(|()| self.value.take(part))?,
            Part::FieldEnd => self.end_field()?,
            _ => self.value.take(part)?,
        }
        let start = self.out.len();
        self.value.move_to(self.out);
        self.weight.add(&self.out[start..]);
        if self.as_document {
            // The writer may hold this part back.
            self.held_weight += Weight::of_element(part.size_bytes());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::json::field;
    use crate::domain::datatype::{FieldValue, Value};
    use crate::domain::key::BucketName;

    #[test]
    fn a_long_value_goes_on_in_further_lines_inside_its_fields() {
        let named = |name: &str, value| (field::parse(name.as_bytes(), Dialect::Extended).unwrap(), value);
        let set = FieldValue::Set(vec!["a".into(), "b".into(), "c".into()]);
        let inner = FieldValue::Map(vec![named("s_set", set), named("t_counter", FieldValue::Counter(2))]);
        let value = Value::Map(vec![named("m_map", inner), named("z_flag", FieldValue::Flag(true))]);
        let name = ObjectName { bucket: BucketName::new(Some("t".into()), "b".into()), key: "k".into() };
        let mut out = Vec::new();
        let mut lines =
            ValueLines::new((&name, &[&Content::default()]), (DataType::Map, None), false, usize::MAX, &mut out);
        lines.elements_max = 3;
        value.write(&mut lines).unwrap();
        lines.finish(None);
        let expected = [
            r#""siblings":[{"value":""}],"type":"map","value":{"m_map":{"s_set":["a"]}}"#,
            r#""continued":true,"type":"map","value":{"m_map":{"s_set":["b","c"],"t_counter":2}}"#,
            r#""continued":true,"type":"map","value":{"z_flag":true}"#,
        ];
        let expected = expected.map(|rest| format!(r#"{{"bucket_type":"t","bucket":"b","key":"k",{rest}}}"#) + "\n");
        assert_eq!(String::from_utf8(out).unwrap(), expected.concat());
    }

    #[test]
    fn no_line_is_too_heavy_for_the_import_of_the_same_server() {
        const MAX: usize = 100_000;
        let members = FieldValue::Set((0..2000_u32).map(|n| [&[0xff][..], &n.to_be_bytes()].concat().into()).collect());
        let register = FieldValue::Register(Some(vec![0xff; 20_000].into()));
        let fields = [("a_set", members), ("b_register", register.clone()), ("c_register", register)];
        let named = |(name, value): (&str, _)| (field::parse(name.as_bytes(), Dialect::Extended).unwrap(), value);
        let name = ObjectName { bucket: BucketName::new(Some("t".into()), "b".into()), key: "k".into() };
        let mut out = Vec::new();
        let mut lines = ValueLines::new((&name, &[]), (DataType::Map, None), false, MAX, &mut out);
        Value::Map(fields.map(named).into()).write(&mut lines).unwrap();
        lines.finish(None);
        for line in out.split_inclusive(|byte| *byte == b'\n') {
            let mut weight = Weight::default();
            weight.add(line);
            assert!(
                weight.bytes() <= MAX && crate::backup::transfer::jsonl::read::parse(line).is_ok(),
                "{}",
                weight.bytes()
            );
        }
    }
}
