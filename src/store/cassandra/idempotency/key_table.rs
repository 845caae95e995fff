//! The idempotency keys of all servers (`cassandra-store.md#idempotency-keys`).
//!
//! A server notes that its attempt has begun, and then reads the key's rows. Quorums overlap, so of two servers at least one
//! sees the other, and withdraws. Its write has a proof in the same change of the object. Afterwards it notes the key as
//! used. If it never does, a retry waits until the write can no longer be sent, and asks all replicas for the proof.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::doubts;
use super::key_rows::{self, KeyRow, Proof, SHARDS, STATES, State, hour_of};
use crate::domain::dot::Time;
use crate::domain::idempotency::{KeyId, UsedKey};
use crate::store::cassandra::clock::{later, until};
use crate::store::cassandra::database::{Change, Consistency, Mutation, Part, RowKey, Slice};
use crate::store::cassandra::datacenters::{Datacenters, REQUIRED_READ_TIME, unreachable};
use crate::store::cassandra::reads::Reader;
use crate::store::cassandra::requests::{Effort, READ_TIME, Requests, Stream, in_doubt};
use crate::store::cassandra::rows;
use crate::store::cassandra::sections::KEYS;
use crate::store::used_keys::{KeyLimits, KeyedWrite};
use crate::support::join::try_join_all;
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;
use crate::support::telemetry::task;

const PAGE_ROWS: usize = 1_000;
const LOADED_TOGETHER: usize = 64;
/// The first pause of a request that waits for another attempt, and the longest.
const PAUSES: [Duration; 2] = [Duration::from_millis(4), Duration::from_millis(200)];
pub(in crate::store::cassandra) const TIMED_OUT: StoreError = StoreError::Unanswered { wanted: 1, had: 0 };

pub(in crate::store::cassandra) struct KeyTable {
    reader: Arc<Reader>,
    /// A number that identifies this process.
    holder: u128,
    own: Mutex<Own>,
}

/// When a reservation reads from other datacenters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::store::cassandra) enum RemoteReads {
    /// For a caller that holds an object's lock. The reservation fails if it needs such a read.
    Never,
    /// To learn the outcome of an earlier attempt.
    IfInDoubt,
    /// Also to exclude attempts that have not arrived.
    Always,
}

/// What this server knows of its own attempts.
#[derive(Default)]
struct Own {
    last_begun: Time,
    slots: i64,
    free_slots: Vec<i64>,
    /// The hours that it has listed, each with the number of its attempts.
    hours: BTreeMap<i64, usize>,
}

impl KeyTable {
    pub(in crate::store::cassandra) fn new(reader: Arc<Reader>, holder: u128) -> Arc<Self> {
        Arc::new(Self { reader, holder, own: Mutex::default() })
    }

    fn requests(&self) -> &Requests {
        &self.reader.requests
    }

    fn now(&self) -> Time {
        self.requests().clock.wall()
    }

    /// The time after which no attempt writes any more, on any clock. It has one write deadline to begin its write.
    fn attempt_time(&self) -> Duration {
        self.reader.bounds.write_deadline * 2 + self.reader.bounds.clock_skew_max
    }

    /// Attempts that have begun before this time no longer count.
    pub(in crate::store::cassandra) fn horizon(&self, retention: Duration) -> Time {
        Time(self.now().0.saturating_sub((retention + self.attempt_time()).as_micros() as u64))
    }

    pub(in crate::store::cassandra) fn count(&self) -> usize {
        self.own.lock().hours.values().sum()
    }

