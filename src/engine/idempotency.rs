//! Makes a write with an idempotency key take effect once.
//!
//! The key is looked up before the object is read, so a retry succeeds even if its conditions no longer hold. A write
//! that is refused leaves its key free, unless its refusal is [final](crate::domain::refusal).

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::sleep;

use super::object_locks::ObjectLock;
use super::replicas::nonzero;
use super::{Engine, EngineError, Guarantees, Inner, UpdateGuarantees};
use crate::domain::idempotency::{Fingerprint, UsedKey};
use crate::domain::key::ObjectName;
use crate::domain::props::BucketProps;
use crate::domain::quorum::Level;
use crate::domain::refusal::FinalRefusal;
use crate::store::used_keys::{Attempt, KeyLimits, KeyedWrite, Reserved};
use crate::store::{Demand, Store};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::task::{self, AbortOnDropHandle};

/// The pause between two cleanups is a quarter of the retention, within these bounds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// From this share of the limit on, the server warns. `deploy/prometheus/alerts.yml` has the same share.
const PRESSING_SHARE: f64 = 0.8;

/// What its key allows a write to do.
#[derive(Default)]
pub(super) enum Once<'a> {
    /// It has none.
    #[default]
    Unkeyed,
    /// Retries at this server wait for the lock.
    First { attempt: Box<dyn Attempt + 'a>, _lock: ObjectLock<'a> },
    /// It has taken effect before.
    Repeated,
    /// It has got a final refusal before.
    Refused(FinalRefusal),
}

impl Once<'_> {
    pub(super) fn is_repeated(&self) -> bool {
        matches!(self, Self::Repeated)
    }

    pub(super) fn attempt(&mut self) -> Option<&mut (dyn Attempt + '_)> {
        if let Self::First { attempt, .. } = self { Some(&mut **attempt) } else { None }
    }
}

impl Guarantees {
    /// The write with its key, if it has one. `describe` adds its operation and its context to the fingerprint.
    pub(super) fn keyed<'a>(
        &self,
        name: &'a ObjectName,
        update: Option<&UpdateGuarantees>,
        describe: impl FnOnce(&mut Fingerprint) -> &mut Fingerprint,
    ) -> Option<KeyedWrite<'a>> {
        let (key, mut hash) = (self.idempotency_key.as_ref()?, Fingerprint::new());
        describe(&mut hash).conditions(&self.preconditions);
        if let Some(update) = update {
            hash.requirements(&update.conditions, update.replaces_value);
        }
        hash.optional(&self.if_context).number(self.ignores_absent.into()).number(key.writes.into());
        if let Some(batch) = key.batch {
            hash.number(batch);
        }
        Some(KeyedWrite { name, id: key.id_for(name), fingerprint: hash.finish() })
    }
}

impl Engine {
    /// The time by which the deadlines of keys are judged, since 1970.
    pub(crate) fn key_time(&self) -> Duration {
        self.inner.clock.wall()
    }

    pub(crate) fn key_notice(&self) -> Option<Notice> {
        notice(&*self.inner.store, self.inner.options.key_limits)
    }

    /// Stores a placeholder under the idempotency key of a rejected write, so that no other write can use the key.
    /// `digest` identifies the rejected write. The placeholder becomes durable no later than any subsequent write.
    ///
    /// # Errors
    /// When the key is used by anything but the same placeholder.
    pub(super) async fn store_placeholder(
        &self,
        name: &ObjectName,
        guarantees: &Guarantees,
        digest: u64,
    ) -> Result<(), EngineError> {
        let Some(keyed) = guarantees.keyed(name, None, |hash| hash.bytes(b"placeholder").number(digest)) else {
            return Ok(());
        };
        self.inner.check_name(name)?;
        let (props, mut receipt) = (self.plain_props(&name.bucket)?, Receipt::default());
        let demand = self.inner.majority_of(&props);
        let mut once = self.inner.reserve_key(keyed, &props, guarantees, demand, &mut receipt).await?;
        self.inner.use_key(&mut once, None, &mut receipt).await
    }
}

