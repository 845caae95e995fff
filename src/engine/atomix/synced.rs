//! Tells followers about changes when they are on disk.
//!
//! A store may let clients see a change before the disk has it. A standby must never have such a change. After a power
//! failure, this server would use its number again for another change.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;

use super::partitions::Inner;
use crate::domain::atomix::{Numbers, Partition};
use crate::support::receipt::Receipt;
use crate::support::telemetry::task;

/// The interval at which a task looks whether a full disk has taken a change.
const FULL_DISK_INTERVAL: Duration = Duration::from_millis(200);

/// Starts a task for each partition. It is for writers that do not wait for the disk, or that a full disk has turned
/// away after their write. The tasks end with the maps.
pub(super) fn start(inner: &Arc<Inner>) {
    for partition in inner.options.partitions.all() {
        let answered = inner.cell(partition).answered.subscribe();
        task::spawn("the feed of a partition", run(Arc::downgrade(inner), partition, answered));
    }
}

async fn run(maps: Weak<Inner>, partition: Partition, mut answered: watch::Receiver<(Receipt, Numbers)>) {
    while answered.changed().await.is_ok() {
        let (synced, numbers) = answered.borrow_and_update().clone();
        while let Err(error) = synced.clone().await {
            if !error.is_disk_full() {
                return;
            }
            tokio::time::sleep(FULL_DISK_INTERVAL).await;
        }
        let Some(inner) = maps.upgrade() else { return };
        inner.publish(partition, numbers);
    }
}
