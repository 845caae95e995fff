//! Reads the recorded histories of data types in `tests/vectors/datatypes.jsonl`.

use std::fs;

use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype::{
    DataType, FieldOperation, FieldUpdate, FieldValue, MapOperation, Operation, SetOperation, Value,
};
use bytes::Bytes;
use serde_json::{Value as Json, json};

/// Riak forgets a pending remove when its field is removed, and Ombak does not. These are our values for the two
/// histories with one.
const PENDING_REMOVES_KEPT: [(&str, &str); 2] = [
    ("S60 deferred inner remove is lost when its field is removed (known defect)", r#"[[["f","set"],["y"]]]"#),
    ("gen-map-multi-0050", r#"[[["f","set"],["a"]]]"#),
];

/// All histories, with those in the files that `OMBAK_VECTORS` names. Colons separate the names.
pub(crate) fn histories() -> Vec<Json> {
    let named = std::env::var("OMBAK_VECTORS").unwrap_or_default();
    let files = ["tests/vectors/datatypes.jsonl"].into_iter().chain(named.split(':').filter(|file| !file.is_empty()));
    let mut histories = Vec::new();
    for file in files {
        let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{file}: {error}"));
        let lines = text.lines().filter(|line| !line.trim().is_empty());
        histories.extend(lines.map(|line| serde_json::from_str::<Json>(line).expect("a vector is a JSON object")));
    }
    assert!(histories.len() >= 374, "there are only {} histories", histories.len());
    histories
}

/// Whether Riak's values are wrong from some step on.
pub(crate) fn is_tagged(history: &Json) -> bool {
    history["tags"].as_array().is_some_and(|tags| tags.iter().any(|tag| tag == "lost-pending-remove"))
}

/// The value that all replicas have in the end; `None` if it is unknown.
pub(crate) fn expected(history: &Json) -> Option<Json> {
    let name = history["name"].as_str().unwrap();
    match PENDING_REMOVES_KEPT.iter().find(|(known, _)| *known == name) {
        Some((_, ours)) => Some(serde_json::from_str(ours).unwrap()),
        None if is_tagged(history) => None,
        None => Some(history["expected"].clone()),
    }
}

pub(crate) fn data_type(history: &Json) -> DataType {
    DataType::from_name(history["type"].as_str().unwrap().as_bytes()).unwrap()
}

pub(crate) fn hll_precision(history: &Json) -> u8 {
    history["precision"].as_u64().map_or(14, |precision| precision.try_into().unwrap())
}

/// Writes a value in the form of the histories.
pub(crate) fn as_json(value: &Value) -> Json {
    match value {
        Value::Counter(n) => json!(n),
        Value::Hll(n) => json!(n),
        Value::Set(members) | Value::GSet(members) => texts(members),
        Value::Map(fields) => map(fields),
    }
}

fn map(fields: &[(FieldName, FieldValue)]) -> Json {
    let value = |value: &FieldValue| match value {
        FieldValue::Counter(n) => json!(n),
        FieldValue::Set(members) => texts(members),
        FieldValue::Register(value) => value.as_ref().map_or(Json::Null, text),
        FieldValue::Typed(value) => text(&value.text),
        FieldValue::Flag(on) => json!(on),
        FieldValue::Map(fields) => map(fields),
    };
    fields.iter().map(|(field, v)| json!([[text(&field.name), kind_name(field.kind)], value(v)])).collect()
}

fn texts(members: &[Bytes]) -> Json {
    members.iter().map(text).collect()
}

fn text(bytes: &Bytes) -> Json {
    String::from_utf8(bytes.to_vec()).unwrap().into()
}

const KINDS: [(&str, FieldKind); 5] = [
    ("counter", FieldKind::Counter),
    ("set", FieldKind::Set),
    ("register", FieldKind::Register),
    ("flag", FieldKind::Flag),
    ("map", FieldKind::Map),
];

fn kind_name(kind: FieldKind) -> &'static str {
    KINDS.iter().find(|(_, known)| *known == kind).unwrap().0
}

pub(crate) fn operation(data_type: DataType, op: &Json) -> Operation {
    match data_type {
        DataType::Counter => Operation::Counter(increment(op)),
        DataType::Set => Operation::Set(set(op)),
        DataType::GSet => Operation::GSet(set(op).adds),
        DataType::Map => Operation::Map(map_operation(op)),
        DataType::Hll => Operation::Hll(elements(op)),
    }
}

fn increment(op: &Json) -> i64 {
    op["increment"].as_i64().unwrap_or(1)
}

fn set(op: &Json) -> SetOperation {
    let members = |key: &str| op[key].as_array().into_iter().flatten().map(bytes).collect();
    SetOperation { adds: members("adds"), removes: members("removes") }
}

/// Expands `adds_range`, which is a prefix with a range of numbers.
fn elements(op: &Json) -> Vec<Bytes> {
    let Some(range) = op.get("adds_range") else { return set(op).adds };
    let number = |i: usize| range[i].as_u64().unwrap();
    let prefix = range[0].as_str().unwrap();
    (number(1)..number(2)).map(|n| format!("{prefix}{n}").into()).collect()
}

fn map_operation(op: &Json) -> MapOperation {
    let items = |key: &str| op[key].as_array().cloned().unwrap_or_default();
    let update = |update: &Json| {
        let field = field(&update["field"]);
        let op = &update["op"];
        let operation = match field.kind {
            FieldKind::Counter => FieldOperation::Counter(increment(op)),
            FieldKind::Set => FieldOperation::Set(set(op)),
            FieldKind::Register => FieldOperation::Register(Some(bytes(&op["assign"]))),
            FieldKind::Flag => FieldOperation::Flag(op["flag"] == "enable"),
            FieldKind::Map => FieldOperation::Map(map_operation(op)),
        };
        FieldUpdate { name: field.name, operation }
    };
    MapOperation {
        adds: Vec::new(),
        removes: items("removes").iter().map(field).collect(),
        updates: items("updates").iter().map(update).collect(),
    }
}

fn field(json: &Json) -> FieldName {
    let kind = KINDS.iter().find(|(name, _)| json[1] == *name).expect("a field kind").1;
    FieldName { name: bytes(&json[0]), kind }
}

fn bytes(json: &Json) -> Bytes {
    Bytes::from(json.as_str().expect("a string").to_owned())
}
