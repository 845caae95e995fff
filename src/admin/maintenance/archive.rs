//! `ombak archive`: tells what an archive can restore, and reads all of it. This needs no server.

use std::fmt::Write as _;

use clap::{Args, Subcommand};
use serde_json::{Value as Json, json};

use super::directory::failed;
use super::{DAMAGED, terminal};
use crate::admin::cli::{CliError, Outcome};
use crate::admin::config::{Settings, parse_history};
use crate::admin::server::archive::storage;
use crate::admin::server::restore::block_bytes_max;
use crate::backup::archive::{ArchiveError, History, Survey, choose_history, verify};

#[derive(Debug, Subcommand)]
pub(crate) enum ArchiveCommand {
    /// Show the times that can be restored: exit code 0, or 3 if the names show that a piece is missing
    Status(ArchiveArgs),
    /// Read every base and segment: exit code 0 if all are sound, 3 if one is missing or damaged
    Verify(ArchiveArgs),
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
    pub(crate) async fn run(&self, settings: &Settings) -> Result<Outcome, CliError> {
        let (Self::Status(args) | Self::Verify(args)) = self;
        let configured = [&settings.extra.archive_url, &settings.extra.standby_of_archive];
        let mistake = |reason| CliError::Argument { argument: "--url", reason };
        let url = args.url.as_ref().or(configured.into_iter().find(|url| !url.is_empty()));
        let url = url.ok_or_else(|| mistake("is needed, because the configuration has no archive_url".to_owned()))?;
        let storage = storage(settings, url).map_err(mistake)?;
        let histories = match args.history {
            Some(_) => choose_history(&storage, args.history, "--history").await.map(|history| vec![history]),
            None => History::all(&storage).await,
        };
        let mut surveys = Survey::of_all(&histories.map_err(failed)?).await.map_err(failed)?;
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
        Ok(Outcome { exit_code: if is_sound { 0 } else { DAMAGED }, ..Outcome::done(text) })
    }
}
