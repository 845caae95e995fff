//! The Cassandra cluster of the configuration: creates its tables, and opens the store.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;

use sysinfo::System;

use super::error::ServerError;
use super::guard::named;
use super::machine::random;
use super::options::cassandra_options;
use crate::admin::config::{
    ConditionScope, Config, ConfigError, Durability, Origin, SHARED_KEYS, Settings, StoreKind, WritingDatacenters,
    keyspace_by_n_val,
};
use crate::store::cassandra::schema::Schema;
use crate::store::cassandra::session::{CassandraSession, ClusterOptions, Datacenters, SessionError};
use crate::store::cassandra::setup::{self, SetupError};
use crate::store::cassandra::slots::{self, PLACE_FOLLOWS, SlotState};
use crate::store::cassandra::{Behaviour, CassandraOptions, CassandraStore, Checked, SystemClock, writing_datacenter};
use crate::store::{RecordStore, records};
use crate::support::receipt::StoreError;
use crate::support::text_file;
use crate::support::tls::{TlsClient, TlsClientFiles};

/// Connects to the cluster. Creates its tables first if the configuration says so. `serves` tells a server from a
/// command. Also returns the settings with the keyspace's values for the omitted keys.
pub(super) async fn open_cassandra(
    settings: &Settings,
    serves: bool,
) -> Result<(CassandraStore, Settings), ServerError> {
    let config = &settings.config;
    // The control socket is there.
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&config.data_dir)
        .map_err(|cause| ServerError::DataDir { data_dir: config.data_dir.clone(), cause })?;
    if !config.cassandra_replication.is_empty() {
        create_missing(settings).await?;
    }
    let open = |cluster: ClusterOptions, settings: &Settings| {
        let needs_sync = serves && settings.config.durability == Durability::Fsync;
        let behaviour = Behaviour { serves, ..behaviour(settings) };
        async move { setup::open_behaving(&ClusterOptions { needs_sync, ..cluster }, &behaviour).await }
    };
    let ((session, claims), settings) = adopting(settings, open).await?;
    let config = &settings.config;
    if config.cassandra_datacenters == WritingDatacenters::Local && !config.cassandra_quorum_floor {
        tracing::warn!("cassandra_quorum_floor = false has no effect with cassandra_datacenters = \"local\"");
    }
    let store = open_store(session, CassandraOptions { claims, ..cassandra_options(config, random()?) }).await?;
    // A standby keeps other servers away with the mark of a restore.
    let is_standby = serves && !config.standby_of_archive.is_empty();
    Ok((if is_standby { store } else { complete(store).await? }, settings))
}

/// Runs `open`. If the keyspace has another value for an omitted key, this runs it again with the keyspace's values.
async fn adopting<T, F: Future<Output = Result<T, SetupError>>>(
    settings: &Settings,
    open: impl Fn(ClusterOptions, &Settings) -> F,
) -> Result<(T, Settings), ServerError> {
    match open(cluster(&settings.config)?, settings).await {
        Err(SetupError::Session(SessionError::Differs { key, stored, .. }))
            if settings.origin(key) == Origin::Default =>
        {
            let unfit = |error: ConfigError| refused(SessionError::Unfit(error.to_string()).into());
            let adopted = stored.iter().filter(|(key, _)| settings.origin(key) == Origin::Default);
            let adopted: Vec<_> = adopted.map(|(key, value)| format!("{key} = {value:?}")).collect();
            tracing::info!("using the keyspace's shared settings: {}", adopted.join(", "));
            let settings = settings.adopting(&stored).map_err(unfit)?;
            Ok((open(cluster(&settings.config)?, &settings).await.map_err(refused)?, settings))
        }
        opened => Ok((opened.map_err(refused)?, settings.clone())),
    }
}

/// Connects to the cluster, unless it has only a part of a dump.
pub(crate) async fn connect_to_complete(settings: &Settings) -> Result<CassandraStore, ServerError> {
    complete(connect(settings).await?).await
}

