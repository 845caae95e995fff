//! RpbResetBucketReq. It always succeeds, even if the type or bucket does not exist.

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::RpbResetBucketReq;
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::required;
use crate::api::pbc::service::refusal::PbcRefusal;
use crate::domain::key::BucketName;

pub(in crate::api::pbc::service) async fn reset(
    service: &Service,
    request: RpbResetBucketReq,
) -> Result<Reply, PbcRefusal> {
    let bucket = BucketName::new(request.r#type, required(request.bucket));
    service.engine.buckets().reset_props(&bucket).await?;
    Ok(Reply::ResetBucket)
}
