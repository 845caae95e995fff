//! `ombak config`

use clap::Subcommand;

use super::config_convert::ConvertArgs;
use super::{CliError, Outcome};
use crate::admin::config::{Effective, Settings};

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigSubcommand {
    /// Print the effective configuration as TOML, with a description of each key and the source of its value
    Show {
        /// Print only the keys that were set in the file, the environment or a flag
        #[arg(long)]
        changed: bool,
    },
    /// Validate the configuration and the files it refers to, without starting the server
    ///
    /// The exit code is 0 if the configuration is valid, and 1 otherwise.
    Check,
    /// Convert a riak.conf to ombak.toml format and print the result
    ///
    /// Settings that were not converted are listed in comments at the end of the output. Settings that need your
    /// attention are also reported on standard error. The exit code is 3 if you must convert a setting yourself.
    #[command(after_help = "Examples:\n  ombak config convert /etc/riak/riak.conf > ombak.toml")]
    Convert(ConvertArgs),
}

/// Prints the keys that were set.
pub(crate) fn changed(settings: &Settings) -> Outcome {
    Outcome { warning: settings.deprecation_warning(), ..Outcome::done(settings.changes_to_toml()) }
}

// The released form of `ConfigSubcommand`. Its variants cannot gain fields.
/// Show, check or convert the configuration
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum ConfigCommand {
    /// Print the effective configuration as TOML
    Show,
    /// Validate the configuration
    Check,
    /// Convert a riak.conf to an ombak.toml
    Convert(ConvertArgs),
}

impl ConfigCommand {
    /// What the command prints. For `check`, the caller tries the files first, with `server::check_config`.
    ///
    /// # Errors
    /// When a file cannot be converted.
    pub fn outcome(&self, settings: &Settings) -> Result<Outcome, CliError> {
        let text = match self {
            Self::Show => settings.to_toml(),
            Self::Check => "The configuration is valid\n".to_owned(),
            Self::Convert(args) => return args.run(),
        };
        Ok(Outcome { warning: settings.deprecation_warning(), ..Outcome::done(text) })
    }
}

/// For programs that have only an [`Effective`].
pub(crate) fn run(command: &ConfigCommand, effective: &Effective) -> Result<Outcome, CliError> {
    let text = match command {
        ConfigCommand::Show => effective.to_toml(),
        ConfigCommand::Check => "The keys are valid. The files that they refer to were not checked\n".to_owned(),
        ConfigCommand::Convert(args) => return args.run(),
    };
    Ok(Outcome { warning: effective.deprecation_warning(), ..Outcome::done(text) })
}
