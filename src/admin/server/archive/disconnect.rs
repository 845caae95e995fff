//! Closes the client connections of a replaced primary, so that connection pools move to the new primary.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;

use crate::backup::archive::Roles;
use crate::support::net::Clients;

/// A client that reconnected sooner could be routed to this server again. By default, HAProxy needs 6 s to react.
const REROUTING_TIME: Duration = Duration::from_secs(8);
/// Connections for a single request end by themselves within this time.
const SHORT_CONNECTION_TIME: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(in crate::admin::server) async fn disconnect_when_replaced(roles: &Roles, listeners: &[Clients]) -> Infallible {
    loop {
        wait_for_role(roles, true).await;
        wait_for_role(roles, false).await;
        tokio::select! {
            () = sleep(REROUTING_TIME) => {}
            () = wait_for_role(roles, true) => continue,
        }
        let connections: Vec<_> = listeners.iter().filter_map(Clients::take).collect();
        sleep(SHORT_CONNECTION_TIME).await;
        tracing::info!("closing client connections, because this server was replaced");
        connections.iter().for_each(|token| token.cancel());
    }
}

async fn wait_for_role(roles: &Roles, is_current_primary: bool) {
    while roles.is_current_primary() != is_current_primary {
        sleep(POLL_INTERVAL).await;
    }
}
