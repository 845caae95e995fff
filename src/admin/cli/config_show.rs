//! `ombak config`

use clap::Subcommand;

use super::config_convert::ConvertArgs;
use super::{CliError, Outcome};
use crate::admin::config::{Effective, Settings};

/// Look at the configuration
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum ConfigCommand {
    /// Print the configuration in effect as TOML, with the meaning of each key and the layer that set it
    Show,
    /// Check the configuration and the files that it names, and start nothing: exit code 0 if they are valid, 1 if not
    Check,
    /// Print an ombak.toml with the settings of a riak.conf
    ///
    /// Comments at its end name each setting that was not converted. Those that need your decision go to standard error too.
    #[command(after_help = "Examples:\n  ombak config convert /etc/riak/riak.conf > ombak.toml")]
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
        ConfigCommand::Check => "The keys are valid. The files that they name were not read\n".to_owned(),
        ConfigCommand::Convert(args) => return args.run(),
    };
    Ok(Outcome { warning: effective.deprecation_warning(), ..Outcome::done(text) })
}
