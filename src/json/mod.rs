//! Job: the JSON form of the operations and values of data types, for all front ends and commands.
//! Knows: the domain's operations and values, and JSON as Riak reads it.
//! Must not know: connections, messages, the engine, Riak's error texts.

pub(crate) mod operation;
pub(crate) mod value;
