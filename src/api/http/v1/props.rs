//! Reads, changes and resets the properties of a bucket.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use serde_json::{Value as Json, json};

use super::call::{Call, answer};
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::api::json::shape::{self, Mismatch};
use crate::api::riak::{known_change, property_json};
use crate::domain::datatype::DataType;
use crate::domain::key::quoted;
use crate::domain::props::{
    BucketProps, CHANGES_RETENTION_MS, EXPIRE_AFTER_MS, EXPIRE_AT_FIELD, PropsChange, REGISTER_SUFFIX,
};
use crate::engine::EngineError;
use crate::support::erlang::Term;
use crate::support::units::{DURATION_PROPERTIES, parse_setting_ms};

/// The incomplete indexes, each with the number of maps that its build has read.
const INDEX_BUILDS: &str = "index_builds";

pub(super) async fn props(call: Call<'_, '_>) -> Result<Response, Problem> {
    let builds = call.engine.index_builds(&call.name.bucket).await?;
    let call = &call;
    let props = current(call)?;
    let shown: Json = props.properties().iter().map(|property| (property.name(), property_json(property))).collect();
    let mut json = json!({ "props": shown });
    if let Some(name) = props.deadline_field().and_then(|name| name.strip_suffix(REGISTER_SUFFIX))
        && names_documents(call, &props)
        && !(name.contains(&b'.') || name.ends_with(REGISTER_SUFFIX))
    {
        json["props"][EXPIRE_AT_FIELD] = String::from_utf8_lossy(name).into();
    }
    for (name, ms) in effective_durations(call, &props) {
        json[name] = json!(ms);
    }
    if !builds.is_empty() {
        json[INDEX_BUILDS] = builds.into_iter().collect();
    }
    Ok(answer(&json))
}

pub(super) async fn set(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    let body = call.settings().await?;
    let body = body.ok_or_else(|| Problem::new(Code::MALFORMED, r#"the request needs a body: {"props": {...}}"#))?;
    let props = current(&call)?;
    let mut given = read_body(&call, &props, &body)?;
    for (name, value) in &mut given {
        if let (EXPIRE_AT_FIELD, Term::Binary(field)) = (&name[..], value)
            && names_documents(&call, &props)
            && !(field.is_empty() || field.ends_with(REGISTER_SUFFIX))
        {
            if field.contains(&b'.') {
                return Err(Problem::new(Code::INVALID, "expire_at_field must be a top-level name, without dots"));
            }
            *field = [field, REGISTER_SUFFIX].concat().into();
        }
    }
    let change = known_change(given, &props).map_err(EngineError::from)?;
    require_index(&call, &props, &change)?;
    call.engine.buckets().set_props(call.name.bucket.clone(), change).await?;
    Ok(response::empty(StatusCode::NO_CONTENT))
}

pub(super) async fn reset(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    call.refuse_body().await?;
    current(&call)?;
    call.engine.buckets().reset_props(&call.name.bucket).await?;
    Ok(response::empty(StatusCode::NO_CONTENT))
}

/// Whether the deadline field is named without its suffix.
fn names_documents(call: &Call<'_, '_>, props: &BucketProps) -> bool {
    call.parameters.as_document && props.data_type() == Some(DataType::Map)
}

fn current(call: &Call<'_, '_>) -> Result<Arc<BucketProps>, EngineError> {
    call.engine.buckets().props(&call.name.bucket).ok_or(EngineError::NoSuchType)
}

/// The durations that apply to the bucket, in milliseconds. They also depend on the server's configuration.
fn effective_durations(call: &Call<'_, '_>, props: &BucketProps) -> [(&'static str, Option<u64>); 2] {
    let in_ms = |time: Option<Duration>| time.map(|time| time.as_millis() as u64);
    [
        (EXPIRE_AFTER_MS, in_ms(call.engine.age_max(props))),
        (CHANGES_RETENTION_MS, in_ms(call.engine.changes_retention(&call.name.bucket))),
    ]
}

/// Returns the members of `props`. The body may also repeat the other members of a GET response.
fn read_body(call: &Call<'_, '_>, props: &BucketProps, body: &Term) -> Result<Vec<(String, Term)>, Mismatch> {
    let effective = effective_durations(call, props);
    let mut given = None;
    shape::members(body, |name, value| {
        if name == b"props" {
            given = Some(read_props(value, &call.name.bucket.bucket)?);
            return Ok(());
        }
        if name == INDEX_BUILDS.as_bytes() {
            return Ok(());
        }
        let known = effective.iter().find(|(known, _)| known.as_bytes() == name);
        let (_, ms) = known.ok_or("is unknown: put properties inside `props`")?;
        let shown = ms.map_or(Term::atom("null"), |ms| Term::Integer(ms.into()));
        if *value == shown { Ok(()) } else { Err("is read-only: omit it, and set the property inside `props`".into()) }
    })?;
    Ok(given.ok_or("has no `props`")?)
}

fn read_props(props: &Term, bucket: &[u8]) -> Result<Vec<(String, Term)>, Mismatch> {
    let mut given = Vec::new();
    shape::members(props, |name, value| {
        let name = String::from_utf8_lossy(name).into_owned();
        let value = match value.as_binary() {
            Some(text) if DURATION_PROPERTIES.contains(&&name[..]) => {
                let ms = parse_setting_ms(&name, &String::from_utf8_lossy(text));
                Term::Integer(ms.map_err(|reason| format!("is invalid: {reason}"))?.into())
            }
            // Riak's API shows the bucket's name as a property, and ignores it in a change.
            text if name == "name" && text.is_none_or(|text| text != bucket) => return Err("cannot be changed".into()),
            _ => value.clone(),
        };
        given.push((name, value));
        Ok(())
    })?;
    Ok(given)
}

/// Riak's rules accept any `search_index` while the server has no index at all. It would have no effect.
fn require_index(call: &Call<'_, '_>, old: &BucketProps, change: &PropsChange) -> Result<(), Problem> {
    let new = old.changed(change.clone(), call.name.bucket.is_default_type()).map_err(EngineError::from)?;
    match new.index_name().filter(|name| old.index_name() != Some(name)) {
        Some(name) if call.api.shared.search()?.index(name).is_none() => {
            Err(Problem::new(Code::INVALID, format_args!("there is no search index {}: create it first", quoted(name))))
        }
        _ => Ok(()),
    }
}
