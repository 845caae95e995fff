//! Reports requests: as spans for tracing, and as lines in the log if they are slow or refused, and to monitors.

use std::borrow::Cow;
use std::fmt::Display;
use std::time::{Duration, Instant, SystemTime};

use hyper::HeaderMap;
use tracing::{Span, field};

use super::monitor::{self, NAME_BYTES_MAX, RequestLine, Sighting};
use super::traffic;
use super::work::{REQUEST, Work, is_listened_to};

const ERROR: &str = "error";

/// The description of a request in the log and in its span.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestInfo {
    /// The name of the request, such as `RpbGetReq`.
    pub request: Cow<'static, str>,
    /// The front end that has received it.
    pub protocol: &'static str,
    /// The client.
    pub peer: String,
    /// The user, if the client has logged in.
    pub user: Option<String>,
    /// The bucket type in the request, if it has one.
    pub bucket_type: String,
    /// The bucket in the request, if it has one.
    pub bucket: String,
    /// The trace of the client that the request is part of, if it names one.
    pub trace: TraceContext,
}

/// The headers with the trace of a client. W3C Trace Context defines them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TraceContext {
    /// The header `traceparent`.
    pub parent: Option<String>,
    /// The header `tracestate`.
    pub state: Option<String>,
}

impl TraceContext {
    /// Reads the headers of a request. If there are two headers `traceparent`, neither counts.
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let texts = |name| headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
        let mut parents = texts("traceparent");
        let parent = parents.next().filter(|_| parents.next().is_none()).map(str::to_owned);
        let state = parent.as_ref().map(|_| texts("tracestate").collect::<Vec<_>>().join(","));
        Self { parent, state: state.filter(|state| !state.is_empty()) }
    }
}

/// Which requests are logged, apart from those that fail.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RequestLog {
    /// Those that take at least this long until they have an answer. `None` means no request.
    pub slow: Option<Duration>,
    /// Every request, when its answer may leave.
    pub all: bool,
}

/// The severity of a refused request for the operator of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Only the client is concerned.
    None,
    /// The cause was already logged.
    Known,
    /// The server has reached a limit.
    Limit,
    /// The server has a fault, and somebody must repair it.
    Fault,
}

/// Logs the refusal of a request, at the level of its severity.
pub(crate) fn log_refusal(refusal: &dyn Display, severity: Severity, info: impl FnOnce() -> RequestInfo) {
    macro_rules! log {
        ($level:ident, $what:literal) => {{
            let RequestInfo { request, peer, bucket_type, bucket, .. } = info();
            tracing::$level!(error = %refusal, request = &*request, bucket_type, bucket, peer, $what);
        }};
    }
    match severity {
        Severity::None => {}
        Severity::Known => log!(debug, "a request failed"),
        Severity::Limit => log!(warn, "a request was refused"),
        Severity::Fault => log!(error, "a request failed"),
    }
}

/// Follows a request until it has its answer.
#[derive(Debug)]
pub(crate) struct RequestTrace {
    log: RequestLog,
    began: Instant,
    span: Option<Box<Span>>,
}

impl RequestTrace {
    /// Begins the trace of a request with `size_in` bytes.
    pub(crate) fn begin(log: RequestLog, size_in: usize, info: impl FnOnce() -> RequestInfo) -> Self {
        let span = is_listened_to().then(|| {
            let RequestInfo { request, protocol, peer, bucket_type, bucket, trace, .. } = info();
            Box::new(tracing::debug_span!(
                target: REQUEST,
                "request",
                request = &*request,
                door = protocol,
                peer,
                bucket_type,
                bucket,
                traceparent = trace.parent,
                tracestate = trace.state,
                size_in,
                size_out = field::Empty,
                outcome = field::Empty,
                store_us = field::Empty,
                durable_us = field::Empty,
            ))
        });
        Self { log, began: Instant::now(), span }
    }

    /// The same trace without a time for which the client has asked to wait.
    pub(crate) fn without(self, idle: Duration) -> Self {
        Self { began: self.began + idle, ..self }
    }

    /// The time at which the request began.
    pub(crate) fn began(&self) -> Instant {
        self.began
    }

    /// The span, which the work on the request must enter. It is empty if nobody reads spans.
    pub(crate) fn span(&self) -> Span {
        self.span.as_ref().map_or_else(Span::none, |span| (**span).clone())
    }

    /// Notes that the request has an answer of `size_out` bytes since `at`. The caller keeps the result until the answer may
    /// leave. So the span and the log include the time in which the answer waits for durable writes.
    pub(crate) fn answered(
        self,
        at: Instant,
        size_out: usize,
        outcome: &'static str,
        work: Work,
        info: impl Fn() -> RequestInfo,
    ) -> AnsweredTrace {
        let Self { log, began, span } = self;
        let took = at.saturating_duration_since(began);
        if log.slow.is_some_and(|slow| took >= slow) {
            let RequestInfo { request, protocol, peer, bucket_type, bucket, trace, .. } = info();
            let Work { rows_read, rows_written, .. } = work;
            let took_ms = millis(took);
            traffic::note_slow(protocol);
            tracing::info!(
                request = &*request,
                door = protocol,
                peer,
                bucket_type,
                bucket,
                traceparent = trace.parent,
                took_ms,
                rows_read,
                rows_written,
                "a request was slow"
            );
        }
        if let Some(span) = &span {
            span.record("size_out", size_out);
            span.record("store_us", work.store_ns / 1000);
        }
        let line = || Line { info: info(), began, size_out, is_logged: log.all, reason: None, sighting: None };
        let line = (log.all || monitor::is_on()).then(line);
        let is_followed = span.is_some() || line.is_some();
        let answered = || Answered { span: span.map(|span| *span), line, at, outcome };
        AnsweredTrace(is_followed.then(|| Box::new(answered())))
    }
}

