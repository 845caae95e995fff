//! Ombak is a CRDT server that existing Riak clients connect to unchanged.
//!
//! To run one in the tests of your program, use [`server::TestServer`]. The other public items are those of earlier
//! releases. They keep working, and get no additions (`docs/reference/compatibility.md`).
//!
//! The modules are in five layers, and none imports from a layer above its own:
//!
//! | layer | modules | job |
//! |---|---|---|
//! | administration | `program`, [`cli`], [`maintenance`], [`server`], [`control`], [`config`], `transfer`, `dump`, `archive`, [`client`] | start a server, run commands, move data in and out |
//! | front ends | [`session`], [`frame`], [`message`], [`service`], [`http`], [`grpc`], [`riak`], `json` | decode requests of Riak's protocol, its HTTP API, `/v1` and Atomix, and word the answers |
//! | engine | [`engine`], [`mapreduce`], `search`, `group`, [`security`] | run operations and jobs, keep search indexes, replicate Atomix maps, check permissions |
//! | stores | [`store`], [`receipt`] | keep cells on disk, in Cassandra or in memory, and tell when they are durable |
//! | support | [`domain`], [`erlang`], `solr`, [`door`], [`tls`], [`telemetry`], `otlp`, `budget`, `spill`, `text_file`, `fault` | the CRDTs as pure functions; listeners, TLS, metrics, bounds on memory |
#![warn(missing_docs, unreachable_pub)]
// The server must not panic. `print!` and its kind panic when nobody reads the output.
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![forbid(unsafe_code)]

// Unit tests share the simulated Cassandra with tests/core, which knows the library by its name.
#[cfg(test)]
extern crate self as ombak;

// Administration
mod archive;
pub mod cli;
pub mod client;
pub mod config;
pub mod control;
#[doc(hidden)]
pub mod dump;
pub mod maintenance;
#[doc(hidden)]
pub mod program;
pub mod server;
mod transfer;

// Front ends
pub mod frame;
pub mod grpc;
pub mod http;
mod json;
pub mod message;
pub mod riak;
pub mod service;
pub mod session;

// Engine
pub mod engine;
mod group;
pub mod mapreduce;
mod search;
pub mod security;

// Stores
pub mod receipt;
pub mod store;

// Support
mod budget;
pub mod domain;
pub mod door;
pub mod erlang;
mod fault;
#[cfg(feature = "otlp")]
pub mod otlp;
mod solr;
mod spill;
pub mod telemetry;
mod text_file;
pub mod tls;

// What earlier releases had in public
mod compat;
