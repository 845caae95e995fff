//! RpbGetBucketTypeReq and RpbSetBucketTypeReq (`riak-behaviour.md#bucket-properties`).

use bytes::Bytes;

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::generated::{RpbGetBucketTypeReq, RpbSetBucketTypeReq};
use crate::api::pbc::message::later::Props;
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::required;
use crate::api::pbc::service::refusal::{AskedBy, Defect, Refusal};
use crate::api::riak::props_message;

pub(in crate::api::pbc::service) fn get(service: &Service, request: RpbGetBucketTypeReq) -> Result<Reply, Refusal> {
    let name = required(request.r#type);
    match service.engine.buckets().type_props(&name) {
        Some(props) => Ok(props_message::to_message(&props).into_reply()),
        None => Err(Refusal::NoBucketType { bucket_type: Some(name), asked_by: AskedBy::Type }),
    }
}

pub(in crate::api::pbc::service) async fn set(
    service: &Service,
    request: RpbSetBucketTypeReq,
    payload: &Bytes,
) -> Result<Reply, Refusal> {
    let props = Props::of_request(request.props, Code::RpbSetBucketTypeReq, payload)?;
    let change = props_message::from_message(props).map_err(Defect::Props)?;
    service.engine.buckets().update_type(required(request.r#type), change).await?;
    Ok(Reply::SetBucket)
}
