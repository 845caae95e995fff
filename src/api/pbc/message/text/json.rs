//! A message as JSON, with the names of the text format.

use prost_reflect::{DynamicMessage, Kind, UnknownField, Value};
use serde_json::{Map, Value as Json, json};

use super::AnyMessage;
use crate::support::sorting::CollectTree;

/// Words a field of bytes.
type OfBytes = fn(&[u8]) -> Json;

impl AnyMessage {
    pub(crate) fn json(&self, bytes: OfBytes) -> Json {
        json!({ "code": self.code.number(), "name": self.code.name(), "message": message(&self.fields, bytes) })
    }
}

fn message(message: &DynamicMessage, bytes: OfBytes) -> Json {
    let member = |(field, found): (prost_reflect::FieldDescriptor, _)| {
        (field.name().to_owned(), value(found, &field.kind(), bytes))
    };
    let mut members: Map<String, Json> = message.fields().map(member).collect_tree();
    let unknown: Vec<u32> = message.unknown_fields().map(UnknownField::number).collect();
    members.extend((!unknown.is_empty()).then(|| ("unknown_fields".to_owned(), unknown.into())));
    members.into()
}

fn value(found: &Value, kind: &Kind, bytes: OfBytes) -> Json {
    match found {
        Value::Bool(flag) => json!(flag),
        Value::I32(number) => json!(number),
        Value::I64(number) => json!(number),
        Value::U32(number) => json!(number),
        Value::U64(number) => json!(number),
        Value::F32(number) => json!(number),
        Value::F64(number) => json!(number),
        Value::String(text) => json!(text),
        Value::Bytes(found) => bytes(found),
        Value::EnumNumber(number) => {
            let known = kind.as_enum().and_then(|values| values.get_value(*number));
            known.map_or(json!(number), |known| known.name().into())
        }
        Value::Message(nested) => message(nested, bytes),
        Value::List(items) => items.iter().map(|item| value(item, kind, bytes)).collect(),
        // No message of Riak has a map of protobuf.
        Value::Map(_) => Json::Null,
    }
}
