//! Removes the names of deleted objects, after the time in which servers may still rely on them.
//!
//! If the queue is full, or the server stops, names stay in the database. The next server that lists them removes them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::names::Names;
use super::reads::Reader;
use crate::domain::key::ObjectName;
use crate::store::pacing::{self, Pacer};
use crate::support::join::join_all;
use crate::support::telemetry::task;

/// The length of the queue, and of a name in it, in bytes. Together they take at most 64 MiB.
const WAITING_MAX: usize = 65_536;
const NAME_BYTES_MAX: usize = 1_024;
/// How many names are removed at the same time.
const TOGETHER: usize = 64;

/// The queue of names.
pub(super) struct Cleaner {
    delay: Duration,
    waiting: mpsc::Sender<(Instant, ObjectName)>,
}

impl Cleaner {
    /// Starts the task that removes names. Each name waits for `delay`.
    pub(super) fn start(reader: &Arc<Reader>, names: &Arc<Names>, delay: Duration) -> Self {
        let (waiting, due) = mpsc::channel(WAITING_MAX);
        task::spawn("the key list cleanup task", run(Arc::downgrade(reader), Arc::downgrade(names), due));
        Self { delay, waiting }
    }

    /// Adds the name of a deleted object.
    pub(super) fn take(&self, name: &ObjectName) {
        let ObjectName { bucket, key } = name;
        if key.len() + bucket.bucket.len() + bucket.bucket_type.len() <= NAME_BYTES_MAX {
            // If the queue is full, the next server that lists the bucket removes the name.
            let _ = self.waiting.try_send((Instant::now() + self.delay, name.detached()));
        }
    }
}

async fn run(reader: Weak<Reader>, names: Weak<Names>, mut due: mpsc::Receiver<(Instant, ObjectName)>) {
    let mut together = Vec::with_capacity(TOGETHER);
    while due.recv_many(&mut together, TOGETHER).await > 0 {
        // All names wait for the same time, so the last one is due last.
        let last = together.last().map_or_else(Instant::now, |(at, _)| *at);
        sleep_until(last).await;
        let (Some(reader), Some(names)) = (reader.upgrade(), names.upgrade()) else { return };
        let mut pacer = Pacer::begin();
        let effort = reader.requests.quorum_within(reader.bounds.write_deadline);
        let cleaning = together.drain(..).map(async |(_, name)| names.clean(&name, effort).await);
        for cleaned in join_all(cleaning).await {
            if let Err(error) = cleaned {
                tracing::debug!(%error, "cannot remove a stale entry from a bucket's list of keys");
            }
        }
        drop((reader, names));
        pacer.rest(pacing::slack(due.len(), WAITING_MAX / 2)).await;
    }
}
