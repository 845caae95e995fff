//! Job: run operations. For a write it takes the object's lock, reads the cells that the operation needs, draws a dot,
//! has the domain turn all of it into a delta, and commits that.
//! Knows: the domain, the store's trait, bucket types and properties, deadlines.
//! Must not know: messages, connections, any front end, any particular store.

pub(crate) mod atomix;
mod batch;
pub(crate) mod buckets;
mod changes;
mod clock;
mod consistent;
mod coordinator;
mod datacenters;
mod datatypes;
mod delete;
mod document_parts;
mod documents;
mod error;
mod expiry;
mod field_indexes;
mod idempotency;
mod import;
mod indexes;
mod inspect;
mod known_marks;
mod large;
mod listing;
mod load;
mod map_edit;
mod marks;
mod name_pages;
mod object_locks;
mod objects;
mod options;
mod parts;
mod put;
mod races;
mod read_view;
mod reads;
mod reaper;
mod removers;
mod replace;
mod replace_condition;
mod replicas;
mod requests;
mod requirements;
mod rule_scan;
mod scan;
mod search_feed;
mod shared_slots;
mod start;
mod stranded;
mod trimmer;
mod update;
mod watch;
mod write;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use self::clock::HybridClock;
use self::field_indexes::progress::IndexProgress;
use self::known_marks::KnownMarks;
use self::large::LargeRequests;
use self::object_locks::ObjectLocks;
use self::reaper::Reaper;
use self::removers::Removers;
use self::shared_slots::SharedSlots;
use self::watch::watched::Watched;
use crate::domain::context::{CausalContext, ContextError, ObjectIdentity};
use crate::domain::delta::Delta;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::listed_cells::ListedCells;
use crate::domain::object;
use crate::domain::props::{BucketProps, SyncOnWrite};
use crate::domain::quorum::Level;
use crate::domain::riak_clock::is_riak_clock;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::used_keys::{Attempt, KeyLimits};
use crate::store::{Control, Demand, LocalStore, Snapshot, Store, StoreFuture};
use crate::support::budget::MemoryBudget;
use crate::support::receipt::Receipt;
use crate::support::telemetry::health::Outage;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;
use crate::support::telemetry::task::AbortOnDropHandle;
use crate::support::telemetry::top::snapshot::DiskUsage;

pub(crate) use self::batch::{Batch, BatchEntry, BatchError, BatchResult, BatchWrites};
#[cfg(test)]
pub(crate) use self::buckets::BucketType;
pub(crate) use self::buckets::{Buckets, CreateError, TypeError};
pub(crate) use self::buckets::{CatalogChange, DeclaredType, SearchSettings};
pub(crate) use self::buckets::{decode_bucket_record, is_initial_record, record_text};
pub(crate) use self::changes::{Absence, ChangeFeed, FeedError, Page, Since};
pub(crate) use self::coordinator::Aborted;
pub(crate) use self::datatypes::{DataTypeBucket, Fetched};
pub(crate) use self::document_parts::Named;
pub use self::error::EngineError;
pub(crate) use self::expiry::ExpiryOptions;
pub(crate) use self::field_indexes::build::INDEX_BUILD;
pub(crate) use self::import::ledger::Topic;
pub(crate) use self::import::riak_contexts::FOLLOWING_LEASE;
pub(crate) use self::indexes::{IndexQuery, Postings};
pub(crate) use self::inspect::{CausalState, InspectError, MemberRange, Members};
pub(crate) use self::large::decode_aside;
pub(crate) use self::large::{LARGE_BYTES_MIN, LARGE_ELEMENTS_MIN, Turn, text_elements};
pub(crate) use self::listing::Listing;
pub(crate) use self::load::Loader;
pub(crate) use self::name_pages::NamesRequest;
pub(crate) use self::objects::{ExpiringView, name_to_write};
pub(crate) use self::objects::{ObjectView, generate_key};
pub use self::options::{DeleteMode, EngineOptions};
pub(crate) use self::parts::PageRequest;
pub(crate) use self::read_view::ReadView;
pub(crate) use self::reads::next_page;
pub(crate) use self::replace::{CheckedReplacement, Replaced};
pub(crate) use self::replace_condition::{ReplaceCondition, Skipped};
pub use self::replicas::{ReadOptions, WriteOptions};
pub(crate) use self::requests::{DeleteRequest, PutRequest};
pub(crate) use self::requests::{Guarantees, UpdateGuarantees};
pub(crate) use self::scan::Scanned;
pub(crate) use self::search_feed::SearchFeed;
pub use self::update::Update;
pub(crate) use self::update::{UpdateOutcome, UpdatedObject};
pub(crate) use self::watch::state::State;
pub(crate) use self::watch::watched::{Forms, WatchError};
pub(crate) use self::watch::{Watch, WatchOptions};
pub(crate) use self::write::{Action, TransactionWrites, WriteRequest};
pub(crate) use crate::store::local::TRANSACTION_OBJECTS_MAX;

