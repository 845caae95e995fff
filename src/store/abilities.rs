//! What only some stores can do. Each ability is a small trait, and the engine has a way without it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::change_log::ChangeLog;
use super::expiry_queue::ExpiryQueue;
use super::fence::{Entered, Fence};
use super::maps::MapDelta;
use super::transactions::Transactions;
use super::used_keys::UsedKeys;
use super::{Demand, OpenObject, StoreFuture};
use crate::domain::cell::{Cell, CellKey};
use crate::domain::context::CausalContext;
use crate::domain::dot::Time;
use crate::domain::expiry::{Expiry, Lifetime};
use crate::domain::idempotency::UsedKey;
use crate::domain::index::{IndexRange, Posting};
use crate::domain::key::{BucketName, ObjectName};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::top::snapshot::DiskUsage;

/// The abilities of a store.
#[derive(Clone, Copy, Default)]
pub(crate) struct Abilities<'a> {
    pub(crate) ages: Option<&'a dyn Ages>,
    pub(crate) deadlines: Option<&'a dyn Deadlines>,
    pub(crate) expiry_queue: Option<&'a dyn ExpiryQueue>,
    pub(crate) clocks: Option<&'a dyn Clocks>,
    pub(crate) shared_records: Option<&'a dyn SharedRecords>,
    pub(crate) recovery: Option<&'a dyn Recovery>,
    pub(crate) used_keys: Option<&'a dyn UsedKeys>,
    pub(crate) transactions: Option<&'a dyn Transactions>,
    pub(crate) change_log: Option<&'a dyn ChangeLog>,
    pub(crate) disk: Option<&'a dyn Disk>,
    pub(crate) bucket_sizes: Option<&'a dyn BucketSizes>,
    pub(crate) datacenters: Option<&'a dyn OtherDatacenters>,
    /// Only the store of a server with an archive has one.
    pub(crate) fence: Option<&'a Arc<Fence>>,
    /// The store refuses an update whose names and values alone have more bytes.
    pub(crate) update_bytes_max: Option<usize>,
    /// Whether other servers write too, and the condition of a write does not exclude theirs.
    pub(crate) has_local_conditions: bool,
    /// Whether servers write in another datacenter although only one may. `None` if the store has no datacenters.
    pub(crate) has_datacenter_conflict: Option<bool>,
}

impl<'a> Abilities<'a> {
    /// Passes the fence, if there is one. The caller keeps the result until its write is made.
    ///
    /// # Errors
    /// While it is closed.
    pub(crate) fn enter(self) -> Result<Option<Entered<'a>>, StoreError> {
        self.fence.map(|fence| fence.enter()).transpose()
    }

    /// See [`Fence::check_fresh`].
    pub(crate) fn check_fresh(self) -> Result<(), StoreError> {
        self.fence.map_or(Ok(()), |fence| fence.check_fresh())
    }

    /// # Errors
    /// When the store cannot keep them.
    pub(crate) fn used_keys(self) -> Result<&'a dyn UsedKeys, StoreError> {
        self.used_keys.ok_or_else(|| StoreError::failed("this store does not support idempotency keys"))
    }

    /// # Errors
    /// When the store has none.
    pub(crate) fn transactions(self) -> Result<&'a dyn Transactions, StoreError> {
        self.transactions.ok_or(StoreError::NoTransactions)
    }

    /// Waits until the fence is open, if there is one.
    pub(crate) async fn unfenced(self) {
        if let Some(fence) = self.fence {
            fence.opened().await;
        }
    }
}

/// Helps a server to cope with a wrong clock.
pub(crate) trait Clocks: Sync {
    /// Whether the clock agrees with those of the store, if the store has any.
    fn has_right_time(&self) -> bool;

    /// Asks for grants of another actor, because the times of the current one are far ahead of `now`.
    ///
    /// # Errors
    /// When the store takes no writes.
    fn replace_actor(&self, now: Time) -> Result<(), StoreError>;
}

/// Needs space on the disk of the data directory.
pub(crate) trait Disk: Sync {
    /// Whether others may write so many bytes there.
    fn can_spare(&self, bytes: u64) -> bool;
}

/// Knows where its data is on disk.
pub(crate) trait BucketSizes: Sync {
    /// Estimates the disk space of the largest buckets. The cost is bounded, however large the store is.
    fn estimate(&self) -> StoreFuture<'static, DiskUsage>;
}

