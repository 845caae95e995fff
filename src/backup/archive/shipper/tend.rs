//! Compares the archive with what the server has shipped, makes bases, and applies the retention.

use std::time::Duration;

use serde::de::IgnoredAny;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::progress::{Gap, Job, Whole};
use super::{DUE_TIME_MAX, Shipper, local};
use crate::backup::archive::base::Manifest;
use crate::backup::archive::chain::{Chain, Clones};
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::history::History;
use crate::backup::archive::lineage::Lineage;
use crate::backup::archive::names::Point;
use crate::backup::archive::retention::{delete_parts, prune};
use crate::backup::archive::time::Moment;
use crate::backup::dump::Backup;
use crate::support::budget::Allowance;
use crate::support::spill::Spill;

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
    pub(super) async fn tend(&self, history: &History, lineage: &Lineage, is_checked: &Notify) {
        let base_interval = self.options.base_interval.min(self.options.retention);
        let check_interval = (base_interval / 4).min(CHECK_INTERVAL_MAX);
        while let Some(bases) =
            self.repeat(Job::Base, || self.make_whole(history, lineage, base_interval, is_checked)).await
        {
            let withdrawn = self.lineage().as_ref().and_then(|lineage| lineage.withdrawn);
            let pruned = prune(history, &bases, self.options.retention, withdrawn).await.and_then(|now| {
                if now == withdrawn { Ok(()) } else { self.remember(|lineage| lineage.withdrawn = now) }
            });
            self.progress().note(Job::Retention, pruned.as_ref().err());
            let checked_at = Instant::now();
            loop {
                sleep(self.options.interval.min(DUE_TIME_MAX)).await;
                if checked_at.elapsed() >= check_interval || self.is_base_due(base_interval) {
                    break;
                }
            }
        }
        tracing::warn!(
            target: "ombak::archive::shipper::tend",
            history = history.name(),
            "another data directory writes this history, so this one begins its own"
        );
    }

    /// Makes a comparison due unless a directory shows the last base, which it lacks when its mount fails or returns. The
    /// comparison reports what is wrong. At S3 a look costs money.
    pub(super) async fn look_for_base(&self) {
        let history = self.lineage().as_ref().map(|lineage| History::new(self.storage.clone(), lineage.history));
        let base = self.progress().whole.map(|whole| whole.base);
        if let Some((history, base)) = history.zip(base).filter(|_| self.storage.is_directory())
            && !matches!(history.get_json::<IgnoredAny>(&base.manifest_key()).await, Ok(Some(_)))
        {
            self.progress().whole.take_if(|whole| whole.base == base);
        }
    }

    /// The time of the last base that this archive has had, also in an earlier run.
    pub(super) fn last_base_time(&self) -> Option<Moment> {
        let (url, time) = self.lineage().as_ref()?.last_base.clone()?;
        (url == self.storage.url()).then_some(time)
    }

    fn has_lost_last_base(&self, bases: &[Point]) -> bool {
        bases.last().map(|base| base.time) < self.last_base_time()
    }

    /// Reports that an archive with these bases lacks writes, and why.
    fn note_gap(&self, bases: &[Point]) {
        let (backlog, mended_losses) = (self.backlog.state(), self.progress().mended_losses);
        let gap = match backlog.loss {
            Some(loss) if backlog.losses > mended_losses => Gap::Backlog(loss),
            _ if self.storage.is_directory() && self.has_lost_last_base(bases) => Gap::Mount,
            _ => Gap::Pieces,
        };
        self.progress().note_gap(&gap);
    }

    fn is_base_due(&self, base_interval: Duration) -> bool {
        let whole = self.progress().whole(self.backlog.state().losses);
        whole.is_none_or(|Whole { base, base_bytes, log_bytes, .. }| {
            log_bytes >= base_bytes.max(LOG_BYTES_MIN) || (log_bytes > 0 && base.time.age() >= base_interval)
        })
    }

    /// Makes a base if one is needed or due. Returns all bases, unless the history is foreign.
    async fn make_whole(
        &self,
        history: &History,
        lineage: &Lineage,
        base_interval: Duration,
        is_checked: &Notify,
    ) -> Result<Option<Vec<Point>>, ArchiveError> {
        let (bases, is_lacking) = match self.check(history, lineage).await? {
            Found::Foreign => return Ok(None),
            Found::Whole(bases) => (bases, false),
            Found::Lacking(bases) => (bases, true),
        };
        is_checked.notify_one();
        if is_lacking && (self.last_base_time().is_some() || !bases.is_empty()) {
            self.note_gap(&bases);
        }
        if !is_lacking && !self.is_base_due(base_interval) {
            return Ok(Some(bases));
        }
        self.make_base(history, lineage, &bases, is_lacking && !bases.is_empty()).await?;
        match self.check(history, lineage).await? {
            Found::Foreign => Ok(None),
            Found::Whole(bases) => Ok(Some(bases)),
            Found::Lacking(_) => Err(ArchiveError::Refused("the archive lacks writes after its new base".to_owned())),
        }
    }

    async fn check(&self, history: &History, lineage: &Lineage) -> Result<Found, ArchiveError> {
        // This comes first: the listings have all that was shipped by now.
        let before = self.backlog.state();
        let bases = history.bases().await?;
        let Some(&base) = bases.last() else {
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
        // With an earlier base, it may be the copy below a mount point.
        let Some(tip) = own.filter(has_log).filter(|_| !self.has_lost_last_base(&bases)) else {
            self.progress().note_lack(own.map(|tip| tip.time.max(base.time)));
            return Ok(Found::Lacking(bases));
        };
        let base_bytes = match Manifest::get_with_parts(history, base).await {
            Err(ArchiveError::Piece { .. }) => {
                self.progress().note_lack(None);
                return Ok(Found::Lacking(bases));
            }
            manifest => manifest?.size_bytes,
        };
        if self.last_base_time() != Some(base.time)
            && let Err(error) =
                self.remember(|lineage| lineage.last_base = Some((self.storage.url().to_owned(), base.time)))
        {
            // A full disk must not keep the segments back.
            tracing::warn!(
                target: "ombak::archive::shipper::tend",
                %error,
                "the next start may not notice if the archive loses its last base"
            );
        }
        self.progress()
            .note_whole(Whole { base, base_bytes, log_bytes, losses: before.losses }, tip.time.max(base.time));
        Ok(Found::Whole(bases))
    }

    async fn make_base(
        &self,
        history: &History,
        lineage: &Lineage,
        bases: &[Point],
        follows_gap: bool,
    ) -> Result<(), ArchiveError> {
        // These are left from attempts that have failed.
        let (last, position) = (bases.last().map(|base| base.time), self.backlog.state().position);
        delete_parts(history, |base| Some(base.time) > last && lineage.owns(base, position)).await?;
        if self.backlog.state().shipped.is_none() {
            self.backlog.begin().map_err(local)?;
        }
        let begun = Moment(self.backlog.now_us());
        let (snapshot, position, time) = self.store.snapshot_with_position().await?;
        // The clock may have gone back.
        let time = Moment::of(time).max(begun).max(Moment(last.max(self.last_base_time()).unwrap_or_default().0 + 1));
        let base = Point { position, time, run: lineage.run_of(position) };
        let memory = Allowance::new(&self.options.budget.answers, Duration::MAX);
        let backup = Backup::start(snapshot, false, memory, Spill::in_dir(&self.options.data_dir));
        let mut manifest =
            Manifest::of_upload(history, base, backup, |bytes| self.progress().uploaded_bytes += bytes).await?;
        (manifest.origin, manifest.follows_gap) = (self.options.origin.clone(), follows_gap);
        // So whoever sees a base, and no log up to it, knows that writes are missing.
        self.ship_through(position).await;
        // The backlog may have been lost during the upload.
        if let Some(&last) = bases.last().filter(|_| !follows_gap)
            && Chain::follow(last, history.segments(last.position).await?, &mut Clones::default()).tip.position
                < position
        {
            manifest.follows_gap = true;
            self.note_gap(bases);
        }
        history.put_json(&base.manifest_key(), &manifest).await?;
        tracing::info!(
            target: "ombak::archive::shipper::tend",
            %time, bytes = manifest.size_bytes,
            "the archive has a new base"
        );
        Ok(())
    }
}
