//! The data for standbys, and the progress of each standby.
//!
//! A standby gets only changes that are on the disk here. Otherwise a power failure could take back a change that the
//! standby has, and this server would use its number again for another change.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::partitions::Mutation;
use super::{MapError, Maps};
use crate::domain::atomix::{Change, Condition, Digest, KeyPage, MapEntry, MapKey, Numbers, PageLimits, Partition};
use crate::store::records::{self, MAP_STANDBYS};
use crate::support::receipt::{Receipt, StoreError};

/// The progress of a standby, as the primary remembers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyMark {
    /// The identity of the standby. It changes if the standby loses its data.
    pub node: u64,
    /// For each partition, by index, the position up to which the standby has acknowledged all changes.
    // Earlier releases called this field `positions`, and did not note which removals they had forgotten. The new name
    // makes their marks invalid.
    #[serde(rename = "acknowledged")]
    pub positions: Vec<u64>,
}

impl Maps {
    /// Returns the stored entry of a key, also if the key was removed.
    pub async fn entry(&self, partition: Partition, key: &MapKey) -> Result<Option<MapEntry>, MapError> {
        let mut receipt = Receipt::until_synced();
        let entry = self.inner.store.map_entry(partition, key, &mut receipt).await;
        self.inner.when_synced(entry, receipt).await
    }

    /// Returns the changes of a partition after a position. Each key is there once, with its last change.
    pub async fn changes(&self, partition: Partition, after: u64, limits: PageLimits) -> Result<Vec<Change>, MapError> {
        // The receipt covers all changes that were read, and not only the returned ones. A change is left out if a
        // later one of the same key follows, and that one must be on disk too.
        let mut receipt = Receipt::until_synced();
        let changes = self.inner.store.map_changes(partition, after, limits, &mut receipt).await;
        self.inner.when_synced(changes, receipt).await
    }

    /// The position up to which a partition's changes are on disk. The receiver also gets every later position.
    pub fn synced_position(&self, partition: Partition) -> watch::Receiver<u64> {
        self.inner.cell(partition).synced.subscribe()
    }

    /// The position up to which removals may have been forgotten. A standby that is behind it may have missed some.
    pub fn forgotten_to(&self, partition: Partition) -> u64 {
        self.inner.cell(partition).forgotten_to.load(Ordering::SeqCst)
    }

    /// Returns keys of a partition with their digests, removed ones too. See
    /// [`MapStore::map_keys`](crate::store::maps::MapStore::map_keys).
    pub async fn keys(&self, partition: Partition, after: Bytes, limits: PageLimits) -> Result<KeyPage, MapError> {
        let mut receipt = Receipt::until_synced();
        let page = self.inner.store.map_keys(partition, after, limits, &mut receipt).await;
        self.inner.when_synced(page, receipt).await
    }

    /// Counts the keys of all partitions, removed ones too.
    pub async fn key_count(&self) -> Result<u64, MapError> {
        let mut receipt = Receipt::until_synced();
        let states = self.inner.store.map_partitions(&mut receipt).await;
        Ok(self.inner.when_synced(states, receipt).await?.iter().map(|state| state.keys).sum())
    }

    /// Compares keys with the stored ones. Returns the indexes of keys that are missing here, or have a lower digest
    /// here. Maps that were restored or copied become a standby by this.
    pub async fn find_missing(&self, partition: Partition, keys: &[(MapKey, Digest)]) -> Result<Vec<usize>, MapError> {
        let mut receipt = Receipt::until_synced();
        let missing = self.read_missing(partition, keys, &mut receipt).await;
        let missing = self.inner.when_synced(missing, receipt).await?;
        if self.is_copy() {
            self.follow_shared(partition, keys).await?;
        }
        Ok(missing)
    }

    /// A copy has entries of its primary that were never sent. This applies one of them again, so that the next write
    /// here takes over, as on any other standby.
    async fn follow_shared(&self, partition: Partition, keys: &[(MapKey, Digest)]) -> Result<(), MapError> {
        for (key, digest) in keys {
            let numbers = self.numbers(partition).await;
            if numbers.follows {
                break;
            }
            let is_shared = |entry: &MapEntry| entry.digest == *digest && !numbers.is_stale(*digest);
            if let Some(entry) = self.entry(partition, key).await?.filter(is_shared) {
                let mut receipt = Receipt::until_synced();
                self.apply(partition, vec![vec![(key.clone(), entry)]], &mut receipt).await?;
                return Ok(receipt.await?);
            }
        }
        Ok(())
    }

