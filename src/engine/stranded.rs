//! Merges the writes that a failover has left behind, each exactly once (`archive-format.md#merging`).

use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::time::sleep;

use super::import::ledger::Topic;
use super::{Engine, EngineError};
use crate::domain::cell::{Cell, Path};
use crate::domain::delta::Delta;
use crate::domain::divergence;
use crate::domain::dot::Time;
use crate::domain::idempotency::UsedKey;
use crate::domain::key::{LEDGER_TYPE, ObjectName};
use crate::domain::selection::{LiveCells, Selection};
use crate::domain::stranded::{KeyUse, Outcome, StrandedWrite, Unmergeable};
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

    /// Merges a write, unless an earlier call has done so. The caller passes the writes of each bucket type in order,
    /// and runs only one merge at a time. `logged` is what the primary's log shows about the write's key.
    pub(crate) async fn merge_stranded(
        &self,
        name: &ObjectName,
        write: &StrandedWrite,
        logged: KeyUse,
        is_dry_run: bool,
        receipt: &mut Receipt,
    ) -> Result<Outcome, EngineError> {
        let recorded = Topic::recorded_object(name);
        let bucket_type = &recorded.as_ref().unwrap_or(name).bucket.bucket_type;
        let progress = Topic::MergedUntil { history: write.history, bucket_type };
        let skipped = Topic::Skipped { history: write.history, position: write.position };
        if write.position <= self.merged_until(progress).await? {
            let Some((_, reason)) = self.ledger_entry(skipped).await? else { return Ok(Outcome::Present) };
            let unknown = |_| EngineError::LaterRelease { what: "merge records" };
            return serde_json::from_slice(&reason).map(Outcome::Skipped).map_err(unknown);
        }
        let lead = Duration::from_micros(write.delta.dot.time.0).saturating_sub(self.inner.clock.wall());
        if self.is_shared() && !is_dry_run && !lead.is_zero() {
            // Cassandra limits floors to the current time.
            sleep(lead).await;
        }
        let merge = WriteMerge { engine: self, name, write, logged, is_dry_run };
        let outcome = match merge.run(receipt).await {
            Err(EngineError::Store(StoreError::TooLarge { .. })) => {
                merge.write(Err(Unmergeable::TooLarge), None, receipt).await?
            }
            outcome => outcome?,
        };
        if !is_dry_run {
            if let Outcome::Skipped(reason) = outcome
                && (reason.is_reported() || write.may_reset_counters())
            {
                self.write_ledger_entry(skipped, Some(serde_json::json!(reason).to_string().into()), receipt).await?;
            }
            self.save_progress(progress, write.position, receipt).await?;
        }
        Ok(outcome)
    }

    /// Adds the idempotency keys of stranded requests that changed nothing.
    pub(crate) async fn merge_stranded_keys(
        &self,
        history: u64,
        position: u64,
        keys: &[UsedKey],
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let progress = Topic::MergedUntil { history, bucket_type: &Bytes::from_static(LEDGER_TYPE) };
        if position > self.merged_until(progress).await? {
            let abilities = self.inner.store.abilities();
            let _entered = abilities.enter()?;
            let kept: Vec<_> = keys.iter().copied().filter(|key| self.is_key_kept(key)).collect();
            abilities.used_keys()?.load(&kept).await?;
            self.save_progress(progress, position, receipt).await?;
        }
        Ok(())
    }

    fn is_key_kept(&self, key: &UsedKey) -> bool {
        key.is_kept(self.inner.key_limits.retention, Time(self.inner.clock.wall().as_micros() as u64))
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

/// The state that the steps of merging one write share.
struct WriteMerge<'a> {
    engine: &'a Engine,
    name: &'a ObjectName,
    write: &'a StrandedWrite,
    logged: KeyUse,
    is_dry_run: bool,
}

