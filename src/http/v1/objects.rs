//! Whole objects: get, put, update and delete.

use bytes::Bytes;
use hyper::StatusCode;

use super::call::{Call, require};
use super::endpoints::READ;
use super::schemas::PLAIN;
use crate::domain::content::Content;
use crate::domain::context::ObjectIdentity;
use crate::domain::datatype::value::Kind;
use crate::domain::key::ObjectName;
use crate::domain::object::PutCondition;
use crate::domain::part::{PartContext, is_part_context};
use crate::engine::{
    DeleteRequest, EngineError, ObjectView, PutRequest, ReadOptions, Update, WriteOptions, decode_aside, text_elements,
};
use crate::http::bom::without_bom;
use crate::http::problem::{Code, Problem};
use crate::http::response::{self, JSON, Response};
use crate::json::operation::{Parser, TERMS_MAX, check_elements};
use crate::json::text::{enclosed, push_list};
use crate::json::value::{JsonValue, base64};
use crate::json::{Dialect, content};

/// The JSON of an object that exists, in one line. `value` is that of its data type.
pub(super) fn object_json(name: &ObjectName, view: &ObjectView, value: JsonValue) -> Vec<u8> {
    let type_name = view.typed.map_or(PLAIN, |typed| typed.data_type.name());
    let head = format!("{{\"type\":\"{type_name}\"");
    let mut json = match view.typed {
        Some(_) => enclosed((head + ",\"value\":").as_bytes(), value.finish(), b""),
        None => head.into_bytes(),
    };
    // Beside a data type, a tombstone is only what is left of a delete that had no effect.
    let siblings = view.siblings.iter().map(|(_, sibling)| sibling);
    let mut siblings = siblings.filter(|sibling| view.typed.is_none() || !sibling.deleted).peekable();
    if siblings.peek().is_some() {
        json.extend(b",\"siblings\":");
        push_list(&mut json, siblings, content::push);
    }
    json.extend(format!(",\"context\":\"{}\"}}", base64(&view.context.encode(ObjectIdentity::of(name)))).bytes());
    json
}

pub(super) async fn get(call: Call<'_, '_>) -> Result<Response, Problem> {
    let size_bytes_max = call.api.shared.service.reply_size_bytes_max;
    let mut value = JsonValue::new(Kind::Root(call.engine.content_data_type(call.name)?), Dialect::Web, size_bytes_max);
    let view = call.engine.get_whole(call.name, &mut value, call.receipt).await?;
    if view.is_deleted() {
        return Err(Problem::new(Code::NOT_FOUND, "there is no object with this key"));
    }
    let plain_bytes = view.siblings.iter().map(|(_, sibling)| sibling.value.len()).sum();
    let mut json = decode_aside(plain_bytes, || object_json(call.name, &view, value));
    json.push(b'\n');
    Ok(response::json(StatusCode::OK, json))
}

pub(super) async fn put(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    if let Some(data_type) = call.engine.declared_data_type(call.name)? {
        let detail = format!("this bucket type has the data type {}: send an update with POST", data_type.name());
        return Err(Problem::new(Code::WRONG_TYPE, detail));
    }
    let body = body_to_write(&mut call).await?;
    let _turn = call.engine.turn_to_decode(text_elements(&body)).await?;
    let (sibling, context) =
        decode_aside(body.len(), || Ok::<_, Problem>(content::parse(&parser(&call), text(&body)?)?))?;
    if sibling.deleted {
        return Err(Problem::new(Code::INVALID, "a put cannot store a tombstone: send DELETE"));
    }
    let request = PutRequest {
        indexes: sibling.indexes.iter().map(|(name, value)| (name.clone(), Some(value.clone()))).collect(),
        // Riak's clients cannot read a value without a media type.
        content: Content { content_type: sibling.content_type.or(Some("application/octet-stream".into())), ..sibling },
        context: of_whole_object(context)?,
        condition: PutCondition::default(),
        options: WriteOptions::default(),
        return_view: false,
    };
    call.engine.put(call.name, request, None, call.receipt).await?;
    written(call).await
}

pub(super) async fn update(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    let bucket = call.engine.data_type_bucket(&call.name.bucket)?;
    // A bucket of the default type takes counters if it keeps siblings.
    let Ok(data_type) = bucket.check_siblings().and(bucket.data_type()) else {
        return Err(Problem::new(Code::WRONG_TYPE, "this bucket has no data type: send a value with PUT"));
    };
    let body = body_to_write(&mut call).await?;
    let _turn = call.engine.turn_to_decode(text_elements(&body)).await?;
    let (operation, context) = decode_aside(body.len(), || {
        check_elements(&body, call.engine.update_elements_max()).map_err(EngineError::from)?;
        let (operation, mut context) = parser(&call).parse(data_type, text(&body)?)?;
        check_given(context.as_ref())?;
        if let Some(bytes) = context.as_mut().filter(|bytes| is_part_context(bytes)) {
            let object = ObjectIdentity::of(call.name);
            *bytes = PartContext::decode(bytes, object)?.for_operation(&operation)?.encode(object);
        }
        Ok::<_, Problem>((operation, context))
    })?;
    let update = Update { operation, context, options: WriteOptions::default() };
    call.engine.update(call.name, &bucket, update, None, call.receipt).await?;
    written(call).await
}

pub(super) async fn delete(call: Call<'_, '_>) -> Result<Response, Problem> {
    let context = of_whole_object(call.parameters.context)?;
    let request = DeleteRequest { context, rw: None, read: ReadOptions::default(), write: WriteOptions::default() };
    call.engine.delete(call.name, request, call.receipt).await?;
    Ok(response::empty(StatusCode::NO_CONTENT))
}

/// Makes the checks that a put and an update share, and reads the body.
async fn body_to_write(call: &mut Call<'_, '_>) -> Result<Bytes, Problem> {
    if call.parameters.returns_body {
        require(&call.access, READ, call.name)?;
    }
    if call.name.key.is_empty() || call.name.bucket.bucket.is_empty() {
        return Err(Problem::new(Code::INVALID, "the names of the bucket and of the key must not be empty"));
    }
    if !call.exchange.head.media_type().is_some_and(|media_type| media_type.eq_ignore_ascii_case(JSON)) {
        return Err(Problem::new(Code::NOT_JSON, "the request needs the header Content-Type: application/json"));
    }
    Ok(without_bom(call.exchange.body().await?)?)
}

fn text(body: &[u8]) -> Result<&str, Problem> {
    std::str::from_utf8(body).map_err(|_| Problem::new(Code::MALFORMED, "the body is not UTF-8"))
}

fn parser(call: &Call<'_, '_>) -> Parser {
    Parser { dialect: Dialect::Web, terms_max: TERMS_MAX, map_depth_max: call.api.shared.service.map_depth_max }
}

/// An empty context comes from a client that has failed to read one. Taken for none, it would remove all that is there.
fn check_given(context: Option<&Bytes>) -> Result<(), Problem> {
    if context.is_some_and(Bytes::is_empty) { Err(Problem::new(Code::INVALID, "the context is empty")) } else { Ok(()) }
}

fn of_whole_object(context: Option<Bytes>) -> Result<Option<Bytes>, Problem> {
    check_given(context.as_ref())?;
    if context.as_deref().is_some_and(is_part_context) {
        return Err(Problem::new(Code::OUT_OF_SCOPE, "the context came with a part, and not with the whole object"));
    }
    Ok(context)
}

async fn written(call: Call<'_, '_>) -> Result<Response, Problem> {
    if call.parameters.returns_body { get(call).await } else { Ok(response::empty(StatusCode::NO_CONTENT)) }
}
