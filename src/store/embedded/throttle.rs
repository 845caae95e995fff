//! The throttle limits writes while merges are behind.
//!
//! Each flush makes a run of new tables, and merges join these runs. If there are too many runs, nothing is flushed
//! until a merge has ended. Once memory is full, all writers would then wait for seconds. So writes are slowed down
//! before that. If the number of runs still rises, they are slowed down more.

use std::time::{Duration, Instant};

/// From this number of runs on, merges are behind, and background work adds as few runs as it can.
pub(super) const RUNS_BEHIND: usize = 16;
/// From this number of runs on, merges do not rest.
pub(super) const RUNS_PRESSING: usize = 24;
/// Up to this number of runs, writes are not slowed down.
pub(super) const FREE_RUNS: usize = 36;
/// With this number of runs, nothing is flushed, because a look-up searches each of them.
pub(super) const RUNS_MAX: usize = 48;

/// The least time between two flushes for backups, checkpoints or exports, with so many runs.
pub(super) fn copy_interval(runs: usize) -> Duration {
    Duration::from_millis(200 * runs as u64)
}

// The rate changes by these factors at each measurement: by the first one if there are more runs than before, and by
// the second one if there are fewer.
const SLOWER: f64 = 0.95;
const FASTER: f64 = 1.15;
/// The factor if the number of runs has nearly reached its limit.
const MUCH_SLOWER: f64 = 0.5;
/// The lowest rate, in bytes per second.
const RATE_MIN: f64 = 1024.0 * 1024.0;

/// The limit on the bytes of writes per second.
#[derive(Default)]
pub(super) struct Throttle {
    rate: Option<f64>,
    runs: usize,
}

impl Throttle {
    /// Updates the limit with the number of runs, and with the bytes that came per second. Returns the new limit in
    /// bytes per second. `None` if there is no limit.
    pub(super) fn look(&mut self, runs: usize, came_per_second: f64) -> Option<u64> {
        let before = std::mem::replace(&mut self.runs, runs);
        if runs <= FREE_RUNS {
            self.rate = None;
            return None;
        }
        // A start may find many runs before any write has come. Then there is no rate to begin with.
        let rate = self.rate.or_else(|| (came_per_second > 0.0).then_some(came_per_second))?;
        let change = match runs {
            _ if runs + 1 >= RUNS_MAX => MUCH_SLOWER,
            _ if runs > before => SLOWER,
            _ if runs < before => FASTER,
            _ => 1.0,
        };
        // If fewer bytes came than were allowed, the rate was never tested. So the limit is based on the bytes that
        // came.
        let rate = (rate.min(came_per_second.max(RATE_MIN) * FASTER) * change).max(RATE_MIN);
        self.rate = Some(rate);
        Some(rate as u64)
    }
}

/// Measures the bytes of writes per second.
pub(super) struct Inflow {
    looked_at: Instant,
    admitted: u64,
    came_per_second: f64,
}

/// The shortest time for a measurement. Without it, the second of two quick calls would find no writes at all.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(100);

impl Inflow {
    /// Starts to measure at `now`.
    pub(super) fn new(now: Instant) -> Self {
        Self { looked_at: now, admitted: 0, came_per_second: 0.0 }
    }

    /// Takes the bytes of all writes since the start. Returns the bytes per second.
    pub(super) fn look(&mut self, now: Instant, admitted: u64) -> f64 {
        let since = now.saturating_duration_since(self.looked_at);
        if since >= LOOK_INTERVAL_MIN {
            let came_per_second = (admitted - self.admitted) as f64 / since.as_secs_f64();
            *self = Self { looked_at: now, admitted, came_per_second };
        }
        self.came_per_second
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_tables_slow_nobody_down() {
        let mut throttle = Throttle::default();
        assert_eq!((0..=FREE_RUNS).find_map(|runs| throttle.look(runs, 1e9)), None);
    }

    #[test]
    fn writes_slow_down_while_tables_grow_in_number_and_recover() {
        let mut throttle = Throttle::default();
        // In each round, as many bytes come as are allowed.
        let mut came = 1e8;
        let mut rates = Vec::new();
        for runs in [1, 2, 3, 4, 3, 2, 1].map(|over| FREE_RUNS + over) {
            let rate = throttle.look(runs, came).unwrap();
            came = rate as f64;
            rates.push(rate);
        }
        assert!(rates.windows(2).take(3).all(|pair| pair[1] < pair[0]), "{rates:?}");
        assert!(rates.windows(2).skip(3).all(|pair| pair[1] > pair[0]), "{rates:?}");
        assert_eq!(throttle.look(FREE_RUNS, came), None);
    }

    #[test]
    fn something_may_always_come() {
        let mut throttle = Throttle::default();
        throttle.look(RUNS_MAX, 1e8).unwrap();
        let least = (0..100).map(|_| throttle.look(RUNS_MAX, 0.0).unwrap()).min();
        assert_eq!(least, Some(RATE_MIN as u64));
    }

    #[test]
    fn a_start_that_finds_many_tables_slows_nobody_down_before_anything_came() {
        let mut throttle = Throttle::default();
        assert_eq!(throttle.look(FREE_RUNS + 1, 0.0), None);
        assert!(throttle.look(FREE_RUNS + 2, 1e8).unwrap() > 80_000_000);
    }

    #[test]
    fn two_looks_right_after_each_other_do_not_find_that_nothing_came() {
        let begun = Instant::now();
        let mut inflow = Inflow::new(begun);
        assert_eq!(inflow.look(begun + Duration::from_secs(2), 2_000), 1_000.0);
        assert_eq!(inflow.look(begun + Duration::from_millis(2_001), 2_000), 1_000.0);
        assert_eq!(inflow.look(begun + Duration::from_secs(4), 2_000), 0.0);
    }
}
