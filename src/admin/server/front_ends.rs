//! The front ends of the server, on sockets that are bound already.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::descriptors::ConnectionLimits;
use super::error::ServerError;
use super::guard::{Guard, named};
use super::options::{grpc_options, http_options, service_options, session_options, watch_options};
use super::report::Parts;
use super::sockets::Sockets;
use super::standbys::{Feeds, Standbys};
use crate::admin::config::Settings;
use crate::admin::control::{Admin, ControlServer, MapAdmin};
use crate::api::grpc::{GrpcOptions, GrpcServer};
use crate::api::http::{CONSOLE_PATH, HttpServer, HttpService};
use crate::api::pbc::service::Service;
use crate::api::pbc::session::{self, SessionOptions};
use crate::api::riak::stats::Node;
use crate::backup::archive::Roles;
use crate::engine::Engine;
use crate::engine::atomix::Maps;
use crate::group::Group;
use crate::search::Search;
use crate::support::net::{Accepting, BoundSocket, Budget, Listener};
use crate::support::telemetry::health::Health;
use crate::support::telemetry::log_queue::{self, Stream};
use crate::support::telemetry::report::Report;
use crate::support::telemetry::tally;
use crate::support::telemetry::task::Tasks;

/// All front ends, with bound addresses.
pub(super) struct FrontEnds {
    riak: RiakFrontEnd,
    grpc: Option<GrpcServer>,
    control: ControlServer,
    admin: Admin,
    guard: Guard,
    limits: ConnectionLimits,
    data_dir: PathBuf,
    /// The URLs of the console.
    consoles: Vec<String>,
}

/// The first address of each front end that is on.
#[derive(Debug)]
pub(super) struct Addresses {
    pub(super) pbc: Option<SocketAddr>,
    pub(super) http: Option<SocketAddr>,
    pub(super) grpc: Option<SocketAddr>,
}

/// The listeners for Riak clients, and what they share.
struct RiakFrontEnd {
    listeners: Vec<Listener>,
    /// The listener that reads every `MapOp` in the preview layout.
    preview: Option<Listener>,
    http: Vec<HttpServer>,
    /// The listener that serves only health and metrics.
    report: Option<HttpServer>,
    accepting: Accepting,
    service: Service,
    budget: Budget,
    options: SessionOptions,
}

impl FrontEnds {
    pub(super) fn open(
        settings: &Settings,
        mut sockets: Sockets,
        limits: ConnectionLimits,
        engine: Engine,
        (maps, group, archive, search): (Option<Maps>, Option<Group>, Roles, Option<Search>),
        guard: Guard,
    ) -> Result<Self, ServerError> {
        let config = &settings.config;
        let budget = Budget::over(config.requests_in_flight_max, engine.budget().clone());
        let feeds = Feeds::default();
        let (tls, feeds_shown) = (guard.entrance.tls.clone(), feeds.clone());
        let parts = Parts {
            engine: engine.clone(),
            maps: maps.clone(),
            tls,
            budget: budget.clone(),
            feeds: feeds_shown,
            group: group.clone(),
            archive: archive.clone(),
            search: search.clone(),
        };
        let report = parts.into_report(config, limits, !settings.config.archive_url.is_empty());
        // This comes first, so that commands work as soon as a port takes connections.
        let mut control = ControlServer::bind(&config.data_dir)?;
        (control.connections_max, control.group.0, control.archive.0) = (limits.control, group.clone(), archive);
        control.node = Some(Node::of(&service_options(config)));
        let grpc = sockets.grpc.take().map(listen).transpose()?.zip(maps.clone()).map(|(listener, maps)| {
            GrpcServer::new(listener, maps, GrpcOptions { connections_max: limits.grpc, ..grpc_options(config) })
                .guarded_by(guard.entrance.clone(), guard.logins.clone())
                .with_health(report.health.clone())
                .in_group(group)
                .within(engine.budget())
        });
        let riak = RiakFrontEnd::open(settings, sockets, limits.riak, (&engine, search), &guard, budget, &report)?;
        let ca_file = named(&config.tls_ca_file);
        let maps = maps.map(|maps| {
            let standbys = Box::new(Standbys { maps: maps.clone(), ca_file, feeds });
            MapAdmin { maps, standbys }
        });
        let mut listeners: Vec<_> =
            riak.listeners.iter().map(|listener| format!("Riak clients on {}", listener.address())).collect();
        listeners.extend(riak.preview.as_ref().map(|listener| format!("the preview layout on {}", listener.address())));
        listeners.extend(riak.http.iter().map(|http| {
            let over_tls = if http.is_over_tls() { " over TLS" } else { "" };
            let served = if settings.config.serves_riak() { "Riak's HTTP API" } else { "health and metrics" };
            format!("{served}{over_tls} on {}", http.address())
        }));
        listeners.extend(riak.report.as_ref().map(|http| format!("health and metrics on {}", http.address())));
        listeners.extend(grpc.as_ref().map(|grpc| format!("maps over gRPC on {}", grpc.address())));
        let (node_name, security) = (config.node_name.clone().into(), guard.security.clone());
        let admin = Admin {
            engine,
            maps,
            security,
            node_name,
            started: Instant::now(),
            listeners,
            report,
            test_key: None.into(),
        };
        let consoles = riak.http.iter().filter(|_| settings.config.serves_riak()).map(console_url).collect();
        Ok(Self { riak, grpc, control, admin, guard, limits, data_dir: config.data_dir.clone(), consoles })
    }

