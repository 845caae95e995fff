//! Faults that tests plant, to see that their checks find them. A release build has none.
//!
//! A debug build takes one from the variable `PLANTED_FAULT`: its name, and for a crash `:N` for the N-th occasion.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::process::{Signal, getpid, kill_process};

static PLANTED: LazyLock<String> = LazyLock::new(|| std::env::var("PLANTED_FAULT").unwrap_or_default());

#[cfg(test)]
thread_local! {
    /// The fault of this thread's test.
    pub(crate) static OF_TEST: std::cell::Cell<&'static str> = const { std::cell::Cell::new("") };
}

/// Whether the code must do the wrong thing of this name.
pub(crate) fn is_planted(name: &str) -> bool {
    #[cfg(test)]
    if OF_TEST.get() == name {
        return true;
    }
    cfg!(debug_assertions) && *PLANTED == name
}

/// Kills the process, if a crash is planted at this point.
pub(crate) fn crash_point(name: &str) {
    static OCCASIONS: AtomicU64 = AtomicU64::new(0);
    if cfg!(debug_assertions)
        && let Some(number) = PLANTED.strip_prefix(name).and_then(|rest| rest.strip_prefix(':'))
        && number.parse() == Ok(OCCASIONS.fetch_add(1, Ordering::Relaxed) + 1)
    {
        let _ = kill_process(getpid(), Signal::KILL);
    }
}
