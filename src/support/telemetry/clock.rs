//! The clock for leases.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The time since a fixed moment. It never goes back. On Linux, it includes the time while the machine is suspended.
pub(crate) fn passed() -> Duration {
    // Other systems do not count the time while the machine is suspended. There, only the wall clock shows it.
    #[cfg(target_os = "linux")]
    const CLOCK: ClockId = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    const CLOCK: ClockId = ClockId::Monotonic;
    let now = clock_gettime(CLOCK);
    Duration::new(u64::try_from(now.tv_sec).unwrap_or_default(), u32::try_from(now.tv_nsec).unwrap_or_default())
}
