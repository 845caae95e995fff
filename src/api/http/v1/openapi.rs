//! Makes the OpenAPI document from the table of endpoints.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use hyper::StatusCode;
use serde_json::{Value as Json, json};

use super::endpoints::{Action, ENDPOINTS, Endpoint, Need};
use super::events::EVENT_STREAM;
use super::parameters::{LIMIT_MAX, Parameter};
use super::schemas::{schema, schemas};
use crate::api::http::problem::{Code, PROBLEM};
use crate::api::http::response::JSON;

const DESCRIPTION: &str = "A JSON API for reading, writing and watching objects and CRDTs. Percent-encode names in \
    paths and query strings. In a path, some names must instead be base64-encoded and prefixed with `base64:`. This \
    rule applies to the empty name, `.`, `..`, and any name that already starts with `base64:`.";

/// The names in paths, each with an example.
const NAMES: [(&str, &str); 6] = [
    ("search_index", "people"),
    ("index", "age_int"),
    ("type", "maps"),
    ("bucket", "users"),
    ("key", "alice"),
    ("member", "surf"),
];

pub(super) fn document() -> Bytes {
    static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| format!("{:#}\n", describe_all()).into());
    DOCUMENT.clone()
}

fn describe_all() -> Json {
    let mut paths = json!({});
    for endpoint in &ENDPOINTS {
        paths[endpoint.path][endpoint.method.as_str().to_lowercase()] = describe(endpoint);
    }
    let problem = |(status, codes): (u16, Vec<&str>)| {
        let content = json!({ PROBLEM: { "schema": schema("Problem") } });
        (
            status.to_string(),
            json!({ "description": format!("The error code is {}.", codes.join(" or ")), "content": content }),
        )
    };
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Ombak", "version": env!("CARGO_PKG_VERSION"), "description": DESCRIPTION },
        "paths": paths,
        // If each operation said this, Python's client would insist on a login.
        "security": [{}, { "basic": [] }],
        "components": {
            "schemas": schemas(LIMIT_MAX),
            "responses": codes_by_status().into_iter().map(problem).collect::<Json>(),
            "securitySchemes": { "basic": { "type": "http", "scheme": "basic" } },
        },
    })
}

fn codes_by_status() -> BTreeMap<u16, Vec<&'static str>> {
    let mut codes = BTreeMap::<_, Vec<_>>::new();
    Code::ALL.iter().for_each(|Code(name, status)| codes.entry(status.as_u16()).or_default().push(*name));
    codes
}

fn describe(endpoint: &Endpoint) -> Json {
    let names = NAMES.into_iter().filter(|(name, _)| endpoint.path.contains(&format!("{{{name}}}")));
    let name = |(name, example)| json!({ "name": name, "in": "path", "required": true, "example": example, "schema": { "type": "string", "minLength": 1 } });
    let parameters = names.map(name).chain(endpoint.parameters.iter().map(|parameter| parameter.describe()));
    let needs = match endpoint.need {
        Need::Nothing => "no login".to_owned(),
        Need::Login => "a login".to_owned(),
        Need::AnyWrite => "the permission riak_kv.put or riak_kv.delete for each write".to_owned(),
        Need::OnAny(permissions) => {
            format!("{} on any", permissions.iter().map(|it| it.name()).collect::<Vec<_>>().join(" and "))
        }
        Need::OnType(permission)
        | Need::OnBucket(permission)
        | Need::OnIndex(permission)
        | Need::OnIndexes(permission) => {
            format!("the permission {}", permission.name())
        }
    };
    let mut operation = json!({
        "operationId": endpoint.name.trim_start_matches("v1_"),
        "summary": endpoint.summary,
        "description": format!("When security is enabled, this operation requires {needs}."),
        "parameters": parameters.chain(headers(endpoint)).collect::<Json>(),
        "responses": responses(endpoint),
    });
    if endpoint.need == Need::Nothing {
        operation["security"] = json!([]);
    }
    if let Some(body) = endpoint.body {
        let is_required = !matches!(endpoint.action, Action::Delete | Action::CreateSearchIndex);
        operation["requestBody"] = json!({ "required": is_required, "content": { JSON: { "schema": schema(body) } } });
    }
    operation
}

