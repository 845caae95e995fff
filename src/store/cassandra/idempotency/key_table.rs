//! The idempotency keys of all servers (`cassandra-store.md#idempotency-keys`).
//!
//! A server notes that its attempt has begun, and then reads the key's rows. Quorums overlap, so of two servers at least one
//! sees the other, and withdraws. [`reservation`](super::reservation) describes the rest of an attempt.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::key_rows::{self, KeyRow, Proof, SHARDS, STATES, State, hour_of};
use crate::domain::dot::Time;
use crate::domain::idempotency::{KeyId, UsedKey};
use crate::store::cassandra::claims::Claims;
use crate::store::cassandra::clock::later;
use crate::store::cassandra::database::{Change, Mutation, Part, RowKey, Slice};
use crate::store::cassandra::datacenters::{Datacenters, REQUIRED_READ_TIME, unreachable};
use crate::store::cassandra::reads::Reader;
use crate::store::cassandra::requests::{Effort, READ_TIME, Requests, Stream};
use crate::store::cassandra::rows;
use crate::store::cassandra::sections::{DECISIONS, KEYS};
use crate::store::cassandra::writer::Writer;
use crate::store::used_keys::{KeyCount, KeyedWrite};
use crate::support::join::try_join_all;
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

const PAGE_ROWS: usize = 1_000;
const LOADED_TOGETHER: usize = 64;
pub(in crate::store::cassandra) const TIMED_OUT: StoreError = StoreError::Unanswered { wanted: 1, had: 0 };

pub(in crate::store::cassandra) struct KeyTable {
    pub(super) reader: Arc<Reader>,
    pub(super) writer: Arc<Writer>,
    pub(super) claims: Arc<Claims>,
    /// A number that identifies this process.
    holder: u128,
    own: Mutex<Own>,
    /// The attempts of this server.
    pub(super) count: KeyCount,
}

/// What this server knows of its own attempts.
#[derive(Default)]
struct Own {
    last_begun: Time,
    slots: i64,
    free_slots: Vec<i64>,
    /// The hours that it has listed.
    hours: BTreeSet<i64>,
}

impl KeyTable {
    pub(in crate::store::cassandra) fn new(writer: Arc<Writer>, claims: Arc<Claims>, holder: u128) -> Arc<Self> {
        Arc::new(Self {
            reader: writer.reader.clone(),
            writer,
            claims,
            holder,
            own: Mutex::default(),
            count: KeyCount::default(),
        })
    }

    pub(super) fn requests(&self) -> &Requests {
        &self.reader.requests
    }

    pub(super) fn now(&self) -> Time {
        self.requests().clock.wall()
    }

    /// The time after which no attempt writes any more, on any clock. It has one write deadline to begin its write.
    pub(super) fn attempt_time(&self) -> Duration {
        self.reader.bounds.write_deadline * 2 + self.reader.bounds.clock_skew_max
    }

    /// Attempts that have begun before this time no longer count.
    pub(in crate::store::cassandra) fn horizon(&self, retention: Duration) -> Time {
        Time(self.now().0.saturating_sub((retention + self.attempt_time()).as_micros() as u64))
    }

    /// The attempts with a key that may have written within the retention.
    pub(super) async fn attempts(
        &self,
        id: &KeyId,
        retention: Duration,
        effort: Effort,
    ) -> Result<Vec<KeyRow>, StoreError> {
        let (now, horizon, skew) = (self.now(), self.horizon(retention), self.reader.bounds.clock_skew_max);
        let of_hour = |hour| Stream::new(key_rows::partition(hour, id[0]), key_rows::rows_of(id), PAGE_ROWS);
        let hours = hour_of(horizon)..=hour_of(later(now, skew));
        let rows = try_join_all(hours.map(|hour| self.requests().rows(of_hour(hour), effort))).await?;
        let mut rows: Vec<_> = rows.into_iter().flatten().map(KeyRow::read).collect::<Result<_, _>>()?;
        rows.retain(|row| match row.state {
            _ if row.key.id != *id => false,
            State::Begun(_) => row.begun >= horizon,
            State::Withdrawn => false,
            State::Used => row.key.is_kept(retention, Time(now.0.saturating_sub(skew.as_micros() as u64))),
        });
        Ok(rows)
    }

