//! What the archive can restore, and what fails. Each change goes to the log.

use std::collections::BTreeMap;

use crate::backup::archive::error::{ArchiveError, Job};
use crate::backup::archive::names::Point;
use crate::backup::archive::time::Moment;

/// A base after which the archive has every segment.
#[derive(Clone, Copy)]
pub(super) struct Whole {
    pub(super) base: Point,
    pub(super) base_bytes: u64,
    pub(super) log_bytes: u64,
    /// The latest time of the base and of these segments.
    pub(super) latest: Moment,
    /// This holds until the backlog is lost once more.
    pub(super) losses: u64,
}

/// Why the archive lacks writes.
#[derive(Debug, thiserror::Error)]
pub(super) enum Gap {
    #[error("the backlog was dropped: {0}")]
    Backlog(String),
    #[error("files are missing from the archive")]
    Pieces,
    #[error("{0}")]
    Base(ArchiveError),
}

pub(super) struct Progress {
    pub(super) whole: Option<Whole>,
    /// The number of losses of the backlog that a base has followed.
    pub(super) mended_losses: u64,
    /// The time of the last write that can be restored.
    pub(super) restorable: Option<Moment>,
    /// The time of the last segment, which a base may still have to precede.
    last_shipped: Moment,
    /// The last time at which the archive was known to restore everything.
    pub(super) complete_at: Moment,
    /// Whether a gap was reported, and no base has followed.
    pub(super) has_gap: bool,
    /// Whether the history is known to be this directory's own.
    pub(super) is_checked: bool,
    pub(super) gaps: u64,
    pub(super) uploaded_bytes: u64,
    pub(super) failures: BTreeMap<Job, String>,
}

impl Default for Progress {
    fn default() -> Self {
        let (whole, restorable, last_shipped, has_gap, is_checked, gaps, uploaded_bytes, failures) = Default::default();
        Self {
            whole,
            mended_losses: 0,
            restorable,
            last_shipped,
            complete_at: Moment::now(),
            has_gap,
            is_checked,
            gaps,
            uploaded_bytes,
            failures,
        }
    }
}

impl Progress {
    pub(super) fn whole(&self, losses: u64) -> Option<Whole> {
        self.whole.filter(|whole| whole.losses == losses)
    }

    pub(super) fn begin_history(&mut self) {
        *self = Self { gaps: self.gaps, uploaded_bytes: self.uploaded_bytes, ..Self::default() };
    }

    /// Logs when work begins to fail, and when it succeeds again.
    pub(super) fn note(&mut self, job: Job, error: Option<&ArchiveError>) {
        let had_failed = !self.failures.is_empty();
        match error {
            Some(error) if self.failures.insert(job, error.to_string()).is_none() && !had_failed => {
                tracing::warn!(%error,
                    "archiving has failed, and will be retried"
                );
            }
            None if self.failures.remove(&job).is_some() && self.failures.is_empty() => {
                tracing::info!("the archive works again");
            }
            _ => {}
        }
    }

    /// `losses` is the count of the backlog from before the segment was read.
    pub(super) fn note_segment(&mut self, time: Moment, bytes: u64, losses: u64) {
        (self.last_shipped, self.uploaded_bytes) = (time, self.uploaded_bytes + bytes);
        if let Some(whole) = self.whole.as_mut().filter(|whole| whole.losses == losses) {
            whole.log_bytes += bytes;
            whole.latest = whole.latest.max(time);
            self.restorable = self.restorable.max(Some(time));
            self.complete_at = self.complete_at.max(time);
        }
    }

    pub(super) fn note_whole(&mut self, whole: Whole, until: Moment) {
        (self.whole, self.mended_losses) = (Some(whole), whole.losses);
        let shipped = if self.last_shipped.is_in_future() { until } else { self.last_shipped };
        (self.restorable, self.has_gap) = (Some(until.max(shipped)), false);
    }

    pub(super) fn note_lack(&mut self, restorable: Option<Moment>) {
        (self.whole, self.restorable) = (None, restorable);
    }

    pub(super) fn note_gap(&mut self, gap: &Gap) {
        if !std::mem::replace(&mut self.has_gap, true) {
            self.gaps += 1;
            let (reason, after) = (gap.to_string(), self.restorable.map(|time| time.to_string()));
            tracing::error!(reason, after, "the archive has a gap, which ends with the next base backup");
        }
    }
}