/// Releases a claim when it is dropped, unless a write has used the claim.
pub(crate) type PreparedClaim<'a> = Box<dyn Send + Sync + 'a>;

/// Has replicas in other datacenters that accept writes independently. A read may lack their writes.
pub(crate) trait OtherDatacenters: Sync {
    /// Afterwards, reads of [the object's values](crate::domain::selection::Selection::values) include every write that
    /// any datacenter acknowledged before this call. So do reads of the deadline `register`.
    ///
    /// # Errors
    /// When a datacenter is unreachable.
    fn consult<'a>(&'a self, name: &'a ObjectName, register: Option<&'a CellKey>) -> StoreFuture<'a, ()>;

    /// Claims an object and [consults](Self::consult) the other datacenters, so that its next conditional write reads only
    /// local replicas. The caller excludes this server's other conditional writes.
    fn prepare_claim<'a: 'b, 'b>(
        &'a self,
        name: &'b ObjectName,
        register: Option<&'b CellKey>,
        demand: Demand,
    ) -> StoreFuture<'b, PreparedClaim<'a>>;

    /// Afterwards, this datacenter has the cells that a context lists.
    ///
    /// # Errors
    /// When they may be in an unreachable datacenter.
    fn fetch_listed<'a>(
        &'a self,
        name: &'a ObjectName,
        context: &'a CausalContext,
        demand: Demand,
    ) -> StoreFuture<'a, ()>;

    /// Like [`fetch_listed`](Self::fetch_listed), but also tries to fetch the plain values that the context covers, so
    /// that a put or delete can remove their index entries. `None` stands for the object's current context. Returns the
    /// context to write with.
    fn fetch_replaced<'a>(
        &'a self,
        name: &'a ObjectName,
        context: Option<CausalContext>,
        demand: Demand,
    ) -> StoreFuture<'a, CausalContext>;

    /// Prepares the replication of a write, if its demand includes the replicas of other datacenters.
    ///
    /// # Errors
    /// When it does, and a replica does not respond.
    fn check_replicas<'a>(
        &'a self,
        name: &'a ObjectName,
        demand: Demand,
    ) -> StoreFuture<'a, Option<Box<dyn Replication + 'a>>>;

    /// Whether an earlier write with an unknown outcome must be resolved before the next write to this object.
    fn is_in_doubt(&self, name: &ObjectName) -> bool;

    /// Resolves that write, if there is one.
    fn resolve_doubt<'a>(&'a self, name: &'a ObjectName, timeout: Duration) -> StoreFuture<'a, ()>;

    /// Copies a whole object to all replicas, if a demand includes those of other datacenters.
    fn replicate<'a>(&'a self, name: &'a ObjectName, demand: Demand) -> StoreFuture<'a, ()>;

    /// Waits until every write to the selected bucket types that another datacenter acknowledged before this call has
    /// arrived and has its feed entries. Returns false once those types [are behind](DatacenterStatus::is_behind).
    fn wait_for_writes<'a>(&'a self, is_selected: &'a (dyn Fn(&Bytes) -> bool + Sync)) -> BoxFuture<'a, bool>;

    /// The time up to which reads of an object include the acknowledged writes of all datacenters.
    fn complete_until(&self, name: &ObjectName) -> Time;

    /// A number that differs between datacenters, and changes when writes have arrived without feed entries.
    fn feed_history(&self) -> u64;

    fn status(&self) -> DatacenterStatus;
}

/// How far this datacenter has caught up with the writes of the others.
#[derive(Clone, Debug, Default)]
pub(crate) struct DatacenterStatus {
    pub(crate) others: Vec<String>,
    pub(crate) unreachable: Vec<String>,
    /// All acknowledged writes up to this time have arrived, and have their feed entries.
    pub(crate) complete_until: Option<Time>,
    pub(crate) lag: Duration,
    pub(crate) scan: Option<Scan>,
    /// Describes one failure for each bucket type that has data which cannot be copied.
    pub(crate) failures: Vec<String>,
    /// Whether a datacenter is unreachable, a scan is needed, or the lag is well above normal.
    pub(crate) is_behind: bool,
}

/// The state of a comparison of all objects between the datacenters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scan {
    /// A server that does not record its writes for other datacenters still has a lease.
    WaitsForUpgrade,
    /// The clocks of the datacenters differ too much.
    WaitsForClocks,
    Running,
}

