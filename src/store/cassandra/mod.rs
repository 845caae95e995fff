//! The store for several servers over one Cassandra or ScyllaDB cluster. The servers communicate only through the cluster.
//!
//! Each object is a partition, and each cell is a row. Each server writes as its own actor, and the key of a row has the
//! actor. When replicas differ, the database keeps the latest write of each row. That is the merge of cells. A deletion of
//! an actor's rows with a timestamp is a floor. So servers need no locks for objects, and no reads before most writes.
//!
//! - [`database`]: the interface to the database, which tests simulate
//! - [`session`], `session_topology`, [`statements`]: the database over the network, and its CQL statements
//! - `driver`: the driver's options, its choice of nodes, its errors, and lightweight transactions
//! - `attempts`: what an error of the driver says about a request
//! - [`schema`], [`setup`], `settings`: the tables, and the checks when a server starts
//! - `objections`, `writing_datacenter`: the states of a cluster in which a server must not write
//! - `rows`, `sections`, `long_names`: the encoding of cells and names in rows
//! - `read_context`, `progress`: which context a reader gets
//! - `write_order`, `lease`: the order of a server's writes, and its right to write as an actor
//! - `requests`, `reads`, `writer`, `writes`, `traces`: requests to the database, and what happens when they fail
//! - `content_pages`, `blocks`, `compound_writes`, `last_writes`: atomic reads of large objects
//! - `doubts`: writes with an unknown outcome
//! - `guards`, `intent`, `claims`, `pending`: writes with conditions or an idempotency key
//! - `levels`, `page_size`: how many replicas a request needs, and how many rows it asks for
//! - `names`, `cleaner`, `entries`, `records`: keys and buckets, secondary indexes, bucket types
//! - `change_log`, `change_rows`: change feeds
//! - `expiry_queue`, `expiry_rows`: when to check objects that can expire
//! - `datacenters`: several datacenters that accept writes independently
//! - `listed_removals`, `marked_presence`: removes of data whose actor's earlier writes may not have arrived
//! - `write_copies`: mutations that are sent again to the replicas of other datacenters
//! - `idempotency`: idempotency keys
//! - `record_checks`: when a change of bucket types or users holds at all servers
//! - `recovery`: the removal of what a crashed server has left in lists of keys and indexes
//! - `replaced_chunks`: when the chunks of a large value are deleted
//! - `milestones`: reads of objects with very many deletions, or large cells
//! - `check`, [`slots`]: commands for operators

pub(crate) mod attempts;
mod blocks;
mod change_log;
mod change_rows;
mod check;
mod claims;
mod cleaner;
mod clock;
mod clock_check;
mod complete_writes;
mod compound_writes;
mod content_pages;
mod counters;
pub(crate) mod database;
mod datacenters;
mod doubts;
mod driver;
mod entries;
mod expiry_queue;
mod expiry_rows;
mod expiry_shards;
mod field_entries;
mod guards;
mod idempotency;
mod intent;
mod last_writes;
mod lease;
mod levels;
mod listed_removals;
mod long_names;
mod marked_presence;
mod milestones;
mod moved_registers;
mod names;
mod objections;
mod page_size;
mod pending;
mod precautions;
mod progress;
mod read_context;
mod read_hints;
mod reads;
mod record_checks;
mod records;
mod recovery;
mod replaced_chunks;
mod requests;
mod reusable_rows;
mod rows;
pub(crate) mod schema;
mod sections;
pub(crate) mod session;
mod session_topology;
mod settings;
pub(crate) mod setup;
pub(crate) mod slots;
mod snapshot;
pub(crate) mod statements;
mod traces;
mod write_copies;
mod write_order;
mod writer;
mod writes;
pub(crate) mod writing_datacenter;

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::change_log::SharedLog;
use self::claims::{Claim, Claims};
use self::complete_writes::Known;
use self::database::{Database, DatabaseError, Objection};
use self::datacenters::{Datacenters, REQUIRED_READ_TIME};
use self::entries::postings;
use self::field_entries::has_foreign_cells;
use self::guards::Guards;
use self::idempotency::key_table::KeyTable;
use self::idempotency::reservation::Reservation;
use self::lease::{LeaseOptions, Leases};
use self::names::{NameOptions, Names};
use self::progress::Progress;
use self::read_context::Bounds;
use self::reads::{Found, Reader};
use self::records::RecordKeeper;
use self::recovery::Heartbeat;
use self::requests::in_doubt;
use self::requests::{Effort, Queue, READ_TIME, Requests, SCAN_TIME, repeated};
use self::snapshot::AllObjects;
use self::write_order::{Flight, Flights};
use self::writer::{WriteOptions, Writer};
use super::write_budget::WriteBudget;
use crate::domain::cell::{CellKey, Element};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::expiry::{Expiry, Lifetime};
use crate::domain::expiry_rules::{RULE_USE_MAX, Rule};
use crate::domain::index::{IndexRange, Order, Posting};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::query::entries::Affected;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::change_log::ChangeLog;
use crate::store::expiry_queue::ExpiryQueue;
use crate::store::used_keys::UsedKeys;
use crate::store::{
    CellRange, Control, DatedPosting, Demand, Fence, FieldIndexes, Grant, Layout, Mode, ObjectState, Objects,
    OpenObject, OtherDatacenters, RecordStore, Records, Recovery, Resolve, Seen, SharedRecords, SharedStore, Snapshot,
    Store, StoreFuture,
};
use crate::support::join::try_join_all;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::health::Outage;
use crate::support::telemetry::measure::{DurableCounts, Measure};
use crate::support::telemetry::task;
use crate::support::telemetry::work::in_remote_store;

