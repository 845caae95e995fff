//! An *intent* is a stored copy of a write's mutation, with which any server can finish that write.
//!
//! Cassandra can deliver a timed-out mutation at any later time, and nothing can withdraw it. A conditional write, or
//! one with an idempotency key, therefore sends its mutation only after a quorum has its intent. Whoever depends on the
//! outcome sends the same mutation again. It has the same timestamps, so a late copy changes nothing.

use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;

use super::clock::later;
use super::database::{Change, Part, Slice};
use crate::domain::dot::Time;
use crate::store::encoding::varint::{put_string, put_varint, take_string, take_varint};
use crate::support::receipt::StoreError;

/// The first byte of an intent.
pub(super) const FORMAT: u8 = 2;
/// An older intent is not sent again. Cassandra may have purged the tombstones of later deletions.
const AGE_MAX: Duration = Duration::from_secs(24 * 3_600);

#[derive(Debug, PartialEq)]
pub(super) struct Intent {
    /// The time of the write's dot.
    pub(super) time: Time,
    pub(super) changes: Vec<Change>,
}

pub(super) fn is_too_old(time: Time, now: Time) -> bool {
    later(time, AGE_MAX) < now
}

pub(super) fn encode(time: Time, changes: &[Change]) -> Bytes {
    let mut out = vec![FORMAT];
    put_varint(&mut out, time.0.into());
    for change in changes {
        let (kind, key, time) = match change {
            Change::Put { row, time, .. } => (0, row, time),
            Change::Delete { rows, time } => (1, &rows.prefix, time),
            Change::Clear { row, column, time } => (2 + *column as u8, row, time),
        };
        out.extend([kind, key.len() as u8]);
        key.iter().for_each(|part| put_part(&mut out, part));
        put_varint(&mut out, time.0.into());
        match change {
            Change::Put { columns, .. } => {
                for column in columns {
                    out.push(column.is_some().into());
                    column.iter().for_each(|value| put_string(&mut out, value));
                }
            }
            Change::Delete { rows, .. } => [&rows.from, &rows.to].into_iter().for_each(|it| put_bound(&mut out, it)),
            Change::Clear { .. } => {}
        }
    }
    out.into()
}

fn put_part(out: &mut Vec<u8>, part: &Part) {
    out.push(matches!(part, Part::Blob(_)).into());
    match part {
        Part::Number(number) => put_varint(out, number.cast_unsigned().into()),
        Part::Blob(bytes) => put_string(out, bytes),
    }
}

fn put_bound(out: &mut Vec<u8>, bound: &Bound<Part>) {
    let (Bound::Included(part) | Bound::Excluded(part)) = bound else { return out.push(0) };
    out.push(if matches!(bound, Bound::Included(_)) { 1 } else { 2 });
    put_part(out, part);
}

impl Intent {
    pub(super) fn decode(stored: &Bytes) -> Result<Self, StoreError> {
        let read = || {
            let mut decoder = Decoder { stored, rest: stored.strip_prefix(&[FORMAT])? };
            let (time, mut changes) = (Time(take_varint(&mut decoder.rest)?), Vec::new());
            while !decoder.rest.is_empty() {
                changes.push(decoder.change()?);
            }
            Some(Self { time, changes })
        };
        read().ok_or(StoreError::Damaged { what: "intent of a write" })
    }
}

struct Decoder<'a> {
    stored: &'a Bytes,
    rest: &'a [u8],
}

impl Decoder<'_> {
    fn byte(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    fn string(&mut self) -> Option<Bytes> {
        take_string(&mut self.rest).map(|string| self.stored.slice_ref(string))
    }

    fn part(&mut self) -> Option<Part> {
        match self.byte()? {
            0 => take_varint(&mut self.rest).map(|number: u64| Part::Number(number.cast_signed())),
            _ => self.string().map(Part::Blob),
        }
    }

    fn column(&mut self) -> Option<Option<Bytes>> {
        if self.byte()? == 0 { Some(None) } else { self.string().map(Some) }
    }

    fn bound(&mut self) -> Option<Bound<Part>> {
        match self.byte()? {
            0 => Some(Bound::Unbounded),
            1 => self.part().map(Bound::Included),
            _ => self.part().map(Bound::Excluded),
        }
    }

    fn change(&mut self) -> Option<Change> {
        let (kind, parts) = (self.byte()?, self.byte()?);
        let row = (0..parts).map(|_| self.part()).collect::<Option<_>>()?;
        let time = Time(take_varint(&mut self.rest)?);
        Some(match kind {
            0 => Change::Put { row, columns: [self.column()?, self.column()?], time },
            1 => Change::Delete { rows: Slice { prefix: row, from: self.bound()?, to: self.bound()? }, time },
            2 | 3 => Change::Clear { row, column: usize::from(kind - 2), time },
            _ => return None,
        })
    }
}

#[cfg(test)]
#[test]
fn an_intent_keeps_every_kind_of_change() {
    let (row, time) = (vec![Part::Number(-7), Part::Blob("k".into())], Time(1 << 50));
    let rows =
        Slice { prefix: row.clone(), from: Bound::Included(row[0].clone()), to: Bound::Excluded(row[1].clone()) };
    let changes = vec![
        Change::Put { row: row.clone(), columns: [Some(Bytes::new()), None], time },
        Change::Delete { rows, time: Time(1) },
        Change::Delete { rows: Slice::of(Vec::new()), time },
        Change::Clear { row, column: 1, time },
    ];
    let stored = encode(time, &changes);
    assert_eq!(Intent::decode(&stored), Ok(Intent { time, changes }));
    assert!(Intent::decode(&stored.slice(..stored.len() - 1)).is_err());
}
