//! Operations on data types in JSON.

use std::collections::HashSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use thiserror::Error;

use super::value::field;
use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype::limits::LimitError;
use crate::domain::datatype::{DataType, FieldOperation, FieldUpdate, MapOperation, Operation, SetOperation};
use crate::erlang::Term;
use crate::erlang::json::{Object, ParseError, excerpt, has_more_commas, parse as parse_json};
use crate::erlang::print::{self, QUOTED_BYTES_MAX};

/// The greatest number of values in an operation, including nested ones.
const TERMS_MAX: usize = 2_000_000;

/// The reason why a body is not a valid operation.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum OperationError {
    #[error("Couldn't decode JSON: {0}\n")]
    Json(&'static str),
    #[error("Couldn't decode JSON: {0}\n")]
    Parsing(ParseError),
    #[error("Malformed JSON submitted, invalid UTF-8")]
    NotUtf8,
    #[error("Invalid operation on datatype '{kind}': {shown}\n")]
    Invalid { kind: &'static str, shown: String },
    #[error("Invalid map field name '{0}'\n")]
    FieldName(String),
    #[error("Maps may be nested {0} deep.\n")]
    TooDeep(usize),
}

fn invalid(kind: &'static str, operation: &Term) -> OperationError {
    OperationError::Invalid { kind, shown: excerpt(operation, QUOTED_BYTES_MAX).unwrap_or_default() }
}

/// Refuses a body with far more than `max` members and fields, before it is parsed.
pub(crate) fn check_elements(body: &[u8], max: usize) -> Result<(), LimitError> {
    // Each has a comma, and a field may have another between two empty lists. The context and the like have the rest.
    let commas_max = max.saturating_mul(2).saturating_add(1024);
    if has_more_commas(body, commas_max) { Err(LimitError::Elements { max }) } else { Ok(()) }
}

/// Reads an operation, and its context if there is one.
pub(crate) fn parse(
    data_type: DataType,
    body: &[u8],
    depth_max: usize,
) -> Result<(Operation, Option<Bytes>), OperationError> {
    if std::str::from_utf8(body).is_err() {
        return Err(OperationError::NotUtf8);
    }
    let mut operation = parse_json(body, TERMS_MAX).map_err(OperationError::Parsing)?;
    let context = take_context(&mut operation)?;
    let operation = match data_type {
        DataType::Counter => Operation::Counter(counter(&operation)?),
        DataType::Set => Operation::Set(set("set", &operation, true)?),
        DataType::GSet => Operation::GSet(set("gset", &operation, false)?.adds),
        DataType::Hll => Operation::Hll(set("hll", &operation, false)?.adds),
        DataType::Map => Operation::Map(map(&operation, depth_max, depth_max)?),
    };
    Ok((operation, context))
}

/// Removes the context from an operation. It is a member next to the operation itself.
fn take_context(operation: &mut Term) -> Result<Option<Bytes>, OperationError> {
    let Term::Tuple(parts) = operation else { return Ok(None) };
    let Some(Term::List(members)) = parts.get_mut(1) else { return Ok(None) };
    let is_context = |member: &Term| matches!(member, Term::Tuple(pair) if pair[0].as_binary().is_some_and(|name| name == "context"));
    let Some(index) = members.iter().position(is_context) else { return Ok(None) };
    let context = match members.remove(index) {
        Term::Tuple(pair) => pair.get(1).and_then(Term::as_binary).and_then(|text| BASE64.decode(text).ok()),
        _ => None,
    };
    context.map(|context| Some(context.into())).ok_or(OperationError::Json("the context is no base64"))
}

/// The amount by which a counter changes.
fn counter(operation: &Term) -> Result<i64, OperationError> {
    let amount = |term: &Term| match term {
        Term::Integer(amount) => i64::try_from(*amount).ok(),
        _ => None,
    };
    let change = match operation {
        Term::Binary(word) if word == "increment" => Some(1),
        Term::Binary(word) if word == "decrement" => Some(-1),
        _ => match Object::of(operation).and_then(Object::only) {
            Some((b"increment", by)) => amount(by),
            Some((b"decrement", by)) => amount(by).and_then(i64::checked_neg),
            _ => amount(operation),
        },
    };
    change.ok_or_else(|| invalid("counter", operation))
}

/// The members to add to a set and, if its type allows it, to remove. The changes in the body apply one after another.
fn set(kind: &'static str, operation: &Term, has_removes: bool) -> Result<SetOperation, OperationError> {
    let mut changes = Vec::new();
    read_changes(operation, has_removes, &mut changes).ok_or_else(|| invalid(kind, operation))?;
    // A set operation makes all adds before all removes. So a member that is removed and then added again must only be
    // added.
    let mut added = HashSet::new();
    let mut set = SetOperation::default();
    for (is_added, member) in changes.into_iter().rev() {
        if is_added {
            added.insert(member.clone());
            set.adds.push(member);
        } else if !added.contains(&member) {
            set.removes.push(member);
        }
    }
    set.adds.reverse();
    set.removes.reverse();
    Ok(set)
}

/// Collects the members that are added or removed. `None` if the body has anything else.
fn read_changes(operation: &Term, has_removes: bool, changes: &mut Vec<(bool, Bytes)>) -> Option<()> {
    for (name, value) in Object::of(operation)?.members() {
        let is_added = match name {
            b"add" | b"add_all" => true,
            b"remove" | b"remove_all" if has_removes => false,
            b"update" => {
                match value {
                    Term::List(nested) => {
                        nested.iter().try_for_each(|nested| read_changes(nested, has_removes, changes))?;
                    }
                    nested => read_changes(nested, has_removes, changes)?,
                }
                continue;
            }
            _ => return None,
        };
        match value {
            Term::Binary(member) if !name.ends_with(b"_all") => changes.push((is_added, member.clone())),
            Term::List(members) if name.ends_with(b"_all") => {
                for member in members {
                    changes.push((is_added, member.as_binary()?.clone()));
                }
            }
            _ => return None,
        }
    }
    Some(())
}

fn map(operation: &Term, depth_left: usize, depth_max: usize) -> Result<MapOperation, OperationError> {
    let depth_left = depth_left.checked_sub(1).ok_or(OperationError::TooDeep(depth_max))?;
    let object = Object::of(operation).ok_or_else(|| invalid("map", operation))?;
    let mut map = MapOperation::default();
    for (name, value) in object.members() {
        match name {
            b"update" => {
                let updates = Object::of(value).ok_or(OperationError::Json("the update is no object"))?;
                for (name, operation) in updates.members() {
                    let FieldName { name, kind } = field_name(name)?;
                    let operation = field_operation(kind, operation, depth_left, depth_max)?;
                    map.updates.push(FieldUpdate { name, operation });
                }
            }
            b"remove" => match value {
                Term::Binary(name) => map.removes.push(field_name(name)?),
                Term::List(names) => {
                    for name in names {
                        let name = name.as_binary().ok_or_else(|| invalid("map", operation))?;
                        map.removes.push(field_name(name)?);
                    }
                }
                _ => return Err(invalid("map", operation)),
            },
            other => return Err(invalid("map", &Term::binary(other))),
        }
    }
    Ok(map)
}

fn field_name(name: &[u8]) -> Result<FieldName, OperationError> {
    field(name).ok_or_else(|| OperationError::FieldName(print::text(name)))
}

fn field_operation(
    kind: FieldKind,
    operation: &Term,
    depth_left: usize,
    depth_max: usize,
) -> Result<FieldOperation, OperationError> {
    Ok(match kind {
        FieldKind::Counter => FieldOperation::Counter(counter(operation)?),
        FieldKind::Set => FieldOperation::Set(set("set", operation, true)?),
        FieldKind::Map => FieldOperation::Map(map(operation, depth_left, depth_max)?),
        FieldKind::Flag => match operation.as_binary().map(|word| &word[..]) {
            Some(b"enable") => FieldOperation::Flag(true),
            Some(b"disable") => FieldOperation::Flag(false),
            _ => return Err(invalid("flag", operation)),
        },
        FieldKind::Register => {
            let assigned = match Object::of(operation).and_then(Object::only) {
                Some((b"assign", value)) => value.as_binary(),
                _ => operation.as_binary(),
            };
            let value = assigned.ok_or_else(|| invalid("register", operation))?;
            FieldOperation::Register(Some(value.clone()))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(data_type: DataType, body: &str) -> Result<Operation, String> {
        parse(data_type, body.as_bytes(), 3).map(|(operation, _)| operation).map_err(|error| error.to_string())
    }

    #[test]
    fn counters_have_one_change() {
        for (body, amount) in [
            ("5", 5),
            ("-3", -3),
            ("\"increment\"", 1),
            ("\"decrement\"", -1),
            ("{\"increment\":-5}", -5),
            ("{\"decrement\":3}", -3),
        ] {
            assert_eq!(parsed(DataType::Counter, body), Ok(Operation::Counter(amount)), "{body}");
        }
        for body in ["{\"increment\":1,\"decrement\":1}", "{\"increment\":\"1\"}", "1.5", "9223372036854775808", "{}"] {
            let text = format!("Invalid operation on datatype 'counter': {body}\n");
            assert_eq!(parsed(DataType::Counter, body), Err(text));
        }
    }

    #[test]
    fn members_of_sets_are_changed_in_order() {
        let operation = |adds: &[&'static str], removes: &[&'static str]| {
            let members = |names: &[&'static str]| names.iter().map(|&name| name.into()).collect();
            Ok(Operation::Set(SetOperation { adds: members(adds), removes: members(removes) }))
        };
        let body = r#"{"add":"a","remove":"b","add_all":["b","c"],"update":[{"remove_all":["c"]},{"add":"d"}]}"#;
        assert_eq!(parsed(DataType::Set, body), operation(&["a", "b", "c", "d"], &["c"]));
        assert_eq!(parsed(DataType::Set, "{}"), operation(&[], &[]));
        assert_eq!(parsed(DataType::GSet, r#"{"update":{"add":"a"}}"#), Ok(Operation::GSet(vec!["a".into()])));
        for body in [r#"{"add":["a"]}"#, r#"{"add_all":["a",1]}"#, r#"{"update":[1]}"#, "\"a\"", "[]"] {
            let text = format!("Invalid operation on datatype 'set': {body}\n");
            assert_eq!(parsed(DataType::Set, body), Err(text));
        }
        assert!(parsed(DataType::Hll, r#"{"remove":"a"}"#).unwrap_err().contains("'hll'"));
    }

    #[test]
    fn maps_hold_fields_of_all_kinds() {
        let body = r#"{"update":{"a_b_set":{"add":"x"},"r_register":{"assign":"y"},"m_map":{"update":{"f_flag":"enable"}}},
            "remove":["c_counter"]}"#;
        let update = |name: &'static str, operation| FieldUpdate { name: name.into(), operation };
        let inner = MapOperation { updates: vec![update("f", FieldOperation::Flag(true))], ..MapOperation::default() };
        let set = SetOperation { adds: vec!["x".into()], removes: Vec::new() };
        let expected = MapOperation {
            adds: Vec::new(),
            removes: vec![FieldName { name: "c".into(), kind: FieldKind::Counter }],
            updates: vec![
                update("a_b", FieldOperation::Set(set)),
                update("r", FieldOperation::Register(Some("y".into()))),
                update("m", FieldOperation::Map(inner)),
            ],
        };
        assert_eq!(parsed(DataType::Map, body), Ok(Operation::Map(expected)));
        for (body, text) in [
            (r#"{"foo":1}"#, "Invalid operation on datatype 'map': \"foo\"\n"),
            (r#"{"remove":{"c":1}}"#, "Invalid operation on datatype 'map': {\"remove\":{\"c\":1}}\n"),
            (r#"{"remove":"foo"}"#, "Invalid map field name 'foo'\n"),
            (r#"{"update":{"c_Counter":1}}"#, "Invalid map field name 'c_Counter'\n"),
            (r#"{"update":{"f_flag":true}}"#, "Invalid operation on datatype 'flag': true\n"),
            (r#"{"update":5}"#, "Couldn't decode JSON: the update is no object\n"),
            (r#"{"update":{"a_map":{"update":{"a_map":{"update":{"a_map":{}}}}}}}"#, "Maps may be nested 3 deep.\n"),
        ] {
            assert_eq!(parsed(DataType::Map, body), Err(text.to_owned()), "{body}");
        }
    }

    #[test]
    fn a_context_stands_beside_the_operation() {
        let (operation, context) = parse(DataType::Set, br#"{"context":"Yw==","add":"a"}"#, 1).unwrap();
        assert_eq!(operation, Operation::Set(SetOperation { adds: vec!["a".into()], removes: Vec::new() }));
        assert_eq!(context.unwrap(), "c");
        for body in [r#"{"context":"!"}"#, r#"{"context":1}"#, "x"] {
            assert!(parsed(DataType::Set, body).unwrap_err().starts_with("Couldn't decode JSON: "), "{body}");
        }
        assert_eq!(parse(DataType::Set, b"\"\xff\"", 1), Err(OperationError::NotUtf8));
    }
}