pub(crate) use self::check::Checked;
pub use self::clock::{Clock, SystemClock};
pub(crate) use self::precautions::{Precaution, Precautions};
pub(crate) use self::settings::Behaviour;

/// The number of objects whose lifetimes are read concurrently.
const LIFETIMES_TOGETHER: usize = 32;

/// The options of a store. All servers of a cluster need the same options, except the holder.
#[derive(Clone, Copy, Debug)]
pub struct CassandraOptions {
    /// A number that identifies this process.
    pub holder: u128,
    /// How long a write may take. It is never acknowledged later.
    pub write_deadline: Duration,
    /// The greatest difference between the clocks of two servers.
    pub clock_skew_max: Duration,
    /// How long a server may write before it must renew its lease.
    pub lease: Duration,
    /// How long the actor of a crashed server stays unused.
    pub actor_rest: Duration,
    /// The greatest number of servers that write at the same time.
    pub slots_max: u32,
    /// The number of shards in the table of object locks. Writes of one object run one after another.
    pub turns: usize,
    /// The number of objects whose known context is remembered.
    pub known_objects_max: usize,
    /// The number of partitions for the keys of a bucket.
    pub name_shards: u16,
    /// The number of partitions for an index.
    pub entry_shards: u16,
    /// How long a server relies on a name that it has written.
    pub name_relied_on: Duration,
    /// When the name of a deleted object is this old, it is removed. This must be much longer than `name_relied_on` and
    /// `write_deadline`.
    pub name_cleaned_after: Duration,
    /// How long a server tries to clean up after a failed write. A replica that was away for a moment gets its writes
    /// in a shorter time.
    pub tidying_time: Duration,
    /// Whether plain values are read and written with more than half of the replicas even if a request asks for fewer.
    pub quorum_floor: bool,
    /// Whether conditional writes exclude each other on all servers.
    pub claims: bool,
    /// The greatest number of requests to the database at the same time. Further ones wait.
    pub requests_max: usize,
    /// The rules that protect acknowledged writes.
    pub precautions: Precautions,
}

impl CassandraOptions {
    /// The default options.
    pub fn new(holder: u128) -> Self {
        Self {
            holder,
            write_deadline: Duration::from_secs(5),
            clock_skew_max: Duration::from_millis(250),
            lease: Duration::from_secs(15),
            // Operators must repair each node within this time.
            actor_rest: Duration::from_secs(10 * 24 * 3_600),
            slots_max: 256,
            turns: 1 << 10,
            known_objects_max: 100_000,
            name_shards: 32,
            entry_shards: 16,
            name_relied_on: Duration::from_secs(60),
            name_cleaned_after: Duration::from_secs(600),
            tidying_time: Duration::from_secs(60),
            quorum_floor: true,
            claims: false,
            requests_max: 1_024,
            precautions: Precautions::default(),
        }
    }

