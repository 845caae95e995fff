//! Job: keep cells. A store reads the cells that an operation needs, commits deltas, and lists names.
//! Knows: the domain's cells, floors and deltas, and their rows.
//! Must not know: operations, requests, the engine above it, any protocol.
//!
//! # The contract of every store
//!
//! - A delta is applied as a whole or not at all. Reads see it once `commit` has returned. The caller passes in a
//!   [`Receipt`], which resolves once the delta is durable.
//! - Every read takes a receipt too. The receipt notes the writes that the read has seen, even if the read fails. Once
//!   it resolves, the result may be passed on to others.
//! - A read takes the memory for large plain values from its receipt before it loads them, and may wait for that.
//! - A reader that rests between two pages holds nothing that writers need.
//! - Times are issued under a [`Grant`]. Nothing is written under a grant that has ended.
//! - No two deltas have the same dot, even if they change different objects. For each object, the times of one actor
//!   rise. So a put replaces the cell that its actor already has at the same key.
//! - A delta may [merge](Delta::merging) cells of other writers. They keep their dots, and may arrive in any order and
//!   more than once. The latest cell of each actor at a key counts.
//! - A server makes its updates of one object one after another. It holds the lock of the object from the read until
//!   the write is made. Reads may run at any time.
//! - A write that has begun is completed, even if its future is dropped. If writes take time, the store makes them in
//!   tasks of its own. Later writes of the object, and reads that prepare a write, then wait for them.
//! - Every delta with cells of a data type also writes the presence cell of the root. That cell says whether the object
//!   has a data type. Only a floor of the root's subtree removes it.
//! - Reads return live cells only. These are the cells that no floor covers.
//! - An object is in an index under the terms of all its values, as soon as its delta is visible.
//! - An object is listed as long as it has a data type, or a value that is no tombstone.
//! - Records change by compare and set. If other servers can change them too, the store reports these changes.
//!
//! # With one server that writes
//!
//! - A read shows the state of one moment, even if it continues page by page.
//! - Writes become durable in their order. So after a crash, the store has all writes up to one of them, and none after
//!   it.
//! - A store may call writes durable before they are on disk. Then a power failure may take the last ones. It never
//!   takes a write whose receipt has [waited for the disk](Receipt::wait_for_sync), nor an earlier one.
//! - The store deletes a floor once everything that it covers is deleted. It has received all writes in its context by
//!   then, and none of them arrives again.
//! - After a write that failed, or may have failed, the store takes no more writes. All later ones get
//!   [`StoreError::ReadOnly`]. If the error says that [the disk is full](StoreError::is_disk_full), that ends once
//!   there is room. The writes whose outcome was unknown then become durable, before any later one.
//!
//! # With several servers that write
//!
//! - Each server writes as an actor of its own. Two servers may update the same object, and neither has seen the update
//!   of the other.
//! - A cell may arrive after the floor that covers it, and is not live then either. So the store keeps floors for as
//!   long as such cells may arrive.
//! - Reads see all of a delta once its `commit` has returned. Before that they may see a part of it.
//! - A snapshot shows each object at a moment of its own, which comes after the request for the snapshot.
//! - If a write fails, or its outcome is unknown, other requests go on as before.

mod abilities;
mod backoff;
pub(crate) mod cassandra;
pub(crate) mod change_log;
mod datacenter_report;
pub(crate) mod embedded;
mod encoding;
pub(crate) mod expiry_queue;
mod fence;
mod grant;
pub(crate) mod map_copies;
pub(crate) mod maps;
pub(crate) mod memory;
pub(crate) mod pacing;
mod partition;
pub(crate) mod records;
pub(crate) mod transactions;
pub(crate) mod used_keys;
pub(crate) mod write_budget;

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

use crate::domain::cell::{Cell, CellKey, Path};
use crate::domain::context::CausalContext;
use crate::domain::datatype::value::{Folder, Full, ValueSink};
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::idempotency::UsedKey;
use crate::domain::index::{IndexRange, Posting};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::quorum::Level;
use crate::domain::selection::{LiveCells, Selection};
use crate::domain::{object, object_size};
use crate::store::partition::{PartitionEntry, PartitionState};
use crate::store::write_budget::WriteBudget;
use crate::support::budget::Allowance;
use crate::support::receipt::Receipt;
use crate::support::telemetry::measure::Measure;

