//! The commands beside those of [`Command`](super::Command). Programs may match all variants of that, so it gets no new
//! ones.

use clap::Subcommand;

use super::{CliError, Outcome, list, node, props, watch};
use crate::config::Config;

/// A command that probes or stops a server, watches an object, or works on whole buckets.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum ToolCommand {
    /// Stop the server as SIGTERM does, and wait until it has ended
    Stop,
    /// Print `pong` if the server answers
    Ping(node::PingArgs),
    /// Have the server write, read and delete an object
    Test(node::TimeoutArgs),
    /// Say whether the server is ready for requests: TRUE and exit code 0, or FALSE and 1
    Ringready(node::TimeoutArgs),
    /// Wait until the server is ready for requests
    WaitForService(node::WaitArgs),
    /// List the buckets of a type that have keys
    #[command(alias = "list-buckets")]
    Buckets(list::BucketsArgs),
    /// List the keys of a bucket
    #[command(alias = "list-keys")]
    Keys(list::KeysArgs),
    /// Find keys by a secondary index
    Index(Box<list::IndexArgs>),
    /// Print and change the properties of a bucket
    #[command(subcommand)]
    Props(props::PropsCommand),
    /// Print the state of an object, again after each change
    Watch(Box<watch::WatchArgs>),
}

impl ToolCommand {
    /// Runs the command. Lists go to standard output as they come.
    ///
    /// # Errors
    /// When the command cannot be carried out.
    pub async fn run(&self, config: &Config) -> Result<Outcome, CliError> {
        match self {
            Self::Stop => node::stop(config).await,
            Self::Ping(args) => node::ping(args, config).await,
            Self::Test(args) => node::test(args, config).await,
            Self::Ringready(args) => node::ringready(args, config).await,
            Self::WaitForService(args) => node::wait_for_service(args, config).await,
            Self::Buckets(args) => list::buckets(args, config).await,
            Self::Keys(args) => list::keys(args, config).await,
            Self::Index(args) => list::index(args, config).await,
            Self::Watch(args) => watch::run(args, config).await,
            Self::Props(command) => props::run(command, &config.data_dir).await,
        }
    }
}
