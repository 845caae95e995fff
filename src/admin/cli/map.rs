//! `ombak map`: reads and changes Atomix maps, and copies them to another server.

use std::collections::BTreeMap;
use std::ffi::OsString;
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
use super::{CliError, Outcome};
use crate::admin::config::Config;
use crate::admin::control::{
    self, ControlReply, MapChange, MapKeyPage, MapPlace, MapValue, Request, StandbyLogin, StandbyPhase,
    StandbyProgress, StandbyRequest, WireBytes, key_of, value_of,
};
use crate::api::grpc::MapClient;
use crate::api::json::value::bytes;
use crate::domain::atomix::{MapKey, Partition, Versioned};
use crate::domain::printable;
use crate::support::tls::TlsClientFiles;

/// How long `backup --once` tries to reach a standby after a failure.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Subcommand)]
#[command(after_help = "\
These commands ask the server of the data directory, through its control socket. If that is a member of a group, they
go on to the primary of a partition over gRPC. The options for TLS and logins are for that.

Examples:
  ombak map put users alice '{\"age\": 30}'
  ombak map get users alice
  ombak map put users alice '{\"age\": 31}' --version 1
  ombak map remove users alice
  ombak map backup --to standby.example:5678")]
pub enum MapCommand {
    /// Print the value of a key, with its version
    Get(KeyArgs),
    /// Store a value and print its version
    Put(PutArgs),
    /// Remove a key and print its last value
    Remove(RemoveArgs),
    /// Print the name, the protocol and the number of keys of each map; this reads all maps
    List(ListArgs),
    /// Print the keys of a map, in no order; this reads all maps
    Keys(KeysArgs),
    /// Replicate all Atomix maps to a standby
    Backup(BackupArgs),
    /// Show and change the group that replicates the Atomix maps, with automatic failover
    #[command(subcommand)]
    Group(GroupCommand),
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    security: SecurityArgs,
}

#[derive(Debug, Args)]
pub struct KeysArgs {
    /// Map, as NAME or NAMESPACE/NAME
    map: String,
    /// Protocol of the map, as NAME or NAMESPACE/NAME
    #[arg(long, default_value = "default")]
    protocol: String,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Args)]
pub struct KeyArgs {
    /// Map, as NAME or NAMESPACE/NAME
    #[arg(value_name = "MAP")]
    map: String,
    /// Key
    #[arg(value_name = "KEY")]
    key: String,
    /// Protocol of the map, as NAME or NAMESPACE/NAME
    #[arg(long, value_name = "PROTOCOL", default_value = "default")]
    protocol: String,
    #[command(flatten)]
    security: SecurityArgs,
}

