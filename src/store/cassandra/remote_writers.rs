//! Detects servers that write in another datacenter, which `cassandra_datacenters = "single"` does not allow.
//!
//! A server that starts during a network partition cannot see the other side's leases, so running servers keep checking.
//! They only report a conflict, because they cannot tell which datacenter the operator wants to keep.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use scylla::client::session::Session;
use tokio::time::sleep;

use super::driver::admin_statements::{self, LeaseRow, microseconds_since_1970};
use super::driver::connection::{ClusterOptions, SessionError};
use super::lease::RETIRED;
use crate::support::telemetry::task::{self, AbortOnDropHandle};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Checks the other datacenters until it is dropped.
pub(super) struct RemoteWriters {
    exist: Arc<AtomicBool>,
    _task: AbortOnDropHandle<()>,
}

impl RemoteWriters {
    pub(super) fn watch(session: Arc<Session>, options: ClusterOptions) -> Self {
        let exist = Arc::new(AtomicBool::new(false));
        let task = task::spawn("the check for servers in other datacenters", watch(session, options, exist.clone()));
        Self { exist, _task: AbortOnDropHandle::new(task) }
    }

    pub(super) fn exist(&self) -> bool {
        self.exist.load(Ordering::Relaxed)
    }
}

async fn watch(session: Arc<Session>, options: ClusterOptions, exist: Arc<AtomicBool>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let Ok(found) = find(&session, &options).await else { continue };
        match (exist.swap(found.is_some(), Ordering::Relaxed), found) {
            (false, Some(datacenter)) => tracing::error!(
                datacenter,
                "servers are also writing in another datacenter, but cassandra_datacenters is \"single\", so writes \
                 can be lost: stop the servers of one datacenter"
            ),
            (true, None) => tracing::info!("no server in another datacenter is known to hold a lease any more"),
            _ => {}
        }
    }
}

/// Returns another datacenter in which a server holds a lease, according to the local replicas.
pub(super) async fn find(session: &Session, options: &ClusterOptions) -> Result<Option<String>, SessionError> {
    for datacenter in admin_statements::datacenters(session) {
        if datacenter != options.datacenter
            && admin_statements::leases(session, &options.keyspace, &datacenter).await?.iter().any(is_held)
        {
            return Ok(Some(datacenter));
        }
    }
    Ok(None)
}

pub(super) fn is_held((holder, bound, _): &LeaseRow) -> bool {
    holder.as_ref().is_some_and(|holder| *holder != RETIRED.to_be_bytes()) && *bound > microseconds_since_1970()
}
