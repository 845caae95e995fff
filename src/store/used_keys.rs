//! The part of a store that keeps [idempotency keys](crate::domain::idempotency), and commits them with their writes.

use std::time::Duration;

use super::{Demand, Resolve, StoreFuture};
use crate::domain::idempotency::{KeyId, UsedKey};
use crate::domain::key::ObjectName;
use crate::domain::refusal::FinalRefusal;
use crate::domain::selection::Selection;
use crate::support::receipt::Receipt;

#[derive(Clone, Copy, Debug)]
pub struct KeyLimits {
    pub(crate) retention: Duration,
    /// Beyond this [count](UsedKeys::count), new keys are refused.
    pub(crate) keys_max: usize,
}

impl Default for KeyLimits {
    fn default() -> Self {
        Self { retention: Duration::from_secs(3600), keys_max: 20_000_000 }
    }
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

    /// Deletes keys that are older than the retention. Only one call may run at a time.
    ///
    /// # Errors
    /// When some are left.
    fn forget(&self, limits: KeyLimits) -> StoreFuture<'_, ()>;

    /// The number of keys that this server has stored, and not deleted yet.
    fn count(&self) -> usize;
}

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

    /// Commits the key of a request that has ended without a delta. A refusal replaces the request's fingerprint.
    fn commit_alone<'a>(&'a mut self, refusal: Option<FinalRefusal>, receipt: &'a mut Receipt) -> StoreFuture<'a, ()>;
}
