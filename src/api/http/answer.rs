//! The steps that are the same for every request. It is logged and counted, it stays within the memory budget, and its
//! answer leaves only when all writes that it shows are durable.

use std::pin::pin;
use std::time::Instant;

use hyper::body::Incoming;
use hyper::header::HeaderValue;
use hyper::{Method, Request, StatusCode};

use super::api::{Api, ApiError, Label};
use super::connection::Server;
use super::exchange::{Exchange, Held};
use super::guarantees::{IDEMPOTENCY_KEY, IDEMPOTENT_REPLAYED};
use super::request::Head;
use super::response::{Response, drop_body};
use super::standby;
use super::work::AtWork;
use crate::engine::{Engine, EngineError};
use crate::support::budget::Reservation;
use crate::support::net::Caller;
use crate::support::receipt::Receipt;
use crate::support::telemetry::clients::Running;
use crate::support::telemetry::monitor::{self, NAME_BYTES_MAX, Sighting};
use crate::support::telemetry::request::{RequestInfo, RequestLog, RequestTrace, Sequel, TraceContext, log_refusal};
use crate::support::telemetry::requests::{Meter, RequestOutcome};
use crate::support::telemetry::task::caught;
use crate::support::telemetry::top::busiest;
use crate::support::telemetry::top::snapshot::bucket_text;
use crate::support::telemetry::work::counted;

/// Answers a request.
pub(super) async fn answer<A: Api>(
    server: &Server,
    api: &A,
    caller: Caller,
    request: Request<Incoming>,
    mut at_work: AtWork,
) -> Response {
    let (parts, body) = request.into_parts();
    let head = Head::new(parts, caller);
    let route = api.route(&head);
    let label = A::label(&head, &route);
    let info = || info(server, &head, &label);
    let log = RequestLog { slow: server.options.slow_request, all: server.options.access_log };
    let trace = RequestTrace::begin(log, 0, info);
    let listed_bucket = label.named_bucket().filter(|_| label.key.is_none());
    at_work.list(label.kind, trace.began(), listed_bucket.map(|name| bucket_text(&name.bucket_type, &name.bucket)));
    let (mut held, mut receipt) = (Held::new(&head, body), Receipt::default());
    let mut is_stale = false;
    let (answered, work) = {
        // The future is large. Pinning it here avoids a move.
        let answering = pin!(async {
            head.check_size(server.options.header_size_bytes_max)?;
            if let Some(engine) = api.engine().filter(|engine| engine.is_shared() && !label.is_of_server) {
                Box::pin(catch_up(server, engine)).await;
            }
            if !server.accepts_any_host() {
                server.guests.check_host(&head)?;
            }
            if let Some(preflight) = server.guests.preflight(&head) {
                return Ok(preflight);
            }
            let mut exchange = Exchange { head: &head, server, at_work: &at_work, held: &mut held };
            let engine = api.engine().filter(|_| !label.is_of_server && A::is_of_data(&route));
            if let Some(Err(refusal)) = engine.map(Engine::check_fresh) {
                is_stale = standby::accepts_stale_data(&head);
                if !is_stale {
                    exchange.skip_body().await;
                    return A::turn_away(&head).ok_or_else(|| EngineError::from(refusal).into());
                }
            }
            api.answer(&route, exchange, &mut receipt).await
        });
        counted(trace.span(), Some(trace.began()), caught("an HTTP request", answering)).await
    };
    held.drop_body(&head);
    if busiest::is_on() {
        count_for_top(&label, &held, &at_work);
    }
    let answered = answered.unwrap_or_else(|panicked| Err(panicked.into()));
    let outcome = RequestOutcome::of(answered.is_ok());
    let mut reason = held.failed_part.take().map(|(reason, severity)| {
        log_refusal(&reason, severity, info);
        reason
    });
    let mut response = answered.unwrap_or_else(|error| {
        log_refusal(&error, error.severity(), info);
        reason = (log.all || monitor::is_on()).then(|| error.to_string());
        error.response(receipt.is_applied())
    });
    if is_stale {
        standby::mark_as_stale(&mut response);
    }
    if receipt.is_replayed() {
        response.headers_mut().insert(IDEMPOTENT_REPLAYED, HeaderValue::from_static("true"));
    }
    let bytes = response.body().held_bytes();
    let memory = if response.status() == StatusCode::PARTIAL_CONTENT {
        // A range keeps its whole value in memory.
        receipt.memory.hand_over()
    } else if bytes > head.small_bytes_max && !label.is_of_server {
        receipt.memory.settle(&server.budget.memory.answers, bytes).await
    } else {
        receipt.memory.release();
        Reservation::default()
    };
    let now = Instant::now();
    let trace = trace.without(held.idle);
    let mut answered = Meter::begin(label.kind, trace.began()).answered(now, outcome, &work);
    let mut traced = trace.answered(now, bytes, outcome.name(), work, info);
    traced.show(|| {
        let batch_keys = std::mem::take(&mut held.batch_keys);
        let bucket = label.bucket.map(|name| (&name.bucket_type[..], &name.bucket[..]));
        Sighting::with_batch_keys(
            bucket,
            label.key,
            &batch_keys,
            reason.is_some() || response.body().is_stream(),
            Box::new(|| shown(&head, held.excerpt.take())),
        )
    });
    if let Some(reason) = reason {
        traced.fail(|| reason);
    }
    if !receipt.is_durable() {
        answered.wait();
        at_work.running.iter().for_each(|running| running.wait_for_durability(true));
    }
    if let Err(failure) = receipt.await {
        traced.fail(|| failure.to_string());
        response = A::Error::of_receipt(failure).response(false);
    }
    let mut sequel = Sequel::default();
    if response.body().is_stream() {
        sequel = traced.sequel();
        response.body_mut().access = head.login.get().cloned().unwrap_or_default();
        at_work.running.iter().for_each(|running| running.wait_for_durability(false));
    }
    drop((held.in_flight, answered, traced));
    if held.closes {
        response.headers_mut().insert("connection", HeaderValue::from_static("close"));
    }
    if head.method == Method::HEAD {
        drop_body(&mut response);
    }
    api.add_headers(&mut response);
    server.guests.admit(&head, A::EXPOSED_HEADERS, &mut response);
    at_work.spell(A::spellings(&response), head.headers.contains_key("expect")).await;
    response.map(|body| body.with(memory).keeping(at_work, sequel))
}

