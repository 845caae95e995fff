//! Serves the files of the console. They hold no data and no rights: the page asks `/v1`, as any client does.

mod files;

use std::sync::LazyLock;

use bytes::Bytes;
use hyper::{Method, StatusCode};

use super::api::{Api, Label};
use super::exchange::Exchange;
use super::problem::{Code, Problem};
use super::request::Head;
use super::response::{self, Response, set};
use crate::support::net::Protocol;
use crate::support::receipt::Receipt;
use crate::support::telemetry::requests::RequestKind;

/// The path of the page. Its other files lie below.
pub(crate) const CONSOLE_PATH: &str = "/console";

const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    // A stored page has the same origin. If it opens the console, it gets no handle to its window.
    ("cross-origin-opener-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    // After an upgrade, old files must not meet new ones.
    ("cache-control", "no-cache"),
];

static KIND: LazyLock<RequestKind> = LazyLock::new(|| RequestKind::new(Protocol::Http.name(), "GET console"));

pub(super) struct Console;

impl Api for Console {
    /// The name and the text of a file.
    type Route = Option<(&'static str, &'static str)>;
    type Error = Problem;
    const EXPOSED_HEADERS: &'static str = "";

    fn route(&self, head: &Head) -> Self::Route {
        let name = match head.segments()[..] {
            [_] | [_, ""] => "index.html",
            [_, name] => name,
            _ => return None,
        };
        files::FILES.iter().copied().find(|(known, _)| *known == name)
    }

    fn label<'a>(_: &Head, _: &'a Self::Route) -> Label<'a> {
        Label { kind: *KIND, route: "console", bucket: None, key: None, is_of_server: true }
    }

    async fn answer(&self, route: &Self::Route, exchange: Exchange<'_>, _: &mut Receipt) -> Result<Response, Problem> {
        let (name, text) = route.ok_or_else(|| Problem::new(Code::NO_SUCH_ROUTE, "the console has no such file"))?;
        if !exchange.head.is_read() {
            return Err(Problem::wrong_method(&[Method::GET, Method::HEAD]));
        }
        let media_type = match name.rsplit_once('.') {
            Some((_, "html")) => "text/html; charset=utf-8",
            Some((_, "js")) => "text/javascript; charset=utf-8",
            Some((_, "css")) => "text/css; charset=utf-8",
            Some((_, "svg")) => "image/svg+xml",
            _ => response::TEXT,
        };
        Ok(response::with_body(StatusCode::OK, media_type, Bytes::from_static(text.as_bytes())))
    }

    fn add_headers(&self, response: &mut Response) {
        HEADERS.into_iter().for_each(|(name, value)| set(response.headers_mut(), name, value));
    }
}
