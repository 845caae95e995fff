//! Clients that leave in the middle of an operation. The store here waits wherever a store may wait, and every
//! operation is dropped at each of these points.

use std::fmt::Write;
use std::num::NonZeroU32;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::domain::atomix::{Condition, Digest, MapEntry, MapKey, MapName, PageLimits, Partition, Partitions};
use crate::domain::cell::{Cell, CellKey, Element, Path, Payload};
use crate::domain::content::Content;
use crate::domain::context::{CausalContext, ObjectIdentity};
use crate::domain::datatype::value::ValueBuilder;
use crate::domain::datatype::{FieldOperation, FieldUpdate, MapOperation, Operation, SetOperation};
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::index::IndexRange;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::object::PutCondition;
use crate::domain::props::{Property, PropsChange};
use crate::engine::atomix::{MapOptions, Maps};
use crate::engine::{DeleteRequest, Engine, IndexQuery, MemberRange, PutRequest, ReadOptions, Update, WriteOptions};
use crate::support::receipt::Receipt;
use bytes::Bytes;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::slow::SlowStore;
use super::support::*;

const PATIENCE: Duration = Duration::from_secs(10);

fn named(bucket_type: &'static str, key: &str) -> ObjectName {
    ObjectName { bucket: BucketName::new(Some(bucket_type.into()), bytes("b")), key: bytes(key) }
}

/// A server with an object of each kind.
struct World {
    store: Arc<SlowStore>,
    engine: Engine,
}

impl World {
    async fn start() -> Self {
        let store = Arc::new(SlowStore::new(ACTOR));
        let engine = Engine::start(store.clone(), engine_options()).await.unwrap();
        let allow_mult = PropsChange { properties: vec![Property::AllowMult(true)] };
        for name in ["plain", "idle"] {
            engine.buckets().create_type(name.into(), allow_mult.clone()).await.unwrap();
        }
        engine.buckets().activate_type("plain".into()).await.unwrap();
        engine.buckets().set_props(bucket("own"), allow_mult).await.unwrap();
        put(&engine, "k", b"old".to_vec(), false).await;
        update(&engine, "sets", Operation::Set(adds(&["a", "b"]))).await;
        update(&engine, "maps", map(adds(&["a", "b"]))).await;
        update(&engine, "counters", Operation::Counter(5)).await;
        Self { store, engine }
    }

    /// Everything that clients can see of a server, except for times.
    async fn seen_through(engine: &Engine) -> String {
        let mut seen = String::new();
        let receipt = &mut Receipt::default();
        for name in objects() {
            let view = engine.look(&name, None, receipt).await.unwrap();
            let siblings = view.siblings.iter().map(|(_, content)| (content.value.len(), content.deleted));
            write!(seen, "{:?} {:?}", name.key, siblings.collect::<Vec<_>>()).unwrap();
            if view.typed.is_some() {
                let bucket = engine.data_type_bucket(&name.bucket).unwrap();
                let mut value = ValueBuilder::new(bucket.data_type().unwrap());
                engine.fetch(&name, &bucket, ReadOptions::default(), &mut value, receipt).await.unwrap();
                write!(seen, " {:?}", value.finish()).unwrap();
            }
            writeln!(seen).unwrap();
        }
        let buckets = engine.buckets();
        for (name, active) in buckets.types() {
            writeln!(seen, "{name:?} {active} {:?}", buckets.find_type(&name).unwrap().props).unwrap();
        }
        write!(seen, "{:?}", buckets.props(&bucket("own"))).unwrap();
        seen
    }

    /// Checks that every lock and every permit is free.
    async fn check_that_nothing_is_held(&self) {
        assert!(self.store.is_budget_free(), "a permit is held");
        for name in objects() {
            match &name.bucket.bucket_type[..] {
                b"plain" => put(&self.engine, std::str::from_utf8(&name.key).unwrap(), vec![0; 2_000_000], true).await,
                b"sets" => update(&self.engine, "sets", Operation::Set(adds(&["z"]))).await,
                b"maps" => update(&self.engine, "maps", map(adds(&["z"]))).await,
                _ => update(&self.engine, "counters", Operation::Counter(1)).await,
            }
        }
        let change = PropsChange { properties: vec![Property::AllowMult(false)] };
        self.engine.buckets().set_props(bucket("own"), change).await.unwrap();
    }
}

