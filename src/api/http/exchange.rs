//! A request that is being answered: its body, which is read within limits, and its parts of the budget.

use std::fmt::Display;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use md5::{Digest, Md5};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};

use super::connection::Server;
use super::error::HttpError;
use super::request::Head;
use super::work::AtWork;
use crate::domain::key::ObjectName;
use crate::security::{Access, NoAccess};
use crate::support::budget::Reservation;
use crate::support::net::Share;
use crate::support::telemetry::monitor;
use crate::support::telemetry::request::Severity;
use crate::support::telemetry::top::busiest;

const EXCERPT_BYTES_MAX: usize = 1_000;

/// The server's side of a request.
pub(super) struct Exchange<'a> {
    pub(super) head: &'a Head,
    pub(super) server: &'a Server,
    pub(super) at_work: &'a AtWork,
    pub(super) held: &'a mut Held,
}

/// What a request holds until its answer may leave.
#[derive(Default)]
pub(super) struct Held {
    body: Option<Incoming>,
    /// The body's part of the budget.
    memory: Reservation,
    /// The request's seat and part of the budget. It gets them after the login, and gives them back while the body arrives.
    /// So slow clients, and clients without a login, do not delay others.
    pub(super) in_flight: (Option<OwnedSemaphorePermit>, Share),
    /// Whether the connection ends with the answer, because the rest of a body stays unread.
    pub(super) closes: bool,
    /// The beginning of the body, while there are monitors.
    pub(super) excerpt: Option<String>,
    /// The bucket type, bucket and key of each object in a batch, while `ombak monitor` or `ombak top` is running.
    pub(super) batch_keys: Vec<[Bytes; 3]>,
    /// The time for which the request has [waited](Exchange::idle).
    pub(super) idle: Duration,
    /// Why a part of a batch has failed, for the log and monitors.
    pub(super) failed_part: Option<(String, Severity)>,
}

impl Held {
    pub(super) fn new(head: &Head, body: Incoming) -> Self {
        // Nobody reads the body of a request that should have none.
        Self { closes: head.is_read() && !body.is_end_stream(), body: Some(body), ..Self::default() }
    }

    pub(super) fn note_batch_keys(&mut self, names: impl Iterator<Item = ObjectName>) {
        if monitor::is_on() || busiest::is_on() {
            self.batch_keys = names.map(|name| [name.bucket.bucket_type, name.bucket.bucket, name.key]).collect();
        }
    }

    /// Keeps the first failure, or the first one that the log should have.
    pub(super) fn note_failed_part(&mut self, error: &dyn Display, severity: Severity) {
        let is_logged = |severity| matches!(severity, Severity::Limit | Severity::Fault);
        if self.failed_part.as_ref().is_none_or(|(_, kept)| is_logged(severity) && !is_logged(*kept)) {
            self.failed_part = Some((format!("a write in the batch failed: {error}"), severity));
        }
    }

    /// Frees the body and its part of the budget, once the answer is made.
    pub(super) fn drop_body(&mut self, head: &Head) {
        // A client that waits to be asked for its body may send it or not. Its next request could be taken for it.
        self.closes |=
            self.body.as_ref().is_some_and(|body| !body.is_end_stream() && head.headers.contains_key("expect"));
        (self.body, self.memory) = (None, Reservation::default());
    }
}

