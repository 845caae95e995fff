//! RpbPutReq (`riak-behaviour.md#put`). The option `asis` has no effect, because it is for replication between Riak
//! clusters.

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::{RpbPutReq, RpbPutResp};
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::{quorum, timeout};
use crate::api::pbc::service::refusal::{Defect, PbcRefusal};
use crate::api::riak::ReplyValue;
use crate::api::riak::content_message;
use crate::domain::dot::Dot;
use crate::domain::object::PutCondition;
use crate::engine::{EngineError, Guarantees, PutRequest, WriteOptions, name_to_write};
use crate::support::receipt::Receipt;

use super::{content, name};

pub(in crate::api::pbc::service) async fn put(
    service: &Service,
    request: Box<RpbPutReq>,
    receipt: &mut Receipt,
) -> Result<Reply, PbcRefusal> {
    let Some(content) = request.content else { return Err(Defect::PutWithoutContent.into()) };
    let bucket = name::checked(request.r#type, request.bucket, request.key.as_ref())?;
    let is_new = request.key.is_none();
    let name = name_to_write(bucket, request.key)?;
    let generated = is_new.then(|| name.key.clone());
    let head = request.return_head == Some(true);
    let is_said_live = content.deleted == Some(false);
    let (content, indexes) = content_message::from_message(content);
    let put = PutRequest {
        content,
        indexes,
        context: request.vclock,
        condition: PutCondition {
            if_none_match: request.if_none_match == Some(true),
            if_not_modified: request.if_not_modified == Some(true),
        },
        options: WriteOptions {
            w: quorum(request.w),
            dw: quorum(request.dw),
            pw: quorum(request.pw),
            n_val: request.n_val,
            node_confirms: quorum(request.node_confirms),
            timeout: timeout(request.timeout),
        },
        return_view: head || request.return_body == Some(true),
    };
    let mut typed_value = ReplyValue::of_object(&service.engine, &name, &service.options)?;
    let sink = (!head).then_some(&mut typed_value as _);
    let view = service.engine.put(&name, put, &Guarantees::default(), sink, receipt).await;
    let view = view.map_err(|error| match error {
        EngineError::UpdateLimit(limit) => PbcRefusal::Metadata(limit),
        other => other.into(),
    })?;
    let Some(view) = view.into_result().map_err(|_| PbcRefusal::Stale)? else {
        return Ok(Reply::Put(RpbPutResp { key: generated, ..RpbPutResp::default() }));
    };
    let written = view.siblings.iter().map(|(dot, _)| *dot).max_by_key(|dot| dot.time);
    let (mut content, vclock) = content::to_messages(&name, view, typed_value, head);
    // The field `deleted` with the value false is not stored. But like Riak, the reply to the put repeats it.
    if is_said_live && let Some(new) = content.iter_mut().find(|content| content.vtag == written.map(Dot::vtag)) {
        new.deleted = Some(false);
    }
    Ok(Reply::Put(RpbPutResp { content, vclock, key: generated }))
}
