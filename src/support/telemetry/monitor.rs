//! Gives a line about each request to the monitors whose filter matches. No request waits for a monitor.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::registry::{self, Listed};

/// Each monitor takes a connection of the control socket, and other commands need some too.
pub(crate) const MONITORS_MAX: usize = 8;
/// The number of lines that may wait for one monitor. Further lines are lost.
const QUEUE_MAX: usize = 1_024;
const TEXT_BYTES_MAX: usize = 2_000;
/// The limit for names and for the reason of an error.
pub(crate) const NAME_BYTES_MAX: usize = 500;

/// The requests that a monitor wants.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RequestFilter {
    /// A bucket type and a bucket, or the namespace and the name of an Atomix map.
    pub(crate) bucket: Option<(Bytes, Bytes)>,
    pub(crate) key_prefix: Option<Bytes>,
    pub(crate) only_errors: bool,
}

/// A request and its outcome. Its texts are cut, and not escaped.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RequestLine {
    /// When its answer could leave, in RFC 3339.
    pub(crate) time: String,
    #[serde(rename = "door")]
    pub(crate) protocol: String,
    pub(crate) client: String,
    pub(crate) user: Option<String>,
    pub(crate) request: String,
    pub(crate) bucket_type: Option<String>,
    pub(crate) bucket: Option<String>,
    pub(crate) key: Option<String>,
    /// What the server has understood.
    pub(crate) text: String,
    pub(crate) outcome: String,
    pub(crate) reason: Option<String>,
    pub(crate) took_us: u64,
}

struct Queue {
    filter: RequestFilter,
    waiting: Mutex<Waiting>,
    has_lines: Notify,
}

#[derive(Default)]
pub(crate) struct Waiting {
    pub(crate) lines: Vec<RequestLine>,
    /// The number of later lines that did not fit.
    pub(crate) lost: u64,
}

/// Whether there is any monitor.
#[inline]
pub(crate) fn is_on() -> bool {
    registry::has_observer::<Arc<Queue>>()
}

/// Gets lines until it is dropped.
pub(crate) struct Monitor {
    queue: Arc<Queue>,
    _listed: Listed,
}

impl Monitor {
    /// `None` if there are [`MONITORS_MAX`] already.
    pub(crate) fn start(filter: RequestFilter) -> Option<Self> {
        let queue = Arc::new(Queue { filter, waiting: Mutex::default(), has_lines: Notify::new() });
        let monitor = Self { _listed: registry::add_observer(queue.clone()), queue };
        let position = registry::entries::<Arc<Queue>>().iter().position(|queue| Arc::ptr_eq(queue, &monitor.queue))?;
        (position < MONITORS_MAX).then_some(monitor)
    }

    /// Waits for lines, and takes all. There may be none.
    pub(crate) async fn take(&self) -> Waiting {
        self.queue.has_lines.notified().await;
        std::mem::take(&mut *self.queue.waiting.lock())
    }
}

/// What a front end knows of a request, and the monitors whose filters match. It holds no part of the request's memory.
#[derive(Clone, Default)]
pub(crate) struct Sighting {
    queues: Vec<Arc<Queue>>,
    line: RequestLine,
}

impl Sighting {
    /// `text` is called only if a monitor is likely to show it. Unless the request `may_fail`, only the disk can still fail it.
    pub(crate) fn of(
        bucket: Option<(&[u8], &[u8])>,
        key: Option<&[u8]>,
        may_fail: bool,
        text: impl FnOnce() -> String,
    ) -> Self {
        Self::with_batch_keys(bucket, key, &[], may_fail, Box::new(text))
    }

    /// Like [`Self::of`], but a prefix filter also matches any of `batch_keys`.
    pub(crate) fn with_batch_keys(
        bucket: Option<(&[u8], &[u8])>,
        key: Option<&[u8]>,
        batch_keys: &[[Bytes; 3]],
        may_fail: bool,
        text: Box<dyn FnOnce() -> String + '_>,
    ) -> Self {
        // An Atomix map without a namespace is named like a bucket without a type.
        let named = bucket.map(|(space, name)| (if space.is_empty() { &b"default"[..] } else { space }, name));
        let in_batch = batch_keys.iter().map(|[space, name, key]| (Some((&space[..], &name[..])), Some(&key[..])));
        let has_names = |queue: &Arc<Queue>| {
            let RequestFilter { bucket: wanted, key_prefix, .. } = &queue.filter;
            in_batch.clone().chain([(named, key)]).any(|(named, key)| {
                wanted.as_ref().is_none_or(|(bucket_type, name)| named == Some((bucket_type, name)))
                    && key_prefix.as_ref().is_none_or(|prefix| key.is_some_and(|key| key.starts_with(prefix)))
            })
        };
        let queues: Vec<_> = registry::entries::<Arc<Queue>>().into_iter().filter(has_names).collect();
        let shows = |queue: &Arc<Queue>| {
            (may_fail || !queue.filter.only_errors) && queue.waiting.lock().lines.len() < QUEUE_MAX
        };
        let text = if queues.iter().any(shows) { cut(text().as_bytes(), TEXT_BYTES_MAX) } else { String::new() };
        let [bucket_type, bucket, key] = [bucket.map(|names| names.0), bucket.map(|names| names.1), key]
            .map(|name| Some(cut(name?, NAME_BYTES_MAX)));
        Self { queues, line: RequestLine { bucket_type, bucket, key, text, ..RequestLine::default() } }
    }

    /// `complete` adds the rest of the line.
    pub(super) fn publish(self, has_failed: bool, complete: impl FnOnce(RequestLine) -> RequestLine) {
        let mut queues = self.queues.iter().filter(|queue| has_failed || !queue.filter.only_errors).peekable();
        let Some(line) = queues.peek().map(|_| complete(self.line)) else { return };
        for queue in queues {
            match &mut *queue.waiting.lock() {
                Waiting { lines, .. } if lines.len() < QUEUE_MAX => lines.push(line.clone()),
                Waiting { lost, .. } => *lost += 1,
            }
            queue.has_lines.notify_one();
        }
    }
}

/// The first `bytes_max` bytes as text, followed by the full length if bytes were cut off.
pub(crate) fn cut(bytes: &[u8], bytes_max: usize) -> String {
    let mut text = String::new();
    for chunk in bytes[..bytes.len().min(bytes_max)].utf8_chunks() {
        text += chunk.valid();
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    if bytes.len() > bytes_max { format!("{text}... ({} bytes)", bytes.len()) } else { text }
}
