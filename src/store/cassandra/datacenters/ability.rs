//! Offers the state of the other datacenters to the engine.

use futures_util::future::BoxFuture;
use tokio::time::sleep;

use super::state::Entry;
use super::{Datacenters, PERIOD, REQUIRED_READ_TIME, unreachable};
use crate::domain::cell::CellKey;
use crate::domain::dot::Time;
use crate::domain::key::ObjectName;
use crate::domain::selection::Selection;
use crate::store::cassandra::CassandraStore;
use crate::store::cassandra::clock::later;
use crate::store::{DatacenterStatus, OtherDatacenters, StoreFuture};

impl OtherDatacenters for CassandraStore {
    fn consult<'a>(&'a self, name: &'a ObjectName, register: Option<&'a CellKey>) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            self.check_open()?;
            let effort = self.reader.everywhere(self.reader.requests.quorum_within(REQUIRED_READ_TIME))?;
            self.reader.find(name, &Selection::values_and(register), false, effort).await.map(drop).map_err(unreachable)
        })
    }

    fn wait_for_writes(&self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            let Some(datacenters) = &self.reader.datacenters else { return true };
            let due = later(datacenters.now(), datacenters.bounds.clock_skew_max);
            loop {
                let status = datacenters.status();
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
