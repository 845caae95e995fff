//! The keys of a group and of its cluster in etcd (`group-design.md#the-keys-in-etcd`).

mod claims;
mod connection;
mod generated;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use self::connection::{Call, Connection};
use self::generated::compare::{Expected, Target};
use self::generated::kv_client::KvClient;
use self::generated::lease_client::LeaseClient;
use self::generated::request_op::Change;
use self::generated::{
    Compare, DeleteRangeRequest, KeyValue, LeaseGrantRequest, LeaseRequest, PutRequest, RangeRequest, RangeResponse,
    RequestOp, TxnRequest,
};
use super::view::{Renewal, Snapshot, Transaction, View};

pub(super) use self::claims::claim_key;
pub(crate) use self::connection::EtcdOptions;

/// A request has failed. A transaction may still happen.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("etcd at {endpoint}: {reason}")]
pub(super) struct EtcdError {
    endpoint: String,
    reason: String,
}

pub(super) struct Etcd {
    connections: Vec<Connection>,
    /// The one in use. After a failure, it is the next one's turn.
    current: AtomicUsize,
    prefix: String,
    timeout: Duration,
}

impl Etcd {
    /// This does not connect yet.
    pub(super) fn new(options: &EtcdOptions, group: &str, timeout: Duration) -> Result<Self, EtcdError> {
        let connections = options.endpoints.iter().map(|url| {
            Connection::new(url, options, timeout).map_err(|reason| EtcdError { endpoint: url.clone(), reason })
        });
        let (connections, prefix) = (connections.collect::<Result<_, _>>()?, prefix_of(group));
        Ok(Self { connections, current: AtomicUsize::new(0), prefix, timeout })
    }

    async fn ask<T>(&self, call: Call<'_, T>) -> Result<T, EtcdError> {
        let current = self.current.load(Ordering::Relaxed);
        let connection = &self.connections[current];
        let answer = tokio::time::timeout(self.timeout, connection.ask(call)).await;
        answer.unwrap_or_else(|_| Err("the request timed out".to_owned())).map_err(|reason| {
            let next = (current + 1) % self.connections.len();
            // Another request may have moved on already.
            let _ = self.current.compare_exchange(current, next, Ordering::Relaxed, Ordering::Relaxed);
            EtcdError { endpoint: connection.url.clone(), reason }
        })
    }

    /// A linearizable read of all keys of this group.
    pub(super) async fn read(&self) -> Result<Snapshot, EtcdError> {
        self.range(&self.prefix, snapshot).await
    }

    /// Reads the keys of another group.
    pub(super) async fn read_group(&self, group: &str) -> Result<Snapshot, EtcdError> {
        self.range(&prefix_of(group), snapshot).await
    }

    /// Reads the keys with a prefix that ends with `/`, and decodes them.
    async fn range<T>(
        &self,
        prefix: &str,
        decode: fn(&str, RangeResponse) -> Result<T, Status>,
    ) -> Result<T, EtcdError> {
        // `0` is the character after `/`.
        let request = &RangeRequest { key: prefix.to_owned(), range_end: format!("{}0", &prefix[..prefix.len() - 1]) };
        self.ask(&|to| {
            Box::pin(async move { decode(prefix, KvClient::new(to).range(request.clone()).await?.into_inner()) })
        })
        .await
    }

    /// Returns whether the condition held.
    pub(super) async fn commit(&self, transaction: &Transaction) -> Result<bool, EtcdError> {
        let key = |name: &str| format!("{}{name}", self.prefix);
        let has = |name: &str, target: Target, expected| Compare { key: key(name), target: target.into(), expected };
        let is_at = |name: &str, revision| has(name, Target::Mod, Some(Expected::ModRevision(revision)));
        let put = |name: &str, value, lease| Change::Put(PutRequest { key: key(name), value, lease });
        let (compare, changes) = match transaction {
            Transaction::Register { name, presence, lease } => {
                let name = format!("members/{name}");
                (vec![is_at(&name, 0)], vec![put(&name, json(presence), *lease)])
            }
            Transaction::Claim { revision, view, lease } => (
                vec![is_at("view", *revision), is_at("leader", 0)],
                vec![put("view", stored(view), 0), put("leader", json(view.term), *lease)],
            ),
            Transaction::Change { revision, view } => {
                (vec![is_at("view", *revision)], vec![put("view", stored(view), 0)])
            }
            Transaction::Release { term } => (
                vec![has("leader", Target::Value, Some(Expected::Value(json(term))))],
                vec![Change::Delete(DeleteRangeRequest { key: key("leader") })],
            ),
        };
        self.transact(compare, changes).await
    }

