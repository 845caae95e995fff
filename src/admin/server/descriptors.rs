//! Divides the file descriptors of the process among the store and the connections of all listeners.

use std::io;

use super::error::ServerError;
use super::sockets::Sockets;
use crate::admin::config::{Settings, StoreKind};
use crate::admin::control::ControlServer;
use crate::backup::archive::Storage;
use crate::store::embedded::{OpenError, open_files_max};

/// The greatest number of connections to the listener for health and metrics.
const METRICS_CONNECTIONS_MAX: usize = 64;

/// Descriptors for the control socket, a collector of spans, and files that are read now and then, like certificates.
const SPARE: usize = 16;

/// A connection to the control socket may have a second one, to a standby.
const PER_CONTROL_CONNECTION: usize = 2;

/// The most descriptors that are kept for connections to the nodes of a cluster.
const FOR_CLUSTER_MAX: usize = 1000;

/// The connections that are served at once. Each group has its own, so that none can keep the others out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ConnectionLimits {
    /// For Riak's protocol, HTTP and HTTPS together.
    pub(super) riak: usize,
    pub(super) grpc: usize,
    pub(super) metrics: usize,
    pub(super) control: usize,
}

impl ConnectionLimits {
    /// Raises the limit on open files as far as the system allows, and lowers the configured limits until they fit.
    ///
    /// # Errors
    /// When not even one connection of each group fits.
    pub(super) fn new(settings: &Settings, sockets: &Sockets) -> Result<Self, ServerError> {
        let config = &settings.config;
        let wanted = Self {
            riak: config.connections_max,
            grpc: if sockets.grpc.is_some() { config.grpc_connections_max } else { 0 },
            metrics: if sockets.metrics.is_some() { METRICS_CONNECTIONS_MAX } else { 0 },
            control: ControlServer::CONNECTIONS_MAX,
        };
        let refused = |error| OpenError::Io { dir: config.data_dir.clone(), error };
        let limit = rlimit::increase_nofile_limit(u64::MAX).or_else(|_| rlimit::Resource::NOFILE.get_soft());
        let limit = usize::try_from(limit.map_err(refused)?).unwrap_or(usize::MAX);
        let for_store = match config.store {
            StoreKind::Embedded => usize::try_from(open_files_max()).unwrap_or(usize::MAX),
            StoreKind::Cassandra => FOR_CLUSTER_MAX.min(limit / 2),
        };
        let for_downloads = if settings.config.standby_of_archive.is_empty() { 0 } else { Storage::descriptors_max() };
        // The parent process may have passed on any number of them.
        let open = std::fs::read_dir("/dev/fd").map_or(SPARE + sockets.count(), Iterator::count);
        // Each listener also holds one connection that waits for its turn.
        let free = limit.saturating_sub(for_store).saturating_sub(open + sockets.count() + for_downloads + SPARE);
        let too_few = format!("the system allows only {limit} open files (`ulimit -n`)");
        let limits = wanted.within(free).ok_or_else(|| refused(io::Error::other(too_few.clone())))?;
        if limits != wanted {
            tracing::warn!(
                connections_max = limits.riak,
                grpc_connections_max = limits.grpc,
                "{too_few}, which is too few for the configured connection limits. The server has lowered those \
                 limits, so fewer connections are served at a time and additional connections wait. Raise `ulimit \
                 -n` to use the configured limits"
            );
        }
        Ok(limits)
    }

    fn descriptors(self) -> usize {
        self.riak + self.grpc + self.metrics + self.control * PER_CONTROL_CONNECTION
    }

    /// Limits that need at most `free` descriptors. Operators get a small part first. Clients share the rest in the
    /// ratio of their limits.
    fn within(self, free: usize) -> Option<Self> {
        if self.descriptors() <= free {
            return Some(self);
        }
        let few = (free / 16).max(1);
        let operators = Self { riak: 0, grpc: 0, metrics: self.metrics.min(few), control: self.control.min(few) };
        let left = free.checked_sub(operators.descriptors())?;
        let grpc = self.grpc.min((left.saturating_mul(self.grpc) / (self.riak + self.grpc).max(1)).max(1));
        let riak = self.riak.min(left.checked_sub(grpc)?);
        (riak > 0).then_some(Self { riak, grpc, ..operators })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_groups_fit_and_none_is_left_out() {
        for (riak, grpc, metrics) in [(10_000, 1000, 64), (10_000, 0, 0), (1, 10_000, 0), (10_000, 1, 64), (1, 1, 64)] {
            let wanted = ConnectionLimits { riak, grpc, metrics, control: 32 };
            assert_eq!(wanted.within(2), None);
            assert_eq!(wanted.within(wanted.descriptors()), Some(wanted));
            for free in 5..wanted.descriptors() {
                let got = wanted.within(free).unwrap();
                assert!(got.descriptors() <= free, "{got:?} in {free}");
                for (group, most) in [(got.riak, riak), (got.grpc, grpc), (got.metrics, metrics), (got.control, 32)] {
                    assert!((most.min(1)..=most).contains(&group), "{got:?} in {free}");
                }
            }
        }
    }
}
