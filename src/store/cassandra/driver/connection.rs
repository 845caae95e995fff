//! Connects the driver to the cluster.

use std::sync::Arc;
use std::time::Duration;

use openssl::ssl::SslContext;
use scylla::client::Compression;
use scylla::client::execution_profile::ExecutionProfile;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::errors::{
    ConnectionError, ConnectionPoolError, ConnectionSetupRequestErrorKind, MetadataError, NewSessionError, PrepareError,
};
use scylla::policies::host_filter::{DcHostFilter, HostFilter};
use scylla::policies::load_balancing::{DefaultPolicy, LoadBalancingPolicy};
use scylla::policies::retry::FallthroughRetryPolicy;
use scylla::policies::speculative_execution::SimpleSpeculativeExecutionPolicy;
use thiserror::Error;
use tokio::time::{sleep, timeout};

use super::health::Health;
use crate::store::cassandra::database::DatabaseError;
use crate::support::telemetry::task::{self, AbortOnDropHandle};

/// When a node has not answered for this time, the request goes to a second node too. A node that is stopped does not
/// close its connections.
const SECOND_NODE_AFTER: Duration = Duration::from_millis(200);
/// The duration of a timer that always runs. It must be shorter than [`SECOND_NODE_AFTER`]. The driver starts a timer of
/// that duration for each request. If this timer ended before all others, the runtime would have to wake a thread.
const EARLIER_TIMER: Duration = Duration::from_millis(100);
/// How often a connection is tested, even a busy one.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// A connection is closed if the answer takes longer. The test waits in the node's queue like any request. A server that
/// starts waits this long for a node that accepts connections and says nothing.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a server tries to connect when it starts.
const CONNECTS_MAX: usize = 5;
/// The limit of one such attempt. If a connection breaks just while it is set up, the driver may wait for ever.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(45);

/// How to connect to the database.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// Some of its nodes (HOST:PORT).
    pub contact_points: Vec<String>,
    /// The datacenter whose nodes get the requests.
    pub datacenter: String,
    /// The keyspace of the tables.
    pub keyspace: String,
    /// Further keyspaces, for bucket types with these numbers of replicas.
    pub keyspaces_by_replicas: Vec<(u32, String)>,
    /// Which datacenters have servers that write.
    pub datacenters: Datacenters,
    /// User and password, if the database requires them.
    pub login: Option<(String, String)>,
    /// The certificates for TLS. Without them, connections are not encrypted.
    pub tls: Option<SslContext>,
    /// The name of this server in the table `leases`. It is for people only.
    pub server_name: String,
    /// The settings that all servers of the cluster share: see
    /// [`CassandraOptions::settings`](crate::store::cassandra::CassandraOptions::settings).
    pub settings: Vec<(&'static str, u64)>,
    /// Whether each node must sync a write before it acknowledges the write.
    pub needs_sync: bool,
    /// If no node serves a request for this long, requests fail at once.
    pub silence_max: Duration,
}

/// Which datacenters have servers that write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Datacenters {
    /// Only this one. Others may have replicas.
    Single,
    /// All. A write waits for more than half of the replicas in each. If a datacenter cannot be reached, writes fail.
    Each,
    /// All, and a write waits only for this one. Each datacenter accepts writes during a network partition.
    Local,
}

