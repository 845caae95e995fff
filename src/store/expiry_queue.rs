//! The part of a store that keeps the names of objects that can expire, ordered by time
//! (`docs/internals/expiry-design.md#the-expiry-queue`).
//!
//! A store adds the [entry that a write needs](crate::domain::expiry_rules::Policy::entry_for) by itself. That entry is
//! durable if the write is.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::StoreFuture;
use crate::domain::expiry_rules::QueueEntry;
use crate::domain::key::ObjectName;

/// The number of entries that are usually checked in one step.
pub(crate) const PAGE_ENTRIES: usize = 128;

/// Checks objects, and returns the entries for their next checks.
pub(crate) type Check<'a> = dyn Fn(Vec<ObjectName>) -> BoxFuture<'a, Vec<QueueEntry>> + Sync + 'a;

pub(crate) trait ExpiryQueue: Sync {
    /// Replaces some of this server's due entries with those that `check` returns. Returns `None` if no more were due
    /// at `now`. `entries_max` limits the objects in each call of `check`, and is a multiple of [`PAGE_ENTRIES`]. Only
    /// one call may run at a time.
    fn process<'a>(
        &'a self,
        now: Duration,
        entries_max: usize,
        check: &'a Check<'a>,
    ) -> StoreFuture<'a, Option<Remaining>>;

    /// Adds the entries from one step of a rebuild, and then saves the rebuild's progress.
    fn save_rebuild(&self, entries: Vec<QueueEntry>, progress: Bytes) -> StoreFuture<'_, ()>;

    /// Returns `None` if another server is responsible for rebuilds.
    fn rebuild_state(&self) -> StoreFuture<'_, Option<RebuildState>>;

    /// Reads the latest state, even if another server is responsible.
    fn current_rebuild_state(&self) -> StoreFuture<'_, RebuildState>;
}

/// Describes the entries that are still due after a step.
#[derive(Default)]
pub(crate) struct Remaining {
    /// For how long the oldest one has been due.
    pub(crate) delay: Duration,
    /// Whether the step found a full page of entries. Otherwise it has only reached the end of a partition.
    pub(crate) has_full_page: bool,
}

#[derive(Default)]
pub(crate) struct RebuildState {
    pub(crate) progress: Option<Bytes>,
    pub(crate) gaps: Vec<Gap>,
}

/// A period in which a server wrote without knowing all rules.
#[derive(Clone, Copy, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Gap {
    /// The server knew the rules up to this serial number.
    pub(crate) known: u64,
    /// The end of the period, in microseconds since 1970.
    pub(crate) until_us: u64,
}
