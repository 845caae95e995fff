//! Spans that have ended wait in a bounded queue until they are sent. A span that does not fit is dropped.
//! So a collector that does not answer costs requests no time, and the server little memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::support::telemetry::rate_limit;
use crate::support::telemetry::task::{self, JoinHandle};

/// The number of spans that may wait. Each takes about a kilobyte.
const WAITING_MAX: usize = 8192;
/// The number of spans in one message.
const MESSAGE_SPANS_MAX: usize = 512;
/// Spans are gathered for this long before they are sent.
const GATHERING_TIME: Duration = Duration::from_millis(100);
/// The server waits at most this long for the last spans to be sent.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// Takes spans that have ended.
pub(super) struct Spans {
    waiting: Sender<SpanData>,
    dropped: Arc<AtomicU64>,
}

impl Spans {
    /// Takes a span, or drops it where there is no room. This never waits.
    pub(super) fn hand_over(&self, span: SpanData) {
        if self.waiting.try_send(span).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// The task that sends spans.
#[derive(Debug)]
pub(crate) struct Sending {
    ending: CancellationToken,
    task: JoinHandle<()>,
}

impl Sending {
    /// Sends the spans that have ended so far, and then no more. This takes two seconds at most.
    pub(crate) async fn end(self) {
        self.ending.cancel();
        // The spans that are left after that are lost.
        let _ = timeout(END_TIMEOUT, self.task).await;
    }
}

/// Starts the task that sends spans.
pub(super) fn start(exporter: SpanExporter) -> (Spans, Sending) {
    let (sender, waiting) = mpsc::channel(WAITING_MAX);
    let losses = Losses::default();
    let spans = Spans { waiting: sender, dropped: losses.dropped.clone() };
    let ending = CancellationToken::new();
    let task = task::spawn("the span exporter", send(waiting, exporter, losses, ending.clone()));
    (spans, Sending { ending, task })
}

async fn send(mut waiting: Receiver<SpanData>, exporter: SpanExporter, mut losses: Losses, ending: CancellationToken) {
    while !ending.is_cancelled() {
        let mut spans = Vec::new();
        tokio::select! {
            first = waiting.recv() => spans.extend(first),
            () = ending.cancelled() => {}
        }
        tokio::select! {
            () = sleep(GATHERING_TIME) => {}
            () = ending.cancelled() => {}
        }
        loop {
            while spans.len() < MESSAGE_SPANS_MAX
                && let Ok(span) = waiting.try_recv()
            {
                spans.push(span);
            }
            if spans.is_empty() {
                break;
            }
            let count = spans.len() as u64;
            // The exporter tries several times.
            if let Err(error) = exporter.export(std::mem::take(&mut spans)).await {
                losses.dropped.fetch_add(count, Ordering::Relaxed);
                losses.error = Some(error.to_string());
            }
            losses.log();
        }
    }
}

/// The dropped spans that are not logged yet.
#[derive(Default)]
struct Losses {
    dropped: Arc<AtomicU64>,
    /// Why the last message was not sent. There is no error if spans only came too fast.
    error: Option<String>,
}

impl Losses {
    fn log(&mut self) {
        if self.dropped.load(Ordering::Relaxed) > 0 && rate_limit::admit_statement(module_path!(), 1) {
            let dropped = self.dropped.swap(0, Ordering::Relaxed);
            let error = self.error.take();
            tracing::warn!(
                dropped,
                error,
                "some trace spans were dropped because the OpenTelemetry collector did not accept them"
            );
        }
    }
}
