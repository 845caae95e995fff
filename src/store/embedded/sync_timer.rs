//! Measures how long the committer has been waiting for the disk. A hung disk returns no error, so only this shows it.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::support::disk_reads::{self, SLOW_AFTER};
use crate::support::telemetry::health::Outage;
use crate::support::telemetry::rate_limit;

/// A sync that takes this long fails the health checks. `deploy/prometheus/alerts.yml` has the same limit.
const STALLED_AFTER: Duration = Duration::from_secs(20);
const STACK_BYTES: usize = 256 * 1024;

/// Holds the start of the current sync. That includes the write before the sync, which waits for the disk too.
#[derive(Clone, Default)]
pub(super) struct SyncTimer(Arc<Mutex<Option<Instant>>>);

impl SyncTimer {
    pub(super) fn start(&self, now: Instant) {
        *self.0.lock() = Some(now);
    }

    pub(super) fn stop(&self) {
        *self.0.lock() = None;
    }

    /// The age of the current sync, or zero.
    pub(super) fn age(&self) -> Duration {
        self.0.lock().map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// Describes the problem if the current sync has exceeded the limit.
    pub(super) fn stall(&self) -> Option<Outage> {
        let age = self.age();
        (age >= STALLED_AFTER).then(|| {
            let cause = format!("writes are stalled because a disk sync has not finished after {} s", age.as_secs());
            Outage::temporary(&cause, "when the disk responds")
        })
    }

    /// Logs slow reads, and slow and stalled syncs, until the result is dropped.
    pub(super) fn watch(&self) -> io::Result<mpsc::Sender<()>> {
        let timer = self.clone();
        let (guard, dropped) = mpsc::channel();
        thread::Builder::new().name("ombak-sync-timer".into()).stack_size(STACK_BYTES).spawn(move || {
            let mut was_stalled = false;
            // Wake up when the current sync would become slow, so that no slow sync is missed.
            let pause = || SLOW_AFTER.checked_sub(timer.age()).unwrap_or(SLOW_AFTER);
            while dropped.recv_timeout(pause()) == Err(RecvTimeoutError::Timeout) {
                was_stalled = log(timer.age(), was_stalled);
                if let Some((age, file)) = disk_reads::slow_read()
                    && let Some(suppressed) = rate_limit::admit(())
                {
                    tracing::warn!(file = %file.display(), seconds = age.as_secs(), suppressed, "a disk read is slow");
                }
            }
        })?;
        Ok(guard)
    }
}

/// Returns whether the sync is stalled.
fn log(age: Duration, was_stalled: bool) -> bool {
    let seconds = age.as_secs();
    let is_stalled = age >= STALLED_AFTER;
    if is_stalled && !was_stalled {
        tracing::error!(seconds, "a disk sync has not finished; writes are stalled and the health checks fail");
    } else if was_stalled && !is_stalled {
        tracing::info!("the disk responds again; the store is accepting writes");
    } else if (SLOW_AFTER..2 * SLOW_AFTER).contains(&age)
        && let Some(suppressed) = rate_limit::admit(())
    {
        tracing::warn!(seconds, suppressed, "a disk sync is slow");
    }
    is_stalled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unfinished_sync_beyond_the_limit_is_a_stall() {
        let timer = SyncTimer::default();
        timer.start(Instant::now() - SLOW_AFTER);
        assert_eq!(timer.stall(), None);
        timer.start(Instant::now() - STALLED_AFTER);
        assert!(!timer.stall().unwrap().needs_restart);
        timer.stop();
        assert_eq!((timer.stall(), timer.age()), (None, Duration::ZERO));
    }
}
