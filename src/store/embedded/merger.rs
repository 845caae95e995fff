//! The merger is the thread that merges tables, so that a look-up has to search fewer of them, and deleted data goes.
//! It also deletes the files of merged tables once nobody reads them any more.

use std::thread;
use std::time::{Duration, Instant};

use super::commit::Commits;
use super::disk_space::{self, Retry, Work};
use super::merge_signal::Order;
use super::reclaim::{self, Reclaimer};
use super::throttle::RUNS_MAX;
use super::tree::merge_control::Priority;
use super::tree::merges::is_harmless;
use crate::support::receipt::StoreError;

/// The interval at which the merger checks whether readers still hold replaced tables.
const LET_GO_INTERVAL: Duration = Duration::from_secs(1);
/// A merge that could not be finished is not tried again before this time, unless writes need it or there is more room.
const RETRY_AFTER_MIN: Duration = Duration::from_secs(60);
// An ordered compaction waits for the sweep, which it polls, but not for longer than the given time.
const SWEEP_POLL_INTERVAL: Duration = Duration::from_millis(10);
const SWEEP_WAIT_MAX: Duration = Duration::from_secs(30);

/// After a compaction for long keys, the next one waits so many times as long as it took.
const LONG_KEYS_PAUSE_TIMES: u32 = 3;

/// The thread's state.
pub(super) struct Merger<'a> {
    commits: &'a Commits,
    reclaimer: Reclaimer,
    /// The time of the next look at the garbage.
    reclaim_at: Instant,
    /// The last merge, if it has failed.
    retry: Option<Retry>,
    /// When to retry a merge that drops deleted data.
    reclaim_retry: Option<Retry>,
    /// After a compaction for long keys: its [mark](Self::long_keys_mark), and the earliest time for the next.
    long_keys_compacted: Option<((u64, u64), Instant)>,
    /// Whether writes are refused, because a merge lacks room.
    lacks_room: bool,
    /// Whether readers still hold tables that were replaced.
    is_held: bool,
}

impl<'a> Merger<'a> {
    pub(super) fn new(commits: &'a Commits) -> Self {
        let (reclaimer, reclaim_at) = (Reclaimer::default(), Instant::now() + reclaim::INTERVAL);
        let (retry, reclaim_retry, long_keys_compacted) = (None, None, None);
        Self {
            commits,
            reclaimer,
            reclaim_at,
            retry,
            reclaim_retry,
            long_keys_compacted,
            lacks_room: false,
            is_held: false,
        }
    }

    /// Runs until the store closes or fails.
    pub(super) fn run(mut self) {
        while let Some(orders) = self.commits.merge_signal.wait(self.interval()) {
            if let Err(error) = self.merge().and_then(|()| self.carry_out(orders)).and_then(|()| self.reclaim()) {
                return self.commits.fail(&error);
            }
        }
        self.commits.end_shortage(Work::Compaction);
    }

    fn interval(&self) -> Duration {
        match () {
            () if self.lacks_room => disk_space::POLL_INTERVAL,
            () if self.is_held => LET_GO_INTERVAL,
            () => reclaim::INTERVAL,
        }
    }

    /// Merges some tables if it is worth the work.
    ///
    /// # Errors
    /// When a merge fails, and the store cannot go on without it. The caller must then fail the store.
    pub(super) fn merge(&mut self) -> Result<(), StoreError> {
        let commits = self.commits;
        let (began, can_wait) = (Instant::now(), commits.tree.new_runs() < RUNS_MAX);
        let pause_min = if can_wait { RETRY_AFTER_MIN } else { Duration::ZERO };
        // Writers must not wait for the next attempt without being told.
        let is_due = !(can_wait || self.lacks_room)
            || self.retry.as_ref().is_none_or(|retry| commits.space().is_due(retry, pause_min));
        if !is_due {
            self.finish(began, false);
            return Ok(());
        }
        let merged = commits.tree.tables().merge_some();
        self.retry = merged.as_ref().err().map(|error| commits.space().retry(began, Some(error)));
        self.finish(began, merged == Ok(true));
        match merged {
            Err(error) if can_wait && is_harmless(&error) => {
                tracing::warn!(%error, "cannot compact tables at the moment")
            }
            Err(error) if error.is_disk_full() => {
                self.lacks_room = true;
                commits.note_shortage(Work::Compaction, &error);
            }
            merged => drop(merged?),
        }
        Ok(())
    }