impl Exchange<'_> {
    /// Shows the request's user in `ombak top`. An API calls this after the login.
    pub(super) fn note_user(&self, user: Option<&str>) {
        if let Some((running, user)) = self.at_work.running.as_ref().zip(user) {
            running.set_user(user);
        }
    }

    /// Waits until the server can take one more request. An API calls this after the login.
    pub(super) async fn admit(&mut self) {
        self.held.in_flight = (self.at_work.seat(&self.server.shared_seats).await, self.server.budget.request().await);
    }

    /// Waits as the client has asked. The duration of the request does not grow, and from now on the caller must bound its work.
    pub(super) async fn idle<T>(&mut self, waiting: impl Future<Output = T>) -> T {
        self.held.in_flight = Default::default();
        let (began, waited) = (Instant::now(), waiting.await);
        self.held.idle += began.elapsed();
        waited
    }

    /// Reads the body of a client that may make the request. Fails if security was enabled while the body arrived.
    pub(super) async fn body<E: From<HttpError> + From<NoAccess>>(&mut self) -> Result<Bytes, E> {
        self.held.in_flight = Default::default();
        let body = self.receive(self.server.options.body_size_bytes_max, self.server.options.request_timeout).await;
        let body = body.inspect_err(|error| self.held.closes |= !matches!(error, HttpError::Checksum))?;
        self.admit().await;
        if self.head.login.get().is_some_and(Access::has_expired) { Err(NoAccess::Expired.into()) } else { Ok(body) }
    }

    /// Reads the body within the limits for a client without a login.
    pub(super) async fn small_body(&mut self) -> Result<Bytes, HttpError> {
        self.receive(self.head.small_bytes_max, self.server.options.login_timeout).await
    }

    /// Reads a small body that no step has read. Many clients send their whole body before they read the answer.
    pub(super) async fn skip_body(&mut self) {
        // Others must not wait for a client that sends its body slowly.
        self.held.in_flight = Default::default();
        let has_length = self.held.body.as_ref().is_some_and(|body| body.size_hint().upper().is_some());
        // With this header, clients send the body only after the server has asked for it.
        if has_length && !self.head.headers.contains_key("expect") {
            let _ = self.small_body().await;
        }
    }

    /// Reads the body at the first call. A large body waits for its part of the budget.
    async fn receive(&mut self, bytes_max: usize, timeout: Duration) -> Result<Bytes, HttpError> {
        let Some(mut body) = self.held.body.take() else { return Ok(Bytes::new()) };
        let announced = body.size_hint().upper();
        if announced.is_some_and(|bytes| bytes > bytes_max as u64) {
            return Err(HttpError::BodyTooLarge { bytes_max });
        }
        let (mut free, memory) = (self.head.small_bytes_max, &mut self.held.memory);
        *memory = self.server.budget.memory.requests.reservation();
        if let Some(bytes) = announced.map(|bytes| bytes as usize).filter(|bytes| *bytes > free) {
            memory.resize(bytes).await;
            free = bytes;
        }
        let mut deadline = Instant::now() + timeout;
        let mut first = Bytes::new();
        let mut more = BytesMut::new();
        loop {
            let Some(frame) = timeout_at(deadline, body.frame()).await.map_err(|_| HttpError::BodyTimeout)? else {
                break;
            };
            let Ok(data) = frame.map_err(HttpError::Body)?.into_data() else { continue };
            let bytes = first.len().max(more.len()) + data.len();
            if bytes > bytes_max {
                return Err(HttpError::BodyTooLarge { bytes_max });
            }
            if bytes > free {
                // The length is not known, and the buffer doubles when it grows.
                let began = Instant::now();
                free = bytes.saturating_mul(2).min(bytes_max);
                memory.resize(free).await;
                // The client is not responsible for this wait.
                deadline += began.elapsed();
            }
            if first.is_empty() {
                // Most bodies arrive in one piece, which needs no copy.
                first = data;
                continue;
            }
            if more.is_empty() {
                more.reserve(announced.map_or(bytes, |bytes| bytes as usize));
                more.extend_from_slice(&first);
            }
            more.extend_from_slice(&data);
        }
        let bytes = if more.is_empty() { first } else { more.freeze() };
        self.held.excerpt = monitor::is_on().then(|| monitor::cut(&bytes, EXCERPT_BYTES_MAX));
        let differs = |sum| BASE64_STANDARD.decode(sum).ok().as_deref() != Some(&Md5::digest(&bytes)[..]);
        if self.head.headers.get("content-md5").is_some_and(differs) { Err(HttpError::Checksum) } else { Ok(bytes) }
    }
}
