//! Ombak is a server for existing Riak clients, which need no changes. It has a durable store of convergent data types.
//!
//! These are the rooms. First come those on the way of a request, in their order:
//!
//! - [`door`]: accepts connections
//! - [`frame`]: converts between the bytes of a connection and frames
//! - [`message`]: converts between frames and the messages of Riak's protocol
//! - [`session`]: runs a task for each connection, which reads requests and writes replies
//! - [`riak`]: has the texts and rules of Riak that its protocol and its HTTP API share
//! - [`service`]: carries out the requests of Riak's protocol
//! - [`http`]: serves Riak's HTTP API
//! - [`grpc`]: serves the Atomix maps over gRPC, and copies them to standbys
//! - `group`: keeps the Atomix maps of several servers equal, and makes one of them the primary
//! - [`mapreduce`]: parses and runs MapReduce jobs
//! - `json`: converts between JSON and the operations and values of data types
//! - [`erlang`]: converts Erlang's terms, which appear in Riak's protocol
//! - [`domain`]: defines the meaning of requests, as pure functions over cells
//! - [`engine`]: runs operations
//! - [`store`]: keeps cells, on disk or in memory
//! - [`receipt`]: tells when the outcome of a request is durable
//! - `budget`: bounds the memory of large requests and answers
//! - `spill`: keeps large output and input on disk while a peer pauses
//! - [`security`]: decides who may log in, and what each user may do
//! - [`tls`]: provides TLS for all front ends, and for outgoing connections
//!
//! Then come the rooms that start the server, control it, or send requests to it:
//!
//! - [`server`]: starts and stops all rooms
//! - `admin`: carries out what administrators ask for
//! - [`control`]: serves the control socket for the commands of administrators
//! - `export`, `import`: write objects as JSON Lines, and bring objects in
//! - [`client`]: sends requests of Riak's protocol
//! - [`cli`]: has a file for each command
//! - [`config`]: reads the configuration from a file, from the environment, and from flags
//! - `text_file`: reads the text files that users write
//! - [`maintenance`]: checks, repairs and compacts a data directory
//! - `dump`: writes and reads backups
//! - [`telemetry`]: reports the state of the running server
//! - `otlp`: sends the spans of requests to a collector
//! - `fault`: lets tests plant faults in a debug build
#![warn(missing_docs, unreachable_pub)]
// The server must not panic. `print!` and its kind panic when nobody reads the output.
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]
#![forbid(unsafe_code)]

mod admin;
mod budget;
pub mod cli;
pub mod client;
mod compat;
pub mod config;
pub mod control;
pub mod domain;
pub mod door;
#[doc(hidden)]
pub mod dump;
pub mod engine;
pub mod erlang;
mod export;
mod fault;
pub mod frame;
mod group;
pub mod grpc;
pub mod http;
mod import;
mod json;
pub mod maintenance;
pub mod mapreduce;
pub mod message;
#[cfg(feature = "otlp")]
pub mod otlp;
pub mod receipt;
pub mod riak;
pub mod security;
pub mod server;
pub mod service;
pub mod session;
mod spill;
pub mod store;
pub mod telemetry;
mod text_file;
pub mod tls;
