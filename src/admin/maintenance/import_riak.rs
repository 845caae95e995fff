//! `ombak import riak`: its options, its file of keys, and its output.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::num::{NonZeroU32, NonZeroUsize};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use clap::builder::RangedU64ValueParser;
use indicatif::ProgressBar;

use super::directory::{check_stopped, failed};
use super::terminal;
use crate::admin::cli::{self, CliError, CliOutcome, SecurityArgs, parse_quorum, parse_timeout};
use crate::admin::config::Settings;
use crate::admin::control::{ControlError, RemoteImport};
use crate::admin::server::options::engine_options;
use crate::admin::server::with_engine;
use crate::backup::spool::{LISTINGS_MAX, Spool};
use crate::backup::transfer::riak::{self, Access, Event, KEY_LINE_BYTES_MAX, Mode, Plan, Target, Tls, parse_line};
use crate::domain::key::ObjectName;
use crate::support::text_file::Lines;

/// The exit code of an import that has listed problems.
const INCOMPLETE: u8 = 3;

/// The options of `ombak import riak`.
#[derive(Debug, Args)]
#[command(mut_arg("tls", |tls| tls.visible_alias("starttls")))]
#[command(mut_arg("tls_ca", |ca| ca.help("CA certificates for verifying the Riak node [default: the system's CAs]")))]
pub(crate) struct RiakArgs {
    /// Protocol Buffers address of a Riak node
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    from: String,
    /// Bucket type to copy (can be repeated). You must name each type, because clients cannot list Riak's bucket types.
    /// Without this option, the command copies the `default` type, or all types that appear in the --keys-from file
    #[arg(long = "type", value_name = "NAME")]
    types: Vec<OsString>,
    /// Import only the keys in this file instead of listing keys in Riak. Write one TYPE/BUCKET/KEY per line. Use - for
    /// standard input
    #[arg(long, value_name = "FILE")]
    keys_from: Option<PathBuf>,
    /// Do not import anything. Instead, report the size of the data and list anything that Ombak cannot import or serve
    #[arg(long, group = "mode")]
    dry_run: bool,
    /// List the differences between Riak and Ombak, without importing
    #[arg(long, group = "mode")]
    verify: bool,
    /// Repeat the import until you stop the command. Objects that were deleted in Riak are also deleted in Ombak
    #[arg(long, group = "mode")]
    follow: bool,
    /// Import the keys listed in the --keys-from file, even if clients have already written or deleted those keys in
    /// Ombak
    #[arg(long, group = "mode", requires = "keys_from")]
    overwrite: bool,
    /// With --follow, exit after running the import this many times
    #[arg(long, value_name = "COUNT", requires = "follow", conflicts_with_all = ["dry_run", "verify", "overwrite"])]
    passes: Option<NonZeroU32>,
    /// With --follow, also delete objects that were imported from another address
    #[arg(long, requires = "follow", conflicts_with_all = ["dry_run", "verify", "overwrite"])]
    same_source: bool,
    /// With --follow, wait this long before repeating the import
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_timeout, requires = "follow")]
    pause: Duration,
    /// Number of parallel connections for reading objects, from 1 to 256
    #[arg(long, value_name = "COUNT", default_value_t = 8, help_heading = "Load")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..=256))]
    readers: usize,
    /// Maximum number of objects to read per second
    #[arg(long, value_name = "COUNT", help_heading = "Load")]
    rate: Option<NonZeroU32>,
    /// Number of times to list the keys of each bucket, from 1 to 32. Riak reads only one replica when it lists keys,
    /// so a listing can be incomplete. The import merges the listings [default: 3, or 10 with --verify]
    #[arg(long, value_name = "COUNT", help_heading = "Load", conflicts_with = "keys_from")]
    #[arg(value_parser = RangedU64ValueParser::<u8>::new().range(1..=LISTINGS_MAX.into()))]
    listings: Option<u8>,
    /// Number of primary replicas that must respond to each read: a number, one, quorum or all
    #[arg(long, value_name = "QUORUM", default_value = "all", value_parser = parse_quorum, help_heading = "Load")]
    quorum: u32,
    /// Timeout for reading one object
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_timeout, help_heading = "Load")]
    timeout: Duration,
    /// Timeout for listing one bucket
    #[arg(long, value_name = "TIME", default_value = "6h", value_parser = parse_timeout, help_heading = "Load")]
    listing_timeout: Duration,
    /// Number of times to retry a failed request
    #[arg(long, value_name = "COUNT", default_value_t = 5, help_heading = "Load")]
    retries: u16,
    #[command(flatten)]
    security: SecurityArgs,
}

fn parse_address(text: &str) -> Result<String, &'static str> {
    let port = text.rsplit_once(':').filter(|(host, _)| !host.is_empty() && !host.contains('/'));
    port.and_then(|(_, port)| port.parse::<u16>().ok())
        .map(|_| text.to_owned())
        .ok_or("expected HOST:PORT, such as riak1:8087")
}

type Keys = Box<dyn Iterator<Item = Result<ObjectName, CliError>>>;

