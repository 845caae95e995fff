//! The requests for indexes and schemas.

use std::time::Duration;

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::generated::*;
use crate::api::pbc::message::search::{indexes_reply, schema_reply};
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::required;
use crate::api::pbc::service::refusal::{PbcRefusal, SearchTask};
use crate::search::{IndexInfo, SearchError};
use crate::support::receipt::Receipt;

pub(in crate::api::pbc::service) fn get_index(
    service: &Service,
    request: RpbYokozunaIndexGetReq,
) -> Result<Reply, PbcRefusal> {
    let search = service.search(Code::RpbYokozunaIndexGetReq)?;
    let indexes = match request.name {
        Some(name) => vec![search.index(&name).ok_or_else(|| SearchTask::Find.failed(&name, SearchError::NoIndex))?],
        None => search.indexes(),
    };
    let message = |index: IndexInfo| RpbYokozunaIndex {
        name: Some(index.name),
        schema: Some(index.schema),
        n_val: Some(index.n_val),
    };
    Ok(indexes_reply(indexes.into_iter().map(message).collect()))
}

pub(in crate::api::pbc::service) async fn put_index(
    service: &Service,
    request: RpbYokozunaIndexPutReq,
) -> Result<Reply, PbcRefusal> {
    let search = service.search(Code::RpbYokozunaIndexPutReq)?;
    let RpbYokozunaIndex { name, schema, n_val } = request.index.unwrap_or_default();
    let (name, timeout) = (required(name), request.timeout.map(|ms| Duration::from_millis(ms.into())));
    search
        .create_index(name.clone(), schema, n_val, timeout)
        .await
        .map_err(|error| SearchTask::CreateIndex.failed(&name, error))?;
    Ok(Reply::Put(RpbPutResp::default()))
}

pub(in crate::api::pbc::service) async fn delete_index(
    service: &Service,
    request: RpbYokozunaIndexDeleteReq,
) -> Result<Reply, PbcRefusal> {
    let search = service.search(Code::RpbYokozunaIndexDeleteReq)?;
    let name = required(request.name);
    search.delete_index(&name).await.map_err(|error| SearchTask::Find.failed(&name, error))?;
    Ok(Reply::Delete)
}

pub(in crate::api::pbc::service) async fn get_schema(
    service: &Service,
    request: RpbYokozunaSchemaGetReq,
    receipt: &mut Receipt,
) -> Result<Reply, PbcRefusal> {
    let search = service.search(Code::RpbYokozunaSchemaGetReq)?;
    let name = required(request.name);
    let content =
        search.schema(&name).ok_or_else(|| SearchTask::Find.failed(&name, SearchError::NoSchema(name.clone())))?;
    service.engine.afford(content.len(), receipt).await?;
    Ok(schema_reply(RpbYokozunaSchema { name: Some(name), content: Some(content) }))
}

pub(in crate::api::pbc::service) async fn put_schema(
    service: &Service,
    request: RpbYokozunaSchemaPutReq,
) -> Result<Reply, PbcRefusal> {
    let search = service.search(Code::RpbYokozunaSchemaPutReq)?;
    let RpbYokozunaSchema { name, content } = request.schema.unwrap_or_default();
    let name = required(name);
    search
        .put_schema(name.clone(), content.unwrap_or_default())
        .await
        .map_err(|error| SearchTask::StoreSchema.failed(&name, error))?;
    Ok(Reply::Put(RpbPutResp::default()))
}
