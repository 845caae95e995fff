//! Warns when a backup or export reads from a standby, former primary or datacenter that is out of date.

use super::directory::{embedded_options, failed};
use crate::admin::cli::{CliError, warn};
use crate::admin::config::Config;
use crate::admin::control::{self, CallReply, ControlError, ControlRequest};
use crate::backup::archive::{Following, LineageFile};
use crate::store::OtherDatacenters;
use crate::store::embedded::{Backlog, offline};

/// Checks the server, or its directory if it is stopped. Returns whether a warning was printed.
///
/// # Errors
/// When the server stops before it answers. Other errors are ignored, because the `operation`
/// reads from the same source and reports them.
pub(super) async fn warn_if_stale(config: &Config, operation: &str) -> Result<bool, CliError> {
    Ok(report(match of_server(config).await {
        Err(ControlError::NoServer { .. }) => of_directory(config).await,
        Err(error) if error.is_cut_off() => {
            return Err(failed(format!("the {operation} has failed: the server has stopped")));
        }
        reason => reason.unwrap_or_default(),
    }))
}

/// Checks only a running server, which may have become stale while the command was reading from it.
pub(super) async fn warn_if_server_is_stale(config: &Config) -> bool {
    report(of_server(config).await.unwrap_or_default())
}

/// Reads from a store that the command has opened itself, and checks the other datacenters before and after that. Also
/// returns whether a warning was printed.
pub(super) async fn warn_if_behind<T>(
    datacenters: Option<&dyn OtherDatacenters>,
    read: impl Future<Output = T>,
) -> (T, bool) {
    let check = || report(datacenters.and_then(|it| it.status().staleness()));
    let was_behind = check();
    (read.await, was_behind || check())
}

fn report(reason: Option<String>) -> bool {
    reason.inspect(|reason| warn(format_args!("the data may be out of date: {reason}"))).is_some()
}

async fn of_server(config: &Config) -> Result<Option<String>, ControlError> {
    match control::ask(&config.data_dir, &ControlRequest::Staleness).await? {
        CallReply::Done { result } => control::decode_result(result),
        CallReply::Failed { .. } => Ok(None),
    }
}

async fn of_directory(config: &Config) -> Option<String> {
    let options = embedded_options(config).ok()?;
    let mut snapshot = offline::snapshot(&options).ok()?;
    let (identity, backlog) = (offline::identity(&options), Backlog::new(&config.data_dir, 0));
    if identity.is_some_and(|actor| LineageFile::was_replaced(backlog.dir(), actor)) {
        return Some("this is a former primary that a standby has replaced".to_owned());
    }
    let following = Following::find(&snapshot.records().await.ok()?).ok()??;
    // A copy of a standby keeps the record after it has started as an independent server.
    let is_standby = !following.is_promoted && identity.is_none_or(|it| following.holds_for(it));
    is_standby.then(|| format!("this is a stopped standby, which has writes only up to {}", following.last_write()))
}
