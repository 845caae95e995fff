//! All commands: their help, and the function that runs each.

use std::error::Error;
use std::path::PathBuf;

use clap::{CommandFactory, Parser, Subcommand};
use futures_util::future::LocalBoxFuture;
use tokio::runtime::Builder;

use super::serve::{BeforeServing, serve};
use crate::admin::cli::completions::CompletionsArgs;
use crate::admin::cli::config_show::ConfigCommand;
use crate::admin::cli::pbc::PbcCommand;
use crate::admin::cli::{
    self, CassandraCommand, CliOutcome, ServeArgs, bench, bucket_type, changes, del, fetch, get, help, inspect, list,
    map, monitor, node, pbc, props, put, query, riak_output, search, security, status, update, watch,
};
use crate::admin::config::{Flags, Settings, Sources};
use crate::admin::maintenance::{self, BackupArgs, ExportArgs, ImportCommand, RestoreArgs};
use crate::admin::server::check_config;

#[derive(Debug, Parser)]
#[command(name = "ombak", version, about = help::ABOUT, after_help = help::EXAMPLES, max_term_width = 100)]
pub(super) struct Arguments {
    /// Data directory, which contains the store and the control socket [default: ./ombak-data]
    #[arg(long, value_name = "DIR", global = true, help_heading = "Global options")]
    data_dir: Option<PathBuf>,
    /// Configuration file [default: the file in OMBAK_CONFIG, otherwise ./ombak.toml or /etc/ombak/ombak.toml]
    #[arg(long, value_name = "FILE", global = true, help_heading = "Global options")]
    config: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the server in the foreground. Exits with 78 if a listen address is in use
    Serve(ServeArgs),
    /// Shut down the server gracefully and wait for it to exit. Exits with 3 if the archive lacks writes
    Stop,
    /// Show the status of the server
    ///
    /// The exit code is 0 if the server on the data directory is healthy, 1 if it is not running or does not respond,
    /// and 3 if it reports a problem.
    Status(status::StatusArgs),
    /// Show the busiest keys and clients, running requests and largest buckets
    Top(cli::top::TopArgs),
    /// Print `pong` if the server responds
    Ping(node::PingArgs),
    /// Check that the server can write, read and delete an object
    Test(node::TimeoutArgs),
    /// Check whether the server is ready for requests
    ///
    /// Prints TRUE and exits with code 0 if the server is ready. Otherwise prints FALSE and exits with code 1.
    Ringready(node::TimeoutArgs),
    /// Wait until the server is ready for requests
    WaitForService(node::WaitArgs),
    /// List the Riak services that are running
    #[command(hide = true)]
    Services,
    /// Report that no handoffs are active, for compatibility with Riak scripts
    #[command(hide = true)]
    Transfers,

    /// Show, check or convert the configuration
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Create, activate, update and list bucket types
    #[command(subcommand)]
    BucketType(bucket_type::BucketTypeCommand),
    /// Show or change bucket properties
    #[command(subcommand)]
    Props(props::PropsCommand),
    /// Manage users and permissions, like `riak admin security`
    #[command(subcommand)]
    Security(security::SecurityCommand),
    /// Set up and check a Cassandra store
    #[command(subcommand)]
    Cassandra(CassandraCommand),

    /// Read an object, including any concurrent values (siblings)
    Get(get::GetArgs),
    /// Store an object
    Put(Box<put::PutArgs>),
    /// Delete an object
    Del(del::DelArgs),
    /// Read a CRDT (counter, set, gset, hll or map)
    Fetch(fetch::FetchArgs),
    /// Update a CRDT (counter, set, gset, hll or map)
    Update(update::UpdateArgs),
    /// Print an object whenever it changes
    Watch(watch::WatchArgs),
    /// Read a bucket's change feed
    Changes(changes::ChangesArgs),
    /// Find maps by their fields
    Query(query::QueryArgs),
    /// Manage and query search indexes
    #[command(subcommand)]
    Search(search::SearchCommand),
    /// Read, change and replicate Atomix maps. For Riak's maps, use `fetch` and `update`
    #[command(subcommand)]
    Map(map::MapCommand),

    /// List the non-empty buckets of a bucket type
    #[command(alias = "list-buckets")]
    Buckets(list::BucketsArgs),
    /// List the keys in a bucket
    #[command(alias = "list-keys")]
    Keys(list::KeysArgs),
    /// Query a secondary index
    Index(list::IndexArgs),
    /// Read part of a large set or map, or show an object's causal metadata
    Inspect(inspect::InspectArgs),