async fn complete(store: CassandraStore) -> Result<CassandraStore, ServerError> {
    let stored = store.records().await.map_err(ServerError::Cluster)?.records;
    let reason = match [records::RESTORE, records::STANDBY].map(|name| records::find(&stored, name)) {
        [None, _] => return Ok(store),
        [Some(_), None] => {
            "a restore is in progress or was interrupted: run `ombak restore` again, or drop the keyspace"
        }
        [Some(_), Some(_)] => {
            "the keyspace is a standby and cannot accept writes: run `ombak promote` on the standby server (the \
             server configured with standby_of_archive)"
        }
    };
    store.leave().await.map_err(ServerError::Cluster)?;
    Err(ServerError::Cluster(StoreError::failed(reason)))
}

pub(crate) async fn connect(settings: &Settings) -> Result<CassandraStore, ServerError> {
    let (session, settings) = adopting(settings, |cluster, _| async move { setup::open(&cluster).await }).await?;
    open_store(session, cassandra_options(&settings.config, random()?)).await
}

async fn open_store(session: CassandraSession, options: CassandraOptions) -> Result<CassandraStore, ServerError> {
    CassandraStore::open(Arc::new(session), Arc::new(SystemClock), options).await.map_err(ServerError::Cluster)
}

/// The keys on which servers must agree, or else one of them would void a guarantee or delete the data of the others.
fn behaviour(settings: &Settings) -> Behaviour {
    let config = &settings.config;
    let is_set = settings.origin("cassandra_conditional") != Origin::Default;
    Behaviour {
        claims: is_set.then_some(config.cassandra_conditional == ConditionScope::Cluster),
        serves: true,
        keys: vec![
            ("cassandra_quorum_floor", config.cassandra_quorum_floor.to_string()),
            ("bucket_defaults_allow_mult", config.bucket_defaults_allow_mult.to_string()),
            ("bucket_defaults_last_write_wins", config.bucket_defaults_last_write_wins.to_string()),
            ("expire_after_ms_default", settings.config.expire_after_ms_default.to_string()),
            ("idempotency_retention_ms", settings.config.idempotency_retention_ms.to_string()),
        ],
    }
}

/// Creates the tables, and stores only the shared keys that are set explicitly. The sentences tell what has changed.
pub(crate) async fn apply_schema(settings: &Settings) -> Result<(bool, Vec<String>), ServerError> {
    let mut behaviour = behaviour(settings);
    behaviour.keys.retain(|(key, _)| settings.origin(key) != Origin::Default);
    let (cluster, tables) = (cluster(&settings.config)?, Tables::of(settings)?);
    let mut omitted = [&SHARED_KEYS[..], &["cassandra_replication"]].concat();
    omitted.retain(|key| settings.origin(key) == Origin::Default);
    setup::apply(&cluster, &tables.schema(), Some(&behaviour), &omitted).await.map_err(refused)
}

/// Creates the tables that are missing, and changes no setting of the cluster.
pub(crate) async fn create_missing(settings: &Settings) -> Result<bool, ServerError> {
    setup::create_missing(&cluster(&settings.config)?, &Tables::of(settings)?.schema()).await.map_err(refused)
}

/// The slots of the servers.
pub(crate) async fn slots(config: &Config) -> Result<Vec<SlotState>, ServerError> {
    slots::slots(&cluster(config)?).await.map_err(refused)
}

/// The slots, and the datacenters whose slots may be outdated because a datacenter is unreachable.
pub(crate) async fn list_slots(config: &Config) -> Result<(Vec<SlotState>, Vec<String>), ServerError> {
    slots::list(&cluster(config)?).await.map_err(refused)
}

/// Retires a slot of this datacenter. Returns `false` if there is no such slot, or a server has just changed it.
pub(crate) async fn retire_slot(settings: &Settings, number: u32) -> Result<bool, ServerError> {
    Ok(adopting(settings, |cluster, _| async move { slots::retire(&cluster, number).await }).await?.0)
}

/// Makes this datacenter the only one that may write.
pub(crate) async fn take_over(config: &Config, accepts_loss: bool) -> Result<(), ServerError> {
    writing_datacenter::take_over(&cluster(config)?, accepts_loss).await.map_err(|error| refused(error.into()))
}

/// Compares all objects with their names and index entries, and repairs the differences.
pub(crate) async fn check_cluster(settings: &Settings) -> Result<Checked, ServerError> {
    // A standby or a restore may repeat a write, whose index entries the check would have deleted for good.
    let store = connect_to_complete(settings).await?;
    let checked = store.check().await;
    store.leave().await.map_err(ServerError::Cluster)?;
    checked.map_err(ServerError::Cluster)
}

