//! The maps of Atomix: put, get and remove, and the changes that a standby receives.
//!
//! The keys of all maps are spread over partitions. Each partition has a lock, so its changes happen one after another.
//! The lock also guards the numbers of these changes.

mod error;
mod expiry;
mod feed;
mod gate;
mod options;
mod origin;
mod partition_state;
mod partitions;
mod primary;
mod replicated;
mod retention;
mod synced;

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;

use self::partitions::{Inner, Mutated, Mutation, brought_bytes};
use crate::domain::atomix::{Condition, MapEntry, MapKey, MapName, Partition, Partitions, Versioned};
use crate::store::maps::MapStore;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::{metrics, task, work};
use crate::support::wall_clock;

pub(crate) use self::error::MapError;
pub(crate) use self::feed::StandbyMark;
pub use self::options::MapOptions;
pub(crate) use self::origin::Adopter;
pub(crate) use self::partitions::{Applied, Entries};
pub(crate) use self::replicated::Replicated;

/// Runs the operations on the maps of one store. A clone is another handle to the same maps.
#[derive(Clone)]
pub struct Maps {
    inner: Arc<Inner>,
}

impl Maps {
    /// Opens the maps of a store. This needs a tokio runtime, because a background task forgets removed keys.
    pub async fn start(store: Arc<dyn MapStore>, options: MapOptions) -> Result<Self, MapError> {
        let wall_ms = u64::try_from(wall_clock::now().as_millis()).unwrap_or(u64::MAX);
        let inner = Arc::new(Inner::load(store, options, wall_ms).await?);
        expiry::start(&inner);
        synced::start(&inner);
        Ok(Self { inner })
    }

