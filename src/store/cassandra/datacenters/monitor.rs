//! The task that notices when another datacenter becomes unreachable.

use std::sync::Weak;

use tokio::time::sleep;

use super::PERIOD;
use crate::store::cassandra::reads::Reader;

/// Probes the other datacenters until the store is dropped.
pub(in crate::store::cassandra) async fn run(reader: Weak<Reader>) {
    let mut were_reachable = true;
    loop {
        sleep(PERIOD).await;
        let reader = reader.upgrade();
        let Some(datacenters) = reader.as_ref().and_then(|reader| reader.datacenters.as_ref()) else { return };
        if !datacenters.probe().await
            && let Err(error) = datacenters.refresh(None).await
        {
            tracing::debug!(%error, "cannot read the replication state from the local datacenter");
            continue;
        }
        let are_reachable = datacenters.are_reachable();
        match (were_reachable, are_reachable) {
            (true, false) => tracing::warn!(datacenters = ?datacenters.unreachable(), "a datacenter is unreachable"),
            (false, true) => tracing::info!("all datacenters are reachable again"),
            _ => {}
        }
        were_reachable = are_reachable;
    }
}
