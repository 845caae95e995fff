//! The `ombak` program: its commands, configuration, server startup and control socket.

pub(crate) mod cli;
pub mod config;
pub(crate) mod control;
pub(crate) mod maintenance;
#[doc(hidden)]
pub mod program;
pub mod server;
