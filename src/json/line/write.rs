//! Writes the lines of an object.

use std::mem;

use serde_json::{Value as Json, json};

use crate::domain::cell::FieldName;
use crate::domain::content::Content;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Full, Kind, Part, ValueSink};
use crate::domain::dot::Time;
use crate::domain::hll::{Form, Registers};
use crate::domain::key::ObjectName;
use crate::json::value::{JsonValue, base64, bytes};
use crate::json::{Dialect, content};

/// Every line that is written begins with this.
pub(crate) const LINE_START: &str = r#"{"bucket_type":"#;

// After so many members and fields, or bytes, a value goes on in another line. This bounds the memory of both sides.
pub(super) const LINE_ELEMENTS_MAX: usize = 1024 * 1024;
const FULL_LINE_BYTES: usize = 32 * 1024 * 1024;

/// The beginning of a line.
fn head(name: &ObjectName, siblings: &[&Content]) -> String {
    let [bucket_type, bucket, key] = [&name.bucket.bucket_type, &name.bucket.bucket, &name.key].map(|part| bytes(part));
    let head = format!(r#"{LINE_START}{bucket_type},"bucket":{bucket},"key":{key}"#);
    if siblings.is_empty() {
        return head;
    }
    format!(r#"{head},"siblings":{}"#, siblings.iter().copied().map(content::write).collect::<Json>())
}

/// Appends the line of an object without a data type.
pub(crate) fn write_plain(name: &ObjectName, siblings: &[&Content], out: &mut Vec<u8>) {
    out.extend_from_slice(head(name, siblings).as_bytes());
    out.extend_from_slice(b"}\n");
}

/// Makes the lines of an object with a data type, while its value is read.
pub(crate) struct ValueLines<'a> {
    name: &'a ObjectName,
    data_type: DataType,
    head: String,
    /// The time of the last update, if each line is to have it.
    pub(crate) updated: Option<Time>,
    value: JsonValue,
    /// The fields around the current position.
    open: Vec<FieldName>,
    elements: usize,
    elements_max: usize,
    /// The lines that are complete. The caller may take them at any time.
    pub(crate) complete: Vec<u8>,
}

impl<'a> ValueLines<'a> {
    pub(crate) fn new(name: &'a ObjectName, siblings: &[&Content], data_type: DataType) -> Self {
        let (head, value, open, complete) = (head(name, siblings), empty(data_type), Vec::new(), Vec::new());
        Self {
            name,
            data_type,
            head,
            updated: None,
            value,
            open,
            elements: 0,
            elements_max: LINE_ELEMENTS_MAX,
            complete,
        }
    }

    /// The remaining lines. A HyperLogLog comes with its registers, since they do not follow from its estimate.
    pub(crate) fn finish(mut self, registers: Option<&Registers>) -> Vec<u8> {
        self.end_line(&registers.map_or_else(String::new, |registers| {
            let form = if registers.form() == Form::Sparse { "sparse" } else { "dense" };
            let json = json!({ "precision": registers.precision(), form: { "base64": base64(registers.packed()) } });
            format!(r#","registers":{json}"#)
        }));
        self.complete
    }

    fn end_line(&mut self, tail: &str) {
        let updated = self.updated.map_or_else(String::new, |time| format!(r#","last_modified_us":{}"#, time.0));
        let head = format!(r#"{}{updated},"type":"{}","value":"#, self.head, self.data_type.name());
        let value = mem::replace(&mut self.value, empty(self.data_type)).finish();
        for part in [head.as_bytes(), &value, tail.as_bytes(), b"}\n"] {
            self.complete.extend_from_slice(part);
        }
    }

    fn continue_in_next_line(&mut self) -> Result<(), Full> {
        self.open.iter().try_for_each(|_| self.value.take(Part::FieldEnd))?;
        self.end_line("");
        (self.head, self.elements) = (head(self.name, &[]) + r#","continued":true"#, 0);
        self.open.iter().try_for_each(|field| self.value.take(Part::FieldStart(field)))
    }
}

fn empty(data_type: DataType) -> JsonValue {
    JsonValue::new(Kind::Root(data_type), Dialect::Extended, usize::MAX)
}

impl ValueSink for ValueLines<'_> {
    fn take(&mut self, part: Part<'_>) -> Result<(), Full> {
        if matches!(part, Part::Member(_) | Part::FieldStart(_)) {
            if self.elements >= self.elements_max || self.value.size_bytes() >= FULL_LINE_BYTES {
                self.continue_in_next_line()?;
            }
            self.elements += 1;
        }
        match part {
            Part::FieldStart(field) => self.open.push(field.clone()),
            Part::FieldEnd => drop(self.open.pop()),
            _ => {}
        }
        self.value.take(part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::datatype::{FieldValue, Value};
    use crate::domain::key::BucketName;
    use crate::json::field;

    #[test]
    fn a_long_value_goes_on_in_further_lines_inside_its_fields() {
        let named = |name: &str, value| (field::parse(name.as_bytes(), Dialect::Extended).unwrap(), value);
        let set = FieldValue::Set(vec!["a".into(), "b".into(), "c".into()]);
        let inner = FieldValue::Map(vec![named("s_set", set), named("t_counter", FieldValue::Counter(2))]);
        let value = Value::Map(vec![named("m_map", inner), named("z_flag", FieldValue::Flag(true))]);
        let name = ObjectName { bucket: BucketName::new(Some("t".into()), "b".into()), key: "k".into() };
        let mut lines = ValueLines { elements_max: 3, ..ValueLines::new(&name, &[&Content::default()], DataType::Map) };
        value.write(&mut lines).unwrap();
        let expected = [
            r#""siblings":[{"value":""}],"type":"map","value":{"m_map":{"s_set":["a"]}}"#,
            r#""continued":true,"type":"map","value":{"m_map":{"s_set":["b","c"],"t_counter":2}}"#,
            r#""continued":true,"type":"map","value":{"z_flag":true}"#,
        ];
        let expected = expected.map(|rest| format!(r#"{{"bucket_type":"t","bucket":"b","key":"k",{rest}}}"#) + "\n");
        assert_eq!(String::from_utf8(lines.finish(None)).unwrap(), expected.concat());
    }
}
