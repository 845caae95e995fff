//! Lets a client that changes servers find its own changes of bucket types, properties and users.
//!
//! A server begins a request only if it has checked the version of the records less than [`TRUSTED_FOR`] ago. A change is
//! acknowledged only when it is older than that. This needs clocks with the same rate, but not with the same time.

use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

const TRUSTED_FOR: Duration = Duration::from_millis(100);
/// How often a server without requests checks.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Requests wait for a check, or for the records, at most until this has taken so long. Then they go by the old records.
const PATIENCE: Duration = Duration::from_secs(1);

/// The times of the checks.
pub(super) struct Checks {
    state: watch::Sender<State>,
    is_wanted: Notify,
}

#[derive(Clone, Copy)]
struct State {
    /// When the last check that was answered began.
    answered: Instant,
    /// When the first check after it began.
    unanswered: Option<Instant>,
    /// When this server learnt of the present version.
    noticed: Instant,
}

impl Checks {
    /// The caller must read the records before the first request.
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self {
            state: watch::Sender::new(State { answered: now, unanswered: None, noticed: now }),
            is_wanted: Notify::new(),
        }
    }

    /// Waits until a check is due, after one that began at `last`. Returns the time at which this one begins.
    pub(super) async fn next(&self, last: Instant) -> Instant {
        // Requests may be waiting for a check that has failed.
        if self.state.borrow().unanswered.is_none_or(|since| since.elapsed() > PATIENCE) {
            drop(timeout_at(last + IDLE_INTERVAL, self.is_wanted.notified()).await);
        }
        sleep_until(last + TRUSTED_FOR / 2).await;
        let now = Instant::now();
        self.state.send_modify(|state| _ = state.unanswered.get_or_insert(now));
        now
    }

    /// Notes the answer to a check, after its version has been noted.
    pub(super) fn answered(&self, began: Instant) {
        self.state.send_modify(|state| (state.answered, state.unanswered) = (began, None));
    }

    pub(super) fn note_new_version(&self) {
        self.state.send_modify(|state| state.noticed = Instant::now());
    }

    /// Waits until a request may begin. A busy server checks in advance, so its requests do not wait.
    pub(super) async fn await_recent(&self) {
        let (now, state) = (Instant::now(), *self.state.borrow());
        if now > state.answered + TRUSTED_FOR / 2 {
            self.is_wanted.notify_one();
        }
        let is_recent = |state: &State| now <= state.answered + TRUSTED_FOR;
        let deadline = state.unanswered.unwrap_or(now) + PATIENCE;
        if !is_recent(&state) && now < deadline {
            drop(timeout_at(deadline, self.state.subscribe().wait_for(is_recent)).await);
        }
    }

    /// The time until which a request waits for the records of the present version.
    pub(super) fn reload_deadline(&self) -> Instant {
        self.state.borrow().noticed + PATIENCE
    }

    /// Waits until no server trusts a check from before the present version.
    pub(super) async fn outlast(&self) {
        let noticed = self.state.borrow().noticed;
        // The hundredth is for clocks that run at different rates.
        sleep_until(noticed + TRUSTED_FOR + TRUSTED_FOR / 100).await;
    }
}
