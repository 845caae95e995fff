//! One attempt to write with an idempotency key, and how it is settled if its server leaves it unfinished.
//!
//! The attempt stores its intent as a [decision](super::decision), sends its write together with a *proof* row, and
//! then notes the key as used. A retry that finds an overdue attempt completes the decision, and sends the write again
//! if it was chosen.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join;
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::decision::Decision;
use super::key_rows::{KeyRow, Proof, State};
use super::key_table::{KeyTable, TIMED_OUT, put};
use crate::domain::dot::Time;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::ObjectName;
use crate::store::cassandra::clock::{later, until};
use crate::store::cassandra::database::{Change, Consistency, Mutation, Slice};
use crate::store::cassandra::intent::{self, Intent};
use crate::store::cassandra::requests::{Effort, in_doubt};
use crate::store::used_keys::{KeyLimits, KeyedWrite, LatestArrival};
use crate::support::receipt::StoreError;
use crate::support::telemetry::task;

/// The decided value of a conditional write. Its intent is in a [marker](crate::store::cassandra::pending) instead.
const CONDITIONAL: &[u8] = &[1];
/// The first pause of a request that waits for another attempt, and the longest.
const PAUSES: [Duration; 2] = [Duration::from_millis(4), Duration::from_millis(200)];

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

/// An attempt of this server. It is withdrawn if it is dropped before it may have written.
pub(in crate::store::cassandra) struct Reservation {
    table: Arc<KeyTable>,
    pub(super) row: KeyRow,
    proof: Proof,
    pub(super) latest: LatestArrival,
    may_have_written: bool,
}

impl Reservation {
    /// Whether half of the time to begin its write has passed.
    pub(super) fn is_stale(&self) -> bool {
        self.table.now() > later(self.row.begun, self.table.reader.bounds.write_deadline / 2)
    }

    /// The proof for a write at this time. Fails if the previous release would not wait for that write.
    pub(in crate::store::cassandra) fn proof_at(&self, time: Time) -> Result<Change, StoreError> {
        if time > later(self.row.begun, self.table.reader.bounds.write_deadline) {
            return Err(TIMED_OUT);
        }
        Ok(put(self.proof.row(self.row.holder), Proof::value(self.latest.get().copied()), self.row.begun))
    }

    pub(in crate::store::cassandra) fn commit(&mut self) {
        self.may_have_written = true;
    }

    /// Call this if it is certain that the write is not made.
    pub(in crate::store::cassandra) fn cancel(&mut self) {
        self.may_have_written = false;
    }

    /// Decides for the write. A conditional write has no intent here.
    pub(in crate::store::cassandra) async fn prepare(
        &mut self,
        intent: Option<&Bytes>,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let decision = Decision::of(&self.row, self.table.requests(), effort);
        let stored = decision.accept_first(intent.map_or(CONDITIONAL, |intent| intent)).await;
        self.may_have_written = !stored.as_ref().is_err_and(StoreError::is_certain);
        stored?;
        self.check_uncontested(effort).await
    }

    /// Other servers leave a young attempt alone, so most attempts need no read for this.
    async fn check_uncontested(&self, effort: Effort) -> Result<(), StoreError> {
        let decision = Decision::of(&self.row, self.table.requests(), effort);
        let is_young = self.table.now() <= later(self.row.begun, self.table.undisturbed_time());
        if !is_young && decision.is_contested().await.map_err(|error| in_doubt(error, true))? {
            return Err(TIMED_OUT);
        }
        Ok(())
    }

    /// Notes the key as used, once a quorum has the write. If that fails, a retry settles the attempt.
    pub(in crate::store::cassandra) fn finish(self) {
        let times = (self.table.now(), self.latest.get().copied());
        task::spawn("the idempotency key cleanup task", async move {
            if self.table.note_used(&self.row, &self.proof, times, self.table.effort()).await.is_ok() {
                self.table.free_slot(&self.proof);
            }
        });
    }

    /// Settles the attempt after its [preparation](Self::prepare) has had an unknown outcome.
    pub(in crate::store::cassandra) async fn settle(
        &self,
        name: &ObjectName,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let Self { table, row, .. } = self;
        let attempts = table.attempts(&row.key.id, until(row.begun, table.now()), effort).await?;
        if attempts.contains(row) && !table.settle(row, name, effort).await? { Err(TIMED_OUT) } else { Ok(()) }
    }

    /// Ends an attempt that has nothing to write.
    pub(super) async fn end_alone(mut self, fingerprint: u64) -> Result<(), StoreError> {
        self.proof_at(self.table.now())?;
        self.commit();
        let key = UsedKey { fingerprint, time: self.table.now(), ..self.row.key };
        let (used, effort) = (KeyRow { key, state: State::Used, ..self.row }, self.table.effort());
        self.table.requests().write(&used.mutation(), effort).await?;
        self.table.free_slot(&self.proof);
        self.check_uncontested(effort).await
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if !self.may_have_written {
            self.table.free_slot(&self.proof);
            self.table.write_later(KeyRow { state: State::Withdrawn, ..self.row }.mutation());
        }
    }
}

