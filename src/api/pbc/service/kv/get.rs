//! RpbGetReq (`riak-behaviour.md#get`).

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::{RpbGetReq, RpbGetResp};
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::{quorum, timeout};
use crate::api::pbc::service::refusal::PbcRefusal;
use crate::api::riak::ReplyValue;
use crate::domain::context::ObjectIdentity;
use crate::domain::key::ObjectName;
use crate::engine::ReadOptions;
use crate::support::receipt::Receipt;

use super::{content, name};

pub(in crate::api::pbc::service) async fn get(
    service: &Service,
    request: RpbGetReq,
    receipt: &mut Receipt,
) -> Result<Reply, PbcRefusal> {
    let nothing = RpbGetResp::default();
    // A request without a bucket or key finds nothing.
    let (Some(bucket), Some(key)) = (request.bucket, request.key) else { return Ok(Reply::Get(nothing)) };
    let bucket = name::checked(request.r#type, Some(bucket), Some(&key))?;
    let name = ObjectName { bucket, key };
    let options = ReadOptions {
        r: quorum(request.r),
        pr: quorum(request.pr),
        n_val: request.n_val,
        node_confirms: request.node_confirms,
        notfound_ok: request.notfound_ok,
        timeout: timeout(request.timeout),
    };
    let head = request.head == Some(true);
    let mut typed_value = ReplyValue::of_object(&service.engine, &name, &service.options)?;
    let sink = (!head).then_some(&mut typed_value as _);
    let view = service.engine.get(&name, options, sink, receipt).await?;

    if view.is_deleted() {
        let vclock = view.tombstone_context(&name).filter(|_| request.deletedvclock == Some(true));
        return Ok(Reply::Get(RpbGetResp { vclock, ..nothing }));
    }
    // The vclock need not decode. Bytes behind it are ignored.
    if request.if_modified.is_some_and(|vclock| vclock.starts_with(&view.context.encode(ObjectIdentity::of(&name)))) {
        return Ok(Reply::Get(RpbGetResp { unchanged: Some(true), ..nothing }));
    }
    let (content, vclock) = content::to_messages(&name, view, typed_value, head);
    Ok(Reply::Get(RpbGetResp { content, vclock, unchanged: None }))
}
