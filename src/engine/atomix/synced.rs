//! Tells followers about changes when they are on disk.
//!
//! A store may let clients see a change before the disk has it. A standby must never have such a change. After a power
//! failure, this server would use its number again for another change.

use std::sync::{Arc, Weak};

use tokio::sync::watch;

use super::partitions::Inner;
use crate::domain::atomix::{Numbers, Partition};
use crate::receipt::Receipt;
use crate::telemetry::task;

/// Starts a task for each partition, if the store calls writes durable before the disk has them. They end with the
/// maps.
pub(super) fn start(inner: &Arc<Inner>) {
    if inner.store.answers_before_sync() {
        follow(inner);
    }
}

/// Starts these tasks in any case, for writers that do not wait for the disk.
pub(super) fn follow(inner: &Arc<Inner>) {
    for partition in inner.options.partitions.all() {
        let answered = inner.cell(partition).answered.subscribe();
        task::spawn("the feed of a partition", run(Arc::downgrade(inner), partition, answered));
    }
}

async fn run(maps: Weak<Inner>, partition: Partition, mut answered: watch::Receiver<(Receipt, Numbers)>) {
    while answered.changed().await.is_ok() {
        let (synced, numbers) = answered.borrow_and_update().clone();
        if synced.await.is_err() {
            return;
        }
        let Some(inner) = maps.upgrade() else { return };
        inner.publish(partition, numbers);
    }
}
