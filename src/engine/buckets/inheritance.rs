//! Passes the changes of a bucket type on to the buckets that have records.
//!
//! A bucket's record always contains all its effective properties, including the inherited ones. All servers of a
//! cluster therefore agree on a bucket's expiry, feed and index. The records are rewritten
//! one at a time. After a crash, the next startup or change of the type rewrites the remaining ones.

use std::sync::Arc;

use bytes::Bytes;

use super::records::{BucketEntry, Change, Known};
use super::{Buckets, Shared};
use crate::domain::key::BucketName;
use crate::domain::props::{BucketProps, Inherits, PropsChange};
use crate::store::Backoff;
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

impl Known {
    fn is_legacy_type(&self, name: &[u8]) -> bool {
        self.types.get(name).is_some_and(|record| record.is_legacy)
    }

    /// The change that brings a bucket's inherited properties up to date, if it needs one. With `converts`, a copy of the
    /// type's properties needs one too, which records the properties that the bucket inherits.
    fn inherited_change(&self, name: &BucketName, defaults: &Arc<BucketProps>, converts: bool) -> Option<Change> {
        let (entry, of_type) = (self.buckets.get(name)?, self.type_props(&name.bucket_type, defaults)?);
        let is_outdated = entry.inherits.apply(&entry.props, &of_type) != *entry.props;
        if !is_outdated && (!converts || matches!(entry.inherits, Inherits::AllExcept(_))) {
            return None;
        }
        // An earlier release changed the type but not this bucket. Applying that change now could expire objects.
        let is_legacy = is_outdated && self.is_legacy_type(&name.bucket_type);
        let inherits = if is_legacy { entry.inherits.detached() } else { entry.inherits.clone() };
        let inherits = Inherits::AllExcept(inherits.own(&entry.props, &of_type));
        let props = inherits.apply(&entry.props, &of_type).into();
        Some(Change::Bucket(name.clone(), Some(BucketEntry { props, inherits })))
    }

    /// The buckets of one type, or of all types, whose records are out of date. Copies are converted only for one type,
    /// before it changes, so that a startup does not rewrite every record.
    pub(super) fn outdated_buckets(&self, bucket_type: Option<&[u8]>, defaults: &Arc<BucketProps>) -> Vec<BucketName> {
        let names = self.buckets.keys().filter(|name| bucket_type.is_none_or(|only| name.bucket_type == only));
        names.filter(|name| self.inherited_change(name, defaults, bucket_type.is_some()).is_some()).cloned().collect()
    }
}

impl Shared {
    /// Rewrites the outdated buckets of one type, or of all types. Run this in a task that cannot be cancelled.
    pub(super) async fn update_buckets(
        &self,
        bucket_type: Option<&[u8]>,
        defaults: &Arc<BucketProps>,
    ) -> Result<(), StoreError> {
        let outdated = self.known().outdated_buckets(bucket_type, defaults);
        for name in outdated {
            let mut backoff = Backoff::default();
            while let Err(error) = self.update_bucket(&name, defaults).await {
                let StoreError::Overtaken = error else { return Err(error) };
                backoff.wait().await?;
                self.reload().await?;
            }
        }
        Ok(())
    }

    async fn update_bucket(&self, name: &BucketName, defaults: &Arc<BucketProps>) -> Result<(), StoreError> {
        let _turn = self.turn().await;
        let Some(change) = self.known().inherited_change(name, defaults, true) else { return Ok(()) };
        let epochs = self.known().epochs_after(&change);
        self.write(change, epochs).await
    }
}

impl Buckets {
    /// Brings the inherited properties up to date in the buckets of one type, or of all types.
    pub(crate) async fn update_inherited_props(&self, bucket_type: Option<Bytes>) -> Result<(), StoreError> {
        let (shared, defaults) = (self.shared.clone(), self.default_props.clone());
        super::run_to_completion(async move { shared.update_buckets(bucket_type.as_deref(), &defaults).await }).await
    }

    /// The buckets that differ from their type in any of the properties that `change` names, in order.
    pub(crate) fn unreached_by(&self, bucket_type: &[u8], change: &PropsChange) -> Vec<BucketName> {
        let mut wanted = self.type_props(bucket_type).map(|props| props.properties()).unwrap_or_default();
        wanted.retain(|property| change.properties.iter().any(|given| given.name() == property.name()));
        let differs = |entry: &BucketEntry| {
            let effective = entry.props.properties();
            wanted.iter().any(|property| !effective.contains(property))
        };
        let known = self.shared.known();
        let unreached = known.buckets.iter().filter(|(name, entry)| name.bucket_type == bucket_type && differs(entry));
        let mut names: Vec<_> = unreached.map(|(name, _)| name.clone()).collect();
        names.dyn_sort();
        names
    }
}
