//! Riak's HTTP API.

mod access;
mod ask;
mod cached;
mod condition;
mod decide;
mod error;
mod fold;
mod json;
mod multipart;
mod negotiate;
mod parameter;
mod resource;
mod route;
mod spelling;

use std::sync::LazyLock;

use hyper::header::HeaderValue;

use self::ask::Ask;
use self::error::HttpRefusal;
use self::route::Route;
use super::api::{Api, Label};
use super::exchange::Exchange;
use super::request::Head;
use super::response::Response;
use super::spelling::Spellings;
use super::standby;
use crate::engine::Engine;
use crate::support::net::Protocol;
use crate::support::receipt::Receipt;
use crate::support::telemetry::requests::RequestKind;

pub(super) use self::ask::RiakApi;

/// The names of methods in metrics. All other methods share the last one.
const METHODS: [&str; 5] = ["GET", "PUT", "POST", "DELETE", "other"];

/// The names of requests in metrics. There is a list for each method, with the names of routes and then `NOTHING`.
static KINDS: LazyLock<Vec<Vec<RequestKind>>> = LazyLock::new(|| {
    let kind = |method, route| RequestKind::new(Protocol::Http.name(), format!("{method} {route}"));
    let of_method = |method| Route::NAMES.into_iter().chain([NOTHING]).map(|route| kind(method, route)).collect();
    METHODS.into_iter().map(of_method).collect()
});

/// The name of requests with an unknown URL.
const NOTHING: &str = "nothing";

impl Api for RiakApi {
    type Route = Option<Route>;
    type Error = HttpRefusal;
    const EXPOSED_HEADERS: &'static str =
        "ETag, Idempotent-Replayed, Last-Modified, Link, Location, X-Riak-Deleted, X-Riak-Vclock";

    fn route(&self, head: &Head) -> Option<Route> {
        Route::of(head).filter(|route| !self.is_for_report || route.is_of_server())
    }

    fn engine(&self) -> Option<&Engine> {
        Some(&self.engine)
    }

    fn label<'a>(head: &Head, route: &'a Option<Route>) -> Label<'a> {
        let method = if head.is_read() { "GET" } else { head.method.as_str() };
        let method = METHODS.iter().position(|name| *name == method).unwrap_or(METHODS.len() - 1);
        let name = route.as_ref().map_or(NOTHING, Route::name);
        Label {
            kind: KINDS[method][Route::NAMES.iter().position(|known| *known == name).unwrap_or(Route::NAMES.len())],
            route: name,
            bucket: route.as_ref().and_then(Route::bucket),
            key: route.as_ref().and_then(Route::key),
            is_of_server: route.as_ref().is_some_and(Route::is_of_server),
        }
    }

    fn is_of_data(route: &Option<Route>) -> bool {
        !matches!(route, None | Some(Route::Root | Route::Ping | Route::Stats))
    }

    fn turn_away(head: &Head) -> Option<Response> {
        standby::refusal_for_basho_client(head)
    }

    async fn answer(
        &self,
        route: &Option<Route>,
        exchange: Exchange<'_>,
        receipt: &mut Receipt,
    ) -> Result<Response, HttpRefusal> {
        let route = route.as_ref().ok_or(HttpRefusal::NoResource)?;
        let mut ask = Ask::new(self, route, exchange, receipt);
        let answered = resource::dispatch(route.clone(), &mut ask).await;
        if answered.is_err() {
            ask.exchange.skip_body().await;
        }
        match answered {
            Err(HttpRefusal::Engine(error)) if self.engine.is_local_failure(&error) && !ask.receipt.is_applied() => {
                Self::turn_away(ask.exchange.head).ok_or(HttpRefusal::Engine(error))
            }
            answered => answered,
        }
    }

    fn spellings(response: &Response) -> Spellings {
        spelling::of_response(response)
    }

    fn add_headers(&self, response: &mut Response) {
        if !self.active_content {
            // A stored value may be a page or an image with code in it. These headers keep browsers from running such
            // code with the rights of this server's pages.
            let headers = response.headers_mut();
            headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
            headers.insert("content-security-policy", HeaderValue::from_static("sandbox; default-src 'none'"));
        }
    }
}