impl WriteMerge<'_> {
    /// Reserves the write's key, so that the merge and a client's retry exclude each other, and then writes.
    async fn run(&self, receipt: &mut Receipt) -> Result<Outcome, EngineError> {
        if let Some(reason) = self.write.exclusion {
            return self.write(Err(reason), None, receipt).await;
        }
        let (inner, key, logged) = (&self.engine.inner, self.write.key, self.logged);
        let (abilities, demand) = (inner.store.abilities(), inner.majority_in(&self.name.bucket));
        let keys = abilities.used_keys()?;
        // A shared store keeps its floors, so repeating a write is harmless. Half of the keys are left for clients.
        let stores_key =
            key.is_from_client() || (!self.engine.is_shared() && keys.count() < inner.key_limits.keys_max / 2);
        if !stores_key || matches!(logged, KeyUse::Used(_)) {
            return self.write(Ok(logged), None, receipt).await;
        }
        let _lock = inner.locks.lock(&key.id, demand.timeout).await?;
        let keyed = KeyedWrite { name: self.name, id: key.id, fingerprint: key.fingerprint };
        let reserved = keys.reserve(keyed, inner.key_limits, demand, receipt).await?;
        match reserved {
            Reserved::Used(fingerprint) => self.write(Ok(KeyUse::Used(fingerprint)), None, receipt).await,
            Reserved::Free(mut attempt) => {
                // A retry is later than its original, so its key cannot have expired first.
                let key_use = if self.engine.is_key_kept(&key) { KeyUse::Unused } else { logged };
                self.write(Ok(key_use), Some(&mut *attempt), receipt).await
            }
        }
    }

    /// Changes the object, and then its offsets. `key_use` is an error if the write is already known to be unmergeable.
    async fn write(
        &self,
        key_use: Result<KeyUse, Unmergeable>,
        attempt: Option<&mut (dyn Attempt + '_)>,
        receipt: &mut Receipt,
    ) -> Result<Outcome, EngineError> {
        let Self { engine, name, write, logged, is_dry_run } = *self;
        let (inner, offsets_name) = (&engine.inner, Topic::Offsets(name).name());
        let (props, demand) = (inner.buckets.props(&name.bucket), inner.majority_in(&name.bucket));
        // This permit does not remove an expired object, because a later stranded write may have renewed it in time.
        let size_bytes = write.delta.puts.iter().map(Cell::size_bytes).sum();
        let _permit = inner.bare_permit(name, size_bytes, demand).await?;
        let offsets = match write.may_use_offsets() {
            true => {
                inner
                    .store
                    .read(&offsets_name, &[Selection::Subtree(Path::root())], inner.ledger_demand(), receipt)
                    .await?
                    .cells
            }
            false => LiveCells::default(),
        };

        let may_have_expired = logged == KeyUse::Unknown && inner.expiry_in(&name.bucket).is_on();
        let (mut outcome, mut next_offsets) = (Outcome::Present, (Vec::new(), Vec::new()));
        let resolve = |seen: LiveCells| {
            let (dot, retention) = (inner.clock.draw()?, inner.key_limits.retention);
            outcome = key_use.map_or_else(Outcome::Skipped, |it| write.outcome(&seen, it, dot.actor, retention));
            if !matches!(outcome, Outcome::Skipped(_)) && write.expires_renewed(&seen) {
                outcome = Outcome::Skipped(Unmergeable::Renewed);
            } else if outcome == Outcome::Merged && may_have_expired && write.updates_unknown_object(&seen) {
                outcome = Outcome::Skipped(Unmergeable::Expired);
            }
            if is_dry_run {
                return Ok(None);
            }
            next_offsets = write.next_offsets(outcome, &seen, &offsets);
            Ok(write.resolve(outcome, (&seen, &offsets), props.as_deref(), dot))
        };
        if inner.update_once(name, write.plan(), demand, attempt, receipt, resolve).await? {
            engine.notice_tombstones(name, &inner.store.inspect(name, demand, receipt).await?.values.cells);
        }
        if fault::is_planted("merge-stops-before-progress") && outcome == Outcome::Merged {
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