/// The trace of a request whose answer waits to leave. The span ends when this is dropped.
#[derive(Default)]
pub(crate) struct AnsweredTrace(Option<Box<Answered>>);

struct Answered {
    span: Option<Span>,
    line: Option<Line>,
    at: Instant,
    outcome: &'static str,
}

/// The line about a request, if all requests are logged or monitored.
#[derive(Clone)]
struct Line {
    info: RequestInfo,
    began: Instant,
    size_out: usize,
    is_logged: bool,
    /// The reason of an error.
    reason: Option<String>,
    sighting: Option<Sighting>,
}

impl AnsweredTrace {
    /// Notes that the answer is an error, or that one replaces it because the store could not make its writes durable.
    pub(crate) fn fail<T: AsRef<[u8]>>(&mut self, reason: impl FnOnce() -> T) {
        let Some(answered) = &mut self.0 else { return };
        answered.outcome = ERROR;
        if let Some(line) = &mut answered.line {
            line.reason = Some(monitor::cut(reason().as_ref().trim_ascii_end(), NAME_BYTES_MAX));
        }
    }

    pub(crate) fn sequel(&self) -> Sequel {
        Sequel(self.0.as_ref().and_then(|answered| answered.line.clone().map(Box::new)))
    }

    /// Shows the request to monitors, if there are any.
    #[inline]
    pub(crate) fn show(&mut self, sighting: impl FnOnce() -> Sighting) {
        if let Some(line) = self.0.as_mut().and_then(|answered| answered.line.as_mut()).filter(|_| monitor::is_on()) {
            line.sighting = Some(sighting());
        }
    }
}

/// A second line about a request, for an answer that fails after it has begun to leave.
#[derive(Default)]
pub(crate) struct Sequel(Option<Box<Line>>);

impl Sequel {
    pub(crate) fn fail(&mut self, reason: &str) {
        if let Some(line) = self.0.take() {
            let answered = Answered { span: None, line: Some(*line), at: Instant::now(), outcome: ERROR };
            AnsweredTrace(Some(Box::new(answered))).fail(|| reason);
        }
    }
}

impl Drop for Answered {
    fn drop(&mut self) {
        let (outcome, durable_us) = (self.outcome, micros(self.at.elapsed()));
        if let Some(span) = &self.span {
            span.record("outcome", outcome);
            span.record("durable_us", durable_us);
        }
        let Some(Line { info, began, size_out, is_logged, reason, sighting }) = self.line.take() else { return };
        let (RequestInfo { request, protocol, peer, bucket_type, bucket, trace, user }, took_us) =
            (info, micros(began.elapsed()));
        if is_logged {
            tracing::info!(
                target: "ombak::access",
                request = &*request,
                door = protocol,
                peer,
                bucket_type,
                bucket,
                traceparent = trace.parent,
                size_out,
                outcome,
                durable_us,
                took_us,
                user,
                reason,
                "a request was answered"
            );
        }
        sighting.unwrap_or_default().publish(outcome == ERROR, |line| RequestLine {
            time: humantime::format_rfc3339_micros(SystemTime::now()).to_string(),
            protocol: protocol.to_owned(),
            client: peer,
            user,
            request: monitor::cut(request.as_bytes(), NAME_BYTES_MAX),
            outcome: outcome.to_owned(),
            reason,
            took_us,
            ..line
        });
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Seek};
    use std::sync::Arc;

    use super::*;

    #[test]
    fn an_answer_that_an_error_replaces_is_logged_as_an_error() {
        let file = Arc::new(tempfile::tempfile().unwrap());
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(file.clone()).finish();
        tracing::subscriber::with_default(subscriber, || {
            for fails in [false, true] {
                let trace = RequestTrace::begin(RequestLog { slow: None, all: true }, 0, RequestInfo::default);
                let mut answered = trace.answered(Instant::now(), 0, "ok", Work::default(), RequestInfo::default);
                if fails {
                    answered.fail(|| "the disk is\nfull\n");
                }
            }
        });
        let (mut file, mut log) = (&*file, String::new());
        file.rewind().unwrap();
        file.read_to_string(&mut log).unwrap();
        let outcomes = log
            .lines()
            .map(|line| line.contains("outcome=\"error\"") && line.contains(r#"reason="the disk is\nfull""#));
        assert_eq!(outcomes.collect::<Vec<_>>(), [false, true], "{log}");
    }
}
