//! The commands of start scripts and health checks: `ping`, `test`, `ringready`, `wait-for-service` and `stop`. If they
//! succeed, they print the same as those of Riak.

use std::io::ErrorKind;
use std::time::Duration;

use clap::Args;
use tokio::time::{sleep, timeout};

use super::call::{call, result};
use super::connection::{ServerArgs, parse_timeout};
use super::outcome::{FAILED, PROBLEM};
use super::output::warn;
use super::{CliError, CliOutcome};
use crate::admin::config::{Config, Settings};
use crate::admin::control::{self, ControlError, ControlReply, ControlRequest, NodeState};
use crate::api::pbc::client::ClientError;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

const WHICH_SERVER: &str = "\
By default, this command uses the control socket in the data directory and needs no login. With
--host, or any TLS or login option, it pings the Protocol Buffers port instead.";

#[derive(Debug, Args)]
pub(crate) struct TimeoutArgs {
    /// Fail if the server does not respond within this time
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = parse_timeout)]
    timeout: Duration,
}

#[derive(Debug, Args)]
#[command(after_help = WHICH_SERVER)]
pub(crate) struct PingArgs {
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Args)]
#[command(after_help = WHICH_SERVER)]
#[command(mut_arg("timeout", |timeout| timeout.help("Maximum time to wait [default: no limit]")))]
pub(crate) struct WaitArgs {
    /// Riak service to wait for. All services become available when the server is ready
    #[arg(default_value = "riak_kv", value_parser = ["riak_kv", "riak_pipe", "yokozuna"])]
    service: String,
    /// Node name, accepted for compatibility with Riak and ignored
    node: Option<String>,
    #[command(flatten)]
    server: ServerArgs,
}

impl TimeoutArgs {
    pub(super) async fn bound<T>(&self, work: impl Future<Output = Result<T, CliError>>) -> Result<T, CliError> {
        control::with_timeout(self.timeout, work).await
    }
}

/// Reaches the server. Only the control socket returns its state.
async fn probe(server: &ServerArgs, settings: &Settings) -> Result<Option<NodeState>, CliError> {
    if !server.selects_listener() {
        return call(&settings.config.data_dir, &ControlRequest::Node).await.map(Some);
    }
    match server.server(settings).await?.connect().await?.ping().await {
        Err(error) if !error.is_from_standby() => Err(error.into()),
        _ => Ok(None),
    }
}

pub(crate) async fn ping(args: &PingArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let state = control::with_timeout(args.server.timeout(), probe(&args.server, settings)).await?;
    // Scripts wait for `pong` before they connect.
    if let Some(NodeState { is_starting: true, problem: Some(activity), .. }) = state {
        return Err(CliError::failed(format!("the server is still starting ({activity})")));
    }
    Ok(CliOutcome::done("pong\n"))
}

pub(crate) async fn test(limit: &TimeoutArgs, config: &Config) -> Result<CliOutcome, CliError> {
    let NodeState { node, .. } = limit.bound(call(&config.data_dir, &ControlRequest::Test)).await?;
    Ok(CliOutcome::done(format!("Successfully completed 1 read/write cycle to {node}\n")))
}

pub(crate) async fn ringready(limit: &TimeoutArgs, config: &Config) -> Result<CliOutcome, CliError> {
    let NodeState { node, problem, .. } = limit.bound(call(&config.data_dir, &ControlRequest::Node)).await?;
    Ok(match problem {
        None => CliOutcome::done(format!("TRUE All nodes agree on the ring [{node}]\n")),
        Some(problem) => {
            CliOutcome { exit_code: FAILED, ..CliOutcome::done(format!("FALSE {node} is not ready: {problem}\n")) }
        }
    })
}

pub(crate) async fn wait_for_service(args: &WaitArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let service = &args.service;
    let waiting = async {
        let mut told = String::new();
        loop {
            let problem = match probe(&args.server, settings).await.map(|state| state?.problem) {
                Ok(None) => return Ok(CliOutcome::done(format!("{service} is up\n"))),
                Ok(Some(problem)) => problem,
                Err(error) if is_transient(&error) => error.to_string(),
                Err(error) => return Err(error),
            };
            if problem != told {
                warn(format_args!("waiting for {service}: {problem}"));
                told = problem;
            }
            sleep(RETRY_INTERVAL).await;
        }
    };
    let Some(limit) = args.server.timeout else { return waiting.await };
    let late = |_| CliError::failed(format!("{service} is not up after {limit:?}"));
    timeout(limit, waiting).await.map_err(late)?
}

/// Whether the start of a server can end an error.
fn is_transient(error: &CliError) -> bool {
    use ClientError::{Closed, Connect, Connection, ConnectionRefused};
    match error {
        CliError::Control(ControlError::Io { cause, .. }) | CliError::Client(Connect { cause, .. }) => {
            !matches!(cause.kind(), ErrorKind::PermissionDenied | ErrorKind::InvalidInput | ErrorKind::NotADirectory)
        }
        CliError::Control(ControlError::NoServer { .. })
        | CliError::Client(ConnectionRefused { .. } | Connection { .. } | Closed { .. }) => true,
        _ => false,
    }
}

pub(crate) async fn stop(config: &Config) -> Result<CliOutcome, CliError> {
    let mut replies = control::send(&config.data_dir, &ControlRequest::Stop).await?;
    result::<()>(replies.next_of_kind().await?)?;
    // The connection ends with the server's process.
    let mut outcome = CliOutcome::done("ok\n");
    while let Ok(ControlReply::Failed { reason }) = replies.next().await {
        outcome = CliOutcome { exit_code: PROBLEM, warning: Some(reason), ..CliOutcome::default() };
    }
    Ok(outcome)
}
