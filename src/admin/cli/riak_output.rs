//! What commands print under the names `riak` and `riak-admin`, where that differs from the output of `ombak`. Riak's lines
//! come first. Ombak's own follow where scripts can do with both.

use std::path::Path;

use super::bucket_type::{self, BucketTypeCommand};
use super::call::call;
use super::status::{self, StatusArgs};
use super::{CliError, CliOutcome};
use crate::admin::control::{ControlRequest, NodeState};

pub(crate) async fn status(args: &StatusArgs, data_dir: &Path) -> Result<CliOutcome, CliError> {
    args.limit.bound(status_report(args, data_dir)).await
}

async fn status_report(args: &StatusArgs, data_dir: &Path) -> Result<CliOutcome, CliError> {
    let own = status::report(args, data_dir).await?;
    if args.json {
        return Ok(own);
    }
    // A server that is still starting refuses this request.
    let stats: String = call(data_dir, &ControlRequest::RiakStatus).await.unwrap_or_default();
    Ok(CliOutcome { text: format!("{stats}\n{}", own.text), ..own })
}

pub(crate) fn chkconfig(own: CliOutcome) -> CliOutcome {
    CliOutcome { text: format!("config is OK\n{}", own.text), ..own }
}

/// Scripts create a type only if they do not find it. So they do not see the ready-made types that are unused.
pub(crate) async fn bucket_type(command: &BucketTypeCommand, data_dir: &Path) -> Result<CliOutcome, CliError> {
    let mut hidden: Vec<String> = Vec::new();
    if let BucketTypeCommand::List { json: false } | BucketTypeCommand::Status { json: false, .. } = command {
        hidden = call(data_dir, &ControlRequest::UnusedTypes).await?;
    }
    bucket_type::run_without(command, data_dir, &hidden).await
}

/// The services of Riak that are up.
pub(crate) async fn services(data_dir: &Path) -> Result<CliOutcome, CliError> {
    let NodeState { problem, .. } = call(data_dir, &ControlRequest::Node).await?;
    Ok(CliOutcome::done(if problem.is_none() { "[riak_kv,riak_pipe]\n" } else { "[]\n" }))
}

/// There is no ring, so a server that runs has no handoffs.
pub(crate) async fn transfers(data_dir: &Path) -> Result<CliOutcome, CliError> {
    call::<NodeState>(data_dir, &ControlRequest::Node).await?;
    Ok(CliOutcome::done("No transfers active\n\nActive Transfers:\n\n"))
}
