//! The table `settings`, which has what all servers of a cluster must agree on.
//!
//! Most settings are fixed when the tables are created. The *choices* are made by the first server that starts, and an
//! operator can change them.

use scylla::client::session::Session;
use scylla::statement::Statement;

use super::admin_statements::{ask, rows};
use super::connection::{ClusterOptions, Datacenters, SessionError};
use super::transactions::levels;

/// Whether a keyspace has the table.
pub(super) async fn exist(session: &Session, keyspace: &str) -> Result<bool, SessionError> {
    let table = "SELECT table_name FROM system_schema.tables WHERE keyspace_name = ? AND table_name = 'settings'";
    Ok(!rows::<(String,)>(session, table, (keyspace,)).await?.is_empty())
}

/// The value of a setting. The table must exist.
pub(super) async fn read(session: &Session, keyspace: &str, name: &str) -> Result<Option<String>, SessionError> {
    let question = format!("SELECT value FROM {keyspace}.settings WHERE name = ?");
    Ok(rows::<(String,)>(session, &question, (name,)).await?.pop().map(|(value,)| value))
}

/// The choices of a server, under the names of their keys in the configuration.
fn choices(options: &ClusterOptions) -> [(&'static str, String); 2] {
    let datacenters = match options.datacenters {
        Datacenters::Single => "single",
        Datacenters::Each => "each",
        Datacenters::Local => "local",
    };
    let further = options.keyspaces_by_replicas.iter().map(|(replicas, keyspace)| format!("{replicas}={keyspace}"));
    let mut keyspaces: Vec<String> = further.collect();
    keyspaces.sort();
    [("cassandra_datacenters", datacenters.to_owned()), ("cassandra_keyspaces_by_n_val", keyspaces.join(","))]
}

/// The choices of a server that a keyspace of 0.2.0 has only after `ombak cassandra schema --apply`.
#[derive(Clone, Debug)]
pub(crate) struct Behaviour {
    /// Whether conditions hold in the whole cluster. `None` leaves this to the keyspace.
    pub(crate) claims: Option<bool>,
    /// Keys of the configuration with their values. A server that starts alone may change them.
    pub(crate) keys: Vec<(&'static str, String)>,
}

/// The setting for `cassandra_conditional`: 1 for "cluster", and 0 for "server".
const CLAIMS: &str = "claims";

impl Behaviour {
    /// What a new keyspace gets.
    pub(crate) fn first_setting(&self) -> (&'static str, u64) {
        (CLAIMS, self.claims.unwrap_or(true).into())
    }
}

/// Refuses a server whose choices differ from those of the cluster. Makes the choices that are missing.
pub(super) async fn agree(session: &Session, options: &ClusterOptions) -> Result<(), SessionError> {
    for (name, here) in choices(options) {
        let found = choose(session, options, name, &here).await?;
        if found != here {
            return Err(differs(name, &here, &found));
        }
    }
    Ok(())
}

/// Does the same for its behaviour. Returns whether the server must claim objects.
pub(super) async fn agree_on(
    session: &Session,
    options: &ClusterOptions,
    behaviour: &Behaviour,
    is_alone: impl Future<Output = Result<bool, SessionError>>,
) -> Result<bool, SessionError> {
    let Some(claims) = read(session, &options.keyspace, CLAIMS).await?.map(|found| found == "1") else {
        return Ok(behaviour.claims.unwrap_or(false));
    };
    if behaviour.claims == Some(!claims) {
        let scope = |claims| if claims { "cluster" } else { "server" };
        return Err(differs("cassandra_conditional", scope(!claims), scope(claims)));
    }
    let mut differing = Vec::new();
    for (name, here) in &behaviour.keys {
        let found = choose(session, options, name, here).await?;
        differing.extend((found != *here).then_some((name, here, found)));
    }
    if let Some((name, here, found)) = differing.first()
        && !is_alone.await?
    {
        return Err(differs(name, here, found));
    }
    for (name, here, _) in differing {
        replace(session, options, name, here).await?;
    }
    Ok(claims)
}

fn differs(name: &str, here: &str, found: &str) -> SessionError {
    let reason = format!(
        "{name} is {here:?} here, but {found:?} for its other servers: all need the same value. To change it for all, \
         run `ombak cassandra schema --apply` with the new value"
    );
    SessionError::Connect { reason }
}

/// Returns the value of a setting. If there is none, this one becomes it.
async fn choose(session: &Session, options: &ClusterOptions, name: &str, here: &str) -> Result<String, SessionError> {
    let keyspace = &options.keyspace;
    if let Some(found) = read(session, keyspace, name).await? {
        return Ok(found);
    }
    let insert = format!("INSERT INTO {keyspace}.settings (name, value) VALUES (?, ?) IF NOT EXISTS");
    ask(session, transaction(insert, options), (name, here)).await?;
    Ok(read(session, keyspace, name).await?.unwrap_or_else(|| here.to_owned()))
}

async fn replace(session: &Session, options: &ClusterOptions, name: &str, here: &str) -> Result<(), SessionError> {
    let update = format!("UPDATE {}.settings SET value = ? WHERE name = ? IF EXISTS", options.keyspace);
    ask(session, transaction(update, options), (here, name)).await.map(drop)
}

/// Replaces the choices that the cluster has made with those of this configuration.
pub(super) async fn change(
    session: &Session,
    options: &ClusterOptions,
    behaviour: Option<&Behaviour>,
) -> Result<(), SessionError> {
    let mut wanted = choices(options).to_vec();
    if let Some(Behaviour { claims, keys }) = behaviour {
        wanted.extend(keys.iter().cloned());
        if let Some(claims) = claims.map(|claims| u8::from(claims).to_string()) {
            choose(session, options, CLAIMS, &claims).await?;
            wanted.push((CLAIMS, claims));
        }
    }
    for (name, here) in wanted {
        if read(session, &options.keyspace, name).await?.is_some_and(|found| found != here) {
            replace(session, options, name, &here).await?;
            tracing::warn!(name, value = here, "the setting has changed: restart all servers with it");
        }
    }
    Ok(())
}

fn transaction(text: String, options: &ClusterOptions) -> Statement {
    let (level, serial) = levels(options.datacenters);
    let mut statement = Statement::new(text);
    statement.set_consistency(level);
    statement.set_serial_consistency(Some(serial));
    statement
}
