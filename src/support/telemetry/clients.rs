//! The open client connections and their running requests, for `ombak top`.
//!
//! Requests are recorded even while nobody is looking, because the interesting ones got stuck before that.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::registry::{self, Listed};
use super::requests::RequestKind;
use super::top::busiest;

/// An open connection. It is listed until it is dropped.
#[derive(Debug)]
pub(crate) struct Client {
    _listed: Listed,
    pub(super) protocol: &'static str,
    pub(super) peer: Option<SocketAddr>,
    connected: Instant,
    /// The [`Stamp`]s of a pipeline: the request being executed, and the oldest one that waits for durability.
    executing: AtomicU64,
    waiting: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The last user who logged in. Over HTTP and gRPC, each request may have another one.
    user: Option<Arc<str>>,
    next_id: u64,
    requests: Vec<(u64, ActiveRequest)>,
}

impl State {
    fn set_user(&mut self, user: &str) -> &Arc<str> {
        self.user.take_if(|last| **last != *user);
        self.user.get_or_insert_with(|| user.into())
    }

    fn request(&mut self, id: u64) -> Option<&mut ActiveRequest> {
        self.requests.iter_mut().find(|(other, _)| *other == id).map(|(_, request)| request)
    }
}

/// A running request.
#[derive(Clone, Debug)]
pub(super) struct ActiveRequest {
    pub(super) kind: RequestKind,
    pub(super) began: Instant,
    /// `None` stands for the user of the connection.
    pub(super) user: Option<Arc<str>>,
    pub(super) bucket: Option<String>,
    pub(super) waits_for_durability: bool,
}

/// A request's kind and start time in one word, so that a pipeline can publish both without a lock. The default stands
/// for no request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stamp(u64);

impl Stamp {
    const KIND_BITS: u32 = u16::BITS;

    fn new(kind: RequestKind, since_connected: Duration) -> Self {
        let ms = since_connected.as_secs() * 1000 + u64::from(since_connected.subsec_millis());
        Self((ms + 1) << Self::KIND_BITS | u64::from(kind.0))
    }

    fn split(self) -> Option<(RequestKind, Duration)> {
        let ms = (self.0 >> Self::KIND_BITS).checked_sub(1)?;
        Some((RequestKind(self.0 as u16), Duration::from_millis(ms)))
    }
}

impl Client {
    pub(crate) fn connect(protocol: &'static str, peer: Option<SocketAddr>) -> Arc<Self> {
        Arc::new_cyclic(|client| Self {
            _listed: registry::add(client.clone()),
            protocol,
            peer,
            connected: Instant::now(),
            executing: AtomicU64::new(0),
            waiting: AtomicU64::new(0),
            state: Mutex::default(),
        })
    }

    pub(crate) fn set_user(&self, user: &str) {
        self.state.lock().set_user(user);
    }

    pub(super) fn user(&self) -> Option<Arc<str>> {
        self.state.lock().user.clone()
    }

    /// Records the request that a pipeline starts to execute.
    #[inline]
    pub(crate) fn begin_executing(&self, kind: RequestKind, began: Instant) {
        self.executing.store(Stamp::new(kind, began.saturating_duration_since(self.connected)).0, Ordering::Relaxed);
    }

    /// Ends the execution of that request, and returns its stamp.
    #[inline]
    pub(crate) fn end_executing(&self) -> Stamp {
        // Only the connection's own task writes the stamps.
        let stamp = Stamp(self.executing.load(Ordering::Relaxed));
        self.executing.store(0, Ordering::Relaxed);
        stamp
    }

    /// Records the oldest request of a pipeline whose response waits for durability.
    #[inline]
    pub(crate) fn set_waiting(&self, stamp: Stamp) {
        self.waiting.store(stamp.0, Ordering::Relaxed);
    }

    /// Records a request that is not part of a pipeline. The protocol must limit the number of concurrent requests.
    pub(crate) fn begin(self: &Arc<Self>, kind: RequestKind, began: Instant, bucket: Option<String>) -> Running {
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        state.requests.push((id, ActiveRequest { kind, began, user: None, bucket, waits_for_durability: false }));
        Running { client: self.clone(), id }
    }

    /// Counts a request of the connection's user, if `ombak top` is running.
    #[inline]
    pub(crate) fn count_request(&self) {
        if busiest::is_on() {
            busiest::count_client(self.protocol, self.peer, self.user().as_deref());
        }
    }

    pub(super) fn requests(&self) -> Vec<ActiveRequest> {
        let state = self.state.lock();
        let stamped = [(&self.executing, false), (&self.waiting, true)];
        let stamped = stamped.into_iter().filter_map(|(stamp, waits_for_durability)| {
            let (kind, since_connected) = Stamp(stamp.load(Ordering::Relaxed)).split()?;
            let began = self.connected + since_connected;
            Some(ActiveRequest { kind, began, user: None, bucket: None, waits_for_durability })
        });
        stamped.chain(state.requests.iter().map(|(_, request)| request.clone())).collect()
    }
}

/// A request that is listed until this is dropped.
#[must_use]
#[derive(Debug)]
pub(crate) struct Running {
    client: Arc<Client>,
    id: u64,
}

impl Running {
    /// Sets the user of the request and of its connection.
    pub(crate) fn set_user(&self, user: &str) {
        let mut state = self.client.state.lock();
        let user = state.set_user(user).clone();
        if let Some(request) = state.request(self.id) {
            request.user = Some(user);
        }
    }

    pub(crate) fn wait_for_durability(&self, waits: bool) {
        if let Some(request) = self.client.state.lock().request(self.id) {
            request.waits_for_durability = waits;
        }
    }

    /// Counts the request for its client and user, if `ombak top` is running.
    pub(crate) fn count(&self) {
        if busiest::is_on() {
            let user = self.client.state.lock().request(self.id).and_then(|request| request.user.clone());
            busiest::count_client(
                self.client.protocol,
                self.client.peer,
                user.or_else(|| self.client.user()).as_deref(),
            );
        }
    }

    /// Stops listing the request. This is for requests that are meant to wait, such as watches.
    pub(crate) fn hide(&self) {
        let requests = &mut self.client.state.lock().requests;
        if let Some(at) = requests.iter().position(|(id, _)| *id == self.id) {
            requests.swap_remove(at);
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.hide();
    }
}

pub(super) fn connected() -> impl Iterator<Item = Arc<Client>> {
    registry::entries::<Weak<Client>>().into_iter().filter_map(|client| client.upgrade())
}
