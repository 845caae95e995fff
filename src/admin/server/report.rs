//! Collects the health and the metrics of the server from its rooms.

use std::path::Path;

use futures_util::{FutureExt, TryFutureExt};

use super::descriptors::ConnectionLimits;
use super::disk_reader::DiskReader;
use super::standbys::Feeds;
use crate::admin::config::Config;
use crate::backup::archive::Roles;
use crate::backup::dump::last_backup_seconds;
use crate::engine::Engine;
use crate::engine::atomix::Maps;
use crate::group::Group;
use crate::search::Search;
use crate::support::net::{Budget, Protocol, connection_limit};
use crate::support::receipt::StoreError;
use crate::support::telemetry::health::{Health, Look, Notice};
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;
use crate::support::telemetry::report::Report;
use crate::support::telemetry::top::Top;
use crate::support::tls::TlsServer;
use crate::support::{disk_reads, wall_clock};

/// The parts of the server that have metrics.
pub(super) struct Parts {
    pub(super) engine: Engine,
    pub(super) maps: Option<Maps>,
    pub(super) tls: Option<TlsServer>,
    pub(super) budget: Budget,
    pub(super) feeds: Feeds,
    pub(super) group: Option<Group>,
    pub(super) archive: Roles,
    pub(super) search: Option<Search>,
}

impl Parts {
    /// The report on these parts.
    pub(super) fn into_report(self, config: &Config, limits: ConnectionLimits, writes_archive: bool) -> Report {
        let (engine, maps) = (self.engine.clone(), self.maps.clone());
        let store = move || engine.outage().map(|it| it.reason).or_else(|| Some(maps.as_ref()?.failure()?.to_string()));
        let mut checks: Vec<(_, Look)> = vec![("store", Box::new(store))];
        if let Some(group) = self.group.clone() {
            checks.push(("group", Box::new(move || group.status().problem)));
        }
        if writes_archive {
            let archive = self.archive.clone();
            checks.push(("primary", Box::new(move || archive.is_replaced().then(|| StoreError::Replaced.to_string()))));
        }
        let (group, archive, search) = (self.group.clone(), self.archive.clone(), self.search.clone());
        let health = Health::noting(checks, Box::new(move || group.as_ref().map(|group| group.status().summary())));
        let engine = self.engine.clone();
        // The archive's backlog is locked while it is being written.
        let archive_notices = DiskReader::new(move || archive.notices());
        health.notice_with(move || {
            archive_notices
                .get()
                .into_iter()
                .chain(connection_limit::notices())
                .chain(datacenter_notices(&engine))
                .chain(engine.index_notice())
                .chain(engine.key_notice())
                .chain(disk_reads::notice())
                .chain(wall_clock::notice())
                .chain(search.iter().flat_map(Search::notices))
                .collect()
        });
        let (group, archive) = (self.group.clone(), self.archive.clone());
        health.set_write_check(move || {
            archive.is_current_primary() && group.as_ref().is_none_or(|group| group.status().role == "primary")
        });
        let top = top(self.engine.clone());
        let archive = self.archive.clone();
        health.set_staleness_check(Box::new(move || archive.staleness()));
        let archive = self.archive.clone();
        let data_dir = config.data_dir.clone();
        let disk_measures = DiskReader::new(move || {
            let mut measures = archive.measures();
            measures.extend(disk(&data_dir).into_iter().flatten());
            measures.extend(last_backup_seconds(&data_dir).map(|at| Measure::new(&metrics::LAST_BACKUP, at)));
            measures
        });
        let connections_max =
            [(Protocol::Pbc, limits.riak), (Protocol::Http, limits.riak), (Protocol::Grpc, limits.grpc)];
        Report::new(health, move || {
            let mut measures = self.measures();
            measures.extend(disk_measures.get());
            measures.extend(connection_limit::measures());
            let of_protocol =
                |(protocol, max): (Protocol, usize)| Measure::labelled(&metrics::CONNECTIONS_MAX, protocol.name(), max);
            measures.extend(connections_max.map(of_protocol));
            measures
        })
        .with_top(top)
    }

    fn measures(&self) -> Vec<Measure> {
        let mut measures = self.engine.measures();
        measures.extend(self.maps.iter().flat_map(Maps::measures));
        measures.extend(self.engine.datacenters().into_iter().flat_map(|it| it.status().measures()));
        let has_conflict = self.engine.has_datacenter_conflict();
        measures.extend(has_conflict.map(|it| Measure::new(&metrics::CASSANDRA_DATACENTER_CONFLICT, it)));
        measures.push(wall_clock::measure());
        measures.extend(self.budget.measures());
        measures.extend(self.feeds.measures());
        measures.extend(self.search.iter().flat_map(Search::measures));
        measures.extend(self.group.iter().flat_map(|group| group.status().measures()));
        let expires_at = self.tls.as_ref().and_then(TlsServer::expires_at);
        measures.extend(expires_at.map(|at| Measure::new(&metrics::TLS_CERTIFICATE_EXPIRATION, at)));
        measures
    }
}

fn top(engine: Engine) -> Top {
    let is_shared = engine.is_shared();
    let estimate = move || Some(engine.estimate_bucket_sizes()?.map_err(|error| error.to_string()).boxed());
    Top::new(Box::new(estimate), is_shared)
}

fn datacenter_notices(engine: &Engine) -> Vec<Notice> {
    if engine.has_datacenter_conflict() == Some(true) {
        let problem = "another datacenter has taken over, so this server refuses writes: stop it";
        let (name, text) = ("datacenter mode".to_owned(), "single".to_owned());
        return vec![Notice { name, text, problem: Some(problem.to_owned()) }];
    }
    engine.datacenters().map(|it| it.status().notices()).unwrap_or_default()
}

/// The size and the free space of the data directory's file system.
fn disk(data_dir: &Path) -> Option<[Measure; 2]> {
    let disk = rustix::fs::statvfs(data_dir).ok()?;
    Some([
        Measure::new(&metrics::STORE_DISK_BYTES, disk.f_blocks.saturating_mul(disk.f_frsize)),
        // Without the space that only `root` may use.
        Measure::new(&metrics::STORE_DISK_FREE_BYTES, disk.f_bavail.saturating_mul(disk.f_frsize)),
    ])
}
