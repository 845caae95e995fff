//! Job: the commands that work on a whole store: `check`, `repair`, `compact`, `backup`, `restore`, `export` and `import`.
//! Knows: the stores, dumps, the configuration, and the control socket of a server that runs on the directory.
//! Must not know: the engine, front ends, what requests mean.

mod backup;
mod checkpoint;
mod directory;
mod export;
mod import;
mod import_riak;
mod output;
mod restore;
mod terminal;

use clap::Subcommand;
use indicatif::HumanBytes;

use self::directory::{NOT_EMBEDDED, check_owner, check_stopped, embedded_options, failed, not_opened};
use self::terminal::Terminal;
use crate::cli::{CliError, Outcome};
use crate::config::{Config, Settings};
use crate::control::{self, CompactReply, ControlError};
use crate::security::locked_record;
use crate::server::options::map_options;
use crate::store::Store;
use crate::store::embedded::offline::{self, RepairOptions, Repaired};
use crate::store::embedded::{EmbeddedOptions, EmbeddedStore};

pub use self::backup::BackupArgs;
pub use self::export::ExportArgs;
pub use self::import::ImportCommand;
pub use self::import_riak::RiakArgs;
pub use self::restore::RestoreArgs;

/// The exit code of `check` for a directory that is not sound.
const DAMAGED: u8 = 3;

/// A command that works on the data directory.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum MaintenanceCommand {
    /// Read the whole data directory of a stopped server, and change nothing: exit code 0 if it is sound, 3 if it is
    /// damaged, 1 if it cannot be checked
    Check,
    /// Make the damaged data directory of a stopped server sound, and list what is lost or may be older
    ///
    /// If you have a copy of the damaged file, put that back instead: a repair gives up what cannot be read. It writes
    /// new tables, and needs as much free disk space as the directory takes. The old files and the list go to the
    /// folder `damaged` in the data directory. If users and permissions may be lost, nobody can log in afterwards until
    /// you have reviewed them.
    Repair,
    /// Give back the disk space of deleted and replaced data now, whether the server runs or not
    Compact,
    /// Write all data to one dump or checkpoint, whether the server runs or not
    ///
    /// The dump has objects with their causal state, bucket types and properties, users and grants, and Atomix maps. From
    /// the embedded store it shows one moment. From Cassandra it shows each object at a moment of its own.
    Backup(BackupArgs),
    /// Fill the empty store of the configuration from a dump, or verify a dump
    ///
    /// The store may be embedded or Cassandra, whichever the dump came from. No server may run on it, and none starts
    /// until the restore is complete. If a restore was cut off, run it again.
    Restore(RestoreArgs),
    /// Write objects and data types as JSON Lines, whether the server runs or not
    ///
    /// The lines have values and metadata. Only a backup has causal state, bucket types, users and Atomix maps.
    Export(ExportArgs),
    /// Bring objects into the store, whether the server runs or not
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
            Self::Check => check(&embedded_options(config)?, config),
            Self::Repair => repair(&embedded_options(config)?, config),
            Self::Compact => compact(config).await,
            Self::Backup(args) => args.run(config).await,
            Self::Export(args) => args.run(settings).await,
            Self::Import(command) => command.run(settings).await,
            Self::Restore(args) => args.run(config).await,
        }
    }
}

fn check(store: &EmbeddedOptions, config: &Config) -> Result<Outcome, CliError> {
    let dir = store.dir.display();
    if offline::check(store, map_options(config).partitions, &Terminal::new()).map_err(not_opened)? {
        return Ok(Outcome::done(format!("The data directory {dir} is sound\n")));
    }
    let text = format!("The data directory {dir} is damaged: restore it from a copy, or see `ombak repair --help`\n");
    Ok(Outcome { exit_code: DAMAGED, ..Outcome::done(text) })
}

fn repair(store: &EmbeddedOptions, config: &Config) -> Result<Outcome, CliError> {
    check_owner(&store.dir)?;
    let options = RepairOptions { partitions: map_options(config).partitions, lock_out: locked_record };
    let dir = store.dir.display();
    Ok(Outcome::done(match offline::repair(store, &options, &Terminal::new()).map_err(not_opened)? {
        Repaired::Needless => format!("The data directory {dir} is sound, and nothing was changed\n"),
        Repaired::Done(aside) => format!(
            "The data directory {dir} is repaired. The old files and the list of findings are in {}: delete that \
             when you no longer need it\n",
            aside.display()
        ),
    }))
}

async fn compact(config: &Config) -> Result<Outcome, CliError> {
    let store = embedded_options(config)?;
    let _spinner = terminal::spinner("merging tables");
    let sizes = match control::request_compaction(&store.dir).await {
        Ok(CompactReply::Compacted { sizes }) => sizes,
        Ok(CompactReply::Failed { reason }) => return Err(failed(reason)),
        Err(ControlError::NoServer { .. }) => {
            check_stopped(config)?;
            EmbeddedStore::open(store).map_err(failed)?.without_clients().compact().await.map_err(failed)?
        }
        Err(error) => return Err(error.into()),
    };
    let (before, after) = sizes.ok_or_else(|| failed(NOT_EMBEDDED))?;
    Ok(Outcome::done(format!("The tables took {}, and now take {}\n", HumanBytes(before), HumanBytes(after))))
}
