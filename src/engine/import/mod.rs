//! Stores objects that are imported from Riak, and translates the causal contexts that Riak issued for them.

pub(super) mod ledger;
mod objects;
pub(super) mod riak_contexts;
