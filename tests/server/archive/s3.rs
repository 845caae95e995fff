//! An in-process S3 server that checks signatures and injects faults.

use std::convert::Infallible;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use s3s::access::S3Access;
use s3s::auth::SimpleAuth;
use s3s::dto::{ListObjectsV2Input, PutObjectInput};
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{S3Request, S3Result};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;

pub const BUCKET: &str = "backups";
pub const KEY_ID: &str = "test-key";
pub const SECRET: &str = "test-secret";

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Fault {
    #[default]
    None,
    /// Every request gets 503.
    Refuses,
    /// Requests with this method, and this in their URL, wait until the fault ends.
    HangsFor(&'static str, &'static str),
    /// Every other put is made, and gets 500 all the same.
    LosesAnswers,
    /// Every successful put with this text in its URL gets 500.
    LosesAnswersFor(&'static str),
    /// A put with `If-None-Match` overwrites an existing object.
    IgnoresConditions,
    /// Every put gets 507. Other requests succeed.
    Full,
    /// Requests with this text in their URL are delayed.
    Delays(&'static str, Duration),
}

pub struct S3 {
    pub endpoint: String,
    bucket: Bucket,
    state: Arc<State>,
    _runtime: Runtime,
}

/// The state that all endpoints share.
#[derive(Clone)]
struct Bucket {
    service: S3Service,
    /// Serializes conditional puts, because s3s-fs checks the condition and writes in separate steps.
    creating: Arc<tokio::sync::Mutex<()>>,
}

type Interceptor = Box<dyn FnMut(&str) -> Option<Response<String>> + Send>;

#[derive(Default)]
struct State {
    fault: watch::Sender<Fault>,
    interceptor: Mutex<Option<Interceptor>>,
    /// A line with the method, URL and header names of each request, and its arrival time.
    requests: Mutex<Vec<(String, Instant)>>,
}

/// Changes requests after their signature has been checked.
struct RequestFilter;

#[async_trait::async_trait]
impl S3Access for RequestFilter {
    async fn put_object(&self, request: &mut S3Request<PutObjectInput>) -> S3Result<()> {
        if request.extensions.get() == Some(&Fault::IgnoresConditions) {
            request.input.if_none_match = None;
        }
        Ok(())
    }

    /// Without a delimiter, s3s-fs walks the whole bucket for any prefix. No key contains this delimiter, so the same
    /// objects are listed.
    async fn list_objects_v2(&self, request: &mut S3Request<ListObjectsV2Input>) -> S3Result<()> {
        request.input.delimiter.get_or_insert_with(|| "|".to_owned());
        Ok(())
    }
}

impl S3 {
    /// Each piece is a file below `root`.
    pub fn start(root: &Path) -> Self {
        std::fs::create_dir_all(root.join(BUCKET)).unwrap();
        let mut service = S3ServiceBuilder::new(s3s_fs::FileSystem::new(root).unwrap());
        service.set_auth(SimpleAuth::from_single(KEY_ID, SECRET));
        service.set_access(RequestFilter);
        Self::serve(Bucket { service: service.build(), creating: Arc::default() })
    }

    /// Serves the same bucket on another port, with its own fault and request log.
    pub fn another_endpoint(&self) -> Self {
        Self::serve(self.bucket.clone())
    }

    fn serve(bucket: Bucket) -> Self {
        let (served, state, runtime) = (bucket.clone(), Arc::<State>::default(), Runtime::new().unwrap());
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let (endpoint, shared) = (format!("http://{}", listener.local_addr().unwrap()), state.clone());
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (bucket, state) = (served.clone(), shared.clone());
                let answer = hyper::service::service_fn(move |request| answer(bucket.clone(), state.clone(), request));
                stream.set_nodelay(true).unwrap();
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), answer));
            }
        });
        Self { endpoint, bucket, state, _runtime: runtime }
    }

    pub fn set(&self, fault: Fault) {
        self.state.fault.send_replace(fault);
    }

    /// Passes the line of each request to `interceptor`. If it returns a response, the request is not executed.
    pub fn intercept(&self, interceptor: impl FnMut(&str) -> Option<Response<String>> + Send + 'static) {
        *self.state.interceptor.lock().unwrap() = Some(Box::new(interceptor));
    }

    /// The arrival times of the requests whose line contains all these texts.
    pub fn requests(&self, texts: &[&str]) -> Vec<Instant> {
        let requests = self.state.requests.lock().unwrap();
        requests.iter().filter(|(line, _)| texts.iter().all(|text| line.contains(text))).map(|(_, at)| *at).collect()
    }
}

pub fn error_response(status: u16, code: &str) -> Response<String> {
    let body = format!("<Error><Code>{code}</Code><Message>the test\u{1b} wants it</Message></Error>");
    Response::builder().status(status).body(body).unwrap()
}

async fn answer(
    bucket: Bucket,
    state: Arc<State>,
    request: Request<Incoming>,
) -> Result<Response<s3s::Body>, Infallible> {
    let line = format!("{} {} {:?}", request.method(), request.uri(), request.headers().keys().collect::<Vec<_>>());
    let is_odd_put = {
        let mut requests = state.requests.lock().unwrap();
        requests.push((line.clone(), Instant::now()));
        line.starts_with("PUT") && requests.iter().filter(|(line, _)| line.starts_with("PUT")).count() % 2 == 1
    };
    let is_over = |fault: &Fault| !matches!(fault, Fault::HangsFor(method, text) if line.starts_with(method) && line.contains(text));
    let fault = *state.fault.subscribe().wait_for(is_over).await.unwrap();
    let error = |status, code| Ok(error_response(status, code).map(s3s::Body::from));
    let (mut head, body) = request.into_parts();
    // A client that stalls during its upload must not hold the lock.
    let Ok(body) = body.collect().await else { return error(400, "IncompleteBody") };
    match fault {
        Fault::Refuses => return error(503, "SlowDown"),
        Fault::Full if line.starts_with("PUT") => return error(507, "StorageFull"),
        Fault::Delays(text, delay) if line.contains(text) => tokio::time::sleep(delay).await,
        _ => {}
    }
    if let Some(response) = state.interceptor.lock().unwrap().as_mut().and_then(|interceptor| interceptor(&line)) {
        return Ok(response.map(Into::into));
    }
    head.extensions.insert(fault);
    // The task keeps the lock until the put is complete, even if the client disconnects.
    let execution = tokio::spawn(async move {
        let _lock = if head.headers.contains_key("if-none-match") { Some(bucket.creating.lock().await) } else { None };
        bucket.service.call(Request::from_parts(head, body.to_bytes().into())).await
    });
    let is_lost = |response: &Response<_>| match fault {
        Fault::LosesAnswers => is_odd_put,
        Fault::LosesAnswersFor(text) => {
            line.starts_with("PUT") && line.contains(text) && response.status().is_success()
        }
        _ => false,
    };
    match execution.await {
        Ok(Ok(response)) if !is_lost(&response) => {
            // s3s-fs streams files in chunks of 4 KiB, which are slow to send and receive one by one.
            let (head, body) = response.into_parts();
            let Ok(body) = body.collect().await else { return error(500, "InternalError") };
            Ok(Response::from_parts(head, body.to_bytes().into()))
        }
        _ => error(500, "SlowDown"),
    }
}
