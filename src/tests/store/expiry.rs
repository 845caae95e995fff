//! Objects that expire, on each store. The tests set the clock.

mod pacing;
mod queue;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::domain::cell::{Cell, Path, Payload};
use crate::domain::content::Content;
use crate::domain::context::{CausalContext, ObjectIdentity};
use crate::domain::datatype::value::ValueBuilder;
use crate::domain::datatype::{FieldOperation, FieldUpdate, MapOperation, Operation, SetOperation, Value};
use crate::domain::dot::{ActorId, Dot, Time};
use crate::domain::index::IndexRange;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::object::{ObjectError, PutCondition};
use crate::domain::props::{Property, PropsChange};
use crate::domain::selection::Selection;
use crate::engine::{
    DeleteRequest, Engine, EngineError, EngineOptions, ExpiryOptions, Fetched, IndexQuery, InspectError, Listing,
    PutRequest, ReadOptions, Update, WriteOptions,
};
use crate::store::Store;
use crate::store::cassandra::{CassandraOptions, CassandraStore, Clock};
use crate::support::receipt::Receipt;
use bytes::Bytes;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use super::support::{DEMAND, between, bytes, engine_options, member, open_packed, presence};
use crate::tests::cassandra_sim::cluster::{Cluster, Network, ServerLink, TestClock};
use crate::tests::workbench::{add, number, object, remove};

const AGE_MAX: Duration = Duration::from_secs(100);
const SECOND: Duration = Duration::from_secs(1);
const NEVER: Duration = Duration::ZERO;

/// Two servers. With the embedded store they are the same one.
struct World {
    engines: [Engine; 2],
    store: Arc<dyn Store>,
    expiry: ExpiryOptions,
    /// The directory and the wall clock of the embedded store. The simulated cluster goes by the time of the runtime.
    embedded: Option<(TempDir, Arc<AtomicU64>)>,
}

fn expiry(after_default: Duration, sweeps: bool) -> ExpiryOptions {
    let mut expiry = ExpiryOptions::default();
    (expiry.after_default, expiry.sweeps) = (after_default, sweeps);
    expiry
}

fn expire_after(age: Duration) -> PropsChange {
    PropsChange { properties: vec![Property::ExpireAfterMs(age.as_millis() as u64)] }
}

fn texts<'a>(names: impl IntoIterator<Item = &'a Bytes>) -> Vec<String> {
    let mut texts: Vec<_> = names.into_iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect();
    texts.sort();
    texts
}

fn adding(members: &[&str]) -> Operation {
    add(members.iter().map(bytes))
}

fn set_of(members: &[&str]) -> Option<Value> {
    Some(Value::Set(members.iter().map(bytes).collect()))
}

async fn listed(listing: Result<Listing, EngineError>) -> Vec<String> {
    let (mut listing, mut all) = (listing.unwrap(), Vec::new());
    while let Some(page) = listing.next(&mut Receipt::default()).await.unwrap() {
        assert!(!page.is_empty());
        all.extend(page);
    }
    texts(&all)
}

