//! Connections with HTTP/1.1 or HTTP/2. The client chooses the version with its first bytes.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use hyper::Version;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::answer::answer;
use super::options::HttpOptions;
use super::request::STREAMS_MAX;
use super::response::HEADERS_MAX;
use super::riak::ask::Door;
use super::riak::cached::Cached;
use super::stranger::Guests;
use super::token::MetricsToken;
use super::wire::{Patience, Wire};
use super::work::InWork;
use crate::door::{Budget, Caller, SMALL_BYTES_MAX, SharedSocket};
use crate::engine::Engine;
use crate::riak::ServiceOptions;
use crate::security::Logins;
use crate::telemetry::report::Report;
use crate::telemetry::task;

/// The number of unread bytes of bodies that an HTTP/2 connection may send.
const WINDOW_BYTES: u32 = SMALL_BYTES_MAX as u32;

/// The client of a new connection.
#[derive(Clone, Debug)]
pub struct Client {
    /// The client's address and front end.
    pub caller: Caller,
    /// The time at which it connected.
    pub since: Instant,
    /// The socket of the stream, if there is one. It shows when the client has left.
    pub socket: Option<SharedSocket>,
}

/// Starts the tasks of HTTP/2 requests.
#[derive(Clone, Copy, Debug)]
struct Spawner;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Spawner {
    fn execute(&self, request: F) {
        drop(task::spawn("an HTTP/2 request", request));
    }
}

/// Serves connections. Cloning gives another handle to the same service.
#[derive(Clone)]
pub struct HttpService {
    door: Arc<Door>,
    builder: Builder<Spawner>,
}

impl HttpService {
    /// A service on the engine, for connections to an address.
    pub fn new(
        engine: Engine,
        service: ServiceOptions,
        options: HttpOptions,
        budget: Budget,
        address: SocketAddr,
    ) -> Self {
        let mut builder = Builder::new(Spawner);
        builder
            .http1()
            .timer(TokioTimer::new())
            // The stream below limits this time instead, because connections may be idle.
            .header_read_timeout(None)
            .title_case_headers(true)
            .max_headers(options.headers_max.min(HEADERS_MAX))
            // The library needs at least 8 KiB.
            .max_buf_size(options.header_size_bytes_max.max(8192));
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(STREAMS_MAX)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_header_list_size(u32::try_from(options.header_size_bytes_max).unwrap_or(u32::MAX))
            .max_send_buf_size(SMALL_BYTES_MAX);
        let guests = Guests {
            origins: options.allowed_origins.clone(),
            // If the server can be reached from other machines, it may have any name.
            hosts: address.ip().is_loopback().then(|| options.hosts.clone()),
            is_secure: false,
        };
        let door = Arc::new(Door {
            engine,
            service,
            options,
            budget,
            guests,
            logins: None,
            metrics_token: None,
            report: Report::default(),
            is_for_report: false,
            stats: Cached::default(),
            address,
        });
        Self { door, builder }
    }

    /// The same service, which checks logins if security is enabled.
    pub fn guarded_by(mut self, logins: Logins) -> Self {
        Arc::make_mut(&mut self.door).logins = Some(logins);
        self
    }

    /// The same service, with the health and the metrics of the server. Clients that send the token may read the
    /// metrics without a login.
    pub fn reporting(mut self, report: Report, metrics_token: Option<MetricsToken>) -> Self {
        let door = Arc::make_mut(&mut self.door);
        (door.report, door.metrics_token) = (report, metrics_token);
        self
    }

    /// The same service, which serves only health and metrics.
    pub fn for_report_only(mut self) -> Self {
        Arc::make_mut(&mut self.door).is_for_report = true;
        self
    }

    /// The same service behind TLS.
    pub fn secured(mut self) -> Self {
        Arc::make_mut(&mut self.door).guests.is_secure = true;
        self
    }

    /// Serves a connection until it ends. When the server stops, the requests in work are completed first.
    pub async fn serve<S>(&self, stream: S, client: Client, stopping: &CancellationToken)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let Client { caller, since, socket } = client;
        let HttpOptions { request_timeout, write_timeout, idle_timeout, login_timeout, .. } = self.door.options;
        let is_stranger = self.door.logins.as_ref().is_some_and(Logins::are_asked_for);
        let login = since.checked_add(login_timeout).filter(|_| is_stranger);
        let patience = Patience { head: request_timeout, write: write_timeout, idle: idle_timeout, login };
        let in_work = InWork::default();
        let wire = Wire::new(stream, socket, patience, in_work.clone());
        let service = service_fn(|request| {
            let at_work = in_work.begin(request.version() == Version::HTTP_2);
            let door = self.door.clone();
            // This future is large, and would be moved otherwise.
            Box::pin(async move {
                let response = answer(door, caller, request, &at_work).await;
                Ok::<_, Infallible>(response.map(|body| body.keeping(at_work)))
            })
        });
        let mut connection = pin!(self.builder.serve_connection(TokioIo::new(wire), service));
        let ended = tokio::select! {
            ended = connection.as_mut() => ended,
            () = stopping.cancelled() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, peer = %caller, "an HTTP connection ended");
        }
    }
}
