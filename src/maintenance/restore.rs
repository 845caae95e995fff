//! `ombak restore`: checks that the store is empty, fills it from a dump, and keeps servers off it until then.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use clap::Args;
use tokio::time::sleep;

use super::directory::{check_owner, embedded_options, failed, not_opened};
use super::terminal;
use crate::cli::{CliError, Outcome};
use crate::config::{Config, Settings, StoreKind, parse_partitions};
use crate::domain::atomix::PartitionSet;
use crate::dump::{self, Reader, Summary, Target};
use crate::receipt::Receipt;
use crate::server::cassandra::{connect, create_missing, slots};
use crate::server::options::{cassandra_options, map_options};
use crate::store::cassandra::slots::Usage;
use crate::store::embedded::offline::Staging;
use crate::store::records;

/// A block has one value of any size, and less than this of other records.
const BLOCK_MARGIN_BYTES: usize = 16 * 1024 * 1024;
/// The number of objects that are written to Cassandra at the same time.
const CASSANDRA_WRITES_MAX: usize = 64;
/// How long a restore into Cassandra waits for the clock to pass the latest write of the dump.
const CLOCK_WAIT_MAX: Duration = Duration::from_secs(60);

type Dump = Reader<Box<dyn Read + Send>>;

/// The arguments of `ombak restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The dump, or - for standard input
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    /// Only read the whole dump, and say what is in it
    #[arg(long)]
    verify: bool,
    /// Leave out the Atomix maps, which Cassandra cannot hold
    #[arg(long, conflicts_with = "verify")]
    without_atomix_maps: bool,
    /// Of the Atomix maps, take only these partitions, such as 1-4: for a group with these group_partitions
    #[arg(long, value_name = "RANGES", conflicts_with_all = ["verify", "without_atomix_maps"])]
    only_partitions: Option<String>,
}

impl RestoreArgs {
    pub(crate) async fn run(&self, settings: &Settings) -> Result<Outcome, CliError> {
        let (config, kept) = (&settings.config, self.kept_partitions(&settings.config)?);
        let input = self.open().map_err(|error| failed(format!("cannot read {}: {error}", self.from.display())))?;
        let block_bytes_max = config.frame_size_bytes_max.max(config.map_value_size_bytes_max) + BLOCK_MARGIN_BYTES;
        if self.verify {
            let summary = dump::verify(input, block_bytes_max).map_err(failed)?;
            return Ok(Outcome::done(format!("The dump is sound\n{summary}")));
        }
        let mut warnings = Vec::new();
        let open = || {
            let mut dump = Reader::open(input, block_bytes_max).map_err(failed)?;
            if self.without_atomix_maps || config.store == StoreKind::Cassandra {
                warnings.extend(self.leave_out_maps(&mut dump)?);
            }
            if let Some(found) = dump.map_partitions().filter(|found| *found != map_options(config).partitions) {
                return Err(failed(format!("the Atomix maps of the dump need map_partitions = {}", found.count())));
            }
            kept.map_or(Ok(()), |kept| dump.keep_only(&kept)).map_err(failed)?;
            Ok(dump)
        };
        let summary = match config.store {
            StoreKind::Embedded => into_directory(open, config).await?,
            StoreKind::Cassandra => into_keyspace(open()?, settings).await?,
        };
        if let (StoreKind::Cassandra, seconds @ 1..) = (config.store, ahead_of_clock(&summary).as_secs()) {
            warnings.push(format!("some writes are {seconds} s ahead of this clock, and cannot be replaced till then"));
        }
        if let Some(kept) = self.only_partitions.as_ref().filter(|_| summary.map_keys == 0) {
            warnings.push(format!("the dump has no keys in the partitions {kept}"));
        }
        if let (None, lacking) = (&self.only_partitions, summary.partitions_lacking())
            && !lacking.is_empty()
        {
            warnings.push(format!("the dump lacks the partitions {lacking} of the Atomix maps"));
        }
        if summary.is_without_security() {
            warnings.push("the dump has no users and grants, so security is off until you set it up".to_owned());
        }
        let warning = (!warnings.is_empty()).then(|| warnings.join("; "));
        Ok(Outcome { warning, ..Outcome::done(format!("The dump is restored\n{summary}")) })
    }

    fn kept_partitions(&self, config: &Config) -> Result<Option<PartitionSet>, CliError> {
        let Some(text) = &self.only_partitions else { return Ok(None) };
        let numbers = match config.store {
            StoreKind::Embedded => parse_partitions(text, config.map_partitions),
            StoreKind::Cassandra => Err("Cassandra cannot hold Atomix maps".to_owned()),
        };
        let numbers = numbers.map_err(|reason| CliError::Argument { argument: "--only-partitions", reason })?;
        Ok(Some(numbers.into_iter().collect()))
    }