impl World {
    async fn embedded(expiry: ExpiryOptions) -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self::over(Arc::new(open_packed(dir.path())), dir, expiry).await
    }

    async fn over(store: Arc<dyn Store>, dir: TempDir, mut expiry: ExpiryOptions) -> Self {
        // This is after all times that the store has granted.
        let tomorrow = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + 86_400;
        let wall = Arc::new(AtomicU64::new(tomorrow * 1_000_000));
        let read = wall.clone();
        expiry.wall_clock = Arc::new(move || Duration::from_micros(read.load(Ordering::Relaxed)));
        let engine = Self::engine(store.clone(), &expiry).await;
        Self { engines: [engine.clone(), engine], store, expiry, embedded: Some((dir, wall)) }
    }

    async fn cassandra(mut expiry: ExpiryOptions) -> Self {
        let clock = TestClock::new(Instant::now(), Duration::from_secs(1_800_000_000));
        let cluster = Cluster::new(Network::Calm, 0);
        sleep(AGE_MAX * 10).await;
        let open = async |server: usize| {
            let options = CassandraOptions::new((server as u128 + 1) << 32);
            let link = ServerLink::new(&cluster, server, Duration::ZERO);
            Arc::new(CassandraStore::open(link, clock.clone(), options).await.unwrap())
        };
        let read = clock.clone();
        expiry.wall_clock = Arc::new(move || Duration::from_micros(read.wall().0));
        let store: Arc<dyn Store> = open(0).await;
        let engines = [Self::engine(store.clone(), &expiry).await, Self::engine(open(1).await, &expiry).await];
        Self { engines, store, expiry, embedded: None }
    }

    async fn engine(store: Arc<dyn Store>, expiry: &ExpiryOptions) -> Engine {
        let engine = Engine::start(store, EngineOptions { expiry: expiry.clone(), ..engine_options() }).await.unwrap();
        if engine.buckets().find_type(b"plain").is_none() {
            engine.buckets().create_type("plain".into(), PropsChange::default()).await.unwrap();
            engine.buckets().activate_type("plain".into()).await.unwrap();
        }
        engine
    }

    async fn pass(&self, time: Duration) {
        if let Some((_, wall)) = &self.embedded {
            wall.fetch_add(u64::try_from(time.as_micros()).unwrap(), Ordering::Relaxed);
        }
        sleep(time).await;
    }

    async fn put_as(&self, at: usize, name: &ObjectName, request: PutRequest) -> Result<(), EngineError> {
        self.engines[at].plain_put(name, request, None, &mut Receipt::default()).await.map(drop)
    }

    async fn put(&self, at: usize, name: &ObjectName, value: &str) {
        self.put_as(at, name, request(value)).await.unwrap();
    }

    async fn get(&self, name: &ObjectName) -> (Vec<String>, CausalContext) {
        let (engine, receipt) = (&self.engines[1], &mut Receipt::default());
        let view = engine.get(name, ReadOptions::default(), None, receipt).await.unwrap();
        assert_eq!(engine.look(name, None, receipt).await.unwrap(), view);
        assert_eq!(view.siblings.is_empty() && view.typed.is_none(), view.context.is_empty());
        (texts(view.siblings.iter().map(|(_, content)| &content.value)), view.context)
    }

    async fn update(&self, at: usize, name: &ObjectName, operation: Operation, context: Option<&CausalContext>) {
        let bucket = self.engines[at].data_type_bucket(&name.bucket).unwrap();
        let context = context.map(|context| context.encode(ObjectIdentity::of(name)));
        let update = Update { operation, context, options: WriteOptions::default() };
        self.engines[at].plain_update(name, &bucket, update, None, &mut Receipt::default()).await.unwrap();
    }

    async fn fetch(&self, name: &ObjectName) -> Option<Value> {
        let (engine, receipt) = (&self.engines[1], &mut Receipt::default());
        let bucket = engine.data_type_bucket(&name.bucket).unwrap();
        let mut value = ValueBuilder::new(bucket.data_type().unwrap());
        let fetched = engine.fetch(name, &bucket, ReadOptions::default(), &mut value, receipt).await.unwrap();
        (fetched != Fetched::NotFound).then(|| value.finish())
    }

    /// The cells that the store has, whether they have expired or not.
    async fn stored(&self, name: &ObjectName) -> Vec<Cell> {
        let whole = Selection::whole_object();
        self.store.read(name, &whole, DEMAND, &mut Receipt::default()).await.unwrap().cells.all().to_vec()
    }

    async fn keys(&self, bucket: &BucketName) -> Vec<String> {
        listed(self.engines[1].list_keys(bucket.clone(), AGE_MAX, 3)).await
    }

    async fn found(&self, query: IndexQuery) -> Vec<String> {
        let (mut postings, mut all) = (self.engines[1].query_index(query, 3).unwrap(), Vec::new());
        while let Some(page) = postings.next(&mut Receipt::default()).await.unwrap() {
            all.extend(page.into_iter().map(|posting| posting.key));
        }
        texts(&all)
    }

    async fn set_age_max(&self, bucket: &BucketName, age: Duration) {
        self.engines[1].buckets().set_props(bucket.clone(), expire_after(age)).await.unwrap();
    }
}

/// A blind put. The value is also its term in the index `v_bin`.
fn request(value: &str) -> PutRequest {
    PutRequest {
        content: Content { value: bytes(value), ..Content::default() },
        indexes: vec![(bytes("v_bin"), Some(bytes(value)))],
        context: None,
        condition: PutCondition::default(),
        options: WriteOptions::default(),
        return_view: false,
    }
}

