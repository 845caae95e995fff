//! The keys of a group in etcd (`group-design.md#the-keys-in-etcd`).

use std::error::Error;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use etcdrs::client::{TransactionCheck, TransactionCheckOp, TransactionOp};
use etcdrs::{Client, LeaseId, Record, Revision};
use futures_util::{StreamExt, TryStreamExt};
use thiserror::Error;
use tonic::transport::Endpoint;
use zeroize::Zeroizing;

use super::tunnel::Tunnel;
use super::view::{Snapshot, Transaction};
use crate::telemetry::task;
use crate::tls::TlsClientFiles;

/// etcd closes connections that ping more often than every five seconds.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

type AnyError = Box<dyn Error + Send + Sync>;

pub(crate) struct EtcdOptions {
    /// URLs with `http` or `https`.
    pub(crate) endpoints: Vec<String>,
    /// A user and the password.
    pub(crate) login: Option<(String, Zeroizing<String>)>,
    pub(crate) tls: TlsClientFiles,
    /// The directory for the sockets of [tunnels](super::tunnel).
    pub(crate) socket_dir: PathBuf,
}

/// A request has failed. A transaction may still happen.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("etcd at {endpoint}: {reason}")]
pub(super) struct EtcdError {
    endpoint: String,
    reason: String,
}

