//! The rows of the [expiry queue](super::expiry_queue), and of the state that its readers share.

use std::ops::Range;

use bytes::{Buf, Bytes};
use sha2::{Digest, Sha256};
use xxhash_rust::xxh3::xxh3_64;

use super::change_rows::{between, delete, start_of};
use super::database::{Change, Column, Database, Mutation, Part, Partition, Row, Slice};
use super::requests::Stream;
use super::rows::{own_partition, section};
use super::sections::EXPIRY;
use crate::domain::dot::Time;
use crate::domain::feed::{encode_bucket, take_bucket};
use crate::domain::key::ObjectName;

/// A queue has this many shards, or one for each server if that is more.
pub(super) const SHARDS_MIN: usize = 8;
pub(super) const SHARDS_MAX: usize = 256;
const STATE_PAGE_ROWS: usize = 1_000;

/// Datacenters that accept writes independently have separate queues.
#[derive(Clone, Copy)]
pub(super) struct QueueId(u64);

impl QueueId {
    pub(super) fn of(database: &dyn Database) -> Self {
        Self(database.topology().map_or(0, |topology| xxh3_64(topology.local().as_bytes())))
    }

    fn partition(self, rest: &[u8]) -> Partition {
        own_partition(&[&b"expiry"[..], &self.0.to_be_bytes(), rest].concat())
    }

    fn entries(self, shard: usize, minute: u64) -> Partition {
        self.partition(&[&minute.to_be_bytes()[..], &[shard as u8]].concat())
    }
}

/// The kinds of shared state. Each row has a number, and a time that only increases. That time is the row's timestamp.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// When the server with an actor last announced itself.
    Server = 0,
    /// Before which time all entries of one of the first [`SHARDS_MIN`] shards have been checked.
    Position = 1,
    /// The value has the progress of the rebuild.
    Progress = 2,
    /// A [gap](crate::store::expiry_queue::Gap), by the serial number that its writer knew.
    Gap = 3,
    // Release 0.6.0 also wrote rows of kind 4, which are ignored.
    /// The position of a further shard. Release 0.6.0 would mistake it for that of one of its shards.
    FurtherPosition = 5,
}

fn put(number: u64, place: &[u8], Column { value, time }: Column) -> Change {
    let row = vec![Part::Number(EXPIRY), Part::Number(number.cast_signed()), Part::Blob(Bytes::copy_from_slice(place))];
    Change::Put { row, columns: [Some(value), None], time }
}

pub(super) fn put_time(kind: Kind, number: u64, time: Time) -> Change {
    put(kind as u64, &number.to_be_bytes(), Column { value: Bytes::from_static(&[1]), time })
}

pub(super) fn state_mutation(id: QueueId, changes: Vec<Change>) -> Mutation {
    Mutation { partition: id.partition(&[]), changes }
}

pub(super) fn raise(id: QueueId, kind: Kind, number: u64, time: Time) -> Mutation {
    state_mutation(id, vec![put_time(kind, number, time)])
}

pub(super) fn put_position(shard: usize, time: Time) -> Change {
    put_time(if shard < SHARDS_MIN { Kind::Position } else { Kind::FurtherPosition }, shard as u64, time)
}

pub(super) fn put_progress(id: QueueId, progress: Column) -> Mutation {
    state_mutation(id, vec![put(Kind::Progress as u64, &[0; 8], progress)])
}

pub(super) fn read_state(id: QueueId) -> Stream {
    Stream::new(id.partition(&[]), section(EXPIRY), STATE_PAGE_ROWS)
}

/// Returns `None` for a row of another kind.
pub(super) fn decode_state(row: &Row) -> Option<(Kind, u64, &Column)> {
    let [_, Part::Number(kind), Part::Blob(number)] = &row.key[..] else { return None };
    let kinds = [Kind::Server, Kind::Position, Kind::Progress, Kind::Gap, Kind::FurtherPosition];
    let kind = kinds.into_iter().find(|known| *known as i64 == *kind)?;
    Some((kind, (&number[..]).try_get_u64().ok()?, row.columns[0].as_ref()?))
}

fn encode(name: &ObjectName) -> Bytes {
    [&encode_bucket(&name.bucket)[..], &name.key].concat().into()
}

/// No client can make the hashes of two names equal, which would let one entry replace the other.
pub(super) fn hash_of(name: &ObjectName) -> u128 {
    (&Sha256::digest(encode(name))[..]).get_u128()
}

/// `shard_of` chooses the shard by a hash of the name.
pub(super) fn put_entry(
    id: QueueId,
    name: &ObjectName,
    (second, time): (u64, Time),
    shard_of: impl FnOnce(usize) -> usize,
) -> Mutation {
    let hash = hash_of(name);
    let changes = vec![put(second, &hash.to_be_bytes(), Column { value: encode(name), time })];
    Mutation { partition: id.entries(shard_of(hash as usize), second / 60), changes }
}

/// The seconds must be in one minute.
pub(super) fn read_entries(id: QueueId, shard: usize, seconds: Range<u64>, page_rows: usize) -> Stream {
    let rows = Slice { prefix: vec![Part::Number(EXPIRY)], ..between(seconds.start, seconds.end - 1) };
    Stream::new(id.entries(shard, seconds.start / 60), rows, page_rows)
}

pub(super) fn name_in(row: Row) -> Option<ObjectName> {
    let [name, _] = row.columns;
    let mut key = name?.value;
    Some(ObjectName { bucket: take_bucket(&mut key)?, key })
}

pub(super) fn delete_minute(id: QueueId, shard: usize, minute: u64) -> Mutation {
    delete(id.entries(shard, minute), section(EXPIRY), start_of(minute + 1))
}
