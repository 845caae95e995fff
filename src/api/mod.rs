//! The front ends. Each one decodes the requests of a protocol, calls the engine, and encodes the responses.
//!
//! `riak` contains the rules that Riak's two protocols share, and `json` the JSON forms of values and operations.

pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod json;
pub(crate) mod pbc;
pub(crate) mod riak;