    /// The attempts in every datacenter. Read repair copies their rows to the local datacenter.
    pub(super) async fn all_attempts(
        &self,
        id: &KeyId,
        retention: Duration,
        effort: Effort,
    ) -> Result<Vec<KeyRow>, StoreError> {
        let Some(datacenters) = &self.reader.datacenters else { return self.attempts(id, retention, effort).await };
        self.attempts(id, retention, datacenters.everywhere(effort, REQUIRED_READ_TIME)?).await.map_err(unreachable)
    }

    fn datacenter(&self) -> Option<u64> {
        self.reader.datacenters.as_ref().map(Datacenters::id)
    }

    /// Whether only another datacenter can know the outcome of an attempt.
    pub(super) fn is_pending_elsewhere(&self, row: &KeyRow) -> bool {
        matches!(&row.state, State::Begun(proof) if proof.datacenter.is_some() && proof.datacenter != self.datacenter())
    }

    /// Asks the other datacenters to copy the key. This precedes the write, whose server may crash.
    pub(super) async fn journal(&self, row: &KeyRow, time: Time) -> Result<(), StoreError> {
        let Some(datacenters) = &self.reader.datacenters else { return Ok(()) };
        let deadline = later(time, self.reader.bounds.write_deadline);
        let effort = Effort { deadline, ..self.requests().quorum_within(Duration::ZERO) };
        Box::pin(datacenters.journal.append_key(&row.key.id, hour_of(row.begun), time, effort)).await
    }

    /// The row of a new attempt, and the place of its proof.
    pub(super) fn begin(&self, KeyedWrite { name, id, fingerprint }: KeyedWrite<'_>) -> (KeyRow, Proof) {
        let mut own = self.own.lock();
        own.last_begun = self.now().max(Time(own.last_begun.0 + STATES));
        let slot = own.free_slots.pop().unwrap_or_else(|| {
            own.slots += 1;
            own.slots
        });
        let proof = Proof { object: rows::partition(name), slot, datacenter: self.datacenter(), has_decision: true };
        let key = UsedKey { id, fingerprint, time: own.last_begun };
        let row = KeyRow { key, holder: self.holder, begun: own.last_begun, state: State::Begun(proof.clone()) };
        (row, proof)
    }

    /// Lets another attempt use the slot of a proof.
    pub(super) fn free_slot(&self, proof: &Proof) {
        self.own.lock().free_slots.push(proof.slot);
    }

    /// Writes new rows, after their hours are listed.
    pub(super) async fn add(&self, rows: &[KeyRow], effort: Effort) -> Result<(), StoreError> {
        for hour in rows.iter().map(|row| hour_of(row.begun)) {
            if !self.own.lock().hours.contains(&hour) {
                let changes = vec![put(key_rows::hour_row(hour), Bytes::from_static(&[1]), self.now())];
                self.requests().write(&Mutation { partition: key_rows::hours(), changes }, effort).await?;
                self.own.lock().hours.insert(hour);
            }
        }
        rows.iter().for_each(|row| self.count.add(&row.key));
        self.requests().write_all(&rows.iter().map(KeyRow::mutation).collect::<Vec<_>>(), effort).await
    }

    /// The value of an attempt's proof, if its write has arrived.
    pub(super) async fn read_proof(
        &self,
        row: &KeyRow,
        proof: &Proof,
        effort: Effort,
    ) -> Result<Option<Bytes>, StoreError> {
        let stream = Stream::new(proof.object.clone(), Slice::of(proof.row(row.holder)), PAGE_ROWS);
        let found = self.requests().rows(stream, effort).await?;
        let column = found.iter().flat_map(|found| &found.columns[0]).find(|column| column.time == row.begun);
        Ok(column.map(|column| column.value.clone()))
    }

    pub(in crate::store::cassandra) async fn load(&self, keys: &[UsedKey]) -> Result<(), StoreError> {
        let row = |&key: &UsedKey| KeyRow { key, holder: 0, begun: key.time, state: State::Used };
        for keys in keys.chunks(LOADED_TOGETHER) {
            let rows: Vec<_> = keys.iter().map(row).collect();
            self.add(&rows, self.requests().quorum_within(READ_TIME)).await?;
            try_join_all(rows.iter().map(|row| self.journal(row, self.now()))).await?;
        }
        Ok(())
    }

