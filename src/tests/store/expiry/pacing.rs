//! Writers that never pause, beside a removal that is late.

use futures_util::future::join_all;

use super::queue::{MINUTE, REMOVAL_TIME, Servers, YEAR, maps};
use super::*;
use crate::engine::{Action, TransactionWrites, UpdateGuarantees, WriteRequest};
use crate::store::cassandra::database::DatabaseError;
use crate::support::telemetry::measure;
use crate::support::telemetry::metrics::OBJECTS_EXPIRED;

const BACKLOG: u64 = 7000;
/// After this number of removals, the server has noticed that it is late.
const NOTICED: u64 = 2200;
const WRITERS: u64 = 512;
/// The writes that may run ahead of the removal.
const BURST: u64 = 4096;

impl World {
    fn removed(&self) -> u64 {
        let found = self.engines[0].measures().into_iter().find(|it| it.metric.name == OBJECTS_EXPIRED.name);
        let measure::Value::Number(count) = found.unwrap().value else { panic!("the metric is not a number") };
        count
    }

    /// Advances the virtual time, which does not advance by itself while the embedded store works.
    async fn await_removals(&self, count: u64, step: Duration) {
        let end = Instant::now() + 60 * MINUTE;
        while self.removed() < count {
            assert!(Instant::now() < end, "the removal is stuck after {} objects", self.removed());
            tokio::time::advance(step).await;
        }
    }

    async fn create_backlog(&self) {
        self.enable_deadlines().await;
        self.create(0, &maps("expiring", BACKLOG as usize), MINUTE).await;
    }

    /// Writes new maps until the backlog is nearly gone, and compares their number with that of the removals.
    async fn assert_paced(&self, write: impl AsyncFn(ObjectName)) {
        let (before, writes) = (self.removed(), AtomicU64::new(0));
        let allowed = BURST + WRITERS + (BACKLOG - before) / 2;
        let writer = async |_| {
            while self.removed() < BACKLOG - 1000 {
                let number = writes.fetch_add(1, Ordering::Relaxed);
                assert!(number < allowed, "{number} writes beside {} removals", self.removed() - before);
                write(object("maps", format!("new-{number}"))).await;
                tokio::task::yield_now().await;
            }
        };
        join_all((0..WRITERS).map(writer)).await;
        assert!(writes.into_inner() > BURST);
    }
}

#[tokio::test(start_paused = true)]
async fn writes_cannot_outrun_the_removal_from_a_slow_cluster() {
    let Servers { world, links, .. } = &Servers::start(1).await;
    world.create_backlog().await;
    links[0].delay_reads(Duration::from_millis(50));
    links[0].delay_writes(Duration::from_millis(50));
    world.await_removals(NOTICED, SECOND / 100).await;
    links[0].take_traffic();
    world.await_removals(world.removed() + 1000, SECOND / 100).await;
    // With few checks at a time, the latency would limit the writers to a fraction of what the cluster can take.
    assert!(links[0].take_traffic().reads_at_once_max >= 256);
    world.assert_paced(async |name| world.set_deadline(0, &name, world.time_in(YEAR)).await).await;
}

/// With ten servers, some have no part of the queue.
#[tokio::test(start_paused = true)]
async fn a_server_slows_down_its_writes_while_other_servers_are_late() {
    const UNLIMITED: usize = 3000;
    for count in [2, 10] {
        let Servers { world, links, .. } = &Servers::start(count).await;
        world.enable_deadlines().await;
        links.iter().for_each(|link| link.fail(|_| Some(DatabaseError::Overloaded)));
        sleep(120 * MINUTE).await;
        links.iter().for_each(|link| link.fail(|_| None));
        for link in &links[..count - 1] {
            link.delay_reads(Duration::from_millis(50));
            link.delay_writes(Duration::from_millis(50));
        }
        let writes_in_five_seconds = async |prefix| {
            let (end, mut writes) = (Instant::now() + 5 * SECOND, 0);
            for name in maps(prefix, UNLIMITED).iter().take_while(|_| Instant::now() < end) {
                world.set_deadline(1, name, world.time_in(YEAR)).await;
                writes += 1;
            }
            writes
        };
        sleep(30 * SECOND).await;
        // A late server takes about a second for each empty minute of its shards, which counts as 128 checks.
        let writes = writes_in_five_seconds("late").await;
        assert!((200..800).contains(&writes), "{writes} writes with {count} servers");
        sleep(10 * MINUTE).await;
        assert_eq!(writes_in_five_seconds("caught-up").await, UNLIMITED);
    }
}

#[tokio::test(start_paused = true)]
async fn transactions_cannot_outrun_the_removal() {
    let world = &World::embedded(expiry(NEVER, true)).await;
    let engine = &world.engines[0];
    world.create_backlog().await;
    let wall = &world.embedded.as_ref().unwrap().1;
    wall.fetch_add((2 * REMOVAL_TIME).as_micros() as u64, Ordering::Relaxed);
    tokio::time::advance(MINUTE).await;
    world.await_removals(NOTICED, SECOND / 1000).await;
    let transact = async |name: ObjectName| {
        let updates = vec![FieldUpdate { name: bytes("n"), operation: FieldOperation::Counter(1) }];
        let operation = Operation::Map(MapOperation { updates, ..MapOperation::default() });
        let update = Update { operation, context: None, options: WriteOptions::default() };
        let action = Action::Update(engine.data_type_bucket(&name.bucket).unwrap(), update);
        let mut writes = TransactionWrites::default();
        assert!(writes.push(engine, name, WriteRequest { action, guarantees: UpdateGuarantees::default() }).is_ok());
        assert!(engine.transact(writes, None, None, false, &mut Receipt::default()).await.is_ok());
    };
    world.assert_paced(transact).await;
}