macro_rules! on_each_store {
    ($($name:ident: $expiry:expr,)*) => {
        mod embedded {
            use super::*;
            $(#[tokio::test(start_paused = true)]
            async fn $name() {
                super::$name(World::embedded($expiry).await).await;
            })*
        }

        mod cassandra {
            use super::*;
            $(#[tokio::test(start_paused = true)]
            async fn $name() {
                super::$name(World::cassandra($expiry).await).await;
            })*
        }
    };
}

on_each_store! {
    an_object_expires_whole_after_its_last_write: expiry(AGE_MAX, false),
    a_put_finds_nothing_of_an_expired_object: expiry(AGE_MAX, false),
    listings_and_queries_pass_over_expired_objects: expiry(AGE_MAX, false),
    an_update_of_an_expired_data_type_starts_from_nothing: expiry(AGE_MAX, false),
    a_context_from_before_an_expiry_removes_nothing: expiry(AGE_MAX, false),
    a_merged_state_keeps_its_age: expiry(AGE_MAX, false),
    a_bucket_goes_before_its_type_and_that_before_the_default: expiry(AGE_MAX, false),
    a_changed_property_holds_for_what_is_stored: expiry(NEVER, false),
    the_sweep_removes_what_has_expired_and_nothing_else: expiry(NEVER, true),
    a_deadline_overrides_the_ttl_and_only_an_assignment_renews_it: expiry(AGE_MAX, true),
    a_tombstone_does_not_keep_a_sibling_beyond_its_deadline: expiry(NEVER, true),
}

async fn an_object_expires_whole_after_its_last_write(world: World) {
    let name = object("plain", "k");
    world.put(0, &name, "first").await;
    world.pass(AGE_MAX - SECOND).await;
    world.put(1, &name, "second").await;
    world.pass(AGE_MAX - SECOND).await;
    assert_eq!(world.get(&name).await.0, ["first", "second"]);
    world.pass(SECOND * 2).await;
    assert_eq!(world.get(&name).await, (Vec::new(), CausalContext::new()));
    let state = world.engines[0].causal_state(&name, &mut Receipt::default()).await;
    assert!(matches!(state, Err(InspectError::NotFound)));
    assert_eq!(world.stored(&name).await.len(), 2);
}

async fn a_put_finds_nothing_of_an_expired_object(world: World) {
    let names = ["blind", "if_none_match", "if_not_modified"].map(|key| object("plain", key));
    for name in &names {
        world.put(0, name, "old").await;
    }
    let context = Some(world.get(&names[2]).await.1.encode(ObjectIdentity::of(&names[2])));
    world.pass(AGE_MAX + SECOND).await;
    world.put(1, &names[0], "new").await;
    let condition = PutCondition { if_none_match: true, if_not_modified: false };
    // A put with another fault checks its condition in a read of its own.
    let faulty = PutRequest { condition, indexes: vec![(bytes("no suffix"), None)], ..request("new") };
    assert!(matches!(world.put_as(1, &names[1], faulty).await, Err(EngineError::Index(_))));
    world.put_as(1, &names[1], PutRequest { condition, ..request("new") }).await.unwrap();
    let condition = PutCondition { if_none_match: false, if_not_modified: true };
    let refused = world.put_as(1, &names[2], PutRequest { condition, context, ..request("new") }).await;
    assert!(matches!(refused, Err(EngineError::Object(ObjectError::NotFound))), "{refused:?}");
    for name in &names[..2] {
        assert_eq!(world.get(name).await.0, ["new"]);
    }
    let query = |term| IndexQuery::new(names[0].bucket.clone(), between("v_bin", term, term));
    assert_eq!(world.found(query("new")).await, ["blind", "if_none_match"]);
    assert_eq!(world.found(query("old")).await, [""; 0]);
}

async fn listings_and_queries_pass_over_expired_objects(world: World) {
    let bucket = object("plain", "").bucket;
    let other = BucketName { bucket: bytes("all old"), ..bucket.clone() };
    for key in (0..40).map(number) {
        world.put(0, &ObjectName { bucket: bucket.clone(), key: key.clone() }, "v").await;
        world.put(0, &ObjectName { bucket: other.clone(), key }, "v").await;
    }
    world.pass(AGE_MAX - SECOND).await;
    let young = [35, 38, 39].map(number);
    for key in young.clone() {
        world.put(1, &ObjectName { bucket: bucket.clone(), key }, "v").await;
    }
    let buckets = async || listed(world.engines[1].list_buckets("plain".into(), AGE_MAX, 1)).await;
    assert_eq!((world.keys(&bucket).await.len(), buckets().await.len()), (40, 2));
    world.pass(SECOND * 2).await;
    assert_eq!(world.keys(&bucket).await, texts(&young));
    assert_eq!(buckets().await, ["b"]);
    for range in [IndexRange::BUCKET, between("v_bin", "a", "z")] {
        let query = IndexQuery::new(bucket.clone(), range);
        assert_eq!(world.found(query.clone()).await, texts(&young));
        assert_eq!(world.found(IndexQuery { results_max: Some(2), ..query }).await, texts(&young[..2]));
    }
}

