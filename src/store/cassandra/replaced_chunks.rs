//! Deletes the chunks of a large value some time after another large value has replaced it.
//!
//! A reader gets a sibling first, and then its chunks. If those went at once, it might never catch up with a writer.
//! Chunks that a failure leaves go with the next write of the object, or with a check.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::database::Mutation;
use super::reads::Reader;
use crate::support::telemetry::task;

/// A reader that needs longer begins again with the new value.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// The greatest number of deletions that wait. Further ones are a part of their write.
const WAITING_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct ReplacedChunks {
    waiting: TaskTracker,
    stopping: CancellationToken,
}

impl ReplacedChunks {
    pub(super) fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_MAX
    }

    pub(super) fn delete_later(&self, reader: Arc<Reader>, deletion: Mutation) {
        let stopping = self.stopping.clone();
        let deleting = self.waiting.track_future(async move {
            stopping.run_until_cancelled(sleep(GRACE_PERIOD)).await;
            let effort = reader.requests.quorum_within(reader.bounds.write_deadline);
            if let Err(error) = reader.requests.write(&deletion, effort).await {
                tracing::debug!(%error, "cannot delete the chunks of a replaced value");
            }
        });
        task::spawn("the deletion of replaced chunks", deleting);
    }

    /// Deletes all that wait, before the server stops.
    pub(super) async fn flush(&self) {
        self.stopping.cancel();
        self.waiting.close();
        self.waiting.wait().await;
    }
}
