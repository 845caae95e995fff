//! Job: build the parts of a server, start them, and stop them in the reverse order.
//! Knows: every module and the configuration.
//! Must not know: what requests mean.

pub(crate) mod archive;
pub(crate) mod cassandra;
mod clock_file;
mod declared_types;
mod descriptors;
mod disk_reader;
mod error;
mod front_ends;
mod group;
mod guard;
mod host;
mod machine;
mod offline;
pub(crate) mod options;
mod preflight;
mod report;
pub(crate) mod restore;
mod sockets;
mod standbys;
mod stores;
mod testing;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use sd_notify::NotifyState;
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::archive::{Archives, Opening, Running, disconnect_when_replaced};
use self::declared_types::DeclaredTypes;
use self::front_ends::FrontEnds;
use self::guard::Guard;
use self::host::Host;
use self::options::{engine_options, map_options};
use self::preflight::Preflight;
use crate::admin::config::{Config, Settings};
use crate::engine::atomix::Maps;
use crate::engine::{Engine, EngineOptions, SearchSettings};
use crate::search::{Search, SearchOptions};
use crate::store::SEARCH_DIR;
use crate::store::maps::MapStore;
use crate::support::telemetry::registry;

pub(crate) use self::cassandra::{check_cluster, retire_slot, take_over};
pub use self::error::ServerError;
pub(crate) use self::offline::with_engine;
pub(crate) use self::preflight::check_config;
pub use self::testing::TestServer;
pub(crate) use crate::store::cassandra::schema::Release;
pub use crate::store::embedded::Idleness;

/// Runs the server until a signal stops it.
///
/// The threads of the runtime must tell `idleness` when they rest and when they go on.
///
/// # Errors
/// When the server cannot start.
pub async fn serve(settings: &Settings, idleness: Arc<Idleness>) -> Result<(), ServerError> {
    let host = Host::process().map_err(ServerError::Signals)?;
    guard::hide_memory();
    serve_for(host, settings, idleness).await
}

/// The threads for a server, which tell the `Idleness` when they rest.
pub(crate) fn runtime(config: &Config) -> io::Result<(Runtime, Arc<Idleness>)> {
    let threads = match config.worker_threads {
        0 => std::thread::available_parallelism().map_or(1, usize::from),
        threads => threads,
    };
    let idleness = Arc::new(Idleness::new(threads));
    let (resting, rising) = (idleness.clone(), idleness.clone());
    let registry = registry::current();
    let runtime = Builder::new_multi_thread()
        .on_thread_start(move || registry::join(registry.clone()))
        .worker_threads(threads)
        // With small batches of events, the work is spread over the threads sooner.
        .max_io_events_per_tick(32)
        .on_thread_park(move || resting.rest())
        .on_thread_unpark(move || rising.rise())
        .enable_all()
        .build();
    Ok((runtime.map_err(|error| io::Error::other(format!("cannot start the worker threads: {error}")))?, idleness))
}

