//! The JSON schemas of requests and answers, for the OpenAPI document. Values are written while they are read, and
//! operations may repeat names, so neither has a Rust type from which a schema could be derived.

use serde_json::{Value as Json, json};

use crate::domain::datatype::DataType;
use crate::http::problem::Code;

/// The `type` of an object without a data type.
pub(super) const PLAIN: &str = "object";

/// A reference to a schema.
pub(super) fn schema(name: &str) -> Json {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// An object with all of these members but the `optional` ones, and no others.
fn object(members: Json, optional: &[&str]) -> Json {
    let names = members.as_object().into_iter().flat_map(|members| members.keys());
    let required: Vec<_> = names.filter(|name| !optional.contains(&name.as_str())).collect();
    json!({ "type": "object", "required": required, "properties": members, "additionalProperties": false })
}

/// An object with any of these members, and no others.
fn some_of(members: Json) -> Json {
    json!({ "type": "object", "properties": members, "additionalProperties": false })
}

fn list(item: Json) -> Json {
    json!({ "type": "array", "items": item })
}

fn tuple(item: Json, length: usize) -> Json {
    json!({ "type": "array", "items": item, "minItems": length, "maxItems": length })
}

fn any_of<const N: usize>(schemas: [Json; N]) -> Json {
    json!({ "anyOf": &schemas[..] })
}

fn or_null(schema: Json) -> Json {
    any_of([schema, of_type("null")])
}

fn one_or_list(item: Json) -> Json {
    any_of([item.clone(), list(item)])
}

fn of_type(name: &str) -> Json {
    json!({ "type": name })
}

fn described(description: &str, mut schema: Json) -> Json {
    schema["description"] = description.into();
    schema
}

/// An object whose members are fields: a counter, register, flag, set or map.
fn fields([counter, register, flag, set, map]: [Json; 5]) -> Json {
    let members = json!({ "_counter$": counter, "_register$": register, "_flag$": flag, "_set$": set, "_map$": map });
    json!({ "type": "object", "patternProperties": members, "additionalProperties": false })
}

pub(super) fn schemas() -> Json {
    [values(), answers(), changes()].into_iter().flatten().collect()
}

fn values() -> Vec<(&'static str, Json)> {
    let bytes = || schema("Bytes");
    let pairs = || list(tuple(bytes(), 2));
    let sibling = json!({
        "value": bytes(), "content_type": bytes(), "charset": bytes(), "content_encoding": bytes(),
        "meta": pairs(), "indexes": pairs(), "links": list(tuple(or_null(bytes()), 3)),
        "last_modified_us": of_type("integer"), "deleted": of_type("boolean"),
    });
    let mut sibling = some_of(sibling);
    sibling["required"] = json!(["value"]);
    let base64 = object(json!({ "base64": { "type": "string", "contentEncoding": "base64" } }), &[]);
    let digits = json!({ "type": "string", "pattern": "^[-+]?[0-9]+$" });
    let field_name =
        json!({ "type": "string", "pattern": "_(counter|register|flag|set|map)$", "examples": ["likes_set"] });
    let map = fields([schema("Integer"), or_null(bytes()), of_type("boolean"), list(bytes()), schema("Map")]);
    vec![
        (
            "Bytes",
            described(
                "A text, or base64 if the bytes are no UTF-8 or need too many escapes.",
                any_of([of_type("string"), base64]),
            ),
        ),
        ("Integer", described("Answers have a text of digits beyond 2^53 - 1.", any_of([of_type("integer"), digits]))),
        ("FieldName", described("NAME_KIND. A name that is no UTF-8 is `base64:` and its base64.", field_name)),
        ("Context", described("What the client has seen. Send it back with removes and puts.", of_type("string"))),
        ("Map", map),
        ("Value", any_of([schema("Integer"), list(bytes()), schema("Map")])),
        ("Sibling", sibling),
    ]
}

fn answers() -> Vec<(&'static str, Json)> {
    let (bytes, context, text) = (|| schema("Bytes"), || schema("Context"), || of_type("string"));
    let count = || json!({ "type": "integer", "minimum": 0 });
    let next = || described("Pass it as `after`. It is null at the end.", or_null(bytes()));
    let data_types = DataType::ALL.map(DataType::name);
    let types = json!({ "enum": ([&data_types[..], &[PLAIN]].concat()) });
    let scalar = || any_of([schema("Integer"), bytes(), of_type("boolean"), of_type("null")]);
    let whole =
        json!({ "type": types, "value": schema("Value"), "siblings": list(schema("Sibling")), "context": context() });
    let large = object(json!({ "type": types, "too_large": { "const": true } }), &[]);
    let field = object(json!({ "name": schema("FieldName"), "value": scalar() }), &["value"]);
    let bucket_type = object(json!({ "name": bytes(), "datatype": or_null(json!({ "enum": data_types })) }), &[]);
    let status = json!({
        "version": text(), "node": text(), "user": or_null(text()), "ready": of_type("boolean"),
        "checks": list(object(json!({ "name": text(), "problem": or_null(text()) }), &[])),
        "notices": list(object(json!({ "name": text(), "text": text(), "problem": or_null(text()) }), &[])),
        "requests": list(object(json!({ "door": text(), "count": count(), "errors": count() }), &[])),
        "latency": list(object(json!({ "up_to_seconds": of_type("number"), "count": count() }), &[])),
    });
    let codes: Vec<_> = Code::ALL.iter().map(|code| code.0).collect();
    let all = |members| object(members, &[]);
    vec![
        ("Document", of_type("object")),
        ("Status", all(status)),
        ("Types", all(json!({ "types": list(bucket_type), "next": next() }))),
        ("Buckets", all(json!({ "buckets": list(bytes()), "next": next() }))),
        ("Keys", all(json!({ "keys": list(bytes()), "next": next() }))),
        ("Object", object(whole, &["value", "siblings"])),
        ("State", any_of([schema("Object"), large, all(json!({ "type": of_type("null") }))])),
        (
            "FieldValue",
            all(json!({ "type": text(), "value": any_of([schema("Value"), scalar()]), "context": context() })),
        ),
        ("Fields", all(json!({ "fields": list(field), "next": or_null(schema("FieldName")), "context": context() }))),
        ("Members", all(json!({ "members": list(bytes()), "next": next(), "context": context() }))),
        ("Member", all(json!({ "member": bytes(), "context": context() }))),
        ("Count", all(json!({ "count": count() }))),
        ("Problem", all(json!({ "title": text(), "status": count(), "code": { "enum": codes }, "detail": text() }))),
    ]
}

fn changes() -> Vec<(&'static str, Json)> {
    let bytes = || schema("Bytes");
    let members = || one_or_list(bytes());
    let set = some_of(json!({
        "add": members(), "add_all": members(), "adds": members(),
        "remove": members(), "remove_all": members(), "removes": members(),
        "update": one_or_list(schema("SetOperation")),
    }));
    let register = any_of([bytes(), object(json!({ "assign": bytes() }), &[])]);
    let flag = json!({ "enum": [true, false, "enable", "disable"] });
    let updates = fields([schema("CounterOperation"), register, flag, schema("SetOperation"), schema("MapOperation")]);
    let map = some_of(json!({ "update": updates, "remove": one_or_list(schema("FieldName")) }));
    let [up, down] = ["increment", "decrement"].map(|verb| object(json!({ verb: schema("Integer") }), &[]));
    let word = json!({ "enum": ["increment", "decrement"] });
    let with_context = |operation: &Json| {
        let mut operation = operation.clone();
        operation["properties"]["context"] = schema("Context");
        operation
    };
    let [of_map, of_set, of_up, of_down] = [&map, &set, &up, &down].map(with_context);
    let mut update = any_of([of_map, of_set, of_up, of_down, schema("Integer"), word.clone()]);
    update["examples"] = json!([{ "update": { "visits_counter": 1, "likes_set": { "add": ["surf"] } } }]);
    let pairs = || or_null(list(tuple(any_of([bytes(), of_type("integer")]), 2)));
    let ignored = || described("Ignored, so that a sibling can be sent back.", json!({}));
    let put = json!({
        "type": "object", "required": ["value"], "additionalProperties": of_type("null"),
        "properties": {
            "value": bytes(), "content_type": or_null(bytes()), "charset": or_null(bytes()),
            "content_encoding": or_null(bytes()), "meta": pairs(), "indexes": pairs(),
            "links": or_null(list(tuple(or_null(bytes()), 3))), "context": schema("Context"),
            "deleted": { "enum": [false, null] }, "last_modified_us": ignored(), "vtag": ignored(),
        },
    });
    vec![
        ("CounterOperation", any_of([schema("Integer"), word, up, down])),
        ("SetOperation", set),
        ("MapOperation", map),
        ("Update", described("An operation for the data type of the bucket.", update)),
        ("Put", put),
    ]
}
