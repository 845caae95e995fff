//! `ombak archive`: inspects and manages an archive. Only `merge` and `leave` need a running server.

use std::fmt::Write as _;

use clap::{Args, Subcommand};
use serde_json::{Value as Json, json};

use super::archive_log::ArchiveLogArgs;
use super::archive_merge::MergeArgs;
use super::archive_url::open;
use super::directory::failed;
use super::{DAMAGED, terminal};
use crate::admin::cli::{CliError, CliOutcome, call};
use crate::admin::config::{Settings, parse_history};
use crate::admin::control::ControlRequest;
use crate::admin::server::restore::block_bytes_max;
use crate::backup::archive::{ArchiveError, Survey, dismiss, verify};

#[derive(Debug, Subcommand)]
pub(crate) enum ArchiveCommand {
    /// List the histories and the times that can be restored. Exits with 3 if a file is missing
    Status(ArchiveArgs),
    /// Read every base backup and segment. Exits with 3 if one is missing or damaged
    Verify(ArchiveArgs),
    /// List the archived writes to a bucket, with their times
    Log(ArchiveLogArgs),
    /// Merge a history's stranded writes into the running primary
    Merge(MergeArgs),
    /// Stop reporting a side branch or stranded writes. Retention then applies to those writes
    Dismiss(DismissArgs),
    /// Confirm that the running server's archive_url was changed or removed on purpose
    Leave {
        /// Confirm even if another server has taken over in the former archive
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct DismissArgs {
    /// The archive, as `s3://BUCKET/PREFIX` or `file:///DIR` [default: archive_url, or else standby_of_archive]
    #[arg(long)]
    url: Option<String>,
    /// The history that `ombak status` names
    #[arg(long, value_name = "NAME", value_parser = parse_history)]
    history: u64,
}

#[derive(Debug, Args)]
pub(crate) struct ArchiveArgs {
    /// The archive, as `s3://BUCKET/PREFIX` or `file:///DIR` [default: archive_url, or else standby_of_archive]
    #[arg(long)]
    url: Option<String>,
    /// Only this history [default: all]
    #[arg(long, value_name = "NAME", value_parser = parse_history)]
    history: Option<u64>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl ArchiveCommand {
    pub(crate) async fn run(&self, settings: &Settings) -> Result<CliOutcome, CliError> {
        let args = match self {
            Self::Status(args) | Self::Verify(args) => args,
            Self::Log(args) => return args.run(settings).await,
            Self::Merge(args) => return args.run(&settings.config.data_dir).await,
            Self::Leave { force } => {
                let urls: Vec<String> =
                    call(&settings.config.data_dir, &ControlRequest::LeaveArchive { is_forced: *force }).await?;
                return Ok(CliOutcome::done(format!(
                    "This server no longer reports that it has left {}\n",
                    urls.join(" and ")
                )));
            }
            Self::Dismiss(DismissArgs { url, history }) => {
                let is_separate = dismiss(&open(settings, url.as_ref())?, *history).await.map_err(failed)?;
                let note = if is_separate { ". It now counts as a separate database" } else { "" };
                let text = format!("Servers stop reporting history {history:016x} within a minute{note}\n");
                return Ok(CliOutcome::done(text));
            }
        };
        let storage = open(settings, args.url.as_ref())?;
        let mut surveys = Survey::of_archive(&storage, args.history).await.map_err(failed)?;
        if !surveys.iter().any(|survey| survey.is_restorable() || !survey.faults.is_empty()) {
            return Err(failed(ArchiveError::Empty(storage.url().to_owned())));
        }
        if let Self::Verify(_) = self {
            let bar = terminal::bar("verifying", surveys.iter().map(Survey::pieces).sum::<usize>() as u64);
            for survey in &mut surveys {
                verify(survey, block_bytes_max(&settings.config), || bar.inc(1)).await.map_err(failed)?;
            }
        }
        let is_sound = surveys.iter().all(|survey| survey.faults.is_empty());
        let mut text = surveys.iter().fold(String::new(), |mut text, survey| {
            let _ = write!(text, "{survey}");
            text
        });
        if let Self::Verify(_) = self {
            text.push_str(if is_sound { "The archive is sound\n" } else { "The archive is damaged\n" });
        }
        if args.json {
            text = format!("{:#}\n", json!({ "histories": surveys.iter().map(Survey::json).collect::<Json>() }));
        }
        Ok(CliOutcome { exit_code: if is_sound { 0 } else { DAMAGED }, ..CliOutcome::done(text) })
    }
}
