//! The schemas of values, and of the objects and parts that have them.

use serde_json::{Value as Json, json};

use super::documents;
use super::forms::{
    Named, all, any_of, described, extended, fields, list, object, of_type, or_null, schema, some_of, tuple, union_of,
};
use crate::domain::datatype::DataType;

/// The `type` of an object without a data type.
pub(in crate::api::http::v1) const PLAIN: &str = "object";

pub(super) fn schemas() -> Named {
    [values(), objects(), parts()].concat()
}

fn values() -> Named {
    let bytes = || schema("Bytes");
    let pairs = || list(tuple(bytes(), 2));
    let sibling = json!({
        "value": bytes(), "content_type": bytes(), "charset": bytes(), "content_encoding": bytes(),
        "meta": pairs(), "indexes": pairs(), "links": list(tuple(or_null(bytes()), 3)),
        "last_modified_us": of_type("integer"), "deleted": of_type("boolean"),
        "json": { "description": "With `json=true`, JSON values are returned in this field instead of `value`." },
    });
    let mut sibling = some_of(sibling);
    sibling["if"] = json!({ "required": ["json"] });
    sibling["then"] = json!({ "not": { "required": ["value"] } });
    sibling["else"] = json!({ "required": ["value"] });
    let base64 = object(json!({ "base64": { "type": "string", "contentEncoding": "base64" } }), &[]);
    let digits = json!({ "type": "string", "pattern": "^[-+]?[0-9]+$" });
    let field_name =
        json!({ "type": "string", "pattern": "_(counter|register|flag|set|map)$", "examples": ["likes_set"] });
    let map = fields([schema("Integer"), or_null(bytes()), of_type("boolean"), list(bytes()), schema("Map")]);
    vec![
        ("Base64", base64),
        ("Document", json!({ "description": "Any JSON object.", "type": "object", "additionalProperties": true })),
        (
            "Bytes",
            described(
                "Bytes, normally written as a string. If the bytes are not valid UTF-8 or would need too many \
                 escapes, they are written as an object with a `base64` field.",
                any_of([of_type("string"), schema("Base64")]),
            ),
        ),
        (
            "Integer",
            described(
                "An integer. Responses use a decimal string if the magnitude exceeds 2^53 - 1.",
                any_of([of_type("integer"), digits]),
            ),
        ),
        (
            "FieldName",
            described(
                "A field name and type, as NAME_KIND. A name that is not valid UTF-8 is base64-encoded and prefixed \
                 with `base64:`.",
                field_name,
            ),
        ),
        (
            "Context",
            described(
                "An opaque token that records which version of the object you read. Send the token back when you \
                 remove or replace data.",
                of_type("string"),
            ),
        ),
        ("Map", map),
        ("Value", any_of([schema("Integer"), list(bytes()), schema("Map")])),
        ("Sibling", sibling),
    ]
}

/// The names of a data type's schemas as an object, as an item and as a part, and the schema of its value.
fn of_data_type(data_type: DataType) -> ([&'static str; 3], Json) {
    match data_type {
        DataType::Counter => (["CounterObject", "CounterItem", "CounterValue"], schema("Integer")),
        DataType::Set => (["SetObject", "SetItem", "SetValue"], list(schema("Bytes"))),
        DataType::GSet => (["GsetObject", "GsetItem", "GsetValue"], list(schema("Bytes"))),
        DataType::Hll => (["HllObject", "HllItem", "HllValue"], schema("Integer")),
        DataType::Map => (["MapObject", "MapItem", "MapValue"], documents::map_value()),
    }
}

fn typed(name: &str, member: &str, content: Json) -> Json {
    all(json!({ "type": { "type": "string", "const": name }, member: content, "context": schema("Context") }))
}

fn objects() -> Named {
    let siblings = || list(schema("Sibling"));
    let expires_at =
        described("When the object expires, by its deadline or TTL, as an RFC 3339 time.", of_type("string"));
    let expiring = |base: Json| extended(&base, json!({ "expires_at": expires_at }), &["expires_at"]);
    let mut whole = vec![("PlainObject", "PlainItem", expiring(typed(PLAIN, "siblings", siblings())))];
    for data_type in DataType::ALL {
        let ([name, item, _], value) = of_data_type(data_type);
        let typed = expiring(typed(data_type.name(), "value", value));
        whole.push((name, item, extended(&typed, json!({ "siblings": siblings() }), &["siblings"])));
    }
    let large = all(json!({ "type": schema("ObjectType"), "too_large": { "type": "boolean", "const": true } }));
    let large = expiring(large);
    // Python's client does not check a null, so this is the last of its unions.
    let missing = all(json!({ "type": of_type("null") }));
    let keyed = |base: &Json| extended(base, json!({ "key": schema("Bytes") }), &[]);
    let tagged = |base: &Json| extended(&keyed(base), json!({ "etag": of_type("string") }), &["etag"]);
    let mut items: Named = whole.iter().map(|(_, item, object)| (*item, tagged(object))).collect();
    items.extend([
        ("LargeItem", keyed(&large)),
        ("FailedItem", keyed(&all(json!({ "error": schema("Problem") })))),
        ("MissingItem", keyed(&missing)),
    ]);
    let expired = json!({ "description": "Present if the object was deleted because it expired.", "type": "boolean" });
    let changed =
        |item: &Json| extended(item, json!({ "deleted": of_type("boolean"), "expired": expired }), &["expired"]);
    let changes = items.iter().map(|(name, item)| (&*name.replace("Item", "Change").leak(), changed(item)));
    let changes = changes.chain([("KeyChange", changed(&all(json!({ "key": schema("Bytes") }))))]).collect();
    let changes = union_of("Change", "A key that may have changed. Includes the object if `values=true`.", changes);
    let with_tag = |object: &Json| extended(object, json!({ "etag": of_type("string") }), &["etag"]);
    let objects = whole.iter().map(|(name, _, object)| (*name, with_tag(object))).collect();
    let types = [&DataType::ALL.map(DataType::name)[..], &[PLAIN]].concat();
    let written = "The object after a write. `type` is null if the object has expired or was deleted.";
    let states = vec![
        ("ObjectType", json!({ "enum": types })),
        ("LargeObject", large),
        ("MissingObject", missing),
        ("WrittenObject", described(written, any_of(["Object", "MissingObject"].map(schema)))),
        ("State", any_of(["Object", "LargeObject", "MissingObject"].map(schema))),
    ];
    [
        union_of("Object", "A whole object.", objects),
        union_of("Item", "The result for a single key, as returned by batch reads and key listings.", items),
        changes,
        states,
    ]
    .concat()
}

fn parts() -> Named {
    let mut parts = vec![
        ("RegisterValue", typed("register", "value", or_null(schema("Bytes")))),
        ("FlagValue", typed("flag", "value", of_type("boolean"))),
    ];
    for data_type in DataType::ALL {
        let ([.., name], value) = of_data_type(data_type);
        parts.push((name, typed(data_type.name(), "value", value)));
    }
    parts.push(("DocumentPart", documents::part()));
    union_of("FieldValue", "The value of one map field, or of the whole object.", parts)
}
