//! Finds the maps of a bucket by their fields.

use hyper::StatusCode;
use serde_json::json;

use super::call::{Call, require, text};
use super::endpoints::READ;
use super::lists::PAGE_BYTES_MAX;
use super::parameters::{LIMIT_DEFAULT, LIMIT_MAX};
use super::values::Values;
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, Response};
use crate::api::json::error::OperationError;
use crate::api::json::operation::Parser;
use crate::api::json::query::{self, QueryBody};
use crate::api::riak::Switch;
use crate::support::raw_json::Raw;

/// The limit on the values and names in a query.
const TERMS_MAX: usize = 10_000;

pub(super) async fn query(mut call: Call<'_, '_>) -> Result<Response, Problem> {
    call.api.shared.service.check(Switch::Index)?;
    require(&call.access, READ, call.name)?;
    let body = call.json_body().await?;
    Raw::new(text(&body)?).map_err(OperationError::from)?;
    let body = Parser { terms_max: TERMS_MAX, ..Parser::CLIENT }.term(text(&body)?, true)?;
    let QueryBody { query, limit, counts } = query::parse(&body)?;
    let limit = limit.map_or(Some(LIMIT_DEFAULT), |limit| usize::try_from(limit).ok());
    let limit = limit.filter(|limit| (usize::from(!counts)..=LIMIT_MAX).contains(limit)).ok_or_else(|| {
        Problem::new(Code::INVALID, format!("`limit` must be between 1 and {LIMIT_MAX}, or 0 together with `count`"))
    })?;

    let query = call.engine.plan_query(&call.name.bucket, query).await?;
    let count = if counts { Some(query.count(call.receipt).await?) } else { None };
    call.parameters.as_document = true;
    call.parameters.observed = Some(query.selections.clone());
    let (mut page, mut reads, mut bytes) = (query.page(limit), Vec::new(), 0);
    while limit > 0 && bytes < PAGE_BYTES_MAX {
        let keys = page.next_keys(call.receipt).await?;
        if keys.is_empty() {
            break;
        }
        let Values { json, items, observed, .. } = Values::read(&mut call, &keys, PAGE_BYTES_MAX - bytes).await?;
        for ((place, is_absent), cells) in items.into_iter().zip(observed) {
            page.accept((!is_absent).then_some((reads.len(), place)), cells, call.receipt).await?;
        }
        bytes += json.len();
        reads.push(json);
    }
    let (found, next) = page.finish().await?;
    call.engine.afford(2 * bytes, call.receipt).await?;
    let objects: Vec<_> = found.into_iter().map(|(read, place)| &reads[read][place]).collect();
    let count = count.map_or_else(String::new, |count| format!(",\"count\":{count}"));
    let end = format!("],\"next\":{}{count}}}\n", json!(next.map(|cursor| cursor.encode())));
    Ok(response::json(StatusCode::OK, [br#"{"objects":["#, &objects.join(&b',')[..], end.as_bytes()].concat()))
}
