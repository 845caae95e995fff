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
//! - `remote_writers`: the check that only one datacenter writes, if the configuration says so
//! - `rows`, `sections`, `long_names`: the encoding of cells and names in rows
//! - `read_context`, `progress`: which context a reader gets
//! - `write_order`, `lease`: the order of a server's writes, and its right to write as an actor
//! - `requests`, `reads`, `writes`: requests to the database, and what happens when they fail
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
mod change_log;
mod change_rows;
mod check;
mod claims;
mod cleaner;
mod clock;
mod clock_check;
mod complete_writes;
mod counters;
pub(crate) mod database;
mod datacenters;
mod driver;
mod entries;
mod expiry_queue;
mod expiry_rows;
mod idempotency;
mod lease;
mod levels;
mod listed_removals;
mod long_names;
mod marked_presence;
mod milestones;
mod moved_registers;
mod names;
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
mod remote_writers;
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
mod write_copies;
mod write_order;
mod writes;

use std::collections::{HashMap, HashSet};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::change_log::SharedLog;
use self::claims::{Claim, Claims};
use self::complete_writes::Known;
use self::database::Database;
use self::datacenters::{Datacenters, REQUIRED_READ_TIME};
use self::entries::postings;
use self::idempotency::key_table::{KeyTable, Reservation};
use self::lease::{LeaseOptions, Leases};
use self::names::{NameOptions, Names};
use self::pending::Marker;
use self::progress::Progress;
use self::read_context::Bounds;
use self::reads::{Found, Reader};
use self::records::RecordKeeper;
use self::recovery::Heartbeat;
use self::requests::{Effort, READ_TIME, Requests, SCAN_TIME, repeated};
use self::snapshot::AllObjects;
use self::write_order::{Flight, Flights};
use self::writes::{WriteOptions, Writer};
use super::write_budget::WriteBudget;
use crate::domain::cell::{CellKey, Element, Path};
use crate::domain::context::CausalContext;
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::expiry::{Expiry, Lifetime};
use crate::domain::index::{IndexRange, Posting};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::selection::{LiveCells, Selection};
use crate::store::change_log::ChangeLog;
use crate::store::expiry_queue::ExpiryQueue;
use crate::store::used_keys::UsedKeys;
use crate::store::{
    Control, DatedPosting, Demand, Fence, Grant, Layout, Mode, ObjectState, Objects, OpenObject, OtherDatacenters,
    RecordStore, Records, Recovery, Resolve, Seen, SharedRecords, SharedStore, Snapshot, Store, StoreFuture,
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

/// How often a server tries to get a lease when it starts.
const STARTS_MAX: usize = 3;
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
        let CassandraOptions { write_deadline, clock_skew_max, precautions, .. } = options;
        let lease = LeaseOptions {
            length: options.lease,
            clock_skew_max,
            slots_max: options.slots_max,
            holder: options.holder,
            precautions,
        };
        let (progress, writes_ended) = Progress::new();
        let bounds = Bounds { write_deadline, clock_skew_max, precautions };
        let requests =
            Arc::new(Requests::new(database.clone(), clock.clone(), options.requests_max, write_deadline / 5));
        let leases = Leases::new(database.clone(), clock.clone(), lease);
        leases.check_clock().await.map_err(|error| error.told(true))?;
        leases.check_releases().await.map_err(|error| error.told(true))?;
        let reader = Arc::new(Reader {
            progress,
            leases,
            datacenters: Box::pin(Datacenters::open(requests.clone(), bounds, options.known_objects_max)).await?,
            flights: Flights::new(options.turns),
            known: Known::new(options.known_objects_max),
            bounds,
            requests,
        });
        for attempt in 1.. {
            match reader.leases.keep(&reader.flights).await {
                Ok(()) => break,
                Err(error) if attempt < STARTS_MAX && error.may_pass() => {}
                Err(error) => return Err(error.told(true)),
            }
        }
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
        let keys = KeyTable::new(reader.clone(), options.holder);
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
        self.reader.leases.last_use().await.map_err(|error| error.told(true))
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
        tokio::join!(self.writer.replaced_chunks.flush(), self.heartbeat.end());
        self.reader.leases.end(self.reader.flights.sent()).await.map_err(|error| error.told(true))
    }

    /// Compares all objects with their names and index entries, and repairs the differences.
    pub async fn check(&self) -> Result<Checked, StoreError> {
        self.writer.check().await
    }

    /// The number of replicas for a request, and the deadline of its reads.
    async fn effort(&self, name: &ObjectName, demand: Demand) -> Result<Effort, StoreError> {
        let (level, effort) = (demand.level, self.reader.requests.quorum_within(time_to_read(demand)));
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

    /// A write under a claim must end before the claim does.
    fn write_deadline(&self, is_claimed: bool) -> Duration {
        self.options.write_deadline.min(if is_claimed { self.claims.write_time_max() } else { Duration::MAX })
    }

    fn database(&self) -> &dyn Database {
        &*self.reader.requests.database
    }

    fn check_open(&self) -> Result<(), StoreError> {
        if self.is_closed.load(Ordering::Acquire) { Err(StoreError::Closed) } else { Ok(()) }
    }

    async fn begin(&self, name: &ObjectName) -> Flight {
        self.reader.flights.begin(name, self.options.precautions.include(Precaution::Turns)).await
    }

    /// Claims the object if the write has a condition that must hold on all servers.
    async fn claim(&self, name: &ObjectName, demand: Demand) -> Result<Option<Claim>, StoreError> {
        if !demand.is_conditional || !self.options.claims {
            return Ok(None);
        }
        let claiming = self.claims.claim(name, self.time_to_write(demand));
        let claimed = match &self.reader.datacenters {
            Some(datacenters) => datacenters.while_reachable(claiming).await,
            None => claiming.await,
        };
        claimed.map(Some).map_err(|error| match error {
            StoreError::Unanswered { .. } => StoreError::NotClaimed,
            error => error,
        })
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
        let effort = self.effort(name, demand).await?;
        let prepared = if demand.is_conditional { self.claims.take_prepared(name) } else { None };
        let is_local = !demand.is_conditional || prepared.is_some();
        let claim = if is_local { prepared } else { self.claim(name, demand).await? };
        let flight = self.begin(name).await;
        if self.reader.datacenters.is_some() && is_local && self.writer.doubts.contains(name) {
            // An abandoned request's write has failed since the caller took the lock. A retry will resolve it.
            return Err(StoreError::Unanswered { wanted: 1, had: 0 });
        }
        self.writer.doubts.settle(name, &self.reader, effort).await?;
        // A conditional write is acknowledged locally, so the next one must read every datacenter to find it.
        let consulted = self.reader.datacenters.as_ref().filter(|_| claim.is_some() && !is_local);
        let reading = consulted.map_or(Ok(effort), |datacenters| datacenters.everywhere(effort, REQUIRED_READ_TIME))?;
        let expiry_rule = self.writer.changes.expiry_rule(&name.bucket);
        let extended = expiry_rule.as_ref().map(|rule| [&selections[..], &rule.policy.expiry.selections()].concat());
        let found =
            in_remote_store(self.reader.find(name, extended.as_ref().unwrap_or(&selections), false, reading)).await;
        let read_error = |error| if consulted.is_some() { datacenters::unreachable(error) } else { error };
        let found = Found { expiry_rule, ..found.map_err(read_error)? };
        let mut selected = found.cells.clone();
        if extended.is_some() {
            selected.retain(|cell| selections.iter().any(|selection| selection.takes(&cell.key)));
        }
        let delta = resolve(LiveCells::new(selected));
        if let Some(claim) = &claim {
            if delta.as_ref().is_some_and(Marker::is_needed_for) {
                let markers = Box::pin(Marker::find(name, &self.reader.requests, reading)).await.map_err(read_error)?;
                if !markers.is_empty() {
                    drop(flight);
                    Box::pin(self.settle_pending(markers, effort)).await?;
                    // The read may have missed the pending updates.
                    return Err(StoreError::NotClaimed);
                }
            }
            if !claim.lasts(self.write_deadline(true)) {
                return Err(StoreError::NotClaimed);
            }
        }
        match delta {
            Some(delta) => self.write((flight, claim, key.take()), name, delta, found, (demand, effort)).await,
            None => Ok(()),
        }
    }

    /// Resolves earlier conditional updates whose outcome is unknown. The caller holds the object's claim.
    async fn settle_pending(&self, markers: Vec<Marker>, effort: Effort) -> Result<(), StoreError> {
        let sending_time = self.options.write_deadline.min(claims::WRITE_TIME_MAX) + self.options.clock_skew_max;
        for marker in markers {
            marker.settle(&self.reader.requests, sending_time, effort).await?;
        }
        Ok(())
    }

    /// Makes a write. It completes even if the client disconnects.
    async fn write(
        &self,
        turn: (Flight, Option<Claim>, Option<Reservation>),
        name: &ObjectName,
        delta: Delta,
        found: Found,
        (demand, effort): (Demand, Effort),
    ) -> Result<(), StoreError> {
        let ((flight, claim, mut key), skew) = (turn, self.options.clock_skew_max);
        let proof = key.as_mut().map(|key| key.prove(delta.dot.time)).transpose()?;
        let limits = (effort.consistency, self.write_deadline(claim.is_some()));
        let (writer, name) = (self.writer.clone(), name.clone());
        let writing = Box::pin(async move {
            let is_marked = claim.is_some() && Marker::is_needed_for(&delta);
            let marker = is_marked.then(|| (Marker::new(&name, delta.dot), writer.reader.clone()));
            let write = pin!(writer.write(flight, name, delta, proof, found, limits));
            let written = match marker {
                Some((marker, reader)) => Box::pin(marker.guard(&reader.requests, limits.1, write)).await,
                None => write.await,
            };
            if let Some(mut claim) = claim.filter(|_| written.as_ref().is_err_and(|error| !error.is_certain())) {
                // The write may still arrive. The next one must have a later time on any clock, and so win over it.
                claim.lingers = skew * 2;
            }
            if let Some(key) = key {
                Box::pin(key.end(&written)).await;
            }
            written
        });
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

    fn has_global_conditions(&self) -> bool {
        self.options.claims
    }

    fn has_datacenter_conflict(&self) -> bool {
        self.database().has_datacenter_conflict()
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
        path: Path,
        from: Option<CellKey>,
        register: Option<&'a CellKey>,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject> {
        Box::pin(async move {
            let effort = self.effort(name, demand).await?;
            let mut look = in_remote_store(self.reader.look(name, Some(&mut receipt.memory), effort)).await?;
            if let Some(register) = register {
                in_remote_store(self.reader.add_to_values(name, &mut look, register, effort)).await?;
            }
            let (values, pages) = look.into_pages(self.reader.clone(), name, &path, from, time_to_read(demand));
            Ok(OpenObject { values, pages })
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
            let flight = self.begin(&name).await;
            self.write((flight, None, None), &name, delta, Found::default(), (demand, effort)).await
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
        after: Option<&'a Posting>,
        limit: usize,
        _: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<DatedPosting>> {
        let (shards, effort) = (self.options.entry_shards, Effort::LISTING);
        Box::pin(in_remote_store(async move {
            let found = match range {
                IndexRange::Keys { .. } => self.writer.names.postings(bucket, range, after, limit, effort).await?,
                IndexRange::Terms { .. } => postings(&self.reader, shards, bucket, range, after, limit, effort).await?,
            };
            Ok(found.into_iter().map(|posting| (posting, None)).collect())
        }))
    }
}
