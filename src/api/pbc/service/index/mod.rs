//! Requests for secondary indexes, and the fold over a bucket.

pub(super) mod cs_bucket;
pub(super) mod query;
