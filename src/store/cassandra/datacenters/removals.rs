//! Encodes the removal of an index entry for the journal.
//!
//! Another datacenter can derive new index entries from an object. It cannot derive the removed ones, because their
//! values no longer exist.

use bytes::{Buf, BufMut, Bytes};

use crate::domain::dot::Time;
use crate::domain::feed::take_name;
use crate::store::cassandra::database::{Change, Mutation, Part, Partition, Table};
use crate::store::cassandra::milestones;

const NUMBER: u8 = 0;
const BLOB: u8 = 1;

/// `removal` must be a result of [`milestones::delete_row`].
pub(super) fn encode(partition: &Partition, removal: &Change) -> Bytes {
    let (row, time) = match removal {
        Change::Put { row, time, .. } | Change::Clear { row, time, .. } => (row, time),
        Change::Delete { rows, time } => (&rows.prefix, time),
    };
    let mut out = time.0.to_be_bytes().to_vec();
    put_key(&mut out, &partition.key);
    put_key(&mut out, row);
    out.into()
}

pub(super) fn decode(mut bytes: Bytes) -> Option<Mutation> {
    let time = Time(bytes.try_get_u64().ok()?);
    let partition = Partition { table: Table::Terms, key: take_key(&mut bytes)? };
    Some(Mutation { partition, changes: vec![milestones::delete_row(take_key(&mut bytes)?, time)] })
}

fn put_key(out: &mut Vec<u8>, key: &[Part]) {
    out.put_u8(key.len() as u8);
    for part in key {
        match part {
            Part::Number(number) => {
                out.put_u8(NUMBER);
                out.put_i64(*number);
            }
            Part::Blob(bytes) => {
                out.put_u8(BLOB);
                out.put_u32(bytes.len() as u32);
                out.put_slice(bytes);
            }
        }
    }
}

fn take_key(bytes: &mut Bytes) -> Option<Vec<Part>> {
    let count = bytes.try_get_u8().ok()?;
    let take_part = |_| match bytes.try_get_u8().ok()? {
        NUMBER => Some(Part::Number(bytes.try_get_i64().ok()?)),
        BLOB => take_name(bytes).map(Part::Blob),
        _ => None,
    };
    (0..count).map(take_part).collect()
}
