//! The command line. The released enums of commands run the same functions as their private successor.
#![allow(missing_docs, reason = "`program::Command` has the help of the variants")]

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::LazyLock;

use clap::builder::Resettable;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::admin::cli::completions::CompletionsArgs;
pub use crate::admin::cli::*;
use crate::admin::cli::{
    bench, bucket_type, config_show, del, fetch, get, help, inspect, list, map, node, props, put, security, status,
    update, watch,
};
use crate::admin::config::{Config, Effective, Flags, Sources};

/// The arguments of 0.1.1.
#[derive(Debug, Parser)]
#[command(name = "ombak", version, max_term_width = 100)]
#[command(about = help::ABOUT, after_help = help::EXAMPLES)]
pub struct Cli {
    /// Data directory, which contains the store and the control socket [default: ./ombak-data]
    #[arg(long, value_name = "DIR", global = true, help_heading = "Global options")]
    pub data_dir: Option<PathBuf>,
    /// Configuration file [default: the file in OMBAK_CONFIG, otherwise ./ombak.toml if it exists]
    #[arg(long, value_name = "FILE", global = true, help_heading = "Global options")]
    pub config: Option<PathBuf>,
    /// Command to run
    #[command(subcommand)]
    pub command: Command,
}

/// What to do
#[derive(Debug, Subcommand)]
#[command(mut_subcommands = with_help)]
pub enum Command {
    Serve(ServeArgs),
    #[command(subcommand)]
    Cassandra(CassandraCommand),
    #[command(flatten)]
    Ask(Box<AskCommand>),
}

/// A command that ends with something to print.
#[derive(Debug, Subcommand)]
pub enum AskCommand {
    #[command(subcommand)]
    BucketType(bucket_type::BucketTypeCommand),
    Bench(bench::BenchArgs),
    #[command(subcommand)]
    Config(config_show::ConfigCommand),
    #[command(subcommand)]
    Security(security::SecurityCommand),
    Status(status::StatusArgs),
    Get(get::GetArgs),
    Put(put::PutArgs),
    Del(del::DelArgs),
    Fetch(fetch::FetchArgs),
    Update(update::UpdateArgs),
    #[command(subcommand)]
    Map(map::MapCommand),
    Inspect(inspect::InspectArgs),
}

/// A command that probes or stops a server, watches an object, or works on whole buckets.
#[derive(Debug, Subcommand)]
#[command(mut_subcommands = with_help)]
#[non_exhaustive]
pub enum ToolCommand {
    Stop,
    Ping(node::PingArgs),
    Test(node::TimeoutArgs),
    Ringready(node::TimeoutArgs),
    WaitForService(node::WaitArgs),
    #[command(alias = "list-buckets")]
    Buckets(list::BucketsArgs),
    #[command(alias = "list-keys")]
    Keys(list::KeysArgs),
    Index(Box<list::IndexArgs>),
    #[command(subcommand)]
    Props(props::PropsCommand),
    Watch(Box<watch::WatchArgs>),
}

impl ToolCommand {
    /// Runs the command. Lists go to standard output as they come.
    ///
    /// # Errors
    /// When the command cannot be carried out.
    pub async fn run(&self, config: &Config) -> Result<Outcome, CliError> {
        let effective = &Effective { config: config.clone(), origins: Vec::new() };
        match self {
            Self::Stop => node::stop(config).await,
            Self::Ping(args) => node::ping(args, effective).await,
            Self::Test(args) => node::test(args, config).await,
            Self::Ringready(args) => node::ringready(args, config).await,
            Self::WaitForService(args) => node::wait_for_service(args, effective).await,
            Self::Buckets(args) => list::buckets(args, effective).await,
            Self::Keys(args) => list::keys(args, effective).await,
            Self::Index(args) => list::index(args, effective).await,
            Self::Watch(args) => watch::run(args, effective).await,
            Self::Props(command) => props::run(command, &config.data_dir).await,
        }
    }
}

impl Cli {
    /// The layers of the configuration that come from these arguments and this environment.
    pub fn sources(&self, current_dir: PathBuf, env: Vec<(OsString, OsString)>) -> Sources {
        let flags = match &self.command {
            Command::Serve(args) => args.flags(self.data_dir.clone()),
            _ => Flags { data_dir: self.data_dir.clone(), ..Flags::default() },
        };
        Sources { file: self.config.clone(), current_dir, env, flags }
    }
}

/// Runs a command that ends with something to print.
pub async fn run(command: &AskCommand, effective: &Effective) -> Result<Outcome, CliError> {
    let config = &effective.config;
    match command {
        AskCommand::Bench(args) => bench::run(args, effective).await,
        AskCommand::BucketType(command) => bucket_type::run(command, &config.data_dir).await,
        AskCommand::Config(command) => config_show::run(command, effective),
        AskCommand::Security(command) => security::run(command, &config.data_dir).await,
        AskCommand::Status(args) => status::run(args, &config.data_dir).await,
        AskCommand::Get(args) => get::run(args, effective).await,
        AskCommand::Put(args) => put::run(args, effective).await,
        AskCommand::Del(args) => del::run(args, effective).await,
        AskCommand::Fetch(args) => fetch::run(args, effective).await,
        AskCommand::Update(args) => update::run(args, effective).await,
        AskCommand::Map(command) => map::run(command, config).await,
        AskCommand::Inspect(args) => inspect::run(args, &config.data_dir).await,
    }
}

/// The command line with `Command`, `ToolCommand`, `completions`, and the commands that `augment` adds.
pub fn program(augment: impl FnOnce(clap::Command) -> clap::Command) -> clap::Command {
    let program = augment(ToolCommand::augment_subcommands(Cli::command()));
    let program = program.subcommand(CompletionsArgs::augment_args(clap::Command::new("completions")));
    help::grouped(program.mut_subcommands(with_help).about(help::ABOUT))
}

/// The script for a program, if the arguments ask for one. It needs no configuration.
pub fn completions(arguments: &ArgMatches, program: impl FnOnce() -> clap::Command) -> Option<Outcome> {
    Some(CompletionsArgs::from_arg_matches(arguments.subcommand_matches("completions")?).ok()?.run(&program()))
}

/// Gives a command the help of its successor.
pub(in crate::compat) fn with_help(command: clap::Command) -> clap::Command {
    static PROGRAM: LazyLock<clap::Command> = LazyLock::new(crate::admin::program::definition);
    let Some(successor) = PROGRAM.find_subcommand(command.get_name()) else { return command };
    let [about, long] = [successor.get_about(), successor.get_long_about()].map(|text| Resettable::from(text.cloned()));
    command.about(about).long_about(long)
}
