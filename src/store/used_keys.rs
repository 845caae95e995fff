//! The part of a store that keeps [idempotency keys](crate::domain::idempotency), and commits them with their writes.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Demand, Resolve, StoreFuture};
use crate::domain::dot::Time;
use crate::domain::idempotency::{DEADLINE_MARGIN_S, KeyId, UsedKey};
use crate::domain::key::ObjectName;
use crate::domain::refusal::FinalRefusal;
use crate::domain::selection::Selection;
use crate::support::receipt::Receipt;

#[derive(Clone, Copy, Debug)]
pub struct KeyLimits {
    pub(crate) retention: Duration,
    /// Beyond this [count](UsedKeys::count), new keys are refused, unless they are short-lived.
    pub(crate) keys_max: usize,
}

impl Default for KeyLimits {
    fn default() -> Self {
        Self { retention: Duration::from_secs(3600), keys_max: 2_000_000_000 }
    }
}

impl KeyLimits {
    /// The limits for a merge, which must neither stop nor depend on the clients' load.
    pub(crate) fn without_maximum(self) -> Self {
        Self { keys_max: usize::MAX, ..self }
    }
}

/// Counts stored keys until they expire.
#[derive(Default)]
pub(crate) struct KeyCount(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    /// Ordinary keys, by the second of their use.
    ordinary: BTreeMap<u64, usize>,
    total: usize,
    /// Short-lived keys, by their deadlines.
    short: BTreeMap<u64, usize>,
    expired: usize,
}

impl KeyCount {
    pub(crate) fn add(&self, key: &UsedKey) {
        let counts = &mut *self.0.lock();
        if let Some(deadline_s) = key.short_deadline_s() {
            *counts.short.entry(deadline_s).or_default() += 1;
        } else {
            *counts.ordinary.entry(key.time.0 / 1_000_000).or_default() += 1;
            counts.total += 1;
        }
    }

    /// The number of keys that count towards the limit.
    pub(crate) fn live(&self, retention: Duration, now: Time) -> usize {
        let (counts, now) = (&mut *self.0.lock(), Duration::from_micros(now.0));
        let ordinary = remove_before(&mut counts.ordinary, now.saturating_sub(retention).as_secs());
        counts.expired += ordinary + remove_before(&mut counts.short, now.as_secs().saturating_sub(DEADLINE_MARGIN_S));
        counts.total -= ordinary;
        counts.total
    }

    /// Whether a write may add its key.
    pub(crate) fn admits(&self, write: &KeyedWrite<'_>, limits: KeyLimits, now: Time) -> bool {
        UsedKey { id: write.id, fingerprint: write.fingerprint, time: now }.short_deadline_s().is_some()
            || self.live(limits.retention, now) < limits.keys_max
    }

    /// The number of keys that [`live`](Self::live) has found expired since the last call.
    pub(crate) fn take_expired(&self) -> usize {
        std::mem::take(&mut self.0.lock().expired)
    }
}

fn remove_before(counts: &mut BTreeMap<u64, usize>, second: u64) -> usize {
    counts.extract_if(..second, |_, _| true).map(|(_, count)| count).sum()
}

/// A write that has an idempotency key.
#[derive(Clone, Copy)]
pub(crate) struct KeyedWrite<'a> {
    pub(crate) name: &'a ObjectName,
    pub(crate) id: KeyId,
    pub(crate) fingerprint: u64,
}

impl KeyedWrite<'_> {
    pub(crate) fn stored_fingerprint(&self, refusal: Option<FinalRefusal>) -> u64 {
        refusal.map_or(self.fingerprint, |refusal| refusal.fingerprint(self.fingerprint))
    }
}

pub(crate) enum Reserved<'a> {
    /// A write with this fingerprint has taken effect.
    Used(u64),
    Free(Box<dyn Attempt + 'a>),
}

pub(crate) trait UsedKeys: Sync {
    /// Looks a key up, and reserves it if it is free. The caller keeps this server's other writes with the key away until
    /// the attempt has ended. The store waits for those of other servers.
    ///
    /// # Errors
    /// When there are too many keys, or the outcome of an earlier attempt cannot be found out.
    fn reserve<'a: 'b, 'b>(
        &'a self,
        write: KeyedWrite<'a>,
        limits: KeyLimits,
        demand: Demand,
        receipt: &'b mut Receipt,
    ) -> StoreFuture<'b, Reserved<'a>>;

    /// Adds keys of another store. It may have had them before.
    ///
    /// # Errors
    /// When they may not be written.
    fn load<'a>(&'a self, keys: &'a [UsedKey]) -> StoreFuture<'a, ()>;

    /// Frees the space of expired keys, now or in the background. Only one call may run at a time.
    ///
    /// # Errors
    /// When some are left.
    fn forget(&self, retention: Duration) -> StoreFuture<'_, ()>;

    /// The number of keys that this server has stored, and that are neither expired nor short-lived.
    fn count(&self, retention: Duration) -> usize;
}

/// The time after which another server may remove an expired object together with an update. It is known only after the
/// object is read. If the update may have arrived later, its key is [in doubt](UsedKey::IN_DOUBT).
pub(crate) type LatestArrival = Arc<OnceLock<Time>>;

/// The right to use a key once. If it is dropped unused, the key is free again.
pub(crate) trait Attempt: Send {
    /// Does the same as [`Objects::update`](super::Objects::update). The key is committed exactly if a delta is.
    fn update<'a>(
        &'a mut self,
        selections: Vec<Selection>,
        demand: Demand,
        receipt: &'a mut Receipt,
        resolve: Resolve<'a>,
    ) -> StoreFuture<'a, ()>;

    /// Returns the place in which the `resolve` of an update stores its latest arrival. Only a shared store has one.
    fn latest_arrival(&self) -> Option<LatestArrival> {
        None
    }

    /// Commits the key of a request that has ended without a delta. A refusal replaces the request's fingerprint.
    fn commit_alone<'a>(&'a mut self, refusal: Option<FinalRefusal>, receipt: &'a mut Receipt) -> StoreFuture<'a, ()>;
}
