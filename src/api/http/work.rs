//! Tells the stream below a connection about its requests. The stream itself only sees bytes.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use super::spelling::Spellings;
use crate::support::telemetry::clients::{Client, Running};
use crate::support::telemetry::requests::RequestKind;

/// The state of a connection's requests. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct InWork(Arc<Known>);

#[derive(Debug, Default)]
struct Known {
    /// The connection's entry in `ombak top`.
    client: Option<Arc<Client>>,
    /// The number of requests whose answers are not complete.
    requests: AtomicUsize,
    /// The number of pieces of answers over HTTP/2 that the client has not taken yet.
    untaken: AtomicUsize,
    /// Whether the client has logged in.
    is_let_in: AtomicBool,
    /// Whether the client has closed its side of the connection.
    has_client_ended: AtomicBool,
    /// Whether the library may hold bytes of an earlier answer that it has not written.
    is_unflushed: AtomicBool,
    flushed: Notify,
    own_seat: OnceLock<Arc<Semaphore>>,
    /// The spellings for the head with which the next write begins.
    spellings: Mutex<Option<Spellings>>,
}

impl InWork {
    pub(super) fn of(client: Arc<Client>) -> Self {
        Self(Arc::new(Known { client: Some(client), ..Known::default() }))
    }

    /// Begins a request. Over HTTP/2, a client can stop a single answer while the stream itself can still be written.
    pub(super) fn begin(&self, is_http_2: bool) -> AtWork {
        self.0.requests.fetch_add(1, Ordering::Relaxed);
        AtWork { known: self.0.clone(), is_http_2, running: None }
    }

    /// Notes that the library has written all that it holds.
    pub(super) fn note_flush(&self) {
        if self.0.is_unflushed.swap(false, Ordering::Relaxed) {
            self.0.flushed.notify_one();
        }
    }

    pub(super) fn note_client_end(&self) {
        self.0.has_client_ended.store(true, Ordering::Relaxed);
    }

    /// The spellings, if the next write begins with a head that needs them.
    pub(super) fn take_spellings(&self) -> Option<Spellings> {
        self.0.spellings.lock().take()
    }

    /// Whether there are no requests in work.
    pub(super) fn is_none(&self) -> bool {
        self.0.requests.load(Ordering::Relaxed) == 0
    }

    /// Whether pieces of answers wait for the client.
    pub(super) fn is_untaken(&self) -> bool {
        self.0.untaken.load(Ordering::Relaxed) > 0
    }

    /// Whether the client has logged in.
    pub(super) fn is_let_in(&self) -> bool {
        self.0.is_let_in.load(Ordering::Relaxed)
    }
}

/// A request in work. It ends when its answer is complete.
#[derive(Debug)]
pub(super) struct AtWork {
    known: Arc<Known>,
    is_http_2: bool,
    /// The request's entry in `ombak top`.
    pub(super) running: Option<Running>,
}

impl AtWork {
    /// Lists the request in `ombak top` until its answer is complete.
    pub(super) fn list(&mut self, kind: RequestKind, began: Instant, bucket: Option<String>) {
        self.running = self.known.client.as_ref().map(|client| client.begin(kind, began, bucket));
    }

    /// Notes that the client has logged in, or does not need to.
    pub(super) fn let_in(&self) {
        self.known.is_let_in.store(true, Ordering::Relaxed);
    }

    /// Over HTTP/2, this waits for the connection's own seat, or for a shared one.
    pub(super) async fn seat(&self, shared: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
        let own = self.is_http_2.then(|| self.known.own_seat.get_or_init(|| Arc::new(Semaphore::new(1))))?;
        tokio::select! {
            biased;
            seat = own.clone().acquire_owned() => seat.ok(),
            seat = shared.clone().acquire_owned() => seat.ok(),
        }
    }

    /// Whether the client sends no more. Only an answer shows whether it is still there.
    pub(super) fn has_client_ended(&self) -> bool {
        self.known.has_client_ended.load(Ordering::Relaxed)
    }

    /// Passes the spellings of the answer to the stream, just before the library gets this answer. It waits until
    /// earlier answers and any `100 Continue` are written. So the stream never takes a part of a body for a head.
    pub(super) async fn spell(&self, spellings: Spellings, expects_continue: bool) {
        if self.is_http_2 || spellings.is_empty() {
            return;
        }
        self.known.is_unflushed.fetch_or(expects_continue, Ordering::Relaxed);
        while self.known.is_unflushed.load(Ordering::Relaxed) {
            self.known.flushed.notified().await;
        }
        *self.known.spellings.lock() = Some(spellings);
    }

    /// Counts a piece of the answer until the client has taken it.
    pub(super) fn sent(&self, piece: Bytes) -> Bytes {
        if !self.is_http_2 || piece.is_empty() {
            return piece;
        }
        self.known.untaken.fetch_add(1, Ordering::Relaxed);
        Bytes::from_owner(Untaken { piece, known: self.known.clone() })
    }
}

impl Drop for AtWork {
    fn drop(&mut self) {
        self.known.is_unflushed.store(true, Ordering::Relaxed);
        self.known.requests.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A piece that the client has not taken yet. The library drops it when it is written.
struct Untaken {
    piece: Bytes,
    known: Arc<Known>,
}

impl AsRef<[u8]> for Untaken {
    fn as_ref(&self) -> &[u8] {
        &self.piece
    }
}

impl Drop for Untaken {
    fn drop(&mut self) {
        self.known.untaken.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_has_a_seat_even_if_another_has_taken_all_shared_ones() {
        let (shared, [greedy, other]) = (Arc::new(Semaphore::new(1)), <[InWork; 2]>::default());
        let seat = |connection: &InWork| futures_util::FutureExt::now_or_never(connection.begin(true).seat(&shared));
        let seats = [&greedy, &greedy, &greedy, &other].map(seat);
        assert_eq!(seats.map(|seat| seat.is_some()), [true, true, false, true]);
        assert!(seat(&greedy).is_some());
    }

    #[test]
    fn pieces_are_untaken_until_they_are_dropped() {
        let in_work = InWork::default();
        let (first, second) = (in_work.begin(false), in_work.begin(true));
        let piece = first.sent("a".into());
        assert!(!in_work.is_untaken() && !in_work.is_none());
        let other = second.sent("b".into());
        drop((first, second));
        assert!(in_work.is_untaken() && in_work.is_none() && (&piece[..], &other[..]) == (b"a", b"b"));
        drop(other);
        assert!(!in_work.is_untaken() && !in_work.is_let_in());
        in_work.begin(true).let_in();
        assert!(in_work.is_let_in());
    }
}
