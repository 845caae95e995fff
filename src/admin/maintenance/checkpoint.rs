//! `ombak backup --checkpoint`: makes a data directory of hard links.

use std::fs;
use std::path::Path;

use indicatif::HumanBytes;

use super::directory::{doubt, embedded_options, failed, not_opened};
use super::terminal;
use crate::admin::cli::{CliError, CliOutcome};
use crate::admin::config::{Config, StoreKind};
use crate::admin::control::{self, ControlError, PinReply};
use crate::store::embedded::checkpoint::{self, CheckpointError, Source};
use crate::store::embedded::{EmbeddedOptions, offline};
use crate::store::records;

/// An attempt fails if a merge replaces a table that is newer than the pinned ones. That is rare.
const ATTEMPTS_MAX: usize = 10;

pub(super) async fn run(to: &Path, config: &Config) -> Result<CliOutcome, CliError> {
    if config.store != StoreKind::Embedded {
        return Err(failed("checkpoints require the embedded store; with Cassandra, use `ombak backup --to`"));
    }
    let (store, _spinner) = (embedded_options(config)?, terminal::spinner("making a checkpoint"));
    let mut attempts = 1;
    let (linked, source) = loop {
        let (source, _pin) = match control::pin_tables(&store.dir).await {
            Ok((PinReply::Pinned { is_flushed: true }, pin)) => (Source::Flushed, Some(pin)),
            Ok((PinReply::Pinned { is_flushed: false }, _)) => (Source::ReadOnly, None),
            Ok((PinReply::Failed { reason }, _)) => return Err(failed(reason)),
            Err(ControlError::NoServer { .. }) => (Source::Stopped, None),
            Err(error) if error.is_cut_off() => {
                return Err(failed("the checkpoint has failed: the server has stopped"));
            }
            Err(error) => return Err(error.into()),
        };
        match checkpoint::make(&store, source, to) {
            Ok(linked) => break (linked, source),
            Err(CheckpointError::Changed(_)) if attempts < ATTEMPTS_MAX => attempts += 1,
            Err(CheckpointError::Open(error)) => return Err(not_opened(error)),
            Err(error) => return Err(failed(format!("cannot create the checkpoint {}: {error}", to.display()))),
        }
    };
    check_one_moment(EmbeddedOptions { dir: to.to_owned(), ..store.clone() }).await?;
    let lack = match source {
        Source::Stopped => doubt_of(EmbeddedOptions { dir: to.to_owned(), ..store }).await,
        Source::Flushed | Source::ReadOnly => None,
    };
    let copied = (linked.copied_bytes > 0).then(|| {
        let copied = HumanBytes(linked.copied_bytes);
        format!(
            "{copied} of files were copied instead of hard-linked, because the checkpoint is not on the same mount as \
             the data directory"
        )
    });
    let text = format!("The checkpoint {} has {} of tables\n", to.display(), HumanBytes(linked.size_bytes));
    let warning = lack.into_iter().chain(copied).reduce(|first, second| format!("{first}; {second}"));
    Ok(CliOutcome { warning, ..CliOutcome::done(text) })
}

/// Removes a new checkpoint if its objects are from different times.
async fn check_one_moment(checkpoint: EmbeddedOptions) -> Result<(), CliError> {
    let stored = async { offline::snapshot(&checkpoint).ok()?.records().await.ok() };
    let stored = stored.await.unwrap_or_default();
    records::check_one_moment(records::find(&stored, records::STANDBY)).map_err(|error| {
        drop(fs::remove_dir_all(&checkpoint.dir));
        failed(error)
    })
}

/// What the checkpoint of a stopped server may lack. It is asked itself, since its source may have started meanwhile.
async fn doubt_of(checkpoint: EmbeddedOptions) -> Option<String> {
    let found = async { doubt(&mut *offline::snapshot(&checkpoint).map_err(not_opened)?).await };
    found.await.unwrap_or_else(|error| Some(format!("the checkpoint cannot be read: {error}")))
}
