//! Tests Atomix maps over gRPC with a real server: the bytes on the wire, streams, standbys and crashes.

mod crash;
mod headers;
mod inside;
mod large;
mod process;
pub mod standby;
mod streams;
mod traces;
mod wire;
