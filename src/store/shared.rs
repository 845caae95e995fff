//! What a store must do if several servers write to it.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::{Demand, StoreFuture};
use crate::domain::cell::CellKey;
use crate::domain::context::CausalContext;
use crate::domain::dot::Time;
use crate::domain::key::ObjectName;
use crate::support::receipt::StoreError;

pub(crate) trait SharedStore: Sync {
    /// Decides where the store keeps the objects of a bucket type, by the number of its replicas. The engine calls this
    /// before the type is used. The decision never changes.
    fn settle_type<'a>(&'a self, bucket_type: &'a Bytes, replicas: u32) -> StoreFuture<'a, ()>;

    /// Notes the context that a client has sent for an object. It shows which writes of other servers are complete.
    fn note_seen(&self, name: &ObjectName, context: &CausalContext);

    /// The store refuses an update whose names and values alone have more bytes.
    fn update_bytes_max(&self) -> usize;

    /// The greatest difference between the clocks of two servers.
    fn clock_skew_max(&self) -> Duration;

    /// Whether conditional writes exclude those of other servers.
    fn has_global_conditions(&self) -> bool;

    /// Whether a server is running that does not maintain indexes on fields.
    fn has_older_servers(&self) -> StoreFuture<'_, bool>;

    /// Whether only the servers of another datacenter may write.
    fn has_datacenter_conflict(&self) -> bool;

    fn shared_records(&self) -> &dyn SharedRecords;

    fn recovery(&self) -> &dyn Recovery;

    /// `None` unless several datacenters accept writes independently.
    fn datacenters(&self) -> Option<&dyn OtherDatacenters>;
}

/// Keeps this server's copy of the records current while other servers change them.
pub(crate) trait SharedRecords: Sync {
    /// Whether the copy was current a short time ago.
    fn are_known(&self) -> bool;

    /// Afterwards, [the records](super::RecordStore::records) have each change that any server acknowledged before this call.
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

/// Removes the values of an object that have lost a race between two servers.
pub(crate) type ResolveRace = dyn Fn(ObjectName) -> StoreFuture<'static, ()> + Send + Sync;

pub(crate) type VisitName<'a> = &'a mut (dyn FnMut(ObjectName) -> Result<(), StoreError> + Send);

/// Removes the stale keys that a crash between the steps of a write can leave in listings and indexes.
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

    /// Notes that this server has given up resolving a race.
    fn note_abandoned(&self);
}

/// Releases a claim when it is dropped, unless a write has used the claim.
pub(crate) type PreparedClaim<'a> = Box<dyn Send + Sync + 'a>;

/// The other datacenters that accept writes independently. A read may lack their writes.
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

/// Sends a local write to the replicas of all datacenters.
pub(crate) trait Replication: Send + Sync {
    /// Call this under the object's lock, and await the result after releasing the lock.
    fn send(&mut self) -> StoreFuture<'_, ()>;
}
