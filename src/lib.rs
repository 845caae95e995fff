//! Ombak is a CRDT server that existing Riak clients connect to unchanged.
//!
//! To run one in the tests of your program, use [`server::TestServer`]. To run one in production, pass
//! the result of [`config::Settings::load`] to [`server::serve`].
//!
//! The source folders are listed from the top layer down. A folder imports only the folders listed below it.
//!
//! | folder | responsibility |
//! |---|---|
//! | `admin` | Commands, configuration, server startup and the control socket |
//! | `backup` | Dumps, the continuous archive, JSON Lines and the import from Riak |
//! | `api` | The front ends: Riak's Protocol Buffers API (`pbc`), HTTP and gRPC |
//! | `search` | Search indexes and Solr's query language |
//! | `mapreduce` | MapReduce jobs |
//! | `group` | Replication and failover of Atomix maps |
//! | `security` | Users, logins and permissions |
//! | `engine` | Executes operations: locks, clocks, conditions, expiry and change feeds |
//! | `store` | Stores cells on disk or in Cassandra |
//! | `domain` | The CRDTs and causality, as pure functions |
//! | `support` | Listeners, TLS, telemetry, receipts and memory budgets |
#![warn(unreachable_pub)]
#![allow(private_interfaces, reason = "tests use only parts of the types in `internals`")]
// The server must not panic. `print!` and its kind panic when nobody reads the output.
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![forbid(unsafe_code)]

// Unit tests include some files of the integration tests, which know the library by its name.
#[cfg(test)]
extern crate self as ombak;

mod admin;
mod api;
mod backup;
mod domain;
mod engine;
mod group;
#[doc(hidden)]
pub mod internals;
mod mapreduce;
mod search;
mod security;
mod store;
mod support;
#[cfg(test)]
mod tests;

/// Loads the configuration of a server.
pub mod config {
    pub use crate::admin::config::{ConfigError, Flags, Settings, Sources};
}

/// Runs a server in this process.
pub mod server {
    pub use crate::admin::server::{Idleness, ServerError, TestServer, serve};
}