async fn an_update_of_an_expired_data_type_starts_from_nothing(world: World) {
    let (counter, small, large) = (object("counters", "k"), object("sets", "small"), object("sets", "large"));
    for at in [0, 1] {
        world.update(at, &counter, Operation::Counter(5), None).await;
        world.update(at, &small, adding(&[&at.to_string()]), None).await;
        world.update(at, &large, add((0..1000).map(|member| number(member + at as u64))), None).await;
        world.pass(AGE_MAX - SECOND).await;
    }
    assert_eq!(world.fetch(&counter).await, Some(Value::Counter(10)));
    assert_eq!(world.fetch(&small).await, set_of(&["0", "1"]));
    world.pass(SECOND * 2).await;
    for name in [&counter, &small, &large] {
        assert_eq!(world.fetch(name).await, None);
        assert!(world.get(name).await.1.is_empty());
    }
    let count = world.engines[0].count(&large, &Path::root(), &mut Receipt::default()).await;
    assert!(matches!(count, Err(InspectError::NotFound)));
    for at in [0, 1] {
        world.update(at, &counter, Operation::Counter(1), None).await;
    }
    assert_eq!(world.fetch(&counter).await, Some(Value::Counter(2)));
    for name in [&small, &large] {
        world.update(0, name, adding(&["new"]), None).await;
        assert_eq!(world.fetch(name).await, set_of(&["new"]));
    }
}

async fn a_context_from_before_an_expiry_removes_nothing(world: World) {
    let name = object("sets", "k");
    world.update(0, &name, adding(&["again", "old"]), None).await;
    let context = world.get(&name).await.1;
    world.pass(AGE_MAX + SECOND).await;
    assert_eq!(world.fetch(&name).await, None);
    world.update(0, &name, adding(&["again"]), None).await;
    world.update(1, &name, remove([bytes("again")].into_iter()), Some(&context)).await;
    assert_eq!(world.fetch(&name).await, set_of(&["again"]));
}

async fn a_merged_state_keeps_its_age(world: World) {
    let name = object("sets", "k");
    let written = u64::try_from(((world.expiry.wall_clock)() - AGE_MAX + SECOND).as_micros()).unwrap();
    let cell =
        |key, actor, time| Cell { key, dot: Dot { actor: ActorId(actor), time: Time(time) }, payload: Payload::Mark };
    // One actor counts events, as those of Riak do. The other one tells the time.
    let root = Path::root();
    let cells = vec![cell(member(&root, "x"), 1, 3), cell(presence(&root), 1, 3), cell(presence(&root), 2, written)];
    world.engines[0].loader().load(&name, &cells).await.unwrap();
    assert_eq!(world.fetch(&name).await, set_of(&["x"]));
    world.pass(SECOND * 2).await;
    assert_eq!(world.fetch(&name).await, None);
}

async fn a_bucket_goes_before_its_type_and_that_before_the_default(world: World) {
    let named = |bucket_type: &'static str, bucket: &'static str| ObjectName {
        bucket: BucketName::new(Some(bucket_type.into()), bucket.into()),
        key: "k".into(),
    };
    let names = [named("default", "b"), named("plain", "b"), named("plain", "own"), named("plain", "never")];
    world.engines[1].buckets().update_type("plain".into(), expire_after(AGE_MAX * 2)).await.unwrap();
    world.set_age_max(&names[2].bucket, AGE_MAX * 3).await;
    world.set_age_max(&names[3].bucket, NEVER).await;
    for name in &names {
        world.put(1, name, "v").await;
    }
    world.pass(SECOND).await;
    for expired in [0, 1, 2, 3, 3] {
        for (index, name) in names.iter().enumerate() {
            assert_eq!(world.get(name).await.0.is_empty(), index < expired, "{name:?} when {expired} have expired");
        }
        world.pass(AGE_MAX).await;
    }
}

