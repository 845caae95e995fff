//! Writers that never pause, beside a removal that is late.

use futures_util::future::join_all;

use super::queue::{MINUTE, REMOVAL_TIME, Servers, YEAR, maps};
use super::*;
use crate::engine::{Action, TransactionWrites, UpdateGuarantees, WriteRequest};
use crate::store::cassandra::database::{Change, DatabaseError, Part};
use crate::support::telemetry::measure;
use crate::support::telemetry::metrics::{EXPIRY_DELAY, Metric, OBJECTS_EXPIRED};
use crate::tests::cassandra_sim::cluster::Call;
use crate::tests::wait::PATIENCE;

const BACKLOG: u64 = 7000;
/// After this number of removals, the server has noticed that it is late.
const NOTICED: u64 = 2200;
const WRITERS: u64 = 512;
/// The writes that may run ahead of the removal.
const BURST: u64 = 4096;
/// The section of the expiry queue, and the kind of row that has the position of a shard.
const POSITION_ROWS: [Part; 2] = [Part::Number(10), Part::Number(1)];

fn measured(engine: &Engine, metric: &Metric) -> u64 {
    let found = engine.measures().into_iter().find(|it| it.metric.name == metric.name);
    let measure::Value::Number(count) = found.unwrap().value else { panic!("the metric is not a number") };
    count
}

fn removed_by(engine: &Engine) -> u64 {
    measured(engine, &OBJECTS_EXPIRED)
}

impl World {
    fn removed(&self) -> u64 {
        removed_by(&self.engines[0])
    }

    /// Advances the virtual time, which does not advance by itself while the embedded store works.
    async fn await_removals(&self, count: u64, step: Duration) {
        let mut progress = (self.removed(), std::time::Instant::now());
        while self.removed() < count {
            if self.removed() > progress.0 {
                progress = (self.removed(), std::time::Instant::now());
            }
            assert!(progress.1.elapsed() < PATIENCE, "timed out waiting for a removal after {} objects", progress.0);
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

#[tokio::test(start_paused = true)]
async fn every_server_of_a_large_cluster_removes_objects() {
    let Servers { world, engines, .. } = &Servers::start(11).await;
    world.enable_deadlines().await;
    let names = maps("k", 200);
    world.create(0, &names, MINUTE).await;
    world.pass(MINUTE + REMOVAL_TIME).await;
    assert_eq!(world.count_stored(&names).await, 0);
    let removed = Vec::from_iter(engines.iter().map(removed_by));
    assert!(!removed.contains(&0), "{removed:?}");
}

#[tokio::test(start_paused = true)]
async fn a_server_helps_a_slow_one_and_does_not_wait_for_it() {
    let Servers { world, links, engines, .. } = &Servers::start(2).await;
    world.enable_deadlines().await;
    let names = maps("k", 2000);
    world.create(0, &names, MINUTE).await;
    links[1].delay_reads(SECOND / 2);
    links[1].delay_writes(SECOND / 2);
    world.pass(REMOVAL_TIME + MINUTE / 3).await;
    let later = maps("later", BURST as usize + 1000);
    tokio::time::timeout(SECOND, world.create(0, &later, SECOND)).await.unwrap();
    world.pass(REMOVAL_TIME).await;
    assert_eq!(world.count_stored(&[names, later].concat()).await, 0);
    let removed = Vec::from_iter(engines.iter().map(removed_by));
    assert!(removed[0] > 4 * removed[1], "{removed:?}");
}

#[tokio::test(start_paused = true)]
async fn writes_do_not_wait_while_the_removal_passes_a_queue_with_few_entries() {
    let Servers { world, links, .. } = &Servers::start(1).await;
    world.enable_deadlines().await;
    for (number, name) in (1..).zip(maps("sparse", 240)) {
        world.create(0, &[name], number * MINUTE / 2).await;
    }
    links[0].fail(|_| Some(DatabaseError::Overloaded));
    sleep(120 * MINUTE).await;
    links[0].fail(|_| None);
    links[0].delay_reads(SECOND / 20);
    sleep(20 * SECOND).await;
    let names = maps("k", 2 * BURST as usize);
    let writing = names.chunks(16).map(|names| world.create(0, names, YEAR));
    tokio::time::timeout(10 * SECOND, join_all(writing)).await.unwrap();
    assert!(measured(&world.engines[0], &EXPIRY_DELAY) > 60);
}

#[tokio::test(start_paused = true)]
async fn writes_do_not_wait_for_a_removal_that_keeps_failing() {
    let Servers { world, links, .. } = &Servers::start(1).await;
    world.enable_deadlines().await;
    for (number, name) in (0..).zip(maps("expiring", 1000)) {
        world.create(0, &[name], MINUTE + number * SECOND / 20).await;
    }
    world.await_removals(1, SECOND / 100).await;
    let (failures, mut failed) = tokio::sync::watch::channel(0);
    // The removal checks objects, but can neither store its position nor delete its entries.
    let is_progress = |change: &Change| match change {
        Change::Put { row, .. } => row.starts_with(&POSITION_ROWS),
        _ => true,
    };
    links[0].fail(move |call| {
        let fails = matches!(call, Call::Publish(mutation) if mutation.changes.iter().any(is_progress));
        fails.then(|| failures.send_modify(|count| *count += 1)).map(|()| DatabaseError::Overloaded)
    });
    sleep(MINUTE).await;
    failed.mark_unchanged();
    tokio::time::timeout(MINUTE, failed.changed()).await.unwrap().unwrap();
    tokio::time::timeout(SECOND, world.create(0, &maps("k", BURST as usize + 1000), YEAR)).await.unwrap();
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