    /// Back up all data to a dump file or a checkpoint directory
    ///
    /// The server can be running or stopped. A dump contains objects with their causal metadata, bucket types and
    /// properties, users and grants, and Atomix maps. With the embedded store, the dump is a point-in-time snapshot.
    /// With Cassandra, the dump is not a snapshot.
    Backup(BackupArgs),
    /// Restore a dump or an archive into an empty store, or verify a dump
    ///
    /// Any dump can be restored into either the embedded store or Cassandra. Stop all servers that use the store first.
    /// They cannot start until the restore is complete. If a restore is interrupted, run it again.
    Restore(RestoreArgs),
    /// Inspect or manage a continuous backup archive
    #[command(subcommand)]
    Archive(maintenance::ArchiveCommand),
    /// Promote a running standby to primary
    ///
    /// The standby writes a marker to the archive that tells the old primary to stop, and then applies the remaining
    /// writes. The command fails if the old primary neither responds nor has stopped cleanly, unless you pass
    /// --accept-loss.
    Promote(cli::promote::PromoteArgs),
    /// Export objects and data types as JSON Lines
    ///
    /// The server can be running or stopped. An export contains values and their metadata. To also save causal
    /// metadata, bucket types, users and Atomix maps, use `ombak backup`.
    Export(ExportArgs),
    /// Import objects from JSON Lines or from Riak
    ///
    /// The Ombak server can be running or stopped.
    #[command(subcommand)]
    Import(ImportCommand),
    /// Check the data directory of a stopped server for damage
    ///
    /// This reads all data and modifies nothing. The exit code is 0 if the directory is intact, 3 if it is damaged, and
    /// 1 if it cannot be checked.
    Check,
    /// Repair the damaged data directory of a stopped server
    ///
    /// A repair discards unreadable data, so if you have a good copy of the damaged file, restore that instead. The
    /// command lists the data that was lost or may have reverted to an older value. It needs as much free disk space as
    /// the data directory uses. The old files and the list are saved in the `damaged` subdirectory. If users or
    /// permissions may have been lost, all logins are blocked until you have reviewed them.
    Repair,
    /// Reclaim the disk space used by deleted and overwritten data
    ///
    /// This runs a full compaction. The server can be running or stopped.
    Compact,

    /// Encode, decode and send Riak Protocol Buffers (PBC) messages
    #[command(subcommand)]
    Pbc(PbcCommand),
    /// Print requests as the server handles them
    Monitor(monitor::MonitorArgs),

    /// Benchmark an Ombak or Riak server
    Bench(Box<bench::BenchArgs>),
    /// Print a shell completion script
    Completions(CompletionsArgs),
    /// Write a manual page for each command
    #[command(hide = true)]
    ManPages {
        /// Output directory
        dir: PathBuf,
    },
}

/// All commands and flags, with their help.
pub fn definition() -> clap::Command {
    help::grouped(Arguments::command())
}

impl Arguments {
    fn settings(&self) -> Result<Settings, Box<dyn Error>> {
        let current_dir =
            std::env::current_dir().map_err(|error| format!("cannot determine the current directory: {error}"))?;
        let flags = match &self.command {
            Command::Serve(args) => args.flags(self.data_dir.clone()),
            _ => Flags { data_dir: self.data_dir.clone(), ..Flags::default() },
        };
        let env = std::env::vars_os().collect();
        Ok(Settings::of_command(&Sources { file: self.config.clone(), current_dir, env, flags })?)
    }