async fn serve_for(mut host: Host, settings: &Settings, idleness: Arc<Idleness>) -> Result<(), ServerError> {
    let config = &settings.config;
    let mut warnings = Vec::new();
    let types = DeclaredTypes::read(settings, &mut warnings)?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    let (etcd, archives) = (group::etcd_options(settings)?, Archives::of(settings)?);
    let Preflight { files, sockets, limits } = Preflight::run(settings).await?;
    guard::create_data_dir(&config.data_dir);
    let (opening, is_embedded) = (Opening::new(&archives, settings), matches!(host, Host::Program { .. }));
    let store = tokio::select! {
        biased;
        store = opening.open(&idleness, is_embedded) => store?,
        // Restoring an empty store may take long.
        () = host.stop(), if !archives.is_empty() => return Ok(()),
    };
    let settings = store.adopted.as_ref().unwrap_or(settings);
    let config = &settings.config;
    let archiving = Running::start(archives, settings, &store).await?;
    // The ready-made types come with the declared ones.
    let options = EngineOptions { create_default_types: false, ..engine_options(config) };
    let engine = Engine::start(store.objects(), options);
    let engine = engine.await.map_err(|cause| ServerError::Engine { data_dir: config.data_dir.clone(), cause })?;
    let search = open_search(settings, &engine);
    let is_fenced = store.fence.cause().is_some();
    if !is_fenced && let Err(error) = types.create(engine.buckets(), config).await {
        store.close().await;
        return Err(error);
    }
    if !is_fenced {
        drop(archiving.roles.types_made.set(None));
        // Doing this now lets a later update succeed during a partition. After a failure, that update tries again.
        drop(engine.prepare_marks().await);
    }
    let maps = start_maps(store.maps(), config).await?;
    let guard = Guard::new(settings, files, store.objects()).await?;
    if sockets.grpc.is_some() {
        guard.warn_of_plain_grpc(settings);
    }
    let group = group::open(settings, maps.as_ref(), etcd, sockets.grpc.as_ref().map(|grpc| grpc.address)).await?;
    let logins = guard.logins.clone();
    archiving.attach(settings, &store, (&engine, maps.as_ref(), &guard.security)).await;
    let parts = (maps.clone(), group.clone(), archiving.roles.clone(), search.clone());
    let clients = sockets.clients();
    let mut front_ends = FrontEnds::open(settings, sockets, limits, engine.clone(), parts, guard)?;
    let following = search.map(|search| search.follow());
    host.announce(&mut front_ends, group::announcement(settings));

    let stopping = CancellationToken::new();
    let health = front_ends.health();
    let mut serving = front_ends.serve(&stopping);
    let mut member = group.map(|group| group::run(settings, &group, logins));
    host.tell_systemd(NotifyState::Ready);
    let served = async {
        let ended = tokio::select! {
            () = host.stop() => Ok(()),
            error = group::failed(settings, member.as_mut()) => Err(error),
        };
        health.stop();
        host.tell_systemd(NotifyState::Stopping);
        if let Some(member) = &mut member {
            member.hand_over().await;
        }
        if config.shutdown_delay_ms > 0 && ended.is_ok() {
            // Load balancers need this time to notice, and their clients are served until then.
            tracing::info!(delay_ms = config.shutdown_delay_ms, "shutdown requested: readiness checks now fail");
            tokio::select! {
                () = sleep(Duration::from_millis(config.shutdown_delay_ms.into())) => {}
                () = host.stop() => {}
            }
        }
        tracing::info!("stopping: no longer accepting requests; send a second signal to stop immediately");
        stopping.cancel();
        tokio::select! {
            () = serving.end() => {}
            () = host.stop() => tracing::warn!("stopped immediately"),
        }
        ended
    };
    let ended = tokio::select! {
        ended = served => ended,
        never = disconnect_when_replaced(&archiving.roles, &clients) => match never {},
        // A promotion waits for this, also one that ends during a stop.
        never = types.create_once_open(&store.fence, engine.buckets(), config, &archiving.roles.types_made), if is_fenced => match never {},
    };
    if let Some(following) = following {
        following.stop().await;
    }
    drop((member, engine));
    if let Some(maps) = maps {
        maps.close().await;
    }
    archiving.finish(host.stop()).await;
    store.close().await;
    ended
}

/// `None` if search is off.
fn open_search(settings: &Settings, engine: &Engine) -> Option<Search> {
    let config = &settings.config;
    let retention = Duration::from_millis(config.search_retention_ms);
    engine.buckets().set_search(SearchSettings { is_on: config.search, retention });
    let (dir, wait) = (config.data_dir.join(SEARCH_DIR), Duration::from_millis(config.search_wait_ms.into()));
    config.search.then(|| Search::new(engine.clone(), SearchOptions { dir, wait }))
}

/// Starts the Atomix maps if the store has any.
async fn start_maps(store: Option<Arc<dyn MapStore>>, config: &Config) -> Result<Option<Maps>, ServerError> {
    let Some(store) = store else { return Ok(None) };
    let maps = Maps::start(store, map_options(config)).await;
    maps.map(Some).map_err(|cause| ServerError::Maps { data_dir: config.data_dir.clone(), cause })
}
