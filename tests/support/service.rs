//! The service of Riak's protocol without a network, for tests and benches.

use ombak::internals::mapreduce::MapReduceOptions;
use ombak::internals::message::map_op::MapOpLayoutOption;
use ombak::internals::net::{Caller, Protocol};
use ombak::internals::riak::{IndexQueries, Listings};
use ombak::internals::service::{ClientState, ServiceOptions};

pub fn options() -> ServiceOptions {
    ServiceOptions {
        node_name: "riak@127.0.0.1".into(),
        server_version: "3.2.0".into(),
        map_op_layout: MapOpLayoutOption::Auto,
        map_depth_max: 8,
        ring_size: 64,
        reply_size_bytes_max: 1 << 20,
        list_keys_chunk: 100,
        list_buckets_chunk: 100,
        listings: Listings { buckets: true, buckets_stream: true, keys: true },
        index_queries: IndexQueries { whole: true, stream: true, timeout_default: None },
        map_reduce: MapReduceOptions::default(),
    }
}

/// The state of a client that has not logged in.
pub fn client() -> ClientState {
    ClientState::new(Caller { protocol: Protocol::Pbc, peer: None })
}
