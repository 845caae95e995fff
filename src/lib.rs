//! Ombak is a CRDT server that existing Riak clients connect to unchanged.
//!
//! To run one in the tests of your program, use [`server::TestServer`]. Other items can change in any release
//! (`docs/operating/upgrading.md#rust-api`).
//!
//! The source folders are listed from the top layer down. A folder imports only the folders listed below it.
//!
//! | folder | responsibility |
//! |---|---|
//! | `compat` | The public paths and types of earlier releases |
//! | `admin` | Commands, configuration, server startup and the control socket |
//! | `backup` | Dumps, the continuous archive, JSON Lines and the import from Riak |
//! | `api` | The front ends: Riak's Protocol Buffers API (`pbc`), HTTP and gRPC |
//! | `search` | Search indexes and Solr's query language |
//! | [`mapreduce`] | MapReduce jobs |
//! | `group` | Replication and failover of Atomix maps |
//! | [`security`] | Users, logins and permissions |
//! | [`engine`] | Executes operations: locks, clocks, conditions, expiry and change feeds |
//! | [`store`] | Stores cells on disk, in Cassandra or in memory |
//! | [`domain`] | The CRDTs and causality, as pure functions |
//! | `support` | Listeners, TLS, telemetry, receipts and memory budgets |
#![warn(missing_docs, unreachable_pub)]
// The server must not panic. `print!` and its kind panic when nobody reads the output.
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![forbid(unsafe_code)]

// Unit tests share the simulated Cassandra with tests/core, which knows the library by its name.
#[cfg(test)]
extern crate self as ombak;

mod admin;
mod api;
mod backup;
mod compat;
pub mod domain;
pub mod engine;
mod group;
pub mod mapreduce;
mod search;
pub mod security;
pub mod store;
mod support;

pub use self::compat::*;
