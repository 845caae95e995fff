//! The schemas of search indexes, search results and indexing problems.

use serde_json::json;

use super::forms::{Named, all, described, list, object, of_type, or_null, schema, some_of};

pub(super) fn schemas() -> Named {
    let (bytes, text) = (|| schema("Bytes"), || of_type("string"));
    let count = || json!({ "type": "integer", "minimum": 0 });
    let missing = described("The number of objects that could not be indexed, in the index or in `bucket`.", count());
    let incomplete =
        described("The number of objects that are only partly indexed, in the index or in `bucket`.", count());
    let hit = json!({
        "type": bytes(), "bucket": bytes(), "key": bytes(), "score": of_type("number"), "fields": of_type("object"),
    });
    let value = schema("DocumentValue");
    let facets = json!({ "type": "object", "additionalProperties": list(schema("FacetCount")) });
    let page = json!({
        "total": count(), "missing": missing, "incomplete": incomplete,
        "warnings": described("Fields that no indexed object has, and with `solr=true` probable mistakes. Omitted if empty.", list(schema("SearchWarning"))),
        "facets": described("The most frequent values of each `facet` field among all matches.", facets),
        "hits": list(schema("SearchHit")), "objects": list(schema("Item")),
        "next": described("Pass this value as `start` to get the next page. Null on the last page.", or_null(count())),
    });
    let page = object(page, &["missing", "incomplete", "warnings", "facets", "objects"]);
    let problem = json!({
        "type": bytes(), "bucket": bytes(), "key": bytes(),
        "state": { "enum": ["missing", "incomplete"] }, "reasons": list(text()),
    });
    let problems = json!({
        "missing": missing, "incomplete": incomplete, "objects": list(schema("IndexingProblem")),
        "next": described("Pass this value as `after` to get the next page. Null on the last page.", or_null(text())),
    });
    let options = json!({
        "schema": described("The name of a schema. The default is `_yz_default`.", or_null(bytes())),
        "n_val": described("Must equal the `n_val` of the attached buckets. The default is the server's.",
                           or_null(json!({ "type": "integer", "minimum": 1, "maximum": u32::MAX }))),
        "name": described("Must equal the name in the URL.", or_null(bytes())),
    });
    vec![
        ("SearchIndex", all(json!({ "name": text(), "schema": bytes(), "n_val": count() }))),
        ("SearchIndexes", all(json!({ "indexes": list(schema("SearchIndex")) }))),
        ("SearchIndexOptions", some_of(options)),
        ("SearchHit", all(hit)),
        ("SearchWarning", all(json!({ "code": text(), "message": text() }))),
        ("FacetCount", all(json!({ "value": value, "count": count() }))),
        ("SearchPage", described("Search results. `missing` and `incomplete` are omitted if both are 0.", page)),
        ("IndexingProblem", all(problem)),
        ("IndexingProblems", all(problems)),
    ]
}
