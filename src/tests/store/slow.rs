//! A store that waits in every operation, like a store on a network.

use std::sync::Arc;

use crate::domain::atomix::{Change, KeyPage, MapEntry, MapKey, PageLimits, Partition};
use crate::domain::cell::{Cell, CellKey, Path};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Time};
use crate::domain::index::{IndexRange, Posting};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::selection::Selection;
use crate::store::maps::{MapDelta, MapStore, PartitionState, Tombstone};
use crate::store::memory::MemoryStore;
use crate::store::write_budget::WriteBudget;
use crate::store::{
    CellPages, Demand, Grant, ObjectState, OpenObject, Records, Resolve, Seen, Snapshot, Store, StoreBase, StoreFuture,
};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::measure::{DurableCounts, Measure};
use bytes::Bytes;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::task::yield_now;

/// The budget for all writes together, in bytes.
pub const WRITE_BUDGET_BYTES: usize = 64 * 1024 * 1024;

/// A store that suspends before and after each operation. A write runs in a task of its own. So it is
/// completed even if nobody waits for it.
pub struct SlowStore<S = MemoryStore> {
    store: Arc<S>,
    budget: WriteBudget,
    /// It is locked from the read that a write is based on until the write is made.
    writing: Arc<Mutex<()>>,
}

/// Does something, and waits before and after it.
macro_rules! slowly {
    ($done:expr) => {
        Box::pin(async move {
            yield_now().await;
            let done = $done.await;
            yield_now().await;
            done
        })
    };
}

impl SlowStore {
    pub fn new(actor: ActorId) -> Self {
        Self::over(MemoryStore::new(actor))
    }
}

impl<S: Store> SlowStore<S> {
    pub fn over(store: S) -> Self {
        Self { store: Arc::new(store), budget: WriteBudget::new(WRITE_BUDGET_BYTES), writing: Arc::default() }
    }

    /// Whether nobody holds a permit.
    pub fn is_budget_free(&self) -> bool {
        // A permit is for at most half of the budget.
        let halves = [(); 2].map(|()| self.budget.try_acquire(WRITE_BUDGET_BYTES / 2));
        halves.iter().all(Option::is_some)
    }

    async fn turn(&self) -> OwnedMutexGuard<()> {
        self.writing.clone().lock_owned().await
    }

    /// Completes a write, even if the caller leaves.
    async fn carry_out<T: Send + 'static>(
        &self,
        turn: OwnedMutexGuard<()>,
        receipt: &mut Receipt,
        write: impl for<'a> FnOnce(&'a S, &'a mut Receipt) -> StoreFuture<'a, T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let store = self.store.clone();
        let writing = tokio::spawn(async move {
            let mut noted = Receipt::default();
            yield_now().await;
            let written = write(&store, &mut noted).await;
            yield_now().await;
            drop(turn);
            (written, noted)
        });
        let (written, noted) = writing.await.map_err(|_| StoreError::Closed)?;
        receipt.absorb(noted);
        written
    }
}

struct SlowPages(Box<dyn CellPages>);

impl CellPages for SlowPages {
    fn next(&mut self) -> StoreFuture<'_, Vec<Cell>> {
        slowly!(self.0.next())
    }

    fn skip_to(&mut self, field: &Path) -> Result<(), StoreError> {
        self.0.skip_to(field)
    }

    fn seen(&self) -> CausalContext {
        self.0.seen()
    }
}

impl<S: Store> StoreBase for SlowStore<S> {
    fn identity(&self) -> u64 {
        self.store.identity()
    }

    fn write_budget(&self) -> Option<&WriteBudget> {
        Some(&self.budget)
    }

    fn failure(&self) -> Option<StoreError> {
        self.store.failure()
    }

    fn problem(&self) -> Option<String> {
        self.store.problem()
    }

    fn durable_counts(&self) -> DurableCounts {
        self.store.durable_counts()
    }

    fn measures(&self) -> Vec<Measure> {
        self.store.measures()
    }

