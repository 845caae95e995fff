//! The store that the configuration asks for.

use std::sync::Arc;
use std::time::Duration;

use super::cassandra::open_cassandra;
use super::clock_file;
use super::error::ServerError;
use super::machine::random;
use super::options::{map_options, store_options};
use crate::admin::config::{Config, Settings, StoreKind};
use crate::backup::archive::{Following, LineageFile};
use crate::domain::dot::{ActorId, Time};
use crate::store::FenceReason;
use crate::store::cassandra::CassandraStore;
use crate::store::embedded::{Backlog, Durability, EmbeddedStore, Idleness};
use crate::store::maps::MapStore;
use crate::store::{Control, Fence, Store, records};
use crate::support::fault;
use crate::support::receipt::Receipt;
use crate::support::telemetry::task::AbortOnDropHandle;

pub(super) struct OpenStore {
    kind: Kind,
    backlog: Option<Arc<Backlog>>,
    pub(super) lineage: Arc<LineageFile>,
    /// What it has noted as a standby, by the time that it was opened.
    pub(super) following: Option<Following>,
    /// It is closed while clients may not write.
    pub(super) fence: Arc<Fence>,
    /// The settings, if a shared store may have filled in omitted keys.
    pub(super) adopted: Option<Settings>,
    _clock_watcher: Option<AbortOnDropHandle<()>>,
}

enum Kind {
    Embedded(Arc<EmbeddedStore>),
    Cassandra(Arc<CassandraStore>),
}

impl OpenStore {
    /// `serves` tells a server from a command.
    pub(super) async fn open(settings: &Settings, idleness: Arc<Idleness>, serves: bool) -> Result<Self, ServerError> {
        let config = &settings.config;
        let fence = Arc::new(Fence::new(config.standby_stale_reads));
        let of_directory = Arc::new(Backlog::new(&config.data_dir, config.archive_backlog_bytes_max));
        let backlog = (!config.archive_url.is_empty()).then(|| of_directory.clone());
        // Writes pay for a fence only if it can ever be closed.
        let can_close = !serves || backlog.is_some() || !config.standby_of_archive.is_empty();
        let needed = if can_close { fence.clone() } else { Arc::default() };
        let mut adopted = None;
        let kind = match config.store {
            StoreKind::Embedded => {
                Kind::Embedded(Arc::new(open_embedded(config, idleness, backlog.clone())?.behind(needed)))
            }
            StoreKind::Cassandra => {
                let (store, settings) = open_cassandra(settings, serves).await?;
                adopted = Some(settings);
                Kind::Cassandra(Arc::new(store.behind(needed)))
            }
        };
        let lineage = match &kind {
            Kind::Embedded(store) => LineageFile::open(
                of_directory.dir(),
                store.identity(),
                store.position(),
                backlog.is_some(),
                random()? as u64,
            ),
            Kind::Cassandra(_) => LineageFile::absent(of_directory.dir()),
        };
        let last_use = match &kind {
            Kind::Embedded(store) => store.grant(Time(0)).ok().map(|grant| grant.after),
            Kind::Cassandra(store) => Some(store.last_use().await.map_err(ServerError::Cluster)?),
        };
        clock_file::load(&config.data_dir, last_use, matches!(kind, Kind::Cassandra(_)));
        let _clock_watcher = serves.then(|| clock_file::keep(&config.data_dir));
        let mut store =
            Self { kind, backlog, lineage: Arc::new(lineage), following: None, fence, adopted, _clock_watcher };
        let objects = store.objects();
        let following = objects.records().await.and_then(|stored| Following::find(&stored.records));
        store.following = following
            .map_err(|cause| ServerError::Engine { data_dir: config.data_dir.clone(), cause: cause.into() })?;
        let of_original = store.following.take_if(|following| !following.holds_for(objects.identity()));
        if serves && of_original.is_some_and(|following| following.is_resyncing && !following.is_promoted) {
            tracing::warn!(
                "this is a copy of a standby that was recovering from a gap: its objects are from different times"
            );
            // The record would prevent backups forever. After a failure, the next start tries again.
            drop(objects.put_record(records::STANDBY.into(), None, None, &mut Receipt::default()).await);
        }
        if store.following.as_ref().is_some_and(|following| !following.is_promoted) {
            store.fence.close(FenceReason::Standby);
            return Ok(store);
        }
        if store.lineage.is_replaced() {
            store.fence.close(FenceReason::Replaced);
        }
        // The log of a restored store must start at its branch point. If this fails, the shipper reports it.
        let is_unstarted = |it: &&Arc<Backlog>| it.state().shipped.is_none() && store.lineage.is_new_history();
        if let Some(backlog) = store.backlog.as_ref().filter(is_unstarted) {
            drop(backlog.begin());
        }
        Ok(store)
    }

    pub(super) fn objects(&self) -> Arc<dyn Store> {
        match &self.kind {
            Kind::Embedded(store) => store.clone(),
            Kind::Cassandra(store) => store.clone(),
        }
    }

    /// The store of the Atomix maps. A partition of them needs one writer, so a store of many servers keeps none.
    pub(super) fn maps(&self) -> Option<Arc<dyn MapStore>> {
        match &self.kind {
            Kind::Embedded(store) => Some(store.clone()),
            Kind::Cassandra(_) => None,
        }
    }

    /// What the shipper of an archive needs.
    pub(super) fn shipped(&self) -> Option<(Arc<EmbeddedStore>, Arc<Backlog>)> {
        let (Kind::Embedded(store), Some(backlog)) = (&self.kind, &self.backlog) else { return None };
        Some((store.clone(), backlog.clone()))
    }

    pub(super) async fn close(&self) {
        match &self.kind {
            // This blocks until all writes are durable. No other work needs the thread any more.
            Kind::Embedded(store) => store.close(),
            Kind::Cassandra(store) => {
                if let Err(error) = store.leave().await {
                    tracing::warn!(%error,
                        "cannot release this server's Cassandra slot; the slot becomes free when its lease expires"
                    );
                }
            }
        }
    }
}

/// Opens the store on its data directory. A new directory gets a random identity.
fn open_embedded(
    config: &Config,
    idleness: Arc<Idleness>,
    backlog: Option<Arc<Backlog>>,
) -> Result<EmbeddedStore, ServerError> {
    let mut options = store_options(config, ActorId(random()? as u64), idleness);
    if fault::is_planted("ack-before-disk") {
        options.durability = Durability::Relaxed(Duration::from_secs(60));
    }
    Ok(EmbeddedStore::open_for(options, Some(map_options(config).partitions), backlog)?)
}
