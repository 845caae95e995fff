//! The clocks of a server.

use std::time::{Duration, SystemTime};

use crate::domain::dot::Time;
use crate::support::telemetry::clock;

/// The clocks of a server. Tests have their own.
pub trait Clock: Send + Sync + 'static {
    /// The wall clock, in microseconds since 1970. It may jump, even backwards.
    fn wall(&self) -> Time;

    /// The time since a fixed moment. It never goes back. On Linux, it includes the time while the machine is
    /// suspended.
    fn passed(&self) -> Duration;
}

/// The clocks of the machine.
pub struct SystemClock;

impl Clock for SystemClock {
    fn wall(&self) -> Time {
        Time::of(SystemTime::now())
    }

    fn passed(&self) -> Duration {
        clock::passed()
    }
}

/// The time after a duration.
pub(super) fn later(time: Time, by: Duration) -> Time {
    Time(time.0.saturating_add(micros(by)))
}

/// The time before a duration.
pub(super) fn earlier(time: Time, by: Duration) -> Time {
    Time(time.0.saturating_sub(micros(by)))
}

/// The duration between two times. It is 0 if `to` is before `from`.
pub(super) fn until(from: Time, to: Time) -> Duration {
    Duration::from_micros(to.0.saturating_sub(from.0))
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
