//! The commands that work on a data directory.
#![allow(missing_docs, reason = "`program::Command` has the help of the variants")]

use clap::Subcommand;

use super::cli::with_help;
use crate::admin::cli::{CliError, Outcome};
use crate::admin::config::Settings;
pub use crate::admin::maintenance::*;

/// A command that works on the data directory.
#[derive(Debug, Subcommand)]
#[command(mut_subcommands = with_help)]
#[non_exhaustive]
pub enum MaintenanceCommand {
    Check,
    Repair,
    Compact,
    Backup(BackupArgs),
    Restore(RestoreArgs),
    Export(ExportArgs),
    #[command(subcommand)]
    Import(ImportCommand),
}

impl MaintenanceCommand {
    /// Runs the command. Findings go to standard output as they come, and the outcome has the last line.
    ///
    /// # Errors
    /// When the command cannot be carried out.
    pub async fn run(&self, settings: &Settings) -> Result<Outcome, CliError> {
        let config = &settings.config;
        match self {
            Self::Check => check(config),
            Self::Repair => repair(config),
            Self::Compact => compact(config).await,
            Self::Backup(args) => args.run(config).await,
            Self::Export(args) => args.run(settings).await,
            Self::Import(command) => command.run(settings).await,
            Self::Restore(args) => args.run(settings).await,
        }
    }
}