#[derive(Debug, Args)]
pub struct PutArgs {
    #[command(flatten)]
    key: KeyArgs,
    /// Value; - reads it from standard input
    #[arg(value_name = "VALUE")]
    value: OsString,
    /// Change the key only if it has this version
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    version: u64,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    #[command(flatten)]
    key: KeyArgs,
    /// Change the key only if it has this version
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    version: u64,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The standby is another Ombak server. All partitions are copied, and then it follows what changes, for as long as the command
runs. Started again it resumes; a standby that is new, or was down for longer than tombstones are kept
(map_tombstone_retention_ms), is compared key by key first: keys that only the standby has are removed there.

Examples:
  ombak map backup --to standby.example:5678
  ombak map backup --to standby.example:5678 --once
  ombak map backup --to https://standby.example:5678 --tls-ca ca.pem --user feeder --password-file feeder.password")]
pub struct BackupArgs {
    /// gRPC address of the standby: HOST:PORT, or a URL with http or https; https implies --tls
    #[arg(long, value_name = "HOST:PORT")]
    to: String,
    /// Exit when the standby has everything; fail if it stays unreachable for 3 seconds
    #[arg(long)]
    once: bool,
    /// Compare all keys, even if the standby is known
    #[arg(long)]
    compare_all: bool,
    #[command(flatten)]
    security: SecurityArgs,
}

pub(crate) async fn run(command: &MapCommand, config: &Config) -> Result<Outcome, CliError> {
    match command {
        MapCommand::Get(key) => print(ask(key, None, config).await?),
        MapCommand::Put(PutArgs { key, value, version }) => {
            let value = WireBytes(read_value(value)?.into());
            print(ask(key, Some(MapChange::Put { value, version: *version }), config).await?)
        }
        MapCommand::Remove(RemoveArgs { key, version }) => {
            print(ask(key, Some(MapChange::Remove { version: *version }), config).await?)
        }
        MapCommand::List(ListArgs { json, security }) => list(*json, security, config).await,
        MapCommand::Keys(KeysArgs { map, protocol, list: ListArgs { json, security } }) => {
            let (map, protocol, mut printer) = (name(map), name(protocol), ListPrinter::new("keys", *json));
            let print = |page: Vec<MapPlace>| {
                let found = page.iter().filter(|place| place.map == map && place.protocol == protocol);
                found.for_each(|place| printer.push_name(place.key.as_bytes()));
                printer.flush()
            };
            scan(security, config, print).await?;
            printer.finish(None).map(|()| Outcome::default())
        }
        MapCommand::Backup(args) => backup(args, &config.data_dir).await,
        MapCommand::Group(command) => group::run(command, &config.data_dir).await,
    }
}

/// Reads or changes a key at the server of the data directory, or at the primary that it names.
async fn ask(args: &KeyArgs, change: Option<MapChange>, config: &Config) -> Result<ControlReply, CliError> {
    let key = key_of(place(args));
    loop {
        let primaries = Primaries::ask(&args.security, config).await?;
        let Some((client, partition)) = primaries.of_key(&key)? else {
            let request = match change {
                None => Request::MapGet { place: place(args) },
                Some(change) => Request::MapChange { place: place(args), change },
            };
            return Ok(control::ask(&config.data_dir, &request).await?);
        };
        match primaries.unless_replaced(partition, ask_primary(client, partition, &key, change.clone())).await {
            Some(reply) => return reply,
            None if change.is_some() => {
                return Err(CliError::failed("the primary has changed: outcome unknown".to_owned()));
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
        let MapKeyPage { keys, next } = call(&config.data_dir, &Request::MapKeys { at }).await?;
        if !take(keys)? || next.is_none() {
            return Ok(());
        }
        at = next;
    }
}

async fn list(is_json: bool, security: &SecurityArgs, config: &Config) -> Result<Outcome, CliError> {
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
    printer.finish(None).map(|()| Outcome::default())
}

/// The text that [`name`] splits into these parts.
fn joined((namespace, name): (String, String)) -> String {
    if namespace.is_empty() && !name.contains('/') { name } else { format!("{namespace}/{name}") }
}

fn place(KeyArgs { map, key, protocol, .. }: &KeyArgs) -> MapPlace {
    MapPlace { protocol: name(protocol), map: name(map), key: key.clone() }
}

/// Splits `NAMESPACE/NAME`. Without a slash the namespace is empty.
fn name(text: &str) -> (String, String) {
    let (namespace, name) = text.split_once('/').unwrap_or(("", text));
    (namespace.to_owned(), name.to_owned())
}

fn print(reply: ControlReply) -> Result<Outcome, CliError> {
    match reply {
        ControlReply::MapPut { version } => Ok(Outcome::json(&json!({ "version": version }))),
        ControlReply::MapValue { value: Some(MapValue { value, version }) } => {
            Ok(Outcome::json(&json!({ "value": bytes(&value.0), "version": version })))
        }
        ControlReply::MapValue { value: None } => Err(CliError::NotFound),
        other => Err(CliError::of_reply(other)),
    }
}

fn standby(args: &BackupArgs) -> Result<StandbyRequest, CliError> {
    let login = args.security.login()?.map(|it| StandbyLogin { user: it.user, password: it.password.to_string() });
    let (to, compare_all, files) = (args.to.clone(), args.compare_all, args.security.tls_files());
    let tls = files.is_some();
    let TlsClientFiles { authorities: tls_ca, certificate: tls_certificate } = files.unwrap_or_default();
    Ok(StandbyRequest { to, compare_all, tls, tls_ca, tls_certificate, login })
}

/// Shows the progress until the copying ends.
async fn backup(args: &BackupArgs, data_dir: &Path) -> Result<Outcome, CliError> {
    let standby = standby(args)?;
    let mut replies = control::send(data_dir, &Request::MapBackup { standby }).await?;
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
        let mut progress = match reply? {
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
            (None, Some(problem)) => warn(format_args!("{} is lost ({problem}); trying again", args.to)),
            (Some(_), None) => warn(format_args!("{} is reached", args.to)),
            _ => {}
        }
        let since = lost.map_or_else(Instant::now, |(since, _)| since);
        lost = progress.problem.clone().map(|problem| (since, problem));
        show(&bar, args, &progress);
        if args.once && progress.phase == StandbyPhase::Following && progress.behind == 0 {
            bar.finish_and_clear();
            let StandbyProgress { acknowledged, .. } = progress;
            return Ok(Outcome::done(format!("{} has everything: {acknowledged} entries were sent\n", args.to)));
        }
    }
}

fn style() -> ProgressStyle {
    let template = "{spinner} {msg} {wide_bar} {pos}/{len} {elapsed}";
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}

fn show(bar: &ProgressBar, args: &BackupArgs, progress: &StandbyProgress) {
    let StandbyProgress { phase, compared, keys, acknowledged, behind, problem } = progress;
    let to = &args.to;
    let (message, done, all) = match (phase, problem) {
        (StandbyPhase::Connecting, Some(problem)) => (format!("{to} is lost ({problem})"), 0, 0),
        (StandbyPhase::Connecting, None) => (format!("reaching {to}"), 0, 0),
        // The number of keys may have grown meanwhile.
        (StandbyPhase::Comparing, _) => {
            (format!("comparing with {to}, {acknowledged} sent"), *compared, *keys.max(compared))
        }
        (StandbyPhase::Following, _) => (format!("{to} follows"), *acknowledged, acknowledged + behind),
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
