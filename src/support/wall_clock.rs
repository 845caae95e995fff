//! The time of day, protected against jumps of the system's clock (`docs/internals/expiry-design.md#a-wrong-clock`).
//!
//! A clock's *origin* is its time minus that of the monotonic clock. The origin changes only when the clock is set.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::telemetry::clock::passed;
use super::telemetry::health::Notice;
use super::telemetry::measure::Measure;
use super::telemetry::metrics;

/// Smaller jumps are followed at once.
pub(crate) const JUMP_MIN: Duration = Duration::from_secs(10);
/// An actor whose times are further ahead of the clock is replaced. Restarts after crashes cause smaller leads.
pub(crate) const ACTOR_LEAD_MAX: Duration = Duration::from_secs(60);
/// A jump is followed once it has lasted this long.
const DOUBT_TIME: Duration = Duration::from_secs(30);
/// After that, removals ignore a jump forward for this long.
const CAUTION_TIME: Duration = Duration::from_secs(3600);
/// Readings whose origins differ by less than this need no lock.
const SAME_ORIGIN_US: u64 = 1_000_000;

static JUMPS: LazyLock<Mutex<Jumps>> = LazyLock::new(|| Mutex::new(Jumps::new(Reading::take().origin_us)));
/// The followed origin. While a jump is in doubt, no reading matches it.
static ORIGIN_US: AtomicI64 = AtomicI64::new(i64::MIN);
static HAS_LEAD: AtomicBool = AtomicBool::new(false);

/// The time since 1970. While a jump is [in doubt](is_in_doubt), the time continues as if there had been no jump.
pub(crate) fn now() -> Duration {
    let reading = Reading::take();
    time_of(if reading.is_steady() { reading.origin_us } else { observe().origin_us }, reading.passed)
}

pub(crate) fn system_time() -> SystemTime {
    UNIX_EPOCH + now()
}

/// Whether the clock has made a large jump that is too recent to be believed.
pub(crate) fn is_in_doubt() -> bool {
    !Reading::take().is_steady() && observe().pending.is_some()
}

/// Whether work that cannot be undone may rely on [`now`]. If so, the time follows no jump within the next 30 s.
pub(crate) fn is_confirmed() -> bool {
    !is_in_doubt() && unconfirmed_lead().is_zero()
}

/// The recent jumps forward.
pub(crate) fn unconfirmed_lead() -> Duration {
    if HAS_LEAD.load(Ordering::Relaxed) { observe().lead() } else { Duration::ZERO }
}

/// Reads a time, and subtracts the recent jumps forward, even if one is followed or corrected during the call.
pub(crate) fn without_lead(read: impl FnOnce() -> Duration) -> Duration {
    let lead = unconfirmed_lead();
    read().saturating_sub(lead.max(unconfirmed_lead()))
}

/// The first time after those jumps, if there are any.
pub(crate) fn unconfirmed_since() -> Option<Duration> {
    let jumps = HAS_LEAD.load(Ordering::Relaxed).then(observe).filter(|jumps| !jumps.lead().is_zero())?;
    Some(time_of(jumps.origin_us, jumps.followed_at))
}

/// The text that [`resume`] needs, while there is a jump that is not confirmed.
pub(crate) fn unconfirmed_state() -> Option<String> {
    let jumps = observe();
    let Jumps { origin_us, trusted_us, followed_at, .. } = *jumps;
    let is_unconfirmed = jumps.pending.is_some() || !jumps.lead().is_zero();
    // Rounding hides the jitter of readings.
    is_unconfirmed.then(|| format!("{} {} {}", origin_us / 1000, trusted_us / 1000, followed_at.as_millis()))
}

/// Continues where another process on this machine has stopped.
pub(crate) fn resume(state: &str) -> Option<()> {
    let numbers: Vec<i64> =
        state.split(' ').map(|ms| ms.parse::<i64>().ok()?.checked_mul(1000)).collect::<Option<_>>()?;
    let [origin_us, trusted_us, followed_us] = numbers[..] else { return None };
    let followed_at = Duration::from_micros(followed_us.try_into().ok()?);
    *JUMPS.lock().unwrap_or_else(PoisonError::into_inner) = Jumps { origin_us, trusted_us, pending: None, followed_at };
    drop(observe());
    Some(())
}

pub(crate) fn measure() -> Measure {
    Measure::new(&metrics::CLOCK_JUMP, observe().unconfirmed_jump().as_secs())
}

pub(crate) fn notice() -> Option<Notice> {
    let jumps = observe();
    let problem = match jumps.pending {
        Some(_) => "requests for objects that can expire fail until the new time has lasted for 30 s",
        None if jumps.lead().is_zero() => return None,
        None => "check the time: expired objects and old backups are removed by the new time an hour after the jump",
    };
    let is_back = jumps.pending.is_some_and(|pending| pending.origin_us < jumps.trusted_us);
    let text = format!("jumped {} by {}", if is_back { "back" } else { "forward" }, shown(jumps.unconfirmed_jump()));
    Some(Notice { name: "clock".to_owned(), text, problem: Some(problem.to_owned()) })
}

