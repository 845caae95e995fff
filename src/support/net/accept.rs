//! The loop that accepts connections, and starts a task for each.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::caller::{Caller, Protocol};
use super::connection_limit::{self, Slot};
use crate::support::telemetry::task::Tasks;
use crate::support::telemetry::traffic::{self, OpenConnection};

/// The pause after a failed accept. Usually there are too many open files, and this does not change at once.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A source of connections.
pub(crate) trait Accept: Send + Sync + 'static {
    /// A connection.
    type Stream: Send + 'static;

    /// The front end of these connections.
    fn protocol(&self) -> Protocol;

    /// Waits for the next connection, and returns it with its client. If this future is dropped, no connection is lost.
    ///
    /// # Errors
    /// When the connection cannot be accepted. The next one may succeed.
    fn accept(&self) -> impl Future<Output = io::Result<(Self::Stream, Caller)>> + Send;
}

/// The options for accepting connections.
#[derive(Clone, Debug)]
pub struct Accepting {
    /// A permit for each connection. If there is none left, the next connection waits for one, and later ones wait in
    /// the system's queue.
    pub permits: Arc<Semaphore>,
    /// The time for open connections to end when the server stops.
    pub drain_timeout: Duration,
}

/// An accepted connection.
pub(crate) struct Accepted<S> {
    /// The connection.
    pub stream: S,
    /// The client.
    pub caller: Caller,
    /// Must be held as long as the connection is open.
    pub permit: ConnectionPermit,
}

/// The permit of a connection. The connection counts as open until the permit is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionPermit {
    _slot: Slot,
    _open: OpenConnection,
}

/// Serves each connection in a task of its own until `stopping` is cancelled. Then it waits for the open connections.
pub(crate) async fn accept<L: Accept, F>(
    listener: L,
    options: Accepting,
    stopping: CancellationToken,
    serve: impl Fn(Accepted<L::Stream>) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let Accepting { permits, drain_timeout } = options;
    let mut connections = Tasks::new();
    let mut pause = PAUSE_MIN;
    loop {
        let accepted = tokio::select! {
            () = stopping.cancelled() => break,
            Some(_) = connections.next() => continue,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, caller)) => {
                pause = PAUSE_MIN;
                // The permit is taken after the connection. Otherwise an idle listener would hold a permit that another
                // one needs.
                let slot = connection_limit::acquire(&permits, caller);
                let Some(Some(slot)) = stopping.run_until_cancelled(slot).await else { break };
                let permit = ConnectionPermit { _slot: slot, _open: traffic::open(caller.protocol as usize) };
                connections.spawn("a connection", serve(Accepted { stream, caller, permit }));
            }
            Err(error) => {
                tracing::warn!(%error, door = listener.protocol().name(),
                    "cannot accept a connection"
                );
                sleep(pause).await;
                pause = (pause * 2).min(PAUSE_MAX);
            }
        }
    }
    // From now on, the system refuses new connections.
    drop(listener);
    if timeout(drain_timeout, connections.end()).await.is_err() {
        tracing::warn!(open = connections.len(), "closing connections that did not finish in time");
    }
}