    /// Stores the last numbers and the age of removals, so that the next start goes on with them. Without this, a start
    /// is like one after a crash: it skips some numbers.
    pub async fn close(&self) {
        match self.try_close().await {
            // The store itself reports these failures.
            Ok(()) | Err(StoreError::Closed | StoreError::ReadOnly { .. }) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot close the Atomix maps cleanly; the next startup will recover them")
            }
        }
    }

    /// Takes in what was written to the store from an archive.
    pub(crate) async fn reload(&self) -> Result<(), MapError> {
        self.inner.reload().await
    }

    /// The largest value that may be stored, in bytes.
    pub(crate) fn value_size_bytes_max(&self) -> usize {
        self.inner.options.value_size_bytes_max
    }

    async fn try_close(&self) -> Result<(), StoreError> {
        let inner = &self.inner;
        inner.retention_clock.keep(&*inner.store).await?;
        for partition in self.partitions().all() {
            // If somebody holds the partition, reserved numbers may still be used. So they stay reserved.
            if let Ok(mut ledger) = inner.cell(partition).ledger.clone().try_lock_owned() {
                ledger.give_back(&*inner.store).await?;
            }
        }
        Ok(())
    }

    /// Refuses a client's read on the standby of an archive, or on a former primary.
    pub(crate) fn check_fresh(&self) -> Result<(), MapError> {
        Ok(self.inner.store.fence().check_fresh()?)
    }

    /// The number of partitions.
    pub fn partitions(&self) -> Partitions {
        self.inner.options.partitions
    }

    /// The metrics of the maps.
    pub fn measures(&self) -> Vec<Measure> {
        let synced = self.partitions().all().map(|partition| *self.synced_position(partition).borrow());
        vec![
            Measure::new(&metrics::MAP_PARTITIONS, u64::from(self.partitions().count())),
            Measure::new(&metrics::MAP_CHANGES, synced.sum::<u64>()),
        ]
    }

    /// The identity of the store. Each data directory has its own.
    pub fn node(&self) -> u64 {
        self.inner.store.identity()
    }

    /// The terms of all partitions, by index. The receiver also gets every later change.
    pub fn terms(&self) -> watch::Receiver<Vec<u64>> {
        self.inner.terms.subscribe()
    }

    /// Whether there are maps of a protocol.
    pub fn knows_protocol(&self, namespace: &[u8], name: &[u8]) -> bool {
        let known = &self.inner.options.protocols;
        known.is_empty() || known.iter().any(|(space, known)| (&space[..], &known[..]) == (namespace, name))
    }

    /// Finds the partition that a request names, and checks that the request's map and key may be in it.
    ///
    /// # Errors
    /// [`MapError::MapNotFound`], [`MapError::KeyElsewhere`], [`MapError::KeyTooLarge`] or [`MapError::NameTooLarge`].
    pub fn locate(&self, partition: u32, key: &MapKey) -> Result<Partition, MapError> {
        let found = self.find(partition, &key.map)?;
        let home = self.partitions().home_of(&key.key);
        if home != found {
            return Err(MapError::KeyElsewhere { home: home.number() });
        }
        let bytes_max = self.inner.options.key_size_bytes_max;
        if key.key.len() > bytes_max {
            return Err(MapError::KeyTooLarge { bytes_max });
        }
        Ok(found)
    }

    /// Finds a partition by its number, and checks that it may hold the map.
    ///
    /// # Errors
    /// [`MapError::MapNotFound`] or [`MapError::NameTooLarge`].
    pub fn find(&self, partition: u32, map: &MapName) -> Result<Partition, MapError> {
        if !self.knows_protocol(&map.protocol_namespace, &map.protocol_name) {
            return Err(MapError::MapNotFound);
        }
        let bytes_max = self.inner.options.name_size_bytes_max;
        if map.parts().iter().any(|part| part.len() > bytes_max) {
            return Err(MapError::NameTooLarge { bytes_max });
        }
        self.partitions().get(partition).ok_or(MapError::MapNotFound)
    }

    /// Returns the value of a key with its version, or `None` if there is no such key.
    pub async fn get(
        &self,
        partition: Partition,
        key: &MapKey,
        receipt: &mut Receipt,
    ) -> Result<Option<Versioned>, MapError> {
        let entry = match self.inner.gate.get() {
            None => self.inner.store.map_entry(partition, key, receipt).await?,
            Some(gate) => gate.get(&self.inner, partition, key, receipt).await?,
        };
        Ok(entry.and_then(MapEntry::versioned))
    }

    /// Stores a value and returns its version.
    ///
    /// # Errors
    /// [`MapError::OptimisticLockFailure`] when the condition does not hold.
    pub async fn put(
        &self,
        partition: Partition,
        key: MapKey,
        value: Bytes,
        condition: Condition,
        receipt: &mut Receipt,
    ) -> Result<u64, MapError> {
        let bytes_max = self.inner.options.value_size_bytes_max;
        if value.len() > bytes_max {
            return Err(MapError::ValueTooLarge { bytes_max });
        }
        let mutated = self.mutate(partition, key, Mutation::Put(value), condition, receipt).await?;
        Ok(mutated.digest.map_or(0, |digest| digest.timestamp))
    }

    /// Removes a key and returns its last value. It is no error if there is no such key.
    ///
    /// # Errors
    /// [`MapError::OptimisticLockFailure`] when the condition does not hold.
    pub async fn remove(
        &self,
        partition: Partition,
        key: MapKey,
        condition: Condition,
        receipt: &mut Receipt,
    ) -> Result<Option<Versioned>, MapError> {
        let mutated = self.mutate(partition, key, Mutation::Remove, condition, receipt).await?;
        Ok(mutated.before.and_then(MapEntry::versioned))
    }

    /// Checks an entry from another primary, and finds its partition.
    pub fn check_entry(&self, partition: u32, key: &MapKey, entry: &MapEntry) -> Result<Partition, MapError> {
        let partition = self.locate(partition, key)?;
        if !entry.digest.is_sound() {
            return Err(MapError::DigestOutOfRange);
        }
        let bytes_max = self.inner.options.value_size_bytes_max;
        if entry.value.as_ref().is_some_and(|value| value.len() > bytes_max) {
            return Err(MapError::ValueTooLarge { bytes_max });
        }
        Ok(partition)
    }

    /// Applies the entries that another primary sends for a partition. They must have passed
    /// [`check_entry`](Self::check_entry). Each request is applied as a whole or not at all.
    ///
    /// The receipt then waits for the disk, even if the store calls writes durable before. The primary never sends an
    /// entry again that was acknowledged.
    pub async fn apply(
        &self,
        partition: Partition,
        requests: Vec<Entries>,
        receipt: &mut Receipt,
    ) -> Result<Applied, MapError> {
        if self.inner.gate.get().is_some() {
            return Err(gate::REFUSED);
        }
        let held = self.inner.hold(partition, requests.iter().map(brought_bytes).sum()).await?;
        let inner = self.inner.clone();
        receipt.wait_for_sync();
        let applying = async move {
            let mut receipt = Receipt::until_synced();
            (inner.apply(held, partition, requests, &mut receipt).await, receipt)
        };
        detached(applying, receipt).await
    }

    async fn mutate(
        &self,
        partition: Partition,
        key: MapKey,
        mutation: Mutation,
        condition: Condition,
        receipt: &mut Receipt,
    ) -> Result<Mutated, MapError> {
        let value_bytes = if let Mutation::Put(value) = &mutation { value.len() } else { 0 };
        let brought_bytes = key.key.len() + value_bytes;
        let entered = match self.inner.gate.get() {
            Some(gate) => Some((gate.clone(), gate.enter(brought_bytes).await?)),
            None => None,
        };
        let held = self.inner.hold(partition, brought_bytes).await?;
        let inner = self.inner.clone();
        let mutating = async move {
            let mut receipt = Receipt::default();
            let mutated = match &entered {
                None => inner.mutate(held, partition, key, mutation, condition, &mut receipt).await,
                Some((gate, _permit)) => gate.mutate(&inner, held, key, mutation, condition, &mut receipt).await,
            };
            (mutated, receipt)
        };
        detached(mutating, receipt).await
    }
}

/// Runs a change in its own task, so that it ends even if the caller's future is dropped. The partition stays locked
/// until readers can see the change.
async fn detached<T: Send + 'static>(
    change: impl Future<Output = (Result<T, MapError>, Receipt)> + Send + 'static,
    receipt: &mut Receipt,
) -> Result<T, MapError> {
    let done = task::spawn("a change of a map", work::for_task(change)).await;
    let ((outcome, its_receipt), cost) = done.map_err(|_| MapError::Interrupted)?;
    work::take(cost);
    receipt.absorb(its_receipt);
    outcome
}

#[cfg(test)]
mod tests;
