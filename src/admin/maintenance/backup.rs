//! `ombak backup`: gets the records of a dump from the server or from its store, and compresses them into a file.

use std::io::{self, ErrorKind, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args};
use indicatif::HumanBytes;
use tokio::time::{Instant, sleep_until};

use super::directory::{doubt, embedded_options, failed, not_opened};
use super::output::{Output, interrupted};
use super::staleness::{warn_if_behind, warn_if_server_is_stale, warn_if_stale};
use super::{checkpoint, terminal};
use crate::admin::cli::{CliError, CliOutcome};
use crate::admin::config::{Config, Settings, StoreKind};
use crate::admin::control::{ControlError, RemoteBackup};
use crate::admin::server::cassandra::connect_to_complete;
use crate::backup::dump::{Backup, BlockWriter, Chunk, Progress, note_backup};
use crate::store::embedded::offline;
use crate::store::{Control, Objects};
use crate::support::budget::Allowance;
use crate::support::spill::Spill;
use crate::support::telemetry::task::spawn_blocking;
use crate::support::units::parse_size;

/// The arguments of `ombak backup`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("target").required(true))]
pub(crate) struct BackupArgs {
    /// Output file, or - for standard output. An existing file is replaced only when the dump is complete
    #[arg(long, value_name = "FILE", group = "target")]
    to: Option<PathBuf>,
    /// Create a hard-linked copy of the data directory instead of a dump. DIR must be new or empty
    #[arg(long, value_name = "DIR", group = "target", conflicts_with_all = ["without_security", "rate_limit"])]
    checkpoint: Option<PathBuf>,
    /// Exclude users, groups, authentication sources and grants
    #[arg(long)]
    without_security: bool,
    /// Maximum amount of uncompressed data to read per second, such as 20MB [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    rate_limit: Option<u64>,
}

enum Source {
    Server(RemoteBackup),
    Store(Backup),
}

impl Source {
    async fn next(&mut self) -> Result<Chunk, CliError> {
        match self {
            Self::Server(backup) => match backup.next().await {
                Err(error) if error.is_cut_off() => Err(failed("the backup has failed: the server has stopped")),
                chunk => chunk?.map_err(failed),
            },
            Self::Store(backup) => backup.next().await.map_err(failed),
        }
    }
}

impl BackupArgs {
    pub(crate) async fn run(&self, settings: &Settings) -> Result<CliOutcome, CliError> {
        let config = &settings.config;
        let mut was_stale = warn_if_stale(config, if self.to.is_some() { "backup" } else { "checkpoint" }).await?;
        let outcome = match (&self.to, &self.checkpoint) {
            (Some(to), _) => self.dump(to, settings, &mut was_stale).await?,
            (None, Some(dir)) => checkpoint::run(dir, config).await?,
            (None, None) => return Err(failed("give --to or --checkpoint")),
        };
        // A backup of old data must not silence the alert for old backups.
        if was_stale || warn_if_server_is_stale(config).await {
            return Ok(outcome);
        }
        // With Cassandra, there need not be a data directory.
        let unnoted = note_backup(&config.data_dir).err().filter(|error| error.kind() != ErrorKind::NotFound);
        let warning = unnoted.map(|error| {
            format!("the backup is complete, but its time could not be recorded for the server's metrics: {error}")
        });
        let warnings: Vec<_> = [outcome.warning, warning].into_iter().flatten().collect();
        Ok(CliOutcome { warning: Some(warnings.join("; ")).filter(|text| !text.is_empty()), ..outcome })
    }

    /// Sets `was_stale` if it prints a warning that the data may be out of date.
    async fn dump(&self, to: &Path, settings: &Settings, was_stale: &mut bool) -> Result<CliOutcome, CliError> {
        let config = &settings.config;
        if to == "-" && io::stdout().is_terminal() {
            let reason = "cannot write a binary dump to a terminal: specify a file or redirect the output".to_owned();
            return Err(CliError::Argument { argument: "--to", reason });
        }
        let of_store = |snapshot| {
            Source::Store(Backup::start(snapshot, self.without_security, Allowance::default(), Spill::default()))
        };
        match (RemoteBackup::start(&config.data_dir, self.without_security).await, config.store) {
            (Ok(backup), _) => self.save(Source::Server(backup), to, config).await,
            (Err(ControlError::NoServer { .. }), StoreKind::Embedded) => {
                let mut snapshot = offline::snapshot(&embedded_options(config)?).map_err(not_opened)?;
                let warning = doubt(&mut *snapshot).await?;
                Ok(CliOutcome { warning, ..self.save(of_store(snapshot), to, config).await? })
            }
            (Err(ControlError::NoServer { .. }), StoreKind::Cassandra) => {
                let store = connect_to_complete(settings).await.map_err(failed)?;
                let saving = async { self.save(of_store(store.snapshot().await.map_err(failed)?), to, config).await };
                let (saved, was_behind) = warn_if_behind(store.mode().datacenters(), saving).await;
                *was_stale |= was_behind;
                // Otherwise the lease ends by itself.
                let _ = store.leave().await;
                saved
            }
            (Err(error), _) => Err(error.into()),
        }
    }

    async fn save(&self, source: Source, to: &Path, config: &Config) -> Result<CliOutcome, CliError> {
        let output = Output::create(to, &config.data_dir).map_err(|error| unwritten(to, error))?;
        let is_file = output.is_partial_file();
        let (Progress { objects, map_entries, .. }, size_bytes) = tokio::select! {
            biased;
            Ok(()) = interrupted(), if is_file => return Err(failed("the backup was interrupted; no file was created")),
            copied = self.copy(source, &output, to) => copied?,
        };
        output.commit().map_err(|error| unwritten(to, error))?;
        let (to, size) = (to.display(), HumanBytes(size_bytes));
        let text = format!("{to} is complete: {size}, {objects} objects, {map_entries} entries of Atomix maps\n");
        // Any other output may be the one that this text would go to.
        Ok(CliOutcome::done(if is_file { text } else { String::new() }))
    }

    /// Returns the last progress, and the size of the dump.
    async fn copy(&self, mut source: Source, output: &Output, to: &Path) -> Result<(Progress, u64), CliError> {
        let mut blocks = output.writer().and_then(BlockWriter::new).map_err(|error| unwritten(to, error))?;
        let (bar, mut due) = (terminal::spinner("backing up"), Instant::now());
        loop {
            let Chunk { records, progress, .. } = source.next().await?;
            if let Some(rate @ 1..) = self.rate_limit {
                // Time that a stall has cost is not made up for.
                due = Instant::now().max(due + Duration::from_secs_f64(records.size_bytes() as f64 / rate as f64));
                sleep_until(due).await;
            }
            let writing = spawn_blocking("the output", move || blocks.write(&records.into_vec()?).map(|()| blocks));
            blocks = writing.await.map_err(failed)?.map_err(|error| unwritten(to, error))?;
            let message = format!("{} objects, {}", progress.objects, HumanBytes(blocks.written_bytes()));
            terminal::show_progress(&bar, message, progress.percent);
            if progress.is_complete {
                return Ok((progress, blocks.written_bytes()));
            }
        }
    }
}

fn unwritten(to: &Path, error: io::Error) -> CliError {
    failed(format!("cannot write the dump to {}: {error}", to.display()))
}