pub(crate) use crate::support::{receipt::StoreError, telemetry::measure::DurableCounts};

/// Runs operations on one store. Cloning gives another handle to the same engine.
///
/// When an operation returns, everybody sees its writes. But these writes, and those that it has seen, need not be
/// durable yet. So each operation takes the [`Receipt`] of its request, and notes in it all writes on which the outcome
/// depends, even if the outcome is an error. Nobody may learn the outcome before the receipt resolves.
///
/// The future of an operation may be dropped at any time. A write that has begun still takes effect.
#[derive(Clone)]
pub struct Engine {
    inner: Arc<Inner>,
    /// `None` where tombstones are kept for ever.
    reaper: Option<Reaper>,
    /// Resolves the [races] that requests have left. Only a store that other servers write too has this.
    late_races: Option<Reaper>,
    /// The tasks that remove what is old, and clean up after crashed servers. They end with the last handle.
    _tasks: Arc<[AbortOnDropHandle<()>]>,
}

/// The state that all operations share.
struct Inner {
    store: Arc<dyn Store>,
    clock: Arc<HybridClock>,
    locks: ObjectLocks,
    shared_slots: SharedSlots,
    large: LargeRequests,
    buckets: Buckets,
    options: EngineOptions,
    /// The number of expired objects that were removed.
    objects_expired: AtomicU64,
    /// The expiry sweep holds a read lock while it removes an object.
    expiry_sweep: tokio::sync::RwLock<()>,
    expiry_backlog: expiry::backlog::Backlog,
    removers: Arc<Removers>,
    watched: Watched,
    marks: KnownMarks,
    /// The latest state of the indexes on fields that this server knows.
    index_progress: tokio::sync::watch::Sender<Arc<IndexProgress>>,
    /// Starts the work on indexes in a command, which otherwise leaves that to the server.
    index_work_wanted: Arc<tokio::sync::Notify>,
}

impl Engine {
    /// Why nothing can be written, if so: until [a full disk](StoreError::is_disk_full) has room, or else until a restart.
    pub fn failure(&self) -> Option<StoreError> {
        self.inner.store.failure()
    }

    /// Why the store cannot be used now, if it cannot.
    pub(crate) fn outage(&self) -> Option<Outage> {
        self.inner.store.outage()
    }

    /// How many writes were made durable since the store was opened.
    pub fn durable_counts(&self) -> DurableCounts {
        self.inner.store.durable_counts()
    }

    /// See [`LocalStore::pin_tables`]. `None` with a shared store.
    pub(crate) async fn pin_tables(&self) -> Result<Option<Box<dyn Send>>, StoreError> {
        let Some(local) = self.inner.store.mode().local() else { return Ok(None) };
        local.pin_tables().await.map(Some)
    }

    /// See [`LocalStore::compact`]. `None` with a shared store.
    pub(crate) async fn compact(&self) -> Result<Option<(u64, u64)>, StoreError> {
        let Some(local) = self.inner.store.mode().local() else { return Ok(None) };
        local.compact().await.map(Some)
    }

    /// All that the store has: see [`Objects::snapshot`](crate::store::Objects::snapshot).
    pub(crate) async fn snapshot(&self) -> Result<Box<dyn Snapshot>, StoreError> {
        self.inner.store.snapshot().await
    }

    /// The figures of the store.
    pub fn store_measures(&self) -> Vec<Measure> {
        self.inner.store.measures()
    }