    fn records(&self) -> StoreFuture<'_, Records> {
        slowly!(self.store.records())
    }

    fn put_record<'a>(
        &'a self,
        key: Bytes,
        value: Option<Bytes>,
        since: Option<u64>,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, u64> {
        Box::pin(async move {
            let turn = self.turn().await;
            self.carry_out(turn, receipt, move |store, receipt| store.put_record(key, value, since, receipt)).await
        })
    }

    fn record_changes(&self) -> Option<watch::Receiver<u64>> {
        self.store.record_changes()
    }

    fn close(&self) {
        self.store.close();
    }
}

impl<S: Store> Store for SlowStore<S> {
    fn grant(&self, needed: Time) -> Result<Grant, StoreError> {
        self.store.grant(needed)
    }

    fn read<'a>(
        &'a self,
        name: &'a ObjectName,
        selections: &'a [Selection],
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Seen> {
        slowly!(self.store.read(name, selections, demand, receipt))
    }

    fn open_object<'a>(
        &'a self,
        name: &'a ObjectName,
        path: Path,
        from: Option<CellKey>,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject> {
        slowly!(async {
            let content = self.store.open_object(name, path, from, demand, receipt).await?;
            Ok(OpenObject { pages: Box::new(SlowPages(content.pages)), ..content })
        })
    }

    fn snapshot(&self) -> StoreFuture<'_, Box<dyn Snapshot>> {
        slowly!(self.store.snapshot())
    }

    fn inspect<'a>(
        &'a self,
        name: &'a ObjectName,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, ObjectState> {
        slowly!(self.store.inspect(name, demand, receipt))
    }

    fn commit<'a>(
        &'a self,
        name: ObjectName,
        delta: Delta,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let turn = self.turn().await;
            self.carry_out(turn, receipt, move |store, receipt| store.commit(name, delta, demand, receipt)).await
        })
    }

    fn update<'a>(
        &'a self,
        name: &'a ObjectName,
        selections: Vec<Selection>,
        demand: Demand,
        receipt: &'a mut Receipt,
        resolve: Resolve<'a>,
    ) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let turn = self.turn().await;
            let seen = self.read(name, &selections, demand, receipt).await?;
            let Some(delta) = resolve(seen.cells) else { return Ok(()) };
            let name = name.clone();
            self.carry_out(turn, receipt, move |store, receipt| store.commit(name, delta, demand, receipt)).await
        })
    }

    fn keys<'a>(
        &'a self,
        bucket: &'a BucketName,
        after: Option<&'a Bytes>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        slowly!(self.store.keys(bucket, after, limit, receipt))
    }

    fn buckets<'a>(
        &'a self,
        bucket_type: &'a Bytes,
        after: Option<&'a Bytes>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        slowly!(self.store.buckets(bucket_type, after, limit, receipt))
    }

    fn postings<'a>(
        &'a self,
        bucket: &'a BucketName,
        range: &'a IndexRange,
        after: Option<&'a Posting>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Posting>> {
        slowly!(self.store.postings(bucket, range, after, limit, receipt))
    }
}

impl MapStore for SlowStore {
    fn map_partitions<'a>(&'a self, receipt: &'a mut Receipt) -> StoreFuture<'a, Vec<PartitionState>> {
        slowly!(self.store.map_partitions(receipt))
    }

    fn map_entry<'a>(
        &'a self,
        partition: Partition,
        key: &'a MapKey,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Option<MapEntry>> {
        slowly!(self.store.map_entry(partition, key, receipt))
    }

    fn commit_map<'a>(&'a self, delta: MapDelta, receipt: &'a mut Receipt) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let turn = self.turn().await;
            self.carry_out(turn, receipt, move |store, receipt| store.commit_map(delta, receipt)).await
        })
    }

    fn map_changes<'a>(
        &'a self,
        partition: Partition,
        after: u64,
        limits: PageLimits,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Change>> {
        slowly!(self.store.map_changes(partition, after, limits, receipt))
    }

    fn map_keys<'a>(
        &'a self,
        partition: Partition,
        after: Bytes,
        limits: PageLimits,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, KeyPage> {
        slowly!(self.store.map_keys(partition, after, limits, receipt))
    }

    fn map_tombstones(
        &self,
        partition: Partition,
        removed_before_ms: u64,
        limit: usize,
    ) -> StoreFuture<'_, Vec<Tombstone>> {
        slowly!(self.store.map_tombstones(partition, removed_before_ms, limit))
    }
}