/// Fills a new store before it is opened. This is fastest for what comes in the store's own order.
pub(crate) trait BulkLoad {
    /// Adds keys that no other call has.
    ///
    /// # Errors
    /// When they cannot be written.
    fn put_map(&mut self, delta: &MapDelta) -> Result<(), StoreError>;

    /// Adds live cells to an object. The calls for one object must follow each other.
    ///
    /// # Errors
    /// When they cannot be written.
    fn put_cells(&mut self, name: ObjectName, cells: Vec<Cell>) -> Result<(), StoreError>;

    /// # Errors
    /// When it cannot be written.
    fn put_used_key(&mut self, key: &UsedKey) -> Result<(), StoreError>;
}

/// Removes the values of an object that have lost a race between two servers.
pub(crate) type ResolveRace = dyn Fn(ObjectName) -> StoreFuture<'static, ()> + Send + Sync;

pub(crate) type VisitName<'a> = &'a mut (dyn FnMut(ObjectName) -> Result<(), StoreError> + Send);

/// Writes in several steps, so a server that crashes can leave a stale key in listings and indexes.
pub(crate) trait Recovery: Sync {
    /// Call this before the first write, so that other servers can notice a crash of this one.
    ///
    /// # Errors
    /// When the store does not answer.
    fn announce(&self) -> StoreFuture<'_, ()>;

    /// Removes what unfinished writes of any server have left, until the store is closed.
    fn run<'a>(&'a self, resolve: &'a ResolveRace) -> BoxFuture<'a, ()>;

    /// Visits the names of stored objects, including those with only tombstones, which listings and snapshots omit. It
    /// skips names that the store has truncated, and may visit names without an object.
    ///
    /// # Errors
    /// When the scan or the visitor fails.
    fn scan_objects<'a>(&'a self, visit: VisitName<'a>) -> StoreFuture<'a, ()>;

    /// Notes that a write may have lost or won a race, which this server will resolve in about a minute.
    fn note_postponed(&self);

    /// Notes that it has given up on that.
    fn note_abandoned(&self);
}

/// Has records that other servers change too. So its copy of them may be stale.
pub(crate) trait SharedRecords: Sync {
    /// Afterwards, [the records](super::StoreBase::records) have each change that any server acknowledged before this call.
    ///
    /// # Errors
    /// When they cannot be read.
    fn refresh(&self) -> StoreFuture<'_, ()>;

    /// The version of the records that a request which begins now must go by, and the time until which it should wait
    /// for them. This is cheap, and waits only briefly for a database that does not answer.
    fn due(&self) -> BoxFuture<'_, (u64, Instant)>;

    /// Waits until the version that this server knows is [due](Self::due) at all servers.
    fn propagate(&self) -> BoxFuture<'_, ()>;
}

/// Supports the deadlines of objects.
pub(crate) trait Deadlines: Sync {
    /// Opens a whole object, and adds the cells of its deadline `register` to the values from the same read.
    ///
    /// # Errors
    /// When the object cannot be read.
    fn open_with<'a>(
        &'a self,
        name: &'a ObjectName,
        register: &'a CellKey,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject>;

    /// Whether the store is shared with a running server whose release ignores deadlines.
    ///
    /// # Errors
    /// When the servers of some datacenter cannot be listed.
    fn has_old_servers(&self) -> StoreFuture<'_, bool>;
}

/// Tells when objects expire. The cost depends on an object's size only if its deadline is in user metadata.
pub(crate) trait Ages: Sync {
    /// For each key, the lifetime of its object. Keys may repeat.
    ///
    /// # Errors
    /// When an object cannot be read.
    fn lifetimes<'a>(
        &'a self,
        bucket: &BucketName,
        keys: &mut dyn Iterator<Item = &[u8]>,
        expiry: &'a Expiry,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Option<Lifetime>>>;

    /// Does the same as [`Store::postings`](super::Store::postings). A posting may come with a time that is not after its object's last write.
    ///
    /// # Errors
    /// When they cannot be read.
    fn dated_postings<'a>(
        &'a self,
        bucket: &'a BucketName,
        range: &'a IndexRange,
        after: Option<&'a Posting>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<(Posting, Option<Duration>)>>;
}

/// Sends a local write to the replicas of all datacenters.
pub(crate) trait Replication: Send + Sync {
    /// Call this under the object's lock, and await the result after releasing the lock.
    fn send(&mut self) -> StoreFuture<'_, ()>;
}