    /// The metrics of the engine and its store.
    pub fn measures(&self) -> Vec<Measure> {
        let DurableCounts { writes, syncs } = self.durable_counts();
        let crate::store::used_keys::KeyLimits { retention, keys_max } = self.inner.options.key_limits;
        let mut measures = self.store_measures();
        measures.extend([
            Measure::new(&metrics::STORE_FAILED, self.failure().is_some()),
            Measure::new(&metrics::STORE_WRITES, writes),
            Measure::new(&metrics::STORE_SYNCS, syncs),
            Measure::new(&metrics::TOMBSTONES_WAITING, self.reaper.as_ref().map_or(0, Reaper::waiting)),
            Measure::new(&metrics::OBJECTS_EXPIRED, self.inner.expired_count()),
            Measure::new(&metrics::EXPIRY_DELAY, self.inner.expiry_backlog.delay().as_secs()),
            Measure::new(&metrics::IDEMPOTENCY_KEYS, self.inner.store.used_keys().count(retention)),
            Measure::new(&metrics::IDEMPOTENCY_KEYS_MAX, keys_max),
        ]);
        measures
    }

    /// Waits until a request with this many elements may be decoded. The caller keeps the turn while it has the decoded
    /// request, and does not wait for its peer meanwhile.
    ///
    /// # Errors
    /// [`EngineError::Timeout`] after the default timeout. That of the request is not known yet.
    pub(crate) async fn turn_to_decode(&self, elements: usize) -> Result<Turn, EngineError> {
        self.inner.large.decoding(elements, self.inner.options.request_timeout_default).await
    }

    /// The memory that the inputs and arguments of all large jobs on this engine take now.
    pub(crate) fn jobs_bytes(&self) -> Arc<AtomicUsize> {
        self.inner.large.jobs_bytes.clone()
    }

    /// The memory that MapReduce jobs use for the results between their phases.
    pub(crate) fn results_bytes(&self) -> Arc<AtomicUsize> {
        self.inner.large.results_bytes.clone()
    }

    /// The memory for all that is large, which the front ends share with the engine.
    pub(crate) fn budget(&self) -> &MemoryBudget {
        &self.inner.options.budget
    }

    /// Counts bytes that a front end collects or builds for an answer, beside what the engine has read for it.
    ///
    /// # Errors
    /// When the wait for their memory takes too long.
    pub(crate) async fn afford(&self, bytes: usize, receipt: &mut Receipt) -> Result<(), EngineError> {
        receipt.memory.draw_on(&self.inner.options.budget.answers, self.inner.options.request_timeout_default);
        Ok(receipt.memory.take(bytes).await?)
    }

    /// Estimates the disk space of the largest buckets. `None` if the store cannot do that.
    pub(crate) fn estimate_bucket_sizes(&self) -> Option<StoreFuture<'static, DiskUsage>> {
        self.inner.store.mode().local().map(LocalStore::bucket_sizes)
    }

    /// Whether other servers write to the same store. Then a request must [catch up](Self::catch_up) first.
    pub(crate) fn is_shared(&self) -> bool {
        self.late_races.is_some()
    }

    /// Refuses a client's request on a standby or a former primary, unless the operator allows stale reads.
    pub(crate) fn check_fresh(&self) -> Result<(), StoreError> {
        self.inner.store.fence().check_fresh()
    }

    /// Whether a request has failed without any effect, for a reason that another server of the cluster may not have.
    pub(crate) fn is_local_failure(&self, error: &EngineError) -> bool {
        let is_down =
            matches!(error, EngineError::Store(StoreError::Unavailable { had: 0, .. } | StoreError::NotGranted));
        self.is_shared() && (is_down || matches!(error, EngineError::WrongClock))
    }

    /// Takes in the changes of bucket types and properties that other servers have acknowledged.
    pub(crate) async fn catch_up(&self) {
        self.inner.buckets.catch_up().await;
    }

    /// Bucket types and properties.
    pub fn buckets(&self) -> &Buckets {
        &self.inner.buckets
    }
}

/// Makes the store sync at once when it is dropped.
struct SyncOnDrop<'a>(&'a dyn Control);

