//! Closes the client connections of a replaced primary, so that connection pools move to the new primary.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;

use crate::store::Fence;
use crate::support::door::Clients;

/// A client that reconnected sooner could be routed to this server again. By default, HAProxy needs 6 s to react.
const REROUTING_TIME: Duration = Duration::from_secs(8);
/// Connections for a single request end by themselves within this time.
const SHORT_CONNECTION_TIME: Duration = Duration::from_secs(2);

pub(in crate::admin::server) async fn disconnect_when_replaced(fence: &Fence, listeners: &[Clients]) -> Infallible {
    loop {
        fence.opened().await;
        fence.closed().await;
        tokio::select! {
            () = sleep(REROUTING_TIME) => {}
            () = fence.opened() => continue,
        }
        let connections: Vec<_> = listeners.iter().filter_map(Clients::take).collect();
        sleep(SHORT_CONNECTION_TIME).await;
        tracing::info!(target: "ombak::server::archive", "closing client connections, because this server was replaced");
        connections.iter().for_each(|token| token.cancel());
    }
}
