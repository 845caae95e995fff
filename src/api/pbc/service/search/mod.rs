//! The requests of Riak Search.

pub(super) mod admin;
pub(super) mod query;