pub(crate) use self::abilities::{
    Abilities, Ages, BucketSizes, BulkLoad, Clocks, DatacenterStatus, Deadlines, Disk, OtherDatacenters, PreparedClaim,
    Recovery, Replication, ResolveRace, Scan, SharedRecords,
};
pub(crate) use self::backoff::Backoff;
pub(crate) use self::fence::{Fence, FenceReason};
pub(crate) use self::grant::Grant;

pub(crate) use crate::support::{receipt::StoreError, telemetry::measure::DurableCounts};

/// The name of the record with users and permissions.
pub(crate) const SECURITY_RECORD: &[u8] = records::SECURITY.as_bytes();

/// The file in a data directory whose time is that of the last backup.
pub(crate) const LAST_BACKUP_FILE: &str = "LAST_BACKUP";
/// The file in a data directory that has a recent jump of the clock.
pub(crate) const CLOCK_FILE: &str = "CLOCK";

/// The folder of the search indexes in a data directory. No store reads or copies it.
pub(crate) const SEARCH_DIR: &str = "search";

/// Objects that have only tombstones, with their contexts, and the place from which the search goes on, if it does.
type TombstonePage = (Vec<(ObjectName, CausalContext)>, Option<Bytes>);

/// Returns the key of the register that holds the deadlines in a bucket, if there is one.
type RegisterOf<'a> = &'a (dyn Fn(&BucketName) -> Option<CellKey> + Sync);

/// The result of the asynchronous methods of a store.
pub(crate) type StoreFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// The demand of a request on a store that has replicas on other servers. A store with a single replica always meets
/// it.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// The number of replicas that must take part.
    pub level: Level,
    /// The time that the operation may take from now on.
    pub timeout: Duration,
    /// Whether the write depends on a condition, so that no other such write should come in between.
    pub is_conditional: bool,
}

/// Turns the cells that were read into the delta of a request, if it writes anything. The store calls it once.
pub(crate) type Resolve<'a> = &'a mut (dyn FnMut(LiveCells) -> Option<Delta> + Send);

/// The common part of stores for objects and for maps: an identity, records, a budget for writes, and durability.
pub trait StoreBase: Send + Sync + 'static {
    /// A number that no other store has.
    fn identity(&self) -> u64;

    /// The budget for writes, if there is a limit. A writer must take a permit before it writes objects or maps. The
    /// store keeps writes in memory until they are in its tables, and the permits limit this memory.
    fn write_budget(&self) -> Option<&WriteBudget>;

    /// Whether writes count as durable before they are on disk. Until then a power failure may take them.
    fn answers_before_sync(&self) -> bool {
        false
    }

    /// Makes the store sync all previous writes at once.
    fn hasten_sync(&self) {}

    /// The reason why the store takes no writes. `None` if it takes them. [A full disk](StoreError::is_disk_full) may
    /// pass, and any other reason lasts until a restart.
    fn failure(&self) -> Option<StoreError>;

    /// The reason why the store cannot be used now. It may pass. `None` if the store can be used.
    fn problem(&self) -> Option<String> {
        self.failure().map(|failure| failure.to_string()).or_else(|| self.write_budget()?.stall())
    }

    /// The number of durable writes and of syncs since the store was opened.
    fn durable_counts(&self) -> DurableCounts;

    /// The figures of the store for `ombak status`.
    fn measures(&self) -> Vec<Measure>;

    /// All records. They are small named values, such as bucket types and properties. They are not objects.
    fn records(&self) -> StoreFuture<'_, Records>;

    /// Writes a record, or removes it, and returns the version of the records afterwards.
    ///
    /// With `since`, the write takes place only if no record was changed after that version, and it raises the version.
    /// Without `since`, it always takes place, and the version stays. This is for records that only one server uses.
    ///
    /// # Errors
    /// [`StoreError::Overtaken`] when another change came before.
    fn put_record<'a>(
        &'a self,
        key: Bytes,
        value: Option<Bytes>,
        since: Option<u64>,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, u64>;

    /// Receives the version of the records whenever they may have a change that its writer does not know of: one of
    /// another server, or one whose outcome was unknown. `None` if there are no such changes.
    fn record_changes(&self) -> Option<watch::Receiver<u64>> {
        None
    }

    /// Whether this server knows the records as other servers have changed them. When it has not reached the database for
    /// a while, its records may be out of date.
    fn knows_records(&self) -> bool {
        true
    }

    /// What only some stores can do.
    fn abilities(&self) -> Abilities<'_> {
        Abilities::default()
    }

    /// Makes all previous writes durable, and stops the store. Later writes fail.
    fn close(&self);
}

