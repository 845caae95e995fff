//! Finds out which objects of a listing or a query have expired.

use std::time::Duration;

use bytes::Bytes;

use crate::domain::expiry::{Expiry, Lifetime};
use crate::domain::index::Posting;
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::{EngineError, Inner};
use crate::store::{DatedPosting, Demand};
use crate::support::receipt::{Receipt, StoreError};

/// The number of objects whose ages are read together. Over a network, one at a time would be slow.
pub(in crate::engine) const AGES_TOGETHER: usize = 32;

impl Inner {
    /// Reads the lifetime of an object. `None` if there is no object.
    pub(in crate::engine) async fn lifetime(
        &self,
        name: &ObjectName,
        expiry: &Expiry,
        demand: Demand,
        receipt: &mut Receipt,
    ) -> Result<Option<Lifetime>, StoreError> {
        let lifetimes = self.store.lifetimes(&name.bucket, &mut [&name.key[..]].into_iter(), expiry, demand, receipt);
        Ok(lifetimes.await?.pop().flatten())
    }

    /// Reads the [end](Expiry::end) of an object, if the objects of its bucket can expire.
    pub(in crate::engine) async fn read_end(
        &self,
        name: &ObjectName,
        expiry: &Expiry,
        receipt: &mut Receipt,
    ) -> Result<Option<Duration>, StoreError> {
        if !expiry.is_on() {
            return Ok(None);
        }
        Ok(self.lifetime(name, expiry, self.majority_in(&name.bucket), receipt).await?.and_then(|it| it.end))
    }

    /// For each key, whether its object exists and has not expired.
    pub(in crate::engine) async fn are_alive(
        &self,
        bucket: &BucketName,
        keys: &[&Bytes],
        expiry: &Expiry,
        receipt: &mut Receipt,
    ) -> Result<Vec<bool>, EngineError> {
        self.check_clock(expiry)?;
        let now = self.clock.wall();
        let demand = self.majority_in(bucket);
        let lifetimes = self.store.lifetimes(bucket, &mut keys.iter().map(|key| &key[..]), expiry, demand, receipt);
        Ok(lifetimes.await?.into_iter().map(|found| found.is_some_and(|it| it.is_alive(now))).collect())
    }

    /// Leaves out the keys whose objects have expired.
    pub(in crate::engine) async fn unexpired_keys(
        &self,
        bucket: &BucketName,
        mut keys: Vec<Bytes>,
        receipt: &mut Receipt,
    ) -> Result<Vec<Bytes>, EngineError> {
        let expiry = &self.expiry_in(bucket);
        if expiry.is_on() {
            let mut are_alive =
                self.are_alive(bucket, &keys.iter().collect::<Vec<_>>(), expiry, receipt).await?.into_iter();
            keys.retain(|_| are_alive.next() == Some(true));
        }
        Ok(keys)
    }

    /// Leaves out the postings whose objects have expired. An object is not read if its posting's time shows that it is
    /// alive.
    pub(in crate::engine) async fn unexpired_postings(
        &self,
        bucket: &BucketName,
        mut postings: Vec<DatedPosting>,
        receipt: &mut Receipt,
    ) -> Result<Vec<Posting>, EngineError> {
        let expiry = &self.expiry_in(bucket);
        if expiry.is_on() {
            self.check_clock(expiry)?;
            let now = self.clock.wall();
            let proves_alive = |written| !expiry.has_deadlines() && expiry.by_ttl(written).is_alive(now);
            let is_proven = |(_, time): &DatedPosting| time.is_some_and(proves_alive);
            let doubtful: Vec<_> = postings.iter().filter(|it| !is_proven(it)).map(|(it, _)| &it.key).collect();
            if !doubtful.is_empty() {
                let mut are_alive = self.are_alive(bucket, &doubtful, expiry, receipt).await?.into_iter();
                postings.retain(|posting| is_proven(posting) || are_alive.next() == Some(true));
            }
        }
        Ok(postings.into_iter().map(|(posting, _)| posting).collect())
    }

    /// Leaves out the buckets of a type whose objects have all expired.
    pub(in crate::engine) async fn unexpired_buckets(
        &self,
        bucket_type: &Bytes,
        buckets: Vec<Bytes>,
        receipt: &mut Receipt,
    ) -> Result<Vec<Bytes>, EngineError> {
        let mut kept = Vec::with_capacity(buckets.len());
        for bucket in buckets {
            let name = BucketName { bucket_type: bucket_type.clone(), bucket };
            if !self.expiry_in(&name).is_on() || self.has_unexpired(&name, receipt).await? {
                kept.push(name.bucket);
            }
        }
        Ok(kept)
    }

    async fn has_unexpired(&self, bucket: &BucketName, receipt: &mut Receipt) -> Result<bool, EngineError> {
        // The first object mostly decides.
        let (mut after, mut limit) = (None, 1);
        loop {
            let keys = self.store.keys(bucket, after.as_ref(), limit, receipt).await?;
            let Some(last) = keys.last().cloned() else { return Ok(false) };
            if !self.unexpired_keys(bucket, keys, receipt).await?.is_empty() {
                return Ok(true);
            }
            (after, limit) = (Some(last), AGES_TOGETHER);
        }
    }
}
