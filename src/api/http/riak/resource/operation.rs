//! Reads the body of an update of a data type, and refuses it with Riak's texts.

use bytes::Bytes;

use crate::api::json::Dialect;
use crate::api::json::error::Fault;
use crate::api::json::operation::{Parser, TERMS_MAX};
use crate::domain::datatype::{DataType, Operation};

/// Reads an operation, and its context if there is one.
pub(super) fn parse(
    data_type: DataType,
    body: &[u8],
    map_depth_max: usize,
) -> Result<(Operation, Option<Bytes>), String> {
    let text = std::str::from_utf8(body).map_err(|_| "Malformed JSON submitted, invalid UTF-8")?;
    let parser = Parser { dialect: Dialect::Riak, terms_max: TERMS_MAX, map_depth_max };
    parser.parse(data_type, text).map_err(|error| match error.fault {
        Fault::Syntax(reason) => format!("Couldn't decode JSON: {reason}\n"),
        fault @ Fault::TooMany(_) => format!("Couldn't decode JSON: the body {fault}\n"),
        Fault::Context => "Couldn't decode JSON: the context is not valid base64\n".to_owned(),
        Fault::Updates => "Couldn't decode JSON: the update is not an object\n".to_owned(),
        Fault::FieldName(name) => format!("Invalid map field name '{name}'\n"),
        fault @ (Fault::Condition(_) | Fault::ConditionShape(_)) => format!("{fault}\n"),
        Fault::TooDeep(max) => format!("Maps may be nested at most {max} levels deep.\n"),
        Fault::Invalid { kind, excerpt, .. } => format!("Invalid operation on datatype '{kind}': {excerpt}\n"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::cell::{FieldKind, FieldName};
    use crate::domain::datatype::{FieldOperation, FieldUpdate, MapOperation, SetOperation};

    fn parsed(data_type: DataType, body: &str) -> Result<Operation, String> {
        parse(data_type, body.as_bytes(), 3).map(|(operation, _)| operation)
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
            (r#"{"update":5}"#, "Couldn't decode JSON: the update is not an object\n"),
            (
                r#"{"update":{"a_map":{"update":{"a_map":{"update":{"a_map":{}}}}}}}"#,
                "Maps may be nested at most 3 levels deep.\n",
            ),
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
        assert_eq!(parse(DataType::Set, b"\"\xff\"", 1), Err("Malformed JSON submitted, invalid UTF-8".into()));
    }
}
