//! Starts and stops the server's role as a primary or a standby of an archive.

mod config;
mod disconnect;
mod opening;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::timeout;

use self::config::{endpoint, interval, map_choice, storage_at};
use super::error::ServerError;
use super::restore::{CASSANDRA_WRITES_MAX, block_bytes_max, settling_time};
use super::stores::OpenStore;
use crate::admin::config::{Settings, StoreKind, parse_history};
use crate::backup::archive::{Applier, Options, Replay, Replica, Roles, Shipper, ShipperOptions};
use crate::backup::dump::Target;
use crate::engine::Engine;
use crate::engine::atomix::Maps;
use crate::security::Security;
use crate::support::telemetry::task::{self, AbortOnDropHandle};

pub(super) use self::config::Archives;
pub(crate) use self::config::storage;
pub(super) use self::disconnect::disconnect_when_replaced;
pub(super) use self::opening::Opening;

/// How long a stopping server waits for the archive to receive the last writes.
const LAST_WRITES_TIME: Duration = Duration::from_secs(5);

/// The role ends when this is dropped.
pub(super) struct Running {
    pub(super) roles: Roles,
    task: AbortOnDropHandle<()>,
}

impl Running {
    /// Starts the role. A primary first checks whether it was replaced, so call this before anything writes to the store.
    pub(super) async fn start(archives: Archives, settings: &Settings, store: &OpenStore) -> Result<Self, ServerError> {
        let (Archives { written, followed, origin }, config) = (archives, &settings.config);
        let shipper = written.as_ref().zip(store.shipped()).map(|(storage, (embedded, backlog))| {
            let options = ShipperOptions {
                url: storage.url().to_owned(),
                interval: interval(settings),
                retention: Duration::from_millis(config.archive_retention_ms),
                base_interval: Duration::from_millis(config.archive_base_interval_ms),
                data_dir: settings.config.data_dir.clone(),
                origin: origin.clone(),
            };
            Shipper::new(embedded, backlog, store.fence.clone(), store.lineage.clone(), options)
        });
        let mut left_archives = BTreeMap::new();
        for left in store.lineage.note_archive(written.as_ref()) {
            if !left.is_confirmed {
                tracing::warn!(
                    url = left.name(),
                    "this server no longer writes to its former archive: see `ombak status`"
                );
            }
            let storage = storage_at(settings, &left.url, &left.endpoint.clone().unwrap_or_else(|| endpoint(settings)));
            left_archives.insert(left.name(), storage);
        }
        let options = Options {
            left_archives,
            interval: interval(settings),
            origin,
            preferred_history: parse_history(&config.standby_of_history).ok(),
            allows_empty_start: config.archive_allow_empty_start,
            is_partial_standby: config.standby_without_atomix_maps,
        };
        let replica = Replica::new(store.objects(), store.fence.clone(), store.lineage.clone(), shipper);
        let (roles, role) = Roles::new(replica, (written, followed), options, store.following.clone());
        let task = AbortOnDropHandle::new(task::spawn("the archive", role));
        roles.check_before_writing().await.map_err(|error| ServerError::Archive(error.to_string()))?;
        Ok(Self { roles, task })
    }

    /// Lets the role upload and apply writes.
    pub(super) async fn attach(
        &self,
        settings: &Settings,
        store: &OpenStore,
        (engine, maps, security): (&Engine, Option<&Maps>, &Security),
    ) {
        let (config, is_shared) = (&settings.config, settings.config.store == StoreKind::Cassandra);
        if settings.config.archive_url.is_empty() && settings.config.standby_of_archive.is_empty() {
            return;
        }
        let writes_max = if is_shared { CASSANDRA_WRITES_MAX } else { 1 };
        let target = Target::new(store.objects(), engine.loader(), writes_max, false);
        let applier = Applier {
            replay: Replay::new(target, map_choice(settings).target(store.maps(), config), is_shared),
            settling_time: if is_shared { settling_time(config) } else { Duration::ZERO },
            block_bytes_max: block_bytes_max(config),
            data_dir: config.data_dir.clone(),
            engine: engine.clone(),
            maps: maps.cloned(),
            security: security.clone(),
        };
        self.roles.attach(applier).await;
    }

    /// Gives the archive some time to receive the last writes.
    pub(super) async fn finish(self, interrupt: impl Future<Output = ()>) {
        let is_finished = tokio::select! {
            biased;
            stopped = timeout(LAST_WRITES_TIME, self.roles.stop()) => stopped.is_ok(),
            () = interrupt => false,
        };
        if !is_finished {
            self.roles.report_unarchived_writes();
            tracing::warn!("the archive may lack the last writes until the next start");
        }
        // Otherwise the task would see the store or the runtime end, and report that as a failure.
        self.task.abort();
        drop(self.task.await);
    }
}