    /// The settings that must be the same on all servers of a cluster, with their names. The table `settings` has them.
    pub fn settings(&self) -> Vec<(&'static str, u64)> {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        vec![
            ("names_shards", self.name_shards.into()),
            ("terms_shards", self.entry_shards.into()),
            ("write_deadline_ms", ms(self.write_deadline)),
            ("clock_skew_ms_max", ms(self.clock_skew_max)),
            ("lease_ms", ms(self.lease)),
        ]
    }
}

/// The store of one server.
pub struct CassandraStore {
    identity: u64,
    options: CassandraOptions,
    reader: Arc<Reader>,
    writer: Arc<Writer>,
    records: Arc<RecordKeeper>,
    claims: Arc<Claims>,
    keys: Arc<KeyTable>,
    heartbeat: Heartbeat,
    is_closed: Arc<AtomicBool>,
}

impl CassandraStore {
    /// Gets a lease, and renews it in the background. This must be called inside a tokio runtime.
    ///
    /// # Errors
    /// When the database does not answer, or all leases are taken.
    pub async fn open(
        database: Arc<dyn Database>,
        clock: Arc<dyn Clock>,
        options: CassandraOptions,
    ) -> Result<Self, StoreError> {
        let CassandraOptions { write_deadline, clock_skew_max, actor_rest, precautions, .. } = options;
        let lease = LeaseOptions {
            length: options.lease,
            clock_skew_max,
            actor_rest,
            slots_max: options.slots_max,
            holder: options.holder,
            precautions,
        };
        let (progress, writes_ended) = Progress::new();
        let bounds = Bounds { write_deadline, clock_skew_max, actor_rest, precautions };
        let requests =
            Arc::new(Requests::new(database.clone(), clock.clone(), options.requests_max, write_deadline / 5));
        let leases = Leases::new(database.clone(), clock.clone(), lease);
        leases.check_clock().await.map_err(|error| error.told(true))?;
        // The transactions of servers that start together abort each other.
        repeated(options.lease * 2, || leases.check_releases()).await.map_err(|error| error.told(true))?;
        let reader = Arc::new(Reader {
            progress: Arc::new(progress),
            large_blocks: Arc::new(Semaphore::new(blocks::LARGE_BLOCKS_MAX)),
            leases,
            datacenters: Box::pin(Datacenters::open(requests.clone(), bounds, options.known_objects_max)).await?,
            flights: Flights::new(options.turns),
            known: Known::new(options.known_objects_max),
            bounds,
            requests,
        });
        repeated(options.lease * 2, || reader.leases.keep(&reader.flights)).await.map_err(|error| error.told(true))?;
        if let Some(datacenters) = &reader.datacenters {
            datacenters.start_journal().await?;
            task::spawn("the datacenter monitor", datacenters::monitor::run(Arc::downgrade(&reader)));
        }
        let names = Names::new(
            reader.clone(),
            NameOptions {
                shards: options.name_shards,
                relied_on: options.name_relied_on,
                cleaned_after: options.name_cleaned_after,
                remembered_max: options.known_objects_max,
            },
        );
        let records = Arc::new(RecordKeeper::new(database.clone()));
        let writer = Arc::new(Writer::new(
            reader.clone(),
            names,
            SharedLog::new(reader.clone(), records.clone()),
            WriteOptions {
                entry_shards: options.entry_shards,
                name_cleaned_after: options.name_cleaned_after,
                remembered_max: options.known_objects_max,
                tidying_time: options.tidying_time,
                quorum_floor: options.quorum_floor,
            },
        ));
        let claims = Claims::new(database.clone(), clock, lease);
        let keys = KeyTable::new(writer.clone(), claims.clone(), options.holder);
        let identity = database.identity().await.map_err(|error| error.told(true))?;
        let is_closed = Arc::new(AtomicBool::new(false));
        let heartbeat = Heartbeat::new(writer.clone(), options.holder, options.lease, is_closed.clone());
        task::spawn("the lease renewal task", keep_lease(Arc::downgrade(&reader), options.lease / 5));
        task::spawn("the clock check task", check_clock(Arc::downgrade(&reader), options.lease / 5));
        task::spawn("the write progress publisher", publish_progress(Arc::downgrade(&reader), writes_ended));
        task::spawn(
            "the bucket property reload task",
            records::follow(Arc::downgrade(&records), records.checks.clone()),
        );
        Ok(Self { identity, options, reader, writer, records, claims, keys, heartbeat, is_closed })
    }

