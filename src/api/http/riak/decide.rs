//! The order of the checks for a request. It is that of webmachine's diagram. If several things are wrong, the client
//! gets the first error.
//!
//! | check | answer if it fails |
//! |---|---|
//! | the URL has a resource | 404 |
//! | the method exists, and the resource allows it | 501, 405 |
//! | parameters, headers and jobs are well-formed | 400 |
//! | the client has logged in, if it must, and has the permission | 426, 401, 403 |
//! | the request does not come from a page of another origin | 403 |
//! | the resource exists and can be read | 404, or the error |
//! | the body has an allowed media type | 415 |
//! | the client accepts a form of the answer | 406 |
//! | the conditions of the request are met | 412, 304 |
//! | the operation succeeds; a write meets the conditions under the object's lock | the error |

use hyper::header::{ACCEPT, ACCEPT_ENCODING, HeaderValue, VARY};
use hyper::{Method, StatusCode};

use super::ask::Ask;
use super::condition::{self, Found};
use super::error::HttpRefusal;
use super::negotiate::{Chosen, Encoding, Offer};
use crate::api::http::request::Head;
use crate::api::http::response::{JSON, Response};

/// The methods that webmachine knows.
const KNOWN: [Method; 8] = [
    Method::GET,
    Method::HEAD,
    Method::POST,
    Method::PUT,
    Method::DELETE,
    Method::OPTIONS,
    Method::TRACE,
    Method::CONNECT,
];

/// The resource of a URL. These methods are called step by step.
pub(super) trait Resource: Sized + Send {
    /// The allowed methods.
    const METHODS: &'static [Method] = &[Method::GET, Method::HEAD];
    /// The media type that the body of a PUT or POST must have. `None` allows every type.
    const TAKES: Option<&'static str> = None;
    /// Whether pages of other origins may use it. They learn nothing from it, and change nothing.
    const IS_OPEN: bool = false;
    /// Whether pages of other origins learn that the resource is missing.
    const IS_FOUND_FIRST: bool = false;

    /// Reads the parameters, the headers and the body of the request.
    fn read(&mut self, _ask: &mut Ask<'_>) -> impl Future<Output = Result<(), HttpRefusal>> + Send {
        std::future::ready(Ok(()))
    }

    /// Looks for the resource. `None` means that it does not exist, and that the request can still succeed.
    fn find(&mut self, _ask: &mut Ask<'_>) -> impl Future<Output = Result<Option<Found>, HttpRefusal>> + Send {
        std::future::ready(Ok(Some(Found::default())))
    }

    /// The possible forms of the answer.
    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::of(JSON)
    }

    /// Whether the request may repeat a write that has taken effect. Then only the engine can decide its conditions.
    fn may_be_retry(&self, _head: &Head) -> bool {
        false
    }

    /// Carries out the request.
    fn answer(self, ask: &mut Ask<'_>, chosen: &Chosen) -> impl Future<Output = Result<Response, HttpRefusal>> + Send;
}

/// Answers a request for a resource.
pub(super) async fn decide<R: Resource>(mut resource: R, ask: &mut Ask<'_>) -> Result<Response, HttpRefusal> {
    let head = ask.head;
    if !KNOWN.contains(&head.method) {
        return Err(HttpRefusal::UnknownMethod);
    }
    if !R::METHODS.contains(&head.method) {
        return Err(HttpRefusal::Method(R::METHODS));
    }
    resource.read(ask).await?;
    ask.let_in().await?;
    if !R::IS_OPEN && !R::IS_FOUND_FIRST {
        ask.exchange.server.guests.check_origin(head)?;
    }
    let found = resource.find(ask).await?;
    if R::IS_FOUND_FIRST {
        ask.exchange.server.guests.check_origin(head)?;
    }
    if let Some(taken) = R::TAKES.filter(|_| head.method == Method::PUT || head.method == Method::POST)
        && head.media_type() != Some(taken)
    {
        return Err(HttpRefusal::ContentType(format!("The body must be {taken}.\n").into()));
    }
    let offer = resource.offer(ask);
    let chosen = offer.choose(head)?;
    if !resource.may_be_retry(head) {
        condition::check(head, found.as_ref())?;
    }

    let mut response = resource.answer(ask, &chosen).await?;
    if response.status() != StatusCode::NO_CONTENT {
        vary(&offer, &mut response);
        if chosen.gzip && !hyper::body::Body::is_end_stream(response.body()) {
            response = response.map(crate::api::http::body::Body::gzipped);
            response.headers_mut().insert("content-encoding", HeaderValue::from_static("gzip"));
            response.headers_mut().remove("content-length");
        }
    }
    Ok(response)
}

/// Sets the header `Vary` to the headers that decided the form of the answer.
fn vary(offer: &Offer, response: &mut Response) {
    let by_type = (offer.types.len() > 1).then_some(ACCEPT);
    let by_encoding = (offer.encoding == Encoding::Gzip).then_some(ACCEPT_ENCODING);
    let names = match (by_type, by_encoding) {
        (Some(_), Some(_)) => "Accept, Accept-Encoding",
        (Some(_), None) => "Accept",
        (None, Some(_)) => "Accept-Encoding",
        (None, None) => return,
    };
    response.headers_mut().insert(VARY, HeaderValue::from_static(names));
}
