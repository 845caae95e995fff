//! The messages of Riak's Protocol Buffers API.

pub mod map_op;
mod request;

pub use crate::api::pbc::message::*;
