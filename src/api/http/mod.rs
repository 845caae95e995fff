//! Job: serve HTTP. Turns a request into operations of the engine, and their result into an answer.
//! The server is here, and the APIs are in `riak`, `v1` and `console`. They meet in `api`, and only this file puts them
//! together.
//! Knows: HTTP, the engine, the domain, and Riak's error texts for HTTP.
//! Must not know: Riak's protocol, the service behind it, stores.

mod answer;
mod api;
mod body;
mod bom;
mod completion;
mod connection;
mod console;
mod cross_origin;
mod error;
mod exchange;
mod framing;
mod guarantees;
mod login;
mod options;
mod oversize;
mod problem;
mod request;
mod response;
mod riak;
mod spelling;
mod standby;
mod token;
mod url_escapes;
mod v1;
mod wire;
mod work;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use hyper::Request;
use hyper::body::Incoming;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::completion::Completion;
use self::connection::Server;
use self::console::Console;
use self::response::Response;
use self::riak::RiakApi;
use self::v1::{Shared, V1, V1_PATH};
use self::work::AtWork;
use crate::api::riak::ServiceOptions;
use crate::engine::{Engine, WatchOptions};
use crate::search::Search;
use crate::security::Logins;
use crate::support::net::{Accepted, Accepting, Budget, Caller, Listener, accept};
use crate::support::telemetry::report::Report;
use crate::support::tls::{self, Entrance, Protocols};

pub use self::connection::Client;
pub(crate) use self::console::CONSOLE_PATH;
pub use self::options::HttpOptions;
pub(crate) use self::token::MetricsToken;

/// Serves connections. Cloning gives another handle to the same service.
#[derive(Clone)]
pub struct HttpService {
    server: Arc<Server>,
    riak: Arc<RiakApi>,
    /// `None` without `/v1` and the console.
    v1: Option<Arc<Shared>>,
    /// The batches that have begun to write.
    batches: TaskTracker,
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
        let (active_content, is_for_report) = (options.active_content, false);
        let (metrics_token, report, stats) = Default::default();
        let lists_keys_whole = service.listings.keys;
        let riak = RiakApi {
            engine,
            service,
            lists_keys_whole,
            active_content,
            metrics_token,
            report,
            is_for_report,
            stats,
            address,
            search: None,
            console_path: None,
        };
        Self {
            server: Arc::new(Server::new(options, budget, address)),
            riak: Arc::new(riak),
            v1: None,
            batches: TaskTracker::new(),
        }
    }

    /// The same service, which checks logins if security is enabled.
    pub fn guarded_by(mut self, logins: Logins) -> Self {
        Arc::make_mut(&mut self.server).logins = Some(logins);
        self
    }

    /// The same service, with the health and the metrics of the server. Clients that send the token may read the
    /// metrics without a login.
    pub fn reporting(mut self, report: Report, metrics_token: Option<MetricsToken>) -> Self {
        let riak = Arc::make_mut(&mut self.riak);
        (riak.report, riak.metrics_token) = (report, metrics_token);
        self
    }

    /// The same service, which lists the keys of a bucket in one answer or not, whatever holds for streams.
    pub(crate) fn listing_keys_whole(mut self, is_enabled: bool) -> Self {
        Arc::make_mut(&mut self.riak).lists_keys_whole = is_enabled;
        self
    }

    pub(crate) fn with_search(mut self, search: Option<Search>) -> Self {
        Arc::make_mut(&mut self.riak).search = search;
        self
    }

    /// The same service, with `/v1` and the console. They get the report and the search that it has now.
    pub(crate) fn with_v1(mut self, watches: WatchOptions) -> Self {
        Arc::make_mut(&mut self.riak).console_path = Some(CONSOLE_PATH);
        let RiakApi { engine, service, report, search, .. } = (*self.riak).clone();
        Self {
            v1: Some(Arc::new(Shared { engine, service, report, search, watches, feed_turns: Default::default() })),
            ..self
        }
    }

    /// Enables `/v1` without watches.
    #[cfg(test)]
    pub(crate) fn with_json_api(self) -> Self {
        self.with_v1(WatchOptions::new(std::time::Duration::MAX, 0))
    }

    /// The same service, which serves only health and metrics.
    pub fn for_report_only(mut self) -> Self {
        Arc::make_mut(&mut self.riak).is_for_report = true;
        self
    }

    /// The same service behind TLS.
    pub fn secured(mut self) -> Self {
        Arc::make_mut(&mut self.server).guests.is_secure = true;
        self
    }

    /// Serves a connection until it ends. When the server stops, the requests in work are completed first.
    pub async fn serve<S>(&self, stream: S, client: Client, stopping: &CancellationToken)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let caller = client.caller;
        let answer = |request, at_work| self.answer(request, caller, at_work, stopping);
        self.server.serve(stream, client, stopping, answer).await;
    }

    /// The future is large. Boxing it avoids moves, and hides its type from hyper's generic code.
    fn answer(
        &self,
        request: Request<Incoming>,
        caller: Caller,
        at_work: AtWork,
        stopping: &CancellationToken,
    ) -> BoxFuture<'static, Result<Response, Infallible>> {
        let server = self.server.clone();
        let mut completion = None;
        let api = match &self.v1 {
            Some(shared) if is_under(&request, V1_PATH) => {
                completion = request.uri().path().ends_with("/write").then(|| Completion::new(&self.batches));
                Chosen::V1(V1 { shared: shared.clone(), stopping: stopping.clone(), completion: completion.clone() })
            }
            Some(_) if is_under(&request, CONSOLE_PATH) => Chosen::Console,
            _ => Chosen::Riak(self.riak.clone()),
        };
        let answering = Box::pin(async move {
            Ok(match api {
                Chosen::Riak(riak) => answer::answer(&server, &*riak, caller, request, at_work).await,
                // Boxed, these do not make the futures of Riak's requests larger.
                Chosen::V1(v1) => Box::pin(answer::answer(&server, &v1, caller, request, at_work)).await,
                Chosen::Console => Box::pin(answer::answer(&server, &Console, caller, request, at_work)).await,
            })
        });
        if let Some(completion) = completion { completion.guard(answering) } else { answering }
    }
}

