//! Calls the function for each request. There is no other logic here.

use bytes::Bytes;

use super::outcome::Outcome;
use super::refusal::Refusal;
use super::{ClientState, Service, admin, bucket, datatype, index, kv, permission};
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::{MessageError, Request};
use crate::support::receipt::Receipt;

pub(super) async fn dispatch(
    service: &Service,
    state: &mut ClientState,
    (request, payload): (Request, &Bytes),
    receipt: &mut Receipt,
) -> Result<Outcome, Refusal> {
    permission::check(&state.access, &request)?;
    let reply = match request {
        Request::Ping => admin::ping::ping(),
        Request::GetClientId => admin::client_id::get(state),
        Request::SetClientId(request) => admin::client_id::set(state, request)?,
        Request::GetServerInfo => admin::server_info::server_info(service),
        // These belong to the login, which `login.rs` handles.
        Request::Auth(_) => return Err(MessageError::UnknownCode { code: Code::RpbAuthReq.number() }.into()),
        Request::StartTls => return Err(Refusal::SecurityOff),
        Request::Get(request) => kv::get::get(service, request, receipt).await?,
        Request::Put(request) => kv::put::put(service, request, receipt).await?,
        Request::Delete(request) => kv::delete::delete(service, request, receipt).await?,
        Request::ListBuckets(request) => return kv::list_buckets::list_buckets(service, request, receipt).await,
        Request::ListKeys(request) => return kv::list_keys::list_keys(service, request).map(Outcome::Stream),
        Request::GetBucket(request) => bucket::props::get(service, request)?,
        Request::SetBucket(request) => bucket::props::set(service, *request, payload).await?,
        Request::ResetBucket(request) => bucket::reset::reset(service, request).await?,
        Request::Preflist(request) => bucket::preflist::preflist(service, request)?,
        Request::GetBucketType(request) => bucket::type_props::get(service, request)?,
        Request::SetBucketType(request) => bucket::type_props::set(service, *request, payload).await?,
        Request::CounterUpdate(request) => datatype::counter::update(service, request, receipt).await?,
        Request::CounterGet(request) => datatype::counter::get(service, request, receipt).await?,
        Request::DtFetch(request) => datatype::fetch::fetch(service, request, receipt).await?,
        Request::DtUpdate(request) => datatype::update::update(service, state, request, payload, receipt).await?,
        Request::MapReduce(request) => {
            return Box::pin(kv::map_reduce::map_reduce(service, state, request)).await.map(Outcome::Stream);
        }
        Request::Index(request) => return index::query::query(service, *request, receipt).await,
        Request::CsBucket(request) => return index::cs_bucket::fold(service, *request).map(Outcome::Stream),
    };
    Ok(Outcome::Reply(reply))
}