    /// The last time at which another server has used the keyspace in this datacenter, or zero.
    pub(crate) async fn last_use(&self) -> Result<Time, StoreError> {
        repeated(self.options.lease * 2, || self.reader.leases.last_use()).await.map_err(|error| error.told(true))
    }

    /// The same store behind a fence.
    pub(crate) fn behind(self, fence: Arc<Fence>) -> Self {
        self.writer.fence.get_or_init(|| fence);
        self
    }

    /// Ends the lease, so that another server can take it at once. Nothing can be written afterwards.
    ///
    /// # Errors
    /// When the database does not answer. Then other servers must wait until the lease ends.
    pub async fn leave(&self) -> Result<(), StoreError> {
        self.close();
        let Reader { progress, requests, leases, flights, bounds, .. } = &*self.reader;
        let have_ended = self.writer.close_doubts(bounds.write_deadline).await;
        let publishing = progress.publish(requests, leases, bounds.write_deadline / 5);
        tokio::join!(self.writer.replaced_chunks.flush(), self.heartbeat.end(), publishing);
        leases.end(flights.sent(), !have_ended).await.map_err(|error| error.told(true))
    }

    /// Compares all objects with their names and index entries, and repairs the differences.
    pub async fn check(&self) -> Result<Checked, StoreError> {
        self.writer.check().await
    }

    /// The number of replicas for a request, and the deadline of its reads.
    async fn effort(&self, name: &ObjectName, demand: Demand) -> Result<Effort, StoreError> {
        let (level, effort) = (demand.level, self.reader.requests.read_within(time_to_read(demand)));
        let consistency = if levels::exceeds_majority(level) {
            let replicas = self.database().replicas(&rows::partition(name)).await.map_err(|error| error.told(true))?;
            levels::above_majority(level, replicas.unwrap_or(level.replicas), self.reader.datacenters.is_some())
        } else {
            levels::up_to_majority(level, self.options.quorum_floor)
        };
        Ok(Effort { consistency, ..effort })
    }

    async fn lifetime(
        &self,
        name: &ObjectName,
        expiry: &Expiry,
        demand: Demand,
    ) -> Result<Option<Lifetime>, StoreError> {
        let receipt = &mut Receipt::default();
        let seen = match expiry.register() {
            Some(_) => self.read(name, &expiry.selections(), demand, receipt).await?,
            // Unlike a read, an inspection leaves large values in the database.
            None => self.inspect(name, demand, receipt).await?.values,
        };
        Ok(expiry.lifetime(&seen.cells))
    }

    /// How long a request waits for its write.
    fn time_to_write(&self, demand: Demand) -> Duration {
        time_to_read(demand).min(self.options.write_deadline)
    }

    fn database(&self) -> &dyn Database {
        &*self.reader.requests.database
    }

    fn check_open(&self) -> Result<(), StoreError> {
        if self.is_closed.load(Ordering::Acquire) { Err(StoreError::Closed) } else { Ok(()) }
    }

    /// Waits for the object's turn, which an earlier write keeps while its outcome is unknown.
    async fn begin(&self, name: &ObjectName, demand: Demand) -> Result<Flight, StoreError> {
        if self.database().is_cut_off() {
            return Err(DatabaseError::NO_NODE.told(true));
        }
        let beginning = self.reader.flights.begin(name, self.options.precautions.include(Precaution::Turns));
        timeout(self.time_to_write(demand), beginning).await.map_err(|_| StoreError::NotClaimed)
    }