impl Inner {
    /// Reserves the write's key, or finds that the write was already applied. Call this before the object is locked.
    ///
    /// # Errors
    /// When another request has used it, or there are too many keys.
    pub(super) async fn reserve_key<'a>(
        &'a self,
        write: KeyedWrite<'a>,
        props: &BucketProps,
        guarantees: &Guarantees,
        of_write: Demand,
        receipt: &mut Receipt,
    ) -> Result<Once<'a>, EngineError> {
        let demand = self.demand(Level::majority(props.n_val), nonzero(Some(of_write.timeout)));
        let demand = Demand { is_conditional: of_write.is_conditional || guarantees.is_retry, ..demand };
        let _lock = self.locks.lock(&write.id, demand.timeout).await?;
        let _slots =
            if self.is_shared() { Some(Box::pin(self.shared_slots.for_reservation(demand)).await?) } else { None };
        let _entered = self.store.fence().enter()?;
        let _sync = self.sync_on_write(props, guarantees.sync_on_write, receipt);
        let deadline_s = guarantees.idempotency_key.as_ref().and_then(|key| key.deadline_s);
        let reserved = self.store.used_keys().reserve(write, self.options.key_limits, demand, receipt).await;
        // The clock is read after the lookup, so a key that was forgotten meanwhile cannot pass as new.
        if matches!(reserved, Ok(Reserved::Free(_)) | Err(StoreError::TooManyKeys))
            && deadline_s.is_some_and(|deadline_s| self.clock.wall().as_secs() > deadline_s.into())
        {
            return Err(EngineError::KeyExpired);
        }
        match reserved? {
            Reserved::Free(attempt) => Ok(Once::First { attempt, _lock }),
            Reserved::Used(fingerprint) if fingerprint == write.fingerprint => {
                receipt.note_replayed();
                Ok(Once::Repeated)
            }
            Reserved::Used(UsedKey::IN_DOUBT) => Err(EngineError::KeyInDoubt),
            Reserved::Used(stored) => {
                let refusal = FinalRefusal::decode(stored, write.fingerprint).ok_or(EngineError::KeyReused)?;
                receipt.has_final_refusal = true;
                Ok(Once::Refused(refusal))
            }
        }
    }

    /// Uses the key of a request that has ended without a write. Its retry must not find something to do.
    pub(super) async fn use_key(
        &self,
        once: &mut Once<'_>,
        refusal: Option<FinalRefusal>,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let Some(attempt) = once.attempt() else { return Ok(()) };
        let _entered = self.store.fence().enter()?;
        attempt.commit_alone(refusal, receipt).await?;
        receipt.has_final_refusal = refusal.is_some();
        Ok(())
    }
}

fn notice(store: &dyn Store, KeyLimits { retention, keys_max }: KeyLimits) -> Option<Notice> {
    let count = store.used_keys().count(retention);
    (count as f64 > keys_max as f64 * PRESSING_SHARE).then(|| Notice {
        name: "idempotency keys".to_owned(),
        text: format!("{count} of {keys_max}"),
        problem: Some(
            "once the limit is reached, writes with new keys fail: raise idempotency_keys_max, or lower idempotency_retention_ms"
                .to_owned(),
        ),
    })
}

/// Starts the task that deletes old keys. It ends when the result is dropped.
pub(super) fn start_forgetting(store: &Arc<dyn Store>, limits: KeyLimits) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(task::spawn("the removal of old idempotency keys", forget(Arc::downgrade(store), limits)))
}

async fn forget(store: Weak<dyn Store>, limits: KeyLimits) {
    sleep(PAUSE_MIN).await;
    while let Some(store) = store.upgrade() {
        if let Some(Notice { text, problem: Some(problem), .. }) = notice(&*store, limits) {
            tracing::warn!("idempotency keys: {text}; {problem}");
        }
        if let Err(error) = store.used_keys().forget(limits.retention).await {
            // Whatever fails here fails the writes of clients too, and is logged there.
            tracing::debug!(%error, "cannot remove old idempotency keys; the next cleanup will retry");
        }
        drop(store);
        sleep((limits.retention / 4).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}
