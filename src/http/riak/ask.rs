//! The state of a request while it is answered, and the state that all requests share.

use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use hyper::body::{Body, Incoming};
use md5::{Digest, Md5};
use serde_json::{Map, Value};

use super::access;
use super::cached::Cached;
use super::error::Refusal;
use super::route::Route;
use crate::domain::key::BucketName;
use crate::domain::props::BucketProps;
use crate::door::{Budget, Share};
use crate::engine::Engine;
use crate::http::options::HttpOptions;
use crate::http::receive::{self, Bounds};
use crate::http::request::Head;
use crate::http::stranger::Guests;
use crate::http::token::MetricsToken;
use crate::http::work::AtWork;
use crate::receipt::Receipt;
use crate::riak::ServiceOptions;
use crate::security::{Access, Logins};
use crate::telemetry::report::Report;

/// The state that all requests share.
#[derive(Clone)]
pub(in crate::http) struct Door {
    pub(in crate::http) engine: Engine,
    pub(in crate::http) service: ServiceOptions,
    pub(in crate::http) options: HttpOptions,
    pub(in crate::http) budget: Budget,
    pub(in crate::http) guests: Guests,
    /// Checks logins, if clients must log in.
    pub(in crate::http) logins: Option<Logins>,
    /// Checks the token for metrics, if there is one.
    pub(in crate::http) metrics_token: Option<MetricsToken>,
    /// The health and the metrics of the server.
    pub(in crate::http) report: Report,
    /// Whether only health and metrics are served.
    pub(in crate::http) is_for_report: bool,
    /// The last answer of `/stats`.
    pub(in crate::http) stats: Cached<Map<String, Value>>,
    /// The address of the listener.
    pub(in crate::http) address: SocketAddr,
}

/// A request that is being answered.
pub(in crate::http) struct Ask<'a> {
    pub(in crate::http) head: &'a Head,
    pub(in crate::http) door: &'a Door,
    /// The writes that the answer depends on.
    pub(in crate::http) receipt: &'a mut Receipt,
    route: &'a Route,
    at_work: &'a AtWork,
    /// The rights of the client, once its login was checked.
    access: Option<Access>,
    /// The refusal of the client, if the body must be checked before it is sent.
    refusal: Option<Refusal>,
    body: Option<Incoming>,
    /// The body's part of the budget.
    share: Share,
    /// The request's part of the budget. The request gets it after the login, and gives it back while the body arrives.
    /// So slow clients, and clients without a login, do not delay others.
    in_flight: Share,
}

impl<'a> Ask<'a> {
    pub(in crate::http) fn new(
        head: &'a Head,
        route: &'a Route,
        body: Option<Incoming>,
        door: &'a Door,
        at_work: &'a AtWork,
        receipt: &'a mut Receipt,
    ) -> Self {
        let (share, in_flight) = (Share::default(), Share::default());
        Self { head, door, receipt, route, at_work, access: None, refusal: None, body, share, in_flight }
    }

    /// Checks the login and the permission of the client at the first call. Returns the client's rights.
    ///
    /// # Errors
    /// When the client may not make this request.
    pub(in crate::http) async fn let_in(&mut self) -> Result<&Access, Refusal> {
        if let Some(refusal) = self.refusal.take() {
            return Err(refusal);
        }
        if self.access.is_none() {
            let Door { logins, guests, metrics_token, .. } = self.door;
            let logins = logins.as_ref().filter(|logins| logins.are_asked_for());
            let token = metrics_token.as_ref().filter(|_| *self.route == Route::Metrics);
            let has_token = match token {
                Some(token) => token.is_in(self.head).await,
                None => false,
            };
            let access = match logins {
                _ if has_token => Access::unlimited(),
                Some(logins) => access::let_in(logins, guests.is_secure, self.head, self.route).await?,
                None if token.is_some() => return Err(Refusal::NoLogin),
                None => Access::unlimited(),
            };
            if has_token || logins.is_none() || access.user().is_some() {
                self.at_work.let_in();
            }
            self.access = Some(access);
            // Requests of operators get an answer even if the server has no room for more requests of clients.
            if !self.route.is_of_server() {
                self.in_flight = self.door.budget.request().await;
            }
        }
        Ok(self.access.get_or_insert_default())
    }

    /// Reads the body at the first call. The client must have the permission for the request.
    ///
    /// # Errors
    /// When the body does not arrive, is too large, or does not match its checksum.
    pub(in crate::http) async fn body(&mut self) -> Result<Bytes, Refusal> {
        self.let_in().await?;
        let HttpOptions { body_size_bytes_max: bytes_max, request_timeout: patience, .. } = self.door.options;
        self.in_flight = Share::default();
        let bytes = self.receive(Bounds { bytes_max, small_bytes_max: self.head.small_bytes_max, patience }).await?;
        self.in_flight = self.door.budget.request().await;
        Ok(bytes)
    }

    /// Reads a body that Riak checks before it checks the login. If the client has no permission, a small body is still
    /// read, and the refusal follows after the check of the body. If the body is large, the refusal comes at once.
    ///
    /// # Errors
    /// The errors of [`body`](Self::body).
    pub(in crate::http) async fn body_to_check(&mut self) -> Result<Bytes, Refusal> {
        let Err(refusal) = self.let_in().await.map(drop) else { return self.body().await };
        let (small_bytes_max, patience) = (self.head.small_bytes_max, self.door.options.login_timeout);
        match self.receive(Bounds { bytes_max: small_bytes_max, small_bytes_max, patience }).await {
            Ok(bytes) => {
                self.refusal = Some(refusal);
                Ok(bytes)
            }
            Err(_) => Err(refusal),
        }
    }

    /// Reads a small body that no step has read. Many clients send their whole body before they read the answer.
    pub(in crate::http) async fn skip_body(&mut self) {
        let (small_bytes_max, patience) = (self.head.small_bytes_max, self.door.options.login_timeout);
        let is_small = |body: &Incoming| body.size_hint().upper().is_some_and(|bytes| bytes <= small_bytes_max as u64);
        // Others must not wait for a client that sends its body slowly.
        self.in_flight = Share::default();
        // With this header, clients send the body only after the server has asked for it.
        if self.body.as_ref().is_some_and(is_small) && !self.head.headers.contains_key("expect") {
            let _ = self.receive(Bounds { bytes_max: small_bytes_max, small_bytes_max, patience }).await;
        }
    }

    async fn receive(&mut self, bounds: Bounds) -> Result<Bytes, Refusal> {
        let Some(body) = self.body.take() else { return Ok(Bytes::new()) };
        let (bytes, share) = receive::read(body, bounds, &self.door.budget).await?;
        self.share = share;
        if let Some(expected) = self.head.headers.get("content-md5")
            && BASE64.decode(expected).ok().as_deref() != Some(&Md5::digest(&bytes)[..])
        {
            return Err(Refusal::malformed("The body does not have the Content-MD5 of the request.\n"));
        }
        Ok(bytes)
    }

    /// The request's part of the budget. It ends when the answer may leave.
    pub(in crate::http) fn into_in_flight(self) -> Share {
        self.in_flight
    }

    /// A bucket's properties.
    ///
    /// # Errors
    /// When there is no such type.
    pub(in crate::http) fn props(&self, bucket: &BucketName) -> Result<std::sync::Arc<BucketProps>, Refusal> {
        let props = self.door.engine.buckets().props(bucket);
        props.ok_or(Refusal::Missing("There is no such bucket type.\n".into()))
    }
}