    /// Claims the object if the write has a condition that must hold on all servers. This also finishes the conditional
    /// writes that earlier holders of the claim have left.
    async fn claim(&self, name: &ObjectName, demand: Demand) -> Result<Option<Claim>, StoreError> {
        if !demand.is_conditional || !self.options.claims {
            return Ok(None);
        }
        let claiming = Box::pin(async {
            let mut claim = self.claims.claim(name, self.time_to_write(demand)).await?;
            let effort = self.reader.everywhere(self.reader.requests.quorum_within(time_to_read(demand)))?;
            self.writer.settle_markers(name, &mut claim, false, effort).await.map(|()| claim)
        });
        let claimed = match &self.reader.datacenters {
            Some(datacenters) => datacenters.while_reachable(claiming).await,
            None => claiming.await,
        };
        claimed.map(Some).map_err(|error| if error.is_certain() { error } else { StoreError::NotClaimed })
    }

    /// Does the work of [`Objects::update`]. A write takes the reservation of its idempotency key, if there is one.
    async fn read_and_write(
        &self,
        name: &ObjectName,
        selections: Vec<Selection>,
        demand: Demand,
        resolve: Resolve<'_>,
        key: &mut Option<Reservation>,
    ) -> Result<(), StoreError> {
        self.check_open()?;
        let (rule, began) = (self.writer.changes.rule(&name.bucket), Instant::now());
        let indexes = rule.as_ref().map_or(&[][..], |rule| &rule.indexes);
        let demand = Demand { is_conditional: demand.is_conditional || !indexes.is_empty(), ..demand };
        let effort = Effort { queue: Queue::None, ..self.effort(name, demand).await? };
        let prepared = if demand.is_conditional { self.claims.take_prepared(name) } else { None };
        let is_local = !demand.is_conditional || prepared.is_some();
        let flight = self.begin(name, demand).await?;
        let claim = if is_local { prepared } else { self.claim(name, demand).await? };
        // A conditional write is acknowledged locally, so the next one must read every datacenter to find it.
        let consulted = self.reader.datacenters.as_ref().filter(|_| claim.is_some() && !is_local);
        let reading = consulted.map_or(Ok(effort), |datacenters| datacenters.everywhere(effort, REQUIRED_READ_TIME))?;
        let expiry_rule = rule.clone().filter(|rule| rule.policy.expiry.is_on());
        let mut of_rule = expiry_rule.as_ref().map_or(Vec::new(), |rule| rule.policy.expiry.selections());
        if !indexes.is_empty() {
            of_rule.extend(Affected::all(indexes).selections());
        }
        let extended = (!of_rule.is_empty()).then(|| [&selections[..], &of_rule].concat());
        let found =
            in_remote_store(self.reader.find(name, extended.as_ref().unwrap_or(&selections), false, reading)).await;
        let read_error = |error| if consulted.is_some() { datacenters::unreachable(error) } else { error };
        let mut found = Found { expiry_rule, ..found.map_err(read_error)? };
        let mut selected = found.cells.clone();
        if extended.is_some() {
            selected.retain(|cell| selections.iter().any(|selection| selection.takes(&cell.key)));
        }
        let delta = resolve(LiveCells::new(selected));
        if let Some(delta) = delta.as_ref().filter(|_| !indexes.is_empty()) {
            let changes = self.writer.field_changes(name, indexes, (found.cells.clone(), delta), effort);
            let changes = Box::pin(changes).await?;
            found.field_entries = [changes.added, changes.removed];
        }
        claim.as_ref().map_or(Ok(()), Claim::check)?;
        let Some(delta) = delta else { return Ok(()) };
        // The build of a new index waits only for those writes that had nearly begun when it was declared.
        let is_new = |current: Arc<Rule>| current.indexes.iter().any(|new| indexes.iter().all(|old| old.id != new.id));
        if began.elapsed() > RULE_USE_MAX && self.writer.changes.rule(&name.bucket).is_some_and(is_new) {
            return Err(StoreError::NotClaimed);
        }
        let is_merge = !indexes.is_empty() && has_foreign_cells(&delta);
        let time = delta.dot.time;
        self.write((flight, Guards::new(claim, key.take())), name, delta, found, (demand, effort)).await?;
        if is_merge {
            // A sweep deletes the outdated entries.
            self.writer.unfinished.abandon(time);
            let effort = self.writer.effort_to_check();
            Box::pin(self.writer.add_field_entries(name, indexes, effort))
                .await
                .map_err(|error| in_doubt(error, true))?;
        }
        Ok(())
    }

