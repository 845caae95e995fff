//! RpbResetBucketReq. It always succeeds, even if the type or bucket does not exist.

use crate::domain::key::BucketName;
use crate::message::Reply;
use crate::message::generated::RpbResetBucketReq;
use crate::service::Service;
use crate::service::fields::required;
use crate::service::refusal::Refusal;

pub(in crate::service) async fn reset(service: &Service, request: RpbResetBucketReq) -> Result<Reply, Refusal> {
    let bucket = BucketName::new(request.r#type, required(request.bucket));
    service.engine.buckets().reset_props(&bucket).await?;
    Ok(Reply::ResetBucket)
}
