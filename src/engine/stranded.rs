//! Merges the writes that a failover has left behind, each exactly once (`archive-format.md#merging`).

use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::time::sleep;

use super::import::ledger::Topic;
use super::object_locks::ObjectLock;
use super::{Engine, EngineError};
use crate::domain::cell::{Cell, Path};
use crate::domain::delta::Delta;
use crate::domain::divergence::{self, MergeRules};
use crate::domain::dot::Time;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::{BucketName, LEDGER_TYPE, ObjectName};
use crate::domain::selection::{LiveCells, Selection};
use crate::domain::stranded::{KeyUse, MergeOutcome, StrandedWrite, Unmergeable};
use crate::store::used_keys::{Attempt, KeyedWrite, Reserved};
use crate::support::fault;
use crate::support::receipt::{Receipt, StoreError};

impl Engine {
    /// Lets a later merge recognize a replacement. A shared store has no log that could be merged.
    pub(super) fn mark_replacement(&self, delta: &mut Delta) {
        if !self.is_shared() {
            divergence::mark_replacement(delta);
        }
    }

    /// Why no write to this bucket type can be merged, if so.
    pub(crate) fn unmergeable_type(&self, name: &[u8]) -> Option<Unmergeable> {
        match self.buckets().type_props(name) {
            Some(props) => props.is_consistent().then_some(Unmergeable::ConsistentType),
            None => Some(Unmergeable::MissingType),
        }
    }

    pub(crate) fn merge_rules(&self, bucket: &BucketName) -> MergeRules {
        MergeRules::new(&self.buckets().props(bucket).unwrap_or_default(), self.inner.expiry_in(bucket))
    }

    /// The [values](Selection::values) of an object, even if it has expired.
    pub(crate) async fn stored_values(&self, name: &ObjectName) -> Result<LiveCells, EngineError> {
        let demand = self.inner.majority_in(&name.bucket);
        Ok(self.inner.store.read(name, &Selection::values(), demand, &mut Receipt::default()).await?.cells)
    }

    /// Merges a write, unless an earlier call has done so. The caller passes the writes of each bucket type in order,
    /// and runs only one merge at a time. `logged` is what the primary's log shows about the write's key.
    pub(crate) async fn merge_stranded(
        &self,
        name: &ObjectName,
        write: &StrandedWrite,
        logged: KeyUse,
        is_dry_run: bool,
        receipt: &mut Receipt,
    ) -> Result<MergeOutcome, EngineError> {
        let recorded = Topic::recorded_object(name);
        let bucket_type = &recorded.as_ref().unwrap_or(name).bucket.bucket_type;
        let progress = Topic::MergedUntil { history: write.history, bucket_type };
        let skipped = Topic::Skipped { history: write.history, position: write.position };
        let earlier = self.earlier_merge(bucket_type, write).await?;
        if let Some(outcome) = earlier.final_outcome() {
            return Ok(outcome);
        }
        let lead = Duration::from_micros(write.delta.dot.time.0).saturating_sub(self.inner.clock.wall());
        if self.is_shared() && !is_dry_run && !lead.is_zero() {
            // Cassandra limits floors to the current time.
            sleep(lead).await;
        }
        let merge = WriteMerge { engine: self, name, write, logged, is_dry_run };
        let outcome = match merge.run(receipt).await {
            Err(error) => merge.write(Err(refusal_of_store(error)?), None, receipt).await?,
            Ok(outcome) => outcome,
        };
        if !is_dry_run {
            let reason = match outcome {
                MergeOutcome::Skipped(reason) if reason.is_reported() || write.may_reset_counters() => Some(reason),
                _ => None,
            };
            if reason != earlier.reason {
                let value = reason.map(|reason| serde_json::json!(reason).to_string().into());
                self.write_ledger_entry(skipped, value, receipt).await?;
            }
            if !earlier.has_passed {
                self.save_progress(progress, write.position, receipt).await?;
            }
        }
        Ok(outcome)
    }

    async fn earlier_merge(&self, bucket_type: &Bytes, write: &StrandedWrite) -> Result<EarlierMerge, EngineError> {
        let StrandedWrite { history, position, .. } = *write;
        let has_passed = position <= self.merged_until(Topic::MergedUntil { history, bucket_type }).await?;
        let entry = self.ledger_entry(Topic::Skipped { history, position }).await?;
        let reason = entry.map(|(_, reason)| serde_json::from_slice(&reason)).transpose();
        Ok(EarlierMerge {
            has_passed,
            reason: reason.map_err(|_| EngineError::LaterRelease { what: "merge records" })?,
        })
    }

