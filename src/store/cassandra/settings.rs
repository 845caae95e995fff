//! The table `settings`, which has what all servers of a cluster must agree on.
//!
//! Some settings are fixed when the tables are created. The others are chosen by the first server that starts, and only
//! `ombak cassandra schema --apply` changes them.

use scylla::client::session::Session;
use scylla::statement::Statement;

use super::driver::admin_statements::{ask, rows};
use super::driver::connection::{ClusterOptions, Datacenters, SessionError};
use super::driver::transactions::metadata_levels;
use crate::support::sorting::DynSort;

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

pub(super) const DATACENTERS: &str = "cassandra_datacenters";

fn mode_name(datacenters: Datacenters) -> &'static str {
    match datacenters {
        Datacenters::Single => "single",
        Datacenters::Each => "each",
        Datacenters::Local => "local",
    }
}

/// The choices of a server, under the names of their keys in the configuration.
fn choices(options: &ClusterOptions) -> [(&'static str, String); 2] {
    let further = options.keyspaces_by_replicas.iter().map(|(replicas, keyspace)| format!("{replicas}={keyspace}"));
    let mut keyspaces: Vec<String> = further.collect();
    keyspaces.dyn_sort();
    [(DATACENTERS, mode_name(options.datacenters).to_owned()), ("cassandra_keyspaces_by_n_val", keyspaces.join(","))]
}

/// The choices of a server that a keyspace of 0.2.0 has only after `ombak cassandra schema --apply`.
#[derive(Clone, Debug)]
pub(crate) struct Behaviour {
    /// Whether conditions hold in the whole cluster. `None` leaves this to the keyspace.
    pub(crate) claims: Option<bool>,
    /// Keys of the configuration with their values.
    pub(crate) keys: Vec<(&'static str, String)>,
    /// Whether these are for a server. A command only compares them with those that are stored.
    pub(crate) serves: bool,
}

/// The setting for `cassandra_conditional`: 1 for "cluster", and 0 for "server".
const CLAIMS: &str = "claims";

impl Behaviour {
    /// What a new keyspace gets.
    pub(crate) fn first_setting(&self) -> (&'static str, u64) {
        (CLAIMS, self.claims.unwrap_or(true).into())
    }
}

/// Refuses a server or command whose settings differ from those of the keyspace, and stores the missing ones.
pub(super) async fn agree(
    session: &Session,
    options: &ClusterOptions,
    behaviour: Option<&Behaviour>,
) -> Result<(), SessionError> {
    let (mut stored, mut first, mut missing) = (Vec::new(), None, Vec::new());
    let fixed = options.settings.iter().map(|&(name, here)| (name, here.to_string(), true));
    let chosen = choices(options).into_iter().map(|(name, here)| (name, here, true));
    let of_server = behaviour.iter().flat_map(|it| it.keys.iter().map(|(name, here)| (*name, here.clone(), it.serves)));
    for (name, here, is_stored) in fixed.chain(chosen).chain(of_server) {
        let Some(found) = read(session, &options.keyspace, name).await? else {
            missing.extend(is_stored.then_some((name, here)));
            continue;
        };
        if found != here && first.is_none() {
            let is_fixed = options.settings.iter().any(|(fixed, _)| *fixed == name);
            first = Some((key_of(name), difference(key_of(name), &here, &found, is_fixed)));
        }
        stored.push((key_of(name), found));
    }
    if let Some((key, message)) = first {
        return Err(SessionError::Differs { key, message, stored });
    }
    for (name, here) in missing {
        let found = choose(session, options, name, &here).await?;
        if found != here {
            return Err(SessionError::Unfit(difference(name, &here, &found, false)));
        }
    }
    Ok(())
}

/// Whether a server must claim objects.
pub(super) async fn claims(session: &Session, keyspace: &str, behaviour: &Behaviour) -> Result<bool, SessionError> {
    match read(session, keyspace, CLAIMS).await?.map(|found| found == "1") {
        Some(claims) if behaviour.claims == Some(!claims) => {
            Err(SessionError::Unfit(difference("cassandra_conditional", scope(!claims), scope(claims), false)))
        }
        stored => Ok(stored.or(behaviour.claims).unwrap_or(false)),
    }
}

fn scope(claims: bool) -> &'static str {
    if claims { "cluster" } else { "server" }
}

fn difference(key: &str, here: &str, found: &str, is_fixed: bool) -> String {
    if is_fixed {
        return format!(
            "{key} is {here} here, but the cluster was set up with {found}: all servers must use the same value, \
             so remove the key"
        );
    }
    format!(
        "{key} is {here:?} here, but {found:?} in the keyspace: all servers must use the same value. Remove the key, or \
         change the keyspace's value with `ombak cassandra schema --apply`"
    )
}

/// Returns the value of a setting. If there is none, this one becomes it.
pub(super) async fn choose(
    session: &Session,
    options: &ClusterOptions,
    name: &str,
    here: &str,
) -> Result<String, SessionError> {
    let keyspace = &options.keyspace;
    if let Some(found) = read(session, keyspace, name).await? {
        return Ok(found);
    }
    let insert = format!("INSERT INTO {keyspace}.settings (name, value) VALUES (?, ?) IF NOT EXISTS");
    ask(session, transaction(insert, options), &(name, here)).await?;
    Ok(read(session, keyspace, name).await?.unwrap_or_else(|| here.to_owned()))
}

pub(super) async fn replace(
    session: &Session,
    options: &ClusterOptions,
    name: &str,
    here: &str,
) -> Result<(), SessionError> {
    let update = format!("UPDATE {}.settings SET value = ? WHERE name = ? IF EXISTS", options.keyspace);
    ask(session, transaction(update, options), &(here, name)).await.map(drop)
}

/// The key in the configuration for a setting that is fixed when the tables are created.
fn key_of(name: &'static str) -> &'static str {
    match name {
        "write_deadline_ms" => "cassandra_write_deadline_ms",
        "clock_skew_ms_max" => "cassandra_clock_skew_ms_max",
        "lease_ms" => "cassandra_lease_ms",
        other => other,
    }
}

/// Replaces the choices that the cluster has made with those of this configuration. Returns a sentence for each change, and for
/// each setting that differs and cannot change. The `omitted` choices keep their stored values.
pub(super) async fn change(
    session: &Session,
    options: &ClusterOptions,
    behaviour: Option<&Behaviour>,
    omitted: &[&str],
) -> Result<Vec<String>, SessionError> {
    // The mode also determines the consistency levels of the changes.
    let stored = read(session, &options.keyspace, DATACENTERS).await?.filter(|_| omitted.contains(&DATACENTERS));
    let kept = [Datacenters::Each, Datacenters::Local].into_iter().find(|it| stored.as_deref() == Some(mode_name(*it)));
    let options = &ClusterOptions { datacenters: kept.unwrap_or(options.datacenters), ..options.clone() };
    let (mut wanted, mut told) = (choices(options).to_vec(), Vec::new());
    let changed =
        |name: &str, from: &str, to: &str| format!("{name} was {from:?}, and is {to:?} now: restart all servers");
    wanted.retain(|(name, _)| !omitted.contains(name));
    wanted.extend(behaviour.iter().flat_map(|behaviour| behaviour.keys.iter().cloned()));
    for (name, here) in wanted {
        let found = choose(session, options, name, &here).await?;
        if found != here {
            replace(session, options, name, &here).await?;
            told.push(changed(name, &found, &here));
        }
    }
    if let Some(claims) = behaviour.and_then(|behaviour| behaviour.claims) {
        let here = u8::from(claims).to_string();
        if choose(session, options, CLAIMS, &here).await? != here {
            replace(session, options, CLAIMS, &here).await?;
            told.push(changed("cassandra_conditional", scope(!claims), scope(claims)));
        }
    }
    for &(name, here) in options.settings.iter().filter(|(name, _)| !omitted.contains(&key_of(name))) {
        let found = read(session, &options.keyspace, name).await?.filter(|found| *found != here.to_string());
        told.extend(found.map(|found| format!("{} stays {found}, since it cannot be changed", key_of(name))));
    }
    Ok(told)
}

fn transaction(text: String, options: &ClusterOptions) -> Statement {
    let (level, serial) = metadata_levels(options.datacenters);
    let mut statement = Statement::new(text);
    statement.set_consistency(level);
    statement.set_serial_consistency(Some(serial));
    statement
}
