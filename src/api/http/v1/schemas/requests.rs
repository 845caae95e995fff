//! The schemas of the bodies of requests.

use serde_json::{Value as Json, json};

use super::documents;
use super::forms::{
    Named, all, any_of, described, extended, fields, list, object, of_type, one_or_list, or_null, schema, some_of,
    tuple, union_of,
};
use crate::domain::datatype::condition::CONDITIONS_MAX;
use crate::domain::idempotency::KEY_BYTES_MAX;

/// An entity tag of a list.
const TAG: &str = r#"[ \t]*(W/)?"[^,]*"[ \t]*"#;

pub(super) fn schemas(items_max: usize) -> Named {
    [operations(), conditions(), bodies(), batches(items_max)].concat()
}

fn counter(verb: &str) -> Json {
    all(json!({ verb: schema("Integer") }))
}

fn set() -> Json {
    let members = || one_or_list(schema("Scalar"));
    some_of(json!({
        "add": members(), "add_all": members(), "adds": members(),
        "remove": members(), "remove_all": members(), "removes": members(),
        "update": one_or_list(schema("SetOperation")),
    }))
}

fn map() -> Json {
    some_of(json!({ "update": schema("FieldUpdates"), "remove": one_or_list(schema("FieldName")) }))
}

fn put() -> Json {
    let bytes = || schema("Bytes");
    let pairs = || or_null(list(tuple(schema("Scalar"), 2)));
    let ignored = || {
        described(
            "This field is ignored. It is accepted so that a client can read a sibling and write it back unchanged.",
            json!({}),
        )
    };
    let map_only = |schema| described("Accepted only in a map bucket.", schema);
    // `Base64` would take a document that has such a member among others.
    let value = any_of([schema("Document"), schema("Scalar"), list(json!({})), of_type("null")]);
    json!({
        "description": "Either `value` or `json` is required. In a map bucket, `value` is the new map, in the form \
            that a GET returns. If the map has changed since `context` was read, the response is 412.",
        "type": "object", "unevaluatedProperties": of_type("null"),
        "properties": {
            "value": described("A string is stored as raw bytes, and so is the decoded content of an object with a \
                single `base64` field. Any other value is stored as a JSON document.", value),
            "json": { "description": "A JSON document, which is stored byte for byte." },
            "content_type": or_null(bytes()), "charset": or_null(bytes()), "content_encoding": or_null(bytes()),
            "meta": pairs(), "indexes": pairs(), "links": or_null(list(tuple(or_null(bytes()), 3))),
            "deleted": or_null(json!({ "type": "boolean", "not": { "const": true } })),
            "last_modified_us": ignored(), "vtag": ignored(),
            "type": map_only(json!({ "enum": ["map"] })), "require": map_only(condition_list()),
            "siblings": map_only(json!({})), "key": map_only(json!({})), "etag": map_only(json!({})),
            "expires_at": map_only(json!({})),
        },
        "if": { "properties": { "value": of_type("null") } },
        "then": { "required": ["json"] },
        "else": { "properties": { "json": of_type("null") } },
    })
}

fn props_change() -> Json {
    let props = "The properties to change. `expire_after_ms` and `changes_retention_ms` accept milliseconds, or a \
                 duration such as \"1h\". Unknown names are refused.";
    let effective = "Read-only. It is accepted if unchanged, so that a client can send back the response to a GET.";
    let effective = described(effective, or_null(of_type("integer")));
    let members = json!({
        "props": described(props, schema("Document")), "expire_after_ms": effective, "changes_retention_ms": effective,
        "index_builds": described("Read-only, and ignored.", schema("Document")),
    });
    let mut change = object(members, &["expire_after_ms", "changes_retention_ms", "index_builds"]);
    change["examples"] = json!([{ "props": { "changes_retention_ms": "1h" } }]);
    change
}

fn with_context(body: &Json) -> Json {
    extended(body, json!({ "context": schema("Context") }), &["context"])
}

fn condition_list() -> Json {
    json!({ "type": "array", "items": any_of(["Condition", "DocumentCondition"].map(schema)), "maxItems": CONDITIONS_MAX })
}

fn conditional(body: &Json) -> Json {
    extended(body, json!({ "require": condition_list() }), &["require"])
}

fn conditions() -> Named {
    let bound = || {
        described(
            "An integer for a counter, or a decimal number for a register.",
            any_of([schema("Integer"), of_type("number"), of_type("string")]),
        )
    };
    let mut condition = some_of(json!({
        "field": one_or_list(schema("FieldName")),
        "equals": schema("Scalar"), "at_least": bound(), "at_most": bound(),
        "sum_at_least": bound(), "sum_at_most": bound(),
        "contains": schema("Scalar"), "lacks": schema("Scalar"), "exists": of_type("boolean"),
    }));
    condition["examples"] = json!([{ "field": ["stock_map", "left_counter"], "at_least": 1 }]);
    let description = "A condition on the value before the write. It has exactly one member besides `field`. Without \
                       `field`, it applies to the object itself. Conditions require the riak_kv.get permission.";
    vec![("Condition", described(description, condition))]
}

