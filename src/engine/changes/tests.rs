//! A change feed misses no write of any server, however slow it is, or however late it hears of the feed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::{FeedError, Since};
use crate::domain::datatype::Operation;
use crate::domain::feed::Token;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::props::{Property, PropsChange};
use crate::engine::{Engine, EngineError, EngineOptions, ExpiryOptions, Update, WriteOptions};
use crate::store::cassandra::database::{Consistency, Database, DatabaseError, Part, Query, Slice, Table};
use crate::store::cassandra::{CassandraOptions, CassandraStore, Clock};
use crate::support::receipt::{Receipt, StoreError};
use crate::tests::cassandra_sim::cluster::{Call, Cluster, Message, Network, ServerLink, TestClock};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const SECTION: Part = Part::Number(8);

/// A server over the simulated cluster.
struct Front {
    cluster: Arc<Cluster>,
    link: Arc<ServerLink>,
    engine: Engine,
}

impl Front {
    async fn join(cluster: Arc<Cluster>, number: usize, clock: Arc<TestClock>) -> Self {
        let link = ServerLink::new(&cluster, number, Duration::ZERO);
        let options = CassandraOptions { turns: 16, lease: 60 * MINUTE, ..CassandraOptions::new(number as u128 + 1) };
        let store = Arc::new(CassandraStore::open(link.clone(), clock.clone(), options).await.unwrap());
        let options = EngineOptions { create_default_types: true, ..EngineOptions::default() };
        let wall_clock = Arc::new(move || Duration::from_micros(clock.wall().0));
        let expiry = ExpiryOptions { wall_clock, ..ExpiryOptions::default() };
        Self { cluster, link, engine: Engine::start(store, EngineOptions { expiry, ..options }).await.unwrap() }
    }

    async fn two() -> [Self; 2] {
        let (cluster, clock) = (Cluster::new(Network::Calm, 0), clock());
        [Self::join(cluster.clone(), 0, clock.clone()).await, Self::join(cluster, 1, clock).await]
    }
}

fn clock() -> Arc<TestClock> {
    TestClock::new(Instant::now(), MINUTE * 30_000_000)
}

fn bucket() -> BucketName {
    BucketName::new(Some("counters".into()), "b".into())
}

async fn retain(front: &Front, minutes: u64) -> Result<(), String> {
    let properties = vec![Property::ChangesRetentionMs(minutes * 60_000)];
    front.engine.buckets().set_props(bucket(), PropsChange { properties }).await.map_err(|error| format!("{error:?}"))
}

async fn write(front: &Front, key: impl ToString) -> Result<(), EngineError> {
    let (name, mut receipt) = (ObjectName { bucket: bucket(), key: key.to_string().into() }, Receipt::default());
    let update = Update { operation: Operation::Counter(1), context: None, options: WriteOptions::default() };
    // As a front end does before each request.
    front.engine.catch_up().await;
    front.engine.plain_update(&name, &front.engine.data_type_bucket(&name.bucket)?, update, None, &mut receipt).await?;
    Ok(receipt.await?)
}

#[derive(Default)]
struct Mirror {
    keys: BTreeSet<Bytes>,
    token: Option<Token>,
}

impl Mirror {
    async fn begin(front: &Front) -> Self {
        retain(front, 120).await.unwrap();
        let mut mirror = Self::default();
        mirror.catch_up(front, 1).await.unwrap();
        mirror
    }

    /// Returns the number of its keys.
    async fn catch_up(&mut self, front: &Front, limit: usize) -> Result<usize, FeedError> {
        loop {
            let since = self.token.clone().map_or(Since::Start, Since::Token);
            let mut feed = front.engine.change_feed(bucket(), Bytes::new(), since).await?;
            let page = feed.page(limit, &mut Receipt::default()).await?;
            let are_deleted = feed.are_deleted(&page.keys).await?;
            feed.confirm(&page).await?;
            let changes = page.keys.into_iter().zip(are_deleted);
            self.keys.extend(changes.filter(|(_, is_deleted)| !is_deleted).map(|(key, _)| key));
            self.token = Some(feed.token().clone());
            if !page.has_more {
                return Ok(self.keys.len());
            }
        }
    }

