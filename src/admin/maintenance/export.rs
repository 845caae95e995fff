//! `ombak export`: writes objects as JSON Lines, whether the server runs or not.

use std::ffi::OsString;
use std::io::{self, BufWriter, ErrorKind, IsTerminal, Write};
use std::path::PathBuf;

use clap::Args;
use indicatif::ProgressBar;

use super::directory::{check_stopped, failed};
use super::output::{Output, interrupted, is_stdout};
use super::staleness::{warn_if_behind, warn_if_server_is_stale, warn_if_stale};
use super::terminal::{self, objects_text};
use crate::admin::cli::{BareName, CliError, CliOutcome, parse_bucket};
use crate::admin::config::Settings;
use crate::admin::control::{self, ControlError};
use crate::admin::server::with_engine;
use crate::backup::archive::Moment;
use crate::backup::transfer::jsonl::{Counts, ExportOptions, LineSink, export};
use crate::domain::key::BucketName;
use crate::domain::printable;
use crate::support::spill::Spill;

const BUFFER_BYTES: usize = 64 * 1024;

/// The arguments of `ombak export`.
#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// Bucket to export. Omit TYPE/ to use the `default` type [default: all buckets]
    #[arg(value_name = "TYPE/BUCKET")]
    bucket: Option<OsString>,
    /// Output file, or - for standard output. An existing file is replaced only when the export is complete
    #[arg(long, value_name = "FILE", default_value = "-")]
    to: PathBuf,
    /// Evaluate expiry at this time, such as the time given to `ombak restore --at` [default: now]
    #[arg(long, value_name = "TIME")]
    expiry_at: Option<Moment>,
    /// Write maps as JSON documents. Importing such a file turns counters into assigned numbers
    #[arg(long)]
    documents: bool,
}

struct Sink<W> {
    writer: W,
    is_terminal: bool,
    /// For a terminal, the start of a character whose end may be in the next piece.
    undecided: Vec<u8>,
    error: Option<io::Error>,
}

impl<W: Write> LineSink for Sink<W> {
    async fn write_lines(&mut self, lines: &[u8]) -> io::Result<()> {
        let escaped = self.is_terminal.then(|| {
            self.undecided.extend_from_slice(lines);
            let open_bytes = self.undecided.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
            printable::lines(self.undecided.drain(..self.undecided.len() - open_bytes))
        });
        let written = self.writer.write_all(escaped.as_ref().map_or(lines, String::as_bytes));
        written.map_err(|error| self.error.insert(error).kind().into())
    }
}

impl ExportArgs {
    pub(crate) async fn run(&self, settings: &Settings) -> Result<CliOutcome, CliError> {
        let (bucket, to) = (self.bucket.as_deref().map(parse_bucket).transpose()?, self.to.display());
        let unwritten = |error| failed(format!("cannot write the export to {to}: {error}"));
        let was_stale = warn_if_stale(&settings.config, "export").await?;
        let options =
            ExportOptions { expiry_at: self.expiry_at.map(Moment::since_epoch), as_documents: self.documents };
        let output = Output::create(&self.to, &settings.config.data_dir).map_err(unwritten)?;
        let is_file = output.is_partial_file();
        // Other output may reach the terminal, also through a pipe.
        let bar = if is_file { terminal::bytes_bar(None) } else { ProgressBar::hidden() };
        let writer = BufWriter::with_capacity(BUFFER_BYTES, bar.wrap_write(output.writer().map_err(unwritten)?));
        let is_terminal = !is_file && io::stdout().is_terminal();
        let mut sink = Sink { writer, is_terminal, undecided: Vec::new(), error: None };
        let bare_name = self.bucket.as_deref().and_then(BareName::of);
        let ended = tokio::select! {
            biased;
            Ok(()) = interrupted(), if is_file => return Err(failed("the export was interrupted; no file was created")),
            ended = write_all(bucket, bare_name, options, &mut sink, settings) => ended,
        };
        match sink.error.take().map_or_else(|| sink.writer.flush(), Err) {
            // The reader has all that it wants.
            Err(error) if error.kind() == ErrorKind::BrokenPipe && is_stdout(&self.to) => {
                return Ok(CliOutcome::default());
            }
            written => written.map_err(unwritten)?,
        }
        let Counts { objects: count, expired, .. } = ended?;
        let is_empty_bucket = count == 0 && expired == 0 && self.bucket.is_some();
        let warning = is_empty_bucket.then(|| {
            "the bucket has no objects; if the bucket is not in the default bucket type, write its name as TYPE/BUCKET"
                .to_owned()
        });
        output.commit().map_err(unwritten)?;
        if !was_stale {
            warn_if_server_is_stale(&settings.config).await;
        }
        let warning = warning.or((expired > 0).then(|| {
            format!("skipped {} that had expired: use --expiry-at to choose an earlier time", objects_text(expired))
        }));
        let text = if is_file { format!("Exported {} to {to}\n", objects_text(count)) } else { String::new() };
        Ok(CliOutcome { warning, ..CliOutcome::done(text) })
    }
}

async fn write_all(
    bucket: Option<BucketName>,
    bare_name: Option<BareName<'_>>,
    options: ExportOptions,
    sink: &mut impl LineSink,
    settings: &Settings,
) -> Result<Counts, CliError> {
    let config = &settings.config;
    if let Some(name) = bare_name {
        name.check_locally(&config.data_dir).await;
    }
    let ended = match control::request_export(&config.data_dir, bucket.clone(), options, sink).await {
        Err(ControlError::NoServer { .. }) => {
            check_stopped(config)?;
            let exported = with_engine(settings, async |engine| {
                if let Some(name) = bare_name {
                    name.warn_if(engine.buckets().find_type(name.0.as_bytes()).is_some());
                }
                warn_if_behind(engine.datacenters(), export(engine, bucket, options, Spill::default(), sink)).await.0
            });
            exported.await.map_err(failed)?.map_err(|error| error.to_string())
        }
        ended => ended?,
    };
    ended.map_err(|reason| failed(format!("the export has failed: {reason}")))
}
