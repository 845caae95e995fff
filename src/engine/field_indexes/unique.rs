//! Confirms the declaration of a unique index, and prepares writes for the store's check.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{sleep, timeout};

use crate::domain::expiry_rules::Scope;
use crate::domain::index::{IndexRange, Order, Posting, Term};
use crate::domain::key::{BucketName, ObjectName, quoted};
use crate::domain::props::BucketProps;
use crate::domain::query::QueryError;
use crate::domain::query::definition::{Definition, FieldIndex};
use crate::domain::query::entries::{MEMBERS_MAX, has_many_members, has_nested_value, is_exclusive};
use crate::engine::{EngineError, Inner};
use crate::support::receipt::{Receipt, StoreError};

const PAGE_ENTRIES: usize = 1024;
const EXAMPLES_MAX: usize = 5;

impl Inner {
    /// The complete index that enforces a definition in a scope.
    fn enforcing(&self, scope: &Scope, definition: &Definition) -> Option<FieldIndex> {
        let rules = self.buckets.expiry_rules();
        let index = rules.applying_in(scope)?.indexes.iter().find(|index| index.definition == *definition)?;
        self.index_progress.borrow().has(index).then(|| index.clone())
    }

    async fn wait_until_enforced(&self, scope: &Scope, definition: &Definition) -> Result<FieldIndex, StoreError> {
        let (mut changes, mut progress) = (self.buckets.changes(), self.index_progress.subscribe());
        loop {
            if let Some(index) = self.enforcing(scope, definition) {
                return Ok(index);
            }
            self.index_work_wanted.notify_one();
            tokio::select! {
                _ = changes.changed() => {}
                _ = progress.changed() => {}
                () = sleep(Duration::from_secs(1)) => self.store.failure().map_or(Ok(()), Err)?,
            }
        }
    }

    /// Holds a write back until the store can check it. After a restore, the indexes must be built first.
    #[inline]
    pub(in crate::engine) async fn await_unique_indexes(
        &self,
        bucket: &BucketName,
        props: &BucketProps,
        patience: Duration,
    ) -> Result<(), EngineError> {
        for (name, definition) in props.indexes().filter(|(_, definition)| definition.unique) {
            let scope = Scope::from(bucket.clone());
            if self.is_shared() {
                return Err(QueryError::Unsupported(QueryError::NO_UNIQUE_INDEXES).into());
            } else if self.enforcing(&scope, definition).is_none() {
                let waiting = Box::pin(timeout(patience, self.wait_until_enforced(&scope, definition)));
                waiting.await.map_err(|_| self.unusable(name))??;
            }
        }
        Ok(())
    }

    /// Waits until the store enforces a pending definition, and then returns examples of the maps that violate it.
    pub(in crate::engine) async fn violations(
        &self,
        scope: Scope,
        definition: Definition,
    ) -> Result<Vec<String>, StoreError> {
        let mut examples = Vec::new();
        for scope in self.buckets.following_indexes_of(&scope) {
            let index = self.wait_until_enforced(&scope, &definition).await?;
            if let Some(bucket) = scope.bucket_name() {
                self.add_violations(&bucket, &index, &mut examples).await?;
                continue;
            }
            let mut last = None;
            while examples.len() < EXAMPLES_MAX
                && let Some(bucket) =
                    self.store.buckets(&scope.bucket_type, last.as_ref(), 1, &mut Receipt::default()).await?.pop()
            {
                let name = BucketName { bucket_type: scope.bucket_type.clone(), bucket: last.insert(bucket).clone() };
                if !self.buckets.has_own_props(&name) {
                    let index = self.wait_until_enforced(&name.clone().into(), &definition).await?;
                    self.add_violations(&name, &index, &mut examples).await?;
                }
            }
        }
        Ok(examples)
    }

    async fn add_violations(
        &self,
        bucket: &BucketName,
        index: &FieldIndex,
        examples: &mut Vec<String>,
    ) -> Result<(), StoreError> {
        let [from, to] = [&[][..], &[u8::MAX]].map(|term| Term::Binary(Bytes::from_static(term)));
        let range = IndexRange::Terms { index: index.stored_name(), from, to };
        let (receipt, place) = (&mut Receipt::default(), quoted(&bucket.bucket));
        let mut last: Option<Posting> = None;
        while examples.len() < EXAMPLES_MAX {
            let page =
                self.store.postings(bucket, &range, Order::Ascending, last.as_ref(), PAGE_ENTRIES, receipt).await?;
            if page.is_empty() {
                break;
            }
            for (posting, _) in page {
                let term = posting.term.as_ref().map_or(&[][..], |term| term.as_bytes());
                let owner = last.take().filter(|last| last.term == posting.term && is_exclusive(term));
                if examples.len() < EXAMPLES_MAX
                    && (owner.is_some() || has_many_members(term) || has_nested_value(term))
                    && !self.remove_if_expired(bucket, &posting.key).await.unwrap_or(false)
                {
                    let key = quoted(&posting.key);
                    match &owner {
                        None if has_nested_value(term) => {
                            examples.push(format!("`{key}` in `{place}` has an object, a nested list or several types"))
                        }
                        None => examples.push(format!("`{key}` in `{place}` has over {MEMBERS_MAX} members")),
                        Some(owner) if self.remove_if_expired(bucket, &owner.key).await.unwrap_or(false) => {}
                        Some(owner) => examples
                            .push(format!("`{}` and `{key}` in `{place}` have the same value", quoted(&owner.key))),
                    }
                }
                last = Some(posting);
            }
        }
        Ok(())
    }

    /// Removes a map that has expired but still has its entries. Returns whether the map is gone.
    pub(in crate::engine) async fn remove_if_expired(
        &self,
        bucket: &BucketName,
        key: &Bytes,
    ) -> Result<bool, EngineError> {
        let (name, expiry) = (ObjectName { bucket: bucket.clone(), key: key.clone() }, self.expiry_in(bucket));
        let is_alive = async || {
            Ok::<_, EngineError>(self.are_alive(bucket, &[key], &expiry, &mut Receipt::default()).await? == [true])
        };
        if !expiry.is_on() || is_alive().await? {
            return Ok(false);
        }
        let demand = self.majority_in(bucket);
        let _lock = self.locks.lock(&name, demand.timeout).await?;
        self.remove_expired(&name, (&expiry, Duration::ZERO), self.clock.now(), demand).await?;
        Ok(!is_alive().await?)
    }

    /// Whether a write that was refused as a duplicate can be tried again, because the other map has expired.
    pub(in crate::engine) async fn has_freed_duplicate(
        &self,
        error: &EngineError,
        written: &[&ObjectName],
    ) -> Result<bool, EngineError> {
        let EngineError::Store(StoreError::Duplicate(duplicate)) = error else { return Ok(false) };
        let Some((owner, name)) = duplicate.owner.as_ref().zip(written.get(duplicate.write)) else { return Ok(false) };
        // The caller has locked its own objects.
        let is_own = written.iter().any(|own| own.bucket == name.bucket && own.key == owner);
        Ok(!is_own && self.remove_if_expired(&name.bucket, owner).await?)
    }
}