/// Counts a request for its client, and for its key or for each key of its batch.
#[cold]
fn count_for_top(label: &Label<'_>, held: &Held, at_work: &AtWork) {
    at_work.running.iter().for_each(Running::count);
    for [bucket_type, bucket, key] in &held.batch_keys {
        busiest::count_bucket(bucket_type, bucket, Some(key));
    }
    if let Some(name) = label.named_bucket().filter(|_| held.batch_keys.is_empty()) {
        busiest::count_bucket(&name.bucket_type, &name.bucket, label.key);
    }
}

/// Takes in what other servers have changed of properties and users.
async fn catch_up(server: &Server, engine: &Engine) {
    engine.catch_up().await;
    if let Some(logins) = &server.logins {
        logins.catch_up().await;
    }
}

/// A request for monitors: its path, the headers that change its effect, and the beginning of its body. A login is in none of them.
fn shown(head: &Head, body: Option<String>) -> String {
    let matters = |name: &str| {
        ["content-type", IDEMPOTENCY_KEY].contains(&name) || name.starts_with("x-riak-") || name.starts_with("if-")
    };
    let headers = head.headers.iter().filter(|(name, _)| matters(name.as_str()));
    let headers = headers.map(|(name, value)| format!("{name}:{:?}", monitor::cut(value.as_bytes(), NAME_BYTES_MAX)));
    let path = head.uri.path_and_query().map(|path| monitor::cut(path.as_str().as_bytes(), NAME_BYTES_MAX));
    path.into_iter().chain(headers).chain(body.filter(|body| !body.is_empty())).collect::<Vec<_>>().join(" ")
}

/// The names of a request, for the log and for spans.
fn info(server: &Server, head: &Head, label: &Label<'_>) -> RequestInfo {
    let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
    let client = server.logins.as_ref().and_then(|logins| logins.proxies().client(head.caller.peer, &head.headers));
    RequestInfo {
        request: format!("{} {}", head.method, label.route).into(),
        protocol: head.caller.protocol.name(),
        peer: Caller { peer: client.or(head.caller.peer), ..head.caller }.to_string(),
        user: head.login.get().and_then(|login| login.user()).map(str::to_owned),
        bucket_type: label.bucket.map(|bucket| text(&bucket.bucket_type)).unwrap_or_default(),
        bucket: label.bucket.map(|bucket| text(&bucket.bucket)).unwrap_or_default(),
        trace: TraceContext::of(&head.headers),
    }
}