    async fn follow(&mut self, fronts: &[Front], seconds: usize) -> usize {
        for front in fronts.iter().cycle().take(10 * seconds) {
            sleep(SECOND / 10).await;
            self.catch_up(front, 1).await.unwrap();
        }
        self.keys.len()
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_hops_passes_no_write_that_is_under_way() {
    let fronts = Front::two().await;
    let mut mirror = Mirror::begin(&fronts[0]).await;
    fronts.iter().for_each(|front| front.link.delay_writes(SECOND * 6 / 5));
    let writing = async {
        for number in 0..20 {
            // Both have the same time.
            tokio::try_join!(write(&fronts[0], number), write(&fronts[1], 100 + number)).unwrap();
        }
    };
    assert_eq!(tokio::join!(writing, mirror.follow(&fronts, 110)).1, 40);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_does_not_hear_of_the_feed_leaves_no_gap() {
    let [deaf, reader] = Front::two().await;
    deaf.link.fail(|call| matches!(call, Call::RecordsVersion).then_some(DatabaseError::Overloaded));
    let writing = async {
        for number in 0..40 {
            write(&deaf, number).await.unwrap();
            sleep(SECOND / 2).await;
        }
    };
    let following = async { Mirror::begin(&reader).await.follow(std::slice::from_ref(&reader), 40).await };
    assert_eq!(tokio::join!(writing, following).1, 40);
}

#[tokio::test(start_paused = true)]
async fn no_object_is_written_without_its_entry() {
    let fronts = Front::two().await;
    retain(&fronts[0], 1).await.unwrap();
    fronts[1].link.fail(|call| matches!(call, Call::Publish(_)).then_some(DatabaseError::Overloaded));
    write(&fronts[1], "k").await.unwrap_err();
    assert!(Mirror::begin(&fronts[0]).await.keys.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_write_that_appears_after_its_deadline_gets_another_entry() {
    let fronts = [Front::join(Cluster::new(Network::ByHand, 0), 0, clock()).await];
    let (cluster, mut mirror) = (&fronts[0].cluster, Mirror::begin(&fronts[0]).await);
    cluster.hold(|_, _, message| message == Message::Write(Table::Objects));
    assert!(matches!(write(&fronts[0], "k").await, Err(EngineError::Store(StoreError::Unanswered { .. }))));
    assert_eq!(mirror.follow(&fronts, 20).await, 0);
    cluster.release().await;
    assert_eq!(mirror.follow(&fronts, 60).await, 1);
}

#[tokio::test(start_paused = true)]
async fn entries_last_for_their_retention_and_then_leave_one_row() {
    let [first, second] = Front::two().await;
    let (mut early, mut late) = (Mirror::begin(&first).await, Mirror::begin(&first).await);
    for minute in 0..100 {
        write(&first, minute).await.unwrap();
        sleep(MINUTE).await;
    }
    assert_eq!(early.catch_up(&second, 1000).await.unwrap(), 100);
    sleep(135 * MINUTE).await;
    retain(&first, 1000).await.unwrap();
    assert!(late.catch_up(&first, 1000).await.unwrap_err().to_string().contains("already been removed"));
    let mut rows = 0;
    for partition in first.cluster.own_partitions() {
        let query = Query {
            partition,
            rows: Slice::of(vec![SECTION]),
            among: Vec::new(),
            page_rows_max: 1000,
            after: None,
            is_reversed: false,
        };
        rows += first.link.read(query, Consistency::Quorum, MINUTE).await.unwrap().rows.len();
    }
    assert_eq!(rows, 1);
}