struct Connection {
    url: String,
    client: Client,
    tunnel: Option<Tunnel>,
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
        let connect = |number: usize, url: &String| -> Result<Connection, AnyError> {
            let mut tunnel = None;
            if url.starts_with("https://") {
                let name = format!("etcd-{number}.sock");
                tunnel = Some(Tunnel::open(&options.socket_dir, &name, url.parse()?, options.tls.clone())?);
            }
            let endpoint = Endpoint::from_shared(tunnel.as_ref().map_or_else(|| url.clone(), Tunnel::url))?
                .connect_timeout(timeout)
                .http2_keep_alive_interval(PING_INTERVAL)
                .keep_alive_timeout(PING_TIMEOUT);
            let mut client = Client::builder().add_endpoint(endpoint).retry_never();
            if let Some((user, password)) = &options.login {
                client = client.credentials(user, password.as_str());
            }
            Ok(Connection { url: url.clone(), client: client.build()?, tunnel })
        };
        let connections = options.endpoints.iter().enumerate().map(|(number, url)| {
            connect(number, url).map_err(|error| EtcdError { endpoint: url.clone(), reason: error.to_string() })
        });
        let (connections, prefix) = (connections.collect::<Result<_, _>>()?, format!("/ombak/groups/{group}/"));
        Ok(Self { connections, current: AtomicUsize::new(0), prefix, timeout })
    }

    async fn ask<T, F>(&self, request: impl FnOnce(Client) -> F) -> Result<T, EtcdError>
    where
        F: Future<Output = Result<T, AnyError>>,
    {
        let current = self.current.load(Ordering::Relaxed);
        let Connection { url, client, tunnel } = &self.connections[current];
        // The client panics on answers that it does not expect.
        let asking = async { task::caught("a request to etcd", request(client.clone())).await? };
        let reason = match tokio::time::timeout(self.timeout, asking).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => tunnel.as_ref().and_then(Tunnel::failure).unwrap_or_else(|| first_cause(&*error)),
            Err(_) => "no answer in time".to_owned(),
        };
        // The client passes on this answer to its first try, and not that to its login.
        let reason =
            reason.replace("etcdserver: user name is empty", "authentication failed: check the user and the password");
        let next = (current + 1) % self.connections.len();
        // Another request may have moved on already.
        let _ = self.current.compare_exchange(current, next, Ordering::Relaxed, Ordering::Relaxed);
        Err(EtcdError { endpoint: url.clone(), reason })
    }

    /// A linearizable read of all keys.
    pub(super) async fn read(&self) -> Result<Snapshot, EtcdError> {
        self.ask(|client| async move {
            let records: Vec<Record> = client.list_prefix(&self.prefix).await?.into_stream().try_collect().await?;
            let mut snapshot = Snapshot::default();
            for record in records {
                let key = String::from_utf8_lossy(record.key());
                let malformed = |error| format!("the key {key:?} is not as Ombak writes it: {error}");
                let lease = record.metadata().lease.map_or(0, |lease| lease.get());
                match key.strip_prefix(&self.prefix).unwrap_or_default() {
                    "view" => {
                        snapshot.view = Some(serde_json::from_slice(record.value()).map_err(malformed)?);
                        snapshot.revision = record.metadata().modified_revision.get();
                    }
                    "leader" => {
                        snapshot.leader = Some((serde_json::from_slice(record.value()).map_err(malformed)?, lease))
                    }
                    other => {
                        if let Some(name) = other.strip_prefix("members/") {
                            let presence = serde_json::from_slice(record.value()).map_err(malformed)?;
                            snapshot.present.insert(name.to_owned(), (presence, lease));
                        }
                    }
                }
            }
            Ok(snapshot)
        })
        .await
    }

    /// Returns whether the condition held.
    pub(super) async fn commit(&self, transaction: &Transaction) -> Result<bool, EtcdError> {
        let key = |name: &str| format!("{}{name}", self.prefix);
        let unchanged = |revision| match Revision::new(revision) {
            Some(revision) => TransactionCheck::modified_revision(key("view"), TransactionCheckOp::Equal, revision),
            None => TransactionCheck::not_present(key("view")),
        };
        self.ask(|client| async move {
            let put = |name: &str, value: String, lease: i64| -> TransactionOp {
                let put = client.put(key(name)).value(value);
                if let Some(lease) = LeaseId::new(lease) { put.lease(lease).into() } else { put.into() }
            };
            let (checks, changes) = match transaction {
                Transaction::Register { name, presence, lease } => {
                    let name = format!("members/{name}");
                    let change = put(&name, serde_json::to_string(presence)?, *lease);
                    (vec![TransactionCheck::not_present(key(&name))], vec![change])
                }
                Transaction::Claim { revision, view, lease } => (
                    vec![unchanged(*revision), TransactionCheck::not_present(key("leader"))],
                    vec![put("view", serde_json::to_string(view)?, 0), put("leader", view.term.to_string(), *lease)],
                ),
                Transaction::Change { revision, view } => {
                    (vec![unchanged(*revision)], vec![put("view", serde_json::to_string(view)?, 0)])
                }
                Transaction::Release { term } => (
                    vec![TransactionCheck::value(key("leader"), TransactionCheckOp::Equal, term.to_string())],
                    vec![client.delete(key("leader")).into()],
                ),
            };
            Ok(client.transaction().when(checks).and_then(changes).commit().await?.succeeded())
        })
        .await
    }

    /// Renews a lease, or gets a new one. Returns its id and its time to live, or `None` if it has ended.
    pub(super) async fn keep(
        &self,
        lease: Option<i64>,
        wanted: Duration,
    ) -> Result<Option<(i64, Duration)>, EtcdError> {
        self.ask(|client| async move {
            let info = match lease.and_then(LeaseId::new) {
                None => client.grant_lease().ttl(wanted).await?.into_info(),
                Some(lease) => {
                    // Without a connection this fails at once. The keeper would try again without a pause.
                    client.lease_time_to_live(lease).await?;
                    let mut keeper = client.lease_keeper();
                    keeper.keep_alive(lease);
                    *keeper.next().await.ok_or("the stream has ended")??.info()
                }
            };
            Ok(info.ttl.map(|ttl| (info.lease_id.get(), ttl)))
        })
        .await
    }

    /// Ends a lease, and with it its keys.
    pub(super) async fn revoke(&self, lease: i64) -> Result<(), EtcdError> {
        self.ask(|client| async move {
            client.revoke_lease(LeaseId::new(lease).ok_or("there is no lease")?).await?;
            Ok(())
        })
        .await
    }
}

/// The outer errors say little more than "transport error".
fn first_cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error.downcast_ref::<tonic::Status>().map_or_else(|| error.to_string(), |status| status.message().to_owned())
}