    /// Begins the only attempt with a key. If the key is used, this returns the fingerprint of that write instead.
    pub(in crate::store::cassandra) async fn reserve(
        self: &Arc<Self>,
        write: KeyedWrite<'_>,
        limits: KeyLimits,
        remote_reads: RemoteReads,
        effort: Effort,
    ) -> Result<Result<Reservation, u64>, StoreError> {
        let [mut pause, longest] = PAUSES;
        loop {
            let mut found = self.attempts(&write.id, limits.retention, effort).await?;
            if found.iter().any(|row| self.is_pending_elsewhere(row))
                && found.iter().all(|row| row.state != State::Used)
            {
                if remote_reads == RemoteReads::Never {
                    return Err(TIMED_OUT);
                }
                found = self
                    .all_attempts(&write.id, limits.retention, effort)
                    .await
                    .map_err(|error| in_doubt(error, true))?;
            }
            if let Some(used) = found.iter().find(|row| row.state == State::Used) {
                return Ok(Err(used.key.fingerprint));
            }
            if found.is_empty() {
                if self.count() >= limits.keys_max {
                    return Err(StoreError::TooManyKeys);
                }
                let reservation = self.begin(write);
                let row = &reservation.row;
                try_join(self.add(std::slice::from_ref(row), effort), self.journal(row, row.begun)).await?;
                let rivals = match remote_reads == RemoteReads::Always {
                    true => self.all_attempts(&write.id, limits.retention, effort).await?,
                    false => self.attempts(&write.id, limits.retention, effort).await?,
                };
                if rivals.iter().eq([&reservation.row]) {
                    return Ok(Ok(reservation));
                }
            }
            found
                .retain(|row| remote_reads != RemoteReads::Never && later(row.begun, self.attempt_time()) < self.now());
            for row in found {
                self.settle(row, effort).await.map_err(|error| in_doubt(error, true))?;
            }
            if later(self.now(), pause) > effort.deadline {
                return Err(TIMED_OUT);
            }
            // Two servers that have both withdrawn must not meet again.
            sleep(pause.mul_f64(0.5 + fastrand::f64())).await;
            pause = (pause * 2).min(longest);
        }
    }

    /// The attempts with a key that may have written within the retention.
    async fn attempts(&self, id: &KeyId, retention: Duration, effort: Effort) -> Result<Vec<KeyRow>, StoreError> {
        let (now, horizon, skew) = (self.now(), self.horizon(retention), self.reader.bounds.clock_skew_max);
        let of_hour = |hour| Stream::new(key_rows::partition(hour, id[0]), key_rows::rows_of(id), PAGE_ROWS);
        let hours = hour_of(horizon)..=hour_of(later(now, skew));
        let rows = try_join_all(hours.map(|hour| self.requests().rows(of_hour(hour), effort))).await?;
        let mut rows: Vec<_> = rows.into_iter().flatten().map(KeyRow::read).collect::<Result<_, _>>()?;
        rows.retain(|row| match row.state {
            _ if row.key.id != *id => false,
            State::Begun(_) => row.begun >= horizon,
            State::Withdrawn => false,
            State::Used => row.key.is_kept(retention + skew, now),
        });
        Ok(rows)
    }

    /// The attempts in every datacenter. Read repair copies their rows to the local datacenter.
    async fn all_attempts(&self, id: &KeyId, retention: Duration, effort: Effort) -> Result<Vec<KeyRow>, StoreError> {
        let Some(datacenters) = &self.reader.datacenters else { return self.attempts(id, retention, effort).await };
        self.attempts(id, retention, datacenters.everywhere(effort, REQUIRED_READ_TIME)?).await.map_err(unreachable)
    }

    fn datacenter(&self) -> Option<u64> {
        self.reader.datacenters.as_ref().map(Datacenters::id)
    }

    /// Whether only another datacenter can know the outcome of an attempt.
    fn is_pending_elsewhere(&self, row: &KeyRow) -> bool {
        matches!(&row.state, State::Begun(proof) if proof.datacenter.is_some() && proof.datacenter != self.datacenter())
    }

    /// Asks the other datacenters to copy the key. This precedes the write, whose server may crash.
    async fn journal(&self, row: &KeyRow, time: Time) -> Result<(), StoreError> {
        let Some(datacenters) = &self.reader.datacenters else { return Ok(()) };
        let deadline = later(time, self.reader.bounds.write_deadline);
        let effort = Effort { deadline, ..self.requests().quorum_within(Duration::ZERO) };
        Box::pin(datacenters.journal.append_key(&row.key.id, hour_of(row.begun), time, effort)).await
    }

