//! The maps of a member, as its group reads and changes them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use tokio::sync::{OwnedRwLockReadGuard, watch};

use super::gate::{Gate, REFUSED};
use super::partitions::{Entries, Held, Inner, brought_bytes};
use super::{MapError, Maps};
use crate::domain::atomix::{
    ChangePage, KeyState, NotServing, Numbers, PageLimits, Partition, PartitionSet, Partitions, Role, Standing,
};
use crate::store::records::{self, MAP_GROUP, MAP_LEFT_OUT};
use crate::support::fault;
use crate::support::receipt::{FailureKind, Receipt, StoreError};

const PAGE: PageLimits = PageLimits { entries_max: 1024, size_bytes_max: 1024 * 1024 };

/// A handle to the maps of a member.
#[derive(Clone)]
pub(crate) struct Replicated {
    inner: Arc<Inner>,
    gate: Arc<Gate>,
}

impl Maps {
    /// Makes these the maps of a member. From now on, its [standing](Replicated::stand) decides what they serve.
    pub(crate) fn replicate(&self) -> Replicated {
        let gate = self.inner.gate.get_or_init(|| Arc::new(Gate::new()));
        Replicated { inner: self.inner.clone(), gate: gate.clone() }
    }

    /// Returns the term in which this member serves clients. A server without a group has none.
    pub(crate) fn admit(&self) -> Result<Option<u64>, NotServing> {
        self.inner.gate.get().map(|gate| gate.admit()).transpose()
    }

    /// Admits a request to a partition, which another group may have.
    pub(crate) fn admit_to(&self, partition: Partition) -> Result<Option<u64>, NotServing> {
        self.inner.gate.get().map(|gate| gate.admit_to(partition)).transpose()
    }

    /// The reason, if an error is a member's refusal to begin a request.
    pub(crate) fn refusal(&self, partition: Partition, error: &MapError) -> Option<NotServing> {
        self.admit_to(partition).err().filter(|_| matches!(error, MapError::Store(StoreError::NotGranted)))
    }

    /// The latest term that this member knows.
    pub(crate) fn group_term(&self) -> u64 {
        self.inner.gate.get().map_or(0, |gate| gate.standing.borrow().term)
    }

    /// The position of each partition's last change.
    pub(crate) fn positions(&self) -> Vec<u64> {
        self.inner.written.borrow().positions.clone()
    }

    /// The partitions that these maps lack.
    pub(crate) async fn left_out(&self) -> Result<PartitionSet, StoreError> {
        Ok(records::left_out(&self.inner.store.records().await?.records))
    }

    /// Notes that they have only these partitions, so that a backup says so. The next membership makes this durable.
    pub(crate) async fn note_only(&self, own: &PartitionSet) -> Result<(), StoreError> {
        let others = PartitionSet::all(self.partitions()).without(own);
        if self.left_out().await? != others {
            let record = records::encode_left_out(&others);
            let put = self.inner.store.put_record(MAP_LEFT_OUT.into(), record, None, &mut Receipt::default()).await;
            put.inspect_err(|_| self.seal())?;
        }
        Ok(())
    }

    /// What the store remembers of its group.
    pub(crate) async fn membership(&self) -> Result<Option<Bytes>, StoreError> {
        Ok(records::find(&self.inner.store.records().await?.records, MAP_GROUP).cloned())
    }

    /// Replaces that, and waits for the disk.
    pub(crate) async fn put_membership(&self, record: Bytes) -> Result<(), StoreError> {
        let mut receipt = Receipt::until_synced();
        let put = self.inner.store.put_record(MAP_GROUP.into(), Some(record), None, &mut receipt).await;
        put.inspect_err(|_| self.seal())?;
        self.inner.hasten(&receipt);
        receipt.await.inspect_err(|_| self.seal())
    }

    /// Refuses writes until a restart, even if the store takes them again. No write may come before the membership.
    pub(crate) fn seal(&self) {
        let reason = "the group membership could not be stored: restart the server".to_owned();
        self.inner.sealed.get_or_init(|| StoreError::ReadOnly { kind: FailureKind::Other, reason });
    }

    /// Why the maps take no writes, if so.
    pub(crate) fn failure(&self) -> Option<StoreError> {
        self.inner.store.failure().or_else(|| self.inner.sealed.get().cloned())
    }
}

impl Replicated {
    pub(crate) fn partitions(&self) -> Partitions {
        self.inner.options.partitions
    }

    /// Sets what the maps serve from now on.
    pub(crate) fn stand(&self, standing: Standing) {
        self.gate.standing.send_if_modified(|old| {
            *old != standing && {
                *old = standing;
                true
            }
        });
    }

    /// Sets the answers for the partitions that the group does not have.
    pub(crate) fn refuse_foreign(&self, refusals: BTreeMap<Partition, NotServing>) {
        self.gate.foreign.send_replace(refusals);
    }

    /// The term and the role of its standing.
    pub(crate) fn role(&self) -> (u64, Role) {
        let standing = self.gate.standing.borrow();
        (standing.term, standing.role)
    }

