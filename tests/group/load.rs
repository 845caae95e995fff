//! Clients that look for the primary by themselves, and note each call.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ombak::internals::grpc::generated::atomix::pb::map::map_service_client::MapServiceClient;
use ombak::internals::grpc::generated::atomix::pb::map::{GetRequest, PutRequest, RemoveRequest, Value};
use serde::Serialize;
use tokio::time::{sleep, timeout};
use tonic::metadata::MetadataMap;
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use crate::grpc_client::{Client, header, value};

const TIMEOUT: Duration = Duration::from_millis(1500);
pub const COUNTERS: [&str; 2] = ["counter-0", "counter-1"];

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Request {
    Get,
    /// No two puts have the same value. The stored one has so many blanks after it.
    Put {
        value: String,
        padding: usize,
    },
    /// A put on the condition that the key has the version with which a get has shown `expected`.
    Swap {
        expected: String,
        version: u64,
        value: String,
    },
    Remove,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Done,
    LockFailure,
    Refused,
    Unknown,
}

#[derive(Clone, Debug, Serialize)]
pub struct Call {
    pub key: String,
    #[serde(flatten)]
    pub request: Request,
    pub outcome: Outcome,
    /// Nanoseconds since the load began.
    pub began: u64,
    pub ended: u64,
    /// What a get or a remove has returned.
    pub found: Option<String>,
    /// The version of that, or of the put.
    pub version: u64,
    /// The node that has answered, and its term.
    pub by: Option<(String, String)>,
}

impl Call {
    /// The value that it has tried to write.
    pub fn written(&self) -> Option<&String> {
        match &self.request {
            Request::Put { value, .. } | Request::Swap { value, .. } => Some(value),
            Request::Get | Request::Remove => None,
        }
    }
}

pub struct Load {
    /// Those of the first group, and then those of its neighbour.
    members: Vec<SocketAddr>,
    first_group: usize,
    began: Instant,
    pub calls: Mutex<Vec<Call>>,
    values: AtomicU64,
    /// The writes of each group.
    pub acknowledged: [AtomicU64; 2],
    pub is_paused: AtomicBool,
}

/// One client. After a failure it turns to the next member, unless it is pinned. With two groups, a refusal may name one.
pub struct Session {
    load: Arc<Load>,
    member: usize,
    is_pinned: bool,
    client: Option<Client>,
}

impl Load {
    pub fn new(first: Vec<SocketAddr>, neighbours: Vec<SocketAddr>) -> Arc<Load> {
        let (first_group, members) = (first.len(), [first, neighbours].concat());
        let (calls, values, acknowledged, is_paused) = Default::default();
        Arc::new(Load { members, first_group, began: Instant::now(), calls, values, acknowledged, is_paused })
    }

    pub fn session(self: &Arc<Self>, member: usize) -> Session {
        Session { load: self.clone(), member, is_pinned: false, client: None }
    }

    /// The member that a refusal names, by its own address or by that of its proxy.
    fn redirect(&self, refusal: &Status) -> Option<usize> {
        let primary: SocketAddr = refusal.metadata().get("ombak-primary")?.to_str().ok()?.parse().ok()?;
        let is_it = |member: &SocketAddr| member.ip() == primary.ip() && member.port() % 10 == primary.port() % 10;
        self.members.iter().position(is_it).filter(|_| self.members.len() > self.first_group)
    }

    fn unique(&self) -> u64 {
        self.values.fetch_add(1, Ordering::Relaxed)
    }

    pub fn put(&self, padding: usize) -> Request {
        Request::Put { value: format!("0/{}", self.unique()), padding }
    }

    /// Eight writers with keys of their own, four that count on shared keys, and a reader for each member.
    pub fn start(self: &Arc<Self>, seed: u64) {
        for client in 0..12 + self.members.len() {
            let (load, mut random) = (self.clone(), fastrand::Rng::with_seed(seed * 100 + client as u64));
            let mut session = Session { is_pinned: client >= 12, ..self.session(client % self.members.len()) };
            tokio::spawn(async move {
                loop {
                    sleep(Duration::from_millis(random.u64(10..100))).await;
                    let own = format!("key-{}-{}", if client < 8 { client } else { random.usize(..8) }, random.u8(..2));
                    match client {
                        _ if load.is_paused.load(Ordering::Relaxed) => {}
                        0..8 if own.ends_with('0') && random.bool() => drop(session.call(&own, Request::Remove).await),
                        0..8 => drop(session.call(&own, load.put(0)).await),
                        8..12 => session.count(COUNTERS[client % 2]).await,
                        _ => drop(session.call(&own, Request::Get).await),
                    }
                }
            });
        }
    }
}

