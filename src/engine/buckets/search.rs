//! The records of search indexes and schemas, and the rules of the property `search_index`.
//!
//! The epoch of an [`Attachment`] is kept like [that of a feed](super::epochs). A record that is older than its index
//! has none, which counts as 0.

use std::sync::Arc;

use bytes::Bytes;

use super::Buckets;
use super::records::{CatalogChange, Change, Known, SearchSettings};
use crate::domain::key::BucketName;
use crate::domain::props::{BucketProps, PropertyError, PropsError, Reason};
use crate::domain::search::{Attachment, Catalog, IndexRecord};
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

impl Buckets {
    pub(crate) fn set_search(&self, settings: SearchSettings) {
        self.shared.update(None, |known| known.search = settings);
    }

    pub(crate) fn has_search(&self) -> bool {
        self.shared.known().search.is_on
    }

    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.shared.known().feeds.catalog.clone()
    }

    /// Makes the change that `decide` returns, if any. No other change of records or properties comes in between.
    pub(crate) async fn change_catalog<E: From<StoreError> + From<PropsError>>(
        &self,
        mut decide: impl FnMut(&Catalog) -> Result<Option<CatalogChange>, E> + Send + Sync,
    ) -> Result<(), E> {
        self.change(|| Ok(decide(&self.catalog())?.map(Change::Catalog))).await
    }

    /// The buckets whose own properties name an index, in order.
    pub(crate) fn naming_index(&self, index: &[u8]) -> Vec<BucketName> {
        let known = self.shared.known();
        let own = known.buckets.iter().filter(|(_, entry)| !entry.inherits.has_search_index());
        let naming = own.filter(|(_, entry)| entry.props.index_name().is_some_and(|name| name == index));
        let mut buckets: Vec<_> = naming.map(|(name, _)| name.clone()).collect();
        buckets.dyn_sort();
        buckets
    }

    pub(crate) fn is_attached(&self, props: &BucketProps) -> bool {
        self.shared.known().index_in(props).is_some()
    }

    /// Refuses new properties that do not fit their index. What the old ones had already is never refused.
    pub(super) fn check_index(&self, old: Option<&BucketProps>, new: &BucketProps) -> Result<(), PropsError> {
        let known = self.shared.known();
        let Some(name) = new.index_name().filter(|_| known.search.is_on && !known.indexes.is_empty()) else {
            return Ok(());
        };
        let (old, shown) = (old.filter(|old| old.index_name() == Some(name)), String::from_utf8_lossy(name));
        let (property, text) = match known.indexes.get(name) {
            None if old.is_none() => ("search_index", format!("{shown} does not exist")),
            Some(&IndexRecord { n_val, .. }) if n_val != new.n_val && old.is_none_or(|old| old.n_val != new.n_val) => {
                let asked = new.n_val;
                ("n_val", format!("Bucket n_val {asked} must match the associated search_index {shown} n_val {n_val}"))
            }
            _ => return Ok(()),
        };
        Err(PropsError(vec![PropertyError::new(property, Reason::Text(text))]))
    }
}

impl Known {
    fn index_in(&self, props: &BucketProps) -> Option<&IndexRecord> {
        self.indexes.get(props.index_name()?)
    }

    /// The properties of an active type, and its epoch.
    fn searched_type(&self, name: &[u8]) -> Option<(&BucketProps, u64)> {
        let record = self.types.get(name).filter(|record| record.active)?;
        Some((&record.props, self.type_search_epochs.get(name).copied().unwrap_or(0)))
    }

    pub(super) fn searched_bucket(&self, name: &BucketName) -> Option<(&BucketProps, u64)> {
        let own = self.bucket_search_epochs.get(name).copied().unwrap_or(0);
        match self.buckets.get(name) {
            Some(entry) => Some((&entry.props, own)),
            None => self.searched_type(&name.bucket_type).map(|(props, epoch)| (props, epoch ^ own)),
        }
    }

    /// The epoch for the record of a change.
    pub(super) fn search_epoch_after(&self, change: &Change) -> Option<u64> {
        let kept = |old: Option<(&BucketProps, u64)>, new: &BucketProps| {
            self.index_in(new)?;
            Some(old.filter(|(old, _)| index_alike(old, new)).map_or_else(|| fastrand::u64(1..), |(_, epoch)| epoch))
        };
        let epoch = match change {
            Change::Type(name, record) => kept(self.searched_type(name), &record.props)?,
            Change::Bucket(name, Some(entry)) => kept(self.searched_bucket(name), &entry.props)?,
            Change::Bucket(name, None) => {
                let (props, of_type) = self.searched_type(&name.bucket_type)?;
                of_type ^ kept(self.searched_bucket(name), props)?
            }
            Change::Catalog(_) => return None,
        };
        (epoch != 0).then_some(epoch)
    }

    pub(super) fn attachment(&self, (props, epoch): (&BucketProps, u64)) -> Option<Attachment> {
        Some(Attachment { index: self.index_in(props)?.id, epoch })
    }

    /// The catalog that follows the one in [`Self::feeds`], without its buckets.
    pub(super) fn next_catalog(&self) -> Catalog {
        let (generation, indexes) = (self.feeds.catalog.generation + 1, self.indexes.clone());
        let mut catalog = Catalog { generation, indexes, schemas: self.schemas.clone(), ..Catalog::default() };
        let of_type = |name: &Bytes| Some((name.clone(), self.attachment(self.searched_type(name)?)?));
        catalog.types = self.types.keys().filter_map(of_type).collect();
        catalog.with_fingerprints(self.history)
    }
}

/// Whether the same cells give the same documents in the same index.
fn index_alike(old: &BucketProps, new: &BucketProps) -> bool {
    (old.index_name(), old.allow_mult, &old.datatype, old.expire_after(), old.deadline_field())
        == (new.index_name(), new.allow_mult, &new.datatype, new.expire_after(), new.deadline_field())
}
