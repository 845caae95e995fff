//! Tells what the archive can restore, and what fails: in metrics, `ombak status` and the console.

use std::time::Duration;

use super::Shipper;
use super::progress::Gap;
use crate::backup::archive::time::Moment;
use crate::store::FenceReason;
use crate::support::receipt::StoreError;
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;

/// A longer lag is a problem even if no request has failed.
pub(in crate::backup::archive) fn lag_max(interval: Duration) -> Duration {
    10 * interval.max(Duration::from_secs(1))
}

impl Shipper {
    /// Since when there are writes that the archive cannot restore.
    fn behind_since(&self) -> Option<Moment> {
        let has_had_base = self.last_base_time().is_some();
        let (backlog, mut progress) = (self.backlog.state(), self.progress());
        // A new standby drops its backlog on purpose, after it has closed the fence.
        if backlog.shipped.is_none() && has_had_base && self.fence.cause() != Some(FenceReason::Standby) {
            progress.note_gap(&backlog.loss.map_or(Gap::Pieces, Gap::Backlog));
        }
        if progress.whole(backlog.losses).is_none() {
            return Some(progress.complete_at);
        }
        let since = backlog.data_since_us.map(Moment);
        progress.complete_at = since.unwrap_or_else(Moment::now);
        since
    }

    /// Describes the writes that the archive cannot restore, if there may be any.
    pub(crate) fn unarchived_writes(&self) -> Option<String> {
        if !self.is_behind() {
            // A write that waits for the disk has not reached the backlog yet.
            return self.store.has_unsynced_writes().then(|| "may lack the last writes".to_owned());
        }
        let restorable = self.progress().restorable;
        Some(restorable.map_or("may lack writes".to_owned(), |time| format!("lacks the writes after {time}")))
    }

    pub(super) fn is_behind(&self) -> bool {
        self.behind_since().is_some()
    }

    pub(crate) fn measures(&self) -> Vec<Measure> {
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
        let (name, url) = ("archive".to_owned(), &self.options.url);
        if self.fence.cause() == Some(FenceReason::Standby) {
            return Notice {
                name,
                text: format!("this server will archive its writes to {url} after it is promoted"),
                problem: None,
            };
        }
        let history = self.lineage.get().map(|lineage| format!(", history {:016x},", lineage.history));
        let record =
            self.lineage.get().filter(|lineage| lineage.last_base.is_none()).and_then(|lineage| lineage.record);
        let has_parent = record.is_some_and(|it| it.start.is_some() && it.parent.is_some_and(|it| it.is_complete));
        let (behind_since, progress) = (self.behind_since(), self.progress());
        let state = match (progress.restorable, behind_since) {
            (None, _) if has_parent => "is restored through its parent until it has a base backup".to_owned(),
            (None, _) => "has no verified base backup yet".to_owned(),
            (Some(time), None) => format!("restores all writes; the last was {} ago", time.age_text()),
            (Some(time), Some(_)) => format!("restores the writes up to {time}, {} ago", time.age_text()),
        };
        let lag_max = lag_max(self.options.interval);
        let lag = behind_since
            .filter(|since| since.age() > lag_max)
            .map(|since| format!("it is {} behind", since.age_text()));
        let gap = progress.has_gap.then(|| "it has a gap until its next base backup is complete".to_owned());
        let replaced = self.is_replaced().then(|| StoreError::Replaced.to_string());
        let clock = progress.restorable.filter(|time| time.is_in_future()).map(|time| {
            format!(
                "the last write is dated {time}, which is in the future: until then, `restore --at` may omit writes"
            )
        });
        let problems = replaced.or(gap).or(lag).or(clock).into_iter().chain(progress.failures.values().next().cloned());
        let problem = problems.reduce(|first, second| format!("{first}: {second}"));
        Notice { name, text: format!("{url}{} {state}", history.unwrap_or_default()), problem }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::backup::archive::lineage::Lineage;
    use crate::backup::archive::lineage_file::LineageFile;
    use crate::backup::archive::record::{Reason, Source};
    use crate::backup::archive::shipper::ShipperOptions;
    use crate::domain::dot::ActorId;
    use crate::store::embedded::{Backlog, EmbeddedOptions, EmbeddedStore};

    #[test]
    fn a_dropped_backlog_is_a_gap_unless_the_server_has_become_a_standby() {
        for (cause, gaps) in [(FenceReason::Replaced, 1), (FenceReason::Standby, 0)] {
            let (dir, url, time) = (tempfile::tempdir().unwrap(), "file://archive".to_owned(), Duration::from_secs(1));
            let store = EmbeddedStore::open(EmbeddedOptions::new(dir.path().join("data"), ActorId(1))).unwrap();
            let (backlog, file) = (Backlog::new(dir.path(), u64::MAX), LineageFile::absent(dir.path()));
            backlog.begin().unwrap();
            let mut lineage = Lineage::new(1, 1, Moment::now(), Source::new(Reason::Empty));
            lineage.last_base = Some((url.clone(), Moment::now()));
            file.update(|saved| *saved = Some(lineage)).unwrap();
            let (data_dir, origin) = Default::default();
            let options =
                ShipperOptions { interval: time, retention: time, base_interval: time, data_dir, origin, url };
            let shipper = Shipper::new(Arc::new(store), Arc::new(backlog), Arc::default(), Arc::new(file), options);

            shipper.fence.close(cause);
            shipper.suspend();
            shipper.measures();
            assert_eq!(shipper.progress().gaps, gaps, "{cause:?}");
        }
    }
}
