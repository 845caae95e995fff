//! A model of a data directory.

use std::collections::BTreeSet;

use super::bucket::{Entry, Writes};
use crate::backup::archive::lineage::Lineage;
use crate::backup::archive::{Following, Moment};

/// What survives a crash.
#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) actor: u64,
    pub(super) data: Writes,
    pub(super) log: Vec<Entry>,
    pub(super) lineage: Option<Lineage>,
    pub(super) following: Option<Following>,
    /// The position before the backlog's first entry. `None` while the backlog is lost.
    pub(super) shipped: Option<u64>,
    /// The position at which the backlog last began.
    pub(super) backlog_start: u64,
    /// The positions at which the backlog's files end.
    pub(super) seals: BTreeSet<u64>,
    /// The histories that this directory wrote before it was moved.
    pub(super) moved_from: Vec<u64>,
    time: Moment,
}

impl Disk {
    pub(super) fn position(&self) -> u64 {
        self.log.len() as u64
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lineage.is_none() && self.following.is_none()
    }

    pub(super) fn is_standby(&self) -> bool {
        self.following.as_ref().is_some_and(|following| !following.is_promoted)
    }

    /// Times in the log increase even if the clock goes back.
    pub(super) fn next_time(&mut self, now: Moment) -> Moment {
        self.time = now.max(Moment(self.time.0 + 1));
        self.time
    }

    pub(super) fn append(&mut self, writes: Writes, now: Moment) {
        let time = self.next_time(now);
        self.log.push((writes, time));
        self.data |= writes;
    }

    pub(super) fn seal(&mut self) -> u64 {
        self.seals.insert(self.position());
        self.position()
    }

    pub(super) fn ensure_backlog(&mut self) {
        if self.shipped.is_none() {
            (self.shipped, self.backlog_start) = (Some(self.position()), self.position());
        }
    }

    pub(super) fn skip_through(&mut self, position: u64) {
        self.shipped = self.shipped.map(|shipped| shipped.max(position));
    }
}
