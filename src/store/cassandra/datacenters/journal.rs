//! The journal lists which objects were written, when, and in which datacenter. Each shard has one partition per minute.
//! Readers divide a shard's entries into *lanes*, so that several servers can share the shard.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use quick_cache::sync::Cache;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::removals;
use crate::domain::dot::Time;
use crate::domain::feed::{encode_bucket, take_bucket};
use crate::domain::idempotency::KeyId;
use crate::domain::key::ObjectName;
use crate::store::cassandra::change_rows::{between, minute_of, number_of, start_of};
use crate::store::cassandra::clock::later;
use crate::store::cassandra::database::{Change, Mutation, Part, Partition, Row, Slice, Table};
use crate::store::cassandra::requests::{Effort, Merged, Requests, Stream};
use crate::store::cassandra::rows;
use crate::store::cassandra::sections::DATACENTERS;
use crate::support::receipt::StoreError;

const SHARDS: u64 = 8;
const LANES_PER_SHARD: usize = 8;
pub(super) const LANES: usize = SHARDS as usize * LANES_PER_SHARD;
const PAGE_ROWS: usize = 4_096;
const WRITTEN_TOGETHER: usize = 256;
/// Follows the hour in the entry of an idempotency key. No removal has these bytes there.
const KEY_TAG: [u8; 2] = [1, 0xff];
/// Ends the place of an expiry's entry.
const EXPIRY_TAG: u8 = 1;
/// An entry also stands for its server's further writes to the object within this time.
pub(super) const ENTRY_SPAN: Duration = Duration::from_secs(1);
/// Entries of this age are deleted even if a datacenter has not read them.
pub(super) const RETENTION: Duration = Duration::from_secs(7 * 24 * 3_600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shard(pub(super) u64);

pub(super) type Lanes = Range<usize>;

impl Shard {
    fn of(hash: u128) -> Self {
        Self(hash as u64 % SHARDS)
    }

    pub(super) fn lanes(self) -> Lanes {
        let first = (self.0 % SHARDS) as usize * LANES_PER_SHARD;
        first..first + LANES_PER_SHARD
    }

    pub(super) fn lane_of(self, hash: u128) -> usize {
        self.lanes().start + (hash >> 64) as usize % LANES_PER_SHARD
    }
}

/// An entry that this datacenter must handle.
pub(super) struct JournalEntry {
    pub(super) time: Time,
    /// Identifies the work.
    pub(super) hash: u128,
    pub(super) work: Work,
    pub(super) is_expiry: bool,
}

pub(super) enum Work {
    Object(ObjectName),
    /// The removal of an index entry.
    Removal(Mutation),
    /// An attempt to use an idempotency key.
    Key {
        id: KeyId,
        hour: i64,
    },
}

impl Work {
    fn decode(columns: [Option<Bytes>; 2]) -> Option<Self> {
        let [name, details] = columns;
        let Some(details) = details else {
            let mut key = name?;
            return Some(Self::Object(ObjectName { bucket: take_bucket(&mut key)?, key }));
        };
        let (hour, rest) = details.split_first_chunk()?;
        match rest.strip_prefix(&KEY_TAG) {
            Some(id) => Some(Self::Key { id: id.try_into().ok()?, hour: i64::from_be_bytes(*hour) }),
            None => removals::decode(details.clone()).map(Self::Removal),
        }
    }
}

/// A hash of a datacenter's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DatacenterId(pub(super) u64);

impl DatacenterId {
    pub(super) fn of(name: &str) -> Self {
        Self(xxh3_64(name.as_bytes()))
    }
}

pub(super) fn shards() -> impl Iterator<Item = Shard> {
    (0..SHARDS).map(Shard)
}

pub(super) fn lane_of(name: &ObjectName) -> usize {
    let hash = hash_of(name);
    Shard::of(hash).lane_of(hash)
}

fn hash_of(name: &ObjectName) -> u128 {
    xxh3_128(&encode(name))
}

fn encode(name: &ObjectName) -> Bytes {
    [&encode_bucket(&name.bucket)[..], &name.key].concat().into()
}

fn partition(shard: Shard, minute: u64) -> Partition {
    rows::own_partition(&[&b"journal"[..], &minute.to_be_bytes(), &shard.0.to_be_bytes()].concat())
}

pub(in crate::store::cassandra) struct Journal {
    requests: Arc<Requests>,
    local: DatacenterId,
    /// The time of this server's last entry for recently written objects.
    appended: Cache<u128, Time>,
}

impl Journal {
    pub(super) fn new(requests: Arc<Requests>, local: DatacenterId, objects_max: usize) -> Self {
        Self { requests, local, appended: Cache::new(objects_max) }
    }

    /// Ensures that an entry stands for a write at `time`. `effort` must end within one write deadline after `time`.
    pub(in crate::store::cassandra) async fn append(
        &self,
        name: &ObjectName,
        is_expiry: bool,
        time: Time,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let hash = hash_of(name);
        let work = hash ^ u128::from(is_expiry);
        if self.appended.get(&work).is_some_and(|last| (last..=later(last, ENTRY_SPAN)).contains(&time)) {
            return Ok(());
        }
        let entry = self.entry(time, hash, is_expiry, [Some(encode(name)), None]);
        self.write(Shard::of(hash), time, vec![entry], effort).await?;
        self.appended.insert(work, time);
        Ok(())
    }

    /// Records removals of an object's index entries. `effort` must end within one write deadline from now.
    pub(in crate::store::cassandra) async fn append_removals(
        &self,
        name: &ObjectName,
        mutations: &[Mutation],
        effort: Effort,
    ) -> Result<(), StoreError> {
        let (time, mut entries) = (self.requests.clock.wall(), Vec::new());
        for Mutation { partition, changes } in mutations.iter().filter(|it| it.partition.table == Table::Terms) {
            for removal in changes.iter().map(|change| removals::encode(partition, change)) {
                entries.push(self.entry(time, xxh3_128(&removal), false, [Some(Bytes::new()), Some(removal)]));
            }
        }
        for together in entries.chunks(WRITTEN_TOGETHER) {
            self.write(Shard::of(hash_of(name)), time, together.to_vec(), effort).await?;
        }
        Ok(())
    }

    /// Records an attempt to use an idempotency key. `effort` must end within one write deadline after `time`.
    pub(in crate::store::cassandra) async fn append_key(
        &self,
        id: &KeyId,
        hour: i64,
        time: Time,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let details = [&hour.to_be_bytes()[..], &KEY_TAG, id].concat();
        let hash = xxh3_128(&details);
        let entry = self.entry(time, hash, false, [Some(Bytes::new()), Some(details.into())]);
        self.write(Shard::of(hash), time, vec![entry], effort).await
    }

    fn entry(&self, time: Time, hash: u128, is_expiry: bool, columns: [Option<Bytes>; 2]) -> Change {
        let place =
            [&self.local.0.to_be_bytes()[..], &hash.to_be_bytes(), is_expiry.then_some(EXPIRY_TAG).as_slice()].concat();
        let row = vec![Part::Number(DATACENTERS), Part::Number(time.0.cast_signed()), Part::Blob(place.into())];
        Change::Put { row, columns, time }
    }

    /// A late write counts as failed, because the other datacenters may already have read past its time.
    async fn write(&self, shard: Shard, time: Time, changes: Vec<Change>, effort: Effort) -> Result<(), StoreError> {
        let partition = partition(shard, minute_of(time));
        self.requests.write(&Mutation { partition, changes }, effort).await?;
        if self.requests.clock.wall() > effort.deadline {
            return Err(StoreError::Unanswered { wanted: 1, had: 0 });
        }
        Ok(())
    }

    /// Opens the entries after `after`, up to `until` or the end of their minute. Also returns that end.
    pub(super) fn open(shard: Shard, after: Time, until: Time) -> (Merged<u64>, Time) {
        let minute = minute_of(Time(after.0 + 1));
        let end = until.min(start_of(minute + 1).previous());
        let rows = Slice { prefix: vec![Part::Number(DATACENTERS)], ..between(after.0 + 1, end.0) };
        (Merged::new(vec![Stream::new(partition(shard, minute), rows, PAGE_ROWS)], number_of), end)
    }

    /// Decodes a row that another datacenter has appended.
    pub(super) fn decode(&self, row: &Row) -> Option<JournalEntry> {
        let Part::Blob(place) = row.key.last()? else { return None };
        let mut place = &place[..];
        let (writer, hash) = (DatacenterId(place.try_get_u64().ok()?), place.try_get_u128().ok()?);
        if writer == self.local {
            return None;
        }
        let columns = row.columns.clone().map(|column| column.map(|column| column.value));
        let is_expiry = place == [EXPIRY_TAG];
        // The lane does not depend on the lowest bit.
        Some(JournalEntry {
            time: Time(number_of(row)),
            hash: hash ^ u128::from(is_expiry),
            work: Work::decode(columns)?,
            is_expiry,
        })
    }

    pub(super) async fn delete_minute(&self, minute: u64, effort: Effort) -> Result<(), StoreError> {
        let deletion = |shard| Mutation {
            partition: partition(shard, minute),
            changes: vec![Change::Delete { rows: rows::section(DATACENTERS), time: start_of(minute + 1) }],
        };
        self.requests.write_all(&shards().map(deletion).collect::<Vec<_>>(), effort).await
    }
}
