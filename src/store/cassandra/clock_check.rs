//! Tells whether the wall clock of this server agrees with the clocks of the database. Other servers rely on that.
//!
//! The nodes are asked only now and then. In between, their time is reckoned with the clock that never jumps. So a jump
//! of the wall clock shows at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use super::clock::Clock;
use super::database::{ClockReading, Database, DatabaseError};
use crate::support::sorting::DynSort;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;
use crate::support::wall_clock;

/// How often the nodes are asked in a row, while none of their answers tells the time exactly.
const ATTEMPTS_MAX: usize = 5;

pub(super) struct ClockCheck {
    clock: Arc<dyn Clock>,
    skew_max: Duration,
    /// The time of the nodes when [`Clock::passed`] was zero, in microseconds.
    origin_us: AtomicI64,
    /// What the log has last said.
    was_right: AtomicBool,
    /// The nodes that answered the last time.
    nodes: AtomicU64,
}

/// The time of the wall clock when [`Clock::passed`] was zero, in microseconds: at least, and at most. The two differ
/// if the thread is interrupted between the clocks.
fn origin_of(clock: &dyn Clock) -> (i64, i64) {
    let (before, wall, after) = (clock.passed(), clock.wall().0.cast_signed(), clock.passed());
    (wall - micros(after), wall - micros(before))
}

fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

impl ClockCheck {
    /// The wall clock counts as right until the nodes say otherwise.
    pub(super) fn new(clock: Arc<dyn Clock>, skew_max: Duration) -> Self {
        let origin_us = AtomicI64::new(origin_of(&*clock).0);
        Self { clock, skew_max, origin_us, was_right: AtomicBool::new(true), nodes: AtomicU64::new(0) }
    }

    /// How far the wall clock is behind the nodes, in microseconds.
    fn behind_us(&self) -> i64 {
        let (origin, (least, most)) = (self.origin_us.load(Ordering::Acquire), origin_of(&*self.clock));
        origin - origin.max(least).min(most)
    }

    /// If two servers are this close to the same nodes, they are close enough to each other.
    pub(super) fn is_right(&self) -> bool {
        self.behind_us().abs() <= micros(self.skew_max * 2 / 5) && !wall_clock::is_in_doubt()
    }

    /// Asks the nodes for their time.
    pub(super) async fn compare(&self, database: &dyn Database) -> Result<(), DatabaseError> {
        for _ in 0..ATTEMPTS_MAX {
            let before = origin_of(&*self.clock);
            let readings = database.clocks().await?;
            self.nodes.store(readings.len() as u64, Ordering::Relaxed);
            if readings.is_empty() || self.learn(before, &readings) {
                break;
            }
        }
        let is_right = self.is_right();
        if self.was_right.swap(is_right, Ordering::AcqRel) != is_right {
            let behind_us = self.behind_us();
            match is_right {
                true => tracing::info!("the clock is back in sync with the cluster"),
                false => tracing::error!(
                    behind_us,
                    "the clock is out of sync with the cluster; writes are refused until it is corrected"
                ),
            }
        }
        Ok(())
    }

    /// Takes the median of some readings, and returns whether it is exact. `before` is from before they were asked for.
    fn learn(&self, before: (i64, i64), readings: &[ClockReading]) -> bool {
        let after = origin_of(&*self.clock);
        if before.1.max(after.1) - before.0.min(after.0) > micros(self.skew_max / 10) {
            // The readings refer to the wall clock, which may have jumped among them.
            return false;
        }
        let is_quick = |reading: &&ClockReading| reading.round_trip < self.skew_max / 4;
        let mut ahead: Vec<i64> = readings.iter().filter(is_quick).map(|reading| reading.ahead_us).collect();
        let is_exact = !ahead.is_empty();
        if !is_exact {
            // A slow answer changes what is believed only as far as it proves it wrong.
            let believed = self.behind_us();
            ahead.extend(readings.iter().map(|&ClockReading { ahead_us, round_trip }| {
                believed.clamp(ahead_us - micros(round_trip / 2), ahead_us + micros(round_trip / 2))
            }));
        }
        ahead.dyn_sort();
        self.origin_us.store(after.0 + ahead[ahead.len() / 2], Ordering::Release);
        is_exact
    }

    /// The number of nodes, and the difference to their clocks.
    pub(super) fn measures(&self) -> [Measure; 2] {
        let offset = Duration::from_micros(self.behind_us().unsigned_abs());
        [
            Measure::new(&metrics::CASSANDRA_NODES, self.nodes.load(Ordering::Relaxed)),
            Measure::new(&metrics::CASSANDRA_CLOCK_OFFSET, offset.as_secs_f64()),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::dot::Time;

    /// A clock that stands still unless the test moves it. Both values are in milliseconds.
    #[derive(Default)]
    struct Hands {
        passed: AtomicU64,
        ahead: AtomicI64,
    }

    impl Clock for Hands {
        fn wall(&self) -> Time {
            let ms = 1_000_000 + self.passed.load(Ordering::Relaxed).cast_signed() + self.ahead.load(Ordering::Relaxed);
            Time(ms.cast_unsigned() * 1000)
        }

        fn passed(&self) -> Duration {
            Duration::from_millis(self.passed.load(Ordering::Relaxed))
        }
    }

    fn new_check() -> (Arc<Hands>, ClockCheck) {
        let hands = Arc::new(Hands::default());
        (hands.clone(), ClockCheck::new(hands, Duration::from_millis(250)))
    }

    fn reading(ahead_ms: i64, round_trip_ms: u64) -> ClockReading {
        ClockReading { ahead_us: ahead_ms * 1000, round_trip: Duration::from_millis(round_trip_ms) }
    }

    #[test]
    fn a_jump_of_the_wall_clock_shows_before_the_nodes_are_asked_again() {
        let (hands, check) = new_check();
        assert!(check.learn(origin_of(&*hands), &[reading(-30, 1)]));
        hands.passed.store(2_000, Ordering::Relaxed);
        for (ahead, is_right) in [(0, true), (70, true), (71, false), (-130, true), (-131, false), (0, true)] {
            hands.ahead.store(ahead, Ordering::Relaxed);
            assert_eq!(check.is_right(), is_right, "{ahead}");
        }
    }

    #[test]
    fn a_wrong_clock_is_found_although_the_nodes_answer_slowly() {
        let (hands, check) = new_check();
        for (readings, is_right) in [
            (&[reading(300, 800)][..], true),
            (&[reading(200, 100)], false),
            (&[reading(0, 800)], false),
            (&[reading(2_000, 100), reading(2_000, 100), reading(5, 2)], true),
        ] {
            check.learn(origin_of(&*hands), readings);
            assert_eq!(check.is_right(), is_right, "{readings:?}");
        }
    }

    #[test]
    fn readings_from_before_a_jump_do_not_approve_it() {
        let (hands, check) = new_check();
        let before = origin_of(&*hands);
        hands.ahead.store(200, Ordering::Relaxed);
        assert!(!check.learn(before, &[reading(0, 1)]));
        assert!(!check.is_right());
    }
}