#[cold]
fn observe() -> MutexGuard<'static, Jumps> {
    let mut jumps = JUMPS.lock().unwrap_or_else(PoisonError::into_inner);
    // The caller may have been paused between the two clocks of its own reading.
    jumps.observe(Reading::take());
    HAS_LEAD.store(!jumps.lead().is_zero(), Ordering::Relaxed);
    ORIGIN_US.store(if jumps.pending.is_some() { i64::MIN } else { jumps.origin_us }, Ordering::Relaxed);
    jumps
}

fn time_of(origin_us: i64, passed: Duration) -> Duration {
    Duration::from_micros((origin_us + micros(passed)).try_into().unwrap_or_default())
}

fn micros(duration: Duration) -> i64 {
    duration.as_secs().cast_signed() * 1_000_000 + i64::from(duration.subsec_micros())
}

fn distance(origin_us: i64, other_us: i64) -> Duration {
    Duration::from_micros(origin_us.abs_diff(other_us))
}

fn shown(jump: Duration) -> humantime::FormattedDuration {
    humantime::format_duration(Duration::from_secs(jump.as_secs_f64().round() as u64))
}

#[derive(Clone, Copy)]
struct Reading {
    origin_us: i64,
    passed: Duration,
}

impl Reading {
    #[inline]
    fn take() -> Self {
        let wall = UNIX_EPOCH.elapsed().unwrap_or_default();
        let passed = passed();
        Self { origin_us: micros(wall) - micros(passed), passed }
    }

    fn is_steady(self) -> bool {
        self.origin_us.abs_diff(ORIGIN_US.load(Ordering::Relaxed)) < SAME_ORIGIN_US
    }
}

struct Jumps {
    /// The origin that [`now`] follows.
    origin_us: i64,
    /// The origin before the recent jumps forward.
    trusted_us: i64,
    /// The first reading after a jump that is in doubt.
    pending: Option<Reading>,
    /// When the last large jump was followed.
    followed_at: Duration,
}

impl Jumps {
    fn new(origin_us: i64) -> Self {
        Self { origin_us, trusted_us: origin_us, pending: None, followed_at: Duration::ZERO }
    }

    fn lead(&self) -> Duration {
        distance(self.origin_us, self.trusted_us)
    }

    fn unconfirmed_jump(&self) -> Duration {
        distance(self.pending.map_or(self.origin_us, |pending| pending.origin_us), self.trusted_us)
    }

    fn observe(&mut self, reading: Reading) {
        let Reading { origin_us, passed } = reading;
        let is_near = |other_us: i64| distance(origin_us, other_us) <= JUMP_MIN;
        if passed >= self.followed_at + CAUTION_TIME {
            self.trusted_us = self.origin_us;
        }
        if is_near(self.trusted_us) || is_near(self.origin_us) {
            if self.pending.take().is_some() || !is_near(self.origin_us) {
                tracing::info!(target: "ombak::wall_clock", "the clock has been set back to its previous time");
            }
            let lead_us = if is_near(self.trusted_us) { 0 } else { self.origin_us - self.trusted_us };
            self.origin_us = origin_us;
            self.trusted_us = origin_us - lead_us;
            return;
        }
        let Some(first) = self.pending.filter(|first| is_near(first.origin_us)) else {
            let direction = if origin_us > self.origin_us { "forward" } else { "back" };
            let by = shown(distance(origin_us, self.origin_us));
            tracing::warn!(
                target: "ombak::wall_clock",
                direction, %by,
                "the clock has jumped; requests for objects that can expire fail for up to 30 s"
            );
            self.pending = Some(reading);
            return;
        };
        if passed >= first.passed + DOUBT_TIME {
            tracing::info!(target: "ombak::wall_clock", "the clock has kept its new time, which is used from now on");
            *self = Self { origin_us, trusted_us: self.trusted_us.min(origin_us), pending: None, followed_at: passed };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step is the monotonic time and the clock's origin, and then the followed origin, whether a jump is in doubt,
    /// and the lead. All are in seconds.
    fn check(steps: &[(u64, i64, (i64, bool, u64))]) {
        let mut jumps = Jumps::new(0);
        for &(passed, origin, expected) in steps {
            jumps.observe(Reading { origin_us: origin * 1_000_000, passed: Duration::from_secs(passed) });
            let found = (jumps.origin_us / 1_000_000, jumps.pending.is_some(), jumps.lead().as_secs());
            assert_eq!(found, expected, "after {passed} s");
        }
    }

    #[test]
    fn a_small_jump_is_followed_and_a_brief_one_is_ignored() {
        check(&[(1, 9, (9, false, 0)), (2, 500, (9, true, 0)), (31, -500, (9, true, 0)), (40, 9, (9, false, 0))]);
    }

    #[test]
    fn a_lasting_jump_forward_is_followed_at_first_without_removals() {
        check(&[
            (10, 500, (0, true, 0)),
            (39, 500, (0, true, 0)),
            (40, 500, (500, false, 500)),
            (3639, 502, (502, false, 500)),
            (3640, 502, (502, false, 0)),
        ]);
    }

    #[test]
    fn the_correction_of_a_followed_jump_is_believed_at_once() {
        check(&[(10, 500, (0, true, 0)), (40, 500, (500, false, 500)), (900, 1, (1, false, 0))]);
    }

    #[test]
    fn a_lasting_jump_back_is_followed() {
        check(&[(10, -500, (0, true, 0)), (40, -500, (-500, false, 0)), (50, 0, (-500, true, 0))]);
    }
}