    pub(super) fn warn_of_open_listeners(&self) {
        let riak = self.riak.listeners.iter().chain(&self.riak.preview).map(Listener::address);
        let riak = riak.chain(self.riak.http.iter().map(HttpServer::address));
        self.guard.warn_of_open_listeners(riak.chain(self.grpc.iter().map(GrpcServer::address)));
    }

    /// Notes that the process belongs to another program. Returns what that needs to connect.
    pub(super) fn embed(&mut self) -> Addresses {
        self.control.is_embedded = true;
        let http = self.riak.http.iter().find(|http| !http.is_over_tls()).map(HttpServer::address);
        let grpc = self.grpc.as_ref().map(GrpcServer::address);
        Addresses { pbc: self.riak.listeners.first().map(Listener::address), http, grpc }
    }

    /// Prints the served protocols and their addresses. The program that has started the server may wait for these
    /// lines.
    pub(super) fn announce(&self, membership: Option<String>) {
        for listener in &self.admin.listeners {
            print(format_args!("ombak {} serves {listener}", env!("CARGO_PKG_VERSION")));
        }
        self.consoles.iter().for_each(|url| print(format_args!("console at {url}")));
        membership.inspect(|line| print(format_args!("{line}")));
        print(format_args!("data in {}", self.data_dir.display()));
    }

    /// The checks that say whether the server is ready.
    pub(super) fn health(&self) -> Health {
        self.admin.report.health.clone()
    }

    /// Serves all front ends until `stopping` is cancelled. The tasks end when the requests in work have ended.
    pub(super) fn serve(self, stopping: &CancellationToken) -> Tasks<()> {
        let mut serving = Tasks::new();
        let RiakFrontEnd { listeners, preview, http, report, accepting, service, budget, options } = self.riak;
        let preview = preview.map(|listener| (listener, service.clone().in_preview_layout()));
        for (listener, service) in listeners.into_iter().map(|listener| (listener, service.clone())).chain(preview) {
            let (accepting, budget) = (accepting.clone(), budget.clone());
            let entrance = self.guard.entrance.clone();
            let served = session::serve(listener, entrance, accepting, service, budget, options, stopping.clone());
            serving.spawn("the listener for Riak clients", served);
        }
        for http in http {
            serving.spawn("the HTTP front end", http.serve(accepting.clone(), stopping.clone()));
        }
        if let Some(report) = report {
            // Clients cannot use up these connections, so operators can always connect.
            let permits = Arc::new(Semaphore::new(self.limits.metrics));
            let accepting = Accepting { permits, ..accepting };
            serving.spawn("the listener for metrics", report.serve(accepting, stopping.clone()));
        }
        if let Some(grpc) = self.grpc {
            serving.spawn("the gRPC front end", grpc.serve(stopping.clone()));
        }
        let control = self.control.serve(Arc::new(self.admin), stopping.clone());
        serving.spawn("the control socket", control);
        serving.spawn("the certificate reloader", self.guard.renew_certificates(stopping.clone()));
        let until = stopping.clone();
        serving.spawn("the statistics collector", async move {
            until.run_until_cancelled(tally::keep()).await;
        });
        serving
    }
}

