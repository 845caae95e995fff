//! `ombak cassandra`: commands for the operator of a cluster that several servers share. `maintenance` carries them out.

use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;

use super::CliOutcome;
use crate::support::sorting::CollectTree;

/// A command for a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum CassandraCommand {
    /// Create Ombak's tables, or print the CQL statements that create them
    Schema(SchemaArgs),
    /// List the actor slots and their leases, or retire a slot
    ///
    /// Each server leases a numbered slot. The slot provides the actor ID that identifies the server's writes. A new
    /// slot is created when all existing slots are taken. The slot of a crashed server stays unused for ten days.
    Slots(SlotsArgs),
    /// Find and repair objects and index entries left incomplete by failed writes
    ///
    /// This reads every object. Servers can keep running during the check.
    Check(CheckArgs),
    /// Make this datacenter the one that may write, if cassandra_datacenters is "single"
    ///
    /// First stop the servers of the other datacenter, and repair the keyspace.
    TakeOver {
        /// Proceed although the other datacenter is unreachable. Writes that have not arrived from there can be lost.
        /// Make sure that its servers have stopped
        #[arg(long)]
        accept_loss: bool,
    },
}

/// The arguments of `ombak cassandra slots`.
#[derive(Debug, Args)]
pub(crate) struct SlotsArgs {
    /// Permanently retire this slot in the local datacenter. If a server holds the slot, that server switches to
    /// another slot
    #[arg(long, value_name = "SLOT", conflicts_with = "json")]
    pub retire: Option<u32>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The arguments of `ombak cassandra check`.
#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The arguments of `ombak cassandra schema`.
#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("action").args(["apply", "print"]).required(true)), after_help = "\
Examples:
  ombak cassandra schema --apply
  ombak cassandra schema --print --for cassandra-4 | cqlsh 10.0.0.1")]
pub(crate) struct SchemaArgs {
    /// Create the keyspace and tables if they are missing, and store the settings that all servers share. The
    /// configured Cassandra user needs permission to create keyspaces and tables
    #[arg(long)]
    pub apply: bool,
    /// Print the CQL statements without connecting to the cluster
    #[arg(long)]
    pub print: bool,
    /// Database to generate the statements for
    #[arg(long = "for", value_name = "DATABASE", default_value = "cassandra-5", conflicts_with = "apply")]
    pub database: DatabaseArg,
}

/// A database whose tables have their own options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DatabaseArg {
    /// Cassandra 4.1
    #[value(name = "cassandra-4")]
    Cassandra4,
    /// Cassandra 5.0
    #[value(name = "cassandra-5")]
    Cassandra5,
    /// ScyllaDB
    Scylla,
}

/// A slot for `ombak cassandra slots`.
#[derive(Debug, Serialize)]
pub(crate) struct SlotLine {
    /// Its datacenter.
    pub datacenter: String,
    /// Its number there.
    pub slot: u32,
    /// Whether it is held, free or retired, or unknown because a datacenter is unreachable.
    pub state: &'static str,
    /// The server that has changed it last.
    pub server: String,
    /// How far the times of its next server may be ahead, in seconds.
    pub ahead_seconds: u64,
}

/// Prints slots.
pub(crate) fn print_slots(slots: &[SlotLine], as_json: bool) -> CliOutcome {
    if as_json {
        return CliOutcome::json(&serde_json::json!(slots));
    }
    let line = |SlotLine { datacenter, slot, state, server, ahead_seconds }: &SlotLine| match *state {
        "free" if *ahead_seconds > 0 => {
            format!("{datacenter} {slot}: free, last held by {server}, whose clock was {ahead_seconds} s ahead\n")
        }
        "free" => format!("{datacenter} {slot}: free, last held by {server}\n"),
        "held" => format!("{datacenter} {slot}: held by {server} for {ahead_seconds} s\n"),
        "unknown" => format!("{datacenter} {slot}: unknown, last seen held by {server}\n"),
        state => format!("{datacenter} {slot}: {state}\n"),
    };
    CliOutcome::done(slots.iter().map(line).collect::<String>())
}

/// Prints the counts of a check with their names.
pub(crate) fn print_check(counts: &[(&str, u64)], as_json: bool) -> CliOutcome {
    if as_json {
        let counts: serde_json::Map<_, _> =
            counts.iter().map(|(what, count)| (what.replace(' ', "_"), (*count).into())).collect_tree();
        return CliOutcome::json(&counts.into());
    }
    CliOutcome::done(counts.iter().map(|(what, count)| format!("{count} {what}\n")).collect::<String>())
}