/// Why there is no session.
#[derive(Debug, Error)]
pub enum SessionError {
    /// No node can be reached, or none accepts this server.
    #[error("cannot connect to the Cassandra cluster: {reason}")]
    Connect {
        /// The error of the last node.
        reason: String,
    },
    /// The cluster's state or settings do not allow this server or command.
    #[error("{0}")]
    Unfit(String),
    /// A setting that all servers share has another value in the keyspace.
    #[error("{message}")]
    Differs {
        /// The setting's key in the configuration.
        key: &'static str,
        message: String,
        /// The shared keys with their stored values.
        stored: Vec<(&'static str, String)>,
    },
    /// A statement does not fit the tables.
    #[error("cannot prepare the CQL statements")]
    Tables(#[from] PrepareError),
    /// The database refuses a request, or does not answer.
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

impl SessionError {
    /// Keeps the part that says what is wrong. The driver wraps it several times.
    fn reason(error: NewSessionError) -> String {
        match error {
            NewSessionError::MetadataError(MetadataError::ConnectionPoolError(ConnectionPoolError::Broken {
                last_connection_error: ConnectionError::ConnectionSetupRequestError(setup),
            })) => match setup.error {
                ConnectionSetupRequestErrorKind::MissingAuthentication => {
                    "the cluster requires a password: set cassandra_password_file".to_owned()
                }
                ConnectionSetupRequestErrorKind::DbError(_, text) => text,
                error => error.to_string(),
            },
            NewSessionError::MetadataError(MetadataError::ConnectionPoolError(ConnectionPoolError::Broken {
                last_connection_error,
            })) => last_connection_error.to_string(),
            error => error.to_string(),
        }
    }
}

/// The driver's session, with the tasks that a server needs beside it.
pub(in crate::store::cassandra) struct Connection {
    pub(in crate::store::cassandra) session: Arc<Session>,
    pub(in crate::store::cassandra) health: Arc<Health>,
    _tasks: [AbortOnDropHandle<()>; 2],
}

impl Connection {
    pub(in crate::store::cassandra) async fn open(options: &ClusterOptions) -> Result<Self, SessionError> {
        let health = Health::new(nodes_of(options));
        let session = Arc::new(connect_to(health.clone(), host_filter(options), options).await?);
        let place = (options.datacenter.clone(), options.keyspace.clone());
        let tasks = [
            task::spawn("the probes of the nodes", health.clone().watch(session.clone(), place, options.silence_max)),
            task::spawn("the driver's timer task", keep_earlier_timer()),
        ];
        Ok(Self { session, health, _tasks: tasks.map(AbortOnDropHandle::new) })
    }
}

/// The nodes that get requests.
fn nodes_of(options: &ClusterOptions) -> Arc<dyn LoadBalancingPolicy> {
    DefaultPolicy::builder().prefer_datacenter(options.datacenter.clone()).permit_dc_failover(false).build()
}

/// Connects the driver to the cluster.
///
/// # Errors
/// When no node answers for some time, or the cluster refuses the connection.
pub async fn connect(options: &ClusterOptions) -> Result<Session, SessionError> {
    connect_to(nodes_of(options), None, options).await
}

/// Like [`connect`], but with `local` the session never waits for a node of another datacenter.
pub(in crate::store::cassandra) async fn connect_locally(options: &ClusterOptions) -> Result<Session, SessionError> {
    connect_to(nodes_of(options), host_filter(options), options).await
}

/// Without a filter, the driver waits for remote nodes when it starts and when it prepares a statement, and may read
/// its metadata from one of them.
fn host_filter(options: &ClusterOptions) -> Option<Arc<dyn HostFilter>> {
    (options.datacenters == Datacenters::Local).then(|| Arc::new(DcHostFilter::new(options.datacenter.clone())) as _)
}

async fn connect_to(
    nodes: Arc<dyn LoadBalancingPolicy>,
    filter: Option<Arc<dyn HostFilter>>,
    options: &ClusterOptions,
) -> Result<Session, SessionError> {
    // The driver must not retry, because `requests` does it with a deadline.
    let profile = ExecutionProfile::builder()
        .load_balancing_policy(nodes)
        .retry_policy(Arc::new(FallthroughRetryPolicy::new()))
        .speculative_execution_policy(Some(Arc::new(SimpleSpeculativeExecutionPolicy {
            max_retry_count: 1,
            retry_interval: SECOND_NODE_AFTER,
        })));
    let mut builder = SessionBuilder::new()
        .known_nodes(&options.contact_points)
        .default_execution_profile_handle(profile.build().into_handle())
        .compression(Some(Compression::Lz4))
        .tls_context(options.tls.clone())
        .keepalive_interval(KEEPALIVE_INTERVAL)
        .keepalive_timeout(KEEPALIVE_TIMEOUT);
    if let Some(filter) = filter {
        builder = builder.host_filter(filter);
    }
    if let Some((user, password)) = &options.login {
        builder = builder.user(user, password);
    }
    let unreachable =
        |reason| SessionError::Connect { reason: format!("{reason} (tried {})", options.contact_points.join(", ")) };
    for attempt in 1..=CONNECTS_MAX {
        match timeout(CONNECT_TIMEOUT, builder.build()).await {
            Ok(Err(error)) if may_pass(&error) && attempt < CONNECTS_MAX => {
                tracing::info!(%error,
                    "the Cassandra nodes are not responding; reconnecting"
                );
            }
            Ok(built) => return built.map_err(|error| unreachable(SessionError::reason(error))),
            Err(_) => {
                tracing::info!("the Cassandra nodes did not respond in time")
            }
        }
    }
    Err(unreachable("the Cassandra nodes are not responding".to_owned()))
}

/// Runs [`EARLIER_TIMER`] again and again.
async fn keep_earlier_timer() {
    loop {
        sleep(EARLIER_TIMER).await;
    }
}

/// Whether the nodes were only too slow. A node that collects garbage can stop for a long time.
fn may_pass(error: &NewSessionError) -> bool {
    let NewSessionError::MetadataError(MetadataError::ConnectionPoolError(ConnectionPoolError::Broken {
        last_connection_error,
    })) = error
    else {
        return false;
    };
    match last_connection_error {
        ConnectionError::BrokenConnection(_) | ConnectionError::ConnectTimeout => true,
        ConnectionError::ConnectionSetupRequestError(setup) => {
            matches!(setup.error, ConnectionSetupRequestErrorKind::BrokenConnection(_))
        }
        _ => false,
    }
}