    /// Shows the result of a merge, and deletes the files of replaced tables that nobody reads. During many writes
    /// there is always another merge, and without this the files would fill the disk.
    fn finish(&mut self, began: Instant, is_merged: bool) {
        let commits = self.commits;
        if is_merged {
            commits.tables.merge_times.add_time(0, began.elapsed());
            commits.tree.show_tables();
            commits.merge_signal.want();
        }
        self.is_held = commits.tree.let_go();
        commits.tables_changed();
        if self.lacks_room && !commits.are_flushes_stopped() {
            self.lacks_room = false;
            commits.end_shortage(Work::Compaction);
        }
    }

    /// Flushes, and merges all tables. Returns false if that ended early.
    fn compact(&mut self, priority: Priority) -> Result<bool, StoreError> {
        let tree = &self.commits.tree;
        if !self.commits.flush_now() {
            return self.commits.failure().filter(StoreError::is_disk_full).map_or(Ok(false), Err);
        }
        let (began, garbage_bytes) = (Instant::now(), tree.garbage().bytes());
        let is_merged = tree.tables().merge_all(priority)?;
        if is_merged {
            tree.garbage().collect(garbage_bytes);
        }
        self.finish(began, is_merged);
        Ok(is_merged)
    }

    fn carry_out(&mut self, orders: Vec<Order>) -> Result<(), StoreError> {
        if orders.is_empty() {
            return Ok(());
        }
        let began = Instant::now();
        while self.commits.is_flusher_busy() && began.elapsed() < SWEEP_WAIT_MAX {
            // The sweep holds back while merges are behind.
            self.merge()?;
            thread::sleep(SWEEP_POLL_INTERVAL);
        }
        let compacted = self.compact(Priority::Ordered);
        if compacted != Ok(false) {
            // Whoever has ordered it may have left.
            orders.into_iter().for_each(|order| drop(order.send(compacted.clone().map(drop))));
        }
        compacted.err().filter(|error| !is_harmless(error)).map_or(Ok(()), Err)
    }

    /// Whether a write was refused for its long key, and a compaction might drop deleted ones.
    fn are_long_keys_in_the_way(&self) -> bool {
        let may_gain = |(mark, due)| Instant::now() >= due && mark != self.long_keys_mark();
        self.long_keys_compacted.is_none_or(may_gain) && self.commits.long_keys.take_refusal(&self.commits.tree)
    }

    /// Changes when a compaction might free index memory: after deletes, and after many long keys were written again.
    fn long_keys_mark(&self) -> (u64, u64) {
        let Commits { tree, long_keys, .. } = self.commits;
        (tree.counts().deleted, long_keys.used_bytes(tree) / (tree.tables().sizing.index_bytes_max() / 4).max(1))
    }

    fn compact_for_long_keys(&mut self) -> Result<bool, StoreError> {
        let (began, (deleted, _)) = (Instant::now(), self.long_keys_mark());
        let is_merged = self.compact(Priority::Ordered)?;
        if is_merged {
            self.long_keys_compacted =
                Some(((deleted, self.long_keys_mark().1), Instant::now() + LONG_KEYS_PAUSE_TIMES * began.elapsed()));
        }
        Ok(is_merged)
    }

    /// Gives back what deleted data takes, if it is worth the work.
    fn reclaim(&mut self) -> Result<(), StoreError> {
        let began = Instant::now();
        let (commits, space) = (self.commits, self.commits.space());
        let is_put_off = |retry: &Retry| !space.is_due(retry, RETRY_AFTER_MIN);
        if began < self.reclaim_at || self.reclaim_retry.as_ref().is_some_and(is_put_off) || commits.failure().is_some()
        {
            return Ok(());
        }
        let reclaimed = match self.reclaimer.is_due(&self.commits.tree) {
            true => self.compact(Priority::Optional),
            false if self.are_long_keys_in_the_way() => self.compact_for_long_keys(),
            false => Ok(true),
        };
        self.reclaim_at = Instant::now() + reclaim::INTERVAL;
        self.reclaim_retry = (reclaimed != Ok(true)).then(|| space.retry(began, reclaimed.as_ref().err()));
        match reclaimed {
            Err(StoreError::Damaged { .. }) => self.reclaimer.note_damage(),
            Err(error) if is_harmless(&error) => {
                tracing::warn!(%error, "cannot reclaim the space of deleted data at the moment")
            }
            reclaimed => drop(reclaimed?),
        }
        Ok(())
    }
}
