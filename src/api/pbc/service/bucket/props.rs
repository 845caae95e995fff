//! RpbGetBucketReq and RpbSetBucketReq (`riak-behaviour.md#bucket-properties`).

use bytes::Bytes;

use crate::domain::key::BucketName;
use crate::engine::EngineError;
use crate::message::Reply;
use crate::message::code::Code;
use crate::message::generated::{RpbGetBucketReq, RpbSetBucketReq};
use crate::message::later::Props;
use crate::riak::props_message::{self, detached};
use crate::service::Service;
use crate::service::fields::required;
use crate::service::kv::name::no_bucket_type;
use crate::service::refusal::{Defect, Refusal};

pub(in crate::service) fn get(service: &Service, request: RpbGetBucketReq) -> Result<Reply, Refusal> {
    let bucket = BucketName::new(request.r#type, required(request.bucket));
    match service.engine.buckets().props(&bucket) {
        Some(props) => Ok(props_message::to_message(&props).into_reply()),
        None => Err(no_bucket_type(&bucket.bucket_type)),
    }
}

pub(in crate::service) async fn set(
    service: &Service,
    request: RpbSetBucketReq,
    payload: &Bytes,
) -> Result<Reply, Refusal> {
    let bucket = BucketName::new(request.r#type.map(detached), detached(required(request.bucket)));
    let bucket_type = bucket.bucket_type.clone();
    let props = Props::of_request(request.props, Code::RpbSetBucketReq, payload)?;
    let change = props_message::from_message(props).map_err(Defect::Props)?;
    match service.engine.buckets().set_props(bucket, change).await {
        Ok(()) => Ok(Reply::SetBucket),
        Err(EngineError::NoSuchType) => Err(no_bucket_type(&bucket_type)),
        Err(other) => Err(other.into()),
    }
}
