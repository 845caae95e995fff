//! `ombak monitor`: prints a line for each request that the server answers.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use bytes::Bytes;
use clap::Args;
use serde_json::json;

use super::output::{warn, write};
use super::{CliError, CliOutcome, parse_bucket, warn_if_type};
use crate::admin::control::{ControlError, MonitorReply, RequestFilter, RequestLine, request_monitor};
use crate::domain::printable;

#[derive(Debug, Args)]
#[command(after_help = "\
Each line shows the time, protocol, client, user, duration, outcome (with any error message) and
request. Long values are truncated and passwords are omitted. If the output is read too slowly, the
server drops lines and reports how many it dropped.

Examples:
  ombak monitor --errors
  ombak monitor --bucket maps/users --prefix al --json")]
pub(crate) struct MonitorArgs {
    /// Show only requests for this bucket (TYPE defaults to `default`). To select an Atomix map instead, pass
    /// [NAMESPACE/]NAME
    #[arg(long, value_name = "[TYPE/]BUCKET")]
    bucket: Option<OsString>,
    /// Show only requests for keys with this prefix
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// Show only failed requests
    #[arg(long)]
    errors: bool,
    /// Exit after this many requests
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Print each line as JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(args: &MonitorArgs, data_dir: &Path) -> Result<CliOutcome, CliError> {
    let bucket = args.bucket.as_deref().map(parse_bucket).transpose()?.map(|name| (name.bucket_type, name.bucket));
    let key_prefix = args.prefix.as_ref().map(|prefix| Bytes::copy_from_slice(prefix.as_bytes()));
    warn_if_type(args.bucket.as_deref(), data_dir).await;
    let mut replies = request_monitor(data_dir, RequestFilter { bucket, key_prefix, only_errors: args.errors }).await?;
    let mut left = args.count.unwrap_or(u64::MAX);
    while left > 0 {
        let reply = replies.next_of_kind().await.map_err(|error| match error {
            ControlError::Io { .. } => {
                CliError::failed("the server has stopped; the last requests may be missing from the output".to_owned())
            }
            error => error.into(),
        })?;
        let text = match reply {
            MonitorReply::Started => {
                warn("waiting for requests");
                continue;
            }
            MonitorReply::Failed { reason } => return Err(CliError::failed(reason)),
            MonitorReply::Lost { lines } if args.json => json!({ "lost": lines }).to_string(),
            MonitorReply::Lost { lines } => format!("{lines} lines were lost"),
            MonitorReply::Line { line } => {
                left -= 1;
                if args.json { json!(line).to_string() } else { worded(*line) }
            }
        };
        if !write((printable::line(text) + "\n").as_bytes())? {
            break;
        }
    }
    Ok(CliOutcome::default())
}

/// What a client has chosen comes last or in quotes, so that it cannot pass for another column.
fn worded(line: RequestLine) -> String {
    let RequestLine { time, protocol, client, user, request, text, outcome, reason, took_us, .. } = line;
    let client = if client.is_empty() { "-" } else { &client };
    let user = user.map_or("-".to_owned(), |user| format!("{user:?}"));
    let reason = reason.map(|reason| format!(" {reason:?}")).unwrap_or_default();
    format!("{time} {protocol} {client} {user} {took_us}us {outcome}{reason} {request} {text}")
        .trim_end_matches(' ')
        .to_owned()
}
