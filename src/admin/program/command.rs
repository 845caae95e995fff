//! All commands: their help, and the function that runs each.

use std::error::Error;
use std::path::PathBuf;

use clap::{CommandFactory, Parser, Subcommand};
use futures_util::future::LocalBoxFuture;
use tokio::runtime::Builder;

use super::serve::{BeforeServing, serve};
use crate::admin::cli::completions::CompletionsArgs;
use crate::admin::cli::pbc::PbcCommand;
use crate::admin::cli::{
    self, CassandraCommand, ConfigCommand, Outcome, ServeArgs, bench, bucket_type, changes, del, fetch, get, help,
    inspect, list, map, monitor, node, pbc, props, put, riak_output, search, security, status, update, watch,
};
use crate::admin::config::{Flags, Settings, Sources};
use crate::admin::maintenance::{self, BackupArgs, ExportArgs, ImportCommand, RestoreArgs};
use crate::admin::server::check_config;

#[derive(Debug, Parser)]
#[command(name = "ombak", version, about = help::ABOUT, after_help = help::EXAMPLES, max_term_width = 100)]
pub(super) struct Arguments {
    /// Directory of the store and of the control socket [default: ./ombak-data]
    #[arg(long, value_name = "DIR", global = true, help_heading = "Global options")]
    data_dir: Option<PathBuf>,
    /// Configuration file [default: OMBAK_CONFIG, or ombak.toml in the current directory, if there is one]
    #[arg(long, value_name = "FILE", global = true, help_heading = "Global options")]
    config: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the server until SIGTERM
    Serve(ServeArgs),
    /// Stop the server as SIGTERM does, and wait until it has ended
    Stop,
    /// Say whether a server is running on the data directory: exit code 0 if so, 1 if not, 3 if its store takes no writes
    Status(status::StatusArgs),
    /// Print `pong` if the server answers
    Ping(node::PingArgs),
    /// Have the server write, read and delete an object
    Test(node::TimeoutArgs),
    /// Say whether the server is ready for requests: TRUE and exit code 0, or FALSE and 1
    Ringready(node::TimeoutArgs),
    /// Wait until the server is ready for requests
    WaitForService(node::WaitArgs),
    /// Print the services of Riak that are up
    #[command(hide = true)]
    Services,
    /// Say that there are no handoffs, as Riak does
    #[command(hide = true)]
    Transfers,

    /// Look at the configuration
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Create, activate, change and list bucket types of the running server
    #[command(subcommand)]
    BucketType(bucket_type::BucketTypeCommand),
    /// Print and change the properties of a bucket
    #[command(subcommand)]
    Props(props::PropsCommand),
    /// Say who may log in and what they may do, in the words of `riak admin security`
    #[command(subcommand)]
    Security(security::SecurityCommand),
    /// Set up and check the Cassandra cluster that several servers share
    #[command(subcommand)]
    Cassandra(CassandraCommand),

    /// Read an object and print its siblings
    Get(get::GetArgs),
    /// Store an object
    Put(Box<put::PutArgs>),
    /// Delete an object
    Del(del::DelArgs),
    /// Read a CRDT (counter, set, gset, hll or map)
    Fetch(fetch::FetchArgs),
    /// Change a CRDT (counter, set, gset, hll or map)
    Update(update::UpdateArgs),
    /// Print the state of an object, again after each change
    Watch(watch::WatchArgs),
    /// Print the keys of a bucket that change
    Changes(changes::ChangesArgs),
    /// Find maps and objects by their fields
    #[command(subcommand)]
    Search(search::SearchCommand),
    /// Read, change and replicate Atomix maps: for Riak's maps, use `fetch` and `update`
    #[command(subcommand)]
    Map(map::MapCommand),

    /// List the buckets of a type that have keys
    #[command(alias = "list-buckets")]
    Buckets(list::BucketsArgs),
    /// List the keys of a bucket
    #[command(alias = "list-keys")]
    Keys(list::KeysArgs),
    /// Find keys by a secondary index
    Index(list::IndexArgs),
    /// Read a part of a data type: a member, a field, a count, a range; or an object's causal state
    Inspect(inspect::InspectArgs),