    async fn read_missing(
        &self,
        partition: Partition,
        keys: &[(MapKey, Digest)],
        receipt: &mut Receipt,
    ) -> Result<Vec<usize>, StoreError> {
        let mut missing = Vec::new();
        for (index, (key, digest)) in keys.iter().enumerate() {
            let stored = self.inner.store.map_entry(partition, key, receipt).await?;
            if stored.is_none_or(|stored| stored.digest < *digest) {
                missing.push(index);
            }
        }
        Ok(missing)
    }

    /// Removes a key that is unknown here. A standby may still have such a key, because this server forgot the removal
    /// before the standby got it. This makes a new removal for the standby.
    pub async fn bury(&self, partition: Partition, key: MapKey) -> Result<(), MapError> {
        // The receipt is not needed, because everybody who reads the removal waits for it.
        self.mutate(partition, key, Mutation::Bury, Condition::None, &mut Receipt::default()).await.map(|_| ())
    }

    /// Returns the last known progress of a standby. `None` means that all keys must be compared. Then the standby is
    /// unknown, or removals that it has not acknowledged may have been forgotten.
    pub async fn standby_mark(&self, address: &str) -> Result<Option<StandbyMark>, MapError> {
        let Some(mark) = self.stored_mark(address).await? else { return Ok(None) };
        let misses = |(partition, &position)| self.forgotten_to(partition) > position;
        let fits = mark.positions.len() == self.partitions().count() as usize
            && !self.partitions().all().zip(&mark.positions).any(misses);
        Ok(fits.then_some(mark))
    }

    /// Stores the progress of a standby.
    pub async fn put_standby_mark(&self, address: &str, mark: &StandbyMark) -> Result<(), MapError> {
        let value = serde_json::to_vec(mark).map_err(|_| StoreError::Damaged { what: "standby mark" })?;
        let mut receipt = Receipt::default();
        self.inner.store.put_record(self.record_name(address).into(), Some(value.into()), None, &mut receipt).await?;
        Ok(receipt.await?)
    }

    /// Waits until everybody who follows the maps has heard of every change that clients have seen so far.
    pub async fn settle(&self) -> Result<(), MapError> {
        let inner = &self.inner;
        for partition in inner.options.partitions.all() {
            let (synced, numbers) = inner.cell(partition).answered.borrow().clone();
            inner.hasten(&synced);
            synced.await?;
            inner.publish(partition, numbers);
        }
        Ok(())
    }

    /// Whether these maps have not replicated to this standby since they were created, restored or copied.
    pub(crate) async fn is_new_to(&self, address: &str, node: u64) -> Result<bool, MapError> {
        Ok(self.stored_mark(address).await?.is_none_or(|mark| mark.node != node))
    }

    /// Whether these maps were restored or copied.
    pub(crate) fn is_copy(&self) -> bool {
        self.inner.copies.borrow().latest_us().is_some()
    }

    /// Whether a change is part of the history of these maps. If its key is unknown here, it was removed since.
    pub(crate) async fn has_seen(&self, partition: Partition, digest: Digest) -> bool {
        let numbers = self.numbers(partition).await;
        digest.term <= numbers.term
            && digest.timestamp <= numbers.timestamp
            && !self.inner.copies.borrow().have_skipped(partition, digest.timestamp)
    }

    /// Whether a change is of the term in which these maps write, and their next write would not replace it.
    pub(crate) async fn is_outranked_by(&self, partition: Partition, digest: Digest) -> bool {
        self.numbers(partition).await.draw().is_some_and(|next| next.term == digest.term && next <= digest)
    }

    async fn numbers(&self, partition: Partition) -> Numbers {
        self.inner.cell(partition).ledger.lock().await.numbers
    }

    async fn stored_mark(&self, address: &str) -> Result<Option<StandbyMark>, MapError> {
        let all = self.inner.store.records().await?.records;
        // A record that does not decode counts as missing.
        Ok(records::find(&all, &self.record_name(address)).and_then(|value| serde_json::from_slice(value).ok()))
    }

    /// The marks of the original do not count in a copy.
    fn record_name(&self, address: &str) -> String {
        let copy = self.inner.copies.borrow().latest_us().map(|at| format!(" {at}")).unwrap_or_default();
        format!("{MAP_STANDBYS}{address}{copy}")
    }
}
