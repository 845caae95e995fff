//! Parts of a document: one value, a page of names, or a count.

use bytes::Bytes;
use serde_json::json;

use super::call::{Call, answer};
use super::lists::page_end;
use super::parts::{self, page_request, with_context};
use crate::api::http::problem::Problem;
use crate::api::http::response::Response;
use crate::api::json::text::{enclosed, push_list, push_text};
use crate::api::json::value::JsonValue;
use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype::document::{Leaf, leaves_of, name_text};
use crate::domain::datatype::value::Kind;
use crate::domain::datatype::{DataType, FieldValue};
use crate::domain::part::{Shown, is_collection};
use crate::engine::Named;

pub(super) async fn value(call: Call<'_, '_>) -> Result<Response, Problem> {
    if call.engine.content_data_type(call.name)? != DataType::Map {
        return parts::value(call).await;
    }
    let Call { api, engine, name, parameters, receipt, .. } = call;
    let (type_name, json, context) = match engine.named_part(name, parameters.path, receipt).await? {
        Named::Collection(path) => {
            let kind = path.fields().last().map_or(FieldKind::Map, |field| field.kind);
            let mut value = JsonValue::document(Kind::Field(kind), api.shared.service.reply_size_bytes_max);
            let context = engine.part_value(name, path, &mut value, receipt).await?;
            (collection_name(kind), value.finish(), context)
        }
        Named::Scalars(fields, context) => {
            let mut json = Vec::new();
            (push_leaves(&mut json, &leaves_of(&fields)), json, context)
        }
    };
    Ok(with_context(enclosed(format!(r#"{{"type":"{type_name}","value":"#).as_bytes(), json, b""), name, &context))
}

pub(super) async fn names(call: Call<'_, '_>) -> Result<Response, Problem> {
    let request = page_request(&call, call.parameters.after_field.clone().map(|field| field.name));
    let (page, mut context) = call.engine.part_names(call.name, call.parameters.path, request, call.receipt).await?;
    let names: Vec<_> = page.fields.chunk_by(|(a, _), (b, _)| a.name == b.name).collect();
    let token = |count: usize| {
        let last = names[..count].last().filter(|_| count < names.len() || page.next_after.is_some())?;
        Some(Bytes::from(name_text(&last[0].0.name).into_owned()))
    };
    let (count, next) = page_end(call.exchange.head, names.len(), token)?;
    if let (Shown::Fields(span), Some(omitted)) = (&mut context.shown, names.get(count)) {
        span.until = Some(omitted[0].0.clone());
    }
    let mut json = br#"{"fields":"#.to_vec();
    push_list(&mut json, names[..count].iter().copied(), push_name);
    json.extend(format!(r#","next":{}"#, json!(next.as_deref().map(String::from_utf8_lossy))).bytes());
    Ok(with_context(json, call.name, &context))
}

pub(super) async fn count(call: Call<'_, '_>) -> Result<Response, Problem> {
    Ok(answer(&json!({ "count": call.engine.count_names(call.name, call.parameters.path, call.receipt).await? })))
}

/// Writes a name with its type. A set or an object has no value here, and siblings are listed with their own types.
fn push_name(json: &mut Vec<u8>, fields: &[(FieldName, FieldValue)]) {
    json.extend(br#"{"name":"#);
    push_text(json, name_text(&fields[0].0.name).as_bytes());
    let collections =
        fields.iter().filter(|(field, _)| is_collection(field)).map(|(field, _)| (collection_name(field.kind), None));
    let values: Vec<_> =
        leaves_of(fields).into_iter().map(|leaf| (leaf.type_name(), Some(leaf))).chain(collections).collect();
    let push_value = |json: &mut Vec<u8>, (type_name, leaf): &(&str, Option<Leaf>)| {
        json.extend(format!(r#""type":"{type_name}""#).bytes());
        if let Some(leaf) = leaf {
            json.extend(br#","value":"#);
            leaf.write(json);
        }
        json.push(b'}');
    };
    json.push(b',');
    if let [value] = &values[..] {
        return push_value(json, value);
    }
    json.extend(br#""type":"siblings","siblings":"#);
    push_list(json, &values, |json, value| {
        json.push(b'{');
        push_value(json, value);
    });
    json.push(b'}');
}

/// Writes the value of a name, and returns its type.
fn push_leaves(json: &mut Vec<u8>, leaves: &[Leaf]) -> &'static str {
    if let [leaf] = leaves {
        leaf.write(json);
        return leaf.type_name();
    }
    json.extend(br#"{"$siblings":"#);
    push_list(json, leaves, |json, leaf| leaf.write(json));
    json.push(b'}');
    "siblings"
}

fn collection_name(kind: FieldKind) -> &'static str {
    if kind == FieldKind::Set { "set" } else { "object" }
}
