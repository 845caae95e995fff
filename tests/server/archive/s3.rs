//! An S3 server inside the test, which checks signatures, and fails as it is told to.

use std::convert::Infallible;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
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
}

pub struct S3 {
    pub endpoint: String,
    state: Arc<State>,
    _runtime: Runtime,
}

#[derive(Default)]
struct State {
    fault: watch::Sender<Fault>,
    /// The method, the URL and the names of the headers of each request, and when it came.
    requests: Mutex<Vec<(String, Instant)>>,
}

impl S3 {
    /// Each piece is a file below `root`.
    pub fn start(root: &Path) -> Self {
        std::fs::create_dir_all(root.join(BUCKET)).unwrap();
        let mut service = S3ServiceBuilder::new(s3s_fs::FileSystem::new(root).unwrap());
        service.set_auth(SimpleAuth::from_single(KEY_ID, SECRET));
        let (service, state, runtime) = (service.build(), Arc::<State>::default(), Runtime::new().unwrap());
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let (endpoint, shared) = (format!("http://{}", listener.local_addr().unwrap()), state.clone());
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (service, state) = (service.clone(), shared.clone());
                let answer = hyper::service::service_fn(move |request| answer(service.clone(), state.clone(), request));
                stream.set_nodelay(true).unwrap();
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), answer));
            }
        });
        Self { endpoint, state, _runtime: runtime }
    }

    pub fn set(&self, fault: Fault) {
        self.state.fault.send_replace(fault);
    }

    /// When the requests have come that have all these texts in their line.
    pub fn requests(&self, texts: &[&str]) -> Vec<Instant> {
        let requests = self.state.requests.lock().unwrap();
        requests.iter().filter(|(line, _)| texts.iter().all(|text| line.contains(text))).map(|(_, at)| *at).collect()
    }
}

async fn answer(
    service: S3Service,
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
    let error = |status: u16| {
        let body = "<Error><Code>SlowDown</Code><Message>the test\u{1b} wants it</Message></Error>".to_owned();
        Ok(Response::builder().status(status).body(body.into()).unwrap())
    };
    if fault == Fault::Refuses {
        return error(503);
    }
    match service.call(request.map(Into::into)).await {
        Ok(response) if !(fault == Fault::LosesAnswers && is_odd_put) => Ok(response),
        _ => error(500),
    }
}
