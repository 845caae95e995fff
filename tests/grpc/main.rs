//! Tests Atomix maps over gRPC with a real server: the bytes on the wire, streams, standbys and crashes.

mod client;
mod crash;
mod inside;
mod large;
mod process;
#[path = "../support/requests.rs"]
mod requests;
mod soak;
mod standby;
mod streams;
#[path = "../support/mod.rs"]
mod support;
mod traces;
mod wire;
