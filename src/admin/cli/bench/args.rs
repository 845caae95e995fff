//! The arguments of `ombak bench`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use super::numbers::{EachOnce, NUMBERS};
use crate::admin::cli::CliError;
use crate::admin::cli::connection::ServerArgs;
use crate::admin::config::{parse_duration_in, parse_size};

/// One update stores all members of a set that is to be fetched.
const STORED_MEMBERS_MAX: u64 = 100_000;

#[derive(Debug, Args)]
#[command(after_help = "\
Workloads:
  ping       nothing but the round trip
  get        plain objects, which are stored first
  put        plain objects, each put replacing what is there
  counter    adds one to a counter of type `counters`
  set        adds one of 100 members to a set of type `sets`
  map        counter, register, flag and one of 10 set members of a map of type `maps`, in one update
  fetch-set  such sets with all their members, which are stored first
  fetch-map  such maps with all their members, which are stored first
  bigset     adds members to the one set of all connections
  mixed      half gets, the rest puts, counters, sets and maps
  fsync      no server: appends --value-bytes to a file in --dir and waits until the disk has them, one after the other

Each connection waits for replies before it sends more, so a slow server is asked less. With --rate requests are due at even
intervals whatever the server does, and count from when they were due.

--each-once loads data: it asks for each key (of a bigset: adds each member) once, in a scattered order, and ends with
the last. What is in then is measured with --filled, which keeps the reading workloads from storing their objects first.

--series writes a line for each whole second: when it began (milliseconds since 1970), how many requests were answered in it,
and the latencies of those. The first begins with a second of the clock, so the lines of runs side by side can be compared.

The bucket types are there in Ombak from its first start; another server must be given them. The exit status is 1 when a
request was refused.

Examples:
  ombak bench put --value-bytes 1024
  ombak bench counter --connections 256 --pipeline 16 --seconds 30
  ombak bench counter --rate 10000
  ombak bench fetch-map --members 200
  ombak bench mixed --host riak.example:8087 --json
  ombak bench put --keys 4000000 --pipeline 16 --each-once
  ombak bench get --keys 4000000 --filled --seconds 600 --series gets.csv
  ombak bench fsync --value-bytes 128 --dir /var/lib/ombak")]
pub struct BenchArgs {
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
    /// Requests per second, over all connections [default: as many as the server answers]
    #[arg(long, value_name = "PER_SECOND", value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    pub(super) rate: Option<u32>,
    /// Seconds to measure, after the warm-up
    #[arg(long, default_value_t = 10, value_parser = |text: &str| within(parse_duration_in(text, "s")?, 1, 86_400))]
    pub(super) seconds: u32,
    /// Continue after --seconds until this many requests are answered
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    pub(super) requests_min: u64,
    /// Milliseconds of warm-up, which do not count; with --series up to a second more
    #[arg(long, value_name = "MS", default_value_t = 1000, value_parser = |text: &str| within(parse_duration_in(text, "ms")?, 0, 3_600_000))]
    pub(super) warm_up_ms: u32,
    /// Use each key once and then end, without a warm-up
    #[arg(long, conflicts_with_all = ["seconds", "requests_min", "warm_up_ms"])]
    pub(super) each_once: bool,
    /// Do not store objects before get, mixed or a fetch, because they exist already
    #[arg(long)]
    pub(super) filled: bool,
    /// Number of distinct keys, or of members for bigset
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=NUMBERS))]
    pub(super) keys: u64,
    /// Members that one update of set or bigset adds; some may be equal
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(super) elements: u32,
    /// Number of distinct members of each set [default: 100, and 10 in a map]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..=NUMBERS))]
    pub(super) members: Option<u64>,
    /// Size of a value or register in bytes (at most 64 in a map)
    #[arg(long, default_value_t = 1024, value_parser = |text: &str| within(parse_size(text)?, 0, 16_777_216))]
    pub(super) value_bytes: u32,
    /// Percentage of each value that is random bytes, which do not compress. The rest is text that repeats, and needs
    /// almost no space
    #[arg(long, value_name = "PERCENT", default_value_t = 50, value_parser = clap::value_parser!(u32).range(..=100))]
    pub(super) value_random_percent: u32,
    /// Bucket to use
    #[arg(long, default_value = "bench")]
    pub(super) bucket: String,
    /// Seed for the choice of keys
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,
    /// Directory for the workload fsync
    #[arg(long, default_value = ".")]
    pub(super) dir: PathBuf,
    /// CSV file for the results of each second
    #[arg(long, value_name = "FILE")]
    pub(super) series: Option<PathBuf>,
    /// Print the result as JSON, and no progress bar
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
        Workload::Fsync if args.rate.is_some() => refuse("--rate", "fsync waits for each write"),
        Workload::Fsync | Workload::Ping | Workload::Mixed if args.each_once => {
            refuse("--each-once", "this workload goes through no keys")
        }
        Workload::FetchSet | Workload::FetchMap if !args.filled && args.members > Some(STORED_MEMBERS_MAX) => {
            refuse("--members", &format!("at most {STORED_MEMBERS_MAX} are stored first; larger sets need --filled"))
        }
        Workload::Ping | Workload::Get | Workload::Put | Workload::Counter | Workload::Fsync
            if args.members.is_some() =>
        {
            refuse("--members", "this workload has no sets")
        }
        Workload::Bigset if args.members.is_some() => refuse("--members", "the members of bigset are set by --keys"),
        Workload::Set | Workload::Bigset => Ok(()),
        _ if args.elements > 1 => refuse("--elements", "this workload adds no members, or only one"),
        _ => Ok(()),
    }
}

fn within(value: u64, min: u32, max: u32) -> Result<u32, String> {
    let fitting = u32::try_from(value).ok().filter(|value| (min..=max).contains(value));
    fitting.ok_or_else(|| format!("{value} is not between {min} and {max}"))
}
