//! A connection over HTTP, for the commands that query, search or follow changes.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value as Json;
use tokio::net::TcpStream;
use tokio_util::either::Either;

use super::CliError;
use super::advice::LOG_IN;
use super::connection::Server;
use super::stale::warn_of_stale_data;
use crate::api::pbc::client::{PortKind, with_timeout};
use crate::support::tls::Protocols;

/// The pause before the next connection.
pub(super) const PAUSE: Duration = Duration::from_secs(1);
/// No page of Ombak is so large.
pub(super) const PAGE_BYTES_MAX: usize = 128 * 1024 * 1024;
const PROBLEM_BYTES_MAX: usize = 1024 * 1024;

/// Why the work on a connection has ended early.
pub(super) enum Break {
    /// Another attempt may succeed.
    Lost(String),
    Refused(String),
    /// The token of a change feed is refused.
    Gone(String),
    Output(CliError),
}

pub(super) fn lost(reason: impl ToString) -> Break {
    Break::Lost(reason.to_string())
}

/// The error for the JSON of a problem.
pub(super) fn problem(json: &[u8]) -> Option<Break> {
    let problem: Json = serde_json::from_slice(json).ok()?;
    let detail = problem["detail"].as_str()?.to_owned();
    Some(match problem["status"].as_u64()? {
        500.. => Break::Lost(detail),
        410 => Break::Gone(detail),
        status => refused(status, detail),
    })
}

/// The error for a rejected request. If the server requires a login, it names the flags for that.
pub(super) fn refused(status: u64, reason: String) -> Break {
    Break::Refused(if matches!(status, 401 | 426) { format!("{reason} ({LOG_IN})") } else { reason })
}

pub(super) async fn in_time<T>(timeout: Duration, work: impl Future<Output = T>) -> Result<T, Break> {
    with_timeout(Some(timeout), work).await.map_err(lost)
}

pub(super) struct HttpClient<'a> {
    server: &'a Server,
    sender: SendRequest<Full<Bytes>>,
}

impl<'a> HttpClient<'a> {
    /// Connects, and does some work on the connection.
    pub(super) async fn with(
        server: &'a Server,
        work: impl AsyncFnOnce(Self) -> Result<(), Break>,
    ) -> Result<(), Break> {
        let stream = in_time(server.timeout, TcpStream::connect(&server.address)).await?.map_err(lost)?;
        let host = server.address.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']);
        let stream = match &server.entry.tls {
            None => Either::Left(stream),
            Some(tls) => Either::Right(
                in_time(server.timeout, tls.connect(host, stream, Protocols::HTTP_1)).await?.map_err(lost)?,
            ),
        };
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(lost)?;
        // An answer reports the errors of the connection, and may still have data after its end.
        let connection = async {
            let _ = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            done = work(Self { server, sender }) => done,
            never = connection => never,
        }
    }

    /// The body of a successful response. `wait` is the duration of a long poll, which extends the timeout.
    pub(super) async fn get(&mut self, path: &str, wait: Duration) -> Result<Incoming, Break> {
        let response = self.send(Method::GET, path, None, wait).await?;
        self.successful(response).await
    }

    /// The body of a response, unless it reports a problem.
    pub(super) async fn successful(&self, response: Response<Incoming>) -> Result<Incoming, Break> {
        let (head, body) = response.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        Err(problem(&self.whole(body, PROBLEM_BYTES_MAX).await?)
            .unwrap_or_else(|| lost(format_args!("the server responded with {}", head.status))))
    }

    /// Sends a request, perhaps with a body of some media type. `wait` extends the timeout.
    pub(super) async fn send(
        &mut self,
        method: Method,
        path: &str,
        body: Option<(&str, String)>,
        wait: Duration,
    ) -> Result<Response<Incoming>, Break> {
        let mut request = Request::builder().method(method).uri(path).header("host", &self.server.address);
        request = request.header("cache-control", "max-stale");
        if let Some((media_type, _)) = &body {
            request = request.header("content-type", *media_type);
        }
        if let Some(login) = &self.server.entry.login {
            let credentials = BASE64_STANDARD.encode(format!("{}:{}", login.user, *login.password));
            request = request.header("authorization", format!("Basic {credentials}"));
        }
        let request =
            request.body(body.unwrap_or_default().1.into()).map_err(|error| Break::Refused(error.to_string()))?;
        let timeout = self.server.timeout.saturating_add(wait);
        let response = match in_time(timeout, self.sender.ready()).await? {
            Ok(()) => in_time(timeout, self.sender.send_request(request)).await?,
            Err(error) => Err(error),
        };
        if response.is_err() {
            let Server { address, entry, .. } = self.server;
            let checked = PortKind::Http.check_port(address, entry.tls.clone()).await;
            checked.map_err(|wrong| Break::Refused(format!("cannot connect to {address}: {wrong}")))?;
        }
        if response.as_ref().is_ok_and(|response| response.headers().contains_key("warning")) {
            warn_of_stale_data();
        }
        response.map_err(lost)
    }

    /// Unlike reading the properties of a type, this request is never denied. It omits types that the user cannot list.
    pub(super) async fn listed_type(&mut self, name: &str) -> Option<Json> {
        let path = format!("/v1/types?limit=1&prefix={}", utf8_percent_encode(name, NON_ALPHANUMERIC));
        let body = self.get(&path, Duration::ZERO).await.ok()?;
        let listed: Json = serde_json::from_slice(&self.whole(body, PAGE_BYTES_MAX).await.ok()?).ok()?;
        listed["types"].get(0).filter(|entry| entry["name"] == name).cloned()
    }

    pub(super) async fn whole(&self, body: Incoming, bytes_max: usize) -> Result<Vec<u8>, Break> {
        let (mut body, mut bytes) = (Limited::new(body, bytes_max), Vec::new());
        while let Some(frame) = in_time(self.server.timeout, body.frame()).await? {
            bytes.extend_from_slice(&frame.map_err(lost)?.into_data().unwrap_or_default());
        }
        Ok(bytes)
    }
}
