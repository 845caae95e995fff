//! Sends the library's requests over HTTP/1.1, and gives up on a server that stalls.

use std::collections::HashMap;
use std::error::Error;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::BodyExt;
use hyper::Uri;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{HOST, HeaderValue};
use hyper_util::rt::TokioIo;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::support::telemetry::task;
use crate::support::tls::{Protocols, TlsClient};

/// How long a server may be silent.
const STALL_MAX: Duration = Duration::from_secs(10);
/// An upload gets a second more for so many bytes.
const BYTES_PER_SECOND_MIN: usize = 64 * 1024;
/// No piece is larger: an entry of the write-ahead log has at most 1 GiB.
const ANSWER_BYTES_MAX: usize = 1100 * 1024 * 1024;
/// A firewall may have forgotten a connection that was idle for longer.
const IDLE_MAX: Duration = Duration::from_secs(15);

type Failure = Box<dyn Error + Send + Sync>;

#[derive(Clone, Debug)]
pub(super) struct Transport {
    tls: TlsClient,
    /// By scheme and authority. There are at most as many as there were requests at once.
    idle: Arc<Mutex<HashMap<String, Vec<Connection>>>>,
}

#[derive(Debug)]
struct Connection {
    sender: SendRequest<HttpRequestBody>,
    used_at: Instant,
    _task: AbortOnDropHandle<()>,
}

/// Refuses what the library would panic at, or show in errors.
pub(super) fn checked_endpoint(endpoint: String) -> Result<String, String> {
    let is_plain = |uri: &Uri| {
        let has_port = uri.authority().is_some_and(|it| it.as_str() == it.host() || it.port_u16().is_some());
        let has_host = uri.host().is_some_and(|host| !host.is_empty());
        matches!(uri.scheme_str(), Some("http" | "https"))
            && has_host
            && has_port
            && !endpoint.contains(['@', '?', '#'])
    };
    match endpoint.parse() {
        Ok(uri) if is_plain(&uri) => Ok(endpoint),
        _ => Err("the endpoint of S3 must be a URL without a user, such as http://127.0.0.1:3900".to_owned()),
    }
}

impl Transport {
    pub(super) fn new(tls: TlsClient) -> Self {
        Self { tls, idle: Arc::default() }
    }

    fn idle(&self) -> MutexGuard<'_, HashMap<String, Vec<Connection>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn open(&self, uri: &Uri) -> Result<Connection, Failure> {
        let (host, is_secure) =
            (uri.host().unwrap_or_default().trim_matches(['[', ']']), uri.scheme_str() == Some("https"));
        let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 }))).await?;
        stream.set_nodelay(true)?;
        if is_secure {
            over(self.tls.connect(host, stream, Protocols::HTTP_1).await?).await
        } else {
            over(stream).await
        }
    }
}

async fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<Connection, Failure> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await?;
    // The request gets the error too.
    let _task = AbortOnDropHandle::new(task::spawn("a connection to S3", async { drop(connection.await) }));
    Ok(Connection { sender, used_at: Instant::now(), _task })
}

impl Connection {
    async fn exchange(&mut self, mut request: HttpRequest) -> Result<HttpResponse, Failure> {
        let host = HeaderValue::from_str(request.uri().authority().map_or("", |authority| authority.as_str()))?;
        request.headers_mut().entry(HOST).or_insert(host);
        *request.uri_mut() = request.uri().path_and_query().map_or("/", |path| path.as_str()).parse()?;
        let patience = STALL_MAX + Duration::from_secs((request.body().content_length() / BYTES_PER_SECOND_MIN) as u64);
        let sending = async {
            self.sender.ready().await?;
            self.sender.send_request(request).await
        };
        let (head, mut body) = within(patience, sending).await?.into_parts();
        let mut content = Vec::new();
        while let Some(frame) = within(STALL_MAX, async { body.frame().await.transpose() }).await? {
            content.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
            if content.len() > ANSWER_BYTES_MAX {
                return Err("the answer is too large".into());
            }
        }
        self.used_at = Instant::now();
        Ok(HttpResponse::from_parts(head, content.into()))
    }
}

async fn within<T, E: Into<Failure>>(
    patience: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    let silent = |_| io::Error::other(format!("the server has not answered for {} s", patience.as_secs()));
    timeout(patience, work).await.map_err(silent)?.map_err(Into::into)
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let uri = request.uri();
        let server =
            format!("{}://{}", uri.scheme_str().unwrap_or_default(), uri.authority().map_or("", |it| it.as_str()));
        // Each request may be repeated, and the library repeats those that fail with this kind.
        let failed = |error: Failure| HttpError::new_boxed(HttpErrorKind::Request, format!("{server}: {error}").into());
        let idle = self.idle().get_mut(&server).and_then(|idle| {
            idle.retain(|connection| !connection.sender.is_closed() && connection.used_at.elapsed() < IDLE_MAX);
            idle.pop()
        });
        let mut connection = match idle {
            Some(connection) => connection,
            None => within(STALL_MAX, self.open(uri)).await.map_err(failed)?,
        };
        let response = connection.exchange(request).await.map_err(failed)?;
        self.idle().entry(server).or_default().push(connection);
        Ok(response)
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
