//! Compares the archive with what the server has shipped, makes bases, and applies the retention.

use std::convert::Infallible;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::progress::{Gap, Whole};
use super::{DUE_TIME_MAX, PAUSE_MAX, Shipper};
use crate::backup::archive::base::Manifest;
use crate::backup::archive::chain::{Chain, Clones};
use crate::backup::archive::error::{ArchiveError, Job};
use crate::backup::archive::heartbeat::Heartbeat;
use crate::backup::archive::history::History;
use crate::backup::archive::lineage::Lineage;
use crate::backup::archive::names::Point;
use crate::backup::archive::retention::{Retention, delete_parts, is_retired, prune, prune_superseded};
use crate::backup::archive::time::Moment;
use crate::backup::archive::write_count::WriteCounter;
use crate::backup::dump::Backup;
use crate::support::budget::{Allowance, MemoryBudget};
use crate::support::spill::Spill;
use crate::support::telemetry::registry;
use crate::support::telemetry::task::block_in_place;
use crate::support::wall_clock;

/// The longest time between two comparisons.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(15 * 60);
/// A smaller log is no reason for a new base.
const LOG_BYTES_MIN: u64 = 256 * 1024 * 1024;

enum Found {
    /// The last base and the log after it have all that was shipped.
    Whole(Vec<Point>),
    /// They do not.
    Lacking(Vec<Point>),
    /// Another directory goes on in this history, and was there first.
    Foreign,
}

impl Shipper {
    /// Returns when the directory needs a history of its own. `is_checked` hears that it may add to this one.
    pub(super) async fn tend(&self, history: &History, lineage: &Lineage, budget: &MemoryBudget, is_checked: &Notify) {
        while self.repeat(Job::Base, || self.make_whole(history, lineage, budget, is_checked)).await {
            let checked_at = Instant::now();
            loop {
                sleep(self.options.interval.min(DUE_TIME_MAX)).await;
                if checked_at.elapsed() >= self.check_interval() || self.is_base_due() {
                    break;
                }
            }
        }
    }

    /// This does not depend on base backups, because they fail while the archive is full.
    pub(super) async fn apply_retention(&self, history: &History) -> Infallible {
        let mut counter = WriteCounter::default();
        loop {
            if !wall_clock::is_confirmed() {
                sleep(self.check_interval()).await;
                continue;
            }
            let withdrawn = self.lineage.get().and_then(|lineage| lineage.withdrawn);
            let retention = Retention { period: self.options.retention, now: Moment::now() };
            let pruned = prune(history, retention, withdrawn, &mut counter).await.and_then(|now| {
                if now == withdrawn { Ok(()) } else { self.remember(|lineage| lineage.withdrawn = now) }
            });
            let pruned = pruned.and(prune_superseded(history, retention, &mut counter).await);
            self.progress().note(Job::Retention, pruned.as_ref().err());
            // Marks are tiny, so it does not matter if a locked bucket keeps them.
            drop(history.delete_outdated_marks().await);
            drop(Heartbeat::delete_outdated(history).await);
            let retry_time = if pruned.is_ok() { Duration::MAX } else { PAUSE_MAX.min(10 * self.options.interval) };
            sleep(self.check_interval().min(retry_time)).await;
        }
    }

    fn base_interval(&self) -> Duration {
        self.options.base_interval.min(self.options.retention)
    }

    fn check_interval(&self) -> Duration {
        (self.base_interval() / 4).min(CHECK_INTERVAL_MAX)
    }

    /// The time of the last base that this archive has had, also in an earlier run.
    pub(super) fn last_base_time(&self) -> Option<Moment> {
        let (url, time) = self.lineage.get()?.last_base?;
        (url == self.options.url).then_some(time)
    }

    /// Reports that the archive lacks writes, and why.
    fn note_gap(&self) {
        let (backlog, mended_losses) = (self.backlog.state(), self.progress().mended_losses);
        let gap = match backlog.loss {
            Some(loss) if backlog.losses > mended_losses => Gap::Backlog(loss),
            _ => Gap::Pieces,
        };
        self.progress().note_gap(&gap);
    }

    fn is_base_due(&self) -> bool {
        let whole = self.progress().whole(self.backlog.state().losses);
        whole.is_none_or(|Whole { base, base_bytes, log_bytes, latest, .. }| {
            // A restore to a time stops at the first write with a later one.
            let is_old = log_bytes > 0 && (base.time.age() >= self.base_interval() || latest.is_in_future());
            // The history of a former primary must not seem to continue after the promotion.
            !self.is_replaced() && (is_old || log_bytes >= base_bytes.max(LOG_BYTES_MIN))
        })
    }

    /// Makes a base if one is needed or due. Returns whether the history is this directory's own.
    async fn make_whole(
        &self,
        history: &History,
        lineage: &Lineage,
        budget: &MemoryBudget,
        is_checked: &Notify,
    ) -> Result<bool, ArchiveError> {
        let (bases, is_lacking) = match self.check(history, lineage).await? {
            Found::Foreign => return Ok(false),
            Found::Whole(bases) => (bases, false),
            Found::Lacking(bases) => (bases, true),
        };
        is_checked.notify_one();
        if is_lacking && (self.last_base_time().is_some() || !bases.is_empty()) {
            self.note_gap();
        }
        if !is_lacking && !self.is_base_due() {
            return Ok(true);
        }
        self.make_base(history, lineage, budget, &bases, is_lacking && !bases.is_empty()).await?;
        match self.check(history, lineage).await? {
            Found::Foreign => Ok(false),
            Found::Whole(_) => Ok(true),
            Found::Lacking(_) => Err(ArchiveError::Refused(
                "writes that followed the new base backup are missing from the archive".to_owned(),
            )),
        }
    }

