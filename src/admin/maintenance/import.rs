//! `ombak import`: brings objects into the store, whether its server runs or not.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use clap::Subcommand;

use super::directory::{check_stopped, failed};
use super::import_riak::RiakArgs;
use super::terminal::{self, objects_text};
use crate::admin::cli::{CliError, CliOutcome, warn};
use crate::admin::config::Settings;
use crate::admin::control::{self, ControlError};
use crate::admin::server::with_engine;
use crate::backup::transfer::jsonl::{Counts, ImportOptions, Importer, WITHDRAWN, imported_before};
use crate::domain::printable;
use crate::support::spill::Spill;
use crate::support::text_file::Lines;

/// The source of an import.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub(crate) enum ImportCommand {
    /// Import JSON Lines in the format written by `ombak export`
    ///
    /// Each line replaces the object with the same key, so it is safe to repeat an import. Other objects are not
    /// changed. The bucket types must already exist. The import stops at the first invalid line, and earlier lines
    /// remain imported.
    #[non_exhaustive]
    Jsonl {
        /// Input file, or - for standard input
        file: PathBuf,
        /// Skip objects whose keys exist. Deleted and expired objects count as missing
        #[arg(long)]
        only_missing: bool,
        /// Restart each object's TTL, so that expired objects are imported too
        #[arg(long)]
        reset_ttl: bool,
    },
    /// Copy bucket types, properties and objects from a running Riak cluster without modifying it
    ///
    /// Data types keep their causal metadata, so contexts that clients obtained from Riak remain valid. Objects that
    /// were already written or deleted in Ombak are not overwritten. An interrupted import resumes when you run it
    /// again. The exit code is 3 if the import finished with problems, and 1 if it could not finish.
    Riak(Box<RiakArgs>),
}

impl ImportCommand {
    pub(crate) async fn run(&self, settings: &Settings) -> Result<CliOutcome, CliError> {
        let Counts { objects, expired, existing, invalid_deadlines } = match self {
            Self::Jsonl { file, only_missing, reset_ttl } => {
                jsonl(file, ImportOptions { only_missing: *only_missing, reset_ttl: *reset_ttl }, settings).await?
            }
            Self::Riak(args) => return args.run(settings).await,
        };
        let mut text = format!("Imported {}\n", objects_text(objects));
        if existing > 0 {
            text += &format!("Skipped {} that already existed\n", objects_text(existing));
        }
        let skipped = (expired > 0).then(|| {
            format!(
                "skipped {} that had expired: use --reset-ttl to restart TTLs, or edit the deadlines",
                objects_text(expired)
            )
        });
        let kept = (invalid_deadlines > 0).then(|| {
            let objects = objects_text(invalid_deadlines);
            format!("imported {objects} with an invalid value in the deadline field, which is ignored")
        });
        let warning = skipped.into_iter().chain(kept).reduce(|first, second| format!("{first}; {second}"));
        Ok(CliOutcome { warning, ..CliOutcome::done(text) })
    }
}

async fn jsonl(path: &Path, options: ImportOptions, settings: &Settings) -> Result<Counts, CliError> {
    let config = &settings.config;
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".into() } else { path.to_string_lossy() };
    let unreadable = |error| failed(format!("cannot read {name}: {error}"));
    let input: Box<dyn Read + Send> =
        if is_stdin { Box::new(io::stdin()) } else { Box::new(File::open(path).map_err(unreadable)?) };
    let size_bytes = path.metadata().ok().filter(|file| !is_stdin && file.is_file()).map(|file| file.len());
    let input = BufReader::new(terminal::bytes_bar(size_bytes).wrap_read(input));
    let mut read_error = None;
    let pieces = Lines::new(input, usize::MAX).map_err(unreadable)?.pieces();
    let mut has_started = false;
    let pieces = pieces.inspect(|_| has_started = true);
    let mut pieces = pieces.scan(&mut read_error, |read_error, piece| match piece {
        _ if read_error.is_some() => None,
        Ok(piece) => Some(piece),
        Err(error) => {
            **read_error = Some(error);
            Some(WITHDRAWN.to_owned())
        }
    });
    let ended = match control::request_import(&config.data_dir, options, &mut pieces).await {
        Err(ControlError::NoServer { .. }) => {
            check_stopped(config)?;
            let imported = with_engine(settings, async |engine| {
                let mut importer = Importer::new(engine, options, Spill::default());
                for piece in &mut pieces {
                    importer.push(piece.as_bytes()).await?;
                }
                importer.finish().await
            });
            imported.await.map_err(failed)?.map_err(|error| error.to_string())
        }
        ended => ended?,
    };
    drop(pieces);
    if options.only_missing && has_started && (ended.is_err() || read_error.is_some()) {
        warn(
            "a large object or an object with siblings may be only partly imported. --only-missing will skip such an \
             object, so import its lines without that option",
        );
    }
    match (ended, read_error) {
        (Err(reason), _) => Err(failed(format!("{name}: {}", printable::line(reason)))),
        (Ok(Counts { objects, .. }), Some(error)) => {
            Err(failed(format!("{name}: {error}. {}", imported_before(objects))))
        }
        (Ok(counts), None) => Ok(counts),
    }
}