impl RiakArgs {
    pub(super) async fn run(&self, settings: &Settings) -> Result<CliOutcome, CliError> {
        let config = &settings.config;
        let plan = self.plan()?;
        let keys = self.keys_from.as_deref().map_or(Ok(Box::new(std::iter::empty()) as Keys), read_keys)?;
        if self.dry_run {
            let target = Target { engine: None, limits: engine_options(config), scratch: scratch(&config.data_dir) };
            return run_here(plan, keys, target).await;
        }
        let mut remote = match RemoteImport::request(&config.data_dir, plan.clone()).await {
            Err(ControlError::NoServer { .. }) => {
                check_stopped(config)?;
                let run = async |engine: &_| run_here(plan, keys, Target::of(engine, scratch(&config.data_dir))).await;
                return with_engine(settings, run).await.map_err(failed)?;
            }
            remote => remote?,
        };
        remote.begin(keys).await?;
        let progress = terminal::spinner("connecting");
        loop {
            if let Some(outcome) = show(remote.next().await?, &progress) {
                return outcome;
            }
        }
    }

    fn plan(&self) -> Result<Plan, CliError> {
        let mode = match self {
            Self { dry_run: true, .. } => Mode::DryRun,
            Self { verify: true, .. } => Mode::Verify,
            Self { follow: true, .. } => Mode::Follow { pause: self.pause, passes: self.passes },
            Self { overwrite: true, .. } => Mode::Overwrite,
            _ => Mode::Copy,
        };
        let tls = self.security.tls_files().map(|it| Tls { authorities: it.authorities, certificate: it.certificate });
        let login = self.security.login()?.map(|login| (login.user, login.password.to_string()));
        let access = Access {
            address: self.from.clone(),
            tls,
            login,
            quorum: self.quorum,
            timeout: self.timeout,
            listing_timeout: self.listing_timeout,
            retries: self.retries.into(),
        };
        let types = self.types.iter().map(|name| Bytes::copy_from_slice(name.as_bytes())).collect();
        let readers = NonZeroUsize::new(self.readers).unwrap_or(NonZeroUsize::MIN);
        Ok(Plan {
            access,
            types,
            has_keys: self.keys_from.is_some(),
            mode,
            readers,
            rate: self.rate,
            listings: self.listings,
            is_same_source: self.same_source,
        })
    }
}

/// The directory for the names of all keys. In a container, only the volume may be writable.
fn scratch(data_dir: &Path) -> PathBuf {
    let temporary = std::env::temp_dir();
    let mut candidates = [&*temporary, data_dir].into_iter().chain(data_dir.parent());
    candidates.find(|dir| tempfile::tempfile_in(dir).is_ok()).unwrap_or(&temporary).to_owned()
}

/// The keys in a file. A bad line is an error, and so is a file without keys.
fn read_keys(path: &Path) -> Result<Keys, CliError> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let bad = move |reason: String| CliError::Argument { argument: "--keys-from", reason: format!("{name}: {reason}") };
    let unreadable = |error: io::Error| bad(error.to_string());
    let input: Box<dyn Read> =
        if is_stdin { Box::new(io::stdin()) } else { Box::new(File::open(path).map_err(unreadable)?) };
    let lines = Lines::new(BufReader::new(input), KEY_LINE_BYTES_MAX).map_err(unreadable)?;
    let parsed = (1_u64..).zip(lines).map(|(number, line)| {
        parse_line(&line.map_err(|error| error.to_string())?).map_err(|reason| format!("line {number} {reason}"))
    });
    let mut keys = parsed.filter_map(Result::transpose).peekable();
    if keys.peek().is_none() {
        return Err(bad("the input contains no keys".to_owned()));
    }
    Ok(Box::new(keys.map(move |key| key.map_err(&bad))))
}

/// Runs an import in this process.
async fn run_here(plan: Plan, keys: Keys, target: Target) -> Result<CliOutcome, CliError> {
    let unwritable =
        |error| failed(format!("cannot write the keys to a temporary file in {}: {error}", target.scratch.display()));
    let mut spool = Spool::new(&target.scratch).map_err(unwritable)?;
    for key in keys {
        let ObjectName { bucket, key } = key?;
        spool.push(&bucket, &key).map_err(unwritable)?;
    }
    let keys = plan.has_keys.then_some(spool);
    let (mut events, progress) = (riak::start(plan, keys, target), terminal::spinner("connecting"));
    while let Some(event) = events.recv().await {
        if let Some(outcome) = show(event, &progress) {
            return outcome;
        }
    }
    Err(failed("the import stopped because of an internal error"))
}

/// Shows an event. The last one gives the outcome.
fn show(event: Event, progress: &ProgressBar) -> Option<Result<CliOutcome, CliError>> {
    match event {
        Event::Warning(text) => progress.suspend(|| cli::warn(&text)),
        // The import goes on if nobody reads its output.
        Event::Line(line) => _ = progress.suspend(|| writeln!(io::stdout(), "{line}")),
        Event::Listing { keys } => terminal::show_progress(progress, format!("listed {keys} keys"), None),
        Event::Reading { keys, of } => {
            let percent = (keys * 100).checked_div(of).and_then(|percent| u8::try_from(percent).ok());
            terminal::show_progress(progress, format!("read {keys} of {of} keys"), percent);
        }
        Event::Ended(ended) => {
            let outcome =
                |is_clean| CliOutcome { exit_code: if is_clean { 0 } else { INCOMPLETE }, ..CliOutcome::default() };
            return Some(ended.map(outcome).map_err(failed));
        }
    }
    None
}
