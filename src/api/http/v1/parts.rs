//! Parts of a data type: a field, a member, a page, a count.

use bytes::Bytes;
use hyper::StatusCode;
use serde_json::json;

use super::call::{Call, answer};
use super::lists::{next, page_end};
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::api::json::text::{enclosed, push_bytes, push_list, push_text};
use crate::api::json::value::{JsonValue, base64, bytes};
use crate::api::json::{Dialect, field};
use crate::domain::cell::{FieldKind, FieldName, Path};
use crate::domain::context::ObjectIdentity;
use crate::domain::datatype::FieldValue;
use crate::domain::datatype::value::Kind;
use crate::domain::key::ObjectName;
use crate::domain::part::{PartContext, Shown, is_collection};
use crate::engine::PageRequest;

pub(super) async fn value(call: Call<'_, '_>) -> Result<Response, Problem> {
    let Call { engine, name, parameters, receipt, .. } = call;
    let data_type = engine.content_data_type(name)?;
    let (kind, type_name) = match parameters.path.fields().last() {
        Some(last) => (Kind::Field(last.kind), field::kind_name(last.kind)),
        None => (Kind::Root(data_type), data_type.name()),
    };
    let mut value = JsonValue::new(kind, Dialect::Web, call.api.shared.service.reply_size_bytes_max);
    let context = engine.part_value(name, parameters.path, &mut value, receipt).await?;
    let json = enclosed(format!("{{\"type\":\"{type_name}\",\"value\":").as_bytes(), value.finish(), b"");
    Ok(with_context(json, name, &context))
}

pub(super) async fn fields(call: Call<'_, '_>) -> Result<Response, Problem> {
    let request = page_request(&call, call.parameters.after_field.clone());
    let (page, mut context) = call.engine.part_fields(call.name, call.parameters.path, request, call.receipt).await?;
    let token = |count: usize| {
        let last = page.fields.get(count).and(page.fields[..count].last()).map(|(name, _)| name);
        last.or(page.next_after.as_ref()).map(|name| Bytes::from(field::text(&name.name, name.kind, Dialect::Web)))
    };
    let (count, next) = page_end(call.exchange.head, page.fields.len(), token)?;
    if let (Shown::Fields(span), Some((omitted, _))) = (&mut context.shown, page.fields.get(count)) {
        span.until = Some(omitted.clone());
    }
    let mut json = b"{\"fields\":".to_vec();
    push_list(&mut json, &page.fields[..count], |json, (name, value)| push_field(json, name, value));
    json.extend(b",\"next\":");
    match &next {
        Some(next) => push_text(&mut json, next),
        None => json.extend(b"null"),
    }
    Ok(with_context(json, call.name, &context))
}

fn push_field(json: &mut Vec<u8>, name: &FieldName, value: &FieldValue) {
    json.extend(b"{\"name\":");
    push_text(json, &field::text(&name.name, name.kind, Dialect::Web));
    if let FieldValue::Register(Some(value)) = value {
        json.extend(b",\"value\":");
        push_bytes(json, value);
    } else if !is_collection(name) {
        let mut written = JsonValue::new(Kind::Field(name.kind), Dialect::Web, usize::MAX);
        // Without a limit there is always room.
        let _ = value.write(&mut written);
        json.extend(b",\"value\":");
        json.extend(written.finish());
    }
    json.push(b'}');
}

pub(super) async fn members(call: Call<'_, '_>) -> Result<Response, Problem> {
    let request = page_request(&call, call.parameters.after.clone());
    let (page, mut context) = call.engine.part_members(call.name, set_path(&call), request, call.receipt).await?;
    let token = |count: usize| next(&page.members[..count], page.members.get(count).or(page.next.as_ref()));
    let (count, next) = page_end(call.exchange.head, page.members.len(), token)?;
    if let (Shown::Members(span), Some(omitted)) = (&mut context.shown, page.members.get(count)) {
        span.until = Some(omitted.clone());
    }
    let mut json = b"{\"members\":".to_vec();
    push_list(&mut json, page.members[..count].iter().map(|member| &member[..]), push_bytes);
    json.extend(format!(",\"next\":{}", next.as_deref().map(bytes).unwrap_or_default()).bytes());
    Ok(with_context(json, call.name, &context))
}

pub(super) async fn member(call: Call<'_, '_>) -> Result<Response, Problem> {
    let context = call.engine.part_member(call.name, set_path(&call), call.member.clone(), call.receipt).await?;
    let context = context.ok_or_else(|| Problem::new(Code::NO_SUCH_MEMBER, "the set has no such member"))?;
    Ok(with_context(format!("{{\"member\":{}", bytes(call.member)).into_bytes(), call.name, &context))
}

pub(super) async fn count(call: Call<'_, '_>) -> Result<Response, Problem> {
    Ok(answer(&json!({ "count": call.engine.count(call.name, &call.parameters.path, call.receipt).await? })))
}

fn set_path(call: &Call<'_, '_>) -> Path {
    let path = &call.parameters.path;
    if call.parameters.as_document { path.with_kind(FieldKind::Set) } else { path.clone() }
}

pub(super) fn page_request<T>(call: &Call<'_, '_>, after: Option<T>) -> PageRequest<T> {
    PageRequest {
        after,
        count_max: call.parameters.limit,
        size_bytes_max: call.api.shared.service.reply_size_bytes_max,
    }
}

/// Ends a JSON object with the context.
pub(super) fn with_context(mut json: Vec<u8>, name: &ObjectName, context: &PartContext) -> Response {
    json.extend(format!(",\"context\":\"{}\"}}\n", base64(&context.encode(ObjectIdentity::of(name)))).bytes());
    response::json(StatusCode::OK, json)
}
