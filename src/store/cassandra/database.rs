//! The interface between the store and its database. One implementation uses the driver of Cassandra and ScyllaDB, and
//! another is the simulator of the tests.
//!
//! A partition has rows in the order of their keys, on several replicas. A row has one or two columns. Each value has
//! the time of its write, and a later value replaces an earlier one. A deletion has a time too. It deletes all values
//! with this time or an earlier one, even if they arrive after the deletion. Each replica applies a change of a
//! partition as a whole or not at all.

use std::future::Future;
use std::ops::Bound;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;

use crate::domain::dot::{ActorId, Time};
use crate::support::receipt::StoreError;

/// The result of a request to the database.
pub type Answer<'a, T> = Pin<Box<dyn Future<Output = Result<T, DatabaseError>> + Send + 'a>>;

/// The tables whose rows the store writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Table {
    /// The cells of objects: a partition for each object.
    Objects,
    /// The keys of buckets.
    Names,
    /// The buckets of types.
    Buckets,
    /// The entries of secondary indexes.
    Terms,
}

/// A part of a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Part {
    /// A signed number.
    Number(i64),
    Blob(Bytes),
}

impl Part {
    /// Its size in a request, in bytes.
    pub(super) fn size_bytes(&self) -> usize {
        if let Self::Blob(bytes) = self { bytes.len() + 4 } else { 12 }
    }
}

/// The key of a row in its partition.
pub(crate) type RowKey = Vec<Part>;

/// A partition of a table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Partition {
    pub table: Table,
    /// The parts of its key.
    pub key: Vec<Part>,
}

/// A range of rows. Their keys have the same first parts, and the next part is between two bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slice {
    /// The first parts of the keys.
    pub prefix: Vec<Part>,
    /// The lower bound of the next part.
    pub from: Bound<Part>,
    /// The upper bound of the next part.
    pub to: Bound<Part>,
}

impl Slice {
    /// All rows whose keys begin with these parts. If these are all parts of a key, this is a single row.
    pub fn of(prefix: Vec<Part>) -> Self {
        Self { prefix, from: Bound::Unbounded, to: Bound::Unbounded }
    }

    /// Whether a row is in the slice.
    pub fn contains(&self, key: &[Part]) -> bool {
        let Some(rest) = key.strip_prefix(&self.prefix[..]) else { return false };
        let above = |part: &Part| match &self.from {
            Bound::Unbounded => true,
            Bound::Included(from) => part >= from,
            Bound::Excluded(from) => part > from,
        };
        let below = |part: &Part| match &self.to {
            Bound::Unbounded => true,
            Bound::Included(to) => part <= to,
            Bound::Excluded(to) => part < to,
        };
        rest.first().is_none_or(|part| above(part) && below(part))
    }
}

/// A value in a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// The value. It may be empty.
    pub value: Bytes,
    /// The time of its write.
    pub time: Time,
}

/// A row that has at least one value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub key: RowKey,
    /// Its columns, in the order of the table's definition.
    pub columns: [Option<Column>; 2],
}

/// The end of a page, in the encoding of the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bookmark(pub Bytes);

/// A request for rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    pub partition: Partition,
    pub rows: Slice,
    /// If this is not empty, only the rows whose next part is one of these are returned. The bounds of the slice
    /// then apply to the part after that one.
    pub among: Vec<Part>,
    /// Whether the rows come in reverse order.
    pub is_reversed: bool,
    /// The greatest number of rows in a page.
    pub page_rows_max: usize,
    /// The end of the previous page.
    pub after: Option<Bookmark>,
}

/// Rows in the order of their keys. A page may have fewer rows than requested, or none, even if it is not the last one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    pub rows: Vec<Row>,
    /// The end of this page, or `None` if it is the last one.
    pub next: Option<Bookmark>,
}

/// A change of rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Writes the given columns of a row.
    Put {
        row: RowKey,
        /// The values.
        columns: [Option<Bytes>; 2],
        /// The time of the write.
        time: Time,
    },
    /// Deletes a column of a row.
    Clear {
        row: RowKey,
        /// The column's number.
        column: usize,
        /// The time of the deletion.
        time: Time,
    },
    /// Deletes rows.
    Delete {
        rows: Slice,
        /// The time of the deletion.
        time: Time,
    },
}

impl Change {
    /// Its approximate size in a request, in bytes.
    pub fn size_bytes(&self) -> usize {
        const STATEMENT_BYTES: usize = 48;
        let bound = |bound: &Bound<Part>| match bound {
            Bound::Included(of) | Bound::Excluded(of) => of.size_bytes(),
            Bound::Unbounded => 0,
        };
        let key = |key: &[Part]| key.iter().map(Part::size_bytes).sum::<usize>();
        STATEMENT_BYTES
            + match self {
                Self::Put { row, columns, .. } => {
                    key(row) + columns.iter().flatten().map(|v| v.len() + 4).sum::<usize>()
                }
                Self::Clear { row, .. } => key(row),
                Self::Delete { rows, .. } => key(&rows.prefix) + bound(&rows.from) + bound(&rows.to),
            }
    }
}

