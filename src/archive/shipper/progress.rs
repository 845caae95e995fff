//! What the archive can restore, and what fails: for metrics, `ombak status`, the console and the log.

use std::collections::BTreeMap;

use super::Shipper;
use crate::archive::error::ArchiveError;
use crate::archive::names::Point;
use crate::archive::time::Moment;
use crate::receipt::Cause;
use crate::telemetry::health::Notice;
use crate::telemetry::measure::Measure;
use crate::telemetry::metrics;

/// A lag of so many intervals, and of ten seconds at least, is a problem even if no request has failed.
const LAG_INTERVALS_MAX: u32 = 10;

/// The kinds of work that can fail, the most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Job {
    Segment,
    Base,
    Look,
    Retention,
}

/// A base after which the archive has every segment.
#[derive(Clone, Copy)]
pub(super) struct Whole {
    pub(super) base: Point,
    pub(super) base_bytes: u64,
    pub(super) log_bytes: u64,
    /// This holds until the backlog is lost once more.
    pub(super) losses: u64,
}

pub(super) struct Progress {
    whole: Option<Whole>,
    /// The time of the last write that can be restored.
    pub(super) restorable: Option<Moment>,
    /// The time of the last segment, which a base may still have to precede.
    last_shipped: Moment,
    /// The last time at which the archive was known to restore everything.
    complete_at: Moment,
    /// Whether a gap was reported, and no base has followed.
    has_gap: bool,
    gaps: u64,
    pub(super) uploaded_bytes: u64,
    failures: BTreeMap<Job, String>,
}

impl Default for Progress {
    fn default() -> Self {
        let (whole, restorable, last_shipped, has_gap, gaps, uploaded_bytes, failures) = Default::default();
        Self { whole, restorable, last_shipped, complete_at: Moment::now(), has_gap, gaps, uploaded_bytes, failures }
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
                tracing::warn!(%error, "work for the archive fails, and is tried again");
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
            self.restorable = self.restorable.max(Some(time));
            self.complete_at = self.complete_at.max(time);
        }
    }

    pub(super) fn note_whole(&mut self, whole: Whole, until: Moment) {
        (self.whole, self.restorable, self.has_gap) = (Some(whole), Some(until.max(self.last_shipped)), false);
    }

    pub(super) fn note_lack(&mut self, restorable: Option<Moment>) {
        (self.whole, self.restorable) = (None, restorable);
    }

    pub(super) fn note_gap(&mut self, loss: Option<String>) {
        if !std::mem::replace(&mut self.has_gap, true) {
            self.gaps += 1;
            let reason =
                loss.map_or("writes are missing there".to_owned(), |loss| format!("the backlog was dropped: {loss}"));
            let after = self.restorable.map(|time| time.to_string());
            tracing::error!(reason, after, "the archive has a gap, which ends with its next base");
        }
    }
}

impl Shipper {
    /// Since when there are writes that the archive cannot restore.
    fn behind_since(&self) -> Option<Moment> {
        let (backlog, mut progress) = (self.backlog.state(), self.progress());
        if backlog.loss.is_some() && backlog.shipped.is_none() && progress.whole.is_some() {
            progress.note_gap(backlog.loss);
        }
        if progress.whole(backlog.losses).is_none() {
            return Some(progress.complete_at);
        }
        let since = backlog.data_since_us.map(Moment);
        progress.complete_at = since.unwrap_or_else(Moment::now);
        since
    }

    pub(super) fn is_behind(&self) -> bool {
        self.behind_since().is_some()
    }

    pub(crate) fn measures(&self) -> Vec<Measure> {
        if self.fence.cause() == Some(Cause::Standby) {
            return Vec::new();
        }
        let lag = self.behind_since().map_or(0.0, |since| since.age().as_secs_f64());
        let (backlog_bytes, progress) = (self.backlog.state().bytes, self.progress());
        let age = progress.restorable.map(|time| Measure::new(&metrics::ARCHIVE_WRITE_AGE, time.age().as_secs_f64()));
        let always = [
            Measure::new(&metrics::ARCHIVE_LAG, lag),
            Measure::new(&metrics::ARCHIVE_FAILING, !progress.failures.is_empty()),
            Measure::new(&metrics::ARCHIVE_BACKLOG_BYTES, backlog_bytes),
            Measure::new(&metrics::ARCHIVE_UPLOADED_BYTES, progress.uploaded_bytes),
            Measure::new(&metrics::ARCHIVE_GAPS, progress.gaps),
            Measure::new(&metrics::ARCHIVE_REPLACED, self.fence.cause().is_some()),
        ];
        always.into_iter().chain(age).collect()
    }

    pub(crate) fn notice(&self) -> Notice {
        let (name, url) = ("archive".to_owned(), self.storage.url());
        if self.fence.cause() == Some(Cause::Standby) {
            return Notice {
                name,
                text: format!("{url} gets a history of this server once it is promoted"),
                problem: None,
            };
        }
        let history = self.lineage().as_ref().map(|lineage| format!(", history {:016x},", lineage.history));
        let (behind_since, progress) = (self.behind_since(), self.progress());
        let state = match (progress.restorable, behind_since) {
            (None, _) => "is not known to restore anything yet".to_owned(),
            (Some(time), None) => format!("restores all writes; the last was {} ago", time.age_text()),
            (Some(time), Some(_)) => format!("restores the writes up to {time}, {} ago", time.age_text()),
        };
        let lag_max = self.options.interval.max(std::time::Duration::from_secs(1)) * LAG_INTERVALS_MAX;
        let lag = behind_since
            .filter(|since| since.age() > lag_max)
            .map(|since| format!("it is {} behind", since.age_text()));
        let gap = progress.has_gap.then(|| "it has a gap until its next base is complete".to_owned());
        let replaced = self.is_replaced().then(|| Cause::Replaced.error().to_string());
        let problems = replaced.or(gap).or(lag).into_iter().chain(progress.failures.values().next().cloned());
        let problem = problems.reduce(|first, second| format!("{first}: {second}"));
        Notice { name, text: format!("{url}{} {state}", history.unwrap_or_default()), problem }
    }
}
