//! `ombak config show` and `ombak config check`

use clap::Subcommand;

use super::Outcome;
use crate::config::{Effective, Settings};

/// Look at the configuration
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum ConfigCommand {
    /// Print the configuration in effect as TOML, with the meaning of each key and the layer that set it
    Show,
    /// Check the configuration and the files that it names, and start nothing: exit code 0 if they are valid, 1 if not
    Check,
}

impl ConfigCommand {
    /// What the command prints. For `check`, the caller tries the files first, with `server::check_config`.
    pub fn outcome(&self, settings: &Settings) -> Outcome {
        let text = match self {
            Self::Show => settings.to_toml(),
            Self::Check => "The configuration is valid\n".to_owned(),
        };
        Outcome { warning: settings.deprecation_warning(), ..Outcome::done(text) }
    }
}

/// For programs that have only an [`Effective`].
pub(super) fn run(command: &ConfigCommand, effective: &Effective) -> Outcome {
    let text = match command {
        ConfigCommand::Show => effective.to_toml(),
        ConfigCommand::Check => "The keys are valid. The files that they name were not read\n".to_owned(),
    };
    Outcome { warning: effective.deprecation_warning(), ..Outcome::done(text) }
}