fn operations() -> Named {
    let scalar = any_of([schema("Bytes"), of_type("number"), of_type("boolean")]);
    let register = any_of([schema("Scalar"), all(json!({ "assign": schema("Scalar") }))]);
    let flag = json!({ "enum": [true, false, "enable", "disable"] });
    let updates = fields([schema("CounterOperation"), register, flag, schema("SetOperation"), schema("MapOperation")]);
    vec![
        ("Scalar", described("A set member or register value. Numbers and booleans are stored as text.", scalar)),
        ("Step", json!({ "enum": ["increment", "decrement"] })),
        ("IncrementOperation", counter("increment")),
        ("DecrementOperation", counter("decrement")),
        ("CounterOperation", any_of(["Integer", "Step", "IncrementOperation", "DecrementOperation"].map(schema))),
        ("SetOperation", set()),
        ("FieldUpdates", updates),
        ("MapOperation", map()),
    ]
}

fn bodies() -> Named {
    let mut update = any_of(
        ["MapUpdate", "DocumentUpdate", "SetUpdate", "IncrementUpdate", "DecrementUpdate", "Integer", "Step"]
            .map(schema),
    );
    update["examples"] = json!([{ "update": { "visits_counter": 1, "likes_set": { "add": ["surf"] } } }]);
    vec![
        ("MapUpdate", with_context(&conditional(&map()))),
        ("DocumentUpdate", with_context(&conditional(&documents::update()))),
        ("SetUpdate", with_context(&conditional(&set()))),
        ("IncrementUpdate", with_context(&conditional(&counter("increment")))),
        ("DecrementUpdate", with_context(&conditional(&counter("decrement")))),
        ("Update", described("An operation for the data type of the bucket.", update)),
        ("PropsChange", props_change()),
        ("Put", with_context(&put())),
        ("Delete", some_of(json!({ "context": schema("Context"), "require": condition_list() }))),
    ]
}

fn batches(items_max: usize) -> Named {
    let other = || described("In an atomic batch, this replaces the name in the URL.", or_null(schema("Bytes")));
    let write = |body: Json| {
        let own = json!({
            "key": schema("Bytes"), "if_match": or_null(schema("Tags")), "if_none_match": or_null(schema("Tags")),
            "idempotency_key": or_null(schema("IdempotencyKey")), "bucket_type": other(), "bucket": other(),
        });
        extended(&with_context(&body), own, &["if_match", "if_none_match", "idempotency_key", "bucket_type", "bucket"])
    };
    // `from_dict` of Python's client cannot tell these apart. Only the first keeps the members of all the others.
    let writes = vec![
        ("PutWrite", write(put())),
        ("MapWrite", write(conditional(&map()))),
        ("DocumentWrite", write(conditional(&documents::update()))),
        ("SetWrite", write(conditional(&set()))),
        ("IncrementWrite", write(conditional(&counter("increment")))),
        ("DecrementWrite", write(conditional(&counter("decrement")))),
        ("DeleteWrite", write(conditional(&all(json!({ "delete": { "type": "boolean", "const": true } }))))),
    ];
    let batch = |name: &str, item: &str, example: Json| {
        let mut batch = all(json!({ name: { "type": "array", "items": schema(item), "maxItems": items_max } }));
        batch["examples"] = json!([{ name: example }]);
        batch
    };
    let example = json!([{ "key": "alice", "update": { "visits_counter": 1 } }, { "key": "bob", "delete": true }]);
    let tags = json!({ "type": "string", "pattern": format!(r"^(\*|{TAG}(,{TAG})*)$") });
    let stop = "Run the writes in order. After one fails, the rest get status 424 and are not applied.";
    let stop = described(stop, of_type("boolean"));
    let atomic =
        "Apply all writes or none. A write with only conditions checks its object. Requires the embedded store.";
    let atomic = described(atomic, of_type("boolean"));
    let snapshot = described("Read all objects at one moment. Requires the embedded store.", of_type("boolean"));
    let batches = vec![
        ("Tags", described("`*`, or a comma-separated list of quoted entity tags.", tags)),
        ("IdempotencyKey", json!({ "type": "string", "minLength": 1, "maxLength": KEY_BYTES_MAX })),
        (
            "NamedKey",
            object(
                json!({ "key": schema("Bytes"), "bucket_type": other(), "bucket": other() }),
                &["bucket_type", "bucket"],
            ),
        ),
        ("KeyToRead", any_of(["Bytes", "NamedKey"].map(schema))),
        (
            "GetMany",
            extended(&batch("keys", "KeyToRead", json!(["alice", "bob"])), json!({ "atomic": snapshot }), &["atomic"]),
        ),
        (
            "WriteMany",
            extended(
                &batch("writes", "Write", example),
                json!({ "stop_on_failure": stop, "atomic": atomic }),
                &["stop_on_failure", "atomic"],
            ),
        ),
    ];
    [
        union_of(
            "Write",
            "One write in a batch. Every write has a `key` field. A deletion also has a `delete` field. A put or an \
             update has the same fields as the body of a single PUT or POST request.",
            writes,
        ),
        batches,
    ]
    .concat()
}
