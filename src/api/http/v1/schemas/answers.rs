//! The schemas of pages, of the answers to batches, of the status and of problems.

use serde_json::{Value as Json, json};

use super::forms::{Named, all, any_of, described, extended, list, object, of_type, or_null, schema};
use crate::api::http::problem::Code;
use crate::domain::datatype::DataType;

pub(super) fn schemas() -> Named {
    let (bytes, context, text) = (|| schema("Bytes"), || schema("Context"), || of_type("string"));
    let count = || json!({ "type": "integer", "minimum": 0 });
    let next_of = |place: Json| {
        described("Pass this value as `after` to get the next page. Null on the last page.", or_null(place))
    };
    let next = || next_of(bytes());
    let data_types = DataType::ALL.map(DataType::name);
    let scalar = || any_of([schema("Integer"), bytes(), of_type("boolean"), of_type("null")]);
    let field = object(json!({ "name": schema("FieldName"), "value": scalar() }), &["value"]);
    let mut bucket_type = object(json!({ "name": bytes(), "datatype": or_null(json!({ "enum": data_types })) }), &[]);
    bucket_type["properties"]["search_excluded"] = all(json!({ "total": count(), "buckets": list(bytes()) }));
    let figures = ["memory_bytes", "data_bytes", "disk_free_bytes", "disk_size_bytes", "connections"];
    let resources = all(figures.into_iter().map(|name| (name, or_null(count()))).collect());
    let status = json!({
        "version": text(), "node": text(), "user": or_null(text()), "ready": of_type("boolean"),
        "granted_buckets": described("The first 100 buckets that the user's grants name.", list(object(json!({ "type": text(), "bucket": text() }), &[]))),
        "checks": list(object(json!({ "name": text(), "problem": or_null(text()) }), &[])),
        "notices": list(object(json!({ "name": text(), "text": text(), "problem": or_null(text()) }), &[])),
        "resources": described("Resource usage. A value is null if the operating system or the store does not report \
                                it.", resources),
        "requests": list(object(json!({ "door": text(), "count": count(), "errors": count() }), &[])),
        "latency": list(object(json!({ "up_to_seconds": of_type("number"), "count": count() }), &[])),
    });
    let codes: Vec<_> = Code::ALL.iter().map(|code| code.0).collect();
    let items = || list(schema("Item"));
    let keys = object(json!({ "keys": list(bytes()), "objects": items(), "next": next() }), &["objects"]);
    let hits = json!({ "keys": list(bytes()), "terms": list(bytes()), "objects": items(), "next": next_of(text()) });
    let props = json!({
        "props": schema("Document"), "expire_after_ms": or_null(count()), "changes_retention_ms": or_null(count()),
        "index_builds": described("For each incomplete index, the number of maps that its build has read.", schema("Document")),
    });
    let replayed =
        described("True if the write had already been applied under its idempotency key.", of_type("boolean"));
    let result = object(
        json!({ "key": bytes(), "status": count(), "replayed": replayed, "error": schema("Problem") }),
        &["replayed", "error"],
    );
    let result = extended(&result, json!({ "object": schema("Item") }), &["object"]);
    let problem = json!({
        "title": text(), "status": count(), "code": { "enum": codes }, "detail": text(),
        "outcome": described("What is known about the write and its earlier attempts.", json!({ "enum": ["refused", "unknown", "applied", "key_used"] })),
        "condition": described("The position in `require` of the first condition that failed, from 0.", count()),
        "entry": described("The position in `writes` of the write that made a transaction fail, from 0.", count()),
    });
    vec![
        ("Status", all(status)),
        ("Types", all(json!({ "types": list(bucket_type), "next": next() }))),
        ("Buckets", all(json!({ "buckets": list(bytes()), "next": next() }))),
        ("Keys", keys),
        ("Hits", object(hits, &["objects"])),
        ("Matches", object(json!({ "objects": items(), "next": next_of(text()), "count": count() }), &["count"])),
        ("Props", object(props, &["index_builds"])),
        ("ChangePage", all(json!({ "changes": list(schema("Change")), "next": text(), "more": of_type("boolean") }))),
        ("Objects", all(json!({ "objects": items() }))),
        (
            "WriteResult",
            described("The result of one write. `status` is 204 on success, or the HTTP status of the error.", result),
        ),
        ("Results", all(json!({ "results": list(schema("WriteResult")) }))),
        (
            "Fields",
            all(
                json!({ "fields": list(any_of([field, schema("DocumentName")])), "next": or_null(text()), "context": context() }),
            ),
        ),
        ("Members", all(json!({ "members": list(bytes()), "next": next(), "context": context() }))),
        ("Member", all(json!({ "member": bytes(), "context": context() }))),
        ("Count", all(json!({ "count": count() }))),
        ("Problem", object(problem, &["outcome", "condition", "entry"])),
    ]
}
