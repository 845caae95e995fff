//! `ombak map`: reads and changes Atomix maps, and copies them to another server.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::time::Duration;

use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;
use tokio::time::{Instant, timeout_at};

use super::call::call;
use super::connection::SecurityArgs;
use super::group::{self, GroupCommand};
use super::output::{ListPrinter, warn};
use super::primaries::Primaries;
use super::target::read_value;
use super::{CliError, CliOutcome};
use crate::admin::config::Config;
use crate::admin::control::{
    self, ControlReply, ControlRequest, MapChange, MapKeyPage, MapPlace, MapValue, StandbyLogin, StandbyPhase,
    StandbyProgress, StandbyRequest, WireBytes, key_of, value_of,
};
use crate::api::grpc::MapClient;
use crate::api::json::value::bytes;
use crate::api::pbc::client::PortKind;
use crate::domain::atomix::{MapKey, Partition, Versioned};
use crate::domain::printable;
use crate::support::tls::{TlsClient, TlsClientFiles};

/// How long `backup --once` tries to reach a standby after a failure.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Subcommand)]
#[command(after_help = "\
These commands connect to the server that is running on the data directory. If that server is in a group, they contact
the partition's primary over gRPC. The TLS and login options apply to that connection.

Examples:
  ombak map put users alice '{\"age\": 30}'
  ombak map get users alice
  ombak map put users alice '{\"age\": 31}' --version 1
  ombak map remove users alice
  ombak map get --default-map greeting
  ombak map backup --to standby.example:5678")]
pub(crate) enum MapCommand {
    /// Print the value of a key, with its version
    #[command(override_usage = "ombak map get [OPTIONS] <MAP|--default-map> <KEY>")]
    Get(KeyArgs),
    /// Store a value and print its version
    #[command(override_usage = "ombak map put [OPTIONS] <MAP|--default-map> <KEY> <VALUE>")]
    Put(PutArgs),
    /// Remove a key and print its last value
    #[command(override_usage = "ombak map remove [OPTIONS] <MAP|--default-map> <KEY>")]
    Remove(RemoveArgs),
    /// List the Atomix maps with their protocols and key counts. This command scans all maps
    List(ListArgs),
    /// List the keys of one map, in no particular order. This command scans all maps to find the keys
    #[command(override_usage = "ombak map keys [OPTIONS] <MAP|--default-map>")]
    Keys(KeysArgs),
    /// Replicate all Atomix maps to a standby
    Backup(BackupArgs),
    /// Manage the group of servers that replicates the Atomix maps
    #[command(subcommand)]
    Group(GroupCommand),
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    security: SecurityArgs,
}

#[derive(Debug, Args)]
struct MapArgs {
    /// Name of the Atomix map, written as NAME or NAMESPACE/NAME
    #[arg(required_unless_present = "default_map")]
    map: Option<String>,
    /// Name of the Atomix protocol instance that contains the map, written as NAME or NAMESPACE/NAME
    #[arg(long, default_value = "default")]
    protocol: String,
    /// Use the default map, and omit the MAP argument. The server uses the default map when a gRPC request has no
    /// header to name a map
    #[arg(long, conflicts_with = "protocol")]
    default_map: bool,
}

impl MapArgs {
    /// The names of the protocol and of the map. They are empty for the default map.
    fn names(&self) -> ((String, String), (String, String)) {
        let named = self.map.as_deref().filter(|_| !self.default_map);
        named.map(|map| (name(&self.protocol), name(map))).unwrap_or_default()
    }

    /// The positional arguments that follow the map. With `--default-map`, clap has parsed the first one as MAP.
    fn operands<'a, const N: usize>(&'a self, parsed: [Option<&'a OsStr>; N]) -> Result<[&'a OsStr; N], CliError> {
        let first = self.map.as_deref().filter(|_| self.default_map).map(OsStr::new);
        let operands: Vec<_> = first.into_iter().chain(parsed.into_iter().flatten()).collect();
        operands.try_into().map_err(|_| CliError::Argument {
            argument: "--default-map",
            reason: "wrong number of arguments: --default-map replaces the MAP argument, and the other arguments are \
                 still required"
                .to_owned(),
        })
    }
}

