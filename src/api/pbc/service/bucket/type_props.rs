//! RpbGetBucketTypeReq and RpbSetBucketTypeReq (`riak-behaviour.md#bucket-properties`).

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::RpbGetBucketResp;
use crate::api::pbc::message::generated::RpbGetBucketTypeReq;
use crate::api::pbc::message::generated::RpbSetBucketTypeReq;
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::required;
use crate::api::pbc::service::refusal::{AskedBy, Defect, PbcRefusal};
use crate::api::riak::props_message;

pub(in crate::api::pbc::service) fn get(service: &Service, request: RpbGetBucketTypeReq) -> Result<Reply, PbcRefusal> {
    let name = required(request.r#type);
    match service.engine.buckets().type_props(&name) {
        Some(props) => Ok(Reply::Bucket(RpbGetBucketResp { props: props_message::to_message(&props) }.into())),
        None => Err(PbcRefusal::NoBucketType { bucket_type: Some(name), asked_by: AskedBy::Type }),
    }
}

pub(in crate::api::pbc::service) async fn set(
    service: &Service,
    request: RpbSetBucketTypeReq,
) -> Result<Reply, PbcRefusal> {
    let change = props_message::from_message(request.props.unwrap_or_default()).map_err(Defect::Props)?;
    service.engine.buckets().update_type(required(request.r#type), change).await?;
    Ok(Reply::SetBucket)
}
