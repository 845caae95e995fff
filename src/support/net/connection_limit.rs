//! Makes new connections wait at the connection limit, and reports who holds the open ones.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::caller::{Caller, Protocol};
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;
use crate::support::telemetry::rate_limit::RateLimit;

/// The number of addresses in a report.
const ADDRESSES_MAX: usize = 3;

/// Identifies a limit by the address of its semaphore, which several listeners may share.
type LimitId = usize;

struct Usage {
    /// The number of open connections from each address. The limits also bound the size of this map.
    open: BTreeMap<(LimitId, IpAddr), usize>,
    /// One entry for each listener whose next connection is waiting.
    blocked: Vec<(LimitId, Protocol)>,
}

fn usage() -> MutexGuard<'static, Usage> {
    static USAGE: Mutex<Usage> = Mutex::new(Usage { open: BTreeMap::new(), blocked: Vec::new() });
    USAGE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Usage {
    /// Lists the addresses with the most connections.
    fn top_addresses(&self, limit: LimitId) -> String {
        let mut top = Vec::new();
        for ((_, address), count) in self.open.iter().filter(|((id, _), _)| *id == limit) {
            let rank = (Reverse(count), address);
            top.insert(top.partition_point(|other| *other < rank), rank);
            top.truncate(ADDRESSES_MAX);
        }
        top.iter().map(|(Reverse(count), address)| format!("{count} from {address}")).collect::<Vec<_>>().join(", ")
    }
}

/// An open connection's share of a limit.
#[derive(Debug)]
pub(super) struct Slot {
    /// `None` for the control socket.
    holder: Option<(LimitId, IpAddr)>,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let Some(holder) = self.holder else { return };
        if let Entry::Occupied(mut count) = usage().open.entry(holder) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

/// Marks a listener as blocked until this is dropped.
struct Blocked((LimitId, Protocol));

impl Blocked {
    fn new(limit: LimitId, protocol: Protocol) -> Self {
        static LINES: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
        if let Some(suppressed) = LINES.admit_subject(protocol.name()) {
            let connections = usage().top_addresses(limit);
            tracing::warn!(
                door = protocol.name(),
                connections,
                suppressed,
                "the connection limit is reached, so new clients must wait"
            );
        }
        usage().blocked.push((limit, protocol));
        Self((limit, protocol))
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        let blocked = &mut usage().blocked;
        if let Some(index) = blocked.iter().position(|entry| *entry == self.0) {
            blocked.remove(index);
        }
    }
}

/// Waits until a connection fits within the limit. Returns `None` if the semaphore is closed.
pub(super) async fn acquire(permits: &Arc<Semaphore>, caller: Caller) -> Option<Slot> {
    let limit = Arc::as_ptr(permits).addr();
    let holder = caller.peer.map(|peer| (limit, peer.ip().to_canonical()));
    let permit = match permits.clone().try_acquire_owned() {
        Ok(permit) => permit,
        Err(_) => {
            let _blocked = holder.map(|_| Blocked::new(limit, caller.protocol));
            permits.clone().acquire_owned().await.ok()?
        }
    };
    if let Some(holder) = holder {
        *usage().open.entry(holder).or_default() += 1;
    }
    Some(Slot { holder, _permit: permit })
}

pub(crate) fn notices() -> Vec<Notice> {
    let usage = usage();
    let notice = |(limit, protocol): &(LimitId, Protocol)| {
        let key = if *protocol == Protocol::Grpc { "grpc_connections_max" } else { "connections_max" };
        Notice {
            name: format!("{} connections", protocol.name()),
            text: usage.top_addresses(*limit),
            problem: Some(format!("new clients wait because the limit is reached: close connections, or raise {key}")),
        }
    };
    usage.blocked.iter().map(notice).collect()
}

pub(crate) fn measures() -> [Measure; 3] {
    let usage = usage();
    [Protocol::Pbc, Protocol::Http, Protocol::Grpc].map(|protocol| {
        let is_blocked = usage.blocked.iter().any(|(_, blocked)| *blocked == protocol);
        Measure::labelled(&metrics::CONNECTIONS_BLOCKED, protocol.name(), is_blocked)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_addresses_with_the_most_open_connections_are_listed() {
        let permits = Arc::new(Semaphore::new(10));
        let top = || usage().top_addresses(Arc::as_ptr(&permits).addr());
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
