//! The time of day, protected against jumps of the system's clock (`docs/internals/expiry-design.md#a-wrong-clock`).
//!
//! A clock's *origin* is its time minus that of the monotonic clock. The origin changes only when the clock is set.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};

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
/// After that, removals ignore the jump for this long.
const CAUTION_TIME: Duration = Duration::from_secs(3600);
/// The precision of the time in the [saved state](state).
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// A longer gap between two runs counts as a jump forward, because downtime looks like a clock that is ahead.
const GAP_MIN: Duration = Duration::from_secs(5 * 60);
/// A longer gap is more likely a wrong clock than downtime.
const DOWNTIME_MAX: Duration = Duration::from_secs(30 * 86_400);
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
    observe().is_confirmed()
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

/// The time by which to judge the age of something that was `written` earlier. It leaves out later jumps forward.
pub(crate) fn now_for(written: Duration) -> Duration {
    if with_lead().is_some_and(|jumps| written >= jumps.since()) { now() } else { without_lead(now) }
}

/// The first time after the recent jumps forward, unless there are none or they are probably downtime.
pub(crate) fn suspect_since() -> Option<Duration> {
    with_lead().filter(|jumps| jumps.kind != Kind::Downtime).map(|jumps| jumps.since())
}

/// Whether the lead is only an estimate. It then delays removals, but feed tokens and idempotency keys expire on time.
pub(crate) fn is_lead_estimated() -> bool {
    with_lead().is_some_and(|jumps| jumps.kind == Kind::Estimate)
}

fn with_lead() -> Option<Jumps> {
    HAS_LEAD.load(Ordering::Relaxed).then(|| *observe()).filter(|jumps| !jumps.lead().is_zero())
}

/// The text that [`resume`] needs. It changes once a minute, and after a jump.
pub(crate) fn state() -> String {
    let Jumps { origin_us, trusted_us, followed_at, kind, .. } = *observe();
    // Rounding hides the jitter of readings.
    let [origin_ms, trusted_ms] = [origin_us, trusted_us].map(|us| us / 1_000_000 * 1000);
    let saved_ms = passed().as_millis() / SAVE_INTERVAL.as_millis() * SAVE_INTERVAL.as_millis();
    format!("{origin_ms} {trusted_ms} {} {saved_ms} {}", followed_at.as_millis(), kind as u8)
}

/// Compares the clock with the [`state`] of the last process, and with the time at which the store was last used.
pub(crate) fn resume(state: Option<&str>, is_same_boot: bool, last_use: Option<Duration>) {
    let saved = state.and_then(|state| Saved::parse(state, is_same_boot));
    let Some(resumed) = Jumps::resume(saved, last_use, Reading::take()) else { return };
    *JUMPS.lock() = resumed;
    let lead = observe().lead();
    if !lead.is_zero() {
        tracing::info!(by = %shown(lead),
            "the clock is ahead of the last known time, so expired data is kept for up to an hour"
        );
    }
}

pub(crate) fn measure() -> Measure {
    let jumps = *observe();
    let is_reported = jumps.pending.is_some() || jumps.kind == Kind::Jump;
    Measure::new(&metrics::CLOCK_JUMP, if is_reported { jumps.unconfirmed_jump().as_secs() } else { 0 })
}

pub(crate) fn notice() -> Option<Notice> {
    let jumps = *observe();
    let (name, by) = ("clock".to_owned(), shown(jumps.unconfirmed_jump()));
    let problem = match jumps.pending {
        Some(_) => "requests for objects that can expire fail until the new time has lasted for 30 s",
        None if jumps.lead().is_zero() => return None,
        None if jumps.kind != Kind::Jump => {
            let text = format!("is {by} past the last known time, so expired data is kept for up to an hour");
            return Some(Notice { name, text, problem: None });
        }
        None => "check the time: expired objects and old backups are removed by the new time an hour after the jump",
    };
    let is_back = jumps.pending.is_some_and(|pending| pending.origin_us < jumps.trusted_us);
    let text = format!("jumped {} by {by}", if is_back { "back" } else { "forward" });
    Some(Notice { name, text, problem: Some(problem.to_owned()) })
}

