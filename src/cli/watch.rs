//! `ombak watch`: prints the state of an object, again after each change.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::{Bytes, BytesMut};
use clap::Args;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use memchr::memmem;
use serde_json::Value as Json;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::connection::{Server, ServerArgs};
use super::output::{escaped, warn, write};
use super::target::ObjectArgs;
use super::{CliError, Outcome};
use crate::config::Config;
use crate::json::url_name::segment;
use crate::tls::Protocols;

/// A server that is silent for so long counts as lost. It sends a comment every few seconds.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_secs(1);
/// No event or error of Ombak is so large.
const EVENT_BYTES_MAX: usize = 1024 * 1024;

#[derive(Debug, Args)]
#[command(
    mut_arg("host", |host| host.help("HTTP listener to talk to [default: http_listen, or https_listen with TLS]")),
    mut_arg("starttls", |starttls| starttls.hide(true)),
    after_help = "\
Prints a line of JSON for the present state, and one after changes: the object, {\"type\":null} if there is none,
or \"too_large\" for one above about 32 KiB. If the server goes away, it connects again.

Examples:
  ombak watch maps/users alice
  ombak watch maps/users alice --events 1"
)]
pub struct WatchArgs {
    #[command(flatten)]
    object: ObjectArgs,
    /// End after so many events
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    events: Option<u64>,
    #[command(flatten)]
    server: ServerArgs,
}

/// Why a stream of events has ended early.
enum Break {
    /// Another attempt may succeed.
    Lost(String),
    Refused(String),
    Output(CliError),
}

fn lost(reason: impl ToString) -> Break {
    Break::Lost(reason.to_string())
}

/// The error for the JSON of a problem.
fn problem(json: &[u8]) -> Option<Break> {
    let problem: Json = serde_json::from_slice(json).ok()?;
    let detail = problem["detail"].as_str()?.to_owned();
    Some(if problem["status"].as_u64()? >= 500 { Break::Lost(detail) } else { Break::Refused(detail) })
}

pub(crate) async fn run(args: &WatchArgs, config: &Config) -> Result<Outcome, CliError> {
    let name = args.object.object()?;
    let [bucket_type, bucket, key] = [&name.bucket_type, &name.bucket, &name.key].map(|name| segment(name));
    let mut watcher = Watcher {
        server: args.server.http_server(config)?,
        path: format!("/v1/types/{bucket_type}/buckets/{bucket}/keys/{key}/watch"),
        printed: 0,
        events_max: args.events.unwrap_or(u64::MAX),
    };
    loop {
        let before = watcher.printed;
        match watcher.connect().await {
            Ok(()) => return Ok(Outcome::done(String::new())),
            Err(Break::Output(error)) => return Err(error),
            Err(Break::Refused(reason)) => return Err(CliError::failed(reason)),
            Err(Break::Lost(reason)) if watcher.printed == 0 => {
                let address = &watcher.server.address;
                return Err(CliError::failed(format!(
                    "cannot watch at {address}, as HOST:PORT of an HTTP listener: {reason}"
                )));
            }
            Err(Break::Lost(reason)) if watcher.printed > before => warn(format_args!("{reason}; connecting again")),
            Err(Break::Lost(_)) => {}
        }
        sleep(PAUSE).await;
    }
}

struct Watcher {
    server: Server,
    path: String,
    printed: u64,
    events_max: u64,
}

impl Watcher {
    /// Prints the events of one connection.
    async fn connect(&mut self) -> Result<(), Break> {
        let address = self.server.address.clone();
        let stream = in_time(TcpStream::connect(&address)).await?.map_err(lost)?;
        let Some(tls) = &self.server.entry.tls else { return self.ask(stream).await };
        let host = address.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']);
        let stream = in_time(tls.connect(host, stream, Protocols::HTTP_1)).await?.map_err(lost)?;
        self.ask(stream).await
    }

    async fn ask(&mut self, stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<(), Break> {
        let mut request = Request::get(&self.path).header("host", &self.server.address);
        if let Some(login) = &self.server.entry.login {
            let credentials = BASE64_STANDARD.encode(format!("{}:{}", login.user, *login.password));
            request = request.header("authorization", format!("Basic {credentials}"));
        }
        let request = request.body(Empty::<Bytes>::new()).map_err(lost)?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(lost)?;
        // The answer reports the errors of the connection, and may still have events after its end.
        let connection = async {
            let _ = connection.await;
            std::future::pending().await
        };
        let answer = async { self.print(in_time(sender.send_request(request)).await?.map_err(lost)?).await };
        tokio::select! {
            printed = answer => printed,
            never = connection => never,
        }
    }

    async fn print(&mut self, response: Response<Incoming>) -> Result<(), Break> {
        let (status, mut body) = (response.status(), response.into_body());
        if !status.is_success() {
            let body = in_time(Limited::new(body, EVENT_BYTES_MAX).collect()).await?.map_err(lost)?.to_bytes();
            return Err(problem(&body).unwrap_or_else(|| lost(format_args!("the answer is {status}"))));
        }
        let mut pending = BytesMut::new();
        while pending.len() <= EVENT_BYTES_MAX {
            let frame = in_time(body.frame()).await?.ok_or_else(|| lost("the server has ended the watch"))?;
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

async fn in_time<T>(work: impl Future<Output = T>) -> Result<T, Break> {
    timeout(PATIENCE, work).await.map_err(|_| lost("the server does not answer"))
}
