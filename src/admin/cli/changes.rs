//! `ombak changes`: prints the change feed of a bucket.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use tempfile::NamedTempFile;
use tokio::time::sleep;

use super::connection::ServerArgs;
use super::http_client::{Break, HttpClient, PAGE_BYTES_MAX, PAUSE};
use super::output::{escaped, warn, write};
use super::target::BucketArgs;
use super::{CliError, CliOutcome};
use crate::admin::config::Settings;
use crate::api::json::url_name::segment;
use crate::domain::feed::Token;
use crate::support::raw_json::Raw;
use crate::support::text_file;

/// The exit code when the token is refused, so that a script can begin anew.
const GONE: u8 = 3;
const WAIT_MS: u64 = 10_000;
/// Without `--follow`, the command gives up after so many attempts in a row.
const ATTEMPTS_MAX: usize = 30;

#[derive(Debug, Args)]
#[command(
    mut_arg("starttls", |starttls| starttls.hide(true)),
    after_help = "\
Prints one line of JSON for each changed key. The bucket must have the changes_retention_ms property.
Without a resume token, the output starts with all existing keys. The command reconnects if the connection
is lost. The exit code is 3 if the changes since the token are no longer available.

Examples:
  ombak changes maps/users --since now --follow
  ombak changes maps/users --values --token-file users.token >> users.jsonl"
)]
pub(crate) struct ChangesArgs {
    #[command(flatten)]
    bucket: BucketArgs,
    /// Resume from this token, or use `now` to read only new changes
    #[arg(long, value_name = "TOKEN")]
    since: Option<String>,
    /// Keep running and print new changes as they happen
    #[arg(long, short)]
    follow: bool,
    /// Save the resume token in this file. If the file already contains a token, the command resumes from that token
    /// and ignores --since
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Show only keys with this prefix
    #[arg(long)]
    prefix: Option<OsString>,
    /// Include each object's value
    #[arg(long)]
    values: bool,
    #[command(flatten)]
    server: ServerArgs,
}

pub(crate) async fn run(args: &ChangesArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let (name, server) = (args.bucket.name()?, args.server.http_server(settings).await?);
    let [bucket_type, bucket] = [&name.bucket_type, &name.bucket].map(|name| segment(name));
    let prefix = percent_encode(args.prefix.as_deref().unwrap_or_default().as_bytes(), NON_ALPHANUMERIC);
    let path =
        format!("/v1/types/{bucket_type}/buckets/{bucket}/changes?limit=1000&values={}&prefix={prefix}", args.values);
    let kept = args.token_file.as_deref().map(|file| load(file).map_err(|error| of_file(file, &error))).transpose()?;
    args.bucket.check_over_http(&server).await;
    let mut reader = Reader { args, path, since: kept.flatten().or(args.since.clone()), failures: None };
    loop {
        let reason = match HttpClient::with(&server, async |client| reader.print(client).await).await {
            Ok(()) => return Ok(CliOutcome::default()),
            Err(Break::Output(error)) => return Err(error),
            Err(Break::Refused(reason)) => return Err(CliError::failed(reason)),
            Err(Break::Gone(reason)) => {
                return Ok(CliOutcome { exit_code: GONE, warning: Some(reason), ..CliOutcome::default() });
            }
            Err(Break::Lost(reason)) => reason,
        };
        let Some(failures) = reader.failures.filter(|failures| args.follow || *failures < ATTEMPTS_MAX) else {
            let address = &server.address;
            return Err(CliError::failed(format!("cannot read changes over HTTP at {address}: {reason}")));
        };
        if failures == 0 {
            warn(format_args!("{reason}; connecting again"));
        }
        reader.failures = Some(failures + 1);
        sleep(PAUSE).await;
    }
}

struct Reader<'a> {
    args: &'a ChangesArgs,
    path: String,
    since: Option<String>,
    /// The failed attempts since the last page. `None` before the first one.
    failures: Option<usize>,
}

impl Reader<'_> {
    /// Prints the pages of one connection.
    async fn print(&mut self, mut client: HttpClient<'_>) -> Result<(), Break> {
        // The first answer turns `now` into a token, and so must not wait.
        let mut wait_ms = 0;
        loop {
            let since =
                self.since.iter().map(|since| format!("&since={}", percent_encode(since.as_bytes(), NON_ALPHANUMERIC)));
            let path = format!("{}&wait_ms={wait_ms}{}", self.path, since.collect::<String>());
            let body = client.get(&path, Duration::from_millis(wait_ms)).await?;
            let page = client.whole(body, PAGE_BYTES_MAX).await?;
            let (lines, next, has_more) = parse(&page).ok_or(Break::Output(CliError::UnexpectedReply))?;
            if !write(lines.as_bytes()).map_err(Break::Output)? {
                return Ok(());
            }
            let is_last = !has_more && !self.args.follow;
            match &self.args.token_file {
                Some(file) => save(file, &next).map_err(|error| Break::Output(of_file(file, &error)))?,
                None if is_last => warn(format_args!("for later changes: --since {next}")),
                None => {}
            }
            if is_last {
                return Ok(());
            }
            (self.since, self.failures, wait_ms) = (Some(next), Some(0), if has_more { 0 } else { WAIT_MS });
        }
    }
}

/// The lines of a page, its token, and whether more follow.
fn parse(page: &[u8]) -> Option<(String, String, bool)> {
    let members: Vec<_> = Raw::new(str::from_utf8(page).ok()?).ok()?.members()?.collect();
    let member = |name: &str| members.iter().find(|(found, _)| found.is(name)).map(|(_, value)| *value);
    let lines = member("changes")?.items()?.map(|change| escaped(change.text().as_bytes()) + "\n");
    Some((lines.collect(), member("next")?.string()?, member("more")?.text() == "true"))
}

/// The token in a file. One with anything else is refused, since it would be overwritten.
fn load(file: &Path) -> io::Result<Option<String>> {
    if file.metadata().is_ok_and(|found| !found.is_file()) {
        return Err(io::Error::other("not a regular file"));
    }
    match text_file::read(file).as_deref().map(str::trim) {
        Ok("") => Ok(None),
        Ok(token) if Token::decode(token.as_bytes()).is_some() => Ok(Some(token.to_owned())),
        Ok(_) => Err(io::Error::other("the file does not contain a valid token")),
        Err(error) if error.kind() == ErrorKind::NotFound => beside(file).map(|_| None),
        Err(error) => Err(io::Error::other(error.to_string())),
    }
}

fn beside(file: &Path) -> io::Result<NamedTempFile> {
    NamedTempFile::new_in(file.parent().unwrap_or(file))
}

/// After a power failure, the file has this token or an earlier one, and the output has all lines before it.
fn save(file: &Path, token: &str) -> io::Result<()> {
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    if output.metadata()?.is_file() {
        output.sync_data()?;
    }
    let file = file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let mut new = beside(&file)?;
    if let Ok(old) = file.metadata() {
        // Only root may give a file away.
        let _ = fchown(&new, Some(old.uid()), Some(old.gid()));
        new.as_file().set_permissions(old.permissions())?;
    }
    writeln!(new, "{token}")?;
    new.as_file().sync_data()?;
    Ok(new.persist(file).map(drop)?)
}

fn of_file(file: &Path, error: &io::Error) -> CliError {
    CliError::failed(format!("cannot use the token file {}: {error}", file.display()))
}