    fn begin(self: &Arc<Self>, KeyedWrite { name, id, fingerprint }: KeyedWrite<'_>) -> Reservation {
        let mut own = self.own.lock();
        own.last_begun = self.now().max(Time(own.last_begun.0 + STATES));
        let slot = own.free_slots.pop().unwrap_or_else(|| {
            own.slots += 1;
            own.slots
        });
        let (begun, proof) =
            (own.last_begun, Proof { object: rows::partition(name), slot, datacenter: self.datacenter() });
        let key = UsedKey { id, fingerprint, time: begun };
        let row = KeyRow { key, holder: self.holder, begun, state: State::Begun(proof.clone()) };
        Reservation { table: self.clone(), row, proof, may_have_written: false }
    }

    /// Writes new rows, after their hours are listed.
    async fn add(&self, rows: &[KeyRow], effort: Effort) -> Result<(), StoreError> {
        for hour in rows.iter().map(|row| hour_of(row.begun)) {
            if !self.own.lock().hours.contains_key(&hour) {
                let changes = vec![mark(key_rows::hour_row(hour), self.now())];
                self.requests().write(&Mutation { partition: key_rows::hours(), changes }, effort).await?;
            }
            *self.own.lock().hours.entry(hour).or_default() += 1;
        }
        self.requests().write_all(&rows.iter().map(KeyRow::mutation).collect::<Vec<_>>(), effort).await
    }

    async fn is_proven(&self, row: &KeyRow, proof: &Proof, effort: Effort) -> Result<bool, StoreError> {
        let stream = Stream::new(proof.object.clone(), Slice::of(proof.row(row.holder)), PAGE_ROWS);
        let found = self.requests().rows(stream, effort).await?;
        Ok(found.iter().flat_map(|found| &found.columns[0]).any(|column| column.time == row.begun))
    }

    /// Finds out what an attempt has left unknown. If its server has noted the key as used meanwhile, that wins.
    async fn settle(&self, row: KeyRow, effort: Effort) -> Result<(), StoreError> {
        let State::Begun(proof) = &row.state else { return Ok(()) };
        let is_proven = if self.is_pending_elsewhere(&row) {
            let is_proven = self.is_proven(&row, proof, Effort { consistency: Consistency::All, ..effort }).await?;
            // The other datacenter may just have noted the key as used, and deleted the proof.
            self.all_attempts(&row.key.id, until(row.begun, self.now()), effort).await?;
            is_proven
        } else {
            self.reader.with_all_replicas(effort, |effort| self.is_proven(&row, proof, effort)).await?
        };
        if !is_proven {
            return self.requests().write(&KeyRow { state: State::Withdrawn, ..row }.mutation(), effort).await;
        }
        doubts::repair(proof.object.clone(), &self.reader, effort).await?;
        self.note_used(&row, effort).await?;
        self.write_later(removal(&row, proof));
        Ok(())
    }

    async fn note_used(&self, row: &KeyRow, effort: Effort) -> Result<(), StoreError> {
        let used = KeyRow { key: UsedKey { time: self.now(), ..row.key }, state: State::Used, ..*row };
        self.requests().write(&used.mutation(), effort).await
    }

