//! Job: bring objects from elsewhere into a store. Each source has a file.
//! Knows: the engine, and the formats of the sources.
//! Must not know: the control socket, commands, which store it is.

pub(crate) mod jsonl;
