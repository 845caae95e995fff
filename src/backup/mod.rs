//! Copies data out of a store and into it: dumps, the continuous archive, JSON Lines, and the import from Riak.

pub(crate) mod archive;
pub(crate) mod dump;
pub(crate) mod spool;
pub(crate) mod transfer;
