//! Rows that lack a write which the [replay](crate::store::embedded::replay) has deferred. Nobody may read them.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::view::Range;
use crate::support::receipt::StoreError;

/// The keys of the rows, each with the damage that has held up its write. There are hardly ever any.
#[derive(Clone, Default)]
pub(crate) struct Outdated(BTreeMap<Bytes, StoreError>);

impl Outdated {
    pub(super) fn insert(&mut self, row: Bytes, damage: StoreError) {
        self.0.insert(row, damage);
    }

    /// # Errors
    /// When the row is outdated.
    #[inline]
    pub(super) fn check(&self, row: &[u8]) -> Result<(), StoreError> {
        if self.0.is_empty() {
            return Ok(());
        }
        self.0.get(row).cloned().map_or(Ok(()), Err)
    }

    /// # Errors
    /// When a row with the prefix is outdated.
    pub(crate) fn check_all(&self, prefix: &[u8]) -> Result<(), StoreError> {
        let range = Range::prefix(prefix);
        self.0.range::<[u8], _>(range.bounds()).next().map_or(Ok(()), |(_, damage)| Err(damage.clone()))
    }
}
