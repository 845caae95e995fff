//! Single statements for the start of a server, and for the commands of operators.
//!
//! They must succeed just after a node has died. So they are repeated, and none of them scans a table that has replicas:
//! for a scan, Cassandra asks no further replica when one is silent.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use scylla::client::session::Session;
use scylla::deserialize::row::DeserializeRow;
use scylla::response::query_result::QueryResult;
use scylla::serialize::row::SerializeRow;
use scylla::statement::{Consistency as Level, Statement};
use tokio::time::timeout;

use super::connection::SessionError;
use super::errors::{Witness, strange};
use super::values::Values;
use crate::store::cassandra::database::DatabaseError;
use crate::store::cassandra::requests::repeated;
use crate::store::cassandra::schema::Release;
use crate::support::sorting::DynSort;

/// How long a statement is repeated, and the timeout of each attempt.
const TIME: Duration = Duration::from_secs(30);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(6);
/// How long a read waits for other datacenters.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(3);

/// A statement that may go to two nodes at once.
pub(in crate::store::cassandra) fn idempotent(text: &str) -> Statement {
    let mut statement = Statement::new(text);
    statement.set_is_idempotent(true);
    statement
}

/// Runs a statement that is safe to repeat. If the cluster does not answer, the error names the statement.
pub(in crate::store::cassandra) async fn ask(
    session: &Session,
    statement: Statement,
    values: Values<'_>,
) -> Result<QueryResult, SessionError> {
    let statement = &statement;
    let attempt = || async move {
        let (mut statement, witness) = (statement.clone(), Witness::new());
        statement.set_request_timeout(Some(ATTEMPT_TIMEOUT));
        statement.set_history_listener(witness.clone());
        session.query_unpaged(statement, values).await.map_err(|error| witness.told(error))
    };
    repeated(TIME, attempt).await.map_err(|error| match error {
        DatabaseError::Refused { .. } => error.into(),
        error => SessionError::Connect { reason: format!("{error}, for `{}`", statement.contents) },
    })
}

/// Reads rows.
pub(in crate::store::cassandra) async fn rows<R: for<'f, 'm> DeserializeRow<'f, 'm>>(
    session: &Session,
    question: &str,
    values: impl SerializeRow + Sync,
) -> Result<Vec<R>, SessionError> {
    let found = ask(session, idempotent(question), &values).await?.into_rows_result().map_err(strange)?;
    let rows = found.rows::<R>().map_err(strange)?;
    Ok(rows.collect::<Result<_, _>>().map_err(strange)?)
}

/// A row of the table `leases`: the holder, the bound, and the name of the server.
pub(in crate::store::cassandra) type LeaseRow = (Option<Vec<u8>>, i64, Option<String>);

/// The slots of a datacenter, in the order of their numbers. Servers create them in this order, so there are no gaps.
pub(in crate::store::cassandra) async fn leases(
    session: &Session,
    keyspace: &str,
    datacenter: &str,
) -> Result<Vec<LeaseRow>, SessionError> {
    let question = lease_query(keyspace);
    let mut leases = Vec::new();
    for slot in 0..i32::MAX {
        let Some(lease) = rows(session, &question, (datacenter, slot)).await?.pop() else { break };
        leases.push(lease);
    }
    Ok(leases)
}

/// Like [`leases`], but reads from every datacenter. Returns `None` if a datacenter does not respond.
pub(in crate::store::cassandra) async fn current_leases(
    session: &Session,
    keyspace: &str,
    datacenter: &str,
) -> Result<Option<Vec<LeaseRow>>, SessionError> {
    let mut statement = idempotent(&lease_query(keyspace));
    statement.set_consistency(each_quorum(session).await?);
    let mut leases = Vec::new();
    for slot in 0..i32::MAX {
        let values = (datacenter, slot);
        let read = ask(session, statement.clone(), &values);
        let Ok(Ok(found)) = timeout(REMOTE_TIMEOUT, read).await else { return Ok(None) };
        let found = found.into_rows_result().map_err(strange)?;
        let Some(lease) = found.maybe_first_row::<LeaseRow>().map_err(strange)? else { break };
        leases.push(lease);
    }
    Ok(Some(leases))
}

fn lease_query(keyspace: &str) -> String {
    format!("SELECT holder, bound, address FROM {keyspace}.leases WHERE dc = ? AND slot = ?")
}

pub(in crate::store::cassandra) fn microseconds_since_1970() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_micros()).unwrap_or(i64::MAX)
}

/// The names of the cluster's datacenters, in order.
pub(in crate::store::cassandra) fn datacenters(session: &Session) -> Vec<String> {
    let state = session.get_cluster_state();
    let mut found: Vec<String> = state.get_nodes_info().iter().filter_map(|node| node.datacenter.clone()).collect();
    found.dyn_sort();
    found.dedup();
    found
}

pub(in crate::store::cassandra) async fn release(session: &Session) -> Result<Release, SessionError> {
    // ScyllaDB has a table of its own versions.
    let scylla =
        "SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'system' AND table_name = 'versions'";
    if !rows::<(String,)>(session, scylla, ()).await?.is_empty() {
        return Ok(Release::Scylla);
    }
    let version = rows::<(String,)>(session, "SELECT release_version FROM system.local", ()).await?;
    let is_fourth = version.first().is_some_and(|(version,)| version.starts_with("4."));
    Ok(if is_fourth { Release::Cassandra4 } else { Release::Cassandra5 })
}

/// The level that reads from a quorum in every datacenter. ScyllaDB supports `EACH_QUORUM` only for writes.
pub(in crate::store::cassandra) async fn each_quorum(session: &Session) -> Result<Level, SessionError> {
    Ok(if release(session).await? == Release::Scylla { Level::All } else { Level::EachQuorum })
}
