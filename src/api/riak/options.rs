//! The options that the front ends for Riak clients share.

use bytes::Bytes;

use super::switch::{IndexQueries, Listings, Off, Switch};
use crate::api::pbc::message::map_op::MapOpLayoutOption;
use crate::mapreduce::MapReduceOptions;

/// The options for requests of Riak clients, in both protocols.
#[derive(Clone, Debug)]
pub struct ServiceOptions {
    /// The node name in replies to clients.
    pub node_name: Bytes,
    /// The Riak version in replies to clients.
    pub server_version: Bytes,
    /// The accepted layouts of map operations.
    pub map_op_layout: MapOpLayoutOption,
    /// The largest depth of nested map operations, the outermost one included.
    pub map_depth_max: usize,
    /// The number of partitions that preflists are computed with.
    pub ring_size: u32,
    /// The largest value of a data type that a reply carries, and the largest result of an index query in one reply, in
    /// bytes.
    pub reply_size_bytes_max: usize,
    /// The number of keys in one frame of a key listing.
    pub list_keys_chunk: usize,
    /// The number of buckets in one frame of a bucket listing.
    pub list_buckets_chunk: usize,
    /// Which listings are allowed.
    pub listings: Listings,
    /// Which index queries are allowed.
    pub index_queries: IndexQueries,
    /// Limits on MapReduce jobs.
    pub map_reduce: MapReduceOptions,
}

impl ServiceOptions {
    /// Checks that an operation is allowed.
    pub(crate) fn check(&self, switch: Switch) -> Result<(), Off> {
        let is_on = match switch {
            Switch::ListBuckets => self.listings.buckets,
            Switch::StreamListBuckets => self.listings.buckets_stream,
            Switch::StreamListKeys => self.listings.keys,
            Switch::MapReduce => self.map_reduce.enabled,
            Switch::Index => self.index_queries.whole,
            Switch::StreamIndex => self.index_queries.stream,
        };
        if is_on { Ok(()) } else { Err(Off(switch.name())) }
    }
}