#[cold]
fn observe() -> MutexGuard<'static, Jumps> {
    let mut jumps = JUMPS.lock();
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

/// What is known about the cause of a difference between the followed and the trusted time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The monotonic clock shows that the wall clock was set.
    Jump = 0,
    /// A gap between two runs that is longer than [`DOWNTIME_MAX`].
    LongGap = 1,
    /// A shorter gap. Clients can replace the objects that have expired in it.
    Downtime = 2,
    /// A long gap since the store's last use. No time was saved, so the store may merely have been idle.
    Estimate = 3,
}

/// The [`state`] of an earlier process.
#[derive(Clone, Copy)]
struct Saved {
    jumps: Jumps,
    passed: Duration,
    /// The monotonic clock starts again when the machine does.
    is_same_boot: bool,
}

impl Saved {
    fn parse(state: &str, is_same_boot: bool) -> Option<Self> {
        let mut numbers = state.split(' ').map(|number| number.parse::<i64>().ok());
        // The bound keeps sums of these times from overflowing.
        let mut next_us = || numbers.next()??.checked_mul(1000).filter(|us| us.unsigned_abs() < 1 << 60);
        let (origin_us, trusted_us, followed_at) = (next_us()?, next_us()?, time_of(next_us()?, Duration::ZERO));
        // Release 0.6.0 saved only the first three numbers.
        let passed = next_us().map_or(followed_at, |us| time_of(us, Duration::ZERO));
        let number = numbers.next().flatten();
        let kind =
            [Kind::LongGap, Kind::Downtime, Kind::Estimate].into_iter().find(|kind| Some(*kind as i64) == number);
        let jumps = Jumps { origin_us, trusted_us, pending: None, followed_at, kind: kind.unwrap_or(Kind::Jump) };
        Some(Self { jumps, passed, is_same_boot })
    }
}

#[derive(Clone, Copy)]
struct Jumps {
    /// The origin that [`now`] follows.
    origin_us: i64,
    /// The origin before the recent jumps.
    trusted_us: i64,
    /// The first reading after a jump that is in doubt.
    pending: Option<Reading>,
    /// When the last large jump was followed.
    followed_at: Duration,
    kind: Kind,
}

impl Jumps {
    fn new(origin_us: i64) -> Self {
        Self { origin_us, trusted_us: origin_us, pending: None, followed_at: Duration::ZERO, kind: Kind::Jump }
    }

    /// The state at startup, or `None` if there is no reason to doubt the clock. The clock is followed at once.
    fn resume(saved: Option<Saved>, last_use: Option<Duration>, reading: Reading) -> Option<Self> {
        let Reading { origin_us, passed } = reading;
        let now = time_of(origin_us, passed);
        let is_near = |other_us: i64| distance(origin_us, other_us) <= JUMP_MIN;
        let followed = |trusted_us, kind| Self { trusted_us, followed_at: passed, kind, ..Self::new(origin_us) };
        let after_gap = |last: Duration| {
            let kind = if now > last + DOWNTIME_MAX { Kind::LongGap } else { Kind::Downtime };
            followed(micros(last) - micros(passed), kind)
        };
        let Some(Saved { jumps, passed: saved_at, is_same_boot }) = saved else {
            return last_use
                .filter(|last| now > *last + DOWNTIME_MAX)
                .map(|last| Self { kind: Kind::Estimate, ..after_gap(last) });
        };
        // Another server has just used the store with the same time.
        if jumps.is_confirmed() && last_use.is_some_and(|last| now.abs_diff(last) <= ACTOR_LEAD_MAX) {
            return None;
        }
        if is_same_boot && !is_near(jumps.trusted_us) {
            return Some(if is_near(jumps.origin_us) { jumps } else { followed(jumps.trusted_us, Kind::Jump) });
        }
        let last = time_of(jumps.trusted_us, saved_at);
        (now > last + GAP_MIN || now + JUMP_MIN < last).then(|| after_gap(last))
    }

    fn is_confirmed(&self) -> bool {
        self.pending.is_none() && self.origin_us == self.trusted_us
    }

    fn lead(&self) -> Duration {
        distance(self.origin_us, self.trusted_us.min(self.origin_us))
    }

