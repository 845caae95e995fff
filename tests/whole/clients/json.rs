//! The JSON of writes and values, which HTTP, the commands and exports share.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde_json::{Value as Json, json};

use crate::model::{Key, Shape, Value, Write};

pub fn parse(bytes: &[u8]) -> Json {
    let start = || String::from_utf8_lossy(&bytes[..bytes.len().min(200)]);
    serde_json::from_slice(bytes).unwrap_or_else(|error| panic!("{error}: {}", start()))
}

pub fn of_bytes(key: Key, bytes: &[u8]) -> Json {
    if key.has_text() {
        str::from_utf8(bytes).unwrap().into()
    } else {
        json!({"base64": BASE64_STANDARD.encode(bytes)})
    }
}

pub fn bytes_of(json: &Json) -> Bytes {
    match (json.as_str(), json["base64"].as_str()) {
        (Some(text), _) => Bytes::copy_from_slice(text.as_bytes()),
        (_, Some(base64)) => BASE64_STANDARD.decode(base64).unwrap().into(),
        _ => panic!("no bytes: {:.200}", json.to_string()),
    }
}

pub fn members_of(json: &Json) -> Vec<Bytes> {
    json.as_array().expect("members").iter().map(bytes_of).collect()
}

/// The update of a data type.
pub fn operation(key: Key, write: &Write) -> Vec<u8> {
    let operation = match write {
        Write::Assign(bytes) => json!({"update": {"blob_register": of_bytes(key, bytes)}}),
        Write::Add(members) => json!({"add_all": members.iter().map(|one| of_bytes(key, one)).collect::<Json>()}),
        Write::Update { text, members } => {
            let inner = json!({"update": {"text_register": text, "members_set": {"add_all": members}}});
            json!({"update": {"visits_counter": 1, "outer_map": {"update": {"inner_map": inner}}}})
        }
        Write::RemoveInner => json!({"update": {"outer_map": {"remove": ["inner_map"]}}}),
        Write::Delete | Write::Put(_) => unreachable!("it is no update"),
    };
    serde_json::to_vec(&operation).unwrap()
}

/// Reads an object with `siblings`, or a data type with its `value`.
pub fn value_of(shape: &Shape, object: &Json) -> Value {
    match shape {
        Shape::Object(_) => match &object["siblings"].as_array().expect("siblings")[..] {
            [only] => Value::Bytes(bytes_of(&only["value"])),
            siblings => panic!("an object has {} siblings", siblings.len()),
        },
        Shape::Atomix(_) => Value::Bytes(bytes_of(&object["value"])),
        Shape::Register(_) => Value::Bytes(bytes_of(&object["value"]["blob_register"])),
        Shape::Set { .. } => Value::Set(members_of(&object["value"])),
        Shape::NestedMap => Value::Map(without_kinds(&object["value"])),
    }
}

/// Takes the kinds out of the names of a map's fields.
pub fn without_kinds(value: &Json) -> Json {
    let field = |(name, value): (&String, _)| (name.rsplit_once('_').unwrap().0.to_owned(), without_kinds(value));
    value.as_object().map_or_else(|| value.clone(), |fields| fields.iter().map(field).collect())
}
