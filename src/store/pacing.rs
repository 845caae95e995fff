//! The one rule for background work: flushes, compactions, the deletion of files, backups, exports, the sweep,
//! expiry and reaping.
//!
//! 1. After each piece of work, a job rests in proportion to the time that the piece took. Its *slack* scales the rest:
//!    it is 1 if the job can wait, and falls to 0 as clients come closer to waiting for the job. Compactions,
//!    backups, exports and the sweep do not rest while the server is [idle](activity).
//! 2. A job that removes data writes itself, so it also holds back while the store is
//!    [pressed](super::write_budget::WriteBudget::is_pressed).
//! 3. Removals must keep up with writers. So a job neither rests for its removals nor holds back while it has removed
//!    less than twice what clients have written meanwhile.

use std::time::Duration;
use std::{mem, thread};

use tokio::time::Instant;

use crate::support::activity;

/// With full slack, a job rests this many times as long as it works.
const REST_TIMES: f64 = 3.0;
/// The greatest slack of a job that somebody waits for. It rests as long as it works.
pub(crate) const SLACK_IF_AWAITED: f64 = 1.0 / REST_TIMES;
/// Shorter rests are added up.
const REST_MIN: Duration = Duration::from_micros(300);
/// A piece that took very long has mostly waited. And a job must soon notice that it is to end.
const REST_MAX: Duration = Duration::from_millis(500);
/// The size of a piece for jobs that write tables, in bytes. It takes about a millisecond.
const PIECE_BYTES: usize = 128 * 1024;
/// Each row takes as long as so many bytes, besides its own.
const ROW_BYTES: usize = 256;

/// The interval at which a job that holds back looks at the store.
pub(crate) const HOLD_INTERVAL: Duration = Duration::from_millis(10);
/// The removals that each write of a client earns. With more than one, a job also catches up.
const REMOVALS_PER_WRITE: i64 = 2;
/// This bounds the burst of removals that follows a burst of writes.
const REMOVALS_OWED_MAX: i64 = 16 * 1024;

/// The slack of a job whose backlog makes clients wait soon after it has reached `pressing`.
pub(crate) fn slack(backlog: usize, pressing: usize) -> f64 {
    pressing.saturating_sub(backlog) as f64 / pressing.max(1) as f64
}

/// Paces one job.
pub(crate) struct Pacer {
    begun: Instant,
    bytes: usize,
    rest: Duration,
}

impl Pacer {
    /// Begins the first piece of work.
    pub(crate) fn begin() -> Self {
        Self { begun: Instant::now(), bytes: 0, rest: Duration::ZERO }
    }

    /// Counts the work for a row. At the end of a piece, the thread rests.
    pub(crate) fn note(&mut self, bytes: usize, slack: impl FnOnce() -> f64) {
        self.bytes += ROW_BYTES + bytes;
        if self.bytes >= PIECE_BYTES {
            self.rest_thread(slack());
        }
    }

    /// Ends a piece, rests, and begins the next one.
    pub(crate) fn rest_thread(&mut self, slack: f64) {
        thread::sleep(self.end_piece(slack));
        self.begun = Instant::now();
    }

    /// Rests without blocking the thread.
    pub(crate) async fn rest(&mut self, slack: f64) {
        match self.end_piece(slack) {
            Duration::ZERO => tokio::task::yield_now().await,
            rest => tokio::time::sleep(rest).await,
        }
        self.begun = Instant::now();
    }

    /// Rests unless the server is idle, and then awaits the output of the piece, which does not count as work.
    pub(crate) async fn rest_before<T>(&mut self, slack: f64, output: impl Future<Output = T>) -> T {
        self.rest(if activity::is_idle() { 0.0 } else { slack }).await;
        let result = output.await;
        self.begun = Instant::now();
        result
    }

    fn end_piece(&mut self, slack: f64) -> Duration {
        self.bytes = 0;
        self.rest += self.begun.elapsed().mul_f64(REST_TIMES * slack);
        if self.rest < REST_MIN { Duration::ZERO } else { mem::take(&mut self.rest).min(REST_MAX) }
    }
}

/// Paces a job that removes data. `written` is always a running count of what clients write, in the unit of the
/// removals.
pub(crate) struct RemovalPacer {
    pacer: Pacer,
    rests_until: Instant,
    written: u64,
    /// The removals that are needed to keep up. It is negative if the last piece has removed more.
    owed: i64,
}

impl RemovalPacer {
    pub(crate) fn begin(written: u64) -> Self {
        Self { pacer: Pacer::begin(), rests_until: Instant::now(), written, owed: 0 }
    }

    /// Ends a piece that has removed `removed` items, and has looked at `kept` others.
    pub(crate) fn end_piece(&mut self, removed: usize, kept: usize, written: u64) {
        let slack = if removed > 0 && self.is_behind(written) { kept as f64 / (removed + kept) as f64 } else { 1.0 };
        self.owed = (self.owed - removed as i64).max(-(removed as i64));
        self.rests_until = Instant::now() + self.pacer.end_piece(slack);
    }

    /// The time after which the job must ask again. With `None`, its next piece begins.
    pub(crate) fn wait(&mut self, is_pressed: bool, written: u64) -> Option<Duration> {
        let now = Instant::now();
        if now < self.rests_until {
            return Some(self.rests_until - now);
        }
        self.pacer.begun = now;
        (is_pressed && !self.is_behind(written)).then_some(HOLD_INTERVAL)
    }

    fn is_behind(&mut self, written: u64) -> bool {
        let new = written.saturating_sub(mem::replace(&mut self.written, written)).min(REMOVALS_OWED_MAX as u64);
        self.owed = (self.owed + new as i64 * REMOVALS_PER_WRITE).min(REMOVALS_OWED_MAX);
        self.owed > 0
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const WORK: Duration = Duration::from_millis(10);

    #[tokio::test(start_paused = true)]
    async fn a_job_rests_in_proportion_to_its_work_and_its_slack() {
        for (slack, rest) in [(1.0, 3 * WORK), (SLACK_IF_AWAITED, WORK), (slack(30, 24), Duration::ZERO)] {
            let mut pacer = Pacer::begin();
            advance(WORK).await;
            assert_eq!(pacer.end_piece(slack), rest);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn removals_rest_and_hold_back_beside_few_writes() {
        let mut pacer = RemovalPacer::begin(500);
        advance(WORK).await;
        pacer.end_piece(100, 0, 500);
        assert_eq!(pacer.wait(false, 510), Some(3 * WORK));
        advance(3 * WORK).await;
        assert_eq!(pacer.wait(true, 550), Some(HOLD_INTERVAL));
        assert_eq!(pacer.wait(false, 550), None);
    }

    #[tokio::test(start_paused = true)]
    async fn removals_keep_up_with_writers_in_a_store_that_is_always_pressed() {
        let (mut pacer, mut removed) = (RemovalPacer::begin(0), 0);
        for written in (0..=100_000).step_by(1000) {
            while pacer.wait(true, written).is_none() {
                advance(WORK).await;
                pacer.end_piece(100, 0, written);
                removed += 100;
            }
        }
        assert_eq!(removed, 200_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_search_rests_however_much_clients_write() {
        let mut pacer = RemovalPacer::begin(0);
        advance(WORK).await;
        pacer.end_piece(0, 100, 1_000_000);
        assert_eq!(pacer.wait(false, 2_000_000), Some(3 * WORK));
    }
}
