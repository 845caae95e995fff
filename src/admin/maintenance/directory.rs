//! What the commands need to open a data directory, and to word their failures.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::admin::cli::CliError;
use crate::admin::config::{Config, StoreKind};
use crate::admin::server::options::offline_store_options;
use crate::admin::server::restore;
use crate::group::doubt_of_stopped;
use crate::store::Snapshot;
use crate::store::embedded::{EmbeddedOptions, OpenError, offline};
use crate::store::records::{self, MAP_GROUP};

pub(super) const NOT_EMBEDDED: &str =
    "this command is for the embedded store; with Cassandra, use `nodetool` or `ombak cassandra check`";

pub(super) fn embedded_options(config: &Config) -> Result<EmbeddedOptions, CliError> {
    if config.store != StoreKind::Embedded {
        return Err(failed(NOT_EMBEDDED));
    }
    offline_store_options(config).map_err(failed)
}

/// Checks that a command may open the store. Only a server makes or converts a data directory.
pub(super) fn check_stopped(config: &Config) -> Result<(), CliError> {
    if config.store != StoreKind::Embedded {
        return Ok(());
    }
    offline::current_format(&config.data_dir).map_err(not_opened)?;
    check_owner(&config.data_dir)
}

/// Refuses to make files that the server's user could not change.
pub(super) fn check_owner(dir: &Path) -> Result<(), CliError> {
    match dir.join("LOCK").metadata().map(|lock| lock.uid()) {
        Ok(owner) if owner != rustix::process::geteuid().as_raw() => Err(failed(format!(
            "the files in {} belong to the user {owner}: run the command as that user",
            dir.display()
        ))),
        _ => Ok(()),
    }
}

/// What a backup of a stopped directory may lack, because its server is a member of a group.
pub(super) async fn doubt(stopped: &mut dyn Snapshot) -> Result<Option<String>, CliError> {
    let stored = stopped.records().await.map_err(failed)?;
    Ok(records::find(&stored, MAP_GROUP).and_then(|record| doubt_of_stopped(record)))
}

pub(super) fn not_opened(error: OpenError) -> CliError {
    failed(restore::not_opened(error))
}

pub(super) fn failed(reason: impl ToString) -> CliError {
    CliError::Failed { reason: reason.to_string() }
}
