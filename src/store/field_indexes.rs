//! The part of a store that builds and removes the indexes on fields (`docs/internals/documents-design.md#indexes`).
//!
//! Each write changes the entries that its bucket's [rule](crate::domain::expiry_rules::Rule) calls for by itself.

use std::sync::Arc;

use bytes::Bytes;

use super::StoreFuture;
use crate::domain::expiry_rules::Rules;
use crate::domain::key::ObjectName;
use crate::domain::query::definition::FieldIndex;

pub(crate) trait FieldIndexes: Sync {
    /// Adds the entries of maps that are older than their indexes. Clients may write the maps meanwhile. The entries
    /// are durable if a later [progress](super::ExpiryQueue::save_rebuild) is.
    fn add_entries<'a>(&'a self, names: Vec<ObjectName>, indexes: &'a [FieldIndex]) -> StoreFuture<'a, ()>;

    /// Deletes some entries of dropped indexes. `from` is empty at first, and then the result of the previous call.
    /// Returns `None` at the end.
    fn remove_dropped(&self, rules: Arc<Rules>, from: Bytes) -> StoreFuture<'_, Option<Bytes>>;
}
