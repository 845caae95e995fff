//! Recorded histories of several replicas. Each replica is an engine on a store of its own, and merges the state of
//! others.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::domain::cell::Path;
use crate::domain::context::{CausalContext, ObjectIdentity};
use crate::domain::datatype::update::{self, UpdateInput};
use crate::domain::datatype::value::ValueBuilder;
use crate::domain::datatype::{DataType, Operation};
use crate::domain::delta::Delta;
use crate::domain::dot::{ActorId, Dot};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::props::{Property, PropsChange};
use crate::domain::selection::Selection;
use crate::engine::{Engine, EngineError, Fetched, ReadOptions, Update, WriteOptions};
use crate::support::receipt::Receipt;
use crate::tests::SlowStore;
use crate::tests::model::replica::Replica;
use bytes::Bytes;
use serde_json::Value as Json;

use super::support::*;
use crate::tests::model::recorded;

/// A server, and for each object a model that gets the same updates.
struct Server {
    actor: ActorId,
    store: Arc<SlowStore>,
    engine: Engine,
    models: BTreeMap<ObjectName, Replica>,
}

impl Server {
    async fn start(actor: ActorId) -> Self {
        let store = Arc::new(SlowStore::new(actor));
        let engine = Engine::start(store.clone(), engine_options()).await.unwrap();
        Self { actor, store, engine, models: BTreeMap::new() }
    }

    /// The value that clients are shown, and the context that they get.
    async fn shown(&self, name: &ObjectName) -> (Json, CausalContext) {
        let bucket = self.engine.data_type_bucket(&name.bucket).unwrap();
        let mut value = ValueBuilder::new(bucket.data_type().unwrap());
        let receipt = &mut Receipt::default();
        match self.engine.fetch(name, &bucket, ReadOptions::default(), &mut value, receipt).await.unwrap() {
            Fetched::Found(context) => (recorded::as_json(&value.finish()), context),
            other => {
                assert_eq!(other, Fetched::NotFound);
                (Json::Null, CausalContext::new())
            }
        }
    }

    /// Updates an object, and its model under the same dot. Returns whether the update was refused. Both must agree on
    /// that.
    async fn update(
        &mut self,
        name: &ObjectName,
        operation: Operation,
        context: Option<&CausalContext>,
        precision: u8,
    ) -> bool {
        let bucket = self.engine.data_type_bucket(&name.bucket).unwrap();
        let bytes = context.map(|context| context.encode(ObjectIdentity::of(name)));
        let request = Update { operation: operation.clone(), context: bytes, options: WriteOptions::default() };
        let updated = self.engine.plain_update(name, &bucket, request, None, &mut Receipt::default()).await;
        let is_refused = match updated {
            Ok(_) => false,
            Err(EngineError::Update(_)) => true,
            Err(error) => panic!("{error}"),
        };
        // Every update writes the root's presence. Its time is that of the request.
        let clock = read(&*self.store, name, &Selection::values()).await.data_type_clock();
        let time = clock.time_of(self.actor).unwrap_or_default();
        let model = self.models.entry(name.clone()).or_default();
        let seen = model.select(&operation.plan(context.is_some()));
        // Some data types take no contexts.
        let context = context.filter(|_| operation.data_type().has_context());
        let request =
            UpdateInput { dot: Dot { actor: self.actor, time }, assigned: time, context, hll_precision: precision };
        let resolved = update::resolve(&operation, request, &seen, false);
        assert_eq!(resolved.is_err(), is_refused, "{operation:?}");
        resolved.iter().for_each(|delta| model.apply(delta));
        is_refused
    }

    /// The store deletes floors once they cover nothing, so it gets the state that the model has merged.
    async fn merge(&mut self, name: &ObjectName, from: &Server) {
        let model = self.models.entry(name.clone()).or_default();
        model.merge(&from.models.get(name).cloned().unwrap_or_default());
        let (puts, floors) = model.state();
        let dot = Dot { actor: self.actor, time: Default::default() };
        self.engine.loader().merge(name, &Delta { dot, puts, floors }).await.unwrap();
    }

    async fn check(&self, name: &ObjectName) {
        let model = self.models.get(name).cloned().unwrap_or_default();
        assert_eq!(read_all(&*self.store, name).await, model.select(&Selection::whole_object()), "{name:?}");
    }
}

