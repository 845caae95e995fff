//! Whether the server is ready for requests.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};

/// The name of the check that fails while the server stops.
const STOPPING: &str = "stopping";

/// Why a store cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    pub(crate) reason: String,
    pub(crate) needs_restart: bool,
}

impl Outage {
    /// An outage that ends when the condition in `until` holds.
    pub(crate) fn temporary(cause: &str, until: &str) -> Self {
        Self { reason: format!("{cause}; {until}, the server resumes by itself"), needs_restart: false }
    }
}

/// Makes a check. The result is the problem, if there is one.
pub(crate) type Look = Box<dyn Fn() -> Option<String> + Send + Sync>;

/// The checks that say whether the server is ready. Clones share them.
#[derive(Clone)]
pub struct Health(Arc<Inner>);

struct Inner {
    checks: Vec<(&'static str, Look)>,
    /// A line for operators besides the checks.
    note: Look,
    notices: OnceLock<Box<dyn Fn() -> Vec<Notice> + Send + Sync>>,
    accepts_writes: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    staleness: OnceLock<Look>,
    is_stopping: AtomicBool,
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checked {
    /// The name of the check.
    pub(crate) name: &'static str,
    /// The problem, if there is one.
    pub(crate) problem: Option<String>,
}

/// The state of a part on which readiness does not depend.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Notice {
    pub(crate) name: String,
    pub(crate) text: String,
    pub(crate) problem: Option<String>,
}

impl Health {
    /// A server with these checks. They must not block.
    pub fn new(checks: Vec<(&'static str, Look)>) -> Self {
        Self::noting(checks, Box::new(|| None))
    }

    /// Health with these checks, and with a line for operators.
    pub(crate) fn noting(checks: Vec<(&'static str, Look)>, note: Look) -> Self {
        Self(Arc::new(Inner {
            checks,
            note,
            notices: OnceLock::new(),
            accepts_writes: OnceLock::new(),
            staleness: OnceLock::new(),
            is_stopping: AtomicBool::new(false),
        }))
    }

    pub(crate) fn note(&self) -> Option<String> {
        (self.0.note)()
    }

    /// Sets where the notices come from. Only the first call counts.
    pub(crate) fn notice_with(&self, notices: impl Fn() -> Vec<Notice> + Send + Sync + 'static) {
        self.0.notices.get_or_init(|| Box::new(notices));
    }

    /// Sets the check for whether the server's role allows writes. Only the first call has an effect.
    pub(crate) fn set_write_check(&self, accepts_writes: impl Fn() -> bool + Send + Sync + 'static) {
        self.0.accepts_writes.get_or_init(|| Box::new(accepts_writes));
    }

    /// Sets the check for whether the server's data is out of date. Only the first call has an effect.
    pub(crate) fn set_staleness_check(&self, staleness: Look) {
        self.0.staleness.get_or_init(|| staleness);
    }

    /// An additional check that fails if the server's data is out of date.
    pub(crate) fn check_freshness(&self) -> Checked {
        Checked { name: "fresh", problem: self.0.staleness.get().and_then(|staleness| staleness()) }
    }

    /// Whether the server is ready, and its role allows writes.
    pub(crate) fn is_writable(&self) -> bool {
        self.is_ready() && self.0.accepts_writes.get().is_none_or(|accepts_writes| accepts_writes())
    }

    pub(crate) fn notices(&self) -> Vec<Notice> {
        self.0.notices.get().map(|notices| notices()).unwrap_or_default()
    }

    /// Notes that the server is about to stop. From now on it is not ready. Returns whether this is the first call.
    pub(crate) fn stop(&self) -> bool {
        !self.0.is_stopping.swap(true, Ordering::Relaxed)
    }

    /// The results of all checks.
    pub(crate) fn check(&self) -> Vec<Checked> {
        let is_stopping = self.0.is_stopping.load(Ordering::Relaxed);
        let stopping =
            Checked { name: STOPPING, problem: is_stopping.then(|| "the server is about to stop".to_owned()) };
        let checked = self.0.checks.iter().map(|(name, look)| Checked { name, problem: look() });
        checked.chain([stopping]).collect()
    }

    /// Whether all checks pass.
    pub(crate) fn is_ready(&self) -> bool {
        self.check().iter().all(|checked| checked.problem.is_none())
    }
}

/// A server that is ready until it stops.
impl Default for Health {
    fn default() -> Self {
        Self::new(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_ready_while_all_checks_pass() {
        let has_failed = Arc::new(AtomicBool::new(false));
        let look = has_failed.clone();
        let store: Look = Box::new(move || look.load(Ordering::Relaxed).then(|| "it burns".to_owned()));
        let health = Health::new(vec![("store", store)]);
        assert!(health.is_ready());
        has_failed.store(true, Ordering::Relaxed);
        assert_eq!(health.check()[0], Checked { name: "store", problem: Some("it burns".to_owned()) });
        assert!(!health.is_ready());
        has_failed.store(false, Ordering::Relaxed);
        health.stop();
        assert!(!health.is_ready());
    }
}
