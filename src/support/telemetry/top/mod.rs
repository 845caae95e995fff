//! Samples the server's activity for `ombak top` and the console.
//!
//! Concurrent viewers share one sample, so neither the memory nor the cost to requests grows with their number.

pub(crate) mod busiest;
mod disk;
mod lists;
mod sketch;
pub(crate) mod snapshot;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use self::busiest::Counting;
pub(crate) use self::disk::Estimate;
use self::disk::Estimates;
use self::lists::Interval;
use self::snapshot::{DiskUsage, Snapshot};
use super::measure::Measure;
use super::metrics;

const SAMPLE_TIME: Duration = Duration::from_secs(1);

const SHARED_STORE: &str = "With Cassandra, these figures cover only this server, without the database's sync time \
    and background work.";
const SKIPS_BUCKETS: &str = "There are too many buckets to examine all, so a bucket with a few large objects may be \
    missing from the largest.";

pub(crate) struct Top {
    estimate: Estimate,
    /// Whether other servers use the same store.
    is_shared: bool,
    /// Locked while a sample is taken.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    last: Option<(Arc<Snapshot>, Instant)>,
    estimates: Estimates,
}

impl Default for Top {
    fn default() -> Self {
        Self::new(Box::new(|| None), false)
    }
}

impl Top {
    pub(crate) fn new(estimate: Estimate, is_shared: bool) -> Self {
        Self { estimate, is_shared, state: Mutex::default() }
    }

    /// Returns the next sample that ends.
    pub(super) async fn sample(&self, measures: &(dyn Fn() -> Vec<Measure> + Sync)) -> Arc<Snapshot> {
        let asked = Instant::now();
        let mut state = self.state.lock().await;
        if let Some((snapshot, _)) = state.last.as_ref().filter(|(_, ended)| *ended > asked) {
            return snapshot.clone();
        }
        state.estimates.start_if_due(&self.estimate);
        let before = measures();
        let began = Instant::now();
        let counting = Counting::start();
        sleep(SAMPLE_TIME).await;
        let (disk, disk_note) = state.estimates.latest().await;
        let counts = counting.finish();
        let interval = Interval { seconds: began.elapsed().as_secs_f64(), before, after: measures() };

        let undercount =
            counts.keys.undercount_max().max(counts.buckets.undercount_max()).max(counts.clients.undercount_max());
        let (total, requests) = interval.requests();
        let (connections, clients) = interval.clients(counts.clients);
        let skips_buckets = disk.as_ref().is_some_and(|disk| disk.skips_buckets);
        let notes = [self.is_shared.then_some(SHARED_STORE), skips_buckets.then_some(SKIPS_BUCKETS)];
        let snapshot = Arc::new(Snapshot {
            time: humantime::format_rfc3339_seconds(SystemTime::now()).to_string(),
            sample_seconds: interval.seconds,
            total,
            syncs: interval.syncs(),
            connections,
            requests,
            busiest_buckets: interval.busiest(counts.buckets),
            busiest_keys: interval.busiest(counts.keys),
            undercount_per_second: interval.per_second(undercount),
            clients,
            running: lists::running(),
            disk: disk
                .map(|disk| DiskUsage { unflushed_bytes: interval.gauges(&metrics::STORE_LOG_BYTES).sum(), ..disk }),
            background: interval.background(),
            notes: notes.into_iter().flatten().map(str::to_owned).chain(disk_note).collect(),
        });
        state.last = Some((snapshot.clone(), Instant::now()));
        snapshot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn concurrent_viewers_share_a_sample_and_a_later_viewer_gets_a_new_one() {
        let top = Top::new(Box::new(|| None), true);
        let (first, second) = tokio::join!(top.sample(&Vec::new), top.sample(&Vec::new));
        assert!(Arc::ptr_eq(&first, &second));
        assert!(!Arc::ptr_eq(&first, &top.sample(&Vec::new).await));
        assert!(first.disk.is_none() && first.syncs.is_none());
        assert_eq!(first.notes, [SHARED_STORE, "This store cannot estimate bucket sizes."]);
    }
}
