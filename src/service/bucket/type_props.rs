//! RpbGetBucketTypeReq and RpbSetBucketTypeReq (`riak-behaviour.md#bucket-properties`).

use crate::message::Reply;
use crate::message::generated::{RpbGetBucketResp, RpbGetBucketTypeReq, RpbSetBucketTypeReq};
use crate::riak::props_message;
use crate::service::Service;
use crate::service::fields::required;
use crate::service::refusal::{AskedBy, Defect, Refusal};

pub(in crate::service) fn get(service: &Service, request: RpbGetBucketTypeReq) -> Result<Reply, Refusal> {
    let name = required(request.r#type);
    match service.engine.buckets().type_props(&name) {
        Some(props) => Ok(Reply::Bucket(Box::new(RpbGetBucketResp { props: props_message::to_message(&props) }))),
        None => Err(Refusal::NoBucketType { bucket_type: Some(name), asked_by: AskedBy::Type }),
    }
}

pub(in crate::service) async fn set(service: &Service, request: RpbSetBucketTypeReq) -> Result<Reply, Refusal> {
    let change = props_message::from_message(request.props.unwrap_or_default()).map_err(Defect::Props)?;
    service.engine.buckets().update_type(required(request.r#type), change).await?;
    Ok(Reply::SetBucket)
}
