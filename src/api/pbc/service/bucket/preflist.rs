//! RpbGetBucketKeyPreflistReq (`riak-behaviour.md#preflists`): the partitions in which Riak's ring would keep a key.
//! Here they are all on this node.

use crate::api::pbc::message::Reply;
use crate::api::pbc::message::generated::{
    RpbBucketKeyPreflistItem, RpbGetBucketKeyPreflistReq, RpbGetBucketKeyPreflistResp,
};
use crate::api::pbc::service::Service;
use crate::api::pbc::service::fields::required;
use crate::api::pbc::service::kv::name::{checked, no_bucket_type};
use crate::api::pbc::service::refusal::PbcRefusal;
use crate::domain::key::ObjectName;
use crate::domain::ring;

/// The hash function that puts all keys of a bucket into the same partitions.
const BUCKET_ONLY: (&[u8], &[u8]) = (b"riak_core_util", b"chash_bucketonly_keyfun");

pub(in crate::api::pbc::service) fn preflist(
    service: &Service,
    request: RpbGetBucketKeyPreflistReq,
) -> Result<Reply, PbcRefusal> {
    let key = required(request.key);
    let bucket = checked(request.r#type, request.bucket, Some(&key))?;
    let Some(props) = service.engine.buckets().props(&bucket) else {
        return Err(no_bucket_type(&bucket.bucket_type));
    };
    let bucket_only = (&props.chash_keyfun.module[..], &props.chash_keyfun.function[..]) == BUCKET_ONLY;
    let ring_size = service.options.ring_size;
    // With more replicas than partitions, some would be listed twice.
    let n_val = props.n_val.min(ring_size);
    let partitions = ring::partitions(&ObjectName { bucket, key }, bucket_only, ring_size, n_val);
    let item = |partition: u32| RpbBucketKeyPreflistItem {
        partition: partition.into(),
        node: service.options.node_name.clone(),
        primary: true,
    };
    Ok(Reply::Preflist(RpbGetBucketKeyPreflistResp { preflist: partitions.into_iter().map(item).collect() }))
}
