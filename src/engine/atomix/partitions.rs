//! The partitions of the maps. This module locks them, commits their changes, and reports these to followers.

use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tokio::sync::{Mutex, OwnedMutexGuard, RwLock, watch};
use tokio::time::timeout;

use super::error::MapError;
use super::gate::Gate;
use super::options::MapOptions;
use super::partition_state::{Ledger, Marks};
use super::retention::RetentionClock;
use crate::domain::atomix::{Condition, Digest, MapEntry, MapKey, Numbers, Partition};
use crate::store::map_copies::MapCopies;
use crate::store::maps::{MapDelta, MapStore};
use crate::store::write_budget::WritePermit;
use crate::support::receipt::{Receipt, StoreError};

/// The entries in one request of a stream.
pub(crate) type Entries = Vec<(MapKey, MapEntry)>;

/// The bytes of the keys and values of entries.
pub(super) fn brought_bytes(entries: &Entries) -> usize {
    entries.iter().map(|(key, entry)| key.key.len() + entry.value.as_ref().map_or(0, Bytes::len)).sum()
}

/// How many requests of a stream were applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The number of requests, from the first on, that were applied and are durable. If there are more, the next one
    /// comes from a primary that was replaced. It was not applied, and neither was any request after it.
    pub requests: usize,
}

/// A change to a key.
pub(super) enum Mutation {
    /// The key gets this value.
    Put(Bytes),
    /// The key is removed.
    Remove,
    /// The key is removed, if this server knows nothing of it.
    Bury,
}

/// The result of a mutation.
pub(super) struct Mutated {
    /// The entry before the mutation.
    pub(super) before: Option<MapEntry>,
    /// The mutation's digest, if it changed anything.
    pub(super) digest: Option<Digest>,
}

/// The partitions of one store.
pub(super) struct Inner {
    pub(super) store: Arc<dyn MapStore>,
    pub(super) options: MapOptions,
    /// The partitions, by index.
    partitions: Box<[PartitionCell]>,
    /// The terms of all partitions, by index.
    pub(super) terms: watch::Sender<Vec<u64>>,
    pub(super) retention_clock: RetentionClock,
    pub(super) copies: watch::Sender<MapCopies>,
    /// Only the maps of a group's member have one.
    pub(super) gate: OnceLock<Arc<Gate>>,
    /// A member's last changes. Without a gate, this stays as it was at the start.
    pub(super) written: watch::Sender<Written>,
    /// Removals are forgotten only while nobody holds this.
    pub(super) forgetting: Arc<RwLock<()>>,
    /// The error for all writes until a restart, if the membership in a group could not be stored.
    pub(super) sealed: OnceLock<StoreError>,
}

/// The changes that reads see.
pub(super) struct Written {
    /// The last position of each partition, by index.
    pub(super) positions: Vec<u64>,
    /// Resolves when all of them are durable.
    pub(super) receipt: Receipt,
}

pub(super) struct PartitionCell {
    /// Every change of the partition holds this lock, from its first read until the store has the change.
    pub(super) ledger: Arc<Mutex<Ledger>>,
    /// The numbers of the last commit that clients know, with a receipt that resolves when the disk has it.
    pub(super) answered: watch::Sender<(Receipt, Numbers)>,
    /// The disk has all changes up to this position.
    pub(super) synced: watch::Sender<u64>,
    /// Removals at positions up to this one may have been forgotten.
    pub(super) forgotten_to: AtomicU64,
}

/// The right to change a partition, with room in the store for the change.
pub(super) struct Held {
    ledger: OwnedMutexGuard<Ledger>,
    _write: Option<WritePermit>,
}

impl Deref for Held {
    type Target = Ledger;

    fn deref(&self) -> &Ledger {
        &self.ledger
    }
}

impl DerefMut for Held {
    fn deref_mut(&mut self) -> &mut Ledger {
        &mut self.ledger
    }
}

/// The memory for a write, without the bytes of its keys and values.
const WRITE_BYTES: usize = 4096;

