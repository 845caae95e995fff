//! Checks the objects whose entries in the expiry queue are due, and removes those that have expired. This frees their
//! space, and tells change feeds. Until a bucket gets an expiry, the task does nothing.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::ages::AGES_TOGETHER;
use super::checks::{MARGIN, PAUSE, report};
use super::rebuild;
use crate::engine::Inner;
use crate::store::expiry_queue::{PAGE_ENTRIES, Remaining};
use crate::support::receipt::StoreError;
use crate::support::telemetry::task::{self, AbortOnDropHandle};

/// All entries of one second become due together, so they may take that long.
const LATE_AFTER: Duration = Duration::from_secs(1);
/// The number of concurrent checks of a late removal from a shared store, where each check waits for several round
/// trips. With Cassandra, this is half of the requests that a server sends concurrently.
const LATE_ENTRIES: usize = 512;

/// Starts the task. It ends when the result is dropped.
pub(in crate::engine) fn start(inner: &Arc<Inner>) -> AbortOnDropHandle<()> {
    let removing = run(Arc::downgrade(inner), inner.buckets.changes());
    let rebuilding = rebuild::run(Arc::downgrade(inner), inner.buckets.changes());
    AbortOnDropHandle::new(task::spawn("the removal of expired objects", async {
        _ = join(removing, rebuilding).await
    }))
}

/// Starts a task that builds indexes once a write or a declaration waits for one. It leaves the expiry alone.
pub(in crate::engine) fn start_for_indexes(inner: &Arc<Inner>) -> AbortOnDropHandle<()> {
    let (wanted, rebuilding) =
        (inner.index_work_wanted.clone(), rebuild::run(Arc::downgrade(inner), inner.buckets.changes()));
    AbortOnDropHandle::new(task::spawn("the build of indexes", async move {
        wanted.notified().await;
        rebuilding.await;
    }))
}

async fn run(inner: Weak<Inner>, mut changes: watch::Receiver<()>) {
    // The serial number of the latest rule, and whether a feed waits for removals.
    let mut known = (0, false);
    while let Some(inner) = inner.upgrade() {
        let rules = inner.buckets.expiry_rules();
        if rules.latest != known.0 {
            known = (rules.latest, rules.all().any(|it| it.policy.expiry.is_on() && it.policy.margin < MARGIN));
        }
        if rules.latest > 0 {
            let backlog = &inner.expiry_backlog;
            backlog.note_start();
            let outcome = process_due(&inner, known.1).await;
            if outcome.is_err() {
                // Fewer writes would not help a removal that fails.
                backlog.note_step(backlog.delay(), false);
            }
            report(outcome);
        }
        // Entries become due at whole seconds.
        let into_second = Duration::from_millis(inner.clock.wall().subsec_millis().into());
        drop(inner);
        match known {
            (0, _) => drop(changes.changed().await),
            (_, true) => sleep(Duration::from_secs(1) - into_second).await,
            (_, false) => drop(timeout(PAUSE, changes.changed()).await),
        }
    }
}

async fn process_due(inner: &Inner, is_awaited: bool) -> Result<(), StoreError> {
    let Some(mut pacer) = inner.removers.begin_despite_fence().await else { return Ok(()) };
    let on_checked = || inner.expiry_backlog.note_check();
    let (mut expired, mut is_late) = (inner.expired_count(), false);
    while inner.has_reliable_clock() {
        let (entries_max, at_once) =
            if is_late && inner.is_shared() { (LATE_ENTRIES, LATE_ENTRIES) } else { (PAGE_ENTRIES, AGES_TOGETHER) };
        let check = |names| Box::pin(inner.check_all(names, at_once, &on_checked)) as _;
        let began = Instant::now();
        let remaining = inner.store.expiry_queue().process(inner.cautious_time(), entries_max, &check).await?;
        // During a long step, more entries have become due.
        let took = began.elapsed();
        let Some(Remaining { delay, has_full_page }) = remaining.or((took > LATE_AFTER).then(Remaining::default))
        else {
            inner.expiry_backlog.note_done(PAUSE);
            break;
        };
        let removed = (inner.expired_count() - expired) as usize;
        expired += removed as u64;
        let is_behind = delay + took > if is_awaited { LATE_AFTER } else { PAUSE + LATE_AFTER };
        // Fewer writes would not help the removal to pass a part of the queue that has few entries.
        is_late = is_behind && has_full_page;
        let has_waiting_writers = inner.expiry_backlog.note_step(delay + took, is_late);
        if has_waiting_writers || (is_behind && is_awaited) {
            pacer = inner.removers.skip_rest();
        } else {
            inner.removers.rest_despite_fence(&mut pacer, removed, PAGE_ENTRIES.saturating_sub(removed)).await;
        }
    }
    Ok(())
}
