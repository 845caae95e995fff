//! Makes new connections wait at the connection limit, and reports who holds the open ones.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::caller::{Caller, Protocol};
use crate::support::sorting::DynSort;
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::registry::{self, Listed};
use crate::support::telemetry::{metrics, rate_limit};

/// The number of addresses in a report.
const ADDRESSES_MAX: usize = 3;

/// Identifies a limit by the address of its semaphore, which several listeners may share.
type LimitId = usize;

/// The limit and the address of an open connection.
#[derive(Clone)]
struct Holder(LimitId, IpAddr);

/// The limit and the protocol of a listener whose next connection is waiting.
#[derive(Clone)]
struct Blocked(LimitId, &'static str);

/// An open connection's share of a limit.
#[derive(Debug)]
pub(super) struct Slot {
    /// `None` for the control socket.
    _listed: Option<Listed>,
    _permit: OwnedSemaphorePermit,
}

/// Waits until a connection fits within the limit. Returns `None` if the semaphore is closed.
pub(super) async fn acquire(permits: &Arc<Semaphore>, caller: Caller) -> Option<Slot> {
    let limit = Arc::as_ptr(permits).addr();
    let permit = match permits.clone().try_acquire_owned() {
        Ok(permit) => permit,
        Err(_) => {
            let _blocked = caller.peer.map(|_| note_blocked(limit, caller.protocol.name()));
            permits.clone().acquire_owned().await.ok()?
        }
    };
    let listed = caller.peer.map(|peer| registry::add(Holder(limit, peer.ip().to_canonical())));
    Some(Slot { _listed: listed, _permit: permit })
}

fn note_blocked(limit: LimitId, protocol: &'static str) -> Listed {
    if let Some(suppressed) = rate_limit::admit(protocol) {
        let connections = top_addresses(limit);
        tracing::warn!(
            door = protocol,
            connections,
            suppressed,
            "the connection limit is reached, so new clients must wait"
        );
    }
    registry::add(Blocked(limit, protocol))
}

/// Lists the addresses with the most connections.
fn top_addresses(limit: LimitId) -> String {
    let mut counts = BTreeMap::<IpAddr, usize>::new();
    for Holder(_, address) in registry::entries::<Holder>().iter().filter(|it| it.0 == limit) {
        *counts.entry(*address).or_default() += 1;
    }
    let mut counts = Vec::from_iter(counts);
    counts.dyn_sort_by_key(|(address, count)| (Reverse(*count), *address));
    let top = counts.iter().take(ADDRESSES_MAX).map(|(address, count)| format!("{count} from {address}"));
    top.collect::<Vec<_>>().join(", ")
}

pub(crate) fn notices() -> Vec<Notice> {
    let notice = |Blocked(limit, protocol)| {
        let key = if protocol == Protocol::Grpc.name() { "grpc_connections_max" } else { "connections_max" };
        Notice {
            name: format!("{protocol} connections"),
            text: top_addresses(limit),
            problem: Some(format!("new clients wait because the limit is reached: close connections, or raise {key}")),
        }
    };
    registry::entries::<Blocked>().into_iter().map(notice).collect()
}

pub(crate) fn measures() -> [Measure; 3] {
    let blocked = registry::entries::<Blocked>();
    [Protocol::Pbc, Protocol::Http, Protocol::Grpc].map(|protocol| {
        let is_blocked = blocked.iter().any(|Blocked(_, blocked)| *blocked == protocol.name());
        Measure::labelled(&metrics::CONNECTIONS_BLOCKED, protocol.name(), is_blocked)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_addresses_with_the_most_open_connections_are_listed() {
        let permits = Arc::new(Semaphore::new(10));
        let top = || top_addresses(Arc::as_ptr(&permits).addr());
        let mut slots = Vec::new();
        for host in [4, 4, 4, 1, 2, 3, 3] {
            slots.push(
                acquire(&permits, Caller { protocol: Protocol::Pbc, peer: Some(([10, 0, 0, host], 1).into()) }).await,
            );
        }
        assert_eq!(top(), "3 from 10.0.0.4, 2 from 10.0.0.3, 1 from 10.0.0.1");
        slots.truncate(2);
        assert_eq!(top(), "2 from 10.0.0.4");
    }
}
