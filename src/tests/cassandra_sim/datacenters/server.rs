//! A server in one datacenter, with the JSON API over in-memory connections.

use std::sync::Arc;
use std::time::Duration;

use crate::admin::config::Config;
use crate::admin::server::options::http_options;
use crate::api::http::{Client, HttpService};
use crate::engine::{DeleteMode, Engine, EngineOptions, ExpiryOptions};
use crate::store::cassandra::{CassandraOptions, CassandraStore, Clock};
use crate::support::net::{Budget, Caller, Protocol};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::link::Link;
use super::network::{Network, Side};
use crate::tests::cassandra_sim::cluster::TestClock;

pub const SKEW: Duration = Duration::from_millis(250);
/// The wall clock at the start of a simulation.
pub const EPOCH: Duration = Duration::from_secs(1_800_000_000);

pub struct Server {
    pub link: Arc<Link>,
    pub store: Arc<CassandraStore>,
    pub engine: Engine,
    http: HttpService,
}

#[derive(Debug, Default)]
pub struct Response {
    /// Zero if the server ended before it responded.
    pub status: u16,
    pub etag: Option<String>,
    pub body: Value,
}

/// These times are shorter than the defaults, so that a short history includes every kind of cleanup.
fn store_options(holder: u128) -> CassandraOptions {
    CassandraOptions {
        write_deadline: Duration::from_secs(1),
        clock_skew_max: SKEW,
        lease: Duration::from_secs(5),
        name_relied_on: Duration::from_secs(2),
        name_cleaned_after: Duration::from_secs(15),
        tidying_time: Duration::from_secs(5),
        turns: 64,
        known_objects_max: 100,
        name_shards: 1,
        entry_shards: 1,
        claims: true,
        ..CassandraOptions::new(holder)
    }
}

impl Server {
    pub async fn start(network: &Arc<Network>, side: Side, has_topology: bool) -> Result<Arc<Self>, String> {
        let (clock_ahead, (ended, controls)) = (network.millis(0..80), Default::default());
        let link = Arc::new(Link { network: network.clone(), side, has_topology, clock_ahead, ended, controls });
        let clock = TestClock::new(network.start, EPOCH + clock_ahead + network.state().clocks_ahead[side]);
        let options = store_options(network.below(usize::MAX) as u128);
        let store = CassandraStore::open(link.clone(), clock.clone(), options).await;
        let store = Arc::new(store.map_err(|error| error.to_string())?);
        let options = EngineOptions { delete_mode: DeleteMode::After(Duration::from_secs(3)), ..Default::default() };
        let wall_clock = Arc::new(move || Duration::from_micros(clock.wall().0));
        let expiry = ExpiryOptions { wall_clock, ..ExpiryOptions::default() };
        let engine = Engine::start(store.clone(), EngineOptions { expiry, ..options })
            .await
            .map_err(|error| error.to_string())?;
        let service =
            crate::api::riak::ServiceOptions { reply_size_bytes_max: 1 << 26, ..crate::tests::service::options() };
        let (budget, unbound) = (Budget::new(1 << 26, 1 << 26), ([127, 0, 0, 1], 0).into());
        let http = HttpService::new(engine.clone(), service, http_options(&Config::default()), budget, unbound);
        Ok(Arc::new(Self { link, store, engine, http: http.with_json_api() }))
    }

    pub async fn stop(&self) {
        self.store.leave().await.unwrap();
        self.link.ended.cancel();
    }

    pub async fn get(&self, path: &str) -> Response {
        self.request("GET", path, None, &Value::Null).await
    }

    pub async fn request(&self, method: &str, path: &str, header: Option<&str>, body: &Value) -> Response {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (header, length) = (header.map(|header| format!("{header}\r\n")).unwrap_or_default(), body.len());
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/json\r\n\
             Content-Length: {length}\r\n{header}\r\n{body}"
        );
        let (near, mut far) = tokio::io::duplex(1 << 26);
        far.write_all(request.as_bytes()).await.unwrap();
        let client =
            Client { caller: Caller { protocol: Protocol::Http, peer: None }, since: Instant::now(), socket: None };
        let (http, ended) = (self.http.clone(), self.link.ended.clone());
        tokio::spawn(async move {
            ended.run_until_cancelled(Box::pin(http.serve(near, client, &CancellationToken::new()))).await
        });
        let mut response = String::new();
        let (sent, reading) = (self.link.network.now(), far.read_to_string(&mut response));
        let read = tokio::time::timeout(Duration::from_secs(300), reading).await;
        read.unwrap_or_else(|_| panic!("no response to the request at {sent:?}: {request}")).unwrap();
        if self.link.ended.is_cancelled() {
            return Response::default();
        }
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        let mut headers = head.lines().filter_map(|line| line.split_once(": "));
        Response {
            status: head.split(' ').nth(1).unwrap().parse().unwrap(),
            etag: headers.find(|(name, _)| name.eq_ignore_ascii_case("etag")).map(|(_, tag)| tag.to_owned()),
            body: if body.is_empty() || !head.contains("json") {
                Value::Null
            } else {
                serde_json::from_str(body).unwrap()
            },
        }
    }
}