    /// Write all data to one dump or checkpoint, whether the server runs or not
    ///
    /// The dump has objects with their causal state, bucket types and properties, users and grants, and Atomix maps. From
    /// the embedded store it shows one moment. From Cassandra it shows each object at a moment of its own.
    Backup(BackupArgs),
    /// Fill the empty store of the configuration from a dump or an archive, or verify a dump
    ///
    /// The store may be embedded or Cassandra, whichever the dump came from. No server may run on it, and none starts
    /// until the restore is complete. If a restore was interrupted, run it again.
    Restore(RestoreArgs),
    /// Show and verify an archive, without a server
    #[command(subcommand)]
    Archive(maintenance::ArchiveCommand),
    /// Make the running standby of an archive take writes
    ///
    /// It tells the former primary to stop, through the archive, and applies its last writes. If that one does not
    /// answer, the writes that it had not shipped are lost.
    Promote(cli::promote::PromoteArgs),
    /// Write objects and data types as JSON Lines, whether the server runs or not
    ///
    /// The lines have values and metadata. Only a backup has causal state, bucket types, users and Atomix maps.
    Export(ExportArgs),
    /// Bring objects into the store, whether the server runs or not
    #[command(subcommand)]
    Import(ImportCommand),
    /// Read the whole data directory of a stopped server, and change nothing: exit code 0 if it is intact, 3 if it is
    /// damaged, 1 if it cannot be checked
    Check,
    /// Repair the damaged data directory of a stopped server, and list what is lost or may be older
    ///
    /// If you have a copy of the damaged file, put that back instead: a repair gives up what cannot be read. It writes
    /// new tables, and needs as much free disk space as the directory takes. The old files and the list go to the
    /// folder `damaged` in the data directory. If users and permissions may be lost, nobody can log in afterwards until
    /// you have reviewed them.
    Repair,
    /// Run a full compaction, whether the server runs or not: it reclaims the space of deleted and replaced data
    Compact,

    /// Write, read and send the messages of Riak's protocol as text
    #[command(subcommand)]
    Pbc(PbcCommand),
    /// Print a line for each request that the server answers
    Monitor(monitor::MonitorArgs),

    /// Put load on a server that speaks the protocol, and measure it
    Bench(Box<bench::BenchArgs>),
    /// Print the script with which a shell completes commands
    Completions(CompletionsArgs),
    /// Write a manual page for each command
    #[command(hide = true)]
    ManPages {
        /// Directory for the pages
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
            std::env::current_dir().map_err(|error| format!("cannot tell the current directory: {error}"))?;
        let flags = match &self.command {
            Command::Serve(args) => args.flags(self.data_dir.clone()),
            _ => Flags { data_dir: self.data_dir.clone(), ..Flags::default() },
        };
        let env = std::env::vars_os().collect();
        Ok(Settings::load(&Sources { file: self.config.clone(), current_dir, env, flags })?)
    }

