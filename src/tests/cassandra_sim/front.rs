//! A whole server over the simulated cluster, without sockets: the store with its default options, the engine, and the
//! service of Riak's protocol.

use std::sync::Arc;
use std::time::Duration;

use crate::api::pbc::message::{Reply, Request};
use crate::api::pbc::service::{Answer, Service, ServiceOptions};
use crate::domain::props::{Property, PropsChange};
use crate::engine::{Engine, EngineOptions, ExpiryOptions};
use crate::store::cassandra::{CassandraOptions, CassandraStore, Clock, SystemClock};
use tokio::time::Instant;

use super::cluster::{Cluster, Network, ServerLink, TestClock};
use crate::tests::requests::fetch;
use crate::tests::service;
use crate::tests::text;

pub const LEASE: Duration = Duration::from_secs(3_600);

pub struct Front {
    pub cluster: Arc<Cluster>,
    pub link: Arc<ServerLink>,
    pub store: Arc<CassandraStore>,
    pub engine: Engine,
    service: Service,
}

impl Front {
    pub async fn start(network: Network) -> Self {
        Self::start_with(network, |_| {}).await
    }

    pub async fn start_with(network: Network, change: impl FnOnce(&mut CassandraOptions)) -> Self {
        let clock = TestClock::new(Instant::now(), Duration::from_micros(SystemClock.wall().0));
        Self::join(Cluster::new(network, 0), 0, clock, change).await
    }

    pub async fn two() -> [Self; 2] {
        Self::two_with(|_| {}).await
    }

    pub async fn two_with(change: fn(&mut CassandraOptions)) -> [Self; 2] {
        let cluster = Cluster::new(Network::Calm, 0);
        let clock = TestClock::new(Instant::now(), Duration::from_micros(SystemClock.wall().0));
        [Self::join(cluster.clone(), 0, clock.clone(), change).await, Self::join(cluster, 1, clock, change).await]
    }

    /// Starts one of several servers.
    pub async fn join(
        cluster: Arc<Cluster>,
        number: usize,
        clock: Arc<TestClock>,
        change: impl FnOnce(&mut CassandraOptions),
    ) -> Self {
        let link = ServerLink::new(&cluster, number, Duration::ZERO);
        let mut options =
            CassandraOptions { turns: 16, lease: LEASE, ..CassandraOptions::new((number as u128 + 1) << 32) };
        change(&mut options);
        let store = Arc::new(CassandraStore::open(link.clone(), clock.clone(), options).await.unwrap());
        let options = EngineOptions { create_default_types: true, ..EngineOptions::default() };
        let wall_clock = Arc::new(move || Duration::from_micros(clock.wall().0));
        let expiry = ExpiryOptions { wall_clock, ..ExpiryOptions::default() };
        let engine = Engine::start(store.clone(), EngineOptions { expiry, ..options }).await.unwrap();
        let options = ServiceOptions {
            reply_size_bytes_max: usize::MAX,
            list_keys_chunk: 1_000,
            list_buckets_chunk: 1_000,
            ..service::options()
        };
        Self { cluster, link, store, service: Service::new(engine.clone(), options), engine }
    }

    pub async fn create_type(&self, name: &'static str, properties: Vec<Property>) {
        self.engine.buckets().create_type(name.into(), PropsChange { properties }).await.unwrap();
        self.engine.buckets().activate_type(name.into()).await.unwrap();
    }

    /// The replies to a request, or the text of its error.
    pub async fn ask(&self, request: &Request) -> Result<Vec<Reply>, String> {
        self.ask_with(request, &[]).await
    }

    /// The same with further fields, which are encoded.
    pub async fn ask_with(&self, request: &Request, fields: &[u8]) -> Result<Vec<Reply>, String> {
        let (mut replies, payload) = (Vec::new(), [&request.encode(), fields].concat().into());
        match self.service.answer(&mut service::client(), request.code().number(), &payload).await {
            Answer::Reply(reply, _) => replies.push(Reply::decode(reply.code().number(), reply.encode()).unwrap()),
            Answer::Stream(mut stream) => {
                while let Some((reply, _)) = stream.recv().await {
                    replies.push(reply);
                }
            }
            Answer::LastReply(..) | Answer::Handshake(_) => panic!("{request:?} ends the connection"),
        }
        match replies.last() {
            Some(Reply::Error(error)) => Err(text(&error.errmsg)),
            _ => Ok(replies),
        }
    }

    /// The value of a counter in the type `counters`.
    pub async fn count(&self, key: &str) -> i64 {
        let replies = self.ask(&fetch("counters", key)).await.unwrap();
        let [Reply::DtFetch(reply)] = &replies[..] else { panic!("{replies:?}") };
        reply.value.as_ref().map_or(0, |value| value.counter_value())
    }

    /// The text of a request's error, or `ok`.
    pub async fn outcome(&self, request: &Request) -> String {
        self.ask(request).await.map_or_else(|text| text, |_| "ok".to_owned())
    }
}