    /// The first time after the last large jump.
    fn since(&self) -> Duration {
        time_of(self.origin_us, self.followed_at)
    }

    fn unconfirmed_jump(&self) -> Duration {
        self.pending.map_or(self.lead(), |pending| distance(pending.origin_us, self.trusted_us))
    }

    fn observe(&mut self, reading: Reading) {
        let Reading { origin_us, passed } = reading;
        let is_near = |other_us: i64| distance(origin_us, other_us) <= JUMP_MIN;
        if passed >= self.followed_at + CAUTION_TIME {
            self.trusted_us = self.origin_us;
        }
        if is_near(self.trusted_us) || is_near(self.origin_us) {
            if self.pending.take().is_some() || !is_near(self.origin_us) {
                tracing::info!("the clock has been set back to its previous time");
            }
            let lead_us = if is_near(self.trusted_us) { 0 } else { self.origin_us - self.trusted_us };
            self.origin_us = origin_us;
            self.trusted_us = origin_us - lead_us;
            return;
        }
        let Some(first) = self.pending.filter(|first| is_near(first.origin_us)) else {
            let direction = if origin_us > self.origin_us { "forward" } else { "back" };
            let by = shown(distance(origin_us, self.origin_us));
            tracing::warn!(direction, %by,
                "the clock has jumped; requests for objects that can expire fail for up to 30 s"
            );
            self.pending = Some(reading);
            return;
        };
        if passed >= first.passed + DOUBT_TIME {
            tracing::info!("the clock has kept its new time, which is used from now on");
            *self = Self { trusted_us: self.trusted_us, followed_at: passed, ..Self::new(origin_us) };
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
    fn a_lasting_jump_back_is_followed_and_so_is_its_correction() {
        check(&[(10, -500, (0, true, 0)), (40, -500, (-500, false, 0)), (50, 0, (0, false, 0))]);
    }

    #[test]
    fn a_start_compares_the_clock_with_the_last_known_time() {
        const DAY: i64 = 86_400;
        // The last process saved the time 1000 days, 600 s after its boot. The new one starts 700 s after its boot.
        let settled = format!("{0} {0} 0 600000 0", (1000 * DAY - 600) * 1000);
        let ahead = format!("{} {} 590000 600000 0", (1365 * DAY - 600) * 1000, (1000 * DAY - 600) * 1000);
        let (settled, ahead) = (Some(&settled[..]), Some(&ahead[..]));
        // The time now and the store's last use count from the saved time. The result is the size and kind of the jump.
        for (state, is_same_boot, now, last_use, expected) in [
            (settled, true, 100, None, None),
            (settled, true, 160, None, Some((60, Kind::Jump))),
            (settled, true, 100 - DAY, None, Some((-DAY, Kind::Jump))),
            (settled, false, 160, None, None),
            (settled, false, DAY, None, Some((DAY, Kind::Downtime))),
            (settled, false, -DAY, None, Some((-DAY, Kind::Downtime))),
            (settled, false, 365 * DAY, None, Some((365 * DAY, Kind::LongGap))),
            (settled, false, 365 * DAY, Some(365 * DAY), None),
            (ahead, true, 100, None, None),
            (ahead, true, 365 * DAY + 100, Some(365 * DAY + 90), Some((365 * DAY, Kind::Jump))),
            (ahead, false, 365 * DAY, Some(365 * DAY), Some((365 * DAY, Kind::LongGap))),
            (None, false, DAY, Some(0), None),
            (Some("damaged"), true, 365 * DAY, Some(0), Some((365 * DAY, Kind::Estimate))),
        ] {
            let saved = state.and_then(|state| Saved::parse(state, is_same_boot));
            let reading = Reading { origin_us: (1000 * DAY + now - 700) * 1_000_000, passed: Duration::from_secs(700) };
            let last_use = last_use.map(|last: i64| Duration::from_secs((1000 * DAY + last).cast_unsigned()));
            let found = Jumps::resume(saved, last_use, reading);
            let found = found.map(|jumps| ((jumps.origin_us - jumps.trusted_us) / 1_000_000, jumps.kind));
            assert_eq!(found, expected, "{state:?} {is_same_boot} {now} {last_use:?}");
        }
    }
}
