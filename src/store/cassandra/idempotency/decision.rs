//! Decides whether an unfinished attempt takes effect. This is Paxos on one row, whose timestamps serve as ballots.
//!
//! Column `v` is the accepted value, and column `m` is the promise to ignore lower ballots. The attempt's own server
//! has the lowest ballot, and its value is the [intent](crate::store::cassandra::intent). Any other server must adopt an
//! accepted value, and otherwise proposes an empty one, which cancels the attempt. A lightweight transaction could do
//! the same, but every write would then need one.

use bytes::Bytes;

use super::key_rows::KeyRow;
use crate::domain::dot::Time;
use crate::store::cassandra::database::{Change, Column, Mutation, Partition, RowKey, Slice};
use crate::store::cassandra::requests::{Effort, Requests, Stream};
use crate::support::receipt::StoreError;

/// Both columns begin with a random number of this size. It decides between two ballots with the same timestamp.
const NONCE_BYTES: usize = 8;

pub(super) struct Decision<'a> {
    requests: &'a Requests,
    partition: Partition,
    row: RowKey,
    first_ballot: Time,
    effort: Effort,
}

impl<'a> Decision<'a> {
    pub(super) fn of(attempt: &KeyRow, requests: &'a Requests, effort: Effort) -> Self {
        let (partition, row) = attempt.decision_row();
        Self { requests, partition, row, first_ballot: attempt.begun, effort }
    }

    /// Stores the attempt's own value. It is decided unless [`is_contested`](Self::is_contested) holds afterwards.
    pub(super) async fn accept_first(&self, value: &[u8]) -> Result<(), StoreError> {
        self.put([Some([&[0; NONCE_BYTES], value].concat().into()), None], self.first_ballot).await
    }

    /// Whether another ballot has begun.
    pub(super) async fn is_contested(&self) -> Result<bool, StoreError> {
        Ok(self.read().await?[1].is_some())
    }

    /// Returns the decided value, or `None` if another server has begun a higher ballot.
    pub(super) async fn decide(&self) -> Result<Option<Bytes>, StoreError> {
        let time = self.requests.clock.wall().max(Time(self.first_ballot.0 + 1));
        let promise = Column { value: Bytes::copy_from_slice(&fastrand::u64(..).to_be_bytes()), time };
        self.put([None, Some(promise.value.clone())], time).await?;
        let [accepted, promised] = self.read().await?;
        if promised.as_ref() != Some(&promise) {
            return Ok(None);
        }
        let value = accepted.map(|mut it| it.value.split_off(NONCE_BYTES.min(it.value.len()))).unwrap_or_default();
        self.put([Some([&promise.value[..], &value].concat().into()), None], time).await?;
        Ok((self.read().await?[1] == Some(promise)).then_some(value))
    }

    /// The removal of a decided value, once the attempt has ended.
    pub(super) fn removal(self) -> Change {
        Change::Clear { row: self.row, column: 0, time: self.requests.clock.wall().max(self.first_ballot) }
    }

    async fn put(&self, columns: [Option<Bytes>; 2], time: Time) -> Result<(), StoreError> {
        let changes = vec![Change::Put { row: self.row.clone(), columns, time }];
        self.requests.write(&Mutation { partition: self.partition.clone(), changes }, self.effort).await
    }

    async fn read(&self) -> Result<[Option<Column>; 2], StoreError> {
        let stream = || Stream::new(self.partition.clone(), Slice::of(self.row.clone()), 2);
        if self.effort.read_from.is_some() {
            // A write waits only for this datacenter. Read repair takes it to the others.
            self.requests.repair(stream(), self.effort).await?;
        }
        Ok(self.requests.rows(stream(), self.effort).await?.pop().map(|row| row.columns).unwrap_or_default())
    }
}