impl Inner {
    /// Reads the numbers of all partitions from the store.
    pub(super) async fn load(store: Arc<dyn MapStore>, options: MapOptions, wall_ms: u64) -> Result<Self, MapError> {
        let mut numbers = vec![Numbers::default(); options.partitions.count() as usize];
        for state in store.map_partitions(&mut Receipt::default()).await? {
            if state.partitions != options.partitions {
                let (found, configured) = (state.partitions.count(), options.partitions.count());
                return Err(MapError::OtherPartitions { found, configured });
            }
            if let Some(numbers) = numbers.get_mut(state.partition.index()) {
                *numbers = state.numbers;
            }
        }
        let (terms, _) = watch::channel(numbers.iter().map(|numbers| numbers.term).collect());
        let positions = numbers.iter().map(|numbers| numbers.position).collect();
        let (written, _) = watch::channel(Written { positions, receipt: Receipt::default() });
        let records = store.records().await?.records;
        let copies = MapCopies::find(&records)?;
        let cell = |(partition, mut numbers): (Partition, Numbers)| {
            // Clients may hold later versions of the original. No partition draws one in every microsecond.
            numbers.timestamp = numbers.timestamp.max(copies.latest_us().unwrap_or_default());
            let marks = Marks::find(&records, partition)?;
            let (answered, _) = watch::channel((Receipt::default(), numbers));
            let (synced, _) = watch::channel(numbers.position);
            let forgotten_to = AtomicU64::new(marks.forgotten_to);
            let ledger = Arc::new(Mutex::new(Ledger::new(partition, numbers, marks)));
            Ok(PartitionCell { ledger, answered, synced, forgotten_to })
        };
        let partitions = options.partitions.all().zip(numbers).map(cell).collect::<Result<_, StoreError>>()?;
        let retention_clock = RetentionClock::start(&records, wall_ms)?;
        let (copies, (gate, forgetting, sealed)) = (watch::Sender::new(copies), Default::default());
        Ok(Self { store, options, partitions, terms, retention_clock, copies, gate, written, forgetting, sealed })
    }

    /// Reads the numbers again, after writes from an archive.
    pub(super) async fn reload(&self) -> Result<(), MapError> {
        let loaded = Self::load(self.store.clone(), self.options.clone(), 0).await?;
        for partition in self.options.partitions.all() {
            let numbers = loaded.cell(partition).ledger.lock().await.numbers;
            self.cell(partition).ledger.lock().await.numbers = numbers;
            self.publish(partition, numbers);
        }
        self.copies.send_replace(loaded.copies.send_replace(MapCopies::default()));
        Ok(())
    }

    /// Waits for room in the store, and then for the partition. Waiters get it in the order in which they asked.
    ///
    /// # Errors
    /// [`MapError::Busy`] when that takes too long.
    pub(super) async fn hold(&self, partition: Partition, brought_bytes: usize) -> Result<Held, MapError> {
        let patience = self.options.request_timeout;
        // The store has each byte twice: in its rows, and in the entry that waits for the log.
        let bytes = brought_bytes.saturating_mul(2).saturating_add(WRITE_BYTES);
        let write = match self.store.write_budget() {
            Some(budget) => Some(budget.acquire_within(bytes, patience).await.map_err(|_| MapError::Busy)?),
            None => None,
        };
        let lock = self.cell(partition).ledger.clone();
        // Most partitions are free, and then no timer is needed.
        let ledger = match lock.clone().try_lock_owned() {
            Ok(ledger) => ledger,
            Err(_) => timeout(patience, lock.lock_owned()).await.map_err(|_| MapError::Busy)?,
        };
        Ok(Held { ledger, _write: write })
    }

    /// The cell of a partition. Every partition that the options allow has one.
    pub(super) fn cell(&self, partition: Partition) -> &PartitionCell {
        &self.partitions[partition.index()]
    }

    /// The position of a partition's last change, in a group.
    pub(super) fn position(&self, partition: Partition) -> u64 {
        self.written.borrow().positions[partition.index()]
    }

    /// Changes a key, if the condition holds.
    ///
    /// # Errors
    /// [`MapError::OptimisticLockFailure`] when the condition does not hold.
    pub(super) async fn mutate(
        &self,
        mut held: Held,
        partition: Partition,
        key: MapKey,
        mutation: Mutation,
        condition: Condition,
        receipt: &mut Receipt,
    ) -> Result<Mutated, MapError> {
        let before = self.store.map_entry(partition, &key, receipt).await?;
        condition.check(before.as_ref())?;
        let value = match mutation {
            Mutation::Put(value) => Some(value),
            Mutation::Remove if before.as_ref().is_some_and(|entry| entry.value.is_some()) => None,
            Mutation::Bury if before.is_none() => None,
            // There is nothing to remove, so no number is used.
            Mutation::Remove | Mutation::Bury => return Ok(Mutated { before: None, digest: None }),
        };
        let mut numbers = held.numbers;
        let Some(digest) = numbers.draw() else {
            receipt.absorb(held.committed.clone());
            return Err(MapError::NumbersExhausted);
        };
        held.reserve(&*self.store, digest.timestamp).await?;
        self.commit(held, partition, numbers, vec![(key, MapEntry { digest, value })], vec![], receipt).await?;
        Ok(Mutated { before, digest: Some(digest) })
    }