/// The API that answers a request.
enum Chosen {
    Riak(Arc<RiakApi>),
    V1(V1),
    Console,
}

fn is_under(request: &Request<Incoming>, path: &str) -> bool {
    request.uri().path().strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// A listener and its service.
pub(crate) struct HttpServer {
    listener: Listener,
    service: HttpService,
    entrance: Entrance,
}

impl HttpServer {
    /// A server on a bound address, without TLS.
    pub(crate) fn new(listener: Listener, service: HttpService) -> Self {
        Self { listener, service, entrance: Entrance::default() }
    }

    /// The same server, whose clients must begin with a TLS handshake.
    pub(crate) fn over_tls(self, entrance: Entrance) -> Self {
        Self { service: self.service.secured(), entrance: Entrance { tls_required: true, ..entrance }, ..self }
    }

    /// The same server, which checks logins if security is enabled.
    pub(crate) fn guarded_by(self, logins: Logins) -> Self {
        Self { service: self.service.guarded_by(logins), ..self }
    }

    /// Whether clients must begin with a TLS handshake.
    pub(crate) fn is_over_tls(&self) -> bool {
        self.entrance.tls_required
    }

    /// The address that was bound.
    pub(crate) fn address(&self) -> SocketAddr {
        self.listener.address()
    }

    /// Serves until `stopping` is cancelled. After that, requests in work may go on until the drain timeout. Batches
    /// that have begun to write are completed even after that.
    pub(crate) async fn serve(self, accepting: Accepting, stopping: CancellationToken) {
        let Self { listener, service, entrance } = self;
        let batches = TaskTracker::new();
        let service = HttpService { batches: batches.clone(), ..service };
        let shared = Arc::new((service, entrance, listener.proxy_protocol.clone()));
        let clients = listener.clients.clone();
        accept(listener, accepting, stopping.clone(), |accepted| {
            let (shared, stopping) = (shared.clone(), clients.add(&stopping));
            async move {
                let Accepted { mut stream, caller, permit: _permit } = accepted;
                let (since, (service, entrance, proxy_protocol)) = (Instant::now(), &*shared);
                let Some(caller) = proxy_protocol.caller(&mut stream, caller, &stopping).await else { return };
                match entrance.open(stream, Protocols::HTTP).await {
                    Ok(stream) => {
                        let socket = Some(tls::socket(&stream).clone());
                        service.serve(stream, Client { caller, since, socket }, &stopping).await;
                    }
                    Err(error) => tls::log_failed_handshake(caller, &error),
                }
            }
        })
        .await;
        batches.close();
        batches.wait().await;
    }
}
