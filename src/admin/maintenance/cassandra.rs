//! Carries out `ombak cassandra`.

use std::error::Error;

use crate::admin::cli::{CassandraCommand, CliOutcome, DatabaseArg, SlotLine, print_check, print_slots};
use crate::admin::config::Settings;
use crate::admin::server::cassandra::{Tables, apply_schema, list_slots};
use crate::admin::server::{self, Release};
use crate::store::cassandra::slots::Usage;

pub(crate) async fn run(command: &CassandraCommand, settings: &Settings) -> Result<CliOutcome, Box<dyn Error>> {
    let config = &settings.config;
    Ok(match command {
        CassandraCommand::Schema(args) if args.print => {
            let release = match args.database {
                DatabaseArg::Cassandra4 => Release::Cassandra4,
                DatabaseArg::Cassandra5 => Release::Cassandra5,
                DatabaseArg::Scylla => Release::Scylla,
            };
            CliOutcome::done(Tables::of(settings)?.schema().script(release))
        }
        CassandraCommand::Schema(_) => {
            let (is_created, changes) = apply_schema(settings).await?;
            let done = if is_created { "The tables have been created\n" } else { "The tables exist already\n" };
            CliOutcome { warning: (!changes.is_empty()).then(|| changes.join("; ")), ..CliOutcome::done(done) }
        }
        CassandraCommand::Slots(args) if let Some(slot) = args.retire => {
            match server::retire_slot(settings, slot).await? {
                true => CliOutcome::done(format!("Slot {slot} is retired\n")),
                false => {
                    return Err(format!(
                        "slot {slot} cannot be retired now, because it does not exist or a server has just updated \
                         it: see `ombak cassandra slots`"
                    )
                    .into());
                }
            }
        }
        CassandraCommand::Slots(args) => {
            let (slots, outdated) = list_slots(config).await?;
            let lines = slots.into_iter().map(|slot| SlotLine {
                state: match slot.usage {
                    Usage::Free if outdated.contains(&slot.datacenter) => "unknown",
                    usage => usage.name(),
                },
                datacenter: slot.datacenter,
                slot: slot.number,
                server: slot.server,
                ahead_seconds: slot.ahead.as_secs(),
            });
            let warning = (!outdated.is_empty()).then(|| {
                format!("a datacenter is unreachable, so the slots of {} may be out of date", outdated.join(", "))
            });
            CliOutcome { warning, ..print_slots(&lines.collect::<Vec<_>>(), args.json) }
        }
        CassandraCommand::TakeOver { accept_loss } => {
            server::take_over(config, *accept_loss).await?;
            CliOutcome::done(format!("Only the datacenter {} may write now\n", config.cassandra_datacenter))
        }
        CassandraCommand::Check(args) => print_check(&server::check_cluster(settings).await?.counts(), args.json),
    })
}