    /// Makes a write. It completes even if the client disconnects.
    async fn write(
        &self,
        (flight, guards): (Flight, Guards),
        name: &ObjectName,
        delta: Delta,
        found: Found,
        (demand, effort): (Demand, Effort),
    ) -> Result<(), StoreError> {
        let limits = (effort.consistency, self.options.write_deadline);
        let writing = Box::pin(self.writer.clone().write(flight, name.clone(), delta, guards, found, limits));
        if !self.options.precautions.include(Precaution::TurnsAreKept) {
            return writing.await;
        }
        // The write has its own deadline. The deletion of old index entries comes after it.
        match in_remote_store(timeout(self.time_to_write(demand) * 2, task::finished("a write", writing))).await {
            Ok(written) => written.unwrap_or_else(|_| Err(StoreError::failed("a write was interrupted"))),
            Err(_) => Err(StoreError::Unanswered { wanted: demand.level.wanted, had: 0 }),
        }
    }
}

impl Drop for CassandraStore {
    fn drop(&mut self) {
        self.writer.doubts.close();
    }
}

/// How long a request may read. A timeout of zero means the default.
fn time_to_read(demand: Demand) -> Duration {
    if demand.timeout.is_zero() { READ_TIME } else { demand.timeout }
}

/// Renews the lease until the store is dropped. An attempt that has timed out is followed by the next at once.
async fn keep_lease(reader: Weak<Reader>, period: Duration) {
    let mut next = Instant::now() + period;
    loop {
        sleep_until(next).await;
        next = Instant::now() + period;
        let Some(reader) = reader.upgrade() else { return };
        if let Err(error) = reader.leases.keep(&reader.flights).await {
            tracing::warn!(%error, left = ?reader.leases.left(), "the lease cannot be renewed");
        }
    }
}

/// Publishes the progress whenever writes have ended, until the store is dropped.
async fn publish_progress(reader: Weak<Reader>, mut ended: mpsc::Receiver<()>) {
    while ended.recv().await.is_some() {
        let Some(reader) = reader.upgrade() else { return };
        reader.progress.publish(&reader.requests, &reader.leases, reader.bounds.write_deadline).await;
    }
}

/// Compares the clocks until the store is dropped. This waits for silent nodes, so it must not hold up the lease.
async fn check_clock(reader: Weak<Reader>, pause: Duration) {
    loop {
        sleep(pause).await;
        let Some(reader) = reader.upgrade() else { return };
        if let Err(error) = reader.leases.check_clock().await {
            tracing::debug!(%error, "cannot read the clocks of the database nodes");
        }
    }
}

impl Store for CassandraStore {
    fn used_keys(&self) -> &dyn UsedKeys {
        self
    }

    fn change_log(&self) -> &dyn ChangeLog {
        &self.writer.changes
    }

    fn field_indexes(&self) -> &dyn FieldIndexes {
        &*self.writer
    }

    fn expiry_queue(&self) -> &dyn ExpiryQueue {
        &self.writer.changes.expiry_queue
    }
}

