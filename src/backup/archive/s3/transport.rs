//! Sends the library's requests over HTTP/1.1, and gives up on a server that stalls.

use std::collections::HashMap;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http_body_util::BodyExt;
use hyper::body::Body;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{HOST, HeaderValue};
use hyper::{Method, Uri};
use hyper_util::rt::TokioIo;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use parking_lot::Mutex;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tokio_util::either::Either;

use super::errors::{Unusable, check_response};
use crate::support::telemetry::task::{self, AbortOnDropHandle};
use crate::support::tls::{Protocols, TlsClient, TlsStream};

/// How long a server may be silent.
const STALL_MAX: Duration = Duration::from_secs(10);
/// The same limit for listings and bulk deletes, which process up to 1,000 keys.
const BULK_STALL_MAX: Duration = Duration::from_secs(30);
/// How long a connection attempt runs before the next address is tried in parallel, as in RFC 8305.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);
/// Each name lookup occupies a thread, and a download opens many connections at once.
const CONCURRENT_LOOKUPS_MAX: usize = 4;
/// The most memory that is reserved for a response before its body arrives.
const RESERVED_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The timeout of an upload is extended to allow for this rate.
const BYTES_PER_SECOND_MIN: usize = 64 * 1024;
/// No piece is larger: an entry of the write-ahead log has at most 1 GiB.
const ANSWER_BYTES_MAX: usize = 1100 * 1024 * 1024;
/// A firewall may have forgotten a connection that was idle for longer.
const IDLE_MAX: Duration = Duration::from_secs(15);

type Failure = Box<dyn Error + Send + Sync>;

#[derive(Clone, Debug)]
pub(super) struct Transport {
    tls: TlsClient,
    lookups: Arc<Semaphore>,
    /// By scheme and authority. There are at most as many as there were requests at once.
    idle: Arc<Mutex<HashMap<String, Vec<Connection>>>>,
}

#[derive(Debug)]
struct Connection {
    sender: SendRequest<HttpRequestBody>,
    used_at: Instant,
    _task: AbortOnDropHandle<()>,
}

/// Rejects URLs that would make the library panic, or reveal a password in error messages.
pub(super) fn checked_endpoint(service: &str, endpoint: &str) -> Result<String, String> {
    let is_plain = |uri: &Uri| {
        let has_port = uri.authority().is_some_and(|it| it.as_str() == it.host() || it.port_u16().is_some());
        let has_host = uri.host().is_some_and(|host| !host.is_empty());
        matches!(uri.scheme_str(), Some("http" | "https"))
            && has_host
            && has_port
            && !endpoint.contains(['@', '?', '#'])
    };
    match endpoint.parse() {
        Ok(uri) if is_plain(&uri) => Ok(endpoint.trim_end_matches('/').to_owned()),
        _ => Err(format!("the {service} endpoint must be a URL without a user name, such as http://127.0.0.1:3900")),
    }
}

impl Transport {
    pub(super) fn new(tls: TlsClient) -> Self {
        Self { tls, lookups: Arc::new(Semaphore::new(CONCURRENT_LOOKUPS_MAX)), idle: Arc::default() }
    }

    async fn open(&self, uri: &Uri) -> Result<Connection, Failure> {
        let (host, is_secure) =
            (uri.host().unwrap_or_default().trim_matches(['[', ']']), uri.scheme_str() == Some("https"));
        let addresses = {
            let _permit = self.lookups.acquire().await?;
            lookup_host((host, uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 }))).await?.collect()
        };
        let stream = connect_to_any(addresses).await?;
        stream.set_nodelay(true)?;
        if is_secure {
            over(Either::Right(self.tls.connect(host, stream, Protocols::HTTP_1).await?)).await
        } else {
            over(Either::Left(stream)).await
        }
    }
}

/// Returns the first connection that succeeds, so that an address that drops packets does not block the others.
async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let (mut addresses, mut attempts) = (addresses.into_iter(), FuturesUnordered::new());
    let mut last_error = io::Error::other("the host name has no address");
    loop {
        attempts.extend(addresses.next().map(TcpStream::connect));
        match timeout(NEXT_ADDRESS_DELAY, attempts.next()).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(Some(Err(error))) => last_error = error,
            Ok(None) => return Err(last_error),
            Err(_) => {}
        }
    }
}

async fn over(stream: Either<TcpStream, TlsStream<TcpStream>>) -> Result<Connection, Failure> {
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
        let is_listing = request.uri().query().is_some_and(|query| query.split('&').any(|pair| pair == "list-type=2"));
        let stall_max = if is_listing || request.method() == Method::POST { BULK_STALL_MAX } else { STALL_MAX };
        let patience = stall_max + Duration::from_secs((request.body().content_length() / BYTES_PER_SECOND_MIN) as u64);
        let sending = async {
            self.sender.ready().await?;
            self.sender.send_request(request).await
        };
        let (head, mut body) = within(patience, sending).await?.into_parts();
        let mut content = Vec::with_capacity(body.size_hint().lower().min(RESERVED_BYTES_MAX) as usize);
        while let Some(frame) = within(stall_max, async { body.frame().await.transpose() }).await? {
            content.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
            if content.len() > ANSWER_BYTES_MAX {
                return Err("the response is too large".into());
            }
        }
        check_response(&head, &content, is_listing)?;
        self.used_at = Instant::now();
        Ok(HttpResponse::from_parts(head, content.into()))
    }
}

async fn within<T, E: Into<Failure>>(
    patience: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    let silent = |_| io::Error::other(format!("the server did not respond within {} s", patience.as_secs()));
    timeout(patience, work).await.map_err(silent)?.map_err(Into::into)
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let uri = request.uri();
        let server =
            format!("{}://{}", uri.scheme_str().unwrap_or_default(), uri.authority().map_or("", |it| it.as_str()));
        // Every request is safe to retry. The library retries errors of the kind `Request`, but not `Decode`.
        let failed = |error: Failure| match error.is::<Unusable>() {
            true => HttpError::new_boxed(HttpErrorKind::Decode, error),
            false => HttpError::new_boxed(HttpErrorKind::Request, format!("{server}: {error}").into()),
        };
        let idle = self.idle.lock().get_mut(&server).and_then(|idle| {
            idle.retain(|connection| !connection.sender.is_closed() && connection.used_at.elapsed() < IDLE_MAX);
            idle.pop()
        });
        let mut connection = match idle {
            Some(connection) => connection,
            None => within(STALL_MAX, self.open(uri)).await.map_err(failed)?,
        };
        let response = connection.exchange(request).await.map_err(failed)?;
        self.idle.lock().entry(server).or_default().push(connection);
        Ok(response)
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn an_address_that_drops_packets_does_not_block_the_next_one() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let (full, working) = (socket.listen(1).unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let (addresses, mut queued) = ([full.local_addr().unwrap(), working.local_addr().unwrap()], Vec::new());
        // A listener drops connection requests once its queue is full.
        while let Ok(Ok(stream)) = timeout(NEXT_ADDRESS_DELAY, TcpStream::connect(addresses[0])).await {
            queued.push(stream);
        }
        let stream = within(STALL_MAX, connect_to_any(addresses.to_vec())).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), addresses[1]);
    }
}
