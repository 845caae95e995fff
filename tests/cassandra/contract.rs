//! The tests of every store, with the Cassandra store on a real cluster.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use ombak::internals::domain::dot::Time;
use ombak::internals::domain::key::DEFAULT_TYPE;
use ombak::internals::store::cassandra::database::{
    Answer, Bookmark, ClockReading, Consistency, Database, Mutation, Page, Part, Partition, Query, Slot, Table,
};
use ombak::internals::store::cassandra::session::CassandraSession;
use ombak::internals::store::cassandra::{CassandraOptions, CassandraStore, Clock, setup};
use tokio::runtime::Runtime;
use tokio::sync::{Mutex, MutexGuard};

use crate::cluster::{cluster_options, create_tables};
use crate::support::{sized, wait_until};

#[path = "../../src/tests/store/contract.rs"]
#[allow(dead_code, reason = "some functions are for stores with one writer")]
mod every_store;
#[path = "../../src/tests/store/support.rs"]
#[allow(dead_code, reason = "other stores need the rest")]
mod support;

/// The tests of the contract for the store on the cluster.
mod suites {
    /// A cluster takes some milliseconds for each.
    pub const MANY_WRITES: usize = 500;

    macro_rules! suite {
        ($($name:ident)*) => {};
    }
    pub(crate) use suite;

    macro_rules! suite_of_many_writers {
        ($($name:ident)*) => {
            mod on_a_cluster {
                $(#[test]
                fn $name() {
                    crate::contract::CLUSTER.runtime.block_on(async {
                        let (store, _turn) = crate::contract::open().await;
                        super::$name(&store).await;
                    });
                })*
            }
        };
    }
    pub(crate) use suite_of_many_writers;
}

/// The tables and the session that all tests share.
pub static CLUSTER: LazyLock<Cluster> = LazyLock::new(Cluster::connect);

pub struct Cluster {
    pub runtime: Runtime,
    session: Arc<CassandraSession>,
    // Records have one version for the whole keyspace, so only one test runs at a time. The number identifies the test.
    turn: Mutex<u32>,
}

impl Cluster {
    fn connect() -> Self {
        let runtime = Runtime::new().unwrap();
        let options = cluster_options(&format!("contract_{}", std::process::id()));
        let session = runtime.block_on(async {
            assert!(create_tables(&options).await);
            assert!(!create_tables(&options).await);
            setup::open(&options).await.unwrap()
        });
        Self { runtime, session: Arc::new(session), turn: Mutex::default() }
    }
}

/// An empty store, whose server writes as the actor that the tests expect.
pub async fn open() -> (CassandraStore, MutexGuard<'static, u32>) {
    let mut turn = CLUSTER.turn.lock().await;
    *turn += 1;
    let tenant = Arc::new(Tenant { session: CLUSTER.session.clone(), number: *turn });
    tenant.settle_type(&Bytes::from_static(DEFAULT_TYPE), 3).await.unwrap();
    let options = CassandraOptions {
        turns: 1 << 4,
        // The tests use times near 0 for all writes, so all of them must end before this time.
        write_deadline: Duration::from_secs(600),
        lease: Duration::from_secs(600),
        ..CassandraOptions::new(u128::from(support::ACTOR.0) << 32)
    };
    (CassandraStore::open(tenant, Arc::new(TestTime(Instant::now())), options).await.unwrap(), turn)
}

/// A clock that starts at 0, because the tests write under small times.
struct TestTime(Instant);

impl Clock for TestTime {
    fn wall(&self) -> Time {
        Time(u64::try_from(self.passed().as_micros()).unwrap())
    }

    fn passed(&self) -> Duration {
        self.0.elapsed()
    }
}

/// The part of the database that belongs to one test. All its names start with the test's number.
struct Tenant {
    session: Arc<CassandraSession>,
    number: u32,
}

impl Tenant {
    fn name(&self, name: &Bytes) -> Bytes {
        let mut own = BytesMut::new();
        own.put_u32(self.number);
        own.put_slice(name);
        own.freeze()
    }

    fn partition(&self, partition: &Partition) -> Partition {
        let mut own = partition.clone();
        let Some(Part::Blob(bucket_type)) = own.key.first_mut() else { panic!("{partition:?}") };
        *bucket_type = self.name(bucket_type);
        own
    }

    fn own_slot(&self, number: u32) -> u32 {
        self.number << 8 | number
    }
}

impl Database for Tenant {
    fn read(&self, query: Query, consistency: Consistency, timeout: Duration) -> Answer<'_, Page> {
        let partition = self.partition(&query.partition);
        self.session.read(Query { partition, ..query }, consistency, timeout)
    }

    fn write<'a>(&'a self, mutation: &'a Mutation, consistency: Consistency, timeout: Duration) -> Answer<'a, ()> {
        Box::pin(async move {
            let own = Mutation { partition: self.partition(&mutation.partition), changes: mutation.changes.clone() };
            self.session.write(&own, consistency, timeout).await
        })
    }

    fn partitions(&self, table: Table, after: Option<Bookmark>) -> Answer<'_, (Vec<Partition>, Option<Bookmark>)> {
        self.session.partitions(table, after)
    }

    fn identity(&self) -> Answer<'_, u64> {
        self.session.identity()
    }

    fn settle_type<'a>(&'a self, bucket_type: &'a Bytes, replicas: u32) -> Answer<'a, ()> {
        Box::pin(async move { self.session.settle_type(&self.name(bucket_type), replicas).await })
    }

    fn bucket_types(&self) -> Answer<'_, Vec<Bytes>> {
        Box::pin(async move {
            let types = self.session.bucket_types().await?.into_iter();
            let own = types.filter(|name| name.starts_with(&self.number.to_be_bytes()));
            let own = own.map(|name| name.slice(size_of::<u32>()..));
            Ok([Bytes::from_static(DEFAULT_TYPE)].into_iter().chain(own).collect())
        })
    }

    fn claim<'a>(&'a self, claimed: &'a Bytes, holder: u128, lifetime: Duration, renews: bool) -> Answer<'a, bool> {
        Box::pin(async move { self.session.claim(&self.name(claimed), holder, lifetime, renews).await })
    }

    fn give_up<'a>(&'a self, claimed: &'a Bytes, holder: u128) -> Answer<'a, ()> {
        Box::pin(async move { self.session.give_up(&self.name(claimed), holder).await })
    }

    fn clocks(&self) -> Answer<'_, Vec<ClockReading>> {
        self.session.clocks()
    }

    fn slot(&self, number: u32) -> Answer<'_, Option<Slot>> {
        self.session.slot(self.own_slot(number))
    }

    fn put_slot<'a>(&'a self, number: u32, since: Option<u64>, slot: &'a Slot) -> Answer<'a, bool> {
        self.session.put_slot(self.own_slot(number), since, slot)
    }

    fn records_version(&self) -> Answer<'_, u64> {
        self.session.records_version()
    }

    fn records(&self) -> Answer<'_, (u64, Vec<(Bytes, Bytes)>)> {
        Box::pin(async move {
            let (version, records) = self.session.records().await?;
            let own = records.into_iter().filter_map(|(name, value)| {
                let is_own = name.starts_with(&self.number.to_be_bytes());
                is_own.then(|| (name.slice(size_of::<u32>()..), value))
            });
            Ok((version, own.collect()))
        })
    }

    fn put_record<'a>(
        &'a self,
        since: u64,
        version: u64,
        name: &'a Bytes,
        value: Option<&'a Bytes>,
    ) -> Answer<'a, bool> {
        Box::pin(async move { self.session.put_record(since, version, &self.name(name), value).await })
    }
}
