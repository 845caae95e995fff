//! Job: the commands `check`, `repair` and `compact`, which work on the data directory of the embedded store.
//! Knows: the embedded store, the configuration, and the control socket of a server that runs on the directory.
//! Must not know: the engine, front ends, what requests mean.

mod terminal;

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use clap::Subcommand;
use indicatif::HumanBytes;

use self::terminal::Terminal;
use crate::cli::{CliError, Outcome};
use crate::config::{Config, StoreKind};
use crate::control::{self, CompactReply, ControlError};
use crate::domain::dot::ActorId;
use crate::security::locked_record;
use crate::server::options::{map_options, store_options};
use crate::store::Store;
use crate::store::embedded::offline::{self, RepairOptions, Repaired};
use crate::store::embedded::{EmbeddedOptions, EmbeddedStore, Idleness, OpenError};

/// The exit code of `check` for a directory that is not sound.
const DAMAGED: u8 = 3;
/// These commands read most blocks only once.
const CACHE_BYTES_MAX: u64 = 64 * 1024 * 1024;
const NOT_EMBEDDED: &str =
    "this command is for the embedded store; Cassandra has `nodetool` and `ombak cassandra check`";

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
}

impl MaintenanceCommand {
    /// Runs the command. Findings go to standard output as they come, and the outcome has the last line.
    ///
    /// # Errors
    /// When the command cannot be carried out.
    pub async fn run(&self, config: &Config) -> Result<Outcome, CliError> {
        if config.store != StoreKind::Embedded {
            return Err(failed(NOT_EMBEDDED));
        }
        let actor = ActorId(getrandom::u64().map_err(failed)?);
        let mut store = store_options(config, actor, Arc::new(Idleness::new(0)));
        store.cache_size_bytes = store.cache_size_bytes.min(CACHE_BYTES_MAX);
        match self {
            Self::Check => check(&store, config),
            Self::Repair => repair(&store, config),
            Self::Compact => compact(store).await,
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

async fn compact(store: EmbeddedOptions) -> Result<Outcome, CliError> {
    let _spinner = terminal::spinner("merging tables");
    let sizes = match control::request_compaction(&store.dir).await {
        Ok(CompactReply::Compacted { sizes }) => sizes,
        Ok(CompactReply::Failed { reason }) => return Err(failed(reason)),
        Err(ControlError::NoServer { .. }) => {
            // Only a server makes or converts a directory.
            offline::current_format(&store.dir).map_err(not_opened)?;
            check_owner(&store.dir)?;
            EmbeddedStore::open(store).map_err(failed)?.compact().await.map_err(failed)?
        }
        Err(error) => return Err(error.into()),
    };
    let (before, after) = sizes.ok_or_else(|| failed(NOT_EMBEDDED))?;
    Ok(Outcome::done(format!("The tables took {}, and now take {}\n", HumanBytes(before), HumanBytes(after))))
}

/// Refuses to make files that the server's user could not change.
fn check_owner(dir: &Path) -> Result<(), CliError> {
    match dir.join("LOCK").metadata().map(|lock| lock.uid()) {
        Ok(owner) if owner != rustix::process::geteuid().as_raw() => Err(failed(format!(
            "the files in {} belong to the user {owner}: run the command as that user",
            dir.display()
        ))),
        _ => Ok(()),
    }
}

fn not_opened(error: OpenError) -> CliError {
    match error {
        OpenError::Locked { .. } => failed(format!("{error}: stop the server first")),
        OpenError::Failed { dir, reason } => failed(format!("{}: {reason}", dir.display())),
        error => failed(error),
    }
}

fn failed(reason: impl ToString) -> CliError {
    CliError::Failed { reason: reason.to_string() }
}
