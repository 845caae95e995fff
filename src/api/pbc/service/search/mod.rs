//! The requests of Riak Search.

mod admin;
mod query;

use bytes::Bytes;

use super::decode::decode_with;
use super::outcome::Outcome;
use super::refusal::Refusal;
use super::state::Service;
use crate::api::pbc::message::MessageError;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::search::SearchRequest;
use crate::api::riak::search::{INDEXES, SCHEMAS, index_place};
use crate::engine::Turn;
use crate::security::{Access, Permission};
use crate::support::receipt::Receipt;

pub(super) async fn answer(
    service: &Service,
    access: &Access,
    code: Code,
    payload: &Bytes,
    receipt: &mut Receipt,
) -> Result<Outcome, Refusal> {
    let search = service.search.as_ref().ok_or(MessageError::UnknownCode { code: code.number() })?;
    let decode = || SearchRequest::decode(code, payload.clone());
    let request = decode_with(&service.engine, code.number(), payload, &mut Turn::default(), decode).await?;
    match &request {
        SearchRequest::Query(query) => access.require(Permission::SEARCH_QUERY, index_place(query.index())),
        SearchRequest::GetSchema(_) | SearchRequest::PutSchema(_) => access.require(Permission::SEARCH_ADMIN, SCHEMAS),
        _ => access.require(Permission::SEARCH_ADMIN, INDEXES),
    }?;
    Ok(Outcome::Reply(match request {
        SearchRequest::Query(request) => {
            query::query(search, &request, service.options.reply_size_bytes_max, receipt).await?
        }
        SearchRequest::GetIndex(request) => admin::get_index(search, request)?,
        SearchRequest::PutIndex(request) => admin::put_index(search, request).await?,
        SearchRequest::DeleteIndex(request) => admin::delete_index(search, request).await?,
        SearchRequest::GetSchema(request) => admin::get_schema(search, &service.engine, request, receipt).await?,
        SearchRequest::PutSchema(request) => admin::put_schema(search, request).await?,
    }))
}
