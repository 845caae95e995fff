//! The `ombak` program: its commands, configuration, server startup and control socket.

pub(crate) mod cli;
pub(crate) mod config;
pub(crate) mod control;
pub(crate) mod maintenance;
pub(crate) mod program;
pub(crate) mod server;
