//! Finds the states of a cluster in which a server must not write. A server checks them at startup, and keeps checking.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use scylla::client::session::Session;
use scylla::cluster::Node;
use scylla::statement::Statement;
use tokio::time::sleep;

use super::database::{DatabaseError, Objection};
use super::driver::connection::{ClusterOptions, Datacenters, SessionError};
use super::driver::errors::{strange, told};
use super::driver::health::{local_nodes, only};
use super::driver::values::NO_VALUES;
use super::schema::Release;
use super::writing_datacenter;
use crate::support::join::join_all;
use crate::support::telemetry::task::{self, AbortOnDropHandle};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a server that starts asks the nodes, while none of them answers.
const ATTEMPTS_MAX: usize = 30;

/// Checks the cluster until it is dropped.
pub(super) struct Objections {
    current: Arc<RwLock<Option<Objection>>>,
    _task: AbortOnDropHandle<()>,
}

impl Objections {
    pub(super) fn watch(session: Arc<Session>, options: ClusterOptions, release: Release) -> Self {
        let current = Arc::new(RwLock::new(None));
        let shared = current.clone();
        let task = task::spawn("the check of the cluster", async move {
            loop {
                sleep(CHECK_INTERVAL).await;
                let Ok(found) = find(&session, &options, release).await else { continue };
                match (std::mem::replace(&mut *shared.write(), found.clone()), found) {
                    (None, Some(objection)) => tracing::error!("writes are refused, because {objection}"),
                    (Some(objection), None) => tracing::info!(%objection, "the reason to refuse writes has ended"),
                    _ => {}
                }
            }
        });
        Self { current, _task: AbortOnDropHandle::new(task) }
    }

    pub(super) fn current(&self) -> Option<Objection> {
        self.current.read().clone()
    }
}

async fn find(
    session: &Session,
    options: &ClusterOptions,
    release: Release,
) -> Result<Option<Objection>, SessionError> {
    if options.datacenters == Datacenters::Single
        && let Some(objection) = writing_datacenter::objection(session, options).await?
    {
        return Ok(Some(objection));
    }
    Ok(unsynced_node(session, options, release).await?)
}

/// Refuses a server that promises durable writes, unless each node that responds syncs before it acknowledges.
pub(super) async fn check_durability(
    session: &Session,
    options: &ClusterOptions,
    release: Release,
) -> Result<(), SessionError> {
    let mut attempts = 1..ATTEMPTS_MAX;
    let reason = loop {
        match unsynced_node(session, options, release).await {
            Ok(None) => return Ok(()),
            Ok(Some(objection)) => break objection.to_string(),
            Err(error) if error.may_pass() && attempts.next().is_some() => {}
            Err(error) => {
                break format!(
                    "the nodes' commitlog_sync cannot be read ({error}): grant SELECT on system_views.settings to \
                     this user, or set durability = \"relaxed:10000\""
                );
            }
        }
    };
    Err(SessionError::Unfit(reason))
}

/// Fails if no node answers. A node that is silent now is checked again later.
async fn unsynced_node(
    session: &Session,
    options: &ClusterOptions,
    release: Release,
) -> Result<Option<Objection>, DatabaseError> {
    if !options.needs_sync {
        return Ok(None);
    }
    let nodes = local_nodes(session, &options.datacenter);
    let answers = join_all(nodes.iter().map(|node| syncs(session, node, release))).await;
    if let Some((node, _)) = nodes.iter().zip(&answers).find(|(_, syncs)| **syncs == Ok(false)) {
        return Ok(Some(Objection::Unsynced { node: node.address.ip().to_string() }));
    }
    answers.into_iter().reduce(Result::or).unwrap_or(Err(DatabaseError::NO_NODE)).map(|_| None)
}

async fn syncs(session: &Session, node: &Arc<Node>, release: Release) -> Result<bool, DatabaseError> {
    let table = if release == Release::Scylla { "system.config" } else { "system_views.settings" };
    let mut statement = Statement::new(format!("SELECT value FROM {table} WHERE name = 'commitlog_sync'"));
    statement.set_request_timeout(Some(NODE_TIMEOUT));
    statement.set_load_balancing_policy(Some(only(node)));
    let found = session.query_unpaged(statement, NO_VALUES).await.map_err(told)?.into_rows_result().map_err(strange)?;
    let (mode,) = found.first_row::<(&str,)>().map_err(strange)?;
    Ok(!mode.contains("periodic"))
}