    /// Runs the command. The configuration is read only where it is needed: it may be the one to replace.
    pub(super) fn run(&self, is_riak: bool, before_serving: BeforeServing) -> Result<Outcome, Box<dyn Error>> {
        let config = || self.settings().map(|settings| settings.effective.config);
        let data_dir = || config().map(|config| config.data_dir);
        Ok(match &self.command {
            Command::Serve(_) => serve(&self.settings()?, before_serving).map(|()| Outcome::default())?,
            Command::Stop => wait(node::stop(&config()?))?,
            Command::Status(args) if is_riak => wait(riak_output::status(args, &data_dir()?))?,
            Command::BucketType(command) if is_riak => wait(riak_output::bucket_type(command, &data_dir()?))?,
            Command::Services => wait(riak_output::services(&data_dir()?))?,
            Command::Transfers => wait(riak_output::transfers(&data_dir()?))?,
            Command::Status(args) => wait(status::run(args, &data_dir()?))?,
            Command::Ping(args) => wait(node::ping(args, &config()?))?,
            Command::Test(args) => wait(node::test(args, &config()?))?,
            Command::Ringready(args) => wait(node::ringready(args, &config()?))?,
            Command::WaitForService(args) => wait(node::wait_for_service(args, &config()?))?,
            Command::Config(ConfigCommand::Convert(args)) => args.run()?,
            Command::Config(command @ ConfigCommand::Check) => {
                let settings = self.settings()?;
                wait(check_config(&settings))?.iter().for_each(cli::warn);
                let outcome = command.outcome(&settings)?;
                if is_riak { riak_output::chkconfig(outcome) } else { outcome }
            }
            Command::Config(command) => command.outcome(&self.settings()?)?,
            Command::BucketType(command) => wait(bucket_type::run(command, &data_dir()?))?,
            Command::Props(command) => wait(props::run(command, &data_dir()?))?,
            Command::Security(command) => wait(security::run(command, &data_dir()?))?,
            Command::Cassandra(command) => wait(maintenance::cassandra::run(command, &self.settings()?))?,
            Command::Get(args) => wait(get::run(args, &config()?))?,
            Command::Put(args) => wait(put::run(args, &config()?))?,
            Command::Del(args) => wait(del::run(args, &config()?))?,
            Command::Fetch(args) => wait(fetch::run(args, &config()?))?,
            Command::Update(args) => wait(update::run(args, &config()?))?,
            Command::Watch(args) => wait(watch::run(args, &config()?))?,
            Command::Changes(args) => wait(changes::run(args, &config()?))?,
            Command::Search(command) => wait(search::run(command, &config()?))?,
            Command::Map(command) => wait(map::run(command, &config()?))?,
            Command::Buckets(args) => wait(list::buckets(args, &config()?))?,
            Command::Keys(args) => wait(list::keys(args, &config()?))?,
            Command::Index(args) => wait(list::index(args, &config()?))?,
            Command::Inspect(args) => wait(inspect::run(args, &data_dir()?))?,
            Command::Backup(args) => wait(args.run(&config()?))?,
            Command::Restore(args) => wait(args.run(&self.settings()?))?,
            Command::Archive(command) => wait(command.run(&self.settings()?))?,
            Command::Promote(args) => wait(cli::promote::run(args, &data_dir()?))?,
            Command::Export(args) => wait(args.run(&self.settings()?))?,
            Command::Import(command) => wait(command.run(&self.settings()?))?,
            Command::Check => maintenance::check(&config()?)?,
            Command::Repair => maintenance::repair(&config()?)?,
            Command::Compact => wait(maintenance::compact(&config()?))?,
            Command::Pbc(PbcCommand::Encode(args)) => pbc::encode(args)?,
            Command::Pbc(PbcCommand::Decode { file, layout, output }) => pbc::decode(file.as_deref(), layout, output)?,
            Command::Pbc(PbcCommand::Call(args)) => wait(pbc::call(args, &self.settings()?))?,
            Command::Pbc(PbcCommand::Describe { name, layout }) => pbc::list(name.as_deref(), layout)?,
            Command::Monitor(args) => wait(monitor::run(args, &data_dir()?))?,
            Command::Bench(args) => wait(bench::run(args, &config()?))?,
            Command::Completions(args) => args.run(&definition()),
            Command::ManPages { dir } => {
                let written = std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(definition(), dir));
                written.map_err(|error| format!("cannot write the pages to {}: {error}", dir.display()))?;
                Outcome::default()
            }
        })
    }
}

/// Runs the work of a command on this thread.
fn wait<T, E: Into<Box<dyn Error>>>(work: impl Future<Output = Result<T, E>>) -> Result<T, Box<dyn Error>> {
    let runtime =
        Builder::new_current_thread().enable_all().build().map_err(|error| format!("cannot start: {error}"))?;
    // With one type of future, the runtime is compiled once.
    let work: LocalBoxFuture<'_, _> = Box::pin(async { work.await.map_err(Into::into) });
    runtime.block_on(work)
}
