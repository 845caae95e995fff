//! Queries of maps by their fields, and the indexes for them (`docs/internals/documents-design.md#indexes`).

pub(super) mod build;
mod candidates;
pub(super) mod progress;
pub(super) mod query;
pub(super) mod riak;
mod unique;
