//! Polling for a condition, with a timeout.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// After this time, a server that does not answer fails the test.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// The result of checking a condition once. `true`, `Some` and `Ok` end the wait.
pub trait Check {
    type Value;

    /// The error describes the current state, and may be empty.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Check for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Check for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Display> Check for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| error.to_string())
    }
}

/// Polls `condition` until it holds, and returns its value. After [`PATIENCE`], the test fails with a message that
/// contains `what` and the condition's last error.
#[track_caller]
pub fn wait_until<C: Check>(what: &str, mut condition: impl FnMut() -> C) -> C::Value {
    let began = Instant::now();
    loop {
        let checked = Instant::now();
        match condition().into_result() {
            Ok(value) => return value,
            Err(state) => assert!(began.elapsed() < PATIENCE, "timed out waiting until {what}\n{state}"),
        }
        // A long wait polls less often. So does a slow condition, which usually starts a process.
        let pause_max = (checked.elapsed() * 4).clamp(Duration::from_millis(100), Duration::from_millis(400));
        let pause = (began.elapsed() / 4).max(checked.elapsed() * 2);
        std::thread::sleep(pause.clamp(Duration::from_millis(2), pause_max));
    }
}

/// For tests of a timer, whose preparation must finish before that timer expires. Calls `prepare` with a timeout in
/// milliseconds, and with longer ones for as long as it returns `None`.
#[track_caller]
pub fn with_sufficient_timeout<T>(prepare: impl FnMut(u64) -> Option<T>) -> T {
    [3000, 9000, 27_000].into_iter().find_map(prepare).expect("the preparation failed with every timeout")
}

/// Runs a future inside a condition of [`wait_until`]. The test must use a multi-threaded runtime.
pub fn block_on<F: Future>(future: F) -> F::Output {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(future))
}
