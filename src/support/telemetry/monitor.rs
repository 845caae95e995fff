//! Hands a line about each request to the monitors that want it. No request waits for one.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

/// Each takes a connection of the control socket, and other commands need some too.
pub(crate) const MONITORS_MAX: usize = 8;
/// The lines that wait for one monitor. It loses further ones.
const QUEUE_MAX: usize = 1_024;
const TEXT_BYTES_MAX: usize = 2_000;
/// The same for names and for the reason of an error.
pub(crate) const NAME_BYTES_MAX: usize = 500;

static IS_ON: AtomicBool = AtomicBool::new(false);
static QUEUES: RwLock<Vec<Arc<Queue>>> = RwLock::new(Vec::new());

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
    /// The number of those that came after them, and found no room.
    pub(crate) lost: u64,
}

impl Queue {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether there is any monitor.
#[inline]
pub(crate) fn is_on() -> bool {
    IS_ON.load(Ordering::Relaxed)
}

/// Gets lines until it is dropped.
pub(crate) struct Monitor(Arc<Queue>);

impl Monitor {
    /// `None` if there are [`MONITORS_MAX`] already.
    pub(crate) fn start(filter: RequestFilter) -> Option<Self> {
        let mut queues = QUEUES.write().unwrap_or_else(PoisonError::into_inner);
        (queues.len() < MONITORS_MAX).then(|| {
            let queue = Arc::new(Queue { filter, waiting: Mutex::default(), has_lines: Notify::new() });
            queues.push(queue.clone());
            IS_ON.store(true, Ordering::Relaxed);
            Self(queue)
        })
    }

    /// Waits for lines, and takes all. There may be none.
    pub(crate) async fn take(&self) -> Waiting {
        self.0.has_lines.notified().await;
        std::mem::take(&mut *self.0.waiting())
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        let mut queues = QUEUES.write().unwrap_or_else(PoisonError::into_inner);
        queues.retain(|queue| !Arc::ptr_eq(queue, &self.0));
        IS_ON.store(!queues.is_empty(), Ordering::Relaxed);
    }
}

/// What a front end knows of a request, and the monitors whose names it has. It keeps no part of the request's memory.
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
        let has_names = |queue: &&Arc<Queue>| {
            let RequestFilter { bucket: wanted, key_prefix, .. } = &queue.filter;
            in_batch.clone().chain([(named, key)]).any(|(named, key)| {
                wanted.as_ref().is_none_or(|(bucket_type, name)| named == Some((bucket_type, name)))
                    && key_prefix.as_ref().is_none_or(|prefix| key.is_some_and(|key| key.starts_with(prefix)))
            })
        };
        let queues: Vec<_> =
            QUEUES.read().unwrap_or_else(PoisonError::into_inner).iter().filter(has_names).cloned().collect();
        let shows =
            |queue: &Arc<Queue>| (may_fail || !queue.filter.only_errors) && queue.waiting().lines.len() < QUEUE_MAX;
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
            match &mut *queue.waiting() {
                Waiting { lines, .. } if lines.len() < QUEUE_MAX => lines.push(line.clone()),
                Waiting { lost, .. } => *lost += 1,
            }
            queue.has_lines.notify_one();
        }
    }
}

/// The beginning of some bytes as text, and their number if they are more.
pub(crate) fn cut(bytes: &[u8], bytes_max: usize) -> String {
    let mut text = String::new();
    for chunk in bytes[..bytes.len().min(bytes_max)].utf8_chunks() {
        text += chunk.valid();
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    if bytes.len() > bytes_max { format!("{text}... ({} bytes)", bytes.len()) } else { text }
}
