//! The state of a request while it is answered, and the state that all requests share.

use std::net::SocketAddr;

use bytes::Bytes;
use serde_json::{Map, Value};

use super::access;
use super::cached::Cached;
use super::error::HttpRefusal;
use super::route::Route;
use crate::api::http::exchange::Exchange;
use crate::api::http::request::Head;
use crate::api::http::token::MetricsToken;
use crate::api::riak::ServiceOptions;
use crate::domain::key::BucketName;
use crate::domain::props::BucketProps;
use crate::engine::Engine;
use crate::search::Search;
use crate::security::Access;
use crate::support::receipt::Receipt;
use crate::support::telemetry::report::Report;

/// Riak's HTTP API, with the state that all its requests share.
#[derive(Clone)]
pub(in crate::api::http) struct RiakApi {
    pub(in crate::api::http) engine: Engine,
    pub(in crate::api::http) service: ServiceOptions,
    /// `None` if search is off.
    pub(in crate::api::http) search: Option<Search>,
    /// Whether the keys of a bucket may be listed in one answer.
    pub(in crate::api::http) lists_keys_whole: bool,
    /// Whether browsers may run code in stored values.
    pub(in crate::api::http) active_content: bool,
    /// Checks the token for metrics, if there is one.
    pub(in crate::api::http) metrics_token: Option<MetricsToken>,
    /// The health and the metrics of the server.
    pub(in crate::api::http) report: Report,
    /// Whether only health and metrics are served.
    pub(in crate::api::http) is_for_report: bool,
    /// The path of the console, if this listener serves it.
    pub(in crate::api::http) console_path: Option<&'static str>,
    /// The last answer of `/stats`.
    pub(in crate::api::http) stats: Cached<Map<String, Value>>,
    /// The address of the listener.
    pub(in crate::api::http) address: SocketAddr,
}

/// A request that is being answered.
pub(super) struct Ask<'a> {
    pub(super) head: &'a Head,
    pub(super) api: &'a RiakApi,
    /// The writes that the answer depends on.
    pub(super) receipt: &'a mut Receipt,
    route: &'a Route,
    pub(super) exchange: Exchange<'a>,
    /// The rights of the client, once its login was checked.
    access: Option<Access>,
    /// The refusal of the client, if the body must be checked before it is sent.
    refusal: Option<HttpRefusal>,
}

impl<'a> Ask<'a> {
    pub(super) fn new(api: &'a RiakApi, route: &'a Route, exchange: Exchange<'a>, receipt: &'a mut Receipt) -> Self {
        Self { head: exchange.head, api, receipt, route, exchange, access: None, refusal: None }
    }

    /// Checks the login and the permission of the client at the first call. Returns the client's rights.
    ///
    /// # Errors
    /// When the client may not make this request.
    pub(super) async fn let_in(&mut self) -> Result<&Access, HttpRefusal> {
        if let Some(refusal) = self.refusal.take() {
            return Err(refusal);
        }
        if self.access.is_none() {
            let server = self.exchange.server;
            let logins = server.logins.as_ref().filter(|logins| logins.are_asked_for());
            let token = self.api.metrics_token.as_ref().filter(|_| *self.route == Route::Metrics);
            let has_token = match token {
                Some(token) => token.is_in(self.head).await,
                None => false,
            };
            let access = match logins {
                _ if has_token => Access::unlimited(),
                Some(logins) => access::let_in(logins, server.guests.is_secure, self.head, self.route).await?,
                None if token.is_some() => return Err(HttpRefusal::NoLogin),
                None => server.admit_anonymous(self.head),
            };
            if has_token || logins.is_none() || access.user().is_some() {
                self.exchange.at_work.let_in();
            }
            self.exchange.note_user(access.user());
            self.access = Some(access);
            // Requests of operators get an answer even if the server has no room for more requests of clients.
            if !self.route.is_of_server() {
                self.exchange.admit().await;
            }
        }
        Ok(self.access.get_or_insert_default())
    }

    /// Reads the body at the first call. The client must have the permission for the request.
    ///
    /// # Errors
    /// When the body does not arrive, is too large, or does not match its checksum.
    pub(super) async fn body(&mut self) -> Result<Bytes, HttpRefusal> {
        self.let_in().await?;
        self.exchange.body().await
    }

    /// Reads a body that Riak checks before it checks the login. If the client has no permission, a small body is still
    /// read, and the refusal follows after the check of the body. If the body is large, the refusal comes at once.
    pub(super) async fn body_to_check(&mut self) -> Result<Bytes, HttpRefusal> {
        let Err(refusal) = self.let_in().await.map(drop) else { return self.body().await };
        let Ok(bytes) = self.exchange.small_body().await else { return Err(refusal) };
        self.refusal = Some(refusal);
        Ok(bytes)
    }

    /// A bucket's properties.
    pub(super) fn props(&self, bucket: &BucketName) -> Result<std::sync::Arc<BucketProps>, HttpRefusal> {
        let props = self.api.engine.buckets().props(bucket);
        props.ok_or(HttpRefusal::Missing("There is no such bucket type.\n".into()))
    }
}