    async fn transact(&self, compare: Vec<Compare>, changes: Vec<Change>) -> Result<bool, EtcdError> {
        let success = changes.into_iter().map(|change| RequestOp { change: Some(change) }).collect();
        let request = &TxnRequest { compare, success };
        self.ask(&|to| {
            Box::pin(async move { Ok(KvClient::new(to).txn(request.clone()).await?.into_inner().succeeded) })
        })
        .await
    }

    /// Renews a lease, or gets a new one. Returns `None` if it has ended.
    pub(super) async fn keep(&self, lease: Option<i64>, wanted: Duration) -> Result<Option<Renewal>, EtcdError> {
        let keep = move |to| async move {
            let mut client = LeaseClient::new(to);
            let Some(id) = lease else {
                let ttl_seconds = wanted.as_secs().try_into().unwrap_or(i64::MAX);
                return Ok(client.lease_grant(LeaseGrantRequest { ttl_seconds }).await?.into_inner());
            };
            // etcd's gRPC proxy cancels the stream when its input ends, so the input stays open until the answer arrives.
            let (input, requests) = mpsc::channel(1);
            let requests = tokio_stream::once(LeaseRequest { id }).chain(ReceiverStream::new(requests));
            let mut answers = client.lease_keep_alive(requests).await?.into_inner();
            let answer = answers.message().await?.ok_or_else(|| Status::unavailable("the stream has ended"))?;
            drop(input);
            // etcd counts a stream that is dropped before its end as a failed request. The proxy ends it with an error.
            drop(answers.trailers().await);
            Ok(answer)
        };
        let kept = self.ask(&|to| Box::pin(keep(to))).await?;
        let ttl_seconds = u64::try_from(kept.ttl_seconds).ok().filter(|seconds| *seconds > 0);
        let raft_term = kept.header.unwrap_or_default().raft_term;
        Ok(ttl_seconds.map(|seconds| Renewal { lease: kept.id, ttl: Duration::from_secs(seconds), raft_term }))
    }

    /// Ends a lease, and with it its keys.
    pub(super) async fn revoke(&self, id: i64) -> Result<(), EtcdError> {
        self.ask(&|to| Box::pin(async move { LeaseClient::new(to).lease_revoke(LeaseRequest { id }).await.map(drop) }))
            .await
    }
}

fn prefix_of(group: &str) -> String {
    format!("/ombak/groups/{group}/")
}

fn snapshot(prefix: &str, read: RangeResponse) -> Result<Snapshot, Status> {
    let mut snapshot = Snapshot { raft_term: read.header.unwrap_or_default().raft_term, ..Snapshot::default() };
    for KeyValue { key, mod_revision, value, lease } in read.kvs {
        let key = String::from_utf8_lossy(&key);
        match key.strip_prefix(prefix).unwrap_or_default() {
            "view" => {
                let view = parse(&key, &value).map(|OfCluster { of_cluster }| of_cluster);
                (snapshot.view, snapshot.revision) = (Some(view.or_else(|_| parse(&key, &value))?), mod_revision);
            }
            "leader" => snapshot.leader = Some((parse(&key, &value)?, lease)),
            other if let Some(name) = other.strip_prefix("members/") => {
                snapshot.present.insert(name.to_owned(), (parse(&key, &value)?, lease));
            }
            _ => {}
        }
    }
    Ok(snapshot)
}

/// The view of a group with a part of the partitions.
#[derive(Serialize, Deserialize)]
struct OfCluster<V> {
    of_cluster: V,
}

fn stored(view: &View) -> Vec<u8> {
    if view.share.is_some() { json(OfCluster { of_cluster: view }) } else { json(view) }
}

fn parse<T: DeserializeOwned>(key: &str, value: &[u8]) -> Result<T, Status> {
    let malformed = |error| Status::data_loss(format!("the key {key:?} has an invalid value: {error}"));
    serde_json::from_slice(value).map_err(malformed)
}

fn json(value: impl Serialize) -> Vec<u8> {
    // The keys of maps are strings, so this cannot fail.
    serde_json::to_vec(&value).unwrap_or_default()
}