    /// Applies the requests of another primary in one commit. It stops at the first request from a primary that was
    /// replaced.
    pub(super) async fn apply(
        &self,
        mut held: Held,
        partition: Partition,
        requests: Vec<Entries>,
        receipt: &mut Receipt,
    ) -> Result<Applied, MapError> {
        // An error reveals the numbers that make the request stale, so the receipt waits for them too.
        receipt.absorb(held.committed.clone());
        let mut numbers = held.numbers;
        let mut taken_in = 0;
        let mut kept = Vec::new();
        // The index in `kept` of each key's last entry.
        let mut latest: HashMap<MapKey, usize> = HashMap::new();
        for entries in requests {
            if entries.iter().any(|(_, entry)| numbers.is_stale(entry.digest)) {
                break;
            }
            for (key, entry) in entries {
                let replaces = match latest.get(&key) {
                    Some(&at) => entry.replaces(kept.get(at).map(|(_, kept)| kept)),
                    None => entry.replaces(self.store.map_entry(partition, &key, receipt).await?.as_ref()),
                };
                numbers.see(entry.digest, replaces);
                if replaces {
                    latest.insert(key.clone(), kept.len());
                    kept.push((key, entry));
                }
            }
            taken_in += 1;
        }
        if numbers != held.numbers {
            // Clients may hear of these numbers before the disk has them.
            held.reserve(&*self.store, numbers.timestamp).await?;
            self.commit(held, partition, numbers, kept, vec![], receipt).await?;
        }
        self.hasten(receipt);
        Ok(Applied { requests: taken_in })
    }

    /// Commits a change and waits until it is durable. The partition is free as soon as the store has the change.
    pub(super) async fn commit(
        &self,
        held: Held,
        partition: Partition,
        numbers: Numbers,
        entries: Entries,
        forgotten: Vec<(MapKey, Digest)>,
        receipt: &mut Receipt,
    ) -> Result<(), MapError> {
        let synced = self.write(held, numbers, entries, forgotten).await?;
        let mut durable = synced.clone();
        durable.wait_for_durable();
        receipt.absorb(durable.clone());
        let outcome = durable.await;
        if synced.is_durable() {
            self.publish(partition, numbers);
        } else {
            self.publish_later(partition, numbers, synced);
        }
        Ok(outcome?)
    }

    /// Makes a change visible, and frees the partition. The receipt resolves when the disk has the change.
    pub(super) async fn write(
        &self,
        mut held: Held,
        numbers: Numbers,
        entries: Entries,
        forgotten: Vec<(MapKey, Digest)>,
    ) -> Result<Receipt, MapError> {
        self.sealed.get().cloned().map_or(Ok(()), Err)?;
        let _entered = self.store.fence().enter()?;
        let written_ms = self.retention_clock.now_ms();
        let (partition, partitions) = (held.partition, self.options.partitions);
        let delta = MapDelta { partition, partitions, numbers, written_ms, entries, forgotten };
        let mut synced = Receipt::until_synced();
        self.store.commit_map(delta, &mut synced).await?;
        held.numbers = numbers;
        held.committed = synced.clone();
        held.committed.wait_for_durable();
        if self.gate.get().is_some() {
            self.written.send_modify(|written| {
                written.positions[partition.index()] = numbers.position;
                written.receipt.absorb(held.committed.clone());
            });
        }
        Ok(synced)
    }

    /// Has followers told of a change once the disk has it.
    pub(super) fn publish_later(&self, partition: Partition, numbers: Numbers, synced: Receipt) {
        self.cell(partition).answered.send_if_modified(|answered| {
            let is_later = numbers.position > answered.1.position || numbers.term > answered.1.term;
            if is_later {
                *answered = (synced, numbers);
            }
            is_later
        });
    }

    /// Notes that removals up to this position may be forgotten from now on.
    ///
    /// # Errors
    /// When the store takes no writes.
    pub(super) async fn note_forgotten(
        &self,
        held: &mut Held,
        partition: Partition,
        to: u64,
    ) -> Result<(), StoreError> {
        // A standby's feed reads the changes first, and this number after them. So the number must rise before anything
        // is forgotten.
        self.cell(partition).forgotten_to.fetch_max(to, Ordering::SeqCst);
        held.note_forgotten(&*self.store, to).await
    }

    /// Makes the disk take the writes of a receipt at once.
    pub(super) fn hasten(&self, receipt: &Receipt) {
        if !receipt.is_durable() {
            self.store.hasten_sync();
        }
    }

    /// Returns the result of a read for a standby. Before that, it waits until everything that was read is on disk.
    pub(super) async fn when_synced<T>(&self, read: Result<T, StoreError>, receipt: Receipt) -> Result<T, MapError> {
        self.hasten(&receipt);
        receipt.await?;
        Ok(read?)
    }

    /// Tells followers which changes are on disk. They may already know later ones.
    pub(super) fn publish(&self, partition: Partition, numbers: Numbers) {
        let rises = |known: &mut u64, now: u64| {
            let rises = now > *known;
            *known = now.max(*known);
            rises
        };
        self.cell(partition).synced.send_if_modified(|known| rises(known, numbers.position));
        self.terms.send_if_modified(|terms| rises(&mut terms[partition.index()], numbers.term));
    }
}