/// Changes of one partition, which are applied together. Applying them twice has the same effect as once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mutation {
    pub partition: Partition,
    pub changes: Vec<Change>,
}

/// The number of replicas that must answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Consistency {
    One,
    /// More than half of the replicas in this datacenter.
    Quorum,
    All,
    /// For reads: all replicas, but the read fails as unavailable as soon as one is known
    /// to be slow, or if some are in another datacenter.
    AllIfHealthy,
}

/// The right to write as an actor. Only one server has it at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slot {
    pub actor: ActorId,
    /// The process that has the slot, if any.
    pub holder: Option<u128>,
    /// A number that rises with each change of the slot.
    pub version: u64,
    /// The actor has no writes with later times.
    pub bound: Time,
}

/// The clock of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    /// How far it is ahead of this server's clock, in microseconds.
    pub ahead_us: i64,
    /// The duration of the request. The error of the reading is at most half of it.
    pub round_trip: Duration,
}

/// Why a server must not write.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Objection {
    #[error(
        "only the datacenter {writing} may write, since cassandra_datacenters is \"single\". To change that, stop its \
         servers and run `ombak cassandra take-over` here"
    )]
    OtherDatacenter { writing: String },
    #[error(
        "the node {node} acknowledges writes before they are on disk: set `commitlog_sync: group` on every node, or \
         accept the loss of ten seconds of writes with durability = \"relaxed:10000\""
    )]
    Unsynced { node: String },
}

/// A failure of a database, or on the way to it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DatabaseError {
    /// Fewer replicas are available than needed, or no node could be reached. Nothing was changed.
    #[error("too few replicas are available")]
    Unavailable {
        /// How many are needed.
        wanted: u32,
        /// How many are available.
        had: u32,
    },
    /// Fewer replicas than needed have answered in time.
    #[error("too few replicas responded in time")]
    TimedOut {
        /// How many are needed.
        wanted: u32,
        /// How many have answered.
        had: u32,
    },
    /// Some replicas have reported a failure.
    #[error("{had} of {wanted} replicas succeeded, and others failed: {reason}")]
    Failed {
        /// How many are needed.
        wanted: u32,
        /// How many have succeeded.
        had: u32,
        /// The message of the database.
        reason: String,
    },
    /// There are more deletions between the rows of a page than the database accepts.
    #[error("the read scanned too many tombstones")]
    TooManyDeletions,
    /// The database is overloaded.
    #[error("the database is overloaded")]
    Overloaded,
    /// The connection was lost before the answer.
    #[error("no response: {reason}")]
    Broken { reason: String },
    /// The database refuses the request. A repetition would not help.
    #[error("the database rejected the request: {reason}")]
    Refused {
        /// The message of the database.
        reason: String,
    },
}

impl DatabaseError {
    pub(crate) const NO_NODE: Self = Self::Unavailable { wanted: 1, had: 0 };

    /// The error of two attempts together. It is [`Unavailable`](Self::Unavailable) only if both are.
    pub(super) fn after(self, earlier: Option<Self>) -> Self {
        let gravity = |error: &Self| match error {
            Self::Unavailable { had: 0, .. } => 0,
            Self::Unavailable { .. } => 1,
            Self::Overloaded => 2,
            Self::Broken { .. } => 3,
            Self::TimedOut { .. } => 4,
            Self::Failed { .. } => 5,
            Self::Refused { .. } => 6,
            Self::TooManyDeletions => 7,
        };
        earlier.filter(|earlier| gravity(earlier) > gravity(&self)).unwrap_or(self)
    }

    /// Whether the same request may succeed later.
    pub(super) fn may_pass(&self) -> bool {
        !matches!(self, Self::Refused { .. } | Self::TooManyDeletions)
    }

    /// The error for the caller of the store. `is_certain` says whether certainly no attempt has changed anything.
    pub(super) fn told(self, is_certain: bool) -> StoreError {
        match self {
            Self::Unavailable { wanted, had } if is_certain => StoreError::Unavailable { wanted, had },
            Self::Overloaded => StoreError::Overloaded,
            Self::Unavailable { wanted, had } | Self::TimedOut { wanted, had } => {
                StoreError::Unanswered { wanted, had }
            }
            Self::Broken { .. } => StoreError::Unanswered { wanted: 1, had: 0 },
            Self::Failed { .. } | Self::TooManyDeletions | Self::Refused { .. } => StoreError::failed(self.to_string()),
        }
    }
}

