//! The rows of change feeds. Each minute of a bucket has partitions of its own, which are deleted whole. The position of an
//! entry is the time of its write, followed by a hash of its key.

use std::ops::Bound;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::database::{Change, Mutation, Part, Partition, Row, Slice};
use super::rows::{own_partition, section};
use super::sections::CHANGES;
use crate::domain::dot::Time;
use crate::domain::feed::{BucketId, Event, Position, encode_bucket};
use crate::domain::key::BucketName;

pub(super) const ENTRY_SHARDS: u8 = 4;
pub(super) const BUCKET_SHARDS: u8 = 16;
const MINUTE_US: u64 = 60_000_000;
/// The row among the minutes of a bucket whose timestamp says before which time its entries are deleted.
const TRIMMED: i64 = -1;

pub(super) fn minute_of(time: Time) -> u64 {
    time.0 / MINUTE_US
}

pub(super) fn start_of(minute: u64) -> Time {
    Time(minute.saturating_mul(MINUTE_US))
}

/// The first position with a time.
pub(super) fn position_at(time: Time) -> Position {
    Position::from(time.0) << u64::BITS
}

pub(super) fn time_at(position: Position) -> Time {
    Time((position >> u64::BITS) as u64)
}

/// The time of an entry, or the number of a minute.
pub(super) fn number_of(row: &Row) -> u64 {
    if let [_, Part::Number(number), _] = row.key[..] { number.cast_unsigned() } else { 0 }
}

/// The position, the key and the event of an entry.
pub(super) fn entry_of(row: &Row) -> (Position, &[u8], Event) {
    let [key, event] = row.columns.each_ref().map(|column| column.as_ref().map_or(&[][..], |column| &column.value));
    let event = Event::from_number(event.first().copied().unwrap_or_default());
    (position_at(Time(number_of(row))) | Position::from(xxh3_64(key)), key, event)
}

pub(super) fn entries(id: &BucketId, minute: u64, shard: u8) -> Partition {
    own_partition(&[&b"changes"[..], id, &minute.to_be_bytes(), &[shard % ENTRY_SHARDS]].concat())
}

/// The partition with a row for each minute in which a bucket has entries.
pub(super) fn minutes(id: &BucketId) -> Partition {
    own_partition(&[&b"changes"[..], id].concat())
}

/// A partition with the names of buckets that have entries.
pub(super) fn buckets(shard: u8) -> Partition {
    own_partition(&[&b"changes"[..], &[shard % BUCKET_SHARDS]].concat())
}

/// The rows whose [numbers](number_of) are from `first` to `last`.
pub(super) fn between(first: u64, last: u64) -> Slice {
    let [from, to] = [first, last].map(|number| Bound::Included(Part::Number(number.cast_signed())));
    Slice { from, to, ..section(CHANGES) }
}

pub(super) fn trimmed_row() -> Slice {
    Slice::of(vec![Part::Number(CHANGES), Part::Number(TRIMMED)])
}

pub(super) fn put_entry(id: &BucketId, key: &Bytes, event: Event, time: Time) -> Mutation {
    let hash = xxh3_64(key);
    let columns = [Some(key.clone()), (event != Event::Other).then(|| vec![event as u8].into())];
    put(entries(id, minute_of(time), hash as u8), (time.0.cast_signed(), &hash.to_be_bytes()), columns, time)
}

/// The rows by which readers and trims find the entries of a minute.
pub(super) fn put_minute(bucket: &BucketName, id: &BucketId, time: Time) -> [Mutation; 2] {
    [
        put(minutes(id), (minute_of(time).cast_signed(), &[]), [Some(Bytes::from_static(&[1])), None], time),
        put(buckets(id[0]), (0, id), [Some(encode_bucket(bucket).into()), None], time),
    ]
}

pub(super) fn put_trimmed(id: &BucketId, before: Time) -> Mutation {
    put(minutes(id), (TRIMMED, &[]), [Some(Bytes::from_static(&[1])), None], before)
}

fn put(partition: Partition, (number, place): (i64, &[u8]), columns: [Option<Bytes>; 2], time: Time) -> Mutation {
    let row = vec![Part::Number(CHANGES), Part::Number(number), Part::Blob(Bytes::copy_from_slice(place))];
    Mutation { partition, changes: vec![Change::Put { row, columns, time }] }
}

pub(super) fn delete(partition: Partition, rows: Slice, time: Time) -> Mutation {
    Mutation { partition, changes: vec![Change::Delete { rows, time }] }
}
