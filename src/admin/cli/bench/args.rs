//! The arguments of `ombak bench`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use super::numbers::{EachOnce, NUMBERS};
use crate::admin::cli::CliError;
use crate::admin::cli::connection::ServerArgs;
use crate::support::units::{parse_duration_in, parse_size};

/// One update stores all members of a set that is to be fetched.
const STORED_MEMBERS_MAX: u64 = 100_000;

#[derive(Debug, Args)]
#[command(after_help = "\
Workloads:
  ping       Measure the round-trip time only
  get        Read plain objects
  put        Overwrite plain objects
  counter    Increment counters in the `counters` bucket type
  set        Add one of 100 possible members to sets in the `sets` bucket type
  map        Update a counter, register, flag and set in maps in the `maps` bucket type
  fetch-set  Read whole sets
  fetch-map  Read whole maps
  bigset     Add members to a single set shared by all connections
  mixed      Send 50% gets, and 50% puts and counter, set and map updates
  fsync      Measure the disk without a server, by appending to a file and syncing each write

By default, each connection waits for responses before sending more requests, so a slow server
receives less load. With --rate, requests are scheduled at fixed intervals, and latency is measured
from the scheduled time.

Read workloads load their data first. To load data separately, run a write workload with
--each-once, which writes every key (or bigset member) once in shuffled order. Then run the read
workload with --filled.

--series writes one line per second, with the start time (Unix milliseconds), the number of
completed requests and their latencies. Intervals are aligned to the system clock, so you can
compare concurrent runs.

Ombak creates the required bucket types by default. On Riak, you must create them first. The exit
code is 1 if any request fails.

Examples:
  ombak bench put --value-bytes 1024
  ombak bench counter --connections 256 --pipeline 16 --seconds 30
  ombak bench counter --rate 10000
  ombak bench fetch-map --members 200
  ombak bench mixed --host riak.example:8087 --json
  ombak bench put --keys 4000000 --pipeline 16 --each-once
  ombak bench get --keys 4000000 --filled --seconds 600 --series gets.csv
  ombak bench fsync --value-bytes 128 --dir /var/lib/ombak")]
pub(crate) struct BenchArgs {
    /// Workload to run
    #[arg(value_enum)]
    pub(super) workload: Workload,
    #[command(flatten)]
    pub(super) server: ServerArgs,
    /// Number of connections
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(super) connections: u32,
    /// Requests in flight on each connection
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(super) pipeline: u32,
    /// Total requests per second across all connections [default: as fast as the server responds]
    #[arg(long, value_name = "PER_SECOND", value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    pub(super) rate: Option<u32>,
    /// Seconds to measure, after the warm-up
    #[arg(long, default_value_t = 10, value_parser = |text: &str| within(parse_duration_in(text, "s")?, 1, 86_400))]
    pub(super) seconds: u32,
    /// Minimum number of requests to complete, even if that takes longer than --seconds
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    pub(super) requests_min: u64,
    /// Warm-up time in milliseconds, excluded from the results. With --series, the warm-up can last up to one second
    /// longer
    #[arg(long, value_name = "MS", default_value_t = 1000, value_parser = |text: &str| within(parse_duration_in(text, "ms")?, 0, 3_600_000))]
    pub(super) warm_up_ms: u32,
    /// Skip the warm-up, use each key exactly once, and then exit
    #[arg(long, conflicts_with_all = ["seconds", "requests_min", "warm_up_ms"])]
    pub(super) each_once: bool,
    /// Assume that the objects already exist, and do not load them before a read workload
    #[arg(long)]
    pub(super) filled: bool,
    /// Number of distinct keys. For bigset, the number of distinct set members
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=NUMBERS))]
    pub(super) keys: u64,
    /// Number of members that each set or bigset update adds. An update may contain the same member more than once
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(super) elements: u32,
    /// Number of distinct members in each set [default: 100, or 10 for a set inside a map]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..=NUMBERS))]
    pub(super) members: Option<u64>,
    /// Size of each object value or map register in bytes. Map registers are limited to 64 bytes
    #[arg(long, default_value_t = 1024, value_parser = |text: &str| within(parse_size(text)?, 0, 16_777_216))]
    pub(super) value_bytes: u32,
    /// Percentage of each value that is random, incompressible data. The rest is highly compressible text
    #[arg(long, value_name = "PERCENT", default_value_t = 50, value_parser = clap::value_parser!(u32).range(..=100))]
    pub(super) value_random_percent: u32,
    /// Bucket to use
    #[arg(long, default_value = "bench")]
    pub(super) bucket: String,
    /// Random seed for choosing keys
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,
    /// Directory that the fsync workload writes to
    #[arg(long, default_value = ".")]
    pub(super) dir: PathBuf,
    /// Write per-second results to this CSV file
    #[arg(long, value_name = "FILE")]
    pub(super) series: Option<PathBuf>,
    /// Print the result as JSON and hide the progress bar
    #[arg(long)]
    pub(super) json: bool,
}

impl BenchArgs {
    /// The order in which each key is used once. For bigset these are the members of one key.
    pub(super) fn each_once(&self) -> EachOnce {
        let per_turn = if self.workload == Workload::Bigset { self.elements } else { 1 };
        EachOnce::new(self.keys, per_turn.into())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Workload {
    Ping,
    Get,
    Put,
    Counter,
    Set,
    Map,
    FetchSet,
    FetchMap,
    Bigset,
    Mixed,
    Fsync,
}

impl Workload {
    pub(super) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}

/// Refuses arguments that contradict each other.
pub(super) fn check(args: &BenchArgs) -> Result<(), CliError> {
    let refuse = |argument, reason: &str| Err(CliError::Argument { argument, reason: reason.to_owned() });
    match args.workload {
        Workload::Fsync if args.rate.is_some() => refuse("--rate", "cannot be used with the fsync workload"),
        Workload::Fsync | Workload::Ping | Workload::Mixed if args.each_once => {
            refuse("--each-once", "cannot be used with this workload")
        }
        Workload::FetchSet | Workload::FetchMap if !args.filled && args.members > Some(STORED_MEMBERS_MAX) => refuse(
            "--members",
            &format!(
                "at most {STORED_MEMBERS_MAX} members can be preloaded. To read larger sets, load them with a write \
                 workload first, and then use --filled"
            ),
        ),
        Workload::Ping | Workload::Get | Workload::Put | Workload::Counter | Workload::Fsync
            if args.members.is_some() =>
        {
            refuse("--members", "this workload has no sets")
        }
        Workload::Bigset if args.members.is_some() => refuse(
            "--members",
            "the bigset workload does not accept this option: use --keys to set the number of members",
        ),
        Workload::Set | Workload::Bigset => Ok(()),
        _ if args.elements > 1 => refuse("--elements", "applies only to the set and bigset workloads"),
        _ => Ok(()),
    }
}

fn within(value: u64, min: u32, max: u32) -> Result<u32, String> {
    let fitting = u32::try_from(value).ok().filter(|value| (min..=max).contains(value));
    fitting.ok_or_else(|| format!("{value} is not between {min} and {max}"))
}