    /// Makes a change that only saves others time or space.
    fn write_later(&self, mutation: Mutation) {
        let reader = self.reader.clone();
        if Handle::try_current().is_ok() {
            task::spawn("the idempotency key cleanup task", async move {
                let effort = reader.requests.quorum_within(reader.bounds.write_deadline);
                if let Err(error) = reader.requests.write(&mutation, effort).await {
                    tracing::debug!(%error,
                        "cannot clean up the row that stores the idempotency key for an attempted write"
                    );
                }
            });
        }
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
        for hour in self.hours().await?.into_iter().filter(|hour| *hour < first) {
            let deletion =
                |partition, rows| Mutation { partition, changes: vec![Change::Delete { rows, time: self.now() }] };
            let shards: Vec<_> =
                (0..SHARDS).map(|shard| deletion(key_rows::partition(hour, shard), rows::section(KEYS))).collect();
            let effort = self.requests().quorum_within(READ_TIME);
            self.requests().write_all(&shards, effort).await?;
            self.requests().write(&deletion(key_rows::hours(), Slice::of(key_rows::hour_row(hour))), effort).await?;
        }
        self.own.lock().hours.retain(|hour, _| *hour >= first);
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
                let mut row = KeyRow::read(row)?;
                let arrived =
                    if row.state == State::Used { row.key.time } else { later(row.begun, self.attempt_time()) };
                if arrived > watershed {
                    row.key.fingerprint = UsedKey::IN_DOUBT;
                }
                keys.extend(self.has_written(&row, effort).await?.then_some(row.key));
            }
            streams.pop_if(|stream| stream.is_ended);
        }
        // A key may have been used again after its retention, and the last one in a dump counts.
        keys.dyn_sort_by_key(|key| key.time);
        Ok(keys)
    }

    async fn has_written(&self, row: &KeyRow, effort: Effort) -> Result<bool, StoreError> {
        let State::Begun(proof) = &row.state else { return Ok(row.state == State::Used) };
        if self.is_proven(row, proof, effort).await? {
            return Ok(true);
        }
        // The proof goes once the key is noted as used.
        let again = self.attempts(&row.key.id, READ_TIME, effort).await?;
        Ok(again.iter().any(|found| found.begun == row.begun && found.state == State::Used))
    }
}

fn mark(row: RowKey, time: Time) -> Change {
    Change::Put { row, columns: [Some(Bytes::from_static(&[1])), None], time }
}

fn removal(row: &KeyRow, proof: &Proof) -> Mutation {
    let deletion = Change::Delete { rows: Slice::of(proof.row(row.holder)), time: row.begun };
    Mutation { partition: proof.object.clone(), changes: vec![deletion] }
}

/// An attempt of this server. It is withdrawn if it is dropped before it may have written.
pub(in crate::store::cassandra) struct Reservation {
    table: Arc<KeyTable>,
    row: KeyRow,
    proof: Proof,
    may_have_written: bool,
}

impl Reservation {
    /// Whether half of the time to begin its write has passed.
    pub(in crate::store::cassandra) fn is_stale(&self) -> bool {
        self.table.now() > later(self.row.begun, self.table.reader.bounds.write_deadline / 2)
    }

    /// The proof for a write at this time. [`end`](Self::end) must get its outcome.
    ///
    /// # Errors
    /// When other servers would not wait for that write.
    pub(in crate::store::cassandra) fn prove(&mut self, time: Time) -> Result<Change, StoreError> {
        if time > later(self.row.begun, self.table.reader.bounds.write_deadline) {
            return Err(TIMED_OUT);
        }
        self.may_have_written = true;
        Ok(mark(self.proof.row(self.row.holder), self.row.begun))
    }

    pub(in crate::store::cassandra) async fn end(mut self, written: &Result<(), StoreError>) {
        match written {
            // If this fails, the proof stays for a retry.
            Ok(()) if self.note_used().await.is_ok() => self.table.write_later(removal(&self.row, &self.proof)),
            Ok(()) => {}
            Err(error) => self.may_have_written = !error.is_certain(),
        }
    }

    /// Ends an attempt that has nothing to write.
    pub(in crate::store::cassandra) async fn end_alone(mut self, fingerprint: u64) -> Result<(), StoreError> {
        self.row.key.fingerprint = fingerprint;
        self.prove(self.table.now())?;
        self.note_used().await
    }

    async fn note_used(&self) -> Result<(), StoreError> {
        let effort = self.table.requests().quorum_within(self.table.reader.bounds.write_deadline);
        self.table.note_used(&self.row, effort).await?;
        self.table.own.lock().free_slots.push(self.proof.slot);
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if !self.may_have_written {
            self.table.own.lock().free_slots.push(self.proof.slot);
            self.table.write_later(KeyRow { state: State::Withdrawn, ..self.row }.mutation());
        }
    }
}
