//! `ombak watch`: prints the state of an object, again after each change.

use std::time::Duration;

use bytes::BytesMut;
use clap::Args;
use http_body_util::BodyExt;
use memchr::memmem;
use tokio::time::sleep;

use super::connection::ServerArgs;
use super::http_client::{Break, HttpClient, PAUSE, in_time, lost, problem};
use super::output::{escaped, warn, write};
use super::target::ObjectArgs;
use super::{CliError, CliOutcome};
use crate::admin::config::Settings;
use crate::api::json::url_name::segment;

/// No event of Ombak is so large.
const EVENT_BYTES_MAX: usize = 1024 * 1024;
/// The server sends heartbeats on an idle watch, so this much silence means that the connection is lost.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
#[command(
    mut_arg("starttls", |starttls| starttls.hide(true)),
    after_help = "\
Prints the object as one line of JSON, and prints it again when it changes. A missing object is
printed as {\"type\":null}. An object larger than about 32 KiB is reported as \"too_large\". The command
reconnects if the connection is lost.

Examples:
  ombak watch maps/users alice
  ombak watch maps/users alice --events 1"
)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    object: ObjectArgs,
    /// Exit after this many events
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    events: Option<u64>,
    #[command(flatten)]
    server: ServerArgs,
}

pub(crate) async fn run(args: &WatchArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let name = args.object.object()?;
    let [bucket_type, bucket, key] = [&name.bucket_type, &name.bucket, &name.key].map(|name| segment(name));
    let server = args.server.http_server(settings).await?;
    args.object.bucket.check_over_http(&server).await;
    let mut watcher = Watcher {
        path: format!("/v1/types/{bucket_type}/buckets/{bucket}/keys/{key}/watch"),
        printed: 0,
        events_max: args.events.unwrap_or(u64::MAX),
    };
    loop {
        let before = watcher.printed;
        match HttpClient::with(&server, async |client| watcher.print(client).await).await {
            Ok(()) => return Ok(CliOutcome::done(String::new())),
            Err(Break::Output(error)) => return Err(error),
            Err(Break::Refused(reason) | Break::Gone(reason)) => return Err(CliError::failed(reason)),
            Err(Break::Lost(reason)) if watcher.printed == 0 => {
                let address = &server.address;
                return Err(CliError::failed(format!("cannot watch over HTTP at {address}: {reason}")));
            }
            Err(Break::Lost(reason)) if watcher.printed > before => warn(format_args!("{reason}; connecting again")),
            Err(Break::Lost(_)) => {}
        }
        sleep(PAUSE).await;
    }
}

struct Watcher {
    path: String,
    printed: u64,
    events_max: u64,
}

impl Watcher {
    /// Prints the events of one connection.
    async fn print(&mut self, mut client: HttpClient<'_>) -> Result<(), Break> {
        let mut body = client.get(&self.path, Duration::ZERO).await?;
        let mut pending = BytesMut::new();
        while pending.len() <= EVENT_BYTES_MAX {
            let frame = in_time(HEARTBEAT_TIMEOUT, body.frame())
                .await?
                .ok_or_else(|| lost("the server has ended the watch"))?;
            pending.extend(frame.map_err(|_| lost("the connection is lost"))?.into_data());
            while let Some(end) = memmem::find(&pending, b"\n\n") {
                let event = &pending.split_to(end + 2)[..end];
                if let Some(json) = event.strip_prefix(b"event: error\ndata: ") {
                    return Err(problem(json).unwrap_or_else(|| lost(CliError::UnexpectedReply)));
                }
                let Some(json) = event.strip_prefix(b"event: state\ndata: ") else { continue };
                self.printed += 1;
                if !write((escaped(json) + "\n").as_bytes()).map_err(Break::Output)? || self.printed == self.events_max
                {
                    return Ok(());
                }
            }
        }
        Err(Break::Refused(CliError::UnexpectedReply.to_string()))
    }
}
