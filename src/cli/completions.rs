//! `ombak completions`: prints the script with which a shell completes commands and options.

use clap::{Arg, ArgMatches, Command, value_parser};
use clap_complete::Shell;

use super::Outcome;

const NAME: &str = "completions";
const SHELL: &str = "SHELL";

pub(super) fn command() -> Command {
    let shell = Arg::new(SHELL).help("Shell").required(true).value_parser(value_parser!(Shell));
    Command::new(NAME).about("Print the script with which a shell completes commands").arg(shell).after_help(
        "\
Examples:
  source <(ombak completions bash)
  ombak completions fish > ~/.config/fish/completions/ombak.fish",
    )
}

/// The script for a program, if the arguments ask for one. It needs no configuration.
pub fn completions(arguments: &ArgMatches, program: impl FnOnce() -> Command) -> Option<Outcome> {
    let shell: Shell = *arguments.subcommand_matches(NAME)?.get_one(SHELL)?;
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut program(), "ombak", &mut script);
    Some(Outcome::done(String::from_utf8_lossy(&script)))
}