    fn open(&self) -> io::Result<Box<dyn Read + Send>> {
        let file = match self.from.to_str() {
            Some("-") => io::stdin().as_fd().try_clone_to_owned()?.into(),
            _ => File::open(&self.from)?,
        };
        if file.is_terminal() {
            return Err(io::Error::other("it is a terminal"));
        }
        let size_bytes = Some(file.metadata()?).filter(|metadata| metadata.is_file()).map(|metadata| metadata.len());
        Ok(Box::new(terminal::bytes_bar(size_bytes).wrap_read(file)))
    }

    /// Returns a warning if there are any.
    fn leave_out_maps(&self, dump: &mut Dump) -> Result<Option<String>, CliError> {
        match dump.skip_maps().map_err(failed)?.join(", ") {
            names if names.is_empty() => Ok(None),
            names if self.without_atomix_maps => Ok(Some(format!("these Atomix maps were left out: {names}"))),
            names => Err(failed(format!(
                "Cassandra cannot hold the Atomix maps of the dump ({names}): --without-atomix-maps leaves them out"
            ))),
        }
    }
}

/// The directory is marked before the first read, since a dump may be cut off there too.
async fn into_directory(open: impl FnOnce() -> Result<Dump, CliError>, config: &Config) -> Result<Summary, CliError> {
    check_owner(&config.data_dir)?;
    let staging = Staging::claim(embedded_options(config)?).map_err(not_opened)?;
    if let Some(present) = staging.present().map_err(not_opened)? {
        dump::check_empty(present).await.map_err(failed)?;
    }
    let store = Arc::new(staging.begin().map_err(not_opened)?);
    let dump = open().map_err(unfinished)?;
    let target = Target { store: store.clone(), maps: Some(store.clone()), writes_max: 1, may_have_floors: false };
    let summary = dump::restore(dump, target).await.map_err(unfinished)?;
    staging.commit(&store).map_err(|error| unfinished(not_opened(error)))?;
    Ok(summary)
}

async fn into_keyspace(dump: Dump, settings: &Settings) -> Result<Summary, CliError> {
    let config = &settings.config;
    if !config.cassandra_replication.is_empty() {
        create_missing(settings).await.map_err(failed)?;
    }
    let slots = slots(config)
        .await
        .map_err(|error| failed(format!("{error}; `ombak cassandra schema --apply` makes the tables")))?;
    if slots.iter().any(|slot| slot.usage == Usage::Held) {
        return Err(failed("the keyspace is in use: stop its servers, until `ombak cassandra slots` shows none held"));
    }
    let store = Arc::new(connect(config).await.map_err(failed)?);
    // Whoever has deleted anything here has had a slot.
    let may_have_floors = !slots.is_empty();
    let target = Target { store: store.clone(), maps: None, writes_max: CASSANDRA_WRITES_MAX, may_have_floors };
    let filled = fill_keyspace(dump, target, config).await;
    // Otherwise the lease ends by itself.
    let _ = store.leave().await;
    filled
}

async fn fill_keyspace(dump: Dump, target: Target, config: &Config) -> Result<Summary, CliError> {
    let store = target.store.clone();
    let (present, id) = (store.records().await.map_err(failed)?, Bytes::copy_from_slice(&dump.id().to_be_bytes()));
    match records::find(&present.records, records::RESTORE) {
        None => dump::check_empty(store.snapshot().await.map_err(failed)?).await.map_err(failed)?,
        // The same cells can be written again.
        Some(begun) if *begun == id => {}
        Some(_) => {
            return Err(failed("the keyspace has a part of another dump: restore that one, or use a new keyspace"));
        }
    }
    let mut receipt = Receipt::default();
    let marked = store.put_record(records::RESTORE.into(), Some(id), Some(present.version), &mut receipt).await;
    let version = marked.map_err(failed)?;
    let summary = dump::restore(dump, target).await.map_err(unfinished)?;
    // Until then, a removal might spare restored cells (`cassandra-store.md#why-contexts-are-right`).
    let options = cassandra_options(config, 0);
    sleep(ahead_of_clock(&summary).min(CLOCK_WAIT_MAX).max(options.write_deadline) + 2 * options.clock_skew_max).await;
    store.put_record(records::RESTORE.into(), None, Some(version), &mut receipt).await.map_err(unfinished)?;
    Ok(summary)
}

/// How far the latest write of a dump is in the future.
fn ahead_of_clock(summary: &Summary) -> Duration {
    Duration::from_micros(summary.latest.0).saturating_sub(UNIX_EPOCH.elapsed().unwrap_or_default())
}

fn unfinished(error: impl std::fmt::Display) -> CliError {
    failed(format!("{error}. No server starts on this store until a restore is complete"))
}
