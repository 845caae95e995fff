//! Forgets removed keys in the background, when no older put can arrive any more.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::sleep;

use super::error::MapError;
use super::partitions::Inner;
use crate::domain::atomix::Partition;
use crate::store::maps::Tombstone;
use crate::store::pacing::RemovalPacer;
use crate::store::write_budget::WriteBudget;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::task;

/// The number of removed keys that one commit forgets. Other changes of the partition wait for it.
const FORGOTTEN_AT_ONCE_MAX: usize = 256;

// The pause between two rounds is a tenth of the retention, within these bounds.
const PAUSE_MAX: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// Starts the task, which ends with the maps.
pub(super) fn start(inner: &Arc<Inner>) {
    let pause = (inner.options.tombstone_retention / 10).clamp(PAUSE_MIN, PAUSE_MAX);
    task::spawn("the removal of old tombstones", run(Arc::downgrade(inner), pause));
}

async fn run(maps: Weak<Inner>, pause: Duration) {
    loop {
        sleep(pause).await;
        let Some(inner) = maps.upgrade() else { return };
        if inner.store.fence().cause().is_some() {
            continue;
        }
        match forget_everywhere(&inner).await {
            Ok(()) => {}
            Err(MapError::Store(error)) if error.is_disk_full() => {}
            Err(MapError::Store(StoreError::Closed | StoreError::ReadOnly { .. })) => return,
            Err(error) => tracing::warn!(%error, "cannot delete the expired tombstones of the Atomix maps"),
        }
    }
}

/// Forgets the old removals of all partitions. If one partition fails, the others still go on.
async fn forget_everywhere(inner: &Inner) -> Result<(), MapError> {
    let (mut failed, mut any_left) = (None, false);
    for partition in inner.options.partitions.all() {
        match forget_old(inner, partition).await {
            Ok(left) => any_left |= left,
            Err(error) => failed = Some(error),
        }
    }
    // The count matters only while there are removals. Otherwise it is not written to the disk.
    if any_left {
        inner.retention_clock.keep(&*inner.store).await?;
    }
    failed.map_or(Ok(()), Err)
}

/// Forgets the old removals of a partition. Returns whether there are newer ones.
async fn forget_old(inner: &Inner, partition: Partition) -> Result<bool, MapError> {
    let before_ms = inner.retention_clock.before_ms(inner.options.tombstone_retention);
    let written = || *inner.cell(partition).synced.borrow();
    let mut pacer = RemovalPacer::begin(written());
    loop {
        let old = inner.store.map_tombstones(partition, before_ms, FORGOTTEN_AT_ONCE_MAX).await?;
        if old.is_empty() {
            return Ok(!inner.store.map_tombstones(partition, u64::MAX, 1).await?.is_empty());
        }
        let Ok(forgetting) = inner.forgetting.try_write() else { return Ok(true) };
        let mut held = inner.hold(partition, 0).await?;
        // This note must be in the log before the commit that forgets.
        let last = old.iter().map(|tombstone| tombstone.position).max().unwrap_or(0);
        inner.note_forgotten(&mut held, partition, last).await?;
        let (numbers, count) = (held.numbers, old.len());
        let forgotten = old.into_iter().map(|Tombstone { key, digest, .. }| (key, digest)).collect();
        inner.commit(held, partition, numbers, vec![], forgotten, &mut Receipt::default()).await?;
        drop(forgetting);
        pacer.end_piece(count, 0, written());
        let is_pressed = || inner.store.write_budget().is_some_and(WriteBudget::is_pressed);
        while let Some(wait) = pacer.wait(is_pressed(), written()) {
            sleep(wait).await;
        }
    }
}
