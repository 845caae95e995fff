//! The steps that are the same for every request. It is logged and counted, it stays within the memory budget, and its
//! answer leaves only when all writes that it shows are durable.

use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use hyper::body::{Body, Incoming};
use hyper::header::HeaderValue;
use hyper::{Method, Request};

use super::request::Head;
use super::response::Response;
use super::riak::ask::{Ask, Door};
use super::riak::decide::decide;
use super::riak::error::{self, Refusal};
use super::riak::resource::counter::Counter;
use super::riak::resource::datatype::Typed;
use super::riak::resource::fold::Empty;
use super::riak::resource::health::{Livez, Readyz};
use super::riak::resource::index::Query;
use super::riak::resource::listing::{Listed, Names};
use super::riak::resource::mapred::MapReduce;
use super::riak::resource::metrics::Metrics;
use super::riak::resource::object::Object;
use super::riak::resource::ping::Ping;
use super::riak::resource::props::{Props, TypeProps};
use super::riak::resource::replication::{Membership, Queue};
use super::riak::resource::root::Root;
use super::riak::resource::stats::Stats;
use super::riak::resource::walk::Walk;
use super::riak::route::{Form, Route};
use super::work::AtWork;
use crate::door::{self, Caller, Share};
use crate::engine::EngineError;
use crate::receipt::Receipt;
use crate::telemetry::request::{AnsweredTrace, RequestInfo, RequestLog, RequestTrace, TraceContext, log_refusal};
use crate::telemetry::requests::{Meter, Outcome, RequestKind};
use crate::telemetry::task::caught;
use crate::telemetry::work::{Work, counted};

/// The names of methods in metrics. All other methods share the last one.
const METHODS: [&str; 5] = ["GET", "PUT", "POST", "DELETE", "other"];

/// The names of requests in metrics. There is a list for each method, with the names of routes and then `NOTHING`.
static KINDS: LazyLock<Vec<Vec<RequestKind>>> = LazyLock::new(|| {
    let kind = |method, route| RequestKind::new(door::Door::Http.name(), format!("{method} {route}"));
    let of_method = |method| Route::NAMES.into_iter().chain([NOTHING]).map(|route| kind(method, route)).collect();
    METHODS.into_iter().map(of_method).collect()
});

/// The name of requests with an unknown URL.
const NOTHING: &str = "nothing";

fn kind(head: &Head, route: Option<&Route>) -> RequestKind {
    let method = match head.method {
        Method::GET | Method::HEAD => 0,
        Method::PUT => 1,
        Method::POST => 2,
        Method::DELETE => 3,
        _ => 4,
    };
    let route = route.and_then(|route| Route::NAMES.iter().position(|name| *name == route.name()));
    KINDS[method][route.unwrap_or(Route::NAMES.len())]
}

/// Answers a request.
pub(super) async fn answer(door: Arc<Door>, caller: Caller, request: Request<Incoming>, at_work: &AtWork) -> Response {
    let (parts, body) = request.into_parts();
    let head = Head::new(parts, caller);
    let is_odd = head.is_read() && !body.is_end_stream();
    let route = Route::of(&head).filter(|route| !door.is_for_report || route.is_of_server());
    let info = || info(&head, route.as_ref());
    let log = RequestLog { slow: door.options.slow_request, all: door.options.access_log };
    let trace = RequestTrace::begin(log, 0, info);
    let meter = Meter::begin(kind(&head, route.as_ref()), trace.began());
    let mut all_work = Work::default();
    let mut body = Some(body);
    let mut share = Share::default();
    let mut share_bytes = 0;
    loop {
        let Attempt { response, receipt, mut in_flight, outcome, work } =
            attempt(&door, &head, route.as_ref(), body.take(), at_work, &trace).await;
        all_work = all_work + work;
        let bytes = response.body().held_bytes();
        let is_of_server = route.as_ref().is_some_and(Route::is_of_server);
        if bytes > head.small_bytes_max && bytes > share_bytes && !is_of_server {
            drop(share);
            share = match door.budget.try_bytes(bytes) {
                Some(share) => share,
                None => {
                    // A request that waits for bytes must hold no other part of the budget. Others may wait for that
                    // part.
                    in_flight = Share::default();
                    if head.is_read() {
                        // There is no memory for this answer now. So it is dropped, and made again later.
                        drop(response);
                        share = door.budget.bytes(bytes).await;
                        share_bytes = bytes;
                        continue;
                    }
                    door.budget.bytes(bytes).await
                }
            };
        }
        let now = Instant::now();
        let mut answered = meter.answered(now, outcome, &all_work);
        let mut traced = trace.answered(now, bytes, outcome.name(), all_work, info);
        if !receipt.is_durable() {
            answered.wait();
        }
        let mut response = settled(response, receipt, &mut traced).await.map(|body| body.with(share));
        drop((in_flight, answered, traced));
        if is_odd {
            // Nobody reads the body of a request that should have none.
            response.headers_mut().insert("connection", HeaderValue::from_static("close"));
        }
        finish(&door, &head, &mut response);
        return response;
    }
}

