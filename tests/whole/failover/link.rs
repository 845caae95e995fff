//! An HTTP proxy between one server and S3, which injects faults. It keeps the `Host` header, so signatures stay valid.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::time::sleep;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// Adds latency to every request.
    Slow(Duration),
    /// Holds the next request with this method until the fault ends, and forwards it even if its sender has given up.
    DelayOne(&'static str),
    /// Rejects uploads, like a bucket that has reached its quota.
    Full,
    /// Responds with 503.
    Unavailable,
    /// Closes the connection without forwarding the request.
    Unreachable,
    /// Forwards uploads, but closes the connection instead of responding.
    LostResponses,
}

#[derive(Clone, Copy)]
struct ActiveFault {
    fault: Fault,
    end: Instant,
    has_delayed: bool,
}

#[derive(Clone, Default)]
struct State(Arc<Mutex<Option<ActiveFault>>>);

pub struct Link {
    pub address: SocketAddr,
    state: State,
    segment_uploads: TaskTracker,
    _listener: AbortOnDropHandle<()>,
}

type Forwarded = Result<Response<Full<Bytes>>, Box<dyn Error + Send + Sync>>;

impl Link {
    pub fn to(s3: SocketAddr) -> Self {
        let listener = RUNTIME.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let (address, state) = (listener.local_addr().unwrap(), State::default());
        let segment_uploads = TaskTracker::new();
        let shared = (state.clone(), segment_uploads.clone());
        let task = RUNTIME.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (state, segment_uploads) = shared.clone();
                let service = hyper::service::service_fn(move |request: Request<Incoming>| {
                    let is_segment = request.method() == "PUT" && request.uri().path().contains("/log/");
                    let handling = handle(s3, state.clone(), request);
                    let task = if is_segment { segment_uploads.spawn(handling) } else { tokio::spawn(handling) };
                    async { task.await.unwrap() }
                });
                stream.set_nodelay(true).unwrap();
                let builder = hyper::server::conn::http1::Builder::new();
                tokio::spawn(builder.serve_connection(TokioIo::new(stream), service));
            }
        });
        Self { address, state, segment_uploads, _listener: AbortOnDropHandle::new(task) }
    }

    pub fn inject(&self, fault: Fault, duration: Duration) {
        *self.state.0.lock().unwrap() = Some(ActiveFault { fault, end: Instant::now() + duration, has_delayed: false });
    }

    pub fn heal(&self) {
        *self.state.0.lock().unwrap() = None;
    }

    pub fn is_faulty(&self) -> bool {
        self.state.is_faulty()
    }

    /// Whether a fault was injected since the last [`Self::heal`]. The server may still be waiting to retry a request.
    pub fn was_faulty(&self) -> bool {
        self.state.0.lock().unwrap().is_some()
    }

    /// Whether a log segment is on its way to the archive. It can arrive after its server has exited.
    pub fn has_segment_in_flight(&self) -> bool {
        !self.segment_uploads.is_empty()
    }
}

impl State {
    fn is_faulty(&self) -> bool {
        self.0.lock().unwrap().is_some_and(|active| Instant::now() < active.end)
    }

    fn fault_for(&self, method: &str) -> Option<Fault> {
        let mut state = self.0.lock().unwrap();
        let active = state.as_mut().filter(|active| Instant::now() < active.end)?;
        let applies = match active.fault {
            Fault::DelayOne(delayed) => method == delayed && !std::mem::replace(&mut active.has_delayed, true),
            Fault::Full | Fault::LostResponses => method == "PUT",
            Fault::Slow(_) | Fault::Unavailable | Fault::Unreachable => true,
        };
        applies.then_some(active.fault)
    }
}

async fn handle(s3: SocketAddr, state: State, request: Request<Incoming>) -> Forwarded {
    let (head, body) = request.into_parts();
    let request = Request::from_parts(head, Full::new(body.collect().await?.to_bytes()));
    match state.fault_for(request.method().as_str()) {
        None => {}
        Some(Fault::Slow(latency)) => sleep(latency).await,
        Some(Fault::DelayOne(_)) => {
            while state.is_faulty() {
                sleep(Duration::from_millis(50)).await;
            }
        }
        Some(Fault::Full) => return error(403, "QuotaExceeded"),
        Some(Fault::Unavailable) => return error(503, "SlowDown"),
        Some(Fault::Unreachable) => return Err("unreachable".into()),
        Some(Fault::LostResponses) => return forward(s3, request).await.and(Err("lost response".into())),
    }
    forward(s3, request).await
}

fn error(status: u16, code: &str) -> Forwarded {
    let body = format!("<Error><Code>{code}</Code><Message>injected fault</Message></Error>");
    Ok(Response::builder().status(status).body(body.into())?)
}

async fn forward(s3: SocketAddr, request: Request<Full<Bytes>>) -> Forwarded {
    let stream = TcpStream::connect(s3).await?;
    stream.set_nodelay(true)?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    Ok(Response::from_parts(head, Full::new(body.collect().await?.to_bytes())))
}
