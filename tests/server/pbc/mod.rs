//! Riak's Protocol Buffers API, tested through its socket.

mod absent_fields;
mod ambiguous_layout;
mod bucket_defaults;
mod contexts;
mod framing;
mod idle;
mod jobs;
mod large_sets;
mod leave;
pub mod limits;
mod listings;
mod map_layouts;
mod near_limits;
mod objects;
mod pressure;
mod published_layout;
mod refusals;
mod stalls;
mod streams;
mod vectors;