impl Session {
    async fn count(&mut self, key: &str) {
        if let Some(Call { found: Some(expected), version, .. }) = self.call(key, Request::Get).await {
            let count: u64 = expected.split_once('/').unwrap().0.parse().unwrap();
            let value = format!("{}/{}", count + 1, self.load.unique());
            self.call(key, Request::Swap { expected, version, value }).await;
        }
    }

    /// Makes new requests until one is done.
    pub async fn insist(&mut self, key: &str, request: impl Fn(&Load) -> Request) -> Call {
        for _ in 0..2000 {
            match self.call(key, request(&self.load)).await {
                Some(call) if call.outcome == Outcome::Done => return call,
                _ => sleep(Duration::from_millis(50)).await,
            }
        }
        panic!("no member answers for {key}");
    }

    /// Returns `None` if there is no connection.
    pub async fn call(&mut self, key: &str, request: Request) -> Option<Call> {
        if self.client.is_none() {
            let endpoint = Endpoint::from_shared(format!("http://{}", self.load.members[self.member])).unwrap();
            self.client =
                timeout(TIMEOUT, endpoint.connect()).await.ok().and_then(Result::ok).map(MapServiceClient::new);
        }
        let Some(client) = &mut self.client else { return self.move_on() };
        let now = || self.load.began.elapsed().as_nanos() as u64;
        let (key, outcome, began, ended) = (key.to_owned(), Outcome::Unknown, now(), u64::MAX);
        let mut call = Call { key, request, outcome, began, ended, found: None, version: 0, by: None };
        // It is noted before it is sent, in case the test ends meanwhile.
        let at = {
            let mut calls = self.load.calls.lock().unwrap();
            calls.push(call.clone());
            calls.len() - 1
        };
        let (group, mut redirect) = (usize::from(self.member >= self.load.first_group), None);
        match timeout(TIMEOUT, send(client, &call)).await {
            Ok(Ok((metadata, found, version))) => {
                let text = |name| metadata.get(name).expect(name).to_str().unwrap().to_owned();
                (call.outcome, call.by) =
                    (Outcome::Done, Some((text("ombak-node"), format!("{} of group {group}", text("ombak-term")))));
                call.version = found.as_ref().map_or(version, |found| found.version);
                call.found = found.map(|found| String::from_utf8_lossy(&found.value).trim_end().to_owned());
                self.load.acknowledged[group].fetch_add(call.written().is_some().into(), Ordering::Relaxed);
            }
            Ok(Err(status)) if status.code() == Code::PermissionDenied => call.outcome = Outcome::LockFailure,
            // A broken connection has this code too, but the status is not the server's then.
            Ok(Err(status)) if status.code() == Code::Unavailable && status.metadata().contains_key("ombak-term") => {
                (call.outcome, redirect) = (Outcome::Refused, self.load.redirect(&status));
            }
            _ => {}
        }
        call.ended = now();
        self.load.calls.lock().unwrap()[at] = call.clone();
        if call.outcome == Outcome::Unknown || call.outcome == Outcome::Refused && !self.is_pinned {
            self.move_on();
            self.member = redirect.unwrap_or(self.member);
        }
        Some(call)
    }

    fn move_on(&mut self) -> Option<Call> {
        (self.client, self.member) = (None, (self.member + usize::from(!self.is_pinned)) % self.load.members.len());
        None
    }
}

async fn send(client: &mut Client, call: &Call) -> Result<(MetadataMap, Option<Value>, u64), Status> {
    let (header, key) = (header(&call.key), call.key.clone());
    let value = match &call.request {
        Request::Get => {
            let (metadata, answer, _) = client.get(GetRequest { header, key }).await?.into_parts();
            return Ok((metadata, answer.value, 0));
        }
        Request::Remove => {
            let (metadata, answer, _) = client.remove(RemoveRequest { header, key, value: None }).await?.into_parts();
            return Ok((metadata, answer.value, 0));
        }
        Request::Put { value: text, padding } => value(text.clone() + &" ".repeat(*padding), 0),
        Request::Swap { value: text, version, .. } => value(text, *version),
    };
    let (metadata, answer, _) = client.put(PutRequest { header, key, value }).await?.into_parts();
    Ok((metadata, None, answer.version))
}
