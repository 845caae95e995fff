//! The program: reads the arguments and the configuration, sets up the log, and runs a command.
#![deny(unsafe_code)]
// `print!` and its kind panic when nobody reads the output.
#![deny(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use clap::{FromArgMatches, Subcommand};
use ombak::cli::{
    AskCommand, CassandraCommand, Cli, CliError, Command, ConfigCommand, DatabaseArg, Outcome, SchemaArgs, SlotLine,
    ToolCommand, print_check, print_slots,
};
use ombak::config::{Config, Flags, Settings, Sources};
use ombak::maintenance::MaintenanceCommand;
use ombak::server::options::store_memory_bytes;
use ombak::server::{Idleness, Release};
use tokio::runtime::{Builder, Runtime};

mod allocator;
mod logging;
mod manual;
mod memory;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod standalone;

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    standalone::prepare();
    if let Some(code) = ombak::mapreduce::host_javascript_workers() {
        return code;
    }
    match run() {
        Ok(code) => code,
        Err(error) => {
            ombak::cli::warn(format_args!("{error:#}"));
            ExitCode::from(error.downcast_ref::<CliError>().map_or(1, CliError::exit_code))
        }
    }
}

fn run() -> anyhow::Result<ExitCode> {
    // Programs may match all variants of `Command`, so later commands have enums of their own.
    let program = || ombak::cli::program(MaintenanceCommand::augment_subcommands);
    let words = ombak::cli::translate_arguments(std::env::args_os().collect())?;
    let arguments = &program().subcommand(manual::command()).get_matches_from(words);
    if let Some(dir) = manual::wanted(arguments) {
        return manual::write(program(), dir).map(|()| ExitCode::SUCCESS);
    }
    if let Some(script) = ombak::cli::completions(arguments, program) {
        return finish(&script);
    }
    let current_dir = std::env::current_dir().context("cannot tell the current directory")?;
    let env = std::env::vars_os().collect();
    let sources = |current_dir, env| {
        let flags = Flags { data_dir: arguments.get_one("data_dir").cloned(), ..Flags::default() };
        Sources { file: arguments.get_one("config").cloned(), current_dir, env, flags }
    };
    if let Ok(command) = ToolCommand::from_arg_matches(arguments) {
        return finish(&small_runtime()?.block_on(command.run(&Settings::load(&sources(current_dir, env))?.config))?);
    }
    if let Ok(command) = MaintenanceCommand::from_arg_matches(arguments) {
        return finish(&small_runtime()?.block_on(command.run(&Settings::load(&sources(current_dir, env))?))?);
    }
    let cli = Cli::from_arg_matches(arguments)?;
    // The configuration that is there may be the one to replace.
    if let Command::Ask(command) = &cli.command
        && let AskCommand::Config(ConfigCommand::Convert(args)) = &**command
    {
        return finish(&args.run()?);
    }
    let effective = Settings::load(&cli.sources(current_dir, env))?;
    match &cli.command {
        Command::Serve(_) => serve(&effective),
        Command::Cassandra(command) => finish(&cassandra(command, &effective.config)?),
        Command::Ask(command) => ask(command, &effective),
    }
}

fn serve(effective: &Settings) -> anyhow::Result<ExitCode> {
    let config = &effective.config;
    // The process also needs memory for requests, and the allocator cannot use every byte.
    memory::keep_freed(store_memory_bytes(config) / 4 * 5);
    let threads = match config.worker_threads {
        0 => std::thread::available_parallelism().map_or(1, usize::from),
        threads => threads,
    };
    let idleness = Arc::new(Idleness::new(threads));
    serving_runtime(threads, &idleness)?.block_on(async {
        let traces = logging::set_up(config)?;
        let served = ombak::server::serve(effective, idleness).await;
        traces.end().await;
        Ok(served.map(|()| ExitCode::SUCCESS)?)
    })
}

fn cassandra(command: &CassandraCommand, config: &Config) -> anyhow::Result<Outcome> {
    match command {
        CassandraCommand::Schema(args) => schema(args, config),
        CassandraCommand::Slots(args) => small_runtime()?.block_on(async {
            if let Some(slot) = args.retire {
                anyhow::ensure!(ombak::server::retire_slot(config, slot).await?, "slot {slot} cannot be retired now");
                return Ok(Outcome::done(format!("Slot {slot} is retired\n")));
            }
            let lines = ombak::server::slots(config).await?.into_iter().map(|slot| SlotLine {
                datacenter: slot.datacenter,
                slot: slot.number,
                state: slot.usage.name(),
                server: slot.server,
                ahead_seconds: slot.ahead.as_secs(),
            });
            Ok(print_slots(&lines.collect::<Vec<_>>(), args.json))
        }),
        CassandraCommand::Check(args) => {
            let checked = small_runtime()?.block_on(ombak::server::check_cluster(config))?;
            Ok(print_check(&checked.counts(), args.json))
        }
    }
}

fn schema(args: &SchemaArgs, config: &Config) -> anyhow::Result<Outcome> {
    let text = if args.print {
        let release = match args.database {
            DatabaseArg::Cassandra4 => Release::Cassandra4,
            DatabaseArg::Cassandra5 => Release::Cassandra5,
            DatabaseArg::Scylla => Release::Scylla,
        };
        ombak::server::schema_script(config, release)?
    } else if small_runtime()?.block_on(ombak::server::create_schema(config))? {
        "The tables have been created\n".to_owned()
    } else {
        "The tables exist already\n".to_owned()
    };
    Ok(Outcome::done(text))
}

fn ask(command: &AskCommand, effective: &Settings) -> anyhow::Result<ExitCode> {
    if let AskCommand::Config(command) = command {
        if matches!(command, ConfigCommand::Check) {
            small_runtime()?.block_on(ombak::server::check_config(effective))?.iter().for_each(ombak::cli::warn);
        }
        return finish(&command.outcome(effective)?);
    }
    finish(&small_runtime()?.block_on(ombak::cli::run(command, effective))?)
}

fn finish(outcome: &Outcome) -> anyhow::Result<ExitCode> {
    ombak::cli::print(&outcome.text)?;
    if let Some(warning) = &outcome.warning {
        ombak::cli::warn(warning);
    }
    Ok(ExitCode::from(outcome.exit_code))
}

/// For commands, which do one thing.
fn small_runtime() -> anyhow::Result<Runtime> {
    Builder::new_current_thread().enable_all().build().context("cannot start")
}

fn serving_runtime(threads: usize, idleness: &Arc<Idleness>) -> anyhow::Result<Runtime> {
    let (resting, rising) = (idleness.clone(), idleness.clone());
    Builder::new_multi_thread()
        .worker_threads(threads)
        // With small batches of events, the work is spread over the threads sooner.
        .max_io_events_per_tick(32)
        .on_thread_park(move || resting.rest())
        .on_thread_unpark(move || rising.rise())
        .enable_all()
        .build()
        .context("cannot start the worker threads")
}
