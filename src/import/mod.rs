//! Job: bring objects from elsewhere into a store. Each source has a file.
//! Knows: the engine, the formats of the sources, and how a client reads from Riak.
//! Must not know: the control socket, commands, which store it is.

pub(crate) mod jsonl;
mod long_line;
pub(crate) mod riak;
