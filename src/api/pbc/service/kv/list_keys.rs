//! RpbListKeysReq. The answer is always a stream (`riak-behaviour.md#listings`).

use super::listing::ListingFrames;
use super::name::listing_refusal;
use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::{RpbListKeysReq, RpbListKeysResp};
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::{required, timeout};
use crate::api::pbc::service::refusal::PbcRefusal;
use crate::api::pbc::service::stream::ReplyStream;
use crate::api::riak::{LIST_KEYS_TIMEOUT_DEFAULT, Switch};
use crate::domain::key::BucketName;

pub(in crate::api::pbc::service) fn list_keys(
    service: &Service,
    request: RpbListKeysReq,
) -> Result<ReplyStream, PbcRefusal> {
    service.options.check(Switch::StreamListKeys)?;
    let bucket = BucketName::new(request.r#type, required(request.bucket));
    let patience = timeout(request.timeout).unwrap_or(LIST_KEYS_TIMEOUT_DEFAULT);
    let bucket_type = bucket.bucket_type.clone();
    let listing = service.engine.list_keys(bucket, patience, service.options.list_keys_chunk);
    let listing = listing.map_err(|error| listing_refusal(error, &bucket_type))?;
    let frame = |keys, done| Reply::ListKeys(RpbListKeysResp { keys, done });
    Ok(ReplyStream::new(ListingFrames { listing, frame }))
}
