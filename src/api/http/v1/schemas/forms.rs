//! The forms of JSON Schema from which the schemas are built.

use serde_json::{Value as Json, json};

/// Schemas with their names.
pub(super) type Named = Vec<(&'static str, Json)>;

/// A reference to a schema.
pub(in crate::api::http::v1) fn schema(name: &str) -> Json {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// An object with all of these members but the `optional` ones, and no others.
pub(super) fn object(members: Json, optional: &[&str]) -> Json {
    let names = members.as_object().into_iter().flat_map(|members| members.keys());
    let required: Vec<_> = names.filter(|name| !optional.contains(&name.as_str())).collect();
    json!({ "type": "object", "required": required, "properties": members, "additionalProperties": false })
}

/// An object with any of these members, and no others.
pub(super) fn some_of(members: Json) -> Json {
    json!({ "type": "object", "properties": members, "additionalProperties": false })
}

pub(super) fn list(item: Json) -> Json {
    json!({ "type": "array", "items": item })
}

pub(super) fn tuple(item: Json, length: usize) -> Json {
    json!({ "type": "array", "items": item, "minItems": length, "maxItems": length })
}

pub(super) fn any_of<const N: usize>(schemas: [Json; N]) -> Json {
    json!({ "anyOf": &schemas[..] })
}

pub(super) fn or_null(schema: Json) -> Json {
    any_of([schema, of_type("null")])
}

pub(super) fn one_or_list(item: Json) -> Json {
    any_of([item.clone(), list(item)])
}

pub(super) fn of_type(name: &str) -> Json {
    json!({ "type": name })
}

pub(super) fn described(description: &str, mut schema: Json) -> Json {
    schema["description"] = description.into();
    schema
}

/// An object with exactly these members.
pub(super) fn all(members: Json) -> Json {
    object(members, &[])
}

/// An object with further members, which it must have unless they are `optional`.
pub(super) fn extended(base: &Json, members: Json, optional: &[&str]) -> Json {
    let mut extended = base.clone();
    let mut required = base["required"].as_array().cloned().unwrap_or_default();
    for (name, member) in members.as_object().into_iter().flatten() {
        extended["properties"][name] = member.clone();
        if !optional.contains(&name.as_str()) {
            required.push(json!(name));
        }
    }
    extended["required"] = json!(required);
    extended
}

/// The variants, and their union under a name.
pub(super) fn union_of(name: &'static str, description: &str, mut variants: Named) -> Named {
    let references: Json = variants.iter().map(|(name, _)| schema(name)).collect();
    variants.push((name, json!({ "description": description, "anyOf": references })));
    variants
}

/// An object whose members are fields: a counter, register, flag, set or map.
pub(super) fn fields([counter, register, flag, set, map]: [Json; 5]) -> Json {
    let members = json!({ "_counter$": counter, "_register$": register, "_flag$": flag, "_set$": set, "_map$": map });
    // With `additionalProperties`, Python's client would lose the fields, or TypeScript's their types.
    json!({ "type": "object", "patternProperties": members, "propertyNames": schema("FieldName") })
}