#[derive(Debug, Args)]
pub(crate) struct KeysArgs {
    #[command(flatten)]
    map: MapArgs,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Args)]
pub(crate) struct KeyArgs {
    #[command(flatten)]
    map: MapArgs,
    /// Key of the map entry
    #[arg(value_name = "KEY", required_unless_present = "default_map")]
    key: Option<String>,
    #[command(flatten)]
    security: SecurityArgs,
}

#[derive(Debug, Args)]
pub(crate) struct PutArgs {
    #[command(flatten)]
    key: KeyArgs,
    /// Value to store, or - to read standard input
    #[arg(value_name = "VALUE", required_unless_present = "default_map")]
    value: Option<OsString>,
    /// Change the entry only if its current version equals this number
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    version: u64,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    #[command(flatten)]
    key: KeyArgs,
    /// Change the entry only if its current version equals this number
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    version: u64,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The standby is another Ombak server. The command copies all partitions, then streams changes until you stop it.
When restarted, it resumes where it stopped. If the standby is new, or was down for longer than
map_tombstone_retention_ms, all keys are compared first. A standby with the maps of another database is refused.

Examples:
  ombak map backup --to standby.example:5678
  ombak map backup --to standby.example:5678 --once
  ombak map backup --to https://standby.example:5678 --tls-ca ca.pem --user feeder --password-file feeder.password")]
pub(crate) struct BackupArgs {
    /// gRPC address of the standby, as HOST:PORT or as an http or https URL. An https URL enables --tls
    #[arg(long, value_name = "HOST:PORT")]
    to: String,
    /// Exit when the standby has caught up. The command fails if the standby is unreachable for 3 seconds
    #[arg(long)]
    once: bool,
    /// Compare all keys with the standby instead of resuming where the previous run stopped
    #[arg(long)]
    compare_all: bool,
    /// Delete all maps on the standby first, even those of another database
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    security: SecurityArgs,
}

pub(crate) async fn run(command: &MapCommand, config: &Config) -> Result<CliOutcome, CliError> {
    match command {
        MapCommand::Get(args) => {
            let [key] = args.map.operands([args.key.as_deref().map(OsStr::new)])?;
            print(ask(args, key, None, config).await?)
        }
        MapCommand::Put(PutArgs { key: args, value, version }) => {
            let [key, value] = args.map.operands([args.key.as_deref().map(OsStr::new), value.as_deref()])?;
            let value = WireBytes(read_value(value)?.into());
            print(ask(args, key, Some(MapChange::Put { value, version: *version }), config).await?)
        }
        MapCommand::Remove(RemoveArgs { key: args, version }) => {
            let [key] = args.map.operands([args.key.as_deref().map(OsStr::new)])?;
            print(ask(args, key, Some(MapChange::Remove { version: *version }), config).await?)
        }
        MapCommand::List(ListArgs { json, security }) => list(*json, security, config).await,
        MapCommand::Keys(KeysArgs { map, list: ListArgs { json, security } }) => {
            map.operands([])?;
            let ((protocol, map), mut printer) = (map.names(), ListPrinter::new("keys", *json));
            let print = |page: Vec<MapPlace>| {
                let found = page.iter().filter(|place| place.map == map && place.protocol == protocol);
                found.for_each(|place| printer.push_name(place.key.as_bytes()));
                printer.flush()
            };
            scan(security, config, print).await?;
            printer.finish(None).map(|()| CliOutcome::default())
        }
        MapCommand::Backup(args) => backup(args, &config.data_dir).await,
        MapCommand::Group(command) => group::run(command, &config.data_dir).await,
    }
}

/// Reads or changes a key at the server of the data directory, or at the primary that it names.
async fn ask(
    args: &KeyArgs,
    key: &OsStr,
    change: Option<MapChange>,
    config: &Config,
) -> Result<ControlReply, CliError> {
    let (protocol, map) = args.map.names();
    let place = || MapPlace { protocol: protocol.clone(), map: map.clone(), key: key.to_string_lossy().into_owned() };
    let key = key_of(place());
    loop {
        let primaries = Primaries::ask(&args.security, config).await?;
        let Some((client, partition)) = primaries.of_key(&key)? else {
            let request = match change {
                None => ControlRequest::MapGet { place: place() },
                Some(change) => ControlRequest::MapChange { place: place(), change },
            };
            return Ok(control::ask(&config.data_dir, &request).await?);
        };
        match primaries.unless_replaced(partition, ask_primary(client, partition, &key, change.clone())).await {
            Some(reply) => return reply,
            None if change.is_some() => {
                return Err(CliError::failed(
                    "the primary changed during the request, so the write may or may not have been applied".to_owned(),
                ));
            }
            None => {}
        }
    }
}

async fn ask_primary(
    mut client: MapClient,
    partition: Partition,
    key: &MapKey,
    change: Option<MapChange>,
) -> Result<ControlReply, CliError> {
    let found = match change {
        None => client.get(partition, key).await?,
        Some(MapChange::Remove { version }) => client.remove(partition, key, version).await?,
        Some(MapChange::Put { value: WireBytes(value), version }) => {
            let version = client.put(partition, key, Versioned { value, version }).await?;
            return Ok(ControlReply::MapPut { version });
        }
    };
    Ok(ControlReply::MapValue { value: found.map(value_of) })
}

/// Hands the keys of all maps to `take`, page by page, as long as it returns true.
async fn scan(
    security: &SecurityArgs,
    config: &Config,
    mut take: impl FnMut(Vec<MapPlace>) -> Result<bool, CliError>,
) -> Result<(), CliError> {
    let primaries = Primaries::ask(security, config).await?;
    for foreign in primaries.of_other_groups()? {
        if !primaries.scan(foreign, &mut take).await? {
            return Ok(());
        }
    }
    let mut at = None;
    loop {
        let MapKeyPage { keys, next } = call(&config.data_dir, &ControlRequest::MapKeys { at }).await?;
        if !take(keys)? || next.is_none() {
            return Ok(());
        }
        at = next;
    }
}

async fn list(is_json: bool, security: &SecurityArgs, config: &Config) -> Result<CliOutcome, CliError> {
    let mut counts = BTreeMap::<_, u64>::new();
    let count = |page: Vec<MapPlace>| {
        page.into_iter().for_each(|place| *counts.entry([place.map, place.protocol]).or_default() += 1);
        Ok(true)
    };
    scan(security, config, count).await?;
    let mut printer = ListPrinter::new("maps", is_json);
    for (names, keys) in counts {
        let [map, protocol] = names.map(joined);
        let json = || json!({ "map": map, "protocol": protocol, "keys": keys });
        printer.push(&[map.as_bytes(), protocol.as_bytes(), keys.to_string().as_bytes()], json);
    }
    printer.finish(None).map(|()| CliOutcome::default())
}

/// The text that [`name`] splits into these parts.
fn joined((namespace, name): (String, String)) -> String {
    if namespace.is_empty() && !name.contains('/') { name } else { format!("{namespace}/{name}") }
}

/// Splits `NAMESPACE/NAME`. Without a slash the namespace is empty.
fn name(text: &str) -> (String, String) {
    let (namespace, name) = text.split_once('/').unwrap_or(("", text));
    (namespace.to_owned(), name.to_owned())
}

fn print(reply: ControlReply) -> Result<CliOutcome, CliError> {
    match reply {
        ControlReply::MapPut { version } => Ok(CliOutcome::json(&json!({ "version": version }))),
        ControlReply::MapValue { value: Some(MapValue { value, version }) } => {
            Ok(CliOutcome::json(&json!({ "value": bytes(&value.0), "version": version })))
        }
        ControlReply::MapValue { value: None } => Err(CliError::NotFound),
        other => Err(CliError::of_reply(other)),
    }
}

fn standby(args: &BackupArgs) -> Result<StandbyRequest, CliError> {
    if args.to.contains('@') {
        let reason = "the address must not contain a login: use --user and --password-file".to_owned();
        return Err(CliError::Argument { argument: "--to", reason });
    }
    let login = args.security.login()?.map(|it| StandbyLogin { user: it.user, password: it.password.to_string() });
    let (to, compare_all, files) = (args.to.clone(), args.compare_all, args.security.tls_files());
    let tls = files.is_some();
    let TlsClientFiles { authorities: tls_ca, certificate: tls_certificate } = files.unwrap_or_default();
    Ok(StandbyRequest { to, compare_all, replace: args.replace, tls, tls_ca, tls_certificate, login })
}

/// Shows the progress until the copying ends.
async fn backup(args: &BackupArgs, data_dir: &Path) -> Result<CliOutcome, CliError> {
    let standby = standby(args)?;
    let mut replies = control::send(data_dir, &ControlRequest::MapBackup { standby }).await?;
    let bar = ProgressBar::new(0).with_style(style());
    bar.enable_steady_tick(Duration::from_millis(200));
    // Since when the standby is lost, and the last reason.
    let mut lost: Option<(Instant, String)> = None;
    loop {
        let reply = match &lost {
            Some((since, problem)) if args.once => {
                timeout_at(*since + RECONNECT_TIMEOUT, replies.next()).await.map_err(|_| {
                    let to = &args.to;
                    CliError::failed(format!("cannot copy to {to}: {problem} (--to takes the standby's gRPC address)"))
                })?
            }
            _ => replies.next().await,
        };
        let reply = reply?;
        if lost.is_none() && !matches!(&reply, ControlReply::MapBackup { progress } if progress.problem.is_none()) {
            check_port(args).await.inspect_err(|_| bar.finish_and_clear())?;
        }
        let mut progress = match reply {
            ControlReply::MapBackup { progress } => progress,
            other => {
                bar.finish_and_clear();
                return Err(CliError::of_reply(other));
            }
        };
        progress.problem = progress.problem.map(printable::line);
        match (&lost, &progress.problem) {
            // Only a terminal shows the bar.
            _ if !bar.is_hidden() => {}
            (None, Some(problem)) => warn(format_args!("{} is unreachable ({problem}); trying again", args.to)),
            (Some(_), None) => warn(format_args!("connected to {}", args.to)),
            _ => {}
        }
        let since = lost.map_or_else(Instant::now, |(since, _)| since);
        lost = progress.problem.clone().map(|problem| (since, problem));
        show(&bar, args, &progress);
        if args.once && progress.phase == StandbyPhase::Following && progress.behind == 0 {
            bar.finish_and_clear();
            let StandbyProgress { acknowledged, .. } = progress;
            return Ok(CliOutcome::done(format!("{} has everything: {acknowledged} entries were sent\n", args.to)));
        }
    }
}

/// Fails if `--to` names the port of another protocol, because retries would not help then.
async fn check_port(args: &BackupArgs) -> Result<(), CliError> {
    let address = args.to.split_once("://").map_or(&args.to[..], |(_, address)| address).trim_end_matches('/');
    let files = args.security.tls_files().or_else(|| args.to.starts_with("https://").then(TlsClientFiles::default));
    let Ok(tls) = files.as_ref().map(TlsClient::new).transpose() else { return Ok(()) };
    let checked = PortKind::Grpc.check_port(address, tls).await;
    checked.map_err(|wrong| CliError::failed(format!("cannot copy to {}: {wrong}", args.to)))
}

fn style() -> ProgressStyle {
    let template = "{spinner} {msg} {wide_bar} {pos}/{len} {elapsed}";
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}

fn show(bar: &ProgressBar, args: &BackupArgs, progress: &StandbyProgress) {
    let StandbyProgress { phase, compared, keys, acknowledged, behind, problem } = progress;
    let to = &args.to;
    let (message, done, all) = match (phase, problem) {
        (StandbyPhase::Connecting, Some(problem)) => (format!("{to} is unreachable ({problem})"), 0, 0),
        (StandbyPhase::Connecting, None) => (format!("connecting to {to}"), 0, 0),
        // The number of keys may have grown meanwhile.
        (StandbyPhase::Comparing, _) => {
            (format!("comparing with {to}, {acknowledged} sent"), *compared, *keys.max(compared))
        }
        (StandbyPhase::Following, _) => (format!("replicating to {to}"), *acknowledged, acknowledged + behind),
    };
    bar.set_length(all);
    bar.set_position(done);
    bar.set_message(message);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_may_be_left_out() {
        let text = |a: &str, b: &str| (a.to_owned(), b.to_owned());
        assert_eq!(name("m"), text("", "m"));
        assert_eq!(name("app/m"), text("app", "m"));
        assert_eq!(name("app/m/n"), text("app", "m/n"));
    }
}
