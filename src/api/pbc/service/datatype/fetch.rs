//! DtFetchReq (`riak-behaviour.md#fetch`).

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::{DtFetchReq, DtFetchResp};
use crate::api::pbc::message::value::{EncodedReply, ValueReply};
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::{quorum, required, timeout};
use crate::api::pbc::service::refusal::PbcRefusal;
use crate::api::riak::{ReplyValue, datatype, type_number};
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::{EngineError, Fetched, ReadOptions};
use crate::support::receipt::Receipt;

use super::{refusal, untyped};

pub(in crate::api::pbc::service) async fn fetch(
    service: &Service,
    request: DtFetchReq,
    receipt: &mut Receipt,
) -> Result<Reply, PbcRefusal> {
    let Some(bucket_type) = request.r#type else { return Err(untyped()) };
    // A request without a bucket or key finds nothing.
    let is_named = request.bucket.is_some() && request.key.is_some();
    let bucket = BucketName { bucket_type, bucket: required(request.bucket) };
    let name = ObjectName { bucket, key: required(request.key) };
    let refusal = |error: EngineError| refusal(error, &name.bucket.bucket_type);
    let bucket = datatype::bucket(&service.engine, &name.bucket).map_err(refusal)?;
    // For the default type, Riak reads an old counter, which has fewer options.
    let is_default_type = name.bucket.is_default_type();
    let data_type = bucket.data_type().map_err(refusal)?;
    let options = ReadOptions {
        r: quorum(request.r),
        pr: quorum(request.pr),
        n_val: request.n_val.filter(|_| !is_default_type),
        node_confirms: request.node_confirms.filter(|_| !is_default_type),
        notfound_ok: request.notfound_ok,
        timeout: timeout(request.timeout),
    };
    let not_found = || DtFetchResp { context: None, r#type: type_number(data_type), value: None };
    if !is_named {
        return Ok(Reply::DtFetch(not_found().into()));
    }
    let mut value = ReplyValue::new(data_type, ValueReply::Fetch, service.options.reply_size_bytes_max);
    let context = match service.engine.fetch(&name, &bucket, options, &mut value, receipt).await.map_err(refusal)? {
        Fetched::NotFound => return Ok(Reply::DtFetch(not_found().into())),
        Fetched::OtherContent => None,
        Fetched::Found(seen) => datatype::context(&name, data_type, &seen, request.include_context),
    };
    let head = DtFetchResp { context, ..not_found() };
    Ok(Reply::Value(EncodedReply::fetch(&head, value.finish())))
}