    /// Merges all writes of a transaction or none, and returns the outcome of each. They have the same key. The caller
    /// then passes each to [`merge_stranded`](Self::merge_stranded), as skipped or with a used key, for the ledger.
    pub(crate) async fn merge_transaction(
        &self,
        writes: &[&(ObjectName, StrandedWrite)],
        logged: KeyUse,
        is_dry_run: bool,
        receipt: &mut Receipt,
    ) -> Result<Vec<MergeOutcome>, EngineError> {
        let inner = &self.inner;
        let skip_rest = |outcomes: Vec<MergeOutcome>| {
            let is_skipped = |outcome: &MergeOutcome| matches!(outcome, MergeOutcome::Skipped(_));
            let rest = outcomes.iter().any(is_skipped).then_some(MergeOutcome::Skipped(Unmergeable::RestOfTransaction));
            outcomes.into_iter().map(|it| rest.filter(|_| !is_skipped(&it)).unwrap_or(it)).collect::<Vec<_>>()
        };
        for (name, write) in writes {
            if let Some(outcome) = self.earlier_merge(&name.bucket.bucket_type, write).await?.final_outcome() {
                let rest = MergeOutcome::Skipped(Unmergeable::RestOfTransaction);
                return Ok(vec![if outcome == MergeOutcome::Present { outcome } else { rest }; writes.len()]);
            }
        }
        let excluded =
            writes.iter().map(|(_, write)| write.exclusion.map_or(MergeOutcome::Merged, MergeOutcome::Skipped));
        let excluded = skip_rest(excluded.collect());
        let merges: Vec<_> =
            writes.iter().map(|(name, write)| WriteMerge { engine: self, name, write, logged, is_dry_run }).collect();
        let Some(first) = merges.first().filter(|_| excluded.contains(&MergeOutcome::Merged)) else {
            return Ok(excluded);
        };

        for merge in &merges {
            merge.await_indexes().await?;
        }
        let (key_use, reservation) = first.reserve(receipt).await?;
        let names: Vec<_> = writes.iter().map(|(name, _)| name).collect();
        let size_bytes = writes.iter().flat_map(|(_, write)| &write.delta.puts).map(Cell::size_bytes).sum();
        let _permit = inner.joint_permit(&names, size_bytes, inner.options.request_timeout_default).await?;
        let mut outcomes = Vec::new();
        let mut deltas = Vec::new();
        for merge in &merges {
            let offsets = merge.offsets(receipt).await?;
            let resolve = |seen: LiveCells| {
                let (outcome, delta) = merge.resolve(Ok(key_use), &seen, &offsets)?;
                outcomes.push(outcome);
                deltas.extend(delta.map(|delta| (merge.name.clone(), delta)));
                Ok(None)
            };
            inner
                .update(merge.name, merge.write.plan(), inner.majority_in(&merge.name.bucket), receipt, resolve)
                .await?;
        }
        let outcomes = skip_rest(outcomes);
        if outcomes.contains(&MergeOutcome::Merged) && self.check_transactions().is_err() {
            return Ok(vec![MergeOutcome::Skipped(Unmergeable::NoTransactions); writes.len()]);
        }
        let is_skipped = matches!(outcomes[..], [MergeOutcome::Skipped(_), ..]);
        if !is_dry_run && !is_skipped && self.check_transactions().is_ok() {
            let key = reservation.as_ref().map(|_| UsedKey { time: inner.clock.now(), ..first.write.key });
            if let Err(error) = inner.commit_together(deltas, key, usize::MAX, receipt) {
                return Ok(vec![MergeOutcome::Skipped(refusal_of_store(error)?); writes.len()]);
            }
            for name in names {
                self.find_tombstones(name, receipt).await?;
            }
        }
        Ok(outcomes)
    }

