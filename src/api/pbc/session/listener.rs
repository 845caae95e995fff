//! Serves the connections of a listener, with or without TLS.

use std::io;

use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::connection::{Connection, Ended, SessionOptions, sleep_until_if};
use crate::api::pbc::service::Service;
use crate::support::net::{Accepted, Accepting, Budget, Caller, Listener, SharedSocket, accept};
use crate::support::tls::{self, Entrance, Protocols};

/// Serves Riak clients until `stopping` is cancelled, and then waits until the open connections end. Several listeners
/// may share the permits and the budget.
pub async fn serve(
    listener: Listener,
    entrance: Entrance,
    accepting: Accepting,
    service: Service,
    budget: Budget,
    options: SessionOptions,
    stopping: CancellationToken,
) {
    let (proxy_protocol, clients) = (listener.proxy_protocol.clone(), listener.clients.clone());
    let serve = |accepted: Accepted<_>| {
        let Accepted { mut stream, caller, permit } = accepted;
        let client = Client { entrance: entrance.clone(), service: service.clone(), budget: budget.clone(), options };
        let stopping = clients.add(&stopping);
        let proxy_protocol = proxy_protocol.clone();
        async move {
            let Some(caller) = proxy_protocol.caller(&mut stream, caller, &stopping).await else { return };
            if let Err(error) = client.serve(stream, caller, stopping).await {
                // Clients may close connections at any time.
                tracing::debug!(target: "ombak::session::listener", %error, peer = %caller, "a connection ended");
            }
            drop(permit);
        }
    };
    accept(listener, accepting, stopping.clone(), serve).await;
}

/// Everything that is needed to serve one client. Its TCP connection may begin in plain text and continue with TLS.
struct Client {
    entrance: Entrance,
    service: Service,
    budget: Budget,
    options: SessionOptions,
}

impl Client {
    async fn serve(self, stream: TcpStream, caller: Caller, stopping: CancellationToken) -> io::Result<()> {
        let Self { entrance, service, budget, options } = self;
        let time_for_login = entrance.login_timeout;
        service.catch_up().await;
        let state = service.receive(caller, entrance.tls.is_some(), Instant::now() + time_for_login);
        let until = state.login_deadline().or_else(|| options.idle_timeout.map(|idle| Instant::now() + idle));
        let log = move |error: &io::Error| tls::log_failed_handshake(caller, error);
        let begins_with_handshake = tokio::select! {
            biased;
            begins = entrance.begins_with_handshake(&stream) => begins.inspect_err(log)?,
            () = stopping.cancelled() => return Ok(()),
            () = sleep_until_if(until) => {
                state.note_timeout();
                return Ok(());
            }
        };
        let (stream, state) = if begins_with_handshake {
            (stream, state)
        } else {
            let plain = Connection::new(stream, state, service.clone(), budget.clone(), options);
            // The two futures are boxed, so that an idle connection holds only the one that it uses.
            match Box::pin(plain.run(stopping.clone())).await? {
                Ended::Closed => return Ok(()),
                Ended::Handshake(stream, state) => (stream, state),
            }
        };
        let Some(tls) = entrance.tls else { return Ok(()) };
        let deadline = state.login_deadline().unwrap_or_else(|| Instant::now() + time_for_login);
        Box::pin(async move {
            let shaking = timeout_at(deadline, tls.open(SharedSocket::from(stream), Protocols::UNNAMED));
            let Some(shaken) = stopping.run_until_cancelled(shaking).await else { return Ok(()) };
            let stream = shaken.unwrap_or_else(|late| Err(late.into())).inspect_err(log)?;
            let state = state.behind_handshake(tls::common_name(&stream));
            Connection::new(stream, state, service, budget, options).run(stopping).await.map(drop)
        })
        .await
    }
}
