//! A store that waits in every operation, like a store on a network.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use bytes::Bytes;
use tempfile::TempDir;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::task::{unconstrained, yield_now};

use super::support::{open_with, options};
use crate::domain::atomix::{Change, KeyPage, MapEntry, MapKey, PageLimits, Partition};
use crate::domain::cell::{Cell, CellKey, Path};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Time};
use crate::domain::expiry::{Expiry, Lifetime};
use crate::domain::index::{IndexRange, Order, Posting};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::selection::Selection;
use crate::store::change_log::ChangeLog;
use crate::store::embedded::{Durability, EmbeddedOptions, EmbeddedStore, RowLimits};
use crate::store::expiry_queue::ExpiryQueue;
use crate::store::maps::{MapDelta, MapStore, PartitionState, Tombstone};
use crate::store::used_keys::UsedKeys;
use crate::store::write_budget::WriteBudget;
use crate::store::{
    CellPages, CellRange, Control, DatedPosting, Demand, Fence, FieldIndexes, Grant, Mode, ObjectState, Objects,
    OpenObject, RecordStore, Records, Resolve, Seen, Snapshot, Store, StoreFuture,
};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::health::Outage;
use crate::support::telemetry::measure::{DurableCounts, Measure};

/// The budget for all writes together, in bytes.
pub const WRITE_BUDGET_BYTES: usize = 64 * 1024 * 1024;

/// An embedded store in a temporary directory, which suspends before and after each operation. A write runs in its own
/// task, so it completes even if nobody waits for it.
///
/// The test's thread blocks while the store's threads work. So tests are deterministic, and can pause the clock.
pub struct SlowStore {
    store: Arc<EmbeddedStore>,
    budget: WriteBudget,
    /// It is locked from the read that a write is based on until the write is made.
    writing: Arc<Mutex<()>>,
    /// The actor that replaces the store's own after [`end_grant`](Self::end_grant).
    successor: std::sync::OnceLock<ActorId>,
    _dir: TempDir,
}

/// Does something, and waits before and after it.
macro_rules! slowly {
    ($done:expr) => {
        Box::pin(async move {
            yield_now().await;
            let done = block_on($done);
            yield_now().await;
            done
        })
    };
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let (mut future, waker) = (pin!(unconstrained(future)), Waker::from(Arc::new(Unpark(thread::current()))));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

impl SlowStore {
    pub fn new(actor: ActorId) -> Self {
        Self::with_rows(actor, RowLimits::default())
    }

    pub fn with_rows(new_actor: ActorId, rows: RowLimits) -> Self {
        let _dir = tempfile::tempdir().unwrap();
        let (durability, log_file_size_bytes) = (Durability::NoneForBenches, 1 << 20);
        let options = EmbeddedOptions { new_actor, rows, durability, log_file_size_bytes, ..options(_dir.path()) };
        let (store, budget) = (Arc::new(open_with(options)), WriteBudget::new(WRITE_BUDGET_BYTES));
        Self { store, budget, writing: Arc::default(), successor: Default::default(), _dir }
    }

    /// Ends the grant. The store refuses writes until the engine uses the next grant, whose actor is `next`.
    pub fn end_grant(&self, next: ActorId) {
        self.successor.set(next).unwrap();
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
        write: impl for<'a> FnOnce(&'a EmbeddedStore, &'a mut Receipt) -> StoreFuture<'a, T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let store = self.store.clone();
        let writing = tokio::spawn(async move {
            let mut noted = Receipt::default();
            yield_now().await;
            let written = block_on(write(&store, &mut noted));
            drop(block_on(&mut noted));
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

impl Store for SlowStore {
    fn used_keys(&self) -> &dyn UsedKeys {
        self.store.used_keys()
    }

    fn change_log(&self) -> &dyn ChangeLog {
        self.store.change_log()
    }

    fn field_indexes(&self) -> &dyn FieldIndexes {
        self.store.field_indexes()
    }

    fn expiry_queue(&self) -> &dyn ExpiryQueue {
        self.store.expiry_queue()
    }
}

impl Control for SlowStore {
    fn mode(&self) -> Mode<'_> {
        self.store.mode()
    }

    fn fence(&self) -> &Fence {
        self.store.fence()
    }

    fn grant(&self, needed: Time) -> Result<Grant, StoreError> {
        let grant = self.store.grant(needed)?;
        Ok(Grant { actor: self.successor.get().copied().unwrap_or(grant.actor), ..grant })
    }

    fn replace_actor(&self, now: Time) -> Result<(), StoreError> {
        self.store.replace_actor(now)
    }

    fn has_right_time(&self) -> bool {
        self.store.has_right_time()
    }

    fn hasten_sync(&self) {
        self.store.hasten_sync();
    }

    fn outage(&self) -> Option<Outage> {
        self.store.outage()
    }

    fn identity(&self) -> u64 {
        self.store.identity()
    }

    fn write_budget(&self) -> Option<&WriteBudget> {
        Some(&self.budget)
    }

    fn failure(&self) -> Option<StoreError> {
        self.store.failure()
    }

    fn durable_counts(&self) -> DurableCounts {
        self.store.durable_counts()
    }

    fn measures(&self) -> Vec<Measure> {
        self.store.measures()
    }

    fn close(&self) {
        self.store.close();
    }
}

impl RecordStore for SlowStore {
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

    fn record_changes(&self) -> watch::Receiver<u64> {
        self.store.record_changes()
    }
}

impl Objects for SlowStore {
    fn lifetimes<'a>(
        &'a self,
        bucket: &BucketName,
        keys: &mut dyn Iterator<Item = &[u8]>,
        expiry: &'a Expiry,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Option<Lifetime>>> {
        let reading = self.store.lifetimes(bucket, keys, expiry, demand, receipt);
        slowly!(reading)
    }

    fn read<'a>(
        &'a self,
        name: &'a ObjectName,
        selections: &'a [Selection],
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Seen> {
        slowly!(Objects::read(&*self.store, name, selections, demand, receipt))
    }

    fn open_object<'a>(
        &'a self,
        name: &'a ObjectName,
        range: CellRange,
        register: Option<&'a CellKey>,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject> {
        slowly!(async {
            let content = self.store.open_object(name, range, register, demand, receipt).await?;
            Ok(OpenObject { pages: Box::new(SlowPages(content.pages)), ..content })
        })
    }

    fn snapshot(&self) -> StoreFuture<'_, Box<dyn Snapshot>> {
        // A snapshot needs the timers of the runtime, so this thread must not block.
        self.store.snapshot()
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
            if self.successor.get().is_some_and(|successor| *successor != delta.dot.actor) {
                return Err(StoreError::NotGranted);
            }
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
        order: Order,
        after: Option<&'a Posting>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<DatedPosting>> {
        slowly!(self.store.postings(bucket, range, order, after, limit, receipt))
    }
}

impl MapStore for SlowStore {
    fn answers_before_sync(&self) -> bool {
        self.store.answers_before_sync()
    }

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