    async fn check(&self, history: &History, lineage: &Lineage) -> Result<Found, ArchiveError> {
        // This comes first: the listings have all that was shipped by now.
        let before = self.backlog.state();
        let bases = history.bases().await?;
        let Some(&base) = bases.last() else {
            if self.is_replaced() && is_retired(history).await? {
                // The new primary has deleted this history's data on purpose, so nothing needs to be uploaded again.
                let time = self.last_base_time().unwrap_or_default();
                let base = Point { position: before.position, time, run: lineage.run_of(before.position) };
                self.progress()
                    .note_whole(Whole { base, base_bytes: 0, log_bytes: 0, latest: time, losses: before.losses }, time);
                return Ok(Found::Whole(bases));
            }
            if let Some(start) = lineage.record.as_ref().and_then(|record| record.start) {
                let tip = Chain::follow(start, history.segments(start.position).await?, &mut Clones::default()).tip;
                self.backlog.skip_through(if lineage.owns(tip, before.position) { tip } else { start }.position);
            }
            self.progress().note_lack(None);
            return Ok(Found::Lacking(bases));
        };
        let (listed, log_bytes) = history.sized_segments(base.position).await?;
        let chain = Chain::follow(base, listed, &mut Clones::default());
        let position = self.backlog.state().position;
        let is_own = |point: &Point| lineage.owns(*point, position);
        if !is_own(&chain.tip) && chain.tip.run < lineage.run() {
            return Ok(Found::Foreign);
        }
        let own = [base].into_iter().chain(chain.segments.iter().map(|segment| segment.end)).take_while(is_own).last();
        let has_log = |tip: &Point| before.shipped.is_some_and(|shipped| tip.position >= shipped);
        own.inspect(|tip| self.backlog.skip_through(tip.position));
        let Some(tip) = own.filter(has_log) else {
            self.progress().note_lack(own.map(|tip| tip.time.max(base.time)));
            return Ok(Found::Lacking(bases));
        };
        let manifest = async {
            Manifest::check_readable(history, base).await?;
            Manifest::get_with_parts(history, base).await
        };
        let base_bytes = match manifest.await {
            Err(fault @ ArchiveError::Piece { .. }) => {
                self.progress().note_lack(None);
                self.progress().note_gap(&Gap::Base(fault));
                return Ok(Found::Lacking(bases));
            }
            manifest => manifest?.size_bytes,
        };
        if self.last_base_time() != Some(base.time)
            && let Err(error) = self.remember(|lineage| lineage.last_base = Some((self.options.url.clone(), base.time)))
        {
            // A full disk must not keep the segments back.
            tracing::warn!(%error,
                "the next start may not notice if the archive loses its last base backup"
            );
        }
        let latest = chain.segments.iter().map(|segment| segment.end.time).fold(base.time, Moment::max);
        self.progress()
            .note_whole(Whole { base, base_bytes, log_bytes, latest, losses: before.losses }, tip.time.max(base.time));
        Ok(Found::Whole(bases))
    }

    async fn make_base(
        &self,
        history: &History,
        lineage: &Lineage,
        budget: &MemoryBudget,
        bases: &[Point],
        follows_gap: bool,
    ) -> Result<(), ArchiveError> {
        let _job = registry::begin_job("archive base backup");
        // These are left from failed attempts. If a locked bucket refuses to delete them, retention does so later.
        let last = bases.last().copied();
        let position = self.backlog.state().position;
        let is_new = |base: Point| last.is_none_or(|last| base.time > last.time && base.position >= last.position);
        drop(delete_parts(history, |base| is_new(base) && lineage.owns(base, position)).await);
        if self.backlog.state().shipped.is_none() {
            block_in_place(|| self.backlog.begin()).map_err(ArchiveError::Backlog)?;
        }
        let begun = Moment(self.backlog.now_us());
        let (snapshot, position, time) = self.store.snapshot_with_position().await?;
        // The clock may have gone back. The new base must sort after the last one, which a later position ensures.
        let is_binding = |time: &Moment| !time.is_in_future() || last.is_some_and(|last| last.position >= position);
        let earlier = last.map(|base| base.time).into_iter().chain(self.last_base_time()).filter(is_binding);
        let time = earlier.map(|time| Moment(time.0 + 1)).fold(Moment::of(time).max(begun), Moment::max);
        let base = Point { position, time, run: lineage.run_of(position) };
        let memory = Allowance::new(&budget.answers, Duration::MAX);
        let backup = Backup::start(snapshot, false, memory, Spill::in_dir(&self.options.data_dir));
        let mut manifest =
            Manifest::of_upload(history, base, backup, |bytes| self.progress().uploaded_bytes += bytes).await?;
        (manifest.origin, manifest.follows_gap) = (self.options.origin.clone(), follows_gap);
        manifest.archived_elsewhere = self.lineage.get().filter(|_| follows_gap).and_then(|it| it.archived_elsewhere());
        // So whoever sees a base, and no log up to it, knows that writes are missing.
        self.ship_through(position).await;
        let start = lineage.record.as_ref().and_then(|record| record.start);
        // The backlog may have been lost during the upload.
        if let Some(&last) = bases.last().or(start.as_ref()).filter(|_| !follows_gap)
            && Chain::follow(last, history.segments(last.position).await?, &mut Clones::default()).tip.position
                < position
        {
            manifest.follows_gap = true;
            self.note_gap();
        }
        history.put_json(&base.manifest_key(), &manifest).await?;
        tracing::info!(%time, bytes = manifest.size_bytes,
            "the archive has a new base backup"
        );
        Ok(())
    }
}
