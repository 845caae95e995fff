//! Creates the tables. When a server starts, this checks that the cluster's options are safe, since an operator may have
//! changed them.

use std::collections::HashMap;

use scylla::client::session::Session;
use thiserror::Error;

use super::database::DatabaseError;
use super::driver::admin_statements::{self, ask, idempotent, microseconds_since_1970, release, rows};
use super::driver::connection::{ClusterOptions, Connection, Datacenters, SessionError, connect, connect_locally};
use super::driver::errors::{strange, told};
use super::driver::values::NO_VALUES;
use super::schema::{self, FoundColumn, FoundTable, MISSING, Release, SCHEMA_VERSION, Schema};
use super::session::CassandraSession;
use super::settings::{self, Behaviour};
use super::{objections, writing_datacenter};

/// With fewer replicas, servers cannot write while a node is down.
const REPLICAS_MIN: u32 = 3;
/// The manual asks for a repair each week, and tombstones must outlast that.
const GC_GRACE_SECONDS_MIN: i32 = 7 * 24 * 3600;

/// Why a server does not use a cluster.
#[derive(Debug, Error)]
pub enum SetupError {
    /// The cluster cannot be reached, or does not answer.
    #[error(transparent)]
    Session(#[from] SessionError),
    /// The cluster has no such datacenter.
    #[error("the cluster has no datacenter {wanted}. Available datacenters: {}", found.join(", "))]
    Datacenter {
        /// The one in the configuration.
        wanted: String,
        /// The datacenters of the cluster.
        found: Vec<String>,
    },
    /// The keyspace is missing or has no tables, or they are incomplete.
    #[error("the keyspace {keyspace} has no Ombak tables: run `ombak cassandra schema --apply`")]
    NoTables { keyspace: String },
    /// The keyspace has options with which data would be lost.
    #[error("the keyspace {keyspace} cannot be used: {fault}")]
    Keyspace {
        /// Its name.
        keyspace: String,
        /// What is wrong with it.
        fault: &'static str,
    },
    /// A table has options with which data would be lost.
    #[error("the table {keyspace}.{table} cannot be used: {fault}")]
    Table {
        keyspace: String,
        /// Its name.
        table: &'static str,
        /// What is wrong with it.
        fault: &'static str,
    },
    /// The tables have the version of another release.
    #[error("the tables have version {found}, but this release needs version {SCHEMA_VERSION}")]
    Version {
        /// What they say.
        found: String,
    },
    /// The database refuses the timestamps of writes, or replaces them.
    #[error("the cluster does not preserve write timestamps: {reason}")]
    Times {
        /// The database's answer.
        reason: String,
    },
}

impl From<DatabaseError> for SetupError {
    fn from(error: DatabaseError) -> Self {
        Self::Session(error.into())
    }
}

/// Creates the tables that are missing. Returns `false` if all exist. Only one process may do this at a time.
///
/// From then on, servers need the datacenters and the further keyspaces of these options.
///
/// # Errors
/// When the database cannot be reached, or refuses.
pub async fn create_schema(options: &ClusterOptions, schema: &Schema<'_>) -> Result<bool, SetupError> {
    Ok(apply(options, schema, None, &[]).await?.0)
}

/// Does the same, and also changes the behaviour that servers need. The sentences tell what has changed.
/// The `omitted` configuration keys keep their stored values.
pub(crate) async fn apply(
    options: &ClusterOptions,
    schema: &Schema<'_>,
    behaviour: Option<&Behaviour>,
    omitted: &[&str],
) -> Result<(bool, Vec<String>), SetupError> {
    let session = connect_locally(options).await?;
    let creates = create(&session, options, schema).await?;
    shorten_waits(&session, schema).await?;
    let mut told = settings::change(&session, options, behaviour, omitted).await?;
    if !omitted.contains(&"cassandra_replication")
        && let Ok(found) = replication(&session, schema.keyspace, &options.datacenter).await
        && schema::replicas_in(schema.replication).any(|(name, wanted)| found.get(name) != Some(&wanted.to_string()))
    {
        told.push(
            "the keyspace's replication differs from cassandra_replication: change it with ALTER KEYSPACE".into(),
        );
    }
    Ok((creates, told))
}

/// Gives [`schema::SPECULATIVE_RETRY`] to the tables of earlier releases, unless an operator has chosen a value.
async fn shorten_waits(session: &Session, schema: &Schema<'_>) -> Result<(), SessionError> {
    let question = "SELECT table_name, speculative_retry FROM system_schema.tables WHERE keyspace_name = ?";
    for keyspace in schema.keyspaces_by_replicas.iter().map(|(_, name)| &name[..]).chain([schema.keyspace]) {
        for (table, policy) in rows::<(String, String)>(session, question, (keyspace,)).await? {
            if policy.starts_with("99") && schema::has_table(&table) {
                let statement = format!("ALTER TABLE {keyspace}.{table} WITH {}", schema::SPECULATIVE_RETRY);
                session.query_unpaged(statement, NO_VALUES).await.map_err(told)?;
            }
        }
    }
    Ok(())
}

/// Like [`create_schema`], but it changes no setting. This is for a server that starts.
pub(crate) async fn create_missing(options: &ClusterOptions, schema: &Schema<'_>) -> Result<bool, SetupError> {
    create(&connect_locally(options).await?, options, schema).await
}

async fn create(session: &Session, options: &ClusterOptions, schema: &Schema<'_>) -> Result<bool, SetupError> {
    check_datacenter(session, &options.datacenter)?;
    let release = release(session).await?;
    let mut statements = Vec::new();
    for (replicas, keyspace) in schema.keyspaces_by_replicas {
        let fault = schema::fault_of(&tables(session, keyspace, release).await?, false);
        if fault.is_some_and(|(_, fault)| fault == MISSING) {
            statements.extend(schema.further_statements(*replicas, keyspace, release));
        }
    }
    if schema_version(session, schema.keyspace).await?.is_none() {
        check_nodes(session, &options.datacenter, schema).await?;
        statements.extend(schema.statements(release));
    }
    if statements.is_empty() {
        return Ok(false);
    }
    // The driver awaits schema agreement only among connected nodes, and the first rows need the tables everywhere.
    let unfiltered = if options.datacenters == Datacenters::Local { Some(connect(options).await?) } else { None };
    let session = unfiltered.as_ref().unwrap_or(session);
    for statement in statements {
        // Two nodes must not create a table at the same time, so this is sent once.
        session.query_unpaged(statement, NO_VALUES).await.map_err(told)?;
    }
    Ok(true)
}

/// Refuses to create tables that could never have a quorum.
async fn check_nodes(session: &Session, datacenter: &str, schema: &Schema<'_>) -> Result<(), SetupError> {
    let (keyspace, state) = (schema.keyspace, session.get_cluster_state());
    let nodes = state.get_nodes_info().iter().filter(|node| node.datacenter.as_deref() == Some(datacenter)).count();
    let (replicas, advice) = match replication(session, keyspace, datacenter).await {
        Ok(found) => (
            found.get(datacenter).and_then(|replicas| replicas.parse().ok()),
            "alter or drop the keyspace. Changing cassandra_replication does not affect an existing keyspace",
        ),
        Err(SetupError::Keyspace { .. }) => (
            schema::replicas_in(schema.replication)
                .find_map(|(name, replicas)| (name == datacenter).then_some(replicas)),
            "reduce cassandra_replication",
        ),
        Err(error) => return Err(error),
    };
    let replicas = replicas.unwrap_or_default();
    if nodes > replicas as usize / 2 {
        return Ok(());
    }
    let reason = format!(
        "the keyspace {keyspace} cannot have {replicas} replicas on {nodes} node(s) of {datacenter}: add nodes, or {advice}"
    );
    Err(DatabaseError::Refused { reason }.into())
}

/// Connects to a cluster that has the tables, and checks its options.
///
/// # Errors
/// When the cluster cannot be reached, would lose data, or does not fit the configuration.
pub async fn open(options: &ClusterOptions) -> Result<CassandraSession, SetupError> {
    let connection = Connection::open(options).await?;
    let identity = check(&connection.session, options, None).await?;
    Ok(CassandraSession::new(connection, options, identity).await?)
}

/// Does the same for a server or a command, whose behaviour must fit too. Also returns whether it must claim objects.
pub(crate) async fn open_behaving(
    options: &ClusterOptions,
    behaviour: &Behaviour,
) -> Result<(CassandraSession, bool), SetupError> {
    let connection = Connection::open(options).await?;
    let session = &*connection.session;
    let identity = check(session, options, Some(behaviour)).await?;
    let claims = settings::claims(session, &options.keyspace, behaviour).await?;
    if options.datacenters == Datacenters::Local && behaviour.serves && !claims {
        tracing::warn!(
            "cassandra_conditional is \"server\": conditional writes do not exclude those of \
             other servers or datacenters"
        );
    }
    Ok((CassandraSession::new(connection, options, identity).await?, claims))
}

/// The version of the tables, if they are complete.
async fn schema_version(session: &Session, keyspace: &str) -> Result<Option<String>, SessionError> {
    if settings::exist(session, keyspace).await? {
        settings::read(session, keyspace, "schema_version").await
    } else {
        Ok(None)
    }
}

/// Refuses a cluster that would lose data, and warns about risky options. Returns the number that identifies the cluster.
async fn check(session: &Session, options: &ClusterOptions, behaviour: Option<&Behaviour>) -> Result<u64, SetupError> {
    let ClusterOptions { keyspace, datacenter, .. } = options;
    check_datacenter(session, datacenter)?;
    let no_tables = || SetupError::NoTables { keyspace: keyspace.clone() };
    let found = schema_version(session, keyspace).await?.ok_or_else(no_tables)?;
    if found != SCHEMA_VERSION.to_string() {
        return Err(SetupError::Version { found });
    }
    let identity = settings::read(session, keyspace, "cluster_id").await?;
    let identity = identity.and_then(|identity| identity.parse().ok()).ok_or_else(no_tables)?;
    let release = release(session).await?;
    let further = options.keyspaces_by_replicas.iter().map(|(_, keyspace)| keyspace);
    for name in [keyspace].into_iter().chain(further) {
        let replication = replication(session, name, datacenter).await?;
        let is_main = name == keyspace;
        let tables = tables(session, name, release).await?;
        if let Some((table, fault)) = schema::fault_of(&tables, is_main) {
            return Err(SetupError::Table { keyspace: name.clone(), table, fault });
        }
        for table in tables.iter().filter(|table| table.gc_grace_seconds < GC_GRACE_SECONDS_MIN) {
            tracing::warn!(
                keyspace = name,
                table = table.name,
                gc_grace_seconds = table.gc_grace_seconds,
                "tombstones are kept for less than seven days: run repairs within gc_grace_seconds, or deleted data \
                 can come back"
            );
        }
        if is_main {
            warn_of_replicas(&replication, options);
        }
    }
    check_times(session, keyspace).await?;
    objections::check_durability(session, options, release).await?;
    settings::agree(session, options, behaviour).await?;
    if options.datacenters == Datacenters::Single {
        writing_datacenter::check(session, options).await?;
    }
    Ok(identity)
}

/// Servers send requests to the nodes of one datacenter only.
fn check_datacenter(session: &Session, wanted: &str) -> Result<(), SetupError> {
    let found = admin_statements::datacenters(session);
    if found.iter().any(|datacenter| datacenter == wanted) {
        return Ok(());
    }
    Err(SetupError::Datacenter { wanted: wanted.to_owned(), found })
}

/// The number of replicas in each datacenter. Refuses a keyspace that would lose data.
async fn replication(
    session: &Session,
    keyspace: &str,
    datacenter: &str,
) -> Result<HashMap<String, String>, SetupError> {
    let question = "SELECT replication, durable_writes FROM system_schema.keyspaces WHERE keyspace_name = ?";
    let mut found = rows::<(HashMap<String, String>, bool)>(session, question, (keyspace,)).await?;
    let unfit = |fault| SetupError::Keyspace { keyspace: keyspace.to_owned(), fault };
    let Some((mut replication, is_durable)) = found.pop() else { return Err(unfit(MISSING)) };
    if !is_durable {
        return Err(unfit("its durable_writes is false, so a node would lose writes when it restarts"));
    }
    if !replication.remove("class").is_some_and(|class| class.ends_with("NetworkTopologyStrategy")) {
        return Err(unfit("the keyspace must use NetworkTopologyStrategy"));
    }
    if !replication.contains_key(datacenter) {
        return Err(unfit("the keyspace has no replicas in cassandra_datacenter"));
    }
    Ok(replication)
}

fn warn_of_replicas(replication: &HashMap<String, String>, options: &ClusterOptions) {
    let ClusterOptions { keyspace, datacenter, .. } = options;
    let replicas = replication.get(datacenter).and_then(|replicas| replicas.parse().ok());
    if replicas.is_some_and(|replicas: u32| replicas < REPLICAS_MIN) {
        tracing::warn!(keyspace, replicas, "with fewer than 3 replicas, servers cannot write while a node is down");
    }
}

async fn tables(session: &Session, keyspace: &str, release: Release) -> Result<Vec<FoundTable>, SessionError> {
    let mut columns: HashMap<String, Vec<FoundColumn>> = HashMap::new();
    let question = "SELECT table_name, column_name, type, kind, position, clustering_order FROM system_schema.columns \
                    WHERE keyspace_name = ?";
    type Described = (String, String, String, String, i32, String);
    for (table, name, kind, role, place, order) in rows::<Described>(session, question, (keyspace,)).await? {
        columns.entry(table).or_default().push(FoundColumn { name, kind, role, place, order });
    }
    let read_repair = if release == Release::Scylla { "comment" } else { "read_repair" };
    let question = format!(
        "SELECT table_name, gc_grace_seconds, default_time_to_live, {read_repair} FROM system_schema.tables \
         WHERE keyspace_name = ?"
    );
    let found = rows::<(String, i32, i32, Option<String>)>(session, &question, (keyspace,)).await?;
    let table = |(name, gc_grace_seconds, default_time_to_live, text)| FoundTable {
        columns: columns.remove(&name).unwrap_or_default(),
        name,
        gc_grace_seconds,
        default_time_to_live,
        read_repair: Option::filter(text, |_| read_repair == "read_repair"),
    };
    Ok(found.into_iter().map(table).collect())
}

/// Writes and deletes a test row under an old and a new timestamp. Some clusters are configured to refuse that, or to use
/// their own timestamps.
async fn check_times(session: &Session, keyspace: &str) -> Result<(), SetupError> {
    let now = microseconds_since_1970();
    // No bucket type has this name, and other servers use other buckets.
    let place = (&[0_u8][..], &random_bytes()?[..]);
    let row = "bucket_type = ? AND bucket = ? AND key = 0x AND s = 0 AND a = 0 AND p = 0x";
    let put = format!("UPDATE {keyspace}.objects USING TIMESTAMP ? SET v = 0x WHERE {row}");
    let delete = format!("DELETE FROM {keyspace}.objects USING TIMESTAMP ? WHERE {row}");
    let refused = |error| match error {
        SessionError::Database(DatabaseError::Refused { reason }) => SetupError::Times { reason },
        other => other.into(),
    };
    // Cassandra does not check timestamps in a batch, so these are single statements.
    for (statement, time) in [(&put, 1), (&delete, 1), (&put, now)] {
        ask(session, idempotent(statement), &(time, place.0, place.1)).await.map_err(refused)?;
    }
    let question = format!("SELECT WRITETIME(v) FROM {keyspace}.objects WHERE {row}");
    let found = rows::<(i64,)>(session, &question, place).await?;
    ask(session, idempotent(&delete), &(now, place.0, place.1)).await?;
    if found != [(now,)] {
        let reason =
            format!("a test row was written with the timestamp {now}, but was read back with the timestamp {found:?}");
        return Err(SetupError::Times { reason });
    }
    Ok(())
}

fn random_bytes() -> Result<[u8; 8], SessionError> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(strange)?;
    Ok(bytes)
}