    pub(crate) fn standing(&self) -> watch::Receiver<Standing> {
        self.gate.standing.subscribe()
    }

    /// Waits until no write waits for the backups.
    pub(crate) async fn drain(&self) {
        self.gate.drain().await;
    }

    /// The position of a partition's last change. Reads see it.
    pub(crate) fn position(&self, partition: Partition) -> u64 {
        self.inner.position(partition)
    }

    /// Waits until a partition has a change beyond its position in this list.
    pub(crate) async fn pass(&self, positions: &[u64]) {
        let mut written = self.inner.written.subscribe();
        drop(written.wait_for(|written| written.positions.iter().zip(positions).any(|(now, then)| now > then)).await);
    }

    /// The position up to which removals may have been forgotten.
    pub(crate) fn forgotten_to(&self, partition: Partition) -> u64 {
        self.inner.cell(partition).forgotten_to.load(Ordering::SeqCst)
    }

    /// No removal is forgotten as long as the result exists.
    pub(crate) async fn keep_removals(&self) -> OwnedRwLockReadGuard<()> {
        self.inner.forgetting.clone().read_owned().await
    }

    /// The highest version of a partition.
    pub(crate) async fn timestamp(&self, partition: Partition) -> u64 {
        self.inner.cell(partition).ledger.lock().await.numbers.timestamp
    }

    /// The changes after a position, also those that are not on disk yet.
    pub(crate) async fn changes(&self, partition: Partition, after: u64) -> Result<ChangePage, StoreError> {
        let (position, mut receipt) = (self.position(partition), Receipt::default());
        let changes = self.inner.store.map_changes(partition, after, PAGE, &mut receipt).await?;
        self.inner.written.send_if_modified(|written| {
            written.receipt.absorb(receipt);
            false
        });
        Ok(ChangePage::new(changes, PAGE, position))
    }

    /// Resolves when the disk has all changes that were made or read so far.
    pub(crate) fn synced(&self) -> Receipt {
        self.inner.written.borrow().receipt.clone()
    }

    /// As the primary, makes our entry of a key replace the one that a backup has.
    pub(crate) async fn overrule(&self, term: u64, partition: Partition, theirs: KeyState) -> Result<(), MapError> {
        let held = self.hold(term, Role::Primary, partition, theirs.size_bytes()).await?;
        let ours = self.inner.store.map_entry(partition, &theirs.key, &mut Receipt::default()).await?;
        let mut numbers = held.numbers;
        numbers.lead(term, 0);
        match numbers.overrule(ours, &theirs) {
            Some(entry) => self.write(held, numbers, vec![(theirs.key, entry)]).await,
            None => Ok(()),
        }
    }

    /// As a backup, notes the highest version of the primary. This also waits for the last write of an earlier term.
    pub(crate) async fn raise(&self, term: u64, partition: Partition, timestamp: u64) -> Result<(), MapError> {
        self.raise_held(self.hold(term, Role::Backup, partition, 0).await?, timestamp).await
    }

    /// Stores the floor of a recovery in each partition, so that it also holds without the group.
    pub(crate) async fn raise_all(&self, timestamp: u64) -> Result<(), MapError> {
        for partition in self.partitions().all() {
            self.raise_held(self.inner.hold(partition, 0).await?, timestamp).await?;
        }
        Ok(())
    }

    async fn raise_held(&self, held: Held, timestamp: u64) -> Result<(), MapError> {
        let numbers = Numbers { timestamp: held.numbers.timestamp.max(timestamp), ..held.numbers };
        self.write(held, numbers, Vec::new()).await
    }

    /// As a backup, stores those entries of the primary that replace ours. No key may come twice.
    pub(crate) async fn store(&self, term: u64, partition: Partition, entries: Entries) -> Result<(), MapError> {
        let held = self.hold(term, Role::Backup, partition, brought_bytes(&entries)).await?;
        let (mut numbers, mut kept) = (held.numbers, Vec::with_capacity(entries.len()));
        for (key, entry) in entries {
            let ours = self.inner.store.map_entry(partition, &key, &mut Receipt::default()).await?;
            if entry.replaces(ours.as_ref()) {
                numbers.see(entry.digest, true);
                kept.push((key, entry));
            }
        }
        self.write(held, numbers, kept).await
    }

    /// Locks a partition, if this member still has a role in a term.
    async fn hold(&self, term: u64, role: Role, partition: Partition, bytes: usize) -> Result<Held, MapError> {
        let held = self.inner.hold(partition, bytes).await?;
        let standing = self.gate.standing.borrow();
        let is_current = standing.term == term && standing.role == role;
        if is_current || fault::is_planted("skip-fencing") { Ok(held) } else { Err(REFUSED) }
    }

    /// Commits a change, and does not wait for the disk.
    async fn write(&self, held: Held, numbers: Numbers, entries: Entries) -> Result<(), MapError> {
        if !entries.is_empty() || numbers != held.numbers {
            let partition = held.partition;
            let synced = self.inner.write(held, numbers, entries, Vec::new()).await?;
            self.inner.publish_later(partition, numbers, synced);
        }
        Ok(())
    }
}
