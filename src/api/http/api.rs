//! What the server needs of an API. The API chooses its routes, the order of its checks, its errors and its headers.

use std::fmt::Display;

use super::error::HttpError;
use super::exchange::Exchange;
use super::request::Head;
use super::response::Response;
use super::spelling::Spellings;
use crate::domain::key::BucketName;
use crate::engine::{Engine, EngineError};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::request::Severity;
use crate::support::telemetry::requests::RequestKind;
use crate::support::telemetry::task::Panicked;

/// An API over HTTP.
pub(super) trait Api {
    /// What a URL names.
    type Route;
    type Error: ApiError;
    /// The headers of answers that pages of listed origins may read.
    const EXPOSED_HEADERS: &'static str;

    fn route(&self, head: &Head) -> Self::Route;

    fn label<'a>(head: &Head, route: &'a Self::Route) -> Label<'a>;

    /// The engine, if the API uses one.
    fn engine(&self) -> Option<&Engine> {
        None
    }

    /// Whether a standby refuses a route whose [label](Label::is_of_server) is not of the server.
    fn is_of_data(_route: &Self::Route) -> bool {
        true
    }

    /// The answer with which a standby refuses a client that would not understand the usual error.
    fn turn_away(_head: &Head) -> Option<Response> {
        None
    }

    /// Checks the origin and the login, and carries out the request.
    fn answer(
        &self,
        route: &Self::Route,
        exchange: Exchange<'_>,
        receipt: &mut Receipt,
    ) -> impl Future<Output = Result<Response, Self::Error>> + Send;

    /// The names of those headers of an answer that are not written with a capital for each word.
    fn spellings(_response: &Response) -> Spellings {
        Spellings::default()
    }

    /// Adds the headers that all answers have, errors too.
    fn add_headers(&self, response: &mut Response);
}

/// The error of an API. It also words the failures that the server finds.
pub(super) trait ApiError: Display + From<HttpError> + From<EngineError> + From<Panicked> {
    /// The error for a write that was made or seen, and has not become durable.
    fn of_receipt(failure: StoreError) -> Self {
        EngineError::from(failure).into()
    }

    /// The severity for the operator of the server.
    fn severity(&self) -> Severity;

    /// The answer. If the request's write `is_applied`, it must say so.
    fn response(&self, is_applied: bool) -> Response;
}

/// How a request is logged and counted.
pub(super) struct Label<'a> {
    pub(super) kind: RequestKind,
    pub(super) route: &'static str,
    pub(super) bucket: Option<&'a BucketName>,
    pub(super) key: Option<&'a [u8]>,
    /// Whether it asks for the state of the server. Then it needs no part of the budget.
    pub(super) is_of_server: bool,
}

impl Label<'_> {
    /// The bucket, unless the route has none and leaves its name empty.
    pub(super) fn named_bucket(&self) -> Option<&BucketName> {
        self.bucket.filter(|name| !name.bucket.is_empty())
    }
}
