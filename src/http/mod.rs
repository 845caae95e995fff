//! Job: serve Riak's HTTP API. Turns a request into operations of the engine, and their result into an answer.
//! Knows: HTTP, the engine, the domain, and Riak's error texts for HTTP.
//! Must not know: Riak's protocol, the service behind it, stores.

mod answer;
mod body;
mod connection;
mod framing;
mod options;
mod oversize;
mod receive;
mod request;
mod response;
mod riak;
mod stranger;
mod token;
mod wire;
mod work;

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::door::{Accepted, Accepting, Listener, accept};
use crate::security::Logins;
use crate::tls::{self, Entrance, Protocols};

pub use self::connection::{Client, HttpService};
pub use self::options::HttpOptions;
pub use self::token::MetricsToken;

/// A listener and its service.
pub struct HttpServer {
    listener: Listener,
    service: HttpService,
    entrance: Entrance,
}

impl HttpServer {
    /// A server on a bound address, without TLS.
    pub fn new(listener: Listener, service: HttpService) -> Self {
        Self { listener, service, entrance: Entrance::default() }
    }

    /// The same server, whose clients must begin with a TLS handshake.
    pub fn over_tls(self, entrance: Entrance) -> Self {
        Self { service: self.service.secured(), entrance: Entrance { tls_required: true, ..entrance }, ..self }
    }

    /// The same server, which checks logins if security is enabled.
    pub fn guarded_by(self, logins: Logins) -> Self {
        Self { service: self.service.guarded_by(logins), ..self }
    }

    /// Whether clients must begin with a TLS handshake.
    pub fn is_over_tls(&self) -> bool {
        self.entrance.tls_required
    }

    /// The address that was bound.
    pub fn address(&self) -> SocketAddr {
        self.listener.address()
    }

    /// Serves until `stopping` is cancelled. After that, requests in work may go on until the drain timeout.
    pub async fn serve(self, accepting: Accepting, stopping: CancellationToken) {
        let Self { listener, service, entrance } = self;
        let shared = Arc::new((service, entrance));
        accept(listener, accepting, stopping.clone(), |accepted| {
            let (shared, stopping) = (shared.clone(), stopping.clone());
            async move {
                let Accepted { stream, caller, permit: _permit } = accepted;
                let (since, (service, entrance)) = (Instant::now(), &*shared);
                match entrance.open(stream, Protocols::HTTP).await {
                    Ok(stream) => {
                        let socket = Some(tls::socket(&stream).clone());
                        service.serve(stream, Client { caller, since, socket }, &stopping).await;
                    }
                    Err(error) => tracing::debug!(%error, peer = %caller, "no HTTPS connection"),
                }
            }
        })
        .await;
    }
}
