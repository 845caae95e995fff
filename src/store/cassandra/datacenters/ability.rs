//! Offers the state of the other datacenters to the engine.

use super::state::Entry;
use super::{Datacenters, REQUIRED_READ_TIME, unreachable};
use crate::domain::dot::Time;
use crate::domain::key::ObjectName;
use crate::store::cassandra::CassandraStore;
use crate::store::{DatacenterStatus, OtherDatacenters, StoreFuture};

impl OtherDatacenters for CassandraStore {
    fn consult<'a>(&'a self, name: &'a ObjectName) -> StoreFuture<'a, ()> {
        Box::pin(async {
            self.check_open()?;
            let effort = self.reader.everywhere(self.reader.requests.quorum_within(REQUIRED_READ_TIME))?;
            self.reader.exists(name, effort).await.map(drop).map_err(unreachable)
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
