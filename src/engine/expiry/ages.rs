//! Finds out which objects of a listing or a query have expired. An age is read once for each object, and without its
//! values where the store can do that.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;

use crate::domain::expiry::{Expiry, Lifetime};
use crate::domain::index::Posting;
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::Inner;
use crate::store::Demand;
use crate::support::join::join_all;
use crate::support::receipt::{Receipt, StoreError};

/// So many objects are read side by side to find their ages. Over a network, one at a time would be slow.
pub(in crate::engine) const AGES_TOGETHER: usize = 32;

/// Whether the objects in the last page of a query were alive, by their keys. One object may fill many pages.
#[derive(Default)]
pub(in crate::engine) struct Alive(HashMap<Bytes, bool>);

impl Inner {
    /// Reads the lifetime of an object. `None` if there is no object.
    pub(in crate::engine) async fn lifetime(
        &self,
        name: &ObjectName,
        expiry: &Expiry,
        demand: Demand,
        receipt: &mut Receipt,
    ) -> Result<Option<Lifetime>, StoreError> {
        Ok(match self.store.abilities().ages {
            Some(ages) => {
                let lifetimes = ages.lifetimes(&name.bucket, &mut [&name.key[..]].into_iter(), expiry, receipt);
                lifetimes.await?.pop().flatten()
            }
            None if expiry.register().is_some() => {
                expiry.lifetime(&self.store.read(name, &expiry.selections(), demand, receipt).await?.cells)
            }
            // Unlike a read, this leaves large values in a database.
            None => expiry.lifetime(&self.store.inspect(name, demand, receipt).await?.values.cells),
        })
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

    /// Whether an object exists and has not expired.
    pub(in crate::engine) async fn is_alive(
        &self,
        name: &ObjectName,
        expiry: &Expiry,
        receipt: &mut Receipt,
    ) -> Result<bool, StoreError> {
        self.check_clock(expiry)?;
        let now = self.clock.wall();
        Ok(self
            .lifetime(name, expiry, self.majority_in(&name.bucket), receipt)
            .await?
            .is_some_and(|it| it.is_alive(now)))
    }

    /// Leaves out the results of a listing or a query whose objects have expired.
    pub(in crate::engine) async fn unexpired_results<T: Sync>(
        &self,
        bucket: &BucketName,
        (mut results, key_of): (Vec<T>, fn(&T) -> &Bytes),
        known: &mut Alive,
        receipt: &mut Receipt,
    ) -> Result<Vec<T>, StoreError> {
        let expiry = &self.expiry_in(bucket);
        if !expiry.is_on() {
            return Ok(results);
        }
        self.check_clock(expiry)?;
        let are_alive = match self.store.abilities().ages {
            Some(ages) => {
                let now = self.clock.wall();
                let lifetimes = ages.lifetimes(bucket, &mut results.iter().map(|it| &key_of(it)[..]), expiry, receipt);
                lifetimes.await?.into_iter().map(|found| found.is_some_and(|it| it.is_alive(now))).collect()
            }
            None => self.read_ages(bucket, results.iter().map(key_of).collect(), expiry, known, receipt).await?,
        };
        let mut are_alive = are_alive.into_iter();
        results.retain(|_| are_alive.next() == Some(true));
        Ok(results)
    }

    /// Does the same for postings. An object is not asked for its age if the time of its posting shows that it is alive.
    pub(in crate::engine) async fn unexpired_postings(
        &self,
        bucket: &BucketName,
        (postings, times): (Vec<Posting>, Vec<Option<Duration>>),
        known: &mut Alive,
        receipt: &mut Receipt,
    ) -> Result<Vec<Posting>, StoreError> {
        let expiry = &self.expiry_in(bucket);
        if !expiry.is_on() {
            return Ok(postings);
        }
        self.check_clock(expiry)?;
        let now = self.clock.wall();
        let proves_alive = |written| !expiry.has_deadlines() && expiry.by_ttl(written).is_alive(now);
        let mut is_alive: Vec<_> = times.into_iter().map(|time| time.is_some_and(proves_alive)).collect();
        is_alive.resize(postings.len(), false);
        let doubtful: Vec<_> = postings.iter().enumerate().filter(|(at, _)| !is_alive[*at]).collect();
        if !doubtful.is_empty() {
            for (at, _) in
                self.unexpired_results(bucket, (doubtful, |(_, posting)| &posting.key), known, receipt).await?
            {
                is_alive[at] = true;
            }
        }
        Ok(postings.into_iter().zip(is_alive).filter_map(|(posting, is_alive)| is_alive.then_some(posting)).collect())
    }

    /// Whether the object of each key is alive. This reads those that are not known.
    async fn read_ages(
        &self,
        bucket: &BucketName,
        keys: Vec<&Bytes>,
        expiry: &Expiry,
        known: &mut Alive,
        receipt: &mut Receipt,
    ) -> Result<Vec<bool>, StoreError> {
        let (before, mut unknown) = (std::mem::take(&mut known.0), Vec::new());
        for &key in &keys {
            known.0.entry(key.clone()).or_insert_with(|| {
                let is_alive = before.get(key).copied();
                unknown.extend(is_alive.is_none().then(|| ObjectName { bucket: bucket.clone(), key: key.clone() }));
                is_alive.unwrap_or_default()
            });
        }
        for together in unknown.chunks(AGES_TOGETHER) {
            let looks = together.iter().map(async |name| {
                let mut receipt = Receipt::default();
                (name, self.is_alive(name, expiry, &mut receipt).await, receipt)
            });
            for (name, is_alive, of_look) in join_all(looks).await {
                receipt.absorb(of_look);
                known.0.insert(name.key.clone(), is_alive?);
            }
            tokio::task::yield_now().await;
        }
        Ok(keys.into_iter().map(|key| known.0.get(key) == Some(&true)).collect())
    }

    /// Leaves out the buckets of a type whose objects have all expired.
    pub(in crate::engine) async fn unexpired_buckets(
        &self,
        bucket_type: &Bytes,
        buckets: Vec<Bytes>,
        receipt: &mut Receipt,
    ) -> Result<Vec<Bytes>, StoreError> {
        let mut kept = Vec::with_capacity(buckets.len());
        for bucket in buckets {
            let name = BucketName { bucket_type: bucket_type.clone(), bucket };
            if !self.expiry_in(&name).is_on() || self.has_unexpired(&name, receipt).await? {
                kept.push(name.bucket);
            }
        }
        Ok(kept)
    }

    async fn has_unexpired(&self, bucket: &BucketName, receipt: &mut Receipt) -> Result<bool, StoreError> {
        // The first object mostly decides.
        let (mut after, mut limit) = (None, 1);
        loop {
            let keys = self.store.keys(bucket, after.as_ref(), limit, receipt).await?;
            let Some(last) = keys.last().cloned() else { return Ok(false) };
            if !self.unexpired_results(bucket, (keys, |key| key), &mut Alive::default(), receipt).await?.is_empty() {
                return Ok(true);
            }
            (after, limit) = (Some(last), AGES_TOGETHER);
        }
    }
}