async fn a_changed_property_holds_for_what_is_stored(world: World) {
    let name = object("plain", "k");
    world.put(0, &name, "v").await;
    world.pass(AGE_MAX + SECOND).await;
    for (age_max, is_there) in [(AGE_MAX, false), (AGE_MAX * 2, true), (SECOND, false), (NEVER, true)] {
        world.set_age_max(&name.bucket, age_max).await;
        assert_eq!(!world.get(&name).await.0.is_empty(), is_there, "{age_max:?}");
    }
    for value in ["-1", "1.5", "\"1h\"", "null", "18446744073709551616"] {
        let term = crate::support::erlang::json::parse(value.as_bytes(), 1).unwrap();
        let change = PropsChange { properties: vec![Property::from_term("expire_after_ms", term)] };
        let refused = world.engines[1].buckets().set_props(name.bucket.clone(), change).await.unwrap_err();
        assert!(refused.to_string().contains("must be a whole number of milliseconds"), "{value}: {refused}");
    }
}

async fn the_sweep_removes_what_has_expired_and_nothing_else(world: World) {
    // These are more than a page of the rebuild.
    let old: Vec<_> = (0..600).map(|key| object("plain", key.to_string())).collect();
    let (set, deleted, renewed) = (object("sets", "k"), object("plain", "deleted"), object("plain", "renewed"));
    let for_ever = object("counters", "k");
    for name in old.iter().chain([&deleted]) {
        world.put(0, name, "v").await;
    }
    let delete =
        DeleteRequest { context: None, rw: None, read: ReadOptions::default(), write: WriteOptions::default() };
    world.engines[0].plain_delete(&deleted, delete, &mut Receipt::default()).await.unwrap();
    world.update(0, &set, adding(&["x"]), None).await;
    world.update(0, &for_ever, Operation::Counter(1), None).await;
    world.set_age_max(&renewed.bucket, AGE_MAX).await;
    world.engines[1].buckets().update_type("sets".into(), expire_after(AGE_MAX / 2)).await.unwrap();
    let mut renewals = 0;
    let mut live_for = async |periods| {
        for _ in 0..periods {
            world.put(1, &renewed, "v").await;
            renewals += 1;
            world.pass(AGE_MAX - SECOND * 10).await;
        }
    };
    // It has expired, but another server could still be about to renew it.
    live_for(2).await;
    assert_eq!(world.stored(&old[0]).await.len(), 1);
    live_for(3).await;
    for name in old.iter().chain([&set]) {
        assert_eq!(world.stored(name).await, [], "{name:?}");
    }
    // Only the embedded store's rebuild can find tombstones.
    assert_eq!(world.stored(&deleted).await.is_empty(), world.embedded.is_some());
    assert_eq!(world.stored(&renewed).await.len(), renewals);
    assert_eq!(world.fetch(&for_ever).await, Some(Value::Counter(1)));
    world.set_age_max(&renewed.bucket, NEVER).await;
    assert_eq!(world.keys(&renewed.bucket).await, ["renewed"]);
    assert_eq!(world.found(IndexQuery::new(renewed.bucket.clone(), between("v_bin", "v", "v"))).await, ["renewed"]);
}

#[tokio::test(start_paused = true)]
async fn the_last_microsecond_counts_and_a_clock_that_goes_back_shows_what_was_not_removed() {
    let world = World::embedded(expiry(AGE_MAX, false)).await;
    let (name, (_, wall)) = (object("plain", "k"), world.embedded.as_ref().unwrap());
    world.put(0, &name, "v").await;
    world.pass(AGE_MAX).await;
    assert_eq!(world.get(&name).await.0, ["v"]);
    wall.fetch_add(1, Ordering::Relaxed);
    assert!(world.get(&name).await.0.is_empty());
    wall.store(0, Ordering::Relaxed);
    assert_eq!(world.get(&name).await.0, ["v"]);
}

