//! RpbGetBucketTypeReq and RpbSetBucketTypeReq (`riak-behaviour.md#bucket-properties`).

use bytes::Bytes;

use crate::message::Reply;
use crate::message::code::Code;
use crate::message::generated::{RpbGetBucketTypeReq, RpbSetBucketTypeReq};
use crate::message::later::Props;
use crate::riak::props_message;
use crate::service::Service;
use crate::service::fields::required;
use crate::service::refusal::{AskedBy, Defect, Refusal};

pub(in crate::service) fn get(service: &Service, request: RpbGetBucketTypeReq) -> Result<Reply, Refusal> {
    let name = required(request.r#type);
    match service.engine.buckets().type_props(&name) {
        Some(props) => Ok(props_message::to_message(&props).into_reply()),
        None => Err(Refusal::NoBucketType { bucket_type: Some(name), asked_by: AskedBy::Type }),
    }
}

pub(in crate::service) async fn set(
    service: &Service,
    request: RpbSetBucketTypeReq,
    payload: &Bytes,
) -> Result<Reply, Refusal> {
    let props = Props::of_request(request.props, Code::RpbSetBucketTypeReq, payload)?;
    let change = props_message::from_message(props).map_err(Defect::Props)?;
    service.engine.buckets().update_type(required(request.r#type), change).await?;
    Ok(Reply::SetBucket)
}
