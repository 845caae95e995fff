//! Offers the state of the other datacenters to the engine.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::sleep;

use super::state::Entry;
use super::{Datacenters, PERIOD, REQUIRED_READ_TIME, unlocked, unreachable};
use crate::domain::context::CausalContext;
use crate::domain::dot::Time;
use crate::domain::key::ObjectName;
use crate::store::cassandra::clock::later;
use crate::store::cassandra::database::Consistency;
use crate::store::cassandra::requests::in_doubt;
use crate::store::cassandra::{CassandraStore, time_to_read};
use crate::store::{DatacenterStatus, Demand, OtherDatacenters, StoreFuture};

impl OtherDatacenters for CassandraStore {
    fn consult<'a>(&'a self, name: &'a ObjectName) -> StoreFuture<'a, ()> {
        Box::pin(async {
            self.check_open()?;
            let effort = self.reader.everywhere(self.reader.requests.quorum_within(REQUIRED_READ_TIME))?;
            self.reader.exists(name, effort).await.map(drop).map_err(unreachable)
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
            datacenters.fetch_listed(name, context, self.reader.requests.quorum_within(time_to_read(demand))).await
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
                .fetch_replaced(&self.writer, name, context, self.reader.requests.quorum_within(time_to_read(demand)))
                .await
        })
    }

    fn check_replicas<'a>(&'a self, name: &'a ObjectName, demand: Demand) -> StoreFuture<'a, bool> {
        Box::pin(async move {
            let effort = self.effort(name, demand).await?;
            if effort.consistency == Consistency::All {
                self.reader.exists(name, effort).await.map(|_| true)
            } else {
                Ok(false)
            }
        })
    }

    fn replicate<'a>(&'a self, name: &'a ObjectName, demand: Demand) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let copying = async { unlocked::replicate(&self.writer, name, self.effort(name, demand).await?).await };
            copying.await.map_err(|error| in_doubt(error, true))
        })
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