/// Whether each assignment was made later than all before it, as with clocks that agree. The clocks of engines never go
/// back, so they cannot play other histories.
fn has_agreeing_clocks(history: &Json) -> bool {
    let times: Vec<u64> = history["steps"].as_array().unwrap().iter().filter_map(|step| step["ts"].as_u64()).collect();
    times.is_sorted_by(|earlier, later| earlier < later)
}

/// A bucket for the objects of a data type. If these are HyperLogLogs, they have the given precision.
async fn bucket_of(server: &Server, data_type: DataType, precision: u8) -> BucketName {
    let bucket_type = format!("{}{precision}", data_type.name());
    let buckets = server.engine.buckets();
    if buckets.find_type(bucket_type.as_bytes()).is_none() {
        let mut properties = vec![Property::Datatype(bytes(data_type.name()))];
        if data_type == DataType::Hll {
            properties.push(Property::HllPrecision(precision.into()));
        }
        buckets.create_type(bytes(&bucket_type), PropsChange { properties }).await.unwrap();
        buckets.activate_type(bytes(&bucket_type)).await.unwrap();
    }
    BucketName::new(Some(bytes(bucket_type)), bytes("b"))
}

/// Plays a history on the servers of its actors. Then one server merges what all others have.
async fn play(history: &Json, servers: &mut BTreeMap<String, Server>, last: &mut Server) {
    let (data_type, precision) = (recorded::data_type(history), recorded::hll_precision(history));
    let bucket = bucket_of(last, data_type, precision).await;
    for server in servers.values() {
        bucket_of(server, data_type, precision).await;
    }
    let key: Bytes = bytes(history["name"].as_str().unwrap());
    let name = ObjectName { bucket, key };
    let knows_value = has_agreeing_clocks(history) && !recorded::is_tagged(history);
    let mut contexts = BTreeMap::new();
    for step in history["steps"].as_array().unwrap() {
        let (n, actor) = (step["n"].as_u64().unwrap(), step["actor"].as_str().unwrap());
        let mut server = servers.remove(actor).unwrap();
        match step["op"]["merge"].as_str() {
            Some(from) => server.merge(&name, &servers[from]).await,
            None => {
                let foreign = CausalContext::new();
                let context = match step["ctx"].as_str().unwrap() {
                    "none" => None,
                    "foreign" => Some(&foreign),
                    of_step => Some(&contexts[&of_step["step:".len()..].parse::<u64>().unwrap()]),
                };
                let operation = recorded::operation(data_type, &step["op"]);
                let is_refused = server.update(&name, operation, context, precision).await;
                assert_eq!(is_refused, step["result"] == "error", "{} step {n}", history["name"]);
            }
        }
        server.check(&name).await;
        let (value, context) = server.shown(&name).await;
        if knows_value {
            assert_eq!(value, step["value"], "{} step {n}", history["name"]);
        }
        contexts.insert(n, context);
        servers.insert(actor.to_owned(), server);
    }
    for actor in history["merge_order"].as_array().unwrap() {
        last.merge(&name, &servers[actor.as_str().unwrap()]).await;
        last.check(&name).await;
    }
    if let Some(expected) = recorded::expected(history).filter(|_| has_agreeing_clocks(history)) {
        assert_eq!(last.shown(&name).await.0, expected, "{} merged", history["name"]);
    }
}

#[tokio::test]
async fn recorded_histories_of_several_replicas_are_played_by_engines() {
    let (mut servers, mut played) = (BTreeMap::new(), 0);
    let mut last = Server::start(ActorId(99)).await;
    for history in recorded::histories() {
        let actors: Vec<&str> = history["replicas"].as_array().unwrap().iter().map(|a| a.as_str().unwrap()).collect();
        if actors.len() < 2 {
            continue;
        }
        for actor in actors {
            if !servers.contains_key(actor) {
                servers.insert(actor.to_owned(), Server::start(ActorId(u64::from(actor.as_bytes()[0]))).await);
            }
        }
        play(&history, &mut servers, &mut last).await;
        played += 1;
    }
    assert!(played >= 250, "only {played} histories were played");
    // Cells of one object never get into another one.
    let empty = ObjectName { bucket: BucketName::new(None, bytes("b")), key: bytes("k") };
    assert!(read(&*last.store, &empty, &[Selection::Subtree(Path::root())]).await.all().is_empty());
}
