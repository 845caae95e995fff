//! Job: the commands that work on a whole store: `check`, `repair`, `compact`, `backup`, `restore`, `archive`, `export`,
//! `import` and `cassandra`.
//! Knows: the stores, dumps, the configuration, and the control socket of a server that runs on the directory.
//! Must not know: the engine, front ends, what requests mean.

mod archive;
mod archive_log;
mod archive_merge;
mod archive_url;
mod backup;
pub(crate) mod cassandra;
mod checkpoint;
mod directory;
mod export;
mod import;
mod import_riak;
mod output;
mod restore;
mod staleness;
mod terminal;

use indicatif::HumanBytes;

use self::directory::{NOT_EMBEDDED, check_owner, check_stopped, embedded_options, failed, not_opened};
use self::terminal::Terminal;
use crate::admin::cli::{CliError, CliOutcome};
use crate::admin::config::Config;
use crate::admin::control::{self, CompactReply, ControlError, ControlRequest};
use crate::admin::server::options::map_options;
use crate::security::locked_record;
use crate::store::LocalStore;
use crate::store::embedded::EmbeddedStore;
use crate::store::embedded::offline::{self, RepairOptions, Repaired};

pub(crate) use self::archive::ArchiveCommand;
pub(crate) use self::backup::BackupArgs;
pub(crate) use self::export::ExportArgs;
pub(crate) use self::import::ImportCommand;
pub(crate) use self::restore::RestoreArgs;

/// The exit code of `check` for a directory that is not sound.
const DAMAGED: u8 = 3;

pub(crate) fn check(config: &Config) -> Result<CliOutcome, CliError> {
    let store = &embedded_options(config)?;
    let dir = store.dir.display();
    if offline::check(store, map_options(config).partitions, &Terminal::new()).map_err(not_opened)? {
        return Ok(CliOutcome::done(format!("The data directory {dir} is sound\n")));
    }
    let text = format!("The data directory {dir} is damaged: restore it from a copy, or see `ombak repair --help`\n");
    Ok(CliOutcome { exit_code: DAMAGED, ..CliOutcome::done(text) })
}

pub(crate) fn repair(config: &Config) -> Result<CliOutcome, CliError> {
    let store = &embedded_options(config)?;
    check_owner(&store.dir)?;
    let options = RepairOptions { partitions: map_options(config).partitions, lock_out: locked_record };
    let dir = store.dir.display();
    Ok(CliOutcome::done(match offline::repair(store, &options, &Terminal::new()).map_err(not_opened)? {
        Repaired::Needless => format!("The data directory {dir} is sound, and nothing was changed\n"),
        Repaired::Done(aside) => format!(
            "The data directory {dir} is repaired. The old files and the list of findings are in {}: delete that \
             when you no longer need it\n",
            aside.display()
        ),
    }))
}

pub(crate) async fn compact(config: &Config) -> Result<CliOutcome, CliError> {
    let store = embedded_options(config)?;
    let _spinner = terminal::spinner("compacting");
    let sizes = match control::ask(&store.dir, &ControlRequest::Compact).await {
        Ok(CompactReply::Compacted { sizes }) => sizes,
        Ok(CompactReply::Failed { reason }) => return Err(failed(reason)),
        Err(ControlError::NoServer { .. }) => {
            check_stopped(config)?;
            Some(EmbeddedStore::open(store).map_err(failed)?.without_clients().compact().await.map_err(failed)?)
        }
        Err(error) => return Err(error.into()),
    };
    let (before, after) = sizes.ok_or_else(|| failed(NOT_EMBEDDED))?;
    Ok(CliOutcome::done(format!("The tables took {}, and now take {}\n", HumanBytes(before), HumanBytes(after))))
}
