//! The part of a store that reads, writes and lists objects.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;

use super::partition::{PartitionEntry, PartitionState};
use crate::domain::cell::{Cell, CellKey, Path};
use crate::domain::context::CausalContext;
use crate::domain::datatype::value::{Folder, Full, ValueSink};
use crate::domain::delta::Delta;
use crate::domain::expiry::{Expiry, Lifetime};
use crate::domain::idempotency::UsedKey;
use crate::domain::index::{IndexRange, Order, Posting};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::quorum::Level;
use crate::domain::selection::{LiveCells, Selection};
use crate::domain::{object, object_size};
use crate::support::budget::Allowance;
use crate::support::receipt::{Receipt, StoreError};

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

/// Returns the key of the register that holds the deadlines in a bucket, if there is one.
pub(super) type RegisterOf<'a> = &'a (dyn Fn(&BucketName) -> Option<CellKey> + Sync);

/// A posting, and a time that is not after the last write of its object, if the store knows one.
pub(crate) type DatedPosting = (Posting, Option<Duration>);

pub trait Objects: Send + Sync + 'static {
    /// Reads the selected live cells of an object.
    fn read<'a>(
        &'a self,
        name: &'a ObjectName,
        selections: &'a [Selection],
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Seen>;

    /// Opens an object, to read a range of its data type page by page. The same read adds the cells of a deadline
    /// `register` to the object's values.
    fn open_object<'a>(
        &'a self,
        name: &'a ObjectName,
        range: CellRange,
        register: Option<&'a CellKey>,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, OpenObject>;

    /// The state of an object in the store.
    fn inspect<'a>(
        &'a self,
        name: &'a ObjectName,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, ObjectState>;

    /// For each key, the lifetime of its object. Keys may repeat. The cost depends on an object's size only if its
    /// deadline is in user metadata.
    fn lifetimes<'a>(
        &'a self,
        bucket: &BucketName,
        keys: &mut dyn Iterator<Item = &[u8]>,
        expiry: &'a Expiry,
        demand: Demand,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Option<Lifetime>>>;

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
    ) -> StoreFuture<'a, ()>;

    /// Up to `limit` keys of a bucket that follow `after`, in the store's own order. Fewer than `limit` means that
    /// there are no more.
    fn keys<'a>(
        &'a self,
        bucket: &'a BucketName,
        after: Option<&'a Bytes>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>>;

    /// Up to `limit` buckets of a type that hold a listed key and follow `after`. Fewer than `limit` means that there
    /// are no more.
    fn buckets<'a>(
        &'a self,
        bucket_type: &'a Bytes,
        after: Option<&'a Bytes>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<Bytes>>;

    /// Up to `limit` postings of a range that follow `after` in the given order. `after` need not be in the
    /// index. Fewer than `limit` means that there are no more. The cost follows the number of postings that are
    /// returned.
    fn postings<'a>(
        &'a self,
        bucket: &'a BucketName,
        range: &'a IndexRange,
        order: Order,
        after: Option<&'a Posting>,
        limit: usize,
        receipt: &'a mut Receipt,
    ) -> StoreFuture<'a, Vec<DatedPosting>>;

    /// All objects at the moment when this returns. Even if the caller reads them for hours, others can write. A
    /// snapshot holds memory for one page. On disk it holds at most the space of the store at that moment. All writes
    /// in it are durable. But once a write has failed, it may also have the last writes, whose outcome is unknown.
    ///
    /// # Errors
    /// When the store is closed.
    fn snapshot(&self) -> StoreFuture<'_, Box<dyn Snapshot>>;
}

/// The memory of the plain values among some cells, in bytes.
pub(super) fn values_bytes(cells: &LiveCells) -> usize {
    cells.siblings().map(|(_, content)| object_size::content_bytes(content)).sum()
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

/// The cells at and under a path.
#[derive(Clone, Debug)]
pub struct CellRange {
    /// The data type, or a field in it.
    pub path: Path,
    /// The cells before this key are left out.
    pub from: Option<CellKey>,
    /// The number of keys that the caller expects to need. A shared store reads that many when it opens the object. If
    /// the caller reads more, such a store may fail with [`StoreError::Changing`] where it would otherwise succeed.
    pub keys_max: usize,
}

impl CellRange {
    pub(crate) fn whole() -> Self {
        Self::under(Path::root())
    }

    pub(crate) fn under(path: Path) -> Self {
        Self { path, from: None, keys_max: usize::MAX }
    }

    pub(crate) fn contains(&self, key: &CellKey) -> bool {
        key.path.is_within(&self.path) && self.from.as_ref().is_none_or(|from| key >= from)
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
    /// The next object, in the store's own order. `None` at the end. This first takes the memory for the object's plain
    /// values, and adds the cells of its bucket's deadline register to them. If the future is dropped, an object may be
    /// skipped.
    ///
    /// # Errors
    /// When the object is damaged. The objects after it can still be read.
    fn next<'a>(
        &'a mut self,
        memory: &'a mut Allowance,
        register_of: RegisterOf<'a>,
    ) -> StoreFuture<'a, Option<(ObjectName, OpenObject)>>;

    /// The names and values of all records.
    ///
    /// # Errors
    /// When they cannot be read, or the snapshot is not fit for a backup.
    fn records(&mut self) -> StoreFuture<'_, Vec<(Bytes, Bytes)>>;

    /// The partitions of the Atomix maps that have ever been written, in order.
    fn map_partitions(&mut self) -> StoreFuture<'_, Vec<PartitionState>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// The identity of the data directory in which the Atomix maps were first written, or 0 if the store keeps no maps.
    fn map_origin(&self) -> Result<u64, StoreError> {
        Ok(0)
    }

    /// The next key of the Atomix maps, partition by partition, with the removed ones. `None` at the end.
    fn next_map_entry(&mut self) -> StoreFuture<'_, Option<PartitionEntry>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// The next idempotency keys; none at the end. Call this after the last object, so that no write lacks its key.
    fn next_used_keys(&mut self) -> StoreFuture<'_, Vec<UsedKey>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// An estimate of how much was read, if the store knows its size.
    fn percent_read(&self) -> Option<u8> {
        None
    }
}

impl dyn Snapshot {
    /// Like [`next`](Snapshot::next), without a memory budget or deadlines.
    pub async fn next_object(&mut self) -> Result<Option<(ObjectName, OpenObject)>, StoreError> {
        self.next(&mut Allowance::default(), &|_| None).await
    }
}

/// The state of an object in its store. Large plain values may be left out, as in [`Objects::update`].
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
    fn next(&mut self) -> StoreFuture<'_, Vec<Cell>>;

    /// Tells of large cells in the next page, so that the caller can get the memory for them first.
    fn ahead(&self) -> Ahead {
        Ahead { bytes: 0 }
    }

    /// Continues at `field`. The last page must have ended inside an earlier field of the same map. By default this does
    /// nothing, so the caller must ignore any cells before `field`.
    fn skip_to(&mut self, _field: &Path) -> Result<(), StoreError> {
        Ok(())
    }

    /// The selected cells among those of all pages, if a store can find them without reading the pages.
    fn select(&self, _selections: &[Selection]) -> Result<Option<Vec<Cell>>, StoreError> {
        Ok(None)
    }

    /// Gives the next cells to a folder instead. Returns whether more may follow. A store can do this without making
    /// the cells.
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
