//! A server's connection to its own datacenter.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::store::cassandra::database::{
    Answer, Bookmark, ClockReading, Consistency, Database, DatabaseError, Mutation, Page, Partition, Query, Replicas,
    Slot, Table, Topology,
};
use bytes::Bytes;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::network::{NAMES, Network, Side, State, TIMED_OUT, Update};
use crate::tests::cassandra_sim::cluster::is_progress;

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Which writes time out. Half of them are applied anyway.
#[derive(Clone, Copy, Default)]
pub enum Timeouts {
    #[default]
    None,
    Random,
    /// All writes to the objects of clients.
    Objects,
}

#[derive(Default)]
pub struct Controls {
    pub timeouts: Timeouts,
    /// How long a write takes to reach its node.
    pub write_delay: Duration,
    /// The server crashes when it has sent this many more writes.
    pub writes_until_crash: Option<usize>,
    /// The numbers of reads and of writes, including those of internal rows.
    pub statements: (usize, usize),
    /// The number of lease slots that were read without a transaction.
    pub slots_read: usize,
    /// The number of reads of objects from both datacenters.
    pub objects_copied: usize,
    /// Whether the response to the next successful change of a record is lost.
    pub loses_record_response: bool,
    /// Whether reads of the records are refused.
    pub refuses_record_reads: bool,
    /// Whether a partition begins at the next write to a client's object.
    pub partitions_at_write: bool,
    /// Added to each local read of an object.
    pub local_read_time: Duration,
    /// The number of reads that failed because their bucket type or key was unavailable.
    pub unavailable_reads: usize,
}

pub struct Link {
    pub network: Arc<Network>,
    pub side: Side,
    /// Without a topology, the store keeps no journal.
    pub has_topology: bool,
    pub clock_ahead: Duration,
    /// Cancelled when the server's process ends. Its remaining tasks can then send nothing.
    pub ended: CancellationToken,
    pub controls: Mutex<Controls>,
}

impl Link {
    pub fn controls(&self) -> MutexGuard<'_, Controls> {
        self.controls.lock().unwrap()
    }

    async fn reach_node(&self) {
        if self.ended.is_cancelled() {
            std::future::pending::<()>().await;
        }
        if self.network.state().has_jitter && self.network.chance(0.3) {
            sleep(self.network.millis(if self.network.chance(0.05) { 10..120 } else { 1..5 })).await;
        }
    }

    fn locally<'a, T>(&'a self, request: impl FnOnce(&mut State) -> T + Send + 'a) -> Answer<'a, T> {
        Box::pin(async {
            self.reach_node().await;
            Ok(request(&mut self.network.state()))
        })
    }

    fn everywhere<'a, T: Send>(
        &'a self,
        timeout: Duration,
        request: impl FnOnce(&mut State, &[Side]) -> T + Send + 'a,
    ) -> Answer<'a, T> {
        Box::pin(async move {
            self.reach_node().await;
            self.network.everywhere(timeout, request).await
        })
    }

    async fn read_everywhere(&self, query: Query, timeout: Duration) -> Result<Page, DatabaseError> {
        if self.network.state().unavailable.as_ref().is_some_and(|name| query.partition.key.contains(name)) {
            self.controls().unavailable_reads += 1;
            return Err(DatabaseError::Unavailable { wanted: 1, had: 0 });
        }
        let is_object = !is_progress(&query.partition);
        self.controls().objects_copied += usize::from(is_object);
        let _in_flight = is_object.then(|| self.network.state().begin_remote_read());
        let delay = self.network.state().remote_read_time;
        if is_object && !delay.is_zero() {
            sleep(delay).await;
        }
        self.everywhere(timeout, move |state, sides| state.read(sides, &query)).await
    }

    fn scan(&self, state: &State, table: Table) -> Vec<Partition> {
        state.replicas[self.side].partitions.keys().filter(|partition| partition.table == table).cloned().collect()
    }

    /// Counts a write, and returns whether it times out.
    fn begin_write(&self, partition: &Partition) -> bool {
        let mut controls = self.controls();
        controls.statements.1 += 1;
        if !is_progress(partition) && std::mem::take(&mut controls.partitions_at_write) {
            self.network.partition();
        }
        match &mut controls.writes_until_crash {
            Some(0) => self.ended.cancel(),
            Some(left) => *left -= usize::from(!is_progress(partition)),
            None => {}
        }
        match controls.timeouts {
            Timeouts::None => false,
            Timeouts::Random => self.network.chance(0.3),
            Timeouts::Objects => partition.table == Table::Objects && !is_progress(partition),
        }
    }
}