    /// Adds the idempotency keys of stranded requests that changed nothing, unless this store has used them.
    pub(crate) async fn merge_stranded_keys(
        &self,
        history: u64,
        position: u64,
        keys: &[UsedKey],
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let progress = Topic::MergedUntil { history, bucket_type: &Bytes::from_static(LEDGER_TYPE) };
        if position > self.merged_until(progress).await? {
            let _entered = self.inner.store.fence().enter()?;
            let name = &progress.name();
            let demand = self.inner.ledger_demand();
            for key in keys.iter().filter(|key| self.is_key_kept(key)) {
                // A stranded refusal must not replace the success of its retry.
                let _lock = self.inner.locks.lock(&key.id, demand.timeout).await?;
                let keyed = KeyedWrite { name, id: key.id, fingerprint: key.fingerprint };
                let limits = self.inner.options.key_limits.without_maximum();
                if let Reserved::Free(mut attempt) =
                    self.inner.store.used_keys().reserve(keyed, limits, demand, receipt).await?
                {
                    attempt.commit_alone(None, receipt).await?;
                }
            }
            self.save_progress(progress, position, receipt).await?;
        }
        Ok(())
    }

    fn is_key_kept(&self, key: &UsedKey) -> bool {
        key.is_kept(self.inner.options.key_limits.retention, Time(self.inner.clock.wall().as_micros() as u64))
    }

    async fn merged_until(&self, progress: Topic<'_>) -> Result<u64, EngineError> {
        let Some((_, mut position)) = self.ledger_entry(progress).await? else { return Ok(0) };
        position.try_get_u64().map_err(|_| EngineError::LaterRelease { what: "merge records" })
    }

    async fn save_progress(
        &self,
        progress: Topic<'_>,
        position: u64,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        self.write_ledger_entry(progress, Some(Bytes::copy_from_slice(&position.to_be_bytes())), receipt).await
    }
}

/// The reason to skip a write that the store has refused. Other errors end the merge.
fn refusal_of_store(error: EngineError) -> Result<Unmergeable, EngineError> {
    match error {
        EngineError::Store(StoreError::TooLarge { .. } | StoreError::ManyMembers { .. }) => Ok(Unmergeable::TooLarge),
        EngineError::Store(StoreError::Duplicate(_) | StoreError::Incomparable { .. }) => Ok(Unmergeable::Duplicate),
        error => Err(error),
    }
}

/// What the ledger says about a write.
struct EarlierMerge {
    has_passed: bool,
    /// Why the write was skipped. An interrupted merge may have recorded this without passing the write.
    reason: Option<Unmergeable>,
}

impl EarlierMerge {
    fn final_outcome(&self) -> Option<MergeOutcome> {
        let is_final = self.has_passed && self.reason != Some(Unmergeable::Postponed);
        is_final.then(|| self.reason.map_or(MergeOutcome::Present, MergeOutcome::Skipped))
    }
}

/// The state that the steps of merging one write share.
struct WriteMerge<'a> {
    engine: &'a Engine,
    name: &'a ObjectName,
    write: &'a StrandedWrite,
    logged: KeyUse,
    is_dry_run: bool,
}

/// A free key, and its lock.
type Reservation<'a> = (Box<dyn Attempt + 'a>, ObjectLock<'a>);

impl<'a> WriteMerge<'a> {
    async fn run(&self, receipt: &mut Receipt) -> Result<MergeOutcome, EngineError> {
        match self.write.exclusion {
            // A later merge applies its increments, so they get no offsets.
            Some(reason @ Unmergeable::Postponed) => return Ok(MergeOutcome::Skipped(reason)),
            Some(reason) => return self.write(Err(reason), None, receipt).await,
            None => {}
        }
        self.await_indexes().await?;
        let (key_use, mut reservation) = self.reserve(receipt).await?;
        self.write(Ok(key_use), reservation.as_mut().map(|(attempt, _)| &mut **attempt as _), receipt).await
    }

    async fn await_indexes(&self) -> Result<(), EngineError> {
        let (inner, bucket) = (&self.engine.inner, &self.name.bucket);
        let Some(props) = inner.buckets.props(bucket) else { return Ok(()) };
        inner.await_unique_indexes(bucket, &props, inner.options.request_timeout_default).await
    }

