//! The rows of idempotency keys. Each hour has partitions of its own, which are deleted whole. So no read passes
//! tombstones. A key has a row for each server that has tried to use it.

use bytes::{Buf, BufMut, Bytes};

use crate::domain::dot::Time;
use crate::domain::feed::take_name;
use crate::domain::idempotency::{KeyId, UsedKey};
use crate::store::cassandra::database::{Change, Mutation, Part, Partition, Row, RowKey, Slice, Table};
use crate::store::cassandra::rows::own_partition;
use crate::store::cassandra::sections::{DECISIONS, KEYS, PROOFS};
use crate::support::receipt::StoreError;

pub(in crate::store::cassandra) const SHARDS: u8 = 64;
const HOUR_US: u64 = 3_600_000_000;

/// The number of states. The timestamp of a row is that of its attempt plus that of its state, so the later state wins.
pub(in crate::store::cassandra) const STATES: u64 = 3;
const BEGUN: u8 = 0;
const WITHDRAWN: u8 = 1;
const USED: u8 = 2;

/// A server's last attempt to use a key.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::store::cassandra) struct KeyRow {
    /// Its time is one at which a quorum had the write if the key is used, and else that at which the attempt has begun.
    pub(in crate::store::cassandra) key: UsedKey,
    pub(in crate::store::cassandra) holder: u128,
    pub(in crate::store::cassandra) begun: Time,
    pub(in crate::store::cassandra) state: State,
}

#[derive(Clone, Debug, PartialEq)]
pub(in crate::store::cassandra) enum State {
    Begun(Proof),
    Withdrawn,
    Used,
}

/// The place of a row that an attempt writes together with its delta. Its timestamp is that of the attempt.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::store::cassandra) struct Proof {
    pub(in crate::store::cassandra) object: Partition,
    /// A server uses a slot again once its last attempt is settled. So an object has few such rows.
    pub(in crate::store::cassandra) slot: i64,
    /// Identifies the datacenter of the attempt, if several write independently. Release 0.4.0 does not record it.
    pub(in crate::store::cassandra) datacenter: Option<u64>,
    /// Whether the attempt has a [decision](super::decision). The previous release writes without one.
    pub(in crate::store::cassandra) has_decision: bool,
}

impl Proof {
    pub(in crate::store::cassandra) fn row(&self, holder: u128) -> RowKey {
        vec![Part::Number(PROOFS), Part::Number(self.slot), blob(&[&holder.to_be_bytes()])]
    }

    /// The value of the row has the write's [latest arrival](crate::store::used_keys::LatestArrival), if there is one.
    pub(super) fn value(latest: Option<Time>) -> Bytes {
        [1].into_iter().chain(latest.into_iter().flat_map(|latest| latest.0.to_be_bytes())).collect()
    }

    pub(super) fn latest_in(value: &[u8]) -> Option<Time> {
        value.last_chunk().map(|latest| Time(u64::from_be_bytes(*latest)))
    }
}

pub(in crate::store::cassandra) fn hour_of(time: Time) -> i64 {
    (time.0 / HOUR_US).cast_signed()
}

pub(in crate::store::cassandra) fn partition(hour: i64, shard: u8) -> Partition {
    own_partition(&[&b"keys"[..], &hour.to_be_bytes(), &[shard % SHARDS]].concat())
}

/// The partition with a row for each hour that has keys.
pub(in crate::store::cassandra) fn hours() -> Partition {
    own_partition(b"keys")
}

pub(in crate::store::cassandra) fn hour_row(hour: i64) -> RowKey {
    vec![Part::Number(KEYS), Part::Number(hour), blob(&[])]
}

/// The rows of a key, and very rarely of another.
pub(in crate::store::cassandra) fn rows_of(id: &KeyId) -> Slice {
    Slice::of(vec![Part::Number(KEYS), Part::Number(u128::from_be_bytes(*id) as i64)])
}

fn blob(parts: &[&[u8]]) -> Part {
    Part::Blob(parts.concat().into())
}

impl KeyRow {
    /// The write's fingerprint, or [`UsedKey::IN_DOUBT`] if `written` is after `latest`.
    pub(super) fn fingerprint_at(&self, written: Time, latest: Option<Time>) -> u64 {
        if latest.is_some_and(|latest| written > latest) { UsedKey::IN_DOUBT } else { self.key.fingerprint }
    }

    /// The row of the attempt's decision. It is in the partition of this row.
    pub(super) fn decision_row(&self) -> (Partition, RowKey) {
        let attempt = blob(&[&self.key.id, &self.holder.to_be_bytes()]);
        let row = vec![Part::Number(DECISIONS), Part::Number(self.begun.0.cast_signed()), attempt];
        (partition(hour_of(self.begun), self.key.id[0]), row)
    }

    pub(in crate::store::cassandra) fn mutation(&self) -> Mutation {
        let UsedKey { id, fingerprint, time } = self.key;
        let state = match self.state {
            State::Begun(_) => BEGUN,
            State::Withdrawn => WITHDRAWN,
            State::Used => USED,
        };
        let mut value = vec![state];
        value.put_u64(fingerprint);
        value.put_u64(time.0);
        if let State::Begun(Proof { object, slot, datacenter, has_decision }) = &self.state {
            value.put_i64(*slot);
            for part in &object.key {
                let Part::Blob(name) = part else { continue };
                value.put_u32(name.len() as u32);
                value.put_slice(name);
            }
            value.extend(datacenter.iter().flat_map(|id| id.to_be_bytes()));
            value.extend(has_decision.then_some(1));
        }
        let mut row = rows_of(&id).prefix;
        row.push(blob(&[&id, &self.holder.to_be_bytes()]));
        let put = Change::Put { row, columns: [Some(value.into()), None], time: Time(self.begun.0 + u64::from(state)) };
        Mutation { partition: partition(hour_of(self.begun), id[0]), changes: vec![put] }
    }

    pub(in crate::store::cassandra) fn read(row: Row) -> Result<Self, StoreError> {
        Self::decode(row).ok_or(StoreError::Damaged { what: "idempotency key" })
    }

    fn decode(Row { mut key, columns: [column, _] }: Row) -> Option<Self> {
        let (Part::Blob(mut place), column) = (key.pop()?, column?) else { return None };
        let (id, holder) = (place.try_get_u128().ok()?.to_be_bytes(), place.try_get_u128().ok()?);
        let mut value = column.value;
        let state = value.try_get_u8().ok()?;
        let key = UsedKey { id, fingerprint: value.try_get_u64().ok()?, time: Time(value.try_get_u64().ok()?) };
        let begun = Time(column.time.0.checked_sub(state.into())?);
        let state = match state {
            BEGUN => {
                let slot = value.try_get_i64().ok()?;
                let key = (0..3).map(|_| take_name(&mut value).map(Part::Blob)).collect::<Option<_>>()?;
                let datacenter = value.try_get_u64().ok();
                let object = Partition { table: Table::Objects, key };
                State::Begun(Proof { object, slot, datacenter, has_decision: !value.is_empty() })
            }
            WITHDRAWN => State::Withdrawn,
            USED => State::Used,
            _ => return None,
        };
        Some(Self { key, holder, begun, state })
    }
}
