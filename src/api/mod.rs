//! The front ends. Each one decodes the requests of a protocol, calls the engine, and encodes the responses.
//!
//! `riak` contains the rules that Riak's two protocols share, and `json` the JSON forms of values and operations.

pub mod grpc;
pub mod http;
pub(crate) mod json;
pub(crate) mod pbc;
pub mod riak;