    /// Reserves the write's key, so that the merge and a client's retry exclude each other.
    async fn reserve(&self, receipt: &mut Receipt) -> Result<(KeyUse, Option<Reservation<'a>>), EngineError> {
        let (inner, key, logged) = (&self.engine.inner, self.write.key, self.logged);
        let (keys, demand) = (inner.store.used_keys(), inner.majority_in(&self.name.bucket));
        // A shared store keeps its floors, so repeating a write is harmless.
        let stores_key = key.is_from_client() || !self.engine.is_shared();
        if !stores_key || matches!(logged, KeyUse::Used(_)) {
            return Ok((logged, None));
        }
        let lock = inner.locks.lock(&key.id, demand.timeout).await?;
        let keyed = KeyedWrite { name: self.name, id: key.id, fingerprint: key.fingerprint };
        Ok(match keys.reserve(keyed, inner.options.key_limits.without_maximum(), demand, receipt).await? {
            Reserved::Used(fingerprint) => (KeyUse::Used(fingerprint), None),
            Reserved::Free(attempt) => {
                // A retry is later than its original, so its key cannot have expired first.
                let key_use = if self.engine.is_key_kept(&key) { KeyUse::Unused } else { logged };
                (key_use, Some((attempt, lock)))
            }
        })
    }

    async fn offsets(&self, receipt: &mut Receipt) -> Result<LiveCells, EngineError> {
        if !self.write.may_use_offsets() {
            return Ok(LiveCells::default());
        }
        let inner = &self.engine.inner;
        let everything = [Selection::Subtree(Path::root())];
        Ok(inner
            .store
            .read(&Topic::Offsets(self.name).name(), &everything, inner.ledger_demand(), receipt)
            .await?
            .cells)
    }

    /// Decides the outcome of the write, and computes the change to its object.
    fn resolve(
        &self,
        key_use: Result<KeyUse, Unmergeable>,
        seen: &LiveCells,
        offsets: &LiveCells,
    ) -> Result<(MergeOutcome, Option<Delta>), EngineError> {
        let Self { engine, name, write, is_dry_run, .. } = *self;
        let inner = &engine.inner;
        let (dot, retention) = (inner.clock.draw()?, inner.options.key_limits.retention);
        let mut outcome =
            key_use.map_or_else(MergeOutcome::Skipped, |it| write.outcome(seen, it, dot.actor, retention));
        if !matches!(outcome, MergeOutcome::Skipped(_)) && write.expires_renewed(seen) {
            outcome = MergeOutcome::Skipped(Unmergeable::Renewed);
        }
        let props = inner.buckets.props(&name.bucket);
        Ok((outcome, if is_dry_run { None } else { write.resolve(outcome, (seen, offsets), props.as_deref(), dot) }))
    }

    /// Changes the object, and then its offsets. `key_use` is an error if the write is already known to be unmergeable.
    async fn write(
        &self,
        key_use: Result<KeyUse, Unmergeable>,
        attempt: Option<&mut (dyn Attempt + '_)>,
        receipt: &mut Receipt,
    ) -> Result<MergeOutcome, EngineError> {
        let Self { engine, name, write, is_dry_run, .. } = *self;
        let (inner, offsets_name) = (&engine.inner, Topic::Offsets(name).name());
        let demand = inner.majority_in(&name.bucket);
        // This permit does not remove an expired object, because a later stranded write may have renewed it in time.
        let size_bytes = write.delta.puts.iter().map(Cell::size_bytes).sum();
        let _permit = inner.bare_permit(name, size_bytes, demand).await?;
        let offsets = self.offsets(receipt).await?;

        let (mut outcome, mut next_offsets) = (MergeOutcome::Present, (Vec::new(), Vec::new()));
        let resolve = |seen: LiveCells| {
            let delta;
            (outcome, delta) = self.resolve(key_use, &seen, &offsets)?;
            if !is_dry_run {
                next_offsets = write.next_offsets(outcome, &seen, &offsets);
            }
            Ok(delta)
        };
        if inner.update_once(name, write.plan(), demand, attempt, receipt, resolve).await? {
            engine.find_tombstones(name, receipt).await?;
        }
        if fault::is_planted("merge-stops-before-progress") && outcome == MergeOutcome::Merged {
            return Err(EngineError::Timeout);
        }
        let (cells, floors) = next_offsets;
        if !cells.is_empty() || !floors.is_empty() {
            let resolve = |_| Ok(Some(Delta::merging(inner.clock.draw()?, cells, floors)));
            inner.update(&offsets_name, Selection::values(), inner.ledger_demand(), receipt, resolve).await?;
        }
        Ok(outcome)
    }
}
