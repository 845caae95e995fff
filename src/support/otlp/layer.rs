//! Turns the spans of requests into spans of OpenTelemetry, and hands each one over when it ends.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::time::SystemTime;

use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceState};
use opentelemetry::{InstrumentationScope, Key, KeyValue, Value};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{IdGenerator, RandomIdGenerator, SpanData, SpanEvents, SpanLinks};
use tracing::Subscriber;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

use super::sending::Spans;
use crate::support::telemetry::work::REQUEST;

/// Names in requests may be long. Longer texts are cut to this size, in bytes.
const TEXT_BYTES_MAX: usize = 256;

/// Listens to the spans of requests, and to those inside them. The data of an open span lies with the span itself. If a
/// request is not sampled, neither its span nor those inside it have data.
pub(super) struct SpanLayer {
    spans: Spans,
    sample_one_in: u32,
    scope: InstrumentationScope,
}

impl SpanLayer {
    pub(super) fn new(spans: Spans, sample_one_in: u32) -> Self {
        Self { spans, sample_one_in, scope: InstrumentationScope::builder("ombak").build() }
    }

    /// The parent of a request's span: the span of the client, or the beginning of a new trace. `None` if the request
    /// is not sampled.
    fn parent_of_request(&self, fields: &Fields) -> Option<SpanContext> {
        let remote = TraceContextPropagator::new().extract(&fields.headers).span().span_context().clone();
        if remote.is_valid() {
            return remote.is_sampled().then_some(remote);
        }
        let trace_id = RandomIdGenerator::default().new_trace_id();
        let [.., a, b, c, d] = trace_id.to_bytes();
        let is_wanted = u32::from_be_bytes([a, b, c, d]).is_multiple_of(self.sample_one_in.max(1));
        is_wanted.then(|| SpanContext::new(trace_id, SpanId::INVALID, TraceFlags::SAMPLED, false, TraceState::NONE))
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for SpanLayer {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        let mut fields = Fields::default();
        attributes.record(&mut fields);
        let is_request = attributes.metadata().target() == REQUEST;
        let parent = if is_request {
            self.parent_of_request(&fields)
        } else {
            span.parent().and_then(|parent| Some(parent.extensions().get::<SpanData>()?.span_context.clone()))
        };
        let Some(parent) = parent else { return };
        let (flags, state) = (parent.trace_flags(), parent.trace_state().clone());
        let span_id = RandomIdGenerator::default().new_span_id();
        let now = SystemTime::now();
        let mut data = SpanData {
            span_context: SpanContext::new(parent.trace_id(), span_id, flags, false, state),
            parent_span_id: parent.span_id(),
            parent_span_is_remote: parent.is_remote(),
            span_kind: if is_request { SpanKind::Server } else { SpanKind::Internal },
            name: attributes.metadata().name().into(),
            start_time: now,
            end_time: now,
            attributes: Vec::new(),
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: Status::Unset,
            instrumentation_scope: self.scope.clone(),
        };
        fields.add_to(&mut data);
        span.extensions_mut().insert(data);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        if let Some(data) = span.extensions_mut().get_mut::<SpanData>() {
            let mut fields = Fields::default();
            values.record(&mut fields);
            fields.add_to(data);
        }
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        let ended = context.span(&id).and_then(|span| span.extensions_mut().remove::<SpanData>());
        if let Some(data) = ended {
            self.spans.hand_over(SpanData { end_time: SystemTime::now(), ..data });
        }
    }
}

/// The fields of a span.
#[derive(Default)]
struct Fields {
    attributes: Vec<KeyValue>,
    /// The headers with the client's trace.
    headers: HashMap<String, String>,
    /// The request's own name. It becomes the name of the span, by which collectors group spans.
    request: Option<String>,
    has_failed: bool,
}

impl Fields {
    fn add(&mut self, field: &Field, value: impl Into<Value>) {
        self.attributes.push(KeyValue::new(Key::from_static_str(field.name()), value));
    }

    fn add_to(self, data: &mut SpanData) {
        data.attributes.extend(self.attributes);
        if let Some(request) = self.request {
            data.name = Cow::Owned(request);
        }
        if self.has_failed {
            data.status = Status::error("");
        }
    }
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            name @ ("traceparent" | "tracestate") => {
                self.headers.insert(name.to_owned(), value.to_owned());
                return;
            }
            "request" => self.request = Some(shortened(value).to_owned()),
            "outcome" => self.has_failed = value == "error",
            // A request that names no bucket has an empty one here.
            _ if value.is_empty() => return,
            _ => {}
        }
        self.add(field, shortened(value).to_owned());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, i64::try_from(value).unwrap_or(i64::MAX));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
