//! RpbGetBucketReq and RpbSetBucketReq (`riak-behaviour.md#bucket-properties`).

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::RpbGetBucketReq;
use crate::api::pbc::message::generated::RpbGetBucketResp;
use crate::api::pbc::message::generated::RpbSetBucketReq;
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::required;
use crate::api::pbc::service::kv::name::no_bucket_type;
use crate::api::pbc::service::refusal::{Defect, PbcRefusal};
use crate::api::riak::props_message::{self, detached};
use crate::domain::key::BucketName;
use crate::engine::EngineError;

pub(in crate::api::pbc::service) fn get(service: &Service, request: RpbGetBucketReq) -> Result<Reply, PbcRefusal> {
    let bucket = BucketName::new(request.r#type, required(request.bucket));
    match service.engine.buckets().props(&bucket) {
        Some(props) => Ok(Reply::Bucket(RpbGetBucketResp { props: props_message::to_message(&props) }.into())),
        None => Err(no_bucket_type(&bucket.bucket_type)),
    }
}

pub(in crate::api::pbc::service) async fn set(
    service: &Service,
    request: RpbSetBucketReq,
) -> Result<Reply, PbcRefusal> {
    let bucket = BucketName::new(request.r#type.map(detached), detached(required(request.bucket)));
    let bucket_type = bucket.bucket_type.clone();
    let change = props_message::from_message(request.props.unwrap_or_default()).map_err(Defect::Props)?;
    match service.engine.buckets().set_props(bucket, change).await {
        Ok(()) => Ok(Reply::SetBucket),
        Err(EngineError::NoSuchType) => Err(no_bucket_type(&bucket_type)),
        Err(other) => Err(other.into()),
    }
}