/// An answer that is complete but may not leave yet.
struct Attempt {
    response: Response,
    /// The writes that must be durable first.
    receipt: Receipt,
    /// The request's part of the budget.
    in_flight: Share,
    outcome: Outcome,
    work: Work,
}

/// Makes the answer to a request. It does not wait until the writes in the answer are durable.
async fn attempt(
    door: &Door,
    head: &Head,
    route: Option<&Route>,
    body: Option<Incoming>,
    at_work: &AtWork,
    trace: &RequestTrace,
) -> Attempt {
    // The body is there at the first attempt only.
    let began = body.is_some().then(|| trace.began());
    let mut receipt = Receipt::default();
    let mut in_flight = Share::default();
    let answering = async {
        door.guests.check_host(head)?;
        if let Some(preflight) = door.guests.preflight(head) {
            return Ok(preflight);
        }
        let route = route.ok_or(Refusal::NoResource)?;
        let mut ask = Ask::new(head, route, body, door, at_work, &mut receipt);
        let answered = dispatch(route.clone(), &mut ask).await;
        if answered.is_err() {
            ask.skip_body().await;
        }
        in_flight = ask.into_in_flight();
        answered
    };
    let (answered, work) = {
        // The future is large. Pinning it here avoids a move.
        let answering = pin!(answering);
        counted(trace.span(), began, caught("an HTTP request", answering)).await
    };
    let answered = answered.unwrap_or_else(|panicked| Err(panicked.into()));
    let outcome = Outcome::of(answered.is_ok());
    let response = answered.unwrap_or_else(|refusal| {
        log_refusal(&refusal, refusal.severity(), || info(head, route));
        if receipt.is_applied() { error::after_write(&refusal) } else { error::response(&refusal) }
    });
    Attempt { response, receipt, in_flight, outcome, work }
}

/// The names of a request, for the log and for spans.
fn info(head: &Head, route: Option<&Route>) -> RequestInfo {
    let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
    let bucket = route.and_then(Route::bucket);
    RequestInfo {
        request: format!("{} {}", head.method, route.map_or(NOTHING, Route::name)).into(),
        door: head.caller.door.name(),
        peer: head.caller.to_string(),
        bucket_type: bucket.map(|bucket| text(&bucket.bucket_type)).unwrap_or_default(),
        bucket: bucket.map(|bucket| text(&bucket.bucket)).unwrap_or_default(),
        trace: TraceContext::of(&head.headers),
    }
}

/// Returns the answer once all writes that it shows are durable.
async fn settled(response: Response, receipt: Receipt, trace: &mut AnsweredTrace) -> Response {
    match receipt.await {
        Ok(()) => response,
        Err(failure) => {
            trace.fail();
            error::response(&EngineError::from(failure).into())
        }
    }
}

/// Adds the headers that all answers have.
fn finish(door: &Door, head: &Head, response: &mut Response) {
    if !door.options.active_content {
        // A stored value may be a page or an image with code in it. These headers keep browsers from running such code
        // with the rights of this server's pages.
        let headers = response.headers_mut();
        headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
        headers.insert("content-security-policy", HeaderValue::from_static("sandbox; default-src 'none'"));
    }
    door.guests.admit(head, response);
}

/// Passes a request to the resource of its URL.
async fn dispatch(route: Route, ask: &mut Ask<'_>) -> Result<Response, Refusal> {
    match route {
        Route::Root => decide(Root, ask).await,
        Route::Ping => decide(Ping, ask).await,
        Route::Stats => decide(Stats, ask).await,
        Route::Livez => decide(Livez, ask).await,
        Route::Readyz { is_verbose } => decide(Readyz { is_verbose }, ask).await,
        Route::Metrics => decide(Metrics, ask).await,
        Route::MapReduce => decide(MapReduce::default(), ask).await,
        Route::Buckets(bucket_type) => decide(Names::new(Listed::Buckets(bucket_type)), ask).await,
        Route::Keys(bucket, form) => decide(Names::new(Listed::Keys(bucket, form)), ask).await,
        Route::Props(bucket, Form::Old) => decide(Props::<false>::new(bucket), ask).await,
        Route::Props(bucket, _) => decide(Props::<true>::new(bucket), ask).await,
        Route::TypeProps(bucket_type) => decide(TypeProps::new(bucket_type), ask).await,
        Route::Object(bucket, key, form) => decide(Object::new(bucket, key, form), ask).await,
        Route::Walk(start, steps, form) => decide(Walk::new(start, steps, form), ask).await,
        Route::Index(bucket, index, values) => decide(Query::new(bucket, index, values), ask).await,
        Route::Counter(name) => decide(Counter::new(name), ask).await,
        Route::DataType(bucket, key) => decide(Typed::new(bucket, key), ask).await,
        Route::Membership => decide(Membership, ask).await,
        Route::Queue => decide(Queue, ask).await,
        Route::Fold(fold) => decide(Empty(fold), ask).await,
    }
}
