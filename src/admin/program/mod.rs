//! Job: be the program `ombak`: parse the arguments, run the command, and print its outcome.
//! Knows: all commands, and the configuration.
//! Must not know: what is served, the allocator.

mod command;
mod logging;
mod serve;

use std::error::Error;
use std::io::ErrorKind;
use std::iter::successors;
use std::process::ExitCode;

use clap::FromArgMatches;

use self::command::Arguments;
use crate::admin::cli::{self, CliError};
use crate::admin::server::ServerError;
use crate::support::telemetry::log_queue;

pub use self::command::definition;

/// The exit code after which systemd does not restart the server. A retry would take over the ports of another
/// service, such as Riak, as soon as that service restarts.
const ADDRESS_IN_USE: u8 = 78;

/// Runs the command of this process. `before_serving` is told the memory of the store in bytes, before a server starts.
pub fn run(before_serving: fn(u64)) -> ExitCode {
    if let Some(code) = crate::mapreduce::host_javascript_workers() {
        return code;
    }
    let code = exit_code(before_serving).unwrap_or_else(|error| {
        let causes: Vec<_> = successors(Some(&*error), |&error| error.source()).map(ToString::to_string).collect();
        cli::warn(causes.join(": "));
        match error.downcast_ref() {
            Some(ServerError::Listen { cause, .. }) if cause.kind() == ErrorKind::AddrInUse => ADDRESS_IN_USE,
            _ => error.downcast_ref().map_or(1, CliError::exit_code),
        }
    });
    log_queue::flush();
    ExitCode::from(code)
}

fn exit_code(before_serving: fn(u64)) -> Result<u8, Box<dyn Error>> {
    let words: Vec<_> = std::env::args_os().collect();
    let (is_riak, words) = (cli::has_riak_name(&words), cli::translate_arguments(words)?);
    let outcome = Arguments::from_arg_matches(&definition().get_matches_from(words))?.run(is_riak, before_serving)?;
    cli::print(&outcome.text)?;
    outcome.warning.inspect(|warning| cli::warn(warning));
    Ok(outcome.exit_code)
}
