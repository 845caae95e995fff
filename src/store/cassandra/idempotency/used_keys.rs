//! Offers the [table of idempotency keys](super::key_table) to the engine.

use std::time::Duration;

use super::key_table::TIMED_OUT;
use super::reservation::{RemoteReads, Reservation};
use crate::domain::idempotency::UsedKey;
use crate::domain::refusal::FinalRefusal;
use crate::domain::selection::Selection;
use crate::store::cassandra::{CassandraStore, time_to_read};
use crate::store::used_keys::{Attempt, KeyLimits, KeyedWrite, LatestArrival, Reserved, UsedKeys};
use crate::store::{Demand, Resolve, StoreFuture};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::work::in_remote_store;
use crate::support::wall_clock;

impl UsedKeys for CassandraStore {
    fn reserve<'a: 'b, 'b>(
        &'a self,
        write: KeyedWrite<'a>,
        limits: KeyLimits,
        demand: Demand,
        _: &'b mut Receipt,
    ) -> StoreFuture<'b, Reserved<'a>> {
        Box::pin(async move {
            self.check_open()?;
            self.check_time()?;
            let effort = self.reader.requests.quorum_within(time_to_read(demand));
            let is_global = demand.is_conditional && self.options.claims;
            let remote_reads = if is_global { RemoteReads::Always } else { RemoteReads::IfInDoubt };
            Ok(match in_remote_store(self.keys.reserve(write, limits, remote_reads, effort)).await? {
                Ok(held) => {
                    Reserved::Free(Box::new(FreeKey { store: self, write, limits, is_global, held: Some(held) }))
                }
                Err(fingerprint) => Reserved::Used(fingerprint),
            })
        })
    }

    fn load<'a>(&'a self, keys: &'a [UsedKey]) -> StoreFuture<'a, ()> {
        Box::pin(self.keys.load(keys))
    }

    fn forget(&self, retention: Duration) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            let margin = self.options.clock_skew_max + wall_clock::unconfirmed_lead();
            let horizon = self.keys.horizon(retention + margin);
            self.check_time()?;
            self.keys.forget_before(horizon).await
        })
    }

    fn count(&self, retention: Duration) -> usize {
        self.keys.count.live(retention, self.keys.now())
    }
}

impl CassandraStore {
    /// A server whose clock is ahead would take the keys and attempts of others for old.
    fn check_time(&self) -> Result<(), StoreError> {
        if self.reader.leases.has_right_time() { Ok(()) } else { Err(StoreError::NotGranted) }
    }
}

struct FreeKey<'a> {
    store: &'a CassandraStore,
    write: KeyedWrite<'a>,
    limits: KeyLimits,
    is_global: bool,
    /// A write takes it.
    held: Option<Reservation>,
}

impl Attempt for FreeKey<'_> {
    fn update<'a>(
        &'a mut self,
        selections: Vec<Selection>,
        demand: Demand,
        _: &'a mut Receipt,
        resolve: Resolve<'a>,
    ) -> StoreFuture<'a, ()> {
        // A key that counts as used must not outlive its write.
        let demand = Demand { level: demand.level.at_least_majority(), ..demand };
        Box::pin(async move {
            let Self { store, write, limits, is_global, held } = self;
            // It has waited for a busy object. If a twin takes the key meanwhile, a retry learns of that.
            if let Some(latest) = held.take_if(|held| held.is_stale()).map(|stale| stale.latest.clone()) {
                let effort = store.reader.requests.quorum_within(store.time_to_write(demand));
                let remote_reads = match store.reader.datacenters {
                    Some(_) if *is_global => RemoteReads::Always,
                    Some(_) => RemoteReads::Never,
                    None => RemoteReads::IfInDoubt,
                };
                let reserved = in_remote_store(store.keys.reserve(*write, *limits, remote_reads, effort)).await?;
                held.insert(reserved.or(Err(TIMED_OUT))?).latest = latest;
            }
            store.read_and_write(write.name, selections, demand, resolve, held).await
        })
    }

    fn latest_arrival(&self) -> Option<LatestArrival> {
        self.held.as_ref().map(|held| held.latest.clone())
    }

    fn commit_alone<'a>(&'a mut self, refusal: Option<FinalRefusal>, _: &'a mut Receipt) -> StoreFuture<'a, ()> {
        let fingerprint = self.write.stored_fingerprint(refusal);
        Box::pin(
            async move { in_remote_store(self.held.take().ok_or(StoreError::Closed)?.end_alone(fingerprint)).await },
        )
    }
}
