//! Connections with HTTP/1.1 or HTTP/2. The client chooses the version with its first bytes.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Version};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::cross_origin::Guests;
use super::options::HttpOptions;
use super::request::{Head, STREAMS_MAX};
use super::response::{HEADERS_MAX, Response};
use super::wire::{Patience, Wire};
use super::work::{AtWork, InWork};
use crate::security::{Access, Logins};
use crate::support::net::{Budget, Caller, SMALL_BYTES_MAX, SharedSocket};
use crate::support::telemetry::{clients, task};

/// The number of unread bytes of bodies that an HTTP/2 connection may send.
const WINDOW_BYTES: u32 = SMALL_BYTES_MAX as u32;

/// A small answer is made before the budget counts it, and a listing takes a thread.
/// So each HTTP/2 connection has one seat for a request in work, and all share so many more.
const SHARED_SEATS: usize = 64;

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

/// What the connections of a listener share, whichever API they ask.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) options: HttpOptions,
    pub(super) budget: Budget,
    pub(super) guests: Guests,
    is_loopback: bool,
    /// Checks logins, if clients must log in.
    pub(super) logins: Option<Logins>,
    pub(super) shared_seats: Arc<Semaphore>,
    builder: Builder<Spawner>,
}

impl Server {
    pub(super) fn new(options: HttpOptions, budget: Budget, address: SocketAddr) -> Self {
        let mut builder = Builder::new(Spawner);
        builder
            .http1()
            .timer(TokioTimer::new())
            // The stream below limits this time instead, because connections may be idle.
            .header_read_timeout(None)
            // Otherwise it copies each answer over TLS into a buffer that never shrinks.
            .writev(true)
            .title_case_headers(true)
            .max_headers(options.headers_max.min(HEADERS_MAX))
            .max_buf_size(options.header_size_bytes_max);
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(STREAMS_MAX)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_header_list_size(u32::try_from(options.header_size_bytes_max).unwrap_or(u32::MAX))
            .max_send_buf_size(SMALL_BYTES_MAX);
        let guests =
            Guests { origins: options.allowed_origins.clone(), hosts: options.hosts.clone(), is_secure: false };
        let (is_loopback, shared_seats) = (address.ip().is_loopback(), Arc::new(Semaphore::new(SHARED_SEATS)));
        Self { options, budget, guests, is_loopback, logins: None, shared_seats, builder }
    }

    fn requires_login(&self) -> bool {
        self.logins.as_ref().is_some_and(Logins::are_asked_for)
    }

    /// Whether any host name is accepted. A public listener has many names, and logins protect it from DNS rebinding.
    pub(super) fn accepts_any_host(&self) -> bool {
        !self.is_loopback && self.requires_login()
    }

    /// Admits a request without a login, because security is off. Its rights end if security is enabled.
    pub(super) fn admit_anonymous(&self, head: &Head) -> Access {
        head.login.get_or_init(|| self.logins.as_ref().map(Logins::anonymous).unwrap_or_default()).clone()
    }

    /// Serves a connection, and has each of its requests answered.
    pub(super) async fn serve<F: Future<Output = Result<Response, Infallible>> + Send + 'static>(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        client: Client,
        stopping: &CancellationToken,
        answer: impl Fn(Request<Incoming>, AtWork) -> F,
    ) {
        let Client { caller, since, socket } = client;
        let HttpOptions { request_timeout, write_timeout, idle_timeout, login_timeout, .. } = self.options;
        let login = since.checked_add(login_timeout).filter(|_| self.requires_login());
        let patience = Patience { head: request_timeout, write: write_timeout, idle: idle_timeout, login };
        let in_work = InWork::of(clients::Client::connect(caller.protocol.name(), caller.peer));
        let wire = Wire::new(stream, socket, patience, in_work.clone());
        let service = service_fn(|request| {
            let at_work = in_work.begin(request.version() == Version::HTTP_2);
            answer(request, at_work)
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
