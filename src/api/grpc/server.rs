//! The gRPC front end: its services and layers, and the loop that serves them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower::layer::layer_fn;
use tower::limit::GlobalConcurrencyLimitLayer;
use tower::util::MapResponseLayer;

use super::cluster::ClusterServer;
use super::connection::connections;
use super::deadline::Deadline;
use super::error::with_usual_status;
use super::generated::FILE_DESCRIPTORS;
use super::generated::atomix::cluster::cluster_service_server::{
    ClusterServiceServer, SERVICE_NAME as CLUSTER_SERVICE,
};
use super::generated::atomix::partition::partition_service_server::{
    PartitionServiceServer, SERVICE_NAME as PARTITION_SERVICE,
};
use super::generated::atomix::pb::map::map_service_server::SERVICE_NAME as MAP_SERVICE;
use super::generated::ombak::group::group_service_server::GroupServiceServer;
use super::generated::ombak::standby::standby_service_server::StandbyServiceServer;
use super::group::GroupServer;
use super::keepalive::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT};
use super::large_answers::in_pieces;
use super::login::Guarded;
use super::map::MapServer;
use super::member::{Member, Members};
use super::message_limit::LimitedMapService;
use super::options::GrpcOptions;
use super::partition::PartitionServer;
use super::standby::service::StandbyServer;
use super::streams::Streams;
use super::trace::Traced;
use crate::engine::atomix::Maps;
use crate::group::Group;
use crate::security::Logins;
use crate::support::budget::{MemoryBudget, Pool};
use crate::support::net::{Accepting, Listener};
use crate::support::telemetry::health::Health;
use crate::support::telemetry::request::RequestLog;
use crate::support::tls::Entrance;

/// The service names that the health service knows. The empty name is the whole server.
const HEALTH_SERVICES: [&str; 4] = ["", MAP_SERVICE, PARTITION_SERVICE, CLUSTER_SERVICE];

/// The interval of the checks whether the server is ready.
const HEALTH_INTERVAL: Duration = Duration::from_secs(1);

/// The streams of primaries at a member. Those of dead ones stay until their connections end.
const GROUP_STREAMS_MAX: usize = 16;

/// The front end. It is ready to serve.
pub struct GrpcServer {
    listener: Listener,
    entrance: Entrance,
    logins: Option<Logins>,
    maps: Maps,
    options: Arc<GrpcOptions>,
    health: Health,
    group: Option<Group>,
    answers: Pool,
}

impl GrpcServer {
    /// A server on a bound address, without TLS and logins.
    pub fn new(listener: Listener, maps: Maps, options: GrpcOptions) -> Self {
        let (entrance, health) = (Entrance::default(), Health::default());
        let answers = MemoryBudget::default().answers;
        Self { listener, entrance, logins: None, maps, options: Arc::new(options), health, group: None, answers }
    }

    /// The same server, with TLS and logins.
    pub fn guarded_by(self, entrance: Entrance, logins: Logins) -> Self {
        Self { entrance, logins: Some(logins), ..self }
    }

    /// The same server, with a health service that reports the result of these checks.
    pub fn with_health(self, health: Health) -> Self {
        Self { health, ..self }
    }

    /// The same server, as a member of a group.
    pub(crate) fn in_group(self, group: Option<Group>) -> Self {
        Self { group, ..self }
    }

    /// The same server, with the memory that the other front ends use too.
    pub(crate) fn within(self, budget: &MemoryBudget) -> Self {
        Self { answers: budget.answers.clone(), ..self }
    }

    /// The address that was bound.
    pub fn address(&self) -> SocketAddr {
        self.listener.address()
    }

