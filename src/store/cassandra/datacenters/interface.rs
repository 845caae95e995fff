//! Offers the state of the other datacenters to the engine.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::sleep;

use super::state::Entry;
use super::{Datacenters, PERIOD, REQUIRED_READ_TIME, unlocked, unreachable};
use crate::domain::cell::CellKey;
use crate::domain::context::CausalContext;
use crate::domain::dot::Time;
use crate::domain::key::ObjectName;
use crate::domain::selection::Selection;
use crate::store::cassandra::clock::later;
use crate::store::cassandra::database::Consistency;
use crate::store::cassandra::requests::in_doubt;
use crate::store::cassandra::write_copies::{Copies, Subscription};
use crate::store::cassandra::{CassandraStore, time_to_read};
use crate::store::{DatacenterStatus, Demand, OtherDatacenters, PreparedClaim, Replication, StoreFuture};
use crate::support::receipt::StoreError;

impl OtherDatacenters for CassandraStore {
    fn consult<'a>(&'a self, name: &'a ObjectName, register: Option<&'a CellKey>) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            self.check_open()?;
            let effort = self.reader.everywhere(self.reader.requests.read_within(REQUIRED_READ_TIME))?;
            self.reader.find(name, &Selection::values_and(register), false, effort).await.map(drop).map_err(unreachable)
        })
    }

    fn prepare_claim<'a: 'b, 'b>(
        &'a self,
        name: &'b ObjectName,
        register: Option<&'b CellKey>,
        demand: Demand,
    ) -> StoreFuture<'b, PreparedClaim<'a>> {
        Box::pin(async move {
            self.check_open()?;
            let claim = self.claim(name, Demand { is_conditional: true, ..demand }).await?;
            if claim.is_some() {
                self.consult(name, register).await?;
            }
            Ok(Box::new(claim.map(|claim| self.claims.prepare(name.clone(), claim))) as PreparedClaim<'a>)
        })
    }

    fn fetch_listed<'a>(
        &'a self,
        name: &'a ObjectName,
        context: &'a CausalContext,
        demand: Demand,
    ) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let Some(datacenters) = &self.reader.datacenters else { return Ok(()) };
            datacenters.fetch_listed(name, context, self.reader.requests.read_within(time_to_read(demand))).await
        })
    }

    fn fetch_replaced<'a>(
        &'a self,
        name: &'a ObjectName,
        context: Option<CausalContext>,
        demand: Demand,
    ) -> StoreFuture<'a, CausalContext> {
        Box::pin(async move {
            let Some(datacenters) = &self.reader.datacenters else { return Ok(context.unwrap_or_default()) };
            datacenters
                .fetch_replaced(&self.writer, name, context, self.reader.requests.read_within(time_to_read(demand)))
                .await
        })
    }

    fn check_replicas<'a>(
        &'a self,
        name: &'a ObjectName,
        demand: Demand,
    ) -> StoreFuture<'a, Option<Box<dyn Replication + 'a>>> {
        Box::pin(async move {
            let effort = self.effort(name, demand).await?;
            if effort.consistency != Consistency::All {
                return Ok(None);
            }
            self.reader.exists(name, effort).await?;
            let subscription = Some(self.writer.copies.subscribe(name));
            Ok(Some(
                Box::new(PendingReplication { store: self, name, demand, subscription }) as Box<dyn Replication + 'a>
            ))
        })
    }

    fn replicate<'a>(&'a self, name: &'a ObjectName, demand: Demand) -> StoreFuture<'a, ()> {
        Box::pin(replicate(self, name, Copies::default(), demand))
    }

    fn wait_for_writes<'a>(&'a self, is_selected: &'a (dyn Fn(&Bytes) -> bool + Sync)) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Some(datacenters) = &self.reader.datacenters else { return true };
            let due = later(datacenters.now(), datacenters.bounds.clock_skew_max);
            loop {
                let status = datacenters.status_of(is_selected);
                if status.is_behind || status.others.is_empty() || status.complete_until >= Some(due) {
                    return !status.is_behind;
                }
                sleep(PERIOD / 4).await;
            }
        })
    }

    fn complete_until(&self, name: &ObjectName) -> Time {
        self.reader.datacenters.as_ref().map(|datacenters| datacenters.position(name)).unwrap_or_default()
    }

    fn feed_history(&self) -> u64 {
        self.reader.datacenters.as_ref().map_or(0, |datacenters| {
            datacenters.id.0 ^ datacenters.observed().state.get(Entry::Scanned(datacenters.id)).unwrap_or_default().0
        })
    }

    fn status(&self) -> DatacenterStatus {
        self.reader.datacenters.as_ref().map(Datacenters::status).unwrap_or_default()
    }
}

struct PendingReplication<'a> {
    store: &'a CassandraStore,
    name: &'a ObjectName,
    demand: Demand,
    subscription: Option<Subscription<'a>>,
}

impl Replication for PendingReplication<'_> {
    fn send(&mut self) -> StoreFuture<'_, ()> {
        let copies = self.subscription.take().map(Subscription::into_copies).unwrap_or_default();
        Box::pin(replicate(self.store, self.name, copies, self.demand))
    }
}

async fn replicate(
    store: &CassandraStore,
    name: &ObjectName,
    copies: Copies,
    demand: Demand,
) -> Result<(), StoreError> {
    let result = match store.effort(name, demand).await {
        Ok(effort) if effort.consistency == Consistency::All => {
            unlocked::replicate(&store.writer, name, copies, effort).await
        }
        other => other.map(drop),
    };
    result.map_err(|error| in_doubt(error, true))
}
