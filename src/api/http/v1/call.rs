//! The state of a request while it is answered, and the state that all requests share.

use std::sync::Arc;

use bytes::Bytes;
use hyper::StatusCode;
use serde_json::Value as Json;
use tokio_util::sync::CancellationToken;

use super::endpoints::Need;
use super::feed_turns::FeedTurns;
use super::parameters::Parameters;
use crate::api::http::bom::without_bom;
use crate::api::http::completion::Completion;
use crate::api::http::error::within_settings_limit;
use crate::api::http::exchange::Exchange;
use crate::api::http::problem::{Code, Problem};
use crate::api::http::response::{self, JSON, Response};
use crate::api::json::error::OperationError;
use crate::api::json::operation::Parser;
use crate::api::riak::ServiceOptions;
use crate::api::riak::search::INDEXES;
use crate::domain::key::ObjectName;
use crate::engine::{Engine, Guarantees, WatchOptions};
use crate::search::Search;
use crate::security::{Access, Permission, Place};
use crate::support::erlang::Term;
use crate::support::raw_json::Raw;
use crate::support::receipt::Receipt;
use crate::support::telemetry::report::Report;

/// The largest number of values and names in a body with bucket properties or the options of an index.
const SETTINGS_TERMS_MAX: usize = 10_000;

/// What all requests share.
pub(in crate::api::http) struct Shared {
    pub(in crate::api::http) engine: Engine,
    pub(in crate::api::http) service: ServiceOptions,
    pub(in crate::api::http) report: Report,
    /// `None` if search is off.
    pub(in crate::api::http) search: Option<Search>,
    pub(in crate::api::http) watches: WatchOptions,
    pub(in crate::api::http) feed_turns: FeedTurns,
}

impl Shared {
    pub(super) fn search(&self) -> Result<&Search, Problem> {
        let disabled = || Problem::new(Code::DISABLED, "search is disabled: see the `search` configuration key");
        self.search.as_ref().ok_or_else(disabled)
    }
}

pub(in crate::api::http) struct V1 {
    pub(in crate::api::http) shared: Arc<Shared>,
    /// Ends watches when the server stops.
    pub(in crate::api::http) stopping: CancellationToken,
    /// Set if the request may be a batch of writes.
    pub(in crate::api::http) completion: Option<Arc<Completion>>,
}

/// A request that its client may make.
pub(super) struct Call<'a, 'b> {
    pub(super) api: &'a V1,
    pub(super) engine: &'a Engine,
    /// The parts that the path lacks are empty.
    pub(super) name: &'a ObjectName,
    /// The member or the index in the path.
    pub(super) member: &'a Bytes,
    pub(super) parameters: Parameters,
    pub(super) guarantees: &'a Guarantees,
    pub(super) access: Access,
    pub(super) exchange: &'a mut Exchange<'b>,
    pub(super) receipt: &'a mut Receipt,
}

impl Call<'_, '_> {
    pub(super) async fn json_body(&mut self) -> Result<Bytes, Problem> {
        self.require_json()?;
        Ok(without_bom(self.exchange.body::<Problem>().await?)?)
    }

    /// Parses the body of a request that changes settings. Returns `None` if the body is empty.
    pub(super) async fn settings(&mut self) -> Result<Option<Term>, Problem> {
        let body = within_settings_limit(without_bom(self.exchange.body::<Problem>().await?)?)?;
        if body.is_empty() {
            return Ok(None);
        }
        self.require_json()?;
        let parser = Parser { terms_max: SETTINGS_TERMS_MAX, ..Parser::CLIENT };
        Raw::new(text(&body)?).map_err(OperationError::from)?;
        Ok(Some(parser.term(text(&body)?, false)?))
    }

    pub(super) async fn refuse_body(&mut self) -> Result<(), Problem> {
        if self.exchange.body::<Problem>().await?.is_empty() {
            return Ok(());
        }
        Err(Problem::new(Code::MALFORMED, "this request must not have a body"))
    }

    fn require_json(&self) -> Result<(), Problem> {
        if self.exchange.head.media_type().is_some_and(|media_type| media_type.eq_ignore_ascii_case(JSON)) {
            return Ok(());
        }
        Err(Problem::new(Code::NOT_JSON, "the request needs the header Content-Type: application/json"))
    }
}

pub(super) fn text(body: &[u8]) -> Result<&str, Problem> {
    std::str::from_utf8(body).map_err(|_| Problem::new(Code::MALFORMED, "the body is not UTF-8"))
}

/// Checks that a client has the rights for a place.
pub(super) fn require(access: &Access, need: Need, name: &ObjectName) -> Result<(), Problem> {
    let (bucket_type, bucket) = (&name.bucket.bucket_type, &name.bucket.bucket);
    let on_bucket = |permission| access.require(permission, Place::Bucket(bucket_type, bucket));
    Ok(match need {
        Need::Nothing | Need::Login => Ok(()),
        Need::OnType(permission) => access.require(permission, Place::Type(bucket_type)),
        Need::OnBucket(permission) => on_bucket(permission),
        // The name of an object has no index.
        Need::OnIndex(permission) => access.require(permission, Place::Any),
        Need::OnIndexes(permission) => access.require(permission, INDEXES),
        Need::OnAny(permissions) => permissions.iter().try_for_each(|it| access.require(*it, Place::Any)),
        Need::AnyWrite => {
            on_bucket(Permission::PUT).or_else(|denied| on_bucket(Permission::DELETE).map_err(|_| denied))
        }
    }?)
}

pub(super) fn answer(json: &Json) -> Response {
    response::json(StatusCode::OK, json.to_string() + "\n")
}