    /// Serves until `stopping` is cancelled. After that, requests in work may go on until the drain timeout.
    pub async fn serve(self, stopping: CancellationToken) {
        let Self { listener, entrance, logins, maps, options, health: server_health, group, answers } = self;
        let address = listener.address();
        let members = Members { own: Member::new(&options, address), group: group.as_ref().map(Group::topology) };
        let group = group.map(|group| GroupServer {
            group,
            partitions: maps.partitions(),
            streams: Streams::new(GROUP_STREAMS_MAX, stopping.clone()),
        });
        let is_member = group.is_some();
        let (health, health_service) = tonic_health::server::health_reporter();
        let streams = Streams::new(options.open_streams_max, stopping.clone());
        let size_max = options.message_size_bytes_max;
        let map = MapServer {
            maps: maps.clone(),
            options: options.clone(),
            streams: streams.clone(),
            health: health.clone(),
            group: group.clone(),
            answers,
        };
        let map = LimitedMapService::new(map, size_max);
        let partition = PartitionServer {
            maps: maps.clone(),
            members: members.clone(),
            options: options.clone(),
            streams: streams.clone(),
        };
        let partition = PartitionServiceServer::new(partition).max_decoding_message_size(size_max);
        let cluster = ClusterServer { members, streams };
        let cluster = ClusterServiceServer::new(cluster).max_decoding_message_size(size_max);
        let standby =
            StandbyServiceServer::new(StandbyServer { maps: maps.clone() }).max_decoding_message_size(size_max);
        let (Ok(reflection), Ok(reflection_alpha)) = (reflection().build_v1(), reflection().build_v1alpha()) else {
            // The descriptors are a part of the program, and a test reads them.
            tracing::error!("the descriptors of the gRPC services cannot be read");
            return;
        };
        let mut reported = [None; HEALTH_SERVICES.len()];
        report(&server_health, &maps, &health, &mut reported).await;

        let log = RequestLog { slow: options.slow_request, all: options.access_log };
        let time_max = options.request_timeout;
        let proxies = logins.as_ref().map(Logins::proxies).cloned().unwrap_or_default();
        let guarding = logins.clone();
        let router = Server::builder()
            .max_concurrent_streams(options.streams_per_connection_max)
            .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
            .layer(MapResponseLayer::new(with_usual_status))
            .layer(layer_fn(move |inner| Traced { inner, log, proxies: proxies.clone() }))
            .layer(layer_fn(move |inner| Deadline { inner, time_max }))
            .layer(layer_fn(move |inner| Guarded { inner, logins: guarding.clone(), is_member }))
            .layer(GlobalConcurrencyLimitLayer::new(options.requests_in_flight_max))
            .layer(MapResponseLayer::new(move |response| in_pieces(response, time_max)))
            .add_service(map)
            .add_service(partition)
            .add_service(cluster)
            .add_service(standby)
            .add_optional_service(group.map(GroupServiceServer::new))
            .add_service(health_service)
            .add_service(reflection)
            .add_service(reflection_alpha);
        let accepting = Accepting {
            permits: Arc::new(Semaphore::new(options.connections_max)),
            drain_timeout: options.drain_timeout,
        };
        let incoming = ReceiverStream::new(connections(listener, entrance, logins, accepting, stopping.clone()));
        let served = router.serve_with_incoming_shutdown(incoming, stopping.clone().cancelled_owned());
        let reporter = health.clone();
        let following = async {
            loop {
                tokio::time::sleep(HEALTH_INTERVAL).await;
                report(&server_health, &maps, &reporter, &mut reported).await;
            }
        };
        let drained = async {
            stopping.cancelled().await;
            // Clients that watch the health service get the new status, and their streams end.
            let mut health = health;
            for service in HEALTH_SERVICES {
                health.clear_service_status(service).await;
            }
            tokio::time::sleep(options.drain_timeout).await;
        };
        tokio::select! {
            result = served => {
                if let Err(error) = result {
                    tracing::error!(%error, "the gRPC listener ended");
                }
            }
            () = drained => tracing::warn!("closing gRPC connections that did not finish before the shutdown timeout"
            ),
            () = following => {}
        }
    }
}

/// Tells the health service what has changed since the last time. In a group, only the primary serves the maps.
async fn report(server: &Health, maps: &Maps, service: &HealthReporter, reported: &mut [Option<bool>]) {
    let is_ready = server.is_ready();
    for (name, reported) in HEALTH_SERVICES.into_iter().zip(reported) {
        let serves = is_ready && (name != MAP_SERVICE || maps.admit().is_ok());
        if reported.replace(serves) != Some(serves) {
            let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
            service.set_service_status(name, status).await;
        }
    }
}

fn reflection() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(FILE_DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}
