//! The schemas of maps as JSON documents, which requests select with `document=true`.

use serde_json::{Value as Json, json};

use super::forms::{
    Named, all, any_of, described, extended, list, object, of_type, one_or_list, or_null, schema, some_of,
};
use crate::api::http::v1::parameters::LIMIT_MAX;
use crate::domain::datatype::condition::CONDITIONS_MAX;
use crate::domain::datatype::document::Comparison;
use crate::domain::query::definition::FIELDS_MAX;

pub(super) fn schemas() -> Named {
    let text = || of_type("string");
    let value = json!({
        "description": "Any JSON value. An object whose only key is `$time`, `$bytes`, `$set` or `$siblings` is a value \
                        of that type. A name that starts with `$` is written with two.",
    });
    let changes = json!({
        "description": "The changes of a document. Each member is a new value, the changes of a nested object, or an \
                        object with `$increment`, `$add`, `$append`, `$remove`, `$unset`, `$replace` or `$now`.",
        "type": "object", "additionalProperties": true,
        "examples": [{ "name": "Ann", "visits": { "$increment": 1 } }],
    });
    let mut condition =
        some_of(Comparison::NAMES.into_iter().map(|(_, name)| (name, schema("DocumentValue"))).collect());
    condition["properties"]["one_of"] = list(schema("DocumentValue"));
    condition["properties"]["exists"] = of_type("boolean");
    let condition = extended(&condition, json!({ "field": one_or_list(text()) }), &["field"]);
    let types = json!({ "enum": ["string", "number", "boolean", "null", "time", "bytes", "list", "set", "object", "siblings"] });
    let typed = object(json!({ "type": schema("DocumentType"), "value": schema("DocumentValue") }), &["value"]);
    let name = extended(&typed, json!({ "name": text(), "siblings": list(schema("DocumentSibling")) }), &["siblings"]);
    vec![
        ("DocumentValue", value),
        ("DocumentChanges", changes),
        (
            "DocumentCondition",
            described("A condition on a document. It has exactly one member besides `field`.", condition),
        ),
        ("DocumentSibling", typed),
        ("DocumentName", described("A name of a document. A set or an object has no `value` here.", name)),
        ("DocumentType", types),
        ("Query", query()),
    ]
}

fn query() -> Json {
    let fields = json!({ "type": "array", "items": one_or_list(of_type("string")), "maxItems": FIELDS_MAX });
    let mut query = some_of(json!({
        "where": { "type": "array", "items": schema("DocumentCondition"), "maxItems": CONDITIONS_MAX },
        "sort": fields, "reverse": of_type("boolean"), "limit": { "type": "integer", "minimum": 0, "maximum": LIMIT_MAX },
        "after": described("The `next` value of the previous page.", or_null(of_type("string"))),
        "count": described("Also count all matches. A `limit` of 0 requires this.", of_type("boolean")),
    }));
    query["examples"] = json!([{ "where": [{ "field": "name", "equals": "Ann" }], "sort": ["visits"], "limit": 10 }]);
    query
}

/// An update of a document, without its context and conditions.
pub(super) fn update() -> Json {
    all(json!({ "update": schema("DocumentChanges") }))
}

/// One value of a document.
pub(super) fn part() -> Json {
    all(json!({ "type": schema("DocumentType"), "value": schema("DocumentValue"), "context": schema("Context") }))
}

/// The value of a map in either form.
pub(super) fn map_value() -> Json {
    described("With `document=true`, the names have no suffixes.", any_of([schema("Map"), schema("Document")]))
}
