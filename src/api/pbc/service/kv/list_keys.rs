//! RpbListKeysReq. The answer is always a stream (`riak-behaviour.md#listings`).

use super::listing::ListingFrames;
use super::name::listing_refusal;
use crate::domain::key::BucketName;
use crate::message::Reply;
use crate::message::generated::{RpbListKeysReq, RpbListKeysResp};
use crate::riak::{LIST_KEYS_TIMEOUT_DEFAULT, Switch};
use crate::service::Service;
use crate::service::fields::{required, timeout};
use crate::service::refusal::Refusal;
use crate::service::stream::ReplyStream;

pub(in crate::service) fn list_keys(service: &Service, request: RpbListKeysReq) -> Result<ReplyStream, Refusal> {
    service.options.check(Switch::StreamListKeys)?;
    let bucket = BucketName::new(request.r#type, required(request.bucket));
    let patience = timeout(request.timeout).unwrap_or(LIST_KEYS_TIMEOUT_DEFAULT);
    let bucket_type = bucket.bucket_type.clone();
    let listing = service.engine.list_keys(bucket, patience, service.options.list_keys_chunk);
    let listing = listing.map_err(|error| listing_refusal(error, &bucket_type))?;
    let frame = |keys, done| Reply::ListKeys(RpbListKeysResp { keys, done });
    Ok(ReplyStream::new(ListingFrames { listing, frame }))
}
