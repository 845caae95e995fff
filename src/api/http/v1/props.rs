//! The properties of a bucket.

use serde_json::{Value as Json, json};

use super::call::{Call, answer};
use crate::api::http::problem::Problem;
use crate::api::http::response::Response;
use crate::api::riak::property_json;
use crate::engine::EngineError;

pub(super) fn props(call: &Call<'_, '_>) -> Result<Response, Problem> {
    let props = call.engine.buckets().props(&call.name.bucket).ok_or(EngineError::NoSuchType)?;
    let shown: Json = props.properties().iter().map(|property| (property.name(), property_json(property))).collect();
    let [expiry, retention] = [call.engine.age_max(&props), call.engine.changes_retention(&call.name.bucket)]
        .map(|time| time.map(|time| time.as_millis() as u64));
    Ok(answer(&json!({ "props": shown, "expire_after_ms": expiry, "changes_retention_ms": retention })))
}
