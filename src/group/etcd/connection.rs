//! The connection to one endpoint of etcd, with TLS and a login.

use std::error::Error;
use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Request, Status};
use tower::service_fn;
use zeroize::Zeroizing;

use super::generated::AuthenticateRequest;
use super::generated::auth_client::AuthClient;
use crate::support::tls::{TlsClient, TlsClientFiles};

/// etcd closes connections that ping more often than every five seconds.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// The answer to a request without a token, if etcd wants one.
const NO_USER: &str = "etcdserver: user name is empty";
/// The answer to a token from before a change of users or roles.
const OLD_TOKEN: &str = "etcdserver: revision of auth store is old";

pub(crate) struct EtcdOptions {
    /// URLs with `http` or `https`.
    pub(crate) endpoints: Vec<String>,
    /// A user and the password.
    pub(crate) login: Option<(String, Zeroizing<String>)>,
    pub(crate) tls: TlsClientFiles,
}

/// What the generated clients send their calls through.
pub(super) type Transport = InterceptedService<Channel, Token>;

/// Makes a call. It is made again after a login.
pub(super) type Call<'a, T> = &'a (dyn Fn(Transport) -> BoxFuture<'a, Result<T, Status>> + Sync);

#[derive(Clone, Default)]
pub(super) struct Token(Option<AsciiMetadataValue>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

pub(super) struct Connection {
    pub(super) url: String,
    channel: Channel,
    login: Option<(String, Zeroizing<String>)>,
    token: Mutex<Token>,
}

impl Connection {
    /// This does not connect yet.
    pub(super) fn new(url: &str, options: &EtcdOptions, timeout: Duration) -> Result<Self, String> {
        let endpoint = Endpoint::from_shared(url.to_owned())
            .map_err(|error| error.to_string())?
            .connect_timeout(timeout)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT);
        let files = options.tls.clone();
        // The files are read each time, since they may have been renewed.
        let dial = move |uri: Uri| {
            let tls = TlsClient::new(&files).map_err(io::Error::other);
            async move { tls?.dial(&uri).await.map(TokioIo::new) }
        };
        let channel = match url.starts_with("https://") {
            true => endpoint.connect_with_connector_lazy(service_fn(dial)),
            false => endpoint.connect_lazy(),
        };
        Ok(Self { url: url.to_owned(), channel, login: options.login.clone(), token: Mutex::default() })
    }

    /// Logs in only when etcd asks for it. The error is one line.
    pub(super) async fn ask<T>(&self, call: Call<'_, T>) -> Result<T, String> {
        let token = || self.token.lock();
        let transport = || InterceptedService::new(self.channel.clone(), token().clone());
        let mut answer = call(transport()).await;
        if let Some((user, password)) = self.login.as_ref().filter(|_| answer.as_ref().is_err_and(wants_login)) {
            let request = AuthenticateRequest { name: user.clone(), password: password.to_string() };
            let granted = AuthClient::new(self.channel.clone()).authenticate(request).await.map_err(reason)?;
            *token() = Token(granted.into_inner().token.parse().ok());
            answer = call(transport()).await;
        }
        answer.map_err(reason)
    }
}

fn wants_login(status: &Status) -> bool {
    status.code() == Code::Unauthenticated || [NO_USER, OLD_TOKEN].contains(&status.message())
}

/// The first cause. The outer errors say little more than "transport error".
fn reason(status: Status) -> String {
    match std::iter::successors(status.source(), |&cause| cause.source()).last() {
        Some(cause) => cause.to_string(),
        None if status.message() == NO_USER => "authentication failed: check the user and the password".to_owned(),
        None => status.message().to_owned(),
    }
}