impl Drop for SyncOnDrop<'_> {
    fn drop(&mut self) {
        self.0.hasten_sync();
    }
}

/// The longest name or term in a query or a delete, in bytes, unless keys may be longer. It is far above the limit on
/// keys, which may have been lowered since an object was stored.
const LOOKUP_BYTES_MAX: usize = 8 * 1024 * 1024;

impl Inner {
    /// Reads the selected cells of an object, and writes the delta that `resolve` makes of them. The caller holds a
    /// permit for the object. Returns whether there was anything to write.
    ///
    /// # Errors
    /// The refusal of `resolve`, or a failure of the store.
    async fn update(
        &self,
        name: &ObjectName,
        selections: Vec<Selection>,
        demand: Demand,
        receipt: &mut Receipt,
        resolve: impl FnOnce(LiveCells) -> Result<Option<Delta>, EngineError> + Send,
    ) -> Result<bool, EngineError> {
        self.update_once(name, selections, demand, None, receipt, resolve).await
    }

    /// Updates an object, and commits the idempotency key of an attempt with the delta.
    async fn update_once(
        &self,
        name: &ObjectName,
        selections: Vec<Selection>,
        demand: Demand,
        attempt: Option<&mut (dyn Attempt + '_)>,
        receipt: &mut Receipt,
        resolve: impl FnOnce(LiveCells) -> Result<Option<Delta>, EngineError> + Send,
    ) -> Result<bool, EngineError> {
        let _entered = self.store.fence().enter()?;
        let mut resolve = Some(resolve);
        let mut outcome = Ok(false);
        let mut resolve = |seen: LiveCells| match resolve.take()?(seen) {
            Ok(delta) => {
                outcome = Ok(delta.is_some());
                delta
            }
            Err(refusal) => {
                outcome = Err(refusal);
                None
            }
        };
        let updating = match attempt {
            Some(attempt) => attempt.update(selections, demand, receipt, &mut resolve),
            None => self.store.update(name, selections, demand, receipt, &mut resolve),
        };
        let updated = updating.await;
        if let Err(StoreError::NotGranted) = updated {
            self.clock.give_up();
        }
        if let Ok(true) = outcome {
            // A write that has failed may have been made.
            self.watched.note_write(name);
        }
        updated?;
        if let Ok(true) = outcome {
            receipt.note_applied();
        }
        outcome
    }

    /// Commits a transaction. The caller holds a permit for its objects, and the lock of its key.
    fn commit_together(
        &self,
        deltas: Vec<(ObjectName, Delta)>,
        key: Option<UsedKey>,
        rows_bytes_max: usize,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let _entered = self.store.fence().enter()?;
        let names: Vec<_> = deltas.iter().map(|(name, _)| name.clone()).collect();
        self.local()?.commit_together(deltas, key, Some(rows_bytes_max), receipt)?;
        for name in &names {
            self.watched.note_write(name);
            receipt.note_applied();
        }
        Ok(())
    }

    /// The store, for a transaction or an atomic read.
    fn local(&self) -> Result<&dyn LocalStore, EngineError> {
        self.store.mode().local().ok_or(EngineError::NoTransactions)
    }

    /// Makes a write wait for the disk if its bucket or its request says so. The caller keeps the result until it has
    /// read all that it returns: the receipt also waits for the writes of others that it sees.
    fn sync_on_write(
        &self,
        props: &BucketProps,
        asked: Option<SyncOnWrite>,
        receipt: &mut Receipt,
    ) -> Option<SyncOnDrop<'_>> {
        asked.into_iter().chain([props.sync_on_write]).find(|when| *when != SyncOnWrite::Backend)?;
        receipt.wait_for_sync();
        Some(SyncOnDrop(&*self.store))
    }

    /// The demand of a request on the store.
    fn demand(&self, level: Level, timeout: Option<Duration>) -> Demand {
        let timeout = timeout.unwrap_or(self.options.request_timeout_default);
        Demand { level, timeout, is_conditional: false }
    }

    /// The demand of work that has no quorum of its own.
    fn majority_of(&self, props: &BucketProps) -> Demand {
        self.demand(Level::majority(props.n_val), None)
    }