fn objects() -> [ObjectName; 5] {
    [named("plain", "k"), named("plain", "new"), named("sets", "k"), named("maps", "k"), named("counters", "k")]
}

fn adds(members: &[&str]) -> SetOperation {
    SetOperation { adds: members.iter().map(bytes).collect(), removes: Vec::new() }
}

fn map(operation: SetOperation) -> Operation {
    let update = FieldUpdate { name: bytes("s"), operation: FieldOperation::Set(operation) };
    Operation::Map(MapOperation { updates: vec![update], ..MapOperation::default() })
}

async fn put(engine: &Engine, key: &str, value: Vec<u8>, return_view: bool) {
    let request = PutRequest {
        content: Content { value: value.into(), ..Content::default() },
        indexes: vec![(bytes("x_int"), Some(bytes("5")))],
        context: None,
        condition: PutCondition::default(),
        options: WriteOptions::default(),
        return_view,
    };
    engine.plain_put(&named("plain", key), request, None, &mut Receipt::default()).await.unwrap();
}

async fn update(engine: &Engine, bucket_type: &'static str, operation: Operation) {
    let name = named(bucket_type, "k");
    let bucket = engine.data_type_bucket(&name.bucket).unwrap();
    let mut value = ValueBuilder::new(bucket.data_type().unwrap());
    let update = Update { operation, context: None, options: WriteOptions::default() };
    engine.plain_update(&name, &bucket, update, Some(&mut value), &mut Receipt::default()).await.unwrap();
}

async fn delete(engine: &Engine, name: ObjectName, context: Option<Bytes>) {
    let request = DeleteRequest { context, rw: None, read: ReadOptions::default(), write: WriteOptions::default() };
    engine.plain_delete(&name, request, &mut Receipt::default()).await.unwrap();
}

type Running = Pin<Box<dyn Future<Output = ()> + Send>>;

type OnEngine = fn(Engine) -> Running;
type OnMaps = fn(Maps, Partition) -> Running;

/// Every operation, by its name.
fn operations() -> Vec<(&'static str, OnEngine)> {
    macro_rules! operations {
        ($($name:literal: |$engine:ident| $run:expr,)*) => {
            vec![$(($name, |$engine| Box::pin(async move { let _ = $run; }))),*]
        };
    }
    operations! {
        "get": |engine| engine.get(&named("maps", "k"), ReadOptions::default(), Some(&mut map_value()), &mut receipt()).await.unwrap(),
        "look": |engine| engine.look(&named("plain", "k"), None, &mut receipt()).await.unwrap(),
        "put": |engine| put(&engine, "new", b"v".to_vec(), false).await,
        "put that shows": |engine| put(&engine, "k", b"new".to_vec(), true).await,
        "large put": |engine| put(&engine, "new", vec![0; 3_000_000], false).await,
        "delete": |engine| delete(&engine, named("plain", "k"), None).await,
        "delete by context": |engine| {
            let name = named("plain", "k");
            delete(&engine, name.clone(), Some(CausalContext::new().encode(ObjectIdentity::of(&name)))).await
        },
        "fetch": |engine| {
            let name = named("maps", "k");
            let bucket = engine.data_type_bucket(&name.bucket).unwrap();
            engine.fetch(&name, &bucket, ReadOptions::default(), &mut map_value(), &mut receipt()).await.unwrap()
        },
        "set": |engine| update(&engine, "sets", Operation::Set(SetOperation { removes: vec![bytes("a")], ..adds(&["c", "d"]) })).await,
        "large set": |engine| {
            let members: Vec<String> = (0..5_000).map(|number| number.to_string()).collect();
            update(&engine, "sets", Operation::Set(adds(&members.iter().map(|m| &m[..]).collect::<Vec<_>>()))).await
        },
        "map": |engine| update(&engine, "maps", map(adds(&["c"]))).await,
        "counter": |engine| update(&engine, "counters", Operation::Counter(-3)).await,
        "merge": |engine| {
            let dot = Dot { actor: ActorId(99), time: Time(1) };
            let cell = |element| Cell { key: CellKey { path: Path::root(), element }, dot, payload: Payload::Mark };
            let cells = vec![cell(Element::Presence), cell(Element::Member(bytes("merged")))];
            engine.loader().load(&named("sets", "k"), &cells).await.unwrap()
        },
        "list keys": |engine| {
            let mut keys = engine.list_keys(named("plain", "").bucket, PATIENCE, 1).unwrap();
            while keys.next(&mut receipt()).await.unwrap().is_some() {}
        },
        "list buckets": |engine| {
            let mut buckets = engine.list_buckets("plain".into(), PATIENCE, 1).unwrap();
            while buckets.next(&mut receipt()).await.unwrap().is_some() {}
        },
        "query an index": |engine| {
            let range = IndexRange::between(b"x_int", bytes("0"), bytes("9")).unwrap();
            let mut found = engine.query_index(IndexQuery::new(named("plain", "").bucket, range), 1).unwrap();
            while found.next(&mut receipt()).await.unwrap().is_some() {}
        },
        "look for a member": |engine| engine.is_member(&named("sets", "k"), &Path::root(), &bytes("a"), &mut receipt()).await.unwrap(),
        "count": |engine| engine.count(&named("sets", "k"), &Path::root(), &mut receipt()).await.unwrap(),
        "members": |engine| {
            let range = MemberRange { from: None, count_max: 1, size_bytes_max: 100 };
            engine.members(&named("sets", "k"), &Path::root(), range, &mut receipt()).await.unwrap()
        },
        "part of a map": |engine| engine.value_at(&named("maps", "k"), &Path::root(), &mut map_value(), &mut receipt()).await.unwrap(),
        "causal state": |engine| engine.causal_state(&named("maps", "k"), &mut receipt()).await.unwrap(),
        "set properties": |engine| engine.buckets().set_props(bucket("own"), n_val(2)).await.unwrap(),
        "reset properties": |engine| engine.buckets().reset_props(&bucket("own")).await.unwrap(),
        "create a type": |engine| engine.buckets().create_type("more".into(), n_val(2)).await.unwrap(),
        "activate a type": |engine| engine.buckets().activate_type("idle".into()).await.unwrap(),
        "update a type": |engine| engine.buckets().update_type("plain".into(), n_val(2)).await.unwrap(),
    }
}