/// A database. Requests are not repeated after a failure. The caller decides about that. If a request goes to several
/// nodes, its error stands for all of these attempts.
pub trait Database: Send + Sync + 'static {
    /// Reads rows. If the replicas differ, they are repaired before this returns. So a later read never returns older
    /// values.
    fn read(&self, query: Query, consistency: Consistency, timeout: Duration) -> Answer<'_, Page>;

    /// Changes a partition.
    fn write<'a>(&'a self, mutation: &'a Mutation, consistency: Consistency, timeout: Duration) -> Answer<'a, ()>;

    /// Returns some partitions of a table, in any order, and where to go on. At the end, that is `None`. A partition may
    /// have no rows.
    fn partitions(&self, table: Table, after: Option<Bookmark>) -> Answer<'_, (Vec<Partition>, Option<Bookmark>)>;

    /// The number of replicas that a partition has in this datacenter, if it is known.
    fn replicas<'a>(&'a self, _partition: &'a Partition) -> Answer<'a, Option<u32>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// The operations across datacenters, if several datacenters accept writes independently.
    fn topology(&self) -> Option<&dyn Topology> {
        None
    }

    /// Like [`topology`](Self::topology), but also if each write waits for all datacenters.
    fn writing_datacenters(&self) -> Option<&dyn Topology> {
        self.topology()
    }

    /// A reason why this server must not write at the moment.
    fn objection(&self) -> Option<Objection> {
        None
    }

    /// Whether no node has been able to serve a request for some time. Reads and writes then fail at once.
    fn is_cut_off(&self) -> bool {
        false
    }

    /// A number that identifies the database.
    fn identity(&self) -> Answer<'_, u64>;

    /// Chooses the keyspace of a bucket type by its number of replicas. The first choice is final.
    fn settle_type<'a>(&'a self, bucket_type: &'a Bytes, replicas: u32) -> Answer<'a, ()>;

    /// The bucket types that have a keyspace, and the default type.
    fn bucket_types(&self) -> Answer<'_, Vec<Bytes>>;

    /// Claims an identifier for `lifetime`, which is rounded up to seconds. Returns whether the holder has it now. With
    /// `renews`, this only extends a claim that the holder still has.
    fn claim<'a>(&'a self, claimed: &'a Bytes, holder: u128, lifetime: Duration, renews: bool) -> Answer<'a, bool>;

    /// Whether an identifier appears to be claimed. This runs no transaction, so the answer may be out of date.
    fn appears_claimed<'a>(&'a self, _claimed: &'a Bytes) -> Answer<'a, bool> {
        Box::pin(std::future::ready(Ok(false)))
    }

    /// Ends the claim of a holder.
    fn give_up<'a>(&'a self, claimed: &'a Bytes, holder: u128) -> Answer<'a, ()>;

    /// Reads the clocks of the connected nodes.
    fn clocks(&self) -> Answer<'_, Vec<ClockReading>>;

    /// Reads a slot.
    fn slot(&self, number: u32) -> Answer<'_, Option<Slot>>;

    /// Changes a slot if its version is `since`, or creates it if that is `None`. Returns whether this succeeded. It
    /// fails if another server was faster.
    fn put_slot<'a>(&'a self, number: u32, since: Option<u64>, slot: &'a Slot) -> Answer<'a, bool>;

    /// The version of the records.
    fn records_version(&self) -> Answer<'_, u64>;

    /// All records with their names, and their version.
    fn records(&self) -> Answer<'_, (u64, Vec<(Bytes, Bytes)>)>;

    /// Writes or removes a record if the version of the records is `since`, and sets the version. Returns whether this
    /// succeeded.
    fn put_record<'a>(
        &'a self,
        since: u64,
        version: u64,
        name: &'a Bytes,
        value: Option<&'a Bytes>,
    ) -> Answer<'a, bool>;
}

/// A set of replicas that [`Consistency`] cannot express.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replicas {
    /// A quorum in every datacenter.
    EachQuorum,
    /// All replicas in this datacenter.
    AllLocal,
}

/// A database that acknowledges a write in one datacenter, and replicates it to the others asynchronously.
///
/// Tests simulate it.
pub trait Topology: Send + Sync {
    /// The name of this server's datacenter.
    fn local(&self) -> &str;

    /// The other datacenters that currently have replicas of the keyspace.
    fn others(&self) -> Vec<String>;

    /// Reads rows. Before this returns, read repair has copied the rows and their deletions to all of these replicas.
    fn read_from(&self, query: Query, replicas: Replicas, timeout: Duration) -> Answer<'_, Page>;

    /// Reads the lease slots of a datacenter without a transaction. By default, this reads from the local quorum.
    fn slots<'a>(&'a self, datacenter: &'a str, replicas: Option<Replicas>) -> Answer<'a, Vec<Slot>>;

    /// Reads the records from the local quorum, which may lack changes, even changes older than the returned version.
    fn local_records(&self) -> Answer<'_, (u64, Vec<(Bytes, Bytes)>)>;
}