    /// The demand for a majority, in a bucket whose type may not exist.
    fn majority_in(&self, bucket: &BucketName) -> Demand {
        let n_val = self.buckets.props(bucket).map_or(self.options.n_val_default, |props| props.n_val);
        self.demand(Level::majority(n_val), None)
    }

    /// Checks the name of an object that is to be written.
    ///
    /// # Errors
    /// [`EngineError::KeyTooLarge`] or [`EngineError::BucketTooLarge`].
    fn check_name(&self, name: &ObjectName) -> Result<(), EngineError> {
        check_lengths(&name.bucket, name.key.len(), self.options.key_size_bytes_max)
    }

    /// Checks the bucket of a query or a delete, and the length of its longest key or term. A store copies them many
    /// times.
    ///
    /// # Errors
    /// [`EngineError::KeyTooLarge`] or [`EngineError::BucketTooLarge`].
    fn check_lookup(&self, bucket: &BucketName, key_bytes: usize) -> Result<(), EngineError> {
        let bytes_max = self.options.key_size_bytes_max.max(LOOKUP_BYTES_MAX);
        check_lengths(bucket, key_bytes, bytes_max)
    }

    /// Reads the context that a client sent. It covers no dot that is not issued yet.
    ///
    /// # Errors
    /// When the bytes are no context, or one of too many actors.
    fn context(&self, name: &ObjectName, bytes: &[u8]) -> Result<CausalContext, EngineError> {
        // The bytes after the longest allowed context are not read.
        let bytes_max = CausalContext::bytes_of(self.options.context_actors_max);
        let read = bytes.get(..bytes_max + ListedCells::BYTES_MAX).unwrap_or(bytes);
        let mut context = CausalContext::decode(read, || ObjectIdentity::of(name)).or_else(|error| match error {
            ContextError::Checksum if bytes.len() > bytes_max => {
                Err(EngineError::TooManyActors(CausalContext::actors_in(bytes)))
            }
            _ if is_riak_clock(bytes) => Ok(CausalContext::new()),
            other => Err(other.into()),
        })?;
        if context.entries().len() > self.options.context_actors_max {
            return Err(EngineError::TooManyActors(context.entries().len()));
        }
        let mode = self.store.mode();
        // The data has moved to a store that would ignore the list.
        if context.listed().is_some() && mode.datacenters().is_none() {
            return Err(StoreError::IncompleteContext.into());
        }
        self.clock.clamp(&mut context)?;
        mode.shared().inspect(|shared| shared.note_seen(name, &context));
        Ok(context)
    }

    /// Removes the tombstones of an object, if they are still those that the context names.
    async fn reap(self: Arc<Self>, name: ObjectName, context: CausalContext) -> Result<(), EngineError> {
        self.consult_datacenters(&name).await?;
        let _permit = self.uncounted_permit(&name, self.majority_in(&name.bucket)).await?;
        let Some(props) = self.buckets.props(&name.bucket) else { return Ok(()) };
        let demand = self.majority_of(&props);
        let resolve = |seen: LiveCells| {
            let is_unchanged = object::context_of(&seen) == context;
            if is_unchanged { Ok(object::reap(&seen, self.clock.draw()?)) } else { Ok(None) }
        };
        // No client hears of the removal, so nobody needs the receipt.
        self.update(&name, Selection::values(), demand, &mut Receipt::default(), resolve).await?;
        Ok(())
    }
}

fn check_lengths(bucket: &BucketName, key_bytes: usize, bytes_max: usize) -> Result<(), EngineError> {
    if key_bytes > bytes_max {
        return Err(EngineError::KeyTooLarge { bytes_max });
    }
    if bucket.bucket.len() > bytes_max {
        return Err(EngineError::BucketTooLarge { bytes_max });
    }
    Ok(())
}

/// Checks that no precommit hook would have to run. A write that skipped one would lose the guarantee that the hook
/// gives. Riak refuses the write too when the hook's code is missing.
///
/// # Errors
/// [`EngineError::Precommit`].
fn check_hooks(props: &BucketProps) -> Result<(), EngineError> {
    match props.needed_precommit_hook() {
        Some(hook) => Err(EngineError::Precommit(hook.clone())),
        None => Ok(()),
    }
}