/// What a [`Schema`] borrows.
pub(crate) struct Tables {
    keyspace: String,
    replication: String,
    keyspaces_by_replicas: Vec<(u32, String)>,
    settings: Vec<(&'static str, u64)>,
    identity: u64,
}

impl Tables {
    pub(crate) fn of(given: &Settings) -> Result<Self, ServerError> {
        let config = &given.config;
        Ok(Self {
            keyspace: config.cassandra_keyspace.clone(),
            replication: replication(config),
            keyspaces_by_replicas: keyspaces_by_replicas(config),
            settings: [settings(config)?, vec![behaviour(given).first_setting()]].concat(),
            identity: random()? as u64,
        })
    }

    pub(crate) fn schema(&self) -> Schema<'_> {
        let Self { keyspace, replication, keyspaces_by_replicas, settings, identity } = self;
        Schema { keyspace, replication, keyspaces_by_replicas, settings, identity: *identity }
    }
}

fn keyspaces_by_replicas(config: &Config) -> Vec<(u32, String)> {
    let entries = config.cassandra_keyspaces_by_n_val.iter().filter_map(|entry| keyspace_by_n_val(entry));
    entries.map(|(n_val, keyspace)| (n_val, keyspace.to_owned())).collect()
}

/// The replicas from the configuration, or three in the server's datacenter.
fn replication(config: &Config) -> String {
    match &config.cassandra_replication[..] {
        "" => format!("'{}': 3", config.cassandra_datacenter),
        given => given.to_owned(),
    }
}

fn settings(config: &Config) -> Result<Vec<(&'static str, u64)>, ServerError> {
    match config.store {
        StoreKind::Cassandra => Ok(cassandra_options(config, 0).settings()),
        StoreKind::Embedded => Err(ServerError::NoCluster),
    }
}

pub(super) fn cluster(config: &Config) -> Result<ClusterOptions, ServerError> {
    let login = named(&config.cassandra_password_file).map(|path| {
        let password = read_password(&path)?;
        Ok::<_, ServerError>((config.cassandra_username.clone(), password))
    });
    let certificate = named(&config.cassandra_tls_certificate_file).zip(named(&config.cassandra_tls_key_file));
    let tls = named(&config.cassandra_tls_ca_file).map(|authorities| {
        let files = TlsClientFiles { authorities: Some(authorities), certificate };
        Ok::<_, ServerError>(TlsClient::new(&files)?.context())
    });
    Ok(ClusterOptions {
        contact_points: config.cassandra_contact_points.clone(),
        datacenter: config.cassandra_datacenter.clone(),
        keyspace: config.cassandra_keyspace.clone(),
        keyspaces_by_replicas: keyspaces_by_replicas(config),
        datacenters: match config.cassandra_datacenters {
            WritingDatacenters::Single => Datacenters::Single,
            WritingDatacenters::Each => Datacenters::Each,
            WritingDatacenters::Local => Datacenters::Local,
        },
        login: login.transpose()?,
        tls: tls.transpose()?,
        server_name: server_name(config),
        settings: settings(config)?,
        needs_sync: false,
        silence_max: cassandra_options(config, 0).write_deadline * 2 / 5,
    })
}

/// The name of this server and its place. Many servers may have the same `node_name`, but those of one host have their own
/// data directories.
fn server_name(config: &Config) -> String {
    let (host, listen) = (System::host_name().unwrap_or_default(), config.pbc_listen.join(", "));
    let data_dir = std::path::absolute(&config.data_dir).unwrap_or_else(|_| config.data_dir.clone());
    format!("{}{PLACE_FOLLOWS}{host} ({listen}; {})", config.node_name, data_dir.display())
}

fn read_password(path: &Path) -> Result<String, ServerError> {
    let password = text_file::read_secret(path);
    let password = password.map_err(|cause| ServerError::PasswordFile { path: path.to_owned(), cause })?;
    Ok(password.trim_end().to_owned())
}

fn refused(error: SetupError) -> ServerError {
    ServerError::Session(Box::new(error))
}
