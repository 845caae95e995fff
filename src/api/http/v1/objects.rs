//! Whole objects: get, put, update and delete.

use std::time::{Duration, UNIX_EPOCH};

use hyper::StatusCode;
use serde_json::json;

use super::call::{Call, answer, require};
use super::endpoints::READ;
use super::headers::{not_modified, tagged};
use super::schemas::PLAIN;
use super::writes::Write;
use crate::api::http::bom::without_bom;
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::api::json::content;
use crate::api::json::text::{enclosed, push_list, push_text};
use crate::api::json::value::{JsonValue, base64};
use crate::domain::context::ObjectIdentity;
use crate::domain::datatype::DataType;
use crate::domain::key::ObjectName;
use crate::domain::precondition::Version;
use crate::engine::{ExpiringView, Guarantees, UpdatedObject, decode_aside};

/// RFC 3339 cannot express later times, which only an extreme TTL can reach.
const YEAR_10000: Duration = Duration::from_secs(253_402_300_800);

/// The JSON of an object that exists. `value` is that of its data type. Without `plain_json`, it is one line.
pub(super) fn object_json(name: &ObjectName, view: &ExpiringView, value: JsonValue, plain_json: bool) -> Vec<u8> {
    let mut json = match view.typed {
        Some(typed) => {
            enclosed(["{\"type\":\"", typed.data_type.name(), "\",\"value\":"].concat().as_bytes(), value.finish(), b"")
        }
        None => ["{\"type\":\"", PLAIN, "\""].concat().into_bytes(),
    };
    // Beside a data type, a tombstone is only what is left of a delete that had no effect.
    let siblings = view.siblings.iter().map(|(_, sibling)| sibling);
    let mut siblings = siblings.filter(|sibling| view.typed.is_none() || !sibling.deleted).peekable();
    if siblings.peek().is_some() {
        json.extend(b",\"siblings\":");
        push_list(&mut json, siblings, if plain_json { content::push_with_document } else { content::push });
    }
    push_expiry(&mut json, view.expires_at);
    let context = base64(&view.context.encode(ObjectIdentity::of(name)));
    [",\"context\":\"", &context, "\"}"].iter().for_each(|part| json.extend_from_slice(part.as_bytes()));
    json
}

/// The JSON of an object whose value is left out.
pub(super) fn large_object_json(data_type: Option<DataType>, expires_at: Option<Duration>) -> Vec<u8> {
    let mut json = format!(r#"{{"type":"{}","too_large":true"#, data_type.map_or(PLAIN, DataType::name)).into_bytes();
    push_expiry(&mut json, expires_at);
    json.push(b'}');
    json
}

pub(super) fn push_etag(json: &mut Vec<u8>, version: Option<Version>) {
    if let Some(tag) = version.and_then(|version| version.tag) {
        json.extend(b",\"etag\":");
        push_text(json, &[b"\"", &tag[..], b"\""].concat());
    }
}

fn push_expiry(json: &mut Vec<u8>, expires_at: Option<Duration>) {
    if let Some(time) = expires_at.filter(|time| *time < YEAR_10000) {
        json.extend(format!(r#","expires_at":"{}""#, humantime::format_rfc3339_millis(UNIX_EPOCH + time)).bytes());
    }
}

pub(super) async fn get(call: Call<'_, '_>) -> Result<Response, Problem> {
    read(call, None).await
}

/// A sink for the value of the object, which takes this many times the limit on a response.
fn sink(call: &Call<'_, '_>, times: usize) -> Result<JsonValue, Problem> {
    let size_bytes_max = call.api.shared.service.reply_size_bytes_max.saturating_mul(times);
    Ok(JsonValue::of_object(call.engine.content_data_type(call.name)?, call.parameters.as_document, size_bytes_max))
}

async fn read(call: Call<'_, '_>, updated: Option<UpdatedObject>) -> Result<Response, Problem> {
    // The size of an updated object was checked before the write. Concurrent writes may have added to it since.
    let mut value = sink(&call, if updated.is_some() { 2 } else { 1 })?;
    let view = match updated {
        Some(object) => call.engine.read_updated(call.name, object, &mut value, call.receipt).await?,
        None => call.engine.get_whole(call.name, &mut value, call.receipt).await?,
    };
    if view.is_deleted() {
        return Err(Problem::new(Code::NOT_FOUND, "there is no object with this key"));
    }
    let version = view.version(call.name);
    if let Some(response) = not_modified(call.exchange.head, &call.guarantees.preconditions, Some(&version))? {
        return Ok(response);
    }
    let plain_bytes = view.siblings.iter().map(|(_, sibling)| sibling.value.len()).sum();
    let mut json = decode_aside(plain_bytes, || object_json(call.name, &view, value, call.parameters.plain_json));
    json.pop();
    push_etag(&mut json, call.parameters.etags.then(|| version.clone()));
    json.extend(b"}\n");
    Ok(tagged(response::json(StatusCode::OK, json), &version))
}

pub(super) async fn put(call: Call<'_, '_>) -> Result<Response, Problem> {
    write(Write::put(&call.api.shared, call.name)?, call).await
}

pub(super) async fn update(call: Call<'_, '_>) -> Result<Response, Problem> {
    write(Write::update(&call.api.shared, call.name)?, call).await
}

pub(super) async fn delete(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    write(Write::Delete(call.parameters.context.take()), call).await
}

async fn write(write: Write, mut call: Call<'_, '_>) -> Result<Response, Problem> {
    if call.parameters.returns_body {
        require(&call.access, READ, call.name)?;
    }
    let body = match write {
        Write::Delete(_) => without_bom(call.exchange.body::<Problem>().await?)?,
        _ => call.json_body().await?,
    };
    let guarantees = Guarantees { returns_object: call.parameters.returns_body, ..call.guarantees.clone() };
    let mut result = guarantees.returns_object.then(|| sink(&call, 1)).transpose()?;
    let updated = write
        .make(
            (&call.api.shared, &call.parameters),
            &call.access,
            call.name,
            &body,
            (guarantees, result.as_mut()),
            call.receipt,
        )
        .await?;
    drop(body);
    if !call.parameters.returns_body {
        return Ok(response::empty(StatusCode::NO_CONTENT));
    }
    match read(Call { guarantees: &Guarantees::default(), ..call }, updated).await {
        // The write has succeeded, even if the object has expired or was deleted since.
        Err(gone) if gone.status() == StatusCode::NOT_FOUND => Ok(answer(&json!({ "type": null }))),
        read => read,
    }
}
