//! Has the store delete the old entries of change feeds.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::Inner;
use crate::support::receipt::StoreError;
use crate::support::telemetry::task::{self, AbortOnDropHandle};
use crate::support::wall_clock;

// The pause between two trims is a quarter of the shortest retention, within these bounds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// Starts the task. It ends when the result is dropped.
pub(super) fn start(inner: &Arc<Inner>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(task::spawn("change feed cleanup", run(Arc::downgrade(inner), inner.buckets.changes())))
}

async fn run(inner: Weak<Inner>, mut changes: watch::Receiver<()>) {
    let mut last = Instant::now();
    while let Some(inner) = inner.upgrade() {
        let pause =
            inner.buckets.feeds().all().map(|feed| feed.retention / 4).fold(PAUSE_MAX, Duration::min).max(PAUSE_MIN);
        if !wall_clock::is_confirmed() {
            last = Instant::now();
        } else if last.elapsed() >= pause {
            match inner.store.change_log().trim().await {
                Ok(()) => {}
                Err(error @ StoreError::Damaged { .. }) => {
                    tracing::warn!(%error, "old change feed entries cannot be removed until the store is repaired")
                }
                // That fails the requests of clients too, and is logged there.
                Err(error) => {
                    tracing::debug!(%error, "cannot remove old change feed entries; the next cleanup will retry")
                }
            }
            last = Instant::now();
        }
        drop(inner);
        drop(timeout_at(last + pause, changes.changed()).await);
    }
}