fn headers(endpoint: &Endpoint) -> Vec<Json> {
    let header = |name: &str, schema: Json, description: &str| json!({ "name": name, "in": "header", "description": description, "schema": schema });
    let mut headers = Vec::new();
    if endpoint.is_of_object() {
        // A read takes a malformed tag, which matches nothing.
        let tags = if endpoint.writes() { schema("Tags") } else { json!({ "type": "string" }) };
        headers.push(header(
            "If-Match",
            tags.clone(),
            "Perform the request only if the object's ETag matches. `*` requires that the object exists.",
        ));
        headers.push(header(
            "If-None-Match",
            tags,
            "Perform the request only if the object's ETag does not match. `*` requires that the object does not \
             exist.",
        ));
    }
    if endpoint.writes() {
        let description =
            "Makes retries safe: repeated writes to an object with the same idempotency key are applied only once.";
        headers.push(header("Idempotency-Key", schema("IdempotencyKey"), description));
    }
    headers
}

fn responses(endpoint: &Endpoint) -> Json {
    let is_possible = |status: &u16| match StatusCode::from_u16(*status) {
        Ok(StatusCode::REQUEST_TIMEOUT | StatusCode::UNSUPPORTED_MEDIA_TYPE) => endpoint.body.is_some(),
        Ok(StatusCode::PRECONDITION_FAILED) => endpoint.is_of_object(),
        Ok(StatusCode::GONE) => endpoint.action == Action::Changes,
        _ => true,
    };
    let problem = |status: u16| (status.to_string(), json!({ "$ref": format!("#/components/responses/{status}") }));
    let mut responses: Json = codes_by_status().into_keys().filter(is_possible).map(problem).collect();
    if let Some(answer) = endpoint.answer {
        responses["200"] = if endpoint.action == Action::Watch {
            let description =
                "Each `state` event contains a State. An `error` event contains a Problem and ends the stream.";
            json!({ "description": description, "content": { EVENT_STREAM: {} } })
        } else {
            json!({ "description": "The request succeeded.", "content": { JSON: { "schema": schema(answer) } } })
        };
    }
    if endpoint.action == Action::Changes {
        responses["200"]["description"] =
            "A page of changes. With `Accept: text/event-stream`, each Change is sent as a `change` event. To resume \
             the stream, send the last event's id in `Last-Event-ID`. A `position` event has an id and empty data. A \
             token is valid only with the `prefix` for which it was issued."
                .into();
    }
    let description = "The object's entity tag, for use in If-Match and If-None-Match.";
    let etag = json!({ "ETag": { "description": description, "required": true, "schema": { "type": "string" } } });
    if endpoint.answer == Some("Object") {
        responses["200"]["headers"] = etag.clone();
    }
    if endpoint.answer == Some("WrittenObject") {
        responses["200"]["headers"] = etag.clone();
        // A missing object has no tag.
        responses["200"]["headers"]["ETag"]["required"] = false.into();
    }
    if endpoint.is_of_object() && !endpoint.writes() {
        responses["304"] = json!({ "description": "The object matches If-None-Match.", "headers": etag });
    }
    if endpoint.answer.is_none() || endpoint.parameters.contains(&Parameter::ReturnBody) {
        responses["204"] = json!({ "description": "The change is durable." });
    }
    if endpoint.writes() {
        let description = "Present if an earlier request with the same idempotency key applied the write, or every \
                           write of a batch. A returned object shows the current state, not the original response.";
        let header = json!({ "description": description, "schema": { "type": "string", "enum": ["true"] } });
        for status in ["200", "204"] {
            if let Some(response) = responses.get_mut(status) {
                response["headers"]["Idempotent-Replayed"] = header.clone();
            }
        }
    }
    responses
}
