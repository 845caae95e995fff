//! `ombak restore`: fills an empty store from a dump or an archive.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};

use super::directory::{check_owner, failed};
use super::terminal;
use crate::admin::cli::{CliError, CliOutcome};
use crate::admin::config::{Config, Settings, StoreKind, parse_history, parse_partitions};
use crate::admin::server::archive::storage;
use crate::admin::server::restore::{MapChoice, Purpose, Restore, Restored, ahead_of_clock, block_bytes_max};
use crate::backup::archive::{Choice, Moment, Plan};
use crate::backup::dump;
use crate::domain::atomix::PartitionSet;

/// The arguments of `ombak restore`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("source").required(true))]
pub(crate) struct RestoreArgs {
    /// Dump file to restore, or - for standard input
    #[arg(long, value_name = "FILE", group = "source")]
    from: Option<PathBuf>,
    /// Archive to restore, as `s3://BUCKET/PREFIX` or `file:///DIR`
    #[arg(long, value_name = "URL", group = "source", conflicts_with = "verify")]
    from_archive: Option<String>,
    /// Point in time to restore, such as 2030-01-31T14:05:00Z [default: the last archived write]
    #[arg(long, value_name = "TIME", conflicts_with = "from")]
    at: Option<Moment>,
    /// History to restore, as listed by `ombak archive status` [default: the current one]
    #[arg(long, value_name = "NAME", conflicts_with = "from", value_parser = parse_history)]
    history: Option<u64>,
    /// Check the whole dump and summarize its contents, without restoring it
    #[arg(long)]
    verify: bool,
    /// Leave out the Atomix maps, which Cassandra cannot hold
    #[arg(long, conflicts_with = "verify")]
    without_atomix_maps: bool,
    /// Restore only these partitions of the Atomix maps, such as 1-4, to match group_partitions
    #[arg(long, value_name = "RANGES", conflicts_with_all = ["verify", "without_atomix_maps"])]
    only_partitions: Option<String>,
}

impl RestoreArgs {
    pub(crate) async fn run(&self, settings: &Settings) -> Result<CliOutcome, CliError> {
        let (config, how) = (&settings.config, "--without-atomix-maps leaves them out");
        let maps = MapChoice { is_left_out: self.without_atomix_maps, how, only: self.kept_partitions(config)? };
        if config.store == StoreKind::Embedded && !self.verify {
            settings.check_service_user().map_err(failed)?;
            check_owner(&config.data_dir)?;
        }
        let (restored, outcome) = match (&self.from, &self.from_archive) {
            (Some(from), _) => {
                let dump = open(from).map_err(|error| failed(format!("cannot read {}: {error}", from.display())))?;
                if self.verify {
                    let summary = dump::verify(dump, block_bytes_max(config)).map_err(failed)?;
                    return Ok(CliOutcome::done(format!("The dump is sound\n{summary}")));
                }
                let restored = Restore { dump, plan: None, maps, purpose: Purpose::Command }
                    .run(settings)
                    .await
                    .map_err(failed)?;
                let text = format!("The dump is restored into {}\n{}", destination(config), restored.summary);
                (restored, CliOutcome::done(text))
            }
            (None, Some(url)) => self.restore_archive(url, maps, settings).await?,
            (None, None) => return Err(failed("give --from or --from-archive")),
        };
        let warnings = outcome.warning.into_iter().chain(self.warnings(&restored, config));
        Ok(CliOutcome { warning: warnings.reduce(|first, second| format!("{first}; {second}")), ..outcome })
    }

    async fn restore_archive(
        &self,
        url: &str,
        maps: MapChoice,
        settings: &Settings,
    ) -> Result<(Restored, CliOutcome), CliError> {
        let storage =
            storage(settings, url).map_err(|reason| CliError::Argument { argument: "--from-archive", reason })?;
        let plan = Plan::of(&storage.patient(), Choice::Command(self.history), self.at).await.map_err(failed)?;
        let (of_base, of_log) =
            (terminal::bytes_bar(Some(plan.dump_bytes())), terminal::bar("replaying", plan.writes()));
        let dump = Box::new(of_base.wrap_read(plan.dump()));
        let advance = |writes| {
            of_base.finish_and_clear();
            of_log.set_position(writes);
        };
        let restored = Restore { dump, plan: Some((&plan, &advance)), maps, purpose: Purpose::Command };
        let restored = restored.run(settings).await.map_err(failed)?;
        let (name, until) = (plan.history().name(), restored.until.unwrap_or_default().time);
        let mut text = format!(
            "The history {name} is restored, with its writes up to {until}\nbase: {}\nwrites after the base: {}\n\
             restored into {}\n",
            plan.base_time(),
            of_log.position(),
            destination(&settings.config)
        );
        if self.at.is_none() && !plan.has_clean_end {
            text += "The archive shows no clean stop, so the server may have accepted later writes\n";
        }
        let warning = (!plan.warnings.is_empty()).then(|| plan.warnings.join("; "));
        Ok((restored, CliOutcome { warning, ..CliOutcome::done(text) }))
    }

    fn warnings(&self, Restored { summary, left_out, until }: &Restored, config: &Config) -> Vec<String> {
        let mut warnings =
            Vec::from_iter(left_out.as_ref().map(|names| format!("these Atomix maps were left out: {names}")));
        if let (StoreKind::Cassandra, seconds @ 1..) = (config.store, ahead_of_clock(summary).as_secs()) {
            warnings.push(format!(
                "some writes are {seconds} s ahead of this clock, and cannot be overwritten until the clock catches up"
            ));
        }
        if let Some(kept) = self.only_partitions.as_ref().filter(|_| summary.map_keys == 0 && until.is_none()) {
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
        warnings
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
}

fn destination(config: &Config) -> String {
    let dir = std::path::absolute(&config.data_dir).unwrap_or_else(|_| config.data_dir.clone());
    match config.store {
        StoreKind::Embedded => format!("the data directory {}", dir.display()),
        StoreKind::Cassandra => format!("the keyspace {}", config.cassandra_keyspace),
    }
}

fn open(from: &Path) -> io::Result<Box<dyn Read + Send>> {
    let file = match from.to_str() {
        Some("-") => io::stdin().as_fd().try_clone_to_owned()?.into(),
        _ => File::open(from)?,
    };
    if file.is_terminal() {
        return Err(io::Error::other("it is a terminal"));
    }
    let size_bytes = Some(file.metadata()?).filter(|metadata| metadata.is_file()).map(|metadata| metadata.len());
    Ok(Box::new(terminal::bytes_bar(size_bytes).wrap_read(file)))
}
