//! What Riak checks before it stores a schema.

use crate::search::solr::error::SchemaError;
use crate::search::solr::xml::Element;

/// The fields that every schema must have, and whether each is stored.
pub(super) const RIAK_FIELDS: [(&str, bool); 9] = [
    ("_yz_id", true),
    ("_yz_ed", false),
    ("_yz_pn", false),
    ("_yz_fpn", false),
    ("_yz_vtag", false),
    ("_yz_rt", true),
    ("_yz_rb", true),
    ("_yz_rk", true),
    ("_yz_err", false),
];

/// Whether a schema may be stored. An index may still be unable to use it.
pub(crate) fn check_schema(xml: &[u8]) -> Result<(), SchemaError> {
    checked(xml).map(drop)
}

pub(super) fn checked(xml: &[u8]) -> Result<Element, SchemaError> {
    let root = Element::parse(xml).map_err(|error| SchemaError(format!("failed to parse {error}")))?;
    if root.name != "schema" || !root.all("uniqueKey").map(|key| &key.text).eq(["_yz_id"]) {
        return Err(SchemaError("uniqueKey".into()));
    }
    if root.get("version") != Some("1.5") {
        return Err(SchemaError("schema 'version' attribute must be 1.5".into()));
    }
    let lines = RIAK_FIELDS.into_iter().filter_map(|(name, is_stored)| {
        let mut wanted = vec![("name", name), ("type", "_yz_str"), ("indexed", "true")];
        wanted.extend(is_stored.then_some(("stored", "true")));
        wanted.extend((name == "_yz_id").then_some(("required", "true")));
        wanted.push(("multiValued", "false"));
        missing(&root, "fields", "field", &wanted).map(|path| format!("missing field {path}"))
    });
    let lines: Vec<_> = lines.collect();
    if !lines.is_empty() {
        return Err(SchemaError(lines.join("\n")));
    }
    let wanted = [("name", "_yz_str"), ("class", "solr.StrField"), ("sortMissingLast", "true")];
    match missing(&root, "types", "fieldType", &wanted) {
        Some(path) => Err(SchemaError(format!("missing field type {path}"))),
        None => Ok(root),
    }
}

/// The XPath of an element with these attributes, if there is none.
fn missing(root: &Element, group: &str, name: &str, wanted: &[(&str, &str)]) -> Option<String> {
    let fits = |element: &Element| wanted.iter().all(|(name, value)| element.get(name) == Some(value));
    if root.all(group).flat_map(|group| group.all(name)).any(fits) {
        return None;
    }
    let conditions: Vec<_> = wanted.iter().map(|(name, value)| format!("@{name}=\"{value}\"")).collect();
    Some(format!("/schema/{group}/{name}[{}]", conditions.join(" and ")))
}