/// A store of objects. The documentation of this module is its contract.
pub trait Store: StoreBase {
    /// The right to issue times up to `needed` at least, and usually later ones. Callers ask again before they have
    /// used up the grant. This does no I/O and never waits.
    ///
    /// A grant may end early. A write of its actor then fails with [`StoreError::NotGranted`], and the next grant has
    /// another actor.
    ///
    /// # Errors
    /// When the store may not issue times.
    fn grant(&self, needed: Time) -> Result<Grant, StoreError>;

    /// Whether an update of a data type looks for tombstones of the object, and replaces them. If a read costs more
    /// than a write, tombstones stay until the reaper removes them. Clients never see them.
    fn has_eager_tombstones(&self) -> bool {
        true
    }

    /// Searches a part of the objects for those that have only tombstones. `after` is the place that the last call has
    /// returned. A store that cannot afford the search finds none.
    ///
    /// # Errors
    /// When the objects cannot be read. Damaged ones are passed over.
    fn tombstones(&self, _after: Option<Bytes>) -> StoreFuture<'_, TombstonePage> {
        Box::pin(std::future::ready(Ok((Vec::new(), None))))
    }

    /// Gives back the disk space of deleted and replaced data. Returns the size of the data before and after, in bytes,
    /// or `None` if the store leaves this to a database.
    ///
    /// # Errors
    /// When the store takes no writes or is damaged, or when its disk is too full.
    fn compact(&self) -> StoreFuture<'_, Option<(u64, u64)>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Flushes all previous writes to tables, and keeps the files of the current tables until the result is dropped.
    /// `None` if the store has no tables of its own.
    ///
    /// # Errors
    /// When the store cannot flush.
    fn pin_tables(&self) -> StoreFuture<'_, Option<Box<dyn Send>>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Decides where the store keeps the objects of a bucket type, by the number of its replicas. The engine calls this
    /// before the type is used. The decision never changes.
    ///
    /// # Errors
    /// When the store cannot write the decision down.
    fn settle_type<'a>(&'a self, _bucket_type: &'a Bytes, _replicas: u32) -> StoreFuture<'a, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Notes the context that a client has sent for an object. If several servers write, the store learns from it which
    /// of their writes are complete.
    fn note_seen(&self, _name: &ObjectName, _context: &CausalContext) {}

    /// Reads the selected live cells of an object.
    ///
    /// # Errors
    /// When they cannot be read.
    fn read<'a>(
        &'a self,
        name: &'a ObjectName,
        selections: &'a [Selection],
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Seen>;

    /// Opens an object, to read its data type page by page. The pages have the cells at or under `path`, without those
    /// before `from`.
    ///
    /// # Errors
    /// When the object cannot be read.
    fn open_object<'a>(
        &'a self,
        name: &'a ObjectName,
        path: Path,
        from: Option<CellKey>,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject>;

    /// All objects at the moment when this returns. Even if the caller reads them for hours, others can write. A
    /// snapshot holds memory for one page. On disk it holds at most the space of the store at that moment. All writes
    /// in it are durable. But once a write has failed, it may also have the last writes, whose outcome is unknown.
    ///
    /// # Errors
    /// When the store is closed.
    fn snapshot(&self) -> StoreFuture<'_, Box<dyn Snapshot>>;

    /// The state of an object in the store.
    ///
    /// # Errors
    /// When the object cannot be read.
    fn inspect<'a>(
        &'a self,
        name: &'a ObjectName,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, ObjectState>;

    /// Writes the delta of one request.
    ///
    /// # Errors
    /// When the delta was not written, or when that is [not certain](StoreError::is_certain).
    fn commit<'a>(
        &'a self,
        name: ObjectName,
        delta: Delta,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, ()>;

    /// Reads an object, has `resolve` turn the cells into the effect of a request, and writes that. This is `read` and
    /// `commit` in one, so that a store need look for the object only once. It may leave out plain values, and tell their size
    /// alone ([`Content::unread_bytes`](crate::domain::content::Content::unread_bytes)).
    ///
    /// # Errors
    /// Those of `read` and of `commit`.
    fn update<'a>(
        &'a self,
        name: &'a ObjectName,
        selections: Vec<Selection>,
        demand: Demand,
        receipt: &'a mut Receipt,
        resolve: Resolve<'a>,
    ) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let seen = self.read(name, &selections, demand, receipt).await?;
            match resolve(seen.cells) {
                Some(delta) => self.commit(name.clone(), delta, demand, receipt).await,
                None => Ok(()),
            }
        })
    }

    /// Up to `limit` keys of a bucket that follow `after`, in the store's own order. Fewer than `limit` means that
    /// there are no more.
    ///
    /// # Errors
    /// When they cannot be read.
    fn keys<'a>(
        &'a self,
        bucket: &'a BucketName,
        after: Option<&'a Bytes>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>>;

    /// Up to `limit` buckets of a type that hold a listed key and follow `after`. Fewer than `limit` means that there
    /// are no more.
    ///
    /// # Errors
    /// When they cannot be read.
    fn buckets<'a>(
        &'a self,
        bucket_type: &'a Bytes,
        after: Option<&'a Bytes>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>>;

    /// Up to `limit` postings of a range that follow `after`, in the order of the index. `after` need not be in the
    /// index. Fewer than `limit` means that there are no more. The cost follows the number of postings that are
    /// returned.
    ///
    /// # Errors
    /// When they cannot be read.
    fn postings<'a>(
        &'a self,
        bucket: &'a BucketName,
        range: &'a IndexRange,
        after: Option<&'a Posting>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Posting>>;
}