impl KeyTable {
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
            // A refusal that was stored too late must not hide the attempt that has replaced it.
            let counts = |row: &&KeyRow| match &row.state {
                State::Begun(proof) => proof.has_decision && !self.is_pending_elsewhere(row),
                _ => true,
            };
            if let Some(used) =
                found.iter().filter(counts).max_by_key(|row| row.begun).filter(|it| it.state == State::Used)
            {
                return Ok(Err(used.key.fingerprint));
            }
            if found.is_empty() {
                if !self.count.admits(&write, limits, self.now()) {
                    return Err(StoreError::TooManyKeys);
                }
                let (row, proof) = self.begin(write);
                let reservation =
                    Reservation { table: self.clone(), row, proof, latest: Arc::default(), may_have_written: false };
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
            for row in found.iter().filter(|row| remote_reads != RemoteReads::Never && self.is_overdue(row)) {
                Box::pin(self.settle(row, write.name, effort)).await.map_err(|error| in_doubt(error, true))?;
            }
            if later(self.now(), pause) > effort.deadline {
                return Err(TIMED_OUT);
            }
            // Two servers that have both withdrawn must not meet again.
            sleep(pause.mul_f64(0.5 + fastrand::f64())).await;
            pause = (pause * 2).min(longest);
        }
    }

    fn effort(&self) -> Effort {
        self.requests().quorum_within(self.reader.bounds.write_deadline)
    }

    /// No other server begins a ballot for an attempt of this age.
    fn undisturbed_time(&self) -> Duration {
        self.reader.bounds.write_deadline / 5
    }

    /// Whether another server may settle an attempt.
    pub(super) fn is_overdue(&self, row: &KeyRow) -> bool {
        let State::Begun(proof) = &row.state else { return false };
        let undisturbed = self.undisturbed_time() + self.reader.bounds.clock_skew_max;
        later(row.begun, if proof.has_decision { undisturbed } else { self.attempt_time() }) < self.now()
    }

    /// Finishes or cancels an attempt. Returns `false` if another server is doing the same. If the attempt's server has
    /// noted the key as used meanwhile, that wins.
    pub(super) async fn settle(&self, row: &KeyRow, name: &ObjectName, effort: Effort) -> Result<bool, StoreError> {
        let State::Begun(proof) = &row.state else { return Ok(true) };
        let is_remote = self.is_pending_elsewhere(row);
        let mut reading = if is_remote { self.reader.everywhere(effort)? } else { effort };
        let value = if proof.has_decision && !intent::is_too_old(row.begun, self.now()) {
            let Some(decided) = Decision::of(row, self.requests(), reading).decide().await? else { return Ok(false) };
            if decided == CONDITIONAL {
                self.writer.settle_conditional(&self.claims, name, effort).await?;
                reading = self.reader.everywhere(effort)?;
            } else if !decided.is_empty() {
                self.writer.replay(name, Intent::decode(&decided)?, effort).await?;
            }
            self.read_proof(row, proof, reading).await?
        } else {
            // Without an intent, only all replicas together can tell whether the write has arrived.
            let value = match is_remote {
                true => self.read_proof(row, proof, Effort { consistency: Consistency::All, ..effort }).await?,
                false => self.reader.with_all_replicas(effort, |effort| self.read_proof(row, proof, effort)).await?,
            };
            if value.is_some() {
                self.reader.repair_everywhere(name, effort).await?;
            }
            value
        };
        if is_remote {
            // The other datacenter may just have noted the key as used, and deleted the proof.
            self.all_attempts(&row.key.id, until(row.begun, self.now()), effort).await?;
        }
        match value {
            Some(value) => self.note_used(row, proof, (self.now(), Proof::latest_in(&value)), effort).await?,
            None => self.requests().write(&KeyRow { state: State::Withdrawn, ..*row }.mutation(), effort).await?,
        }
        Ok(true)
    }

    /// A quorum has had the write at the time `written`. The proof is removed only after a quorum has the key.
    ///
    /// If two servers do this, their rows have the same timestamp, so the greater value wins. A server that has found the
    /// write in time therefore overrules one that stores [`UsedKey::IN_DOUBT`].
    async fn note_used(
        &self,
        row: &KeyRow,
        proof: &Proof,
        (written, latest): (Time, Option<Time>),
        effort: Effort,
    ) -> Result<(), StoreError> {
        let key = UsedKey { fingerprint: row.fingerprint_at(written, latest), time: written, ..row.key };
        let mut used = KeyRow { key, state: State::Used, ..*row }.mutation();
        used.changes.push(Decision::of(row, self.requests(), effort).removal());
        self.requests().write(&used, effort).await?;
        let deletion = Change::Delete { rows: Slice::of(proof.row(row.holder)), time: row.begun };
        self.write_later(Mutation { partition: proof.object.clone(), changes: vec![deletion] });
        Ok(())
    }

    /// Makes a change that only saves others time or space.
    fn write_later(&self, mutation: Mutation) {
        let (requests, effort) = (self.reader.requests.clone(), self.effort());
        if Handle::try_current().is_ok() {
            task::spawn("the idempotency key cleanup task", async move {
                if let Err(error) = requests.write(&mutation, effort).await {
                    tracing::debug!(%error, "cannot clean up after an attempt to use an idempotency key");
                }
            });
        }
    }
}
