//! Two servers on one store. Each writes as an actor of its own, and they do not talk to each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::content::Content;
use crate::domain::context::{CausalContext, ObjectIdentity};
use crate::domain::datatype::value::ValueBuilder;
use crate::domain::datatype::{FieldOperation, FieldUpdate, FieldValue, MapOperation, Operation, SetOperation, Value};
use crate::domain::dot::ActorId;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::object::PutCondition;
use crate::domain::props::{Property, PropsChange};
use crate::domain::selection::Selection;
use crate::engine::ExpiryOptions;
use crate::engine::{
    DeleteMode, DeleteRequest, Engine, EngineError, EngineOptions, Fetched, PutRequest, ReadOptions, Update,
    WriteOptions,
};
use crate::store::cassandra::Clock;
use crate::store::cassandra::database::Database;
use crate::store::cassandra::{CassandraOptions, CassandraStore};
use crate::store::{Control, RecordStore};
use crate::support::receipt::{Receipt, StoreError};
use crate::tests::SlowStore;
use bytes::Bytes;

use super::support::*;
use crate::tests::cassandra_sim::cluster::{Cluster, Network, ServerLink, TestClock};

const TASKS: u64 = 16;
const STEPS: u64 = 625;
const OBJECTS: u64 = 4;

/// Pseudorandom numbers, the same for each seed (splitmix).
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut n = self.0;
        n = (n ^ (n >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        n = (n ^ (n >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (n ^ (n >> 31)) % end
    }
}

/// What an object must hold. Every item is added once. So whoever removes it has either seen it or not.
#[derive(Default)]
struct Book {
    added: BTreeSet<(ObjectName, Bytes)>,
    removed: BTreeSet<(ObjectName, Bytes)>,
    counted: BTreeMap<ObjectName, i64>,
}

impl Book {
    fn items(&self, name: &ObjectName) -> BTreeSet<Bytes> {
        let left = self.added.difference(&self.removed);
        left.filter(|(of, _)| of == name).map(|(_, item)| item.clone()).collect()
    }
}

/// What a client has read: items, and the context that came with them.
#[derive(Clone, Default)]
struct Reading {
    items: BTreeSet<Bytes>,
    context: CausalContext,
}

#[derive(Clone)]
struct World {
    engines: [Engine; 2],
    book: Arc<Mutex<Book>>,
}

fn name(bucket_type: &'static str, number: u64) -> ObjectName {
    ObjectName { bucket: BucketName::new(Some(bucket_type.into()), bytes("b")), key: bytes(number.to_string()) }
}

fn likes() -> FieldName {
    FieldName { name: bytes("likes"), kind: FieldKind::Set }
}

fn removal(items: Vec<Bytes>) -> SetOperation {
    SetOperation { adds: Vec::new(), removes: items }
}

impl World {
    async fn start() -> Self {
        let (cluster, clock) = cluster();
        let (_, first) = server(&cluster, &clock, 0, DeleteMode::Keep).await;
        let change = PropsChange { properties: vec![Property::AllowMult(true)] };
        first.buckets().create_type("plain".into(), change).await.unwrap();
        first.buckets().activate_type("plain".into()).await.unwrap();
        let (_, second) = server(&cluster, &clock, 1, DeleteMode::Keep).await;
        Self { engines: [first, second], book: Arc::default() }
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap()
    }

    async fn value(&self, at: usize, name: &ObjectName) -> (Option<Value>, CausalContext) {
        let engine = &self.engines[at];
        let bucket = engine.data_type_bucket(&name.bucket).unwrap();
        let mut value = ValueBuilder::new(bucket.data_type().unwrap());
        let receipt = &mut Receipt::default();
        match engine.fetch(name, &bucket, ReadOptions::default(), &mut value, receipt).await.unwrap() {
            Fetched::Found(context) => (Some(value.finish()), context),
            _ => (None, CausalContext::new()),
        }
    }

    /// The items: members of a set or of a map's set, or the values of a plain object.
    async fn read(&self, at: usize, name: &ObjectName) -> Reading {
        if name.bucket.bucket_type == "plain" {
            let view = self.engines[at].get(name, ReadOptions::default(), None, &mut Receipt::default()).await.unwrap();
            let items = view.siblings.into_iter().map(|(_, content)| content.value).collect();
            return Reading { items, context: view.context };
        }
        let (value, context) = self.value(at, name).await;
        let items = match value {
            Some(Value::Set(members)) => members,
            Some(Value::Map(fields)) => match fields.into_iter().next() {
                Some((_, FieldValue::Set(members))) => members,
                _ => Vec::new(),
            },
            _ => Vec::new(),
        };
        Reading { items: items.into_iter().collect(), context }
    }

    async fn update(&self, at: usize, name: &ObjectName, operation: Operation, context: Option<&CausalContext>) {
        let bucket = self.engines[at].data_type_bucket(&name.bucket).unwrap();
        let context = context.map(|context| context.encode(ObjectIdentity::of(name)));
        let update = Update { operation, context, options: WriteOptions::default() };
        self.engines[at].plain_update(name, &bucket, update, None, &mut Receipt::default()).await.unwrap();
    }

    /// Changes the set, which is the object or one of its fields.
    async fn change_set(&self, at: usize, name: &ObjectName, operation: SetOperation, context: Option<&CausalContext>) {
        let operation = if name.bucket.bucket_type == "sets" {
            Operation::Set(operation)
        } else {
            let update = FieldUpdate { name: likes().name, operation: FieldOperation::Set(operation) };
            Operation::Map(MapOperation { updates: vec![update], ..MapOperation::default() })
        };
        self.update(at, name, operation, context).await;
    }

    /// Does something that a client might do next, based on something that it has read at some time.
    async fn step(&self, numbers: &mut Numbers, item: Bytes, readings: &mut BTreeMap<ObjectName, Reading>) {
        let at = numbers.below(2) as usize;
        let bucket_type = ["sets", "maps", "plain", "counters"][numbers.below(4) as usize];
        let name = name(bucket_type, numbers.below(OBJECTS));
        if bucket_type == "counters" {
            let amount = numbers.below(20) as i64 - 10;
            self.update(at, &name, Operation::Counter(amount), None).await;
            *self.book().counted.entry(name).or_default() += amount;
            return;
        }
        if numbers.below(3) == 0 {
            let reading = self.read(numbers.below(2) as usize, &name).await;
            readings.insert(name.clone(), reading);
        }
        let seen = readings.get(&name).cloned().unwrap_or_default();
        let removed: Vec<Bytes> = match (bucket_type, numbers.below(8)) {
            ("plain", 0..5) => {
                // A value replaces those that its writer had seen.
                let content = Content { value: item.clone(), ..Content::default() };
                let request = PutRequest {
                    content,
                    indexes: Vec::new(),
                    context: Some(seen.context.encode(ObjectIdentity::of(&name))),
                    condition: PutCondition::default(),
                    options: WriteOptions::default(),
                    return_view: false,
                };
                self.engines[at].plain_put(&name, request, None, &mut Receipt::default()).await.unwrap();
                self.book().added.insert((name.clone(), item));
                seen.items.into_iter().collect()
            }
            ("maps", 0) => {
                let operation = MapOperation { removes: vec![likes()], ..MapOperation::default() };
                self.update(at, &name, Operation::Map(operation), Some(&seen.context)).await;
                seen.items.into_iter().collect()
            }
            ("sets" | "maps", 1..4) => {
                // Some of these items were seen. The client knows the others from somebody else, and they stay.
                let told: Vec<Bytes> =
                    self.book().items(&name).into_iter().filter(|_| numbers.below(16) == 0).collect();
                self.change_set(at, &name, removal(told.clone()), Some(&seen.context)).await;
                told.into_iter().filter(|item| seen.items.contains(item)).collect()
            }
            ("sets" | "maps", _) => {
                let adds = vec![item.clone()];
                self.change_set(at, &name, SetOperation { adds, removes: Vec::new() }, None).await;
                self.book().added.insert((name, item));
                return;
            }
            _ => return,
        };
        self.book().removed.extend(removed.into_iter().map(|item| (name.clone(), item)));
    }
}

#[tokio::test(start_paused = true)]
async fn two_servers_lose_no_add_and_remove_only_what_was_seen() {
    let world = World::start().await;
    let seed = std::env::var("OMBAK_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    let client = |task: u64| {
        let world = world.clone();
        async move {
            let mut numbers = Numbers((seed << 32) + task);
            let mut readings = BTreeMap::new();
            for step in 0..STEPS {
                world.step(&mut numbers, bytes(format!("{task}-{step}")), &mut readings).await;
            }
        }
    };
    let tasks: Vec<_> = (0..TASKS).map(|task| tokio::spawn(client(task))).collect();
    for task in tasks {
        task.await.unwrap();
    }
    let mut left = 0;
    for bucket_type in ["sets", "maps", "plain"] {
        for number in 0..OBJECTS {
            let name = name(bucket_type, number);
            let expected = world.book().items(&name);
            left += expected.len();
            for at in 0..2 {
                assert_eq!(world.read(at, &name).await.items, expected, "{name:?} at server {at}, seed {seed}");
            }
        }
    }
    for number in 0..OBJECTS {
        let name = name("counters", number);
        let expected = world.book().counted[&name];
        for at in 0..2 {
            assert_eq!(world.value(at, &name).await.0, Some(Value::Counter(expected)), "{name:?}, seed {seed}");
        }
    }
    let removed = world.book().removed.len();
    assert!(left > 100 && removed > 100, "too little was left ({left}) or removed ({removed})");
}

fn cluster() -> (Arc<Cluster>, Arc<TestClock>) {
    (Cluster::new(Network::Calm, 0), TestClock::new(tokio::time::Instant::now(), Duration::from_secs(1_800_000_000)))
}

async fn server(
    cluster: &Arc<Cluster>,
    clock: &Arc<TestClock>,
    number: usize,
    delete_mode: DeleteMode,
) -> (Arc<CassandraStore>, Engine) {
    let (link, clock) = (ServerLink::new(cluster, number, Duration::ZERO), clock.clone());
    let options = CassandraOptions::new((number as u128 + 1) << 32);
    let store = Arc::new(CassandraStore::open(link, clock.clone(), options).await.unwrap());
    let wall_clock = Arc::new(move || Duration::from_micros(clock.wall().0));
    let options =
        EngineOptions { delete_mode, expiry: ExpiryOptions { wall_clock, ..Default::default() }, ..engine_options() };
    (store.clone(), Engine::start(store, options).await.unwrap())
}

/// One server, and the name of a set.
fn alone(engine: Engine) -> (World, ObjectName) {
    (World { engines: [engine.clone(), engine], book: Arc::default() }, name("sets", 0))
}

fn add(member: &str) -> Operation {
    Operation::Set(SetOperation { adds: vec![bytes(member)], removes: Vec::new() })
}

#[tokio::test]
async fn a_server_whose_grant_has_ended_goes_on_as_another_actor() {
    let store = Arc::new(SlowStore::new(ActorId(1)));
    let (world, name) = alone(Engine::start(store.clone(), engine_options()).await.unwrap());
    world.update(0, &name, add("a"), None).await;
    store.end_grant(ActorId(2));
    let bucket = world.engines[0].data_type_bucket(&name.bucket).unwrap();
    let update = Update { operation: add("refused"), context: None, options: WriteOptions::default() };
    let refused = world.engines[0].plain_update(&name, &bucket, update, None, &mut Receipt::default()).await;
    assert!(matches!(refused, Err(EngineError::Store(StoreError::NotGranted))), "{refused:?}");
    world.update(0, &name, add("b"), None).await;
    let clock = read(&*store, &name, &Selection::values()).await.data_type_clock();
    let [(ActorId(1), first), (ActorId(2), second)] = *clock.entries() else { panic!("{clock:?}") };
    assert!(first < second);
    let reading = world.read(0, &name).await;
    assert_eq!(reading.items, BTreeSet::from(["a", "b"].map(bytes)));
    // One context removes what both have written.
    world.update(0, &name, Operation::Set(removal(vec![bytes("a"), bytes("b")])), Some(&reading.context)).await;
    assert_eq!(world.read(0, &name).await.items, BTreeSet::new());
}

/// If a look for tombstones costs more than an update, updates leave them where they are.
#[tokio::test(start_paused = true)]
async fn a_tombstone_beside_a_set_is_shown_to_nobody_and_reaped() {
    let delay = Duration::from_secs(3);
    let (cluster, clock) = cluster();
    let (store, engine) = server(&cluster, &clock, 0, DeleteMode::After(delay)).await;
    let (world, name) = alone(engine);
    let tombstones = async || read(&*store, &name, &[Selection::Siblings]).await.siblings().count();
    world.update(0, &name, add("a"), None).await;
    let stale = world.read(0, &name).await.context;
    world.update(0, &name, add("b"), None).await;
    let delete = DeleteRequest {
        context: Some(stale.encode(ObjectIdentity::of(&name))),
        rw: None,
        read: ReadOptions::default(),
        write: WriteOptions::default(),
    };
    world.engines[0].plain_delete(&name, delete, &mut Receipt::default()).await.unwrap();
    world.update(0, &name, add("c"), None).await;
    assert_eq!(tombstones().await, 1);
    let view = world.engines[0].get(&name, ReadOptions::default(), None, &mut Receipt::default()).await.unwrap();
    assert!(view.siblings.is_empty() && view.typed.is_some());
    tokio::time::sleep(delay * 2).await;
    assert_eq!(tombstones().await, 0);
    assert_eq!(world.read(0, &name).await.items, BTreeSet::from(["a", "b", "c"].map(bytes)));
}

#[tokio::test(start_paused = true)]
async fn a_server_without_a_connection_knows_that_its_records_may_be_old() {
    let cluster = Cluster::new(Network::Calm, 0);
    let link = ServerLink::new(&cluster, 0, Duration::ZERO);
    let clock = TestClock::new(tokio::time::Instant::now(), Duration::ZERO);
    let store = CassandraStore::open(link.clone(), clock, CassandraOptions::new(1)).await.unwrap();
    let knows_after = async |seconds| {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        store.mode().knows_records()
    };
    assert!(knows_after(60).await);
    link.stop(Duration::from_secs(30));
    assert!(knows_after(8).await);
    assert!(!knows_after(4).await);
    assert!(knows_after(30).await);
    // Another server changes a record, and this one has not read it yet.
    link.put_record(0, 1, &bytes("r"), None).await.unwrap();
    assert!(!knows_after(12).await);
    store.records().await.unwrap();
    assert!(store.mode().knows_records());
}