    async fn hours(&self) -> Result<Vec<i64>, StoreError> {
        let stream = Stream::new(key_rows::hours(), rows::section(KEYS), PAGE_ROWS);
        let rows = self.requests().rows(stream, self.requests().quorum_within(READ_TIME)).await?;
        Ok(rows
            .iter()
            .filter_map(|row| if let [_, Part::Number(hour), _] = row.key[..] { Some(hour) } else { None })
            .collect())
    }

    /// Deletes the hours that have ended before a time.
    pub(in crate::store::cassandra) async fn forget_before(&self, time: Time) -> Result<(), StoreError> {
        let first = hour_of(time);
        let keys_and_decisions = Slice { from: Bound::Included(Part::Number(KEYS)), ..rows::sections_to(DECISIONS) };
        for hour in self.hours().await?.into_iter().filter(|hour| *hour < first) {
            let deletion =
                |partition, rows| Mutation { partition, changes: vec![Change::Delete { rows, time: self.now() }] };
            let shards: Vec<_> = (0..SHARDS)
                .map(|shard| deletion(key_rows::partition(hour, shard), keys_and_decisions.clone()))
                .collect();
            let effort = self.requests().quorum_within(READ_TIME);
            self.requests().write_all(&shards, effort).await?;
            self.requests().write(&deletion(key_rows::hours(), Slice::of(key_rows::hour_row(hour))), effort).await?;
        }
        self.own.lock().hours.retain(|hour| *hour >= first);
        Ok(())
    }

    /// The streams of all rows, for [`next_used`](Self::next_used). The earliest hour is at the end.
    pub(in crate::store::cassandra) async fn streams(&self) -> Result<Vec<Stream>, StoreError> {
        let partitions = |hour| (0..SHARDS).map(move |shard| key_rows::partition(hour, shard));
        let partitions = self.hours().await?.into_iter().rev().flat_map(partitions);
        Ok(partitions.map(|partition| Stream::new(partition, rows::section(KEYS), PAGE_ROWS)).collect())
    }

    /// Waits until every key that is used now is older than the result, and every later one is younger, on any clock.
    pub(in crate::store::cassandra) async fn watershed(&self) -> Time {
        let skew = self.reader.bounds.clock_skew_max;
        let watershed = later(self.now(), skew);
        sleep(skew * 2).await;
        watershed
    }

    /// The next keys whose writes have arrived; none at the end. Those after a [`watershed`](Self::watershed) are in doubt.
    pub(in crate::store::cassandra) async fn next_used(
        &self,
        streams: &mut Vec<Stream>,
        watershed: Time,
    ) -> Result<Vec<UsedKey>, StoreError> {
        let mut keys = Vec::new();
        while let Some(stream) = streams.last_mut().filter(|_| keys.is_empty()) {
            let effort = self.requests().quorum_within(READ_TIME);
            stream.go_on(self.requests(), effort).await?;
            for row in stream.rows.drain(..) {
                let row = KeyRow::read(row)?;
                let Some(fingerprint) = self.written_fingerprint(&row, effort).await? else { continue };
                let arrived =
                    if row.state == State::Used { row.key.time } else { later(row.begun, self.attempt_time()) };
                let fingerprint = if arrived > watershed { UsedKey::IN_DOUBT } else { fingerprint };
                keys.push(UsedKey { fingerprint, ..row.key });
            }
            streams.pop_if(|stream| stream.is_ended);
        }
        // A key may have been used again after its retention, and the last one in a dump counts.
        keys.dyn_sort_by_key(|key| key.time);
        Ok(keys)
    }

    /// The fingerprint of an attempt whose write has arrived.
    async fn written_fingerprint(&self, row: &KeyRow, effort: Effort) -> Result<Option<u64>, StoreError> {
        let State::Begun(proof) = &row.state else {
            return Ok((row.state == State::Used).then_some(row.key.fingerprint));
        };
        if let Some(value) = self.read_proof(row, proof, effort).await? {
            return Ok(Some(row.fingerprint_at(self.now(), Proof::latest_in(&value))));
        }
        // The proof goes once the key is noted as used.
        let again = self.attempts(&row.key.id, READ_TIME, effort).await?;
        let used = again.iter().find(|found| found.begun == row.begun && found.state == State::Used);
        Ok(used.map(|used| used.key.fingerprint))
    }
}

pub(super) fn put(row: RowKey, value: Bytes, time: Time) -> Change {
    Change::Put { row, columns: [Some(value), None], time }
}