impl Control for CassandraStore {
    fn mode(&self) -> Mode<'_> {
        Mode::Shared(self)
    }

    fn fence(&self) -> &Fence {
        self.writer.fence.get_or_init(Arc::default)
    }

    fn grant(&self, _: Time) -> Result<Grant, StoreError> {
        self.reader.leases.grant().ok_or(StoreError::NotGranted)
    }

    /// The next renewal [takes another slot](Leases::keep) by itself.
    fn replace_actor(&self, _: Time) -> Result<(), StoreError> {
        Ok(())
    }

    fn has_right_time(&self) -> bool {
        self.reader.leases.has_right_time()
    }

    fn hasten_sync(&self) {}

    fn identity(&self) -> u64 {
        self.identity
    }

    fn write_budget(&self) -> Option<&WriteBudget> {
        None
    }

    fn failure(&self) -> Option<StoreError> {
        None
    }

    fn outage(&self) -> Option<Outage> {
        if !self.has_right_time() {
            let cause = "the server's clock differs too much from the cluster's clocks";
            return Some(Outage::temporary(cause, "after they are corrected"));
        }
        if let Some(objection) = self.database().objection() {
            return Some(Outage::temporary(&objection.to_string(), "after that"));
        }
        if self.database().is_cut_off() {
            return Some(Outage::temporary("no Cassandra node can serve requests", "when the cluster responds"));
        }
        // A renewal is a write to the cluster, so an expired lease also reveals a cluster that hangs.
        let cause = "the server's lease has expired and cannot be renewed";
        self.reader.leases.left().is_zero().then(|| Outage::temporary(cause, "when the cluster responds"))
    }

    fn durable_counts(&self) -> DurableCounts {
        DurableCounts::default()
    }

    fn measures(&self) -> Vec<Measure> {
        self.reader.leases.measures().into_iter().chain(self.reader.requests.counters.measures()).collect()
    }

    fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }
}

impl RecordStore for CassandraStore {
    fn records(&self) -> StoreFuture<'_, Records> {
        Box::pin(self.records.read())
    }

    fn put_record<'a>(
        &'a self,
        key: Bytes,
        value: Option<Bytes>,
        since: Option<u64>,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, u64> {
        Box::pin(async move {
            self.check_open()?;
            self.records.put(&key, value, since).await
        })
    }

    fn record_changes(&self) -> watch::Receiver<u64> {
        self.records.changes()
    }
}

impl SharedStore for CassandraStore {
    fn settle_type<'a>(&'a self, bucket_type: &'a Bytes, replicas: u32) -> StoreFuture<'a, ()> {
        Box::pin(self.records.settle_type(bucket_type, replicas))
    }

    fn note_seen(&self, name: &ObjectName, context: &CausalContext) {
        if !context.is_empty() {
            self.reader.known.learn(name, context);
        }
    }

    fn update_bytes_max(&self) -> usize {
        writes::MUTATION_BYTES_MAX
    }

    fn clock_skew_max(&self) -> Duration {
        self.options.clock_skew_max
    }

    fn has_global_conditions(&self) -> bool {
        self.options.claims
    }

    fn has_older_servers(&self) -> StoreFuture<'_, bool> {
        Box::pin(async { self.reader.leases.has_older_holders().await.map_err(|error| error.told(true)) })
    }

    fn has_datacenter_conflict(&self) -> bool {
        matches!(self.database().objection(), Some(Objection::OtherDatacenter { .. }))
    }

    fn shared_records(&self) -> &dyn SharedRecords {
        &*self.records
    }

    fn recovery(&self) -> &dyn Recovery {
        &self.heartbeat
    }

    fn datacenters(&self) -> Option<&dyn OtherDatacenters> {
        self.reader.datacenters.is_some().then_some(self)
    }
}

impl Objects for CassandraStore {
    fn read<'a>(
        &'a self,
        name: &'a ObjectName,
        selections: &'a [Selection],
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Seen> {
        Box::pin(async move {
            let effort = self.effort(name, demand).await?;
            let register = match selections.strip_prefix(&Selection::values()[..]) {
                Some([]) => None,
                Some([Selection::Key(key)]) if key.element == Element::Register => Some(key),
                _ => {
                    let found = in_remote_store(self.reader.find(name, selections, true, effort)).await?;
                    return Ok(Seen { cells: LiveCells::new(found.cells), ..Seen::default() });
                }
            };
            let mut look = in_remote_store(self.reader.look(name, Some(&mut receipt.memory), effort)).await?;
            if let Some(register) = register {
                in_remote_store(self.reader.add_to_values(name, &mut look, register, effort)).await?;
            }
            Ok(Seen { cells: LiveCells::new(look.values), context: look.context })
        })
    }