impl RiakFrontEnd {
    fn open(
        settings: &Settings,
        sockets: Sockets,
        connections_max: usize,
        (engine, search): (&Engine, Option<Search>),
        guard: &Guard,
        budget: Budget,
        report: &Report,
    ) -> Result<Self, ServerError> {
        let config = &settings.config;
        let listeners = sockets.pbc.into_iter().map(listen).collect::<Result<_, _>>()?;
        let service_options = service_options(config);
        let service = |address| {
            HttpService::new(engine.clone(), service_options.clone(), http_options(config), budget.clone(), address)
                .reporting(report.clone(), guard.metrics_token.clone())
                .with_search(search.clone())
        };
        let for_report = |address| service(address).for_report_only();
        let watches = watch_options(settings);
        let for_clients = |address| match settings.config.serves_riak() {
            true => service(address).listing_keys_whole(settings.config.list_keys_enabled).with_v1(watches.clone()),
            false => for_report(address),
        };
        let mut http = Vec::new();
        for (socket, is_secure) in [(sockets.http, false), (sockets.https, true)] {
            http.extend(open_http(socket, guard, is_secure, for_clients)?);
        }
        let report = open_http(sockets.metrics, guard, config.tls_required, for_report)?;
        Ok(Self {
            listeners,
            preview: sockets.preview.map(listen).transpose()?,
            http,
            report,
            accepting: Accepting {
                permits: Arc::new(Semaphore::new(connections_max)),
                drain_timeout: Duration::from_millis(config.drain_timeout_ms),
            },
            service: Service::new(engine.clone(), service_options).guarded_by(guard.logins.clone()).with_search(search),
            budget,
            options: session_options(config),
        })
    }
}

/// Opens an HTTP front end, unless it is off.
fn open_http(
    socket: Option<BoundSocket>,
    guard: &Guard,
    is_secure: bool,
    service: impl Fn(SocketAddr) -> HttpService,
) -> Result<Option<HttpServer>, ServerError> {
    let Some(socket) = socket else { return Ok(None) };
    let listener = listen(socket)?;
    let service = service(listener.address());
    let server = HttpServer::new(listener, service).guarded_by(guard.logins.clone());
    Ok(Some(if is_secure { server.over_tls(guard.entrance.clone()) } else { server }))
}

fn console_url(http: &HttpServer) -> String {
    let (scheme, address) = (if http.is_over_tls() { "https" } else { "http" }, http.address());
    // No browser opens the address of all interfaces.
    let host =
        if address.ip().is_unspecified() { format!("localhost:{}", address.port()) } else { address.to_string() };
    format!("{scheme}://{host}{CONSOLE_PATH}")
}

fn listen(socket: BoundSocket) -> Result<Listener, ServerError> {
    let address = socket.address.to_string();
    socket.listen().map_err(|cause| ServerError::Listen { address, cause })
}

/// Prints a line to standard output. If nobody reads it, the server still runs.
fn print(line: fmt::Arguments) {
    log_queue::write(Stream::Stdout, format!("{line}\n").as_bytes());
}
