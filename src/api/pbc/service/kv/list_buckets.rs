//! RpbListBucketsReq. The client chooses between one reply and a stream (`riak-behaviour.md#listings`).

use bytes::Bytes;

use super::listing::ListingFrames;
use super::name::listing_refusal;
use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::{RpbListBucketsReq, RpbListBucketsResp};
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::timeout;
use crate::api::pbc::service::outcome::PbcOutcome;
use crate::api::pbc::service::refusal::PbcRefusal;
use crate::api::pbc::service::stream::ReplyStream;
use crate::api::riak::{LIST_BUCKETS_TIMEOUT_DEFAULT, Switch};
use crate::domain::key::DEFAULT_TYPE;
use crate::engine::Listing;
use crate::support::receipt::Receipt;

pub(in crate::api::pbc::service) async fn list_buckets(
    service: &Service,
    request: RpbListBucketsReq,
    receipt: &mut Receipt,
) -> Result<PbcOutcome, PbcRefusal> {
    let streams = request.stream == Some(true);
    service.options.check(if streams { Switch::StreamListBuckets } else { Switch::ListBuckets })?;
    let bucket_type = request.r#type.unwrap_or(Bytes::from_static(DEFAULT_TYPE));
    let patience = timeout(request.timeout).unwrap_or(LIST_BUCKETS_TIMEOUT_DEFAULT);
    let listing = service.engine.list_buckets(bucket_type.clone(), patience, service.options.list_buckets_chunk);
    let listing = listing.map_err(|error| listing_refusal(error, &bucket_type))?;
    if !streams {
        return collect(service, listing, receipt).await;
    }
    let frame = |buckets, done| Reply::ListBuckets(RpbListBucketsResp { buckets, done });
    Ok(PbcOutcome::Stream(ReplyStream::new(ListingFrames { listing, frame })))
}

async fn collect(service: &Service, mut listing: Listing, receipt: &mut Receipt) -> Result<PbcOutcome, PbcRefusal> {
    let mut buckets = Vec::new();
    while let Some(page) = listing.next(receipt).await? {
        service.engine.afford(page.iter().map(|name| size_of::<Bytes>() + name.len()).sum(), receipt).await?;
        buckets.extend(page);
    }
    Ok(PbcOutcome::Reply(Reply::ListBuckets(RpbListBucketsResp { buckets, done: None })))
}
