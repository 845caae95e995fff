//! Job: move objects out of a store and into it: as JSON Lines, and from a running Riak.
//! Knows: the engine, the JSON form of objects, and how a client reads from Riak.
//! Must not know: the control socket, commands, which store it is.

pub(crate) mod jsonl;
pub(crate) mod riak;