    /// Runs the command. The configuration is read only where it is needed: it may be the one to replace.
    pub(super) fn run(&self, is_riak: bool, before_serving: BeforeServing) -> Result<CliOutcome, Box<dyn Error>> {
        let settings = || self.settings();
        let config = || settings().map(|settings| settings.config);
        let data_dir = || config().map(|config| config.data_dir);
        Ok(match &self.command {
            Command::Serve(_) => serve(&settings()?, before_serving).map(|()| CliOutcome::default())?,
            Command::Stop => wait(node::stop(&config()?))?,
            Command::Status(args) if is_riak => wait(riak_output::status(args, &data_dir()?))?,
            Command::BucketType(command) if is_riak => wait(riak_output::bucket_type(command, &data_dir()?))?,
            Command::Services => wait(riak_output::services(&data_dir()?))?,
            Command::Transfers => wait(riak_output::transfers(&data_dir()?))?,
            Command::Status(args) => wait(status::run(args, &data_dir()?))?,
            Command::Top(args) => wait(cli::top::run(args, &data_dir()?))?,
            Command::Ping(args) => wait(node::ping(args, &settings()?))?,
            Command::Test(args) => wait(node::test(args, &config()?))?,
            Command::Ringready(args) => wait(node::ringready(args, &config()?))?,
            Command::WaitForService(args) => wait(node::wait_for_service(args, &settings()?))?,
            Command::Config(ConfigCommand::Convert(args)) => args.run()?,
            Command::Config(ConfigCommand::Check) => {
                let settings = settings()?;
                wait(check_config(&settings))?.iter().for_each(cli::warn);
                if !settings.has_file {
                    cli::warn("no configuration file was read, so only variables, flags and defaults were checked");
                }
                let outcome = CliOutcome::done("The configuration is valid\n".to_owned());
                if is_riak { riak_output::chkconfig(outcome) } else { outcome }
            }
            Command::Config(ConfigCommand::Show { changed }) => CliOutcome::done(settings()?.to_toml(*changed)),
            Command::BucketType(command) => wait(bucket_type::run(command, &data_dir()?))?,
            Command::Props(command) => wait(props::run(command, &data_dir()?))?,
            Command::Security(command) => wait(security::run(command, &data_dir()?))?,
            Command::Cassandra(command) => wait(maintenance::cassandra::run(command, &settings()?))?,
            Command::Get(args) => wait(get::run(args, &settings()?))?,
            Command::Put(args) => wait(put::run(args, &settings()?))?,
            Command::Del(args) => wait(del::run(args, &settings()?))?,
            Command::Fetch(args) => wait(fetch::run(args, &settings()?))?,
            Command::Update(args) => wait(update::run(args, &settings()?))?,
            Command::Watch(args) => wait(watch::run(args, &settings()?))?,
            Command::Query(args) => wait(query::run(args, &settings()?))?,
            Command::Changes(args) => wait(changes::run(args, &settings()?))?,
            Command::Search(command) => wait(search::run(command, &settings()?))?,
            Command::Map(command) => wait(map::run(command, &config()?))?,
            Command::Buckets(args) => wait(list::buckets(args, &settings()?))?,
            Command::Keys(args) => wait(list::keys(args, &settings()?))?,
            Command::Index(args) => wait(list::index(args, &settings()?))?,
            Command::Inspect(args) => wait(inspect::run(args, &data_dir()?))?,
            Command::Backup(args) => wait(args.run(&settings()?))?,
            Command::Restore(args) => wait(args.run(&settings()?))?,
            Command::Archive(command) => wait(command.run(&settings()?))?,
            Command::Promote(args) => wait(cli::promote::run(args, &data_dir()?))?,
            Command::Export(args) => wait(args.run(&settings()?))?,
            Command::Import(command) => wait(command.run(&settings()?))?,
            Command::Check => maintenance::check(&config()?)?,
            Command::Repair => maintenance::repair(&config()?)?,
            Command::Compact => wait(maintenance::compact(&config()?))?,
            Command::Pbc(PbcCommand::Encode(args)) => pbc::encode(args)?,
            Command::Pbc(PbcCommand::Decode(args)) => pbc::decode(args)?,
            Command::Pbc(PbcCommand::Call(args)) => wait(pbc::call(args, &settings()?))?,
            Command::Pbc(PbcCommand::Describe { name, layout }) => pbc::list(name.as_deref(), layout)?,
            Command::Monitor(args) => wait(monitor::run(args, &data_dir()?))?,
            Command::Bench(args) => wait(bench::run(args, &settings()?))?,
            Command::Completions(args) => args.run(&definition()),
            Command::ManPages { dir } => {
                let written = std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(definition(), dir));
                written.map_err(|error| format!("cannot write the pages to {}: {error}", dir.display()))?;
                CliOutcome::default()
            }
        })
    }
}

/// Runs the work of a command on this thread.
fn wait<T, E: Into<Box<dyn Error>>>(work: impl Future<Output = Result<T, E>>) -> Result<T, Box<dyn Error>> {
    block_on(Box::pin(work))
}

/// Takes a boxed future, so that the runtime is not compiled again for each command.
fn block_on<T, E: Into<Box<dyn Error>>>(work: LocalBoxFuture<'_, Result<T, E>>) -> Result<T, Box<dyn Error>> {
    let runtime =
        Builder::new_current_thread().enable_all().build().map_err(|error| format!("cannot start: {error}"))?;
    runtime.block_on(work).map_err(Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::config::Origin;

    #[test]
    fn flags_win_over_the_environment() {
        let line = "ombak serve --pbc a:1 --pbc b:2,c:3 --pbc-preview p:4 --node-name n@h --data-dir /d --log warn";
        let Arguments { data_dir, command: Command::Serve(args), .. } = Arguments::parse_from(line.split(' ')) else {
            panic!("this is not `serve`");
        };
        let env =
            [("OMBAK_DATA_DIR", "/e"), ("OMBAK_PBC_LISTEN", "e:1")].map(|(name, value)| (name.into(), value.into()));
        let sources = Sources { env: env.into(), flags: args.flags(data_dir), ..Sources::default() };
        let settings = Settings::load(&sources).unwrap();
        assert_eq!(settings.config.pbc_listen, ["a:1", "b:2", "c:3"]);
        assert_eq!(settings.config.pbc_preview_listen, "p:4");
        assert_eq!(settings.config.node_name, "n@h");
        assert_eq!(settings.config.data_dir.to_str(), Some("/d"));
        assert_eq!(settings.config.log, "warn");
        assert_eq!(settings.origin("data_dir"), Origin::Flag);
    }
}