fn receipt() -> Receipt {
    Receipt::default()
}

fn map_value() -> ValueBuilder {
    ValueBuilder::new(crate::domain::datatype::DataType::Map)
}

fn n_val(n_val: u32) -> PropsChange {
    PropsChange { properties: vec![Property::NVal(n_val)] }
}

/// Drops a future after its `waits`th poll. Returns whether the future had ended by then.
async fn drop_at<T>(future: impl Future<Output = T>, waits: usize) -> bool {
    let mut future = pin!(future);
    for _ in 0..waits {
        if std::future::poll_fn(|context| Poll::Ready(future.as_mut().poll(context).is_ready())).await {
            return true;
        }
        // Other tasks go one step further each time.
        yield_now().await;
    }
    false
}

/// Waits until all background work has ended.
async fn settle() {
    for _ in 0..100 {
        yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_operation_is_done_whole_or_not_at_all_wherever_its_client_leaves() {
    for (what, operation) in operations() {
        let world = World::start().await;
        let before = World::seen_through(&world.engine).await;
        operation(world.engine.clone()).await;
        let after = World::seen_through(&world.engine).await;
        let mut waits = 0;
        loop {
            waits += 1;
            let world = World::start().await;
            let has_ended = drop_at(operation(world.engine.clone()), waits).await;
            settle().await;
            let seen = World::seen_through(&world.engine).await;
            assert!(seen == before || seen == after, "{what} dropped at wait {waits} left:\n{seen}");
            let restarted = Engine::start(world.store.clone(), engine_options()).await.unwrap();
            assert_eq!(World::seen_through(&restarted).await, seen, "{what} dropped at wait {waits}");
            timeout(PATIENCE, world.check_that_nothing_is_held()).await.expect("something is held");
            if has_ended {
                break;
            }
        }
        assert!(waits > 2, "{what} has no waits");
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_that_was_cut_short_is_completed_by_the_next() {
    let mut waits = 0;
    loop {
        waits += 1;
        let store = Arc::new(SlowStore::new(ACTOR));
        let has_ended = drop_at(Engine::start(store.clone(), engine_options()), waits).await;
        settle().await;
        let engine = Engine::start(store, engine_options()).await.unwrap();
        let types = engine.buckets().types();
        assert_eq!(types.len(), 5, "after {waits} waits: {types:?}");
        assert!(types.iter().all(|(_, active)| *active));
        if has_ended {
            return;
        }
    }
}

const PAGE: PageLimits = PageLimits { entries_max: 100, size_bytes_max: 100_000 };

async fn start_maps(store: Arc<SlowStore>) -> Maps {
    let options = MapOptions {
        partitions: Partitions::new(NonZeroU32::MIN),
        protocols: Vec::new(),
        key_size_bytes_max: 100,
        value_size_bytes_max: 100,
        name_size_bytes_max: 100,
        tombstone_retention: Duration::from_secs(3_600_000),
        request_timeout: PATIENCE,
    };
    Maps::start(store, options).await.unwrap()
}

fn map_key(key: &str) -> MapKey {
    let map = MapName {
        protocol_namespace: bytes("p"),
        protocol_name: bytes("p"),
        primitive_namespace: bytes("m"),
        primitive_name: bytes("m"),
    };
    MapKey { map, key: bytes(key) }
}

/// The changes of the maps, with their numbers.
async fn seen_in(maps: &Maps) -> String {
    let partition = maps.partitions().all().next().unwrap();
    format!("{:?}", maps.changes(partition, 0, PAGE).await.unwrap())
}

/// Every operation on maps, by its name.
fn map_operations() -> Vec<(&'static str, OnMaps)> {
    vec![
        ("get", |maps, partition| {
            Box::pin(async move {
                maps.get(partition, &map_key("a"), &mut receipt()).await.unwrap();
            })
        }),
        ("put", |maps, partition| {
            Box::pin(async move {
                maps.put(partition, map_key("a"), bytes("2"), Condition::None, &mut receipt()).await.unwrap();
            })
        }),
        ("remove", |maps, partition| {
            Box::pin(async move {
                maps.remove(partition, map_key("a"), Condition::None, &mut receipt()).await.unwrap();
            })
        }),
        ("take in", |maps, partition| {
            Box::pin(async move {
                let entry = |timestamp| MapEntry { digest: Digest { term: 9, timestamp }, value: Some(bytes("3")) };
                let requests = vec![vec![(map_key("a"), entry(90)), (map_key("b"), entry(91))]];
                maps.apply(partition, requests, &mut receipt()).await.unwrap();
            })
        }),
        ("keys", |maps, partition| {
            Box::pin(async move {
                maps.keys(partition, Bytes::new(), PAGE).await.unwrap();
            })
        }),
    ]
}

#[tokio::test(start_paused = true)]
async fn a_map_is_changed_whole_or_not_at_all_wherever_its_client_leaves() {
    let world = async || {
        let store = Arc::new(SlowStore::new(ACTOR));
        let maps = start_maps(store.clone()).await;
        let partition = maps.partitions().all().next().unwrap();
        maps.put(partition, map_key("a"), bytes("1"), Condition::None, &mut receipt()).await.unwrap();
        (store, maps, partition)
    };
    for (what, operation) in map_operations() {
        let (_, maps, partition) = world().await;
        let before = seen_in(&maps).await;
        operation(maps.clone(), partition).await;
        let after = seen_in(&maps).await;
        let mut waits = 0;
        loop {
            waits += 1;
            let (store, maps, partition) = world().await;
            let has_ended = drop_at(operation(maps.clone(), partition), waits).await;
            settle().await;
            let seen = seen_in(&maps).await;
            assert!(seen == before || seen == after, "{what} dropped at wait {waits} left {seen}");
            assert!(store.is_budget_free(), "a permit is held");
            // The partition is free. Its numbers in memory are those that are stored.
            let restarted = start_maps(store.clone()).await;
            let version = |maps: Maps| async move {
                let put = maps.put(partition, map_key("new"), bytes("4"), Condition::None, &mut receipt()).await;
                put.unwrap()
            };
            let drawn = version(maps).await;
            assert_eq!(version(restarted).await, drawn, "{what} dropped at wait {waits}");
            if has_ended {
                break;
            }
        }
        assert!(waits > 2, "{what} has no waits");
    }
}
