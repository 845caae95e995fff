//! The merger is the thread that merges tables, so that a look-up has to search fewer of them, and deleted data goes.
//! It also deletes the files of merged tables once nobody reads them any more.

use std::thread;
use std::time::{Duration, Instant};

use super::commit::Commits;
use super::merge_signal::Order;
use super::pace::RUNS_MAX;
use super::reclaim::{self, Reclaim, Reclaimer};
use super::tree::merge_control::Priority;
use super::tree::merges::is_harmless;
use crate::receipt::StoreError;

/// The interval at which the merger checks whether readers still hold replaced tables.
const LET_GO_INTERVAL: Duration = Duration::from_secs(1);
// A merge that could not be finished is tried again after this many times its duration, but not before the given time.
const RETRY_TIMES: u32 = 10;
const RETRY_AFTER_MIN: Duration = Duration::from_secs(60);
// An ordered compaction waits for the sweep, which it polls, but not for longer than the given time.
const SWEEP_POLL_INTERVAL: Duration = Duration::from_millis(10);
const SWEEP_WAIT_MAX: Duration = Duration::from_secs(30);

/// The thread's state.
pub(super) struct Merger<'a> {
    commits: &'a Commits,
    reclaimer: Reclaimer,
    /// The time of the next look at the garbage.
    reclaim_at: Instant,
    /// Until this time, merges are tried only if writes cannot go on without them.
    retry_at: Instant,
    /// Whether readers still hold tables that were replaced.
    is_held: bool,
}

impl<'a> Merger<'a> {
    pub(super) fn new(commits: &'a Commits) -> Self {
        let now = Instant::now();
        let reclaim_at = now + reclaim::INTERVAL;
        Self { commits, reclaimer: Reclaimer::default(), reclaim_at, retry_at: now, is_held: false }
    }

    /// Runs until the store closes or fails.
    pub(super) fn run(mut self) {
        let signal = &self.commits.merge_signal;
        while let Some(orders) = signal.wait(if self.is_held { LET_GO_INTERVAL } else { reclaim::INTERVAL }) {
            if let Err(error) = self.merge().and_then(|()| self.carry_out(orders)).and_then(|()| self.reclaim()) {
                return self.commits.fail(&error);
            }
        }
    }

    /// Merges some tables if it is worth the work.
    ///
    /// # Errors
    /// When a merge fails, and the store cannot go on without it. The caller must then fail the store.
    pub(super) fn merge(&mut self) -> Result<(), StoreError> {
        let tree = &self.commits.tree;
        let (began, can_wait) = (Instant::now(), tree.new_runs() < RUNS_MAX);
        let merged = if can_wait && began < self.retry_at { Ok(false) } else { tree.tables().merge_some() };
        self.finish(began, merged == Ok(true));
        match merged {
            Err(error) if can_wait && is_harmless(&error) => {
                tracing::warn!(%error, "tables cannot be merged now");
                self.retry_at = retry_at(began);
                Ok(())
            }
            merged => merged.map(drop),
        }
    }

    /// Shows the result of a merge, and deletes the files of replaced tables that nobody reads. During many writes
    /// there is always another merge, and without this the files would fill the disk.
    fn finish(&mut self, began: Instant, is_merged: bool) {
        let commits = self.commits;
        if is_merged {
            commits.merge_times.add_time(0, began.elapsed());
            commits.tree.show_tables();
            commits.merge_signal.want();
        }
        self.is_held = commits.tree.let_go();
        commits.tables_changed();
    }

    /// Flushes, and merges all tables. Returns false if that ended early.
    fn compact(&mut self, priority: Priority) -> Result<bool, StoreError> {
        let tree = &self.commits.tree;
        if !self.commits.flush_now() {
            return Ok(false);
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
            thread::sleep(SWEEP_POLL_INTERVAL);
        }
        let compacted = self.compact(Priority::Ordered);
        if compacted != Ok(false) {
            // Whoever has ordered it may have left.
            orders.into_iter().for_each(|order| drop(order.send(compacted.clone().map(drop))));
        }
        compacted.err().filter(|error| !is_harmless(error)).map_or(Ok(()), Err)
    }

    /// Gives back what deleted data takes, if it is worth the work.
    fn reclaim(&mut self) -> Result<(), StoreError> {
        let began = Instant::now();
        if began < self.reclaim_at {
            return Ok(());
        }
        let reclaimed = match self.reclaimer.decide(&self.commits.tree) {
            None => Ok(true),
            Some(Reclaim::Flush) => Ok(self.commits.flush_now()),
            Some(Reclaim::Compact) => self.compact(Priority::Optional),
        };
        self.reclaim_at = if reclaimed == Ok(true) { Instant::now() + reclaim::INTERVAL } else { retry_at(began) };
        match reclaimed {
            Err(StoreError::Damaged { .. }) => self.reclaimer.note_damage(),
            Err(error) if is_harmless(&error) => tracing::warn!(%error, "deleted data cannot be dropped now"),
            reclaimed => drop(reclaimed?),
        }
        Ok(())
    }
}

fn retry_at(began: Instant) -> Instant {
    Instant::now() + (began.elapsed() * RETRY_TIMES).max(RETRY_AFTER_MIN)
}