/// The memory of the plain values among some cells, in bytes.
fn values_bytes(cells: &LiveCells) -> usize {
    cells.siblings().map(|(_, content)| object_size::content_bytes(content)).sum()
}

/// All records of a store at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records {
    /// The version. It rises with every change that names a version.
    pub version: u64,
    /// The records: names and values.
    pub records: Vec<(Bytes, Bytes)>,
}

/// The result of a read of an object.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Seen {
    /// The live cells that were selected.
    pub cells: LiveCells,
    /// The context for the client, if [`Selection::values`] was selected. If several servers write, it may lack writes
    /// that the cells show. It never covers a write that they do not show.
    pub context: CausalContext,
}

impl Seen {
    /// The cells of one moment, from a store that has all writes up to then.
    pub fn at_one_moment(cells: LiveCells) -> Self {
        let context = object::context_of(&cells);
        Self { cells, context }
    }
}

/// An object that is being read. It shows the state of one moment, even if the reader takes long.
pub struct OpenObject {
    /// The object's plain values and the presence of its data type, as [`Selection::values`] selects them.
    pub values: LiveCells,
    /// The live cells of its data type. The presence of the root is in `values` instead.
    pub pages: Box<dyn CellPages>,
}

/// All objects, records and Atomix maps of one moment.
pub trait Snapshot: Send {
    /// The next object, in the store's own order. `None` at the end. If the future is dropped, an object may be
    /// skipped.
    ///
    /// # Errors
    /// When the object is damaged. The objects after it can still be read.
    fn next(&mut self) -> StoreFuture<'_, Option<(ObjectName, OpenObject)>>;

    /// Does the same, and takes the memory for the object's plain values first.
    ///
    /// # Errors
    /// Those of [`next`](Self::next).
    fn next_within<'a>(&'a mut self, _memory: &'a mut Allowance) -> StoreFuture<'a, Option<(ObjectName, OpenObject)>> {
        self.next()
    }

