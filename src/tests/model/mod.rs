//! Checks the domain with recorded histories of Riak, and with random ones.

pub mod history;
mod laws;
pub mod recorded;
mod reference;
pub mod replica;
mod vectors;
