//! Tests a server whose datacenter has an incomplete copy of the records.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::store::cassandra::database::{
    Answer, Bookmark, ClockReading, Consistency, Database, DatabaseError, Mutation, Page, Partition, Query, Replicas,
    Slot, Table, Topology,
};
use crate::store::cassandra::{CassandraOptions, CassandraStore};
use crate::store::{Control, Objects, RecordStore};
use crate::support::receipt::{Receipt, StoreError};
use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, Network, ServerLink, TestClock};

type Stored = (u64, Vec<(Bytes, Bytes)>);

/// A database whose local copy of the records changes only when a test says so.
struct Site {
    link: Arc<ServerLink>,
    local: Mutex<Stored>,
    is_partitioned: AtomicBool,
}

impl Site {
    /// Starts a store with the records `a` and `b`. Only `b`, the later one, has arrived locally.
    async fn start(is_partitioned: bool) -> (Arc<Self>, CassandraStore) {
        let link = ServerLink::new(&Cluster::new(Network::Calm, 0), 0, Duration::ZERO);
        let site = Arc::new(Self { link, local: Mutex::default(), is_partitioned: is_partitioned.into() });
        site.add_remotely("a").await;
        site.add_remotely("b").await;
        let (version, mut records) = site.link.records().await.unwrap();
        records.retain(|(name, _)| name == "b");
        *site.local.lock().unwrap() = (version, records);
        let clock = TestClock::new(Instant::now(), Duration::from_secs(1_000));
        let options = CassandraOptions { turns: 16, ..CassandraOptions::new(1) };
        (site.clone(), CassandraStore::open(site, clock, options).await.unwrap())
    }

    async fn add_remotely(&self, name: &'static str) {
        let version = self.link.records_version().await.unwrap();
        assert!(self.link.put_record(version, version + 1, &name.into(), Some(&"\0value".into())).await.unwrap());
    }

    fn everywhere<'a, T: 'a>(&self, answer: Answer<'a, T>) -> Answer<'a, T> {
        if !self.is_partitioned.load(Ordering::Relaxed) {
            return answer;
        }
        Box::pin(async { Err(DatabaseError::TimedOut { wanted: 2, had: 1 }) })
    }
}

async fn names(store: &CassandraStore) -> Vec<Bytes> {
    store.records().await.unwrap().records.into_iter().map(|(name, _)| name).collect()
}

async fn add(store: &CassandraStore, since: u64) -> Result<u64, StoreError> {
    store.put_record("c".into(), Some("value".into()), Some(since), &mut Receipt::default()).await
}

#[tokio::test(start_paused = true)]
async fn no_change_is_based_on_an_incomplete_copy() {
    let (site, store) = Site::start(true).await;
    assert_eq!(names(&store).await, ["b"]);
    let version = store.records().await.unwrap().version;
    assert!(add(&store, version).await.unwrap_err().to_string().starts_with("nothing was written"));
    site.is_partitioned.store(false, Ordering::Relaxed);
    assert!(matches!(add(&store, version).await, Err(StoreError::Overtaken)));
    let version = add(&store, store.records().await.unwrap().version).await.unwrap();
    assert_eq!(store.records().await.unwrap().version, version);
    assert_eq!(names(&store).await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_copy_is_replaced_and_announced_after_the_partition() {
    let (site, store) = Site::start(true).await;
    let version = store.records().await.unwrap().version;
    sleep(Duration::from_secs(60)).await;
    assert!(store.mode().knows_records());
    site.is_partitioned.store(false, Ordering::Relaxed);
    sleep(Duration::from_secs(3)).await;
    assert!(*store.record_changes().borrow() > version);
    assert_eq!(names(&store).await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_change_whose_hint_was_lost_is_found_and_survives_a_partition() {
    let (site, store) = Site::start(false).await;
    assert_eq!(names(&store).await, ["a", "b"]);
    site.add_remotely("c").await;
    sleep(Duration::from_secs(60)).await;
    site.is_partitioned.store(true, Ordering::Relaxed);
    sleep(Duration::from_secs(60)).await;
    assert_eq!(store.snapshot().await.unwrap().records().await.unwrap().len(), 3);
    assert_eq!(names(&store).await, ["a", "b", "c"]);
    assert!(store.mode().knows_records());
}

impl Topology for Site {
    fn local(&self) -> &str {
        "east"
    }

    fn others(&self) -> Vec<String> {
        vec!["west".to_owned()]
    }

    fn read_from(&self, query: Query, _: Replicas, timeout: Duration) -> Answer<'_, Page> {
        self.everywhere(self.link.read(query, Consistency::Quorum, timeout))
    }

    fn slots<'a>(&'a self, _: &'a str, _: Option<Replicas>) -> Answer<'a, Vec<Slot>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn local_records(&self) -> Answer<'_, Stored> {
        Box::pin(async { Ok(self.local.lock().unwrap().clone()) })
    }
}

impl Database for Site {
    fn topology(&self) -> Option<&dyn Topology> {
        Some(self)
    }

    fn records_version(&self) -> Answer<'_, u64> {
        Box::pin(async { Ok(self.local.lock().unwrap().0) })
    }

    fn records(&self) -> Answer<'_, Stored> {
        self.everywhere(self.link.records())
    }

    fn read(&self, query: Query, consistency: Consistency, timeout: Duration) -> Answer<'_, Page> {
        self.link.read(query, consistency, timeout)
    }

    fn write<'a>(&'a self, mutation: &'a Mutation, consistency: Consistency, timeout: Duration) -> Answer<'a, ()> {
        self.link.write(mutation, consistency, timeout)
    }

    fn partitions(&self, table: Table, after: Option<Bookmark>) -> Answer<'_, (Vec<Partition>, Option<Bookmark>)> {
        self.link.partitions(table, after)
    }

    fn identity(&self) -> Answer<'_, u64> {
        self.link.identity()
    }

    fn settle_type<'a>(&'a self, bucket_type: &'a Bytes, replicas: u32) -> Answer<'a, ()> {
        self.link.settle_type(bucket_type, replicas)
    }

    fn bucket_types(&self) -> Answer<'_, Vec<Bytes>> {
        self.link.bucket_types()
    }

    fn claim<'a>(&'a self, claimed: &'a Bytes, holder: u128, lifetime: Duration, renews: bool) -> Answer<'a, bool> {
        self.link.claim(claimed, holder, lifetime, renews)
    }

    fn give_up<'a>(&'a self, claimed: &'a Bytes, holder: u128) -> Answer<'a, ()> {
        self.link.give_up(claimed, holder)
    }

    fn clocks(&self) -> Answer<'_, Vec<ClockReading>> {
        self.link.clocks()
    }

    fn slot(&self, number: u32) -> Answer<'_, Option<Slot>> {
        self.link.slot(number)
    }

    fn put_slot<'a>(&'a self, number: u32, since: Option<u64>, slot: &'a Slot) -> Answer<'a, bool> {
        self.link.put_slot(number, since, slot)
    }

    fn put_record<'a>(
        &'a self,
        since: u64,
        version: u64,
        name: &'a Bytes,
        value: Option<&'a Bytes>,
    ) -> Answer<'a, bool> {
        self.link.put_record(since, version, name, value)
    }
}