    /// Like [`next_within`](Self::next_within), but adds the cells of the bucket's deadline register to the values.
    ///
    /// # Errors
    /// Those of [`next`](Self::next).
    fn next_with_deadline<'a>(
        &'a mut self,
        memory: &'a mut Allowance,
        register_of: RegisterOf<'a>,
    ) -> StoreFuture<'a, Option<(ObjectName, OpenObject)>> {
        Box::pin(async move {
            match self.next_within(memory).await? {
                Some((name, _)) if register_of(&name.bucket).is_some() => {
                    Err(StoreError::failed("this store's snapshots do not include deadlines"))
                }
                next => Ok(next),
            }
        })
    }

    /// The names and values of all records.
    ///
    /// # Errors
    /// When they cannot be read, or the snapshot is not fit for a backup.
    fn records(&mut self) -> StoreFuture<'_, Vec<(Bytes, Bytes)>> {
        Box::pin(std::future::ready(Err(StoreError::failed("this store's snapshots do not include metadata records"))))
    }

    /// The partitions of the Atomix maps that have ever been written, in order.
    ///
    /// # Errors
    /// When they cannot be read.
    fn map_partitions(&mut self) -> StoreFuture<'_, Vec<PartitionState>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// The identity of the data directory in which the Atomix maps were first written, or 0 if the store keeps no maps.
    ///
    /// # Errors
    /// When it cannot be read.
    fn map_origin(&self) -> Result<u64, StoreError> {
        Ok(0)
    }

    /// The next key of the Atomix maps, partition by partition, with the removed ones. `None` at the end.
    ///
    /// # Errors
    /// When it cannot be read.
    fn next_map_entry(&mut self) -> StoreFuture<'_, Option<PartitionEntry>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// The next idempotency keys; none at the end. Call this after the last object, so that no write lacks its key.
    ///
    /// # Errors
    /// When they cannot be read.
    fn next_used_keys(&mut self) -> StoreFuture<'_, Vec<UsedKey>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// An estimate of how much was read, if the store knows its size.
    fn percent_read(&self) -> Option<u8> {
        None
    }
}

/// The state of an object in its store. Large plain values may be left out, as in [`Store::update`].
pub struct ObjectState {
    /// The object's plain values and the presence of its data type, as [`Selection::values`] selects them.
    pub values: Seen,
    /// The layout of its cells.
    pub layout: Layout,
    /// The number of floors. Each is kept until everything that it covers is deleted.
    pub floors: u32,
}

/// The layout of an object's cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// All cells are in one row.
    Packed,
    /// Each cell has a row of its own.
    Spread,
}

/// What a store knows of the next page before it reads it.
pub(crate) struct Ahead {
    /// The memory that its large cells take, or zero.
    pub(crate) bytes: usize,
}

/// Cells that are read page by page.
pub trait CellPages: Send {
    /// The next cells, in the order of their keys and then of their actors. The list is empty at the end. If the future
    /// is dropped, cells may be skipped.
    ///
    /// # Errors
    /// When they cannot be read.
    fn next(&mut self) -> StoreFuture<'_, Vec<Cell>>;

    /// Tells of large cells in the next page, so that the caller can get the memory for them first.
    fn ahead(&self) -> Ahead {
        Ahead { bytes: 0 }
    }

    /// Continues at `field`. The last page must have ended inside an earlier field of the same map. By default this does
    /// nothing, so the caller must ignore any cells before `field`.
    ///
    /// # Errors
    /// When the cells cannot be read.
    fn skip_to(&mut self, _field: &Path) -> Result<(), StoreError> {
        Ok(())
    }

    /// Gives the next cells to a folder instead. Returns whether more may follow. A store can do this without making
    /// the cells.
    ///
    /// # Errors
    /// When they cannot be read.
    fn fold<'a>(
        &'a mut self,
        folder: &'a mut Folder<'_, dyn ValueSink + Send + '_>,
    ) -> StoreFuture<'a, Result<bool, Full>> {
        Box::pin(async move {
            let page = self.next().await?;
            Ok(page.iter().try_for_each(|cell| folder.push(cell)).map(|()| !page.is_empty()))
        })
    }

    /// The context for the client. It covers no write that these pages or later reads lack. If several servers write, it
    /// may leave out the latest writes until all pages have been read.
    fn seen(&self) -> CausalContext;
}
