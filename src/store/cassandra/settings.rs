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

/// Refuses a server whose choices differ from those of the cluster. Makes the choices that are missing.
pub(super) async fn agree(session: &Session, options: &ClusterOptions) -> Result<(), SessionError> {
    let keyspace = &options.keyspace;
    for (name, here) in choices(options) {
        let mut found = read(session, keyspace, name).await?;
        if found.is_none() {
            let insert = format!("INSERT INTO {keyspace}.settings (name, value) VALUES (?, ?) IF NOT EXISTS");
            ask(session, transaction(insert, options), (name, &here)).await?;
            found = read(session, keyspace, name).await?;
        }
        if let Some(found) = found.filter(|found| *found != here) {
            let reason = format!(
                "{name} is {here:?} here, but {found:?} for its other servers: all need the same value. To change it \
                 for all, run `ombak cassandra schema --apply` with the new value"
            );
            return Err(SessionError::Connect { reason });
        }
    }
    Ok(())
}

/// Replaces the choices that the cluster has made with those of this configuration.
pub(super) async fn change(session: &Session, options: &ClusterOptions) -> Result<(), SessionError> {
    let keyspace = &options.keyspace;
    for (name, here) in choices(options) {
        if read(session, keyspace, name).await?.is_some_and(|found| found != here) {
            let update = format!("UPDATE {keyspace}.settings SET value = ? WHERE name = ? IF EXISTS");
            ask(session, transaction(update, options), (&here, name)).await?;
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