impl Database for Link {
    fn read(&self, query: Query, consistency: Consistency, timeout: Duration) -> Answer<'_, Page> {
        if consistency == Consistency::AllIfHealthy {
            return Box::pin(async { Err(DatabaseError::NO_NODE) });
        }
        let replicas = if consistency == Consistency::All { Replicas::EachQuorum } else { Replicas::AllLocal };
        self.read_from(query, replicas, timeout)
    }

    fn write<'a>(&'a self, mutation: &'a Mutation, consistency: Consistency, timeout: Duration) -> Answer<'a, ()> {
        Box::pin(async move {
            let times_out = self.begin_write(&mutation.partition);
            let delay = self.controls().write_delay;
            if !delay.is_zero() {
                sleep(delay).await;
            }
            self.reach_node().await;
            if !times_out || self.network.chance(0.5) {
                self.network.write(self.side, Update::Rows(mutation.clone()));
            }
            if times_out {
                sleep(timeout).await;
                return Err(TIMED_OUT);
            }
            if consistency == Consistency::All {
                self.everywhere(timeout, |_, _| ()).await.map_err(|_| TIMED_OUT)?;
                self.network.write(1 - self.side, Update::Rows(mutation.clone()));
            }
            Ok(())
        })
    }

    fn partitions(&self, table: Table, _: Option<Bookmark>) -> Answer<'_, (Vec<Partition>, Option<Bookmark>)> {
        self.locally(move |state| (self.scan(state, table), None))
    }

    fn topology(&self) -> Option<&dyn Topology> {
        self.has_topology.then_some(self)
    }

    fn identity(&self) -> Answer<'_, u64> {
        self.locally(|_| 7)
    }

    fn settle_type<'a>(&'a self, bucket_type: &'a Bytes, _: u32) -> Answer<'a, ()> {
        self.everywhere(TRANSACTION_TIMEOUT, |state, _| _ = state.bucket_types.insert(bucket_type.clone()))
    }

    fn bucket_types(&self) -> Answer<'_, Vec<Bytes>> {
        self.locally(|state| state.bucket_types.iter().cloned().chain(["default".into()]).collect())
    }

    fn claim<'a>(&'a self, claimed: &'a Bytes, holder: u128, lifetime: Duration, renews: bool) -> Answer<'a, bool> {
        self.everywhere(TRANSACTION_TIMEOUT, move |state, _| state.claims.claim(claimed, holder, lifetime, renews))
    }

    fn give_up<'a>(&'a self, claimed: &'a Bytes, holder: u128) -> Answer<'a, ()> {
        self.everywhere(TRANSACTION_TIMEOUT, move |state, _| state.claims.give_up(claimed, holder))
    }

    fn clocks(&self) -> Answer<'_, Vec<ClockReading>> {
        let ahead_us = -(self.clock_ahead.as_micros() as i64);
        self.locally(move |_| vec![ClockReading { ahead_us, round_trip: Duration::ZERO }])
    }

    fn slot(&self, number: u32) -> Answer<'_, Option<Slot>> {
        self.locally(move |state| state.replicas[self.side].slots[self.side].get(&number).cloned())
    }

    fn put_slot<'a>(&'a self, number: u32, since: Option<u64>, slot: &'a Slot) -> Answer<'a, bool> {
        Box::pin(async move {
            let is_unchanged = self.slot(number).await?.map(|slot| slot.version) == since;
            if is_unchanged {
                self.network.write(self.side, Update::Slot(self.side, number, slot.clone()));
            }
            Ok(is_unchanged)
        })
    }

    fn records_version(&self) -> Answer<'_, u64> {
        self.locally(|state| state.records.version)
    }

    fn records(&self) -> Answer<'_, (u64, Vec<(Bytes, Bytes)>)> {
        if self.controls().refuses_record_reads {
            return Box::pin(async { Err(DatabaseError::Refused { reason: "refused".into() }) });
        }
        self.everywhere(TRANSACTION_TIMEOUT, |state, _| state.records.read())
    }

    fn put_record<'a>(
        &'a self,
        since: u64,
        version: u64,
        name: &'a Bytes,
        value: Option<&'a Bytes>,
    ) -> Answer<'a, bool> {
        Box::pin(async move {
            let is_applied = self
                .everywhere(TRANSACTION_TIMEOUT, move |state, _| state.records.put(since, version, name, value))
                .await?;
            if is_applied && std::mem::take(&mut self.controls().loses_record_response) {
                sleep(TRANSACTION_TIMEOUT).await;
                return Err(TIMED_OUT);
            }
            Ok(is_applied)
        })
    }
}

impl Topology for Link {
    fn local(&self) -> &str {
        NAMES[self.side]
    }

    fn others(&self) -> Vec<String> {
        if self.network.state().is_west_retired { Vec::new() } else { vec![NAMES[1 - self.side].to_owned()] }
    }

    fn read_from(&self, query: Query, replicas: Replicas, timeout: Duration) -> Answer<'_, Page> {
        self.controls().statements.0 += 1;
        match replicas {
            Replicas::EachQuorum => Box::pin(self.read_everywhere(query, timeout)),
            Replicas::AllLocal => Box::pin(async move {
                let delay = self.controls().local_read_time;
                if !delay.is_zero() && !is_progress(&query.partition) {
                    sleep(delay).await;
                }
                self.locally(move |state| state.read(&[self.side], &query)).await
            }),
        }
    }

    fn slots<'a>(&'a self, datacenter: &'a str, replicas: Option<Replicas>) -> Answer<'a, Vec<Slot>> {
        let owner = NAMES.iter().position(|name| *name == datacenter).unwrap();
        let count = self.network.state().replicas[owner].slots[owner].len();
        self.controls().slots_read += count;
        let read = move |state: &mut State| state.replicas[self.side].slots[owner].values().cloned().collect();
        if replicas != Some(Replicas::EachQuorum) {
            return self.locally(read);
        }
        self.everywhere(TRANSACTION_TIMEOUT, move |state, _| {
            state.repair_slots(owner);
            read(state)
        })
    }

    fn local_records(&self) -> Answer<'_, (u64, Vec<(Bytes, Bytes)>)> {
        self.locally(|state| state.records.read())
    }
}