#[tokio::test(start_paused = true)]
async fn without_expiry_nothing_more_is_read() {
    let (cluster, clock) = (Cluster::new(Network::Calm, 0), TestClock::new(Instant::now(), Duration::ZERO));
    let link = ServerLink::new(&cluster, 0, Duration::ZERO);
    let store = CassandraStore::open(link.clone(), clock.clone(), CassandraOptions::new(1 << 32)).await.unwrap();
    let (store, mut expiry): (Arc<dyn Store>, _) = (Arc::new(store), expiry(NEVER, true));
    expiry.wall_clock = Arc::new(move || Duration::from_micros(clock.wall().0));
    let engine = World::engine(store.clone(), &expiry).await;
    let world = World { engines: [engine.clone(), engine], store, expiry, embedded: None };
    let name = object("sets", "k");
    world.set_age_max(&object("plain", "").bucket, AGE_MAX).await;
    world.update(0, &name, adding(&["x"]), None).await;
    let requests = async || {
        link.take_traffic();
        world.update(0, &name, adding(&["y"]), None).await;
        link.take_traffic().requests
    };
    assert_eq!(requests().await, 1);
    world.set_age_max(&name.bucket, AGE_MAX).await;
    assert_eq!(requests().await, 2);
}

impl World {
    async fn use_deadlines(&self, name: &ObjectName, field: &str) {
        let properties = vec![Property::ExpireAtField(field.into())];
        self.engines[1].buckets().set_props(name.bucket.clone(), PropsChange { properties }).await.unwrap();
    }

    fn time_in(&self, time: Duration) -> Bytes {
        humantime::format_rfc3339(UNIX_EPOCH + (self.expiry.wall_clock)() + time).to_string().into()
    }

    async fn update_field(&self, at: usize, name: &ObjectName, field: &str, operation: FieldOperation) {
        let updates = vec![FieldUpdate { name: bytes(field), operation }];
        self.update(at, name, Operation::Map(MapOperation { updates, ..MapOperation::default() }), None).await;
    }

    async fn set_deadline(&self, at: usize, name: &ObjectName, deadline: Bytes) {
        self.update_field(at, name, "until", FieldOperation::Register(Some(deadline))).await;
    }
}

async fn a_deadline_overrides_the_ttl_and_only_an_assignment_renews_it(world: World) {
    let names @ [busy, long, moved, cleared] = &["busy", "long", "moved", "cleared"].map(|key| object("maps", key));
    world.use_deadlines(busy, "until_register").await;
    // Neither store reads a map of this size at once.
    let members = SetOperation { adds: (0..1500).map(|member| bytes(member.to_string())).collect(), removes: vec![] };
    world.update_field(0, long, "many", FieldOperation::Set(members)).await;
    for name in names {
        world.set_deadline(0, name, world.time_in(AGE_MAX / 2)).await;
    }
    world.set_deadline(1, long, world.time_in(AGE_MAX * 6)).await;
    world.set_deadline(1, moved, world.time_in(AGE_MAX / 4)).await;
    world.set_deadline(1, cleared, Bytes::new()).await;
    let expect_alive = async |alive: &[&str]| {
        assert_eq!(world.keys(&busy.bucket).await, alive);
        for name in names {
            assert_eq!(world.fetch(name).await.is_some(), alive.iter().any(|key| name.key == key), "{name:?}");
        }
    };
    world.pass(AGE_MAX / 2 - SECOND * 5).await;
    world.update_field(1, busy, "n", FieldOperation::Counter(1)).await;
    expect_alive(&["busy", "cleared", "long"]).await;
    world.pass(SECOND * 6).await;
    expect_alive(&["cleared", "long"]).await;
    for _ in 0..4 {
        world.pass(AGE_MAX).await;
    }
    for name in [busy, moved, cleared] {
        assert_eq!(world.stored(name).await, [], "{name:?}");
    }
    world.update_field(0, long, "n", FieldOperation::Counter(1)).await;
    assert!(matches!(world.fetch(long).await, Some(Value::Map(fields)) if fields.len() == 3));
    world.pass(AGE_MAX * 2).await;
    expect_alive(&[]).await;
    world.update_field(0, long, "n", FieldOperation::Counter(1)).await;
    assert!(matches!(world.fetch(long).await, Some(Value::Map(fields)) if fields.len() == 1));
}

async fn a_tombstone_does_not_keep_a_sibling_beyond_its_deadline(world: World) {
    let name = object("plain", "k");
    world.use_deadlines(&name, "until").await;
    let (mut value, mut tombstone) = (request("v"), request(""));
    value.content.user_metadata.push((bytes("until"), world.time_in(AGE_MAX)));
    tombstone.content.deleted = true;
    for put in [value, tombstone] {
        world.put_as(0, &name, put).await.unwrap();
    }
    assert_eq!(world.get(&name).await.0, ["", "v"]);
    for _ in 0..4 {
        world.pass(AGE_MAX).await;
    }
    assert_eq!(world.stored(&name).await, []);
}