    fn open_object<'a>(
        &'a self,
        name: &'a ObjectName,
        range: CellRange,
        register: Option<&'a CellKey>,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject> {
        Box::pin(async move {
            let limits = (self.effort(name, demand).await?, time_to_read(demand));
            in_remote_store(self.reader.open(name, (&range, register), Some(&mut receipt.memory), limits)).await
        })
    }

    fn snapshot(&self) -> StoreFuture<'_, Box<dyn Snapshot>> {
        Box::pin(async {
            let keys = (self.keys.clone(), self.keys.watershed().await);
            let types =
                repeated(SCAN_TIME, || self.database().bucket_types()).await.map_err(|error| error.told(true))?;
            let (reader, names) = (self.reader.clone(), self.writer.names.clone());
            Ok(Box::new(AllObjects::new(reader, names, self.records.clone(), keys, types)) as Box<dyn Snapshot>)
        })
    }

    fn inspect<'a>(&'a self, name: &'a ObjectName, demand: Demand, _: &'a mut Receipt) -> StoreFuture<'a, ObjectState> {
        Box::pin(async move {
            let look = in_remote_store(self.reader.look(name, None, self.effort(name, demand).await?)).await?;
            let values = Seen { cells: LiveCells::new(look.values), context: look.context };
            Ok(ObjectState { values, layout: Layout::Spread, floors: 0 })
        })
    }

    fn lifetimes<'a>(
        &'a self,
        bucket: &BucketName,
        keys: &mut dyn Iterator<Item = &[u8]>,
        expiry: &'a Expiry,
        demand: Demand,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Option<Lifetime>>> {
        let names: Vec<_> =
            keys.map(|key| ObjectName { bucket: bucket.clone(), key: Bytes::copy_from_slice(key) }).collect();
        Box::pin(async move {
            let mut seen = HashSet::new();
            let distinct = Vec::from_iter(names.iter().filter(|name| seen.insert(*name)));
            let mut found = HashMap::new();
            for together in distinct.chunks(LIFETIMES_TOGETHER) {
                let lifetimes = try_join_all(together.iter().map(|name| self.lifetime(name, expiry, demand))).await?;
                found.extend(together.iter().copied().zip(lifetimes));
            }
            Ok(names.iter().map(|name| found[name]).collect())
        })
    }

    fn commit<'a>(&'a self, name: ObjectName, delta: Delta, demand: Demand, _: &'a mut Receipt) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            self.check_open()?;
            let effort = self.effort(&name, demand).await?;
            let flight = self.begin(&name, demand).await?;
            self.write((flight, Guards::default()), &name, delta, Found::default(), (demand, effort)).await
        })
    }

    fn update<'a>(
        &'a self,
        name: &'a ObjectName,
        selections: Vec<Selection>,
        demand: Demand,
        _: &'a mut Receipt,
        resolve: Resolve<'a>,
    ) -> StoreFuture<'a, ()> {
        Box::pin(async move { self.read_and_write(name, selections, demand, resolve, &mut None).await })
    }

    fn keys<'a>(
        &'a self,
        bucket: &'a BucketName,
        after: Option<&'a Bytes>,
        limit: usize,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        Box::pin(in_remote_store(self.writer.names.keys(bucket, after, limit, Effort::LISTING)))
    }

    fn buckets<'a>(
        &'a self,
        bucket_type: &'a Bytes,
        after: Option<&'a Bytes>,
        limit: usize,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>> {
        Box::pin(in_remote_store(self.writer.names.buckets(bucket_type, after, limit, Effort::LISTING)))
    }

    fn postings<'a>(
        &'a self,
        bucket: &'a BucketName,
        range: &'a IndexRange,
        order: Order,
        after: Option<&'a Posting>,
        limit: usize,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<DatedPosting>> {
        let (shards, effort) = (self.options.entry_shards, Effort::LISTING);
        Box::pin(in_remote_store(async move {
            let found = match range {
                IndexRange::Keys { .. } => {
                    self.writer.names.postings(bucket, range, order, after, limit, effort).await?
                }
                IndexRange::Terms { .. } => {
                    postings(&self.reader, shards, bucket, (range, order), after, limit, effort).await?
                }
            };
            Ok(found.into_iter().map(|posting| (posting, None)).collect())
        }))
    }
}
