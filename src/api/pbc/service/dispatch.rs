//! Routes each request to its handler.

use super::outcome::PbcOutcome;
use super::refusal::PbcRefusal;
use super::{ClientState, Service, admin, bucket, datatype, index, kv, search};
use crate::api::pbc::message::Request::{self, *};
use crate::support::receipt::Receipt;

/// This future is as large as that of the largest handler, and every request pays for moving it. The handlers of slow
/// requests are therefore boxed.
pub(super) async fn dispatch(
    service: &Service,
    state: &mut ClientState,
    request: Request,
    receipt: &mut Receipt,
) -> Result<PbcOutcome, PbcRefusal> {
    Ok(match request {
        Ping => admin::ping::ping().into(),
        GetClientId => admin::client_id::get(state).into(),
        SetClientId(request) => admin::client_id::set(state, request)?.into(),
        GetServerInfo => admin::server_info::server_info(service).into(),
        // TLS starts only as the first step of a login, which `login.rs` handles.
        StartTls | Auth(_) => return Err(PbcRefusal::SecurityOff),

        DtFetch(request) => datatype::fetch::fetch(service, request, receipt).await?.into(),
        DtUpdate(request) => datatype::update::update(service, state, request, receipt).await?,
        CounterGet(request) => datatype::counter::get(service, request, receipt).await?.into(),
        CounterUpdate(request) => datatype::counter::update(service, request, receipt).await?.into(),

        Get(request) => kv::get::get(service, request, receipt).await?.into(),
        Put(request) => kv::put::put(service, request, receipt).await?.into(),
        Delete(request) => kv::delete::delete(service, request, receipt).await?.into(),
        ListBuckets(request) => kv::list_buckets::list_buckets(service, request, receipt).await?,
        ListKeys(request) => kv::list_keys::list_keys(service, request)?.into(),
        MapReduce(request) => Box::pin(kv::map_reduce::map_reduce(service, state, request)).await?.into(),
        Index(request) => index::query::query(service, *request, receipt).await?,
        CsBucket(request) => index::cs_bucket::fold(service, *request)?.into(),

        GetBucket(request) => bucket::props::get(service, request)?.into(),
        SetBucket(request) => Box::pin(bucket::props::set(service, *request)).await?.into(),
        ResetBucket(request) => Box::pin(bucket::reset::reset(service, request)).await?.into(),
        GetBucketType(request) => bucket::type_props::get(service, request)?.into(),
        SetBucketType(request) => Box::pin(bucket::type_props::set(service, *request)).await?.into(),
        Preflist(request) => bucket::preflist::preflist(service, request)?.into(),

        Search(request) => Box::pin(search::query::query(service, &request, receipt)).await?.into(),
        GetSearchIndex(request) => search::admin::get_index(service, request)?.into(),
        PutSearchIndex(request) => Box::pin(search::admin::put_index(service, request)).await?.into(),
        DeleteSearchIndex(request) => Box::pin(search::admin::delete_index(service, request)).await?.into(),
        GetSchema(request) => search::admin::get_schema(service, request, receipt).await?.into(),
        PutSchema(request) => Box::pin(search::admin::put_schema(service, request)).await?.into(),
    })
}
