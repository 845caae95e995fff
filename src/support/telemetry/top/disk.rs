//! Schedules the estimates of bucket sizes, so that they take little of the disk's time and never delay a sample long.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::task::JoinError;
use tokio::time::{Instant, timeout_at};

use super::snapshot::DiskUsage;
use crate::support::telemetry::task::{self, JoinHandle};

/// A sample waits this long for an estimate that it has started.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// The pause after an estimate is this many times as long as the estimate took.
const PAUSE_TIMES: u32 = 20;
/// A note gives the age of an estimate that is older than this.
const FRESH_MAX: Duration = Duration::from_secs(60);

/// Starts an estimate, or returns `None` if the store cannot make one.
pub(crate) type Estimate = Box<dyn Fn() -> Option<BoxFuture<'static, Result<DiskUsage, String>>> + Send + Sync>;

struct Finished {
    usage: Result<DiskUsage, String>,
    began: Instant,
    took: Duration,
}

#[derive(Default)]
pub(super) struct Estimates {
    /// At most one estimate runs, so a hung disk blocks only one thread.
    running: Option<(JoinHandle<Finished>, Instant)>,
    last: Option<Finished>,
}

impl Estimates {
    fn finish(&mut self, joined: Result<Finished, JoinError>) {
        let failed = |_| Finished { usage: Err("internal error".to_owned()), began: Instant::now(), took: WAIT_MAX };
        self.last = Some(joined.unwrap_or_else(failed));
        self.running = None;
    }

    pub(super) fn start_if_due(&mut self, estimate: &Estimate) {
        // It may have finished long ago, after its viewer had left.
        if let Some(joined) = self.running.as_mut().and_then(|(running, _)| running.now_or_never()) {
            self.finish(joined);
        }
        let is_due = self.last.as_ref().is_none_or(|last| last.began.elapsed() >= last.took * PAUSE_TIMES);
        if self.running.is_none()
            && is_due
            && let Some(estimating) = estimate()
        {
            let began = Instant::now();
            let finishing = async move { Finished { usage: estimating.await, began, took: began.elapsed() } };
            self.running = Some((task::spawn("an estimate of bucket sizes", finishing), began));
        }
    }

    /// The latest estimate, and a note if it is missing or old.
    pub(super) async fn latest(&mut self) -> (Option<DiskUsage>, Option<String>) {
        if let Some((running, began)) = &mut self.running
            && let Ok(joined) = timeout_at(*began + WAIT_MAX, running).await
        {
            self.finish(joined);
        }
        match &self.last {
            Some(Finished { usage: Ok(usage), began, .. }) => {
                let age = began.elapsed();
                let note = (age > FRESH_MAX).then(|| format!("The bucket sizes are {} s old.", age.as_secs()));
                (Some(usage.clone()), note)
            }
            Some(Finished { usage: Err(error), .. }) => (None, Some(format!("Cannot estimate bucket sizes: {error}."))),
            None if self.running.is_some() => (None, Some("The bucket sizes are still being estimated.".to_owned())),
            None => (None, Some("This store cannot estimate bucket sizes.".to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_hung_estimate_is_reported_and_not_started_again() {
        let disk = Arc::new(Semaphore::new(0));
        let of_estimate = disk.clone();
        let estimate: Estimate = Box::new(move || {
            let disk = of_estimate.clone();
            Some(Box::pin(async move { disk.acquire().await.map(|_| DiskUsage::default()).map_err(|_| String::new()) }))
        });
        let mut estimates = Estimates::default();
        for _ in 0..3 {
            estimates.start_if_due(&estimate);
            let (usage, note) = estimates.latest().await;
            assert!(usage.is_none() && note.unwrap().contains("still being estimated"));
            tokio::time::sleep(FRESH_MAX).await;
        }
        assert_eq!(Arc::strong_count(&disk), 3, "only one estimate is running");
        disk.add_permits(1);
        tokio::task::yield_now().await;
        let (usage, note) = estimates.latest().await;
        assert!(usage.is_some() && note.unwrap().ends_with("s old."));
        estimates.start_if_due(&estimate);
        assert!(estimates.running.is_none(), "a slow estimate is followed by a long pause");
    }
}
