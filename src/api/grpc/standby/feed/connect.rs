//! Connects to a standby. If the options say so, this uses TLS and logs in.

use std::time::Duration;

use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};

use super::error::FeedError;
use super::options::{FeedLogin, FeedOptions};
use crate::api::grpc::error::in_one_line;
use crate::api::grpc::keepalive::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT};
use crate::support::tls::TlsClient;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection to a standby. It can be cloned.
pub(in crate::api::grpc) type Standby = InterceptedService<Channel, FeedLogin>;

/// Opens connections to a standby.
pub(in crate::api::grpc) struct Connector {
    endpoint: Endpoint,
    tls: Option<TlsClient>,
    login: FeedLogin,
}

impl Connector {
    pub(in crate::api::grpc) fn new(options: &FeedOptions) -> Result<Self, FeedError> {
        let FeedOptions { to, tls, login, .. } = options;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = if to.contains("://") { to.clone() } else { format!("{scheme}://{to}") };
        let error = |cause| FeedError::Address { to: to.clone(), cause };
        let endpoint = Endpoint::from_shared(url).map_err(error)?;
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT);
        let tls = match endpoint.uri().scheme_str() {
            Some("https") => Some(tls.clone().ok_or(FeedError::NoTls)?),
            // Without TLS, everybody on the network could read the password.
            _ if tls.is_some() || login.is_some() => return Err(FeedError::NotBehindTls),
            _ => None,
        };
        Ok(Self { endpoint, tls, login: login.clone() })
    }

    /// Connects to the standby. The error is one line.
    pub(in crate::api::grpc) async fn connect(&self) -> Result<Standby, String> {
        let channel = match &self.tls {
            None => self.endpoint.connect().await,
            Some(tls) => self.endpoint.connect_with_connector(tls.connector()).await,
        };
        let channel = channel.map_err(|error| in_one_line(&error))?;
        Ok(InterceptedService::new(channel, self.login.clone()))
    }
}
