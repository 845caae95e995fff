//! Merges the stranded writes of a superseded history into the running primary (`archive-format.md#merging`).

mod overlap;
mod source;
mod writer;

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;

use self::overlap::Overlap;
use self::writer::Writer;
use super::error::ArchiveError;
use super::failover::{Local, Server, Status};
use super::following::Following;
use super::names::Point;
use super::plan::{Leg, Limit};
use super::replica::Replica;
use super::storage::Storage;
use super::time::Moment;
use super::tree::{Node, Tree, TreeReader};
use super::write_count::mark_merged;
use crate::engine::Engine;

pub(super) use self::source::{ConcurrentLog, StrandedLog};
pub(crate) use self::writer::{MergeOptions, MergeSummary};

/// The keys and objects of this many writes are held in memory, which takes about 110 MB.
const WRITES_PER_ROUND: u64 = 450_000;
const UPLOAD_TIME_MAX: Duration = Duration::from_secs(60);
/// How long a merge waits for `ombak status` to reflect it.
const SURVEY_TIME_MAX: Duration = Duration::from_secs(5);

const UNCERTAIN: &str = "both servers have changed the counters of some keys, and one of their histories began under \
    Ombak 0.4.0 or earlier, whose log does not distinguish increments from replacements. `--dry-run` marks these keys \
    with `check`. If your clients only increment them, merge with `--force`. If a PUT or an import may have replaced \
    them, save their current values first, and correct them after the merge";

pub(crate) struct Merge<'a> {
    pub(crate) engine: &'a Engine,
    pub(crate) options: MergeOptions,
    /// Receives the lines that list keys.
    pub(crate) lines: mpsc::Sender<String>,
}

impl Merge<'_> {
    pub(super) async fn run(self, server: &Server<Replica>) -> Result<MergeSummary, ArchiveError> {
        if !server.is_current_primary() {
            return Err(ArchiveError::Refused("this server is not the current primary: see `ombak status`".to_owned()));
        }
        let records = server.local.store.records().await?.records;
        let written = server.written.as_ref().zip(server.local.lineage().map(|lineage| lineage.history));
        let followed = server.followed.as_ref().zip(Following::find(&records)?.map(|following| following.standby));
        let mut error = ArchiveError::Refused("this server has no archive_url or standby_of_archive".to_owned());
        for (storage, own) in Vec::from_iter(written.into_iter().chain(followed)) {
            let storage = storage.patient();
            let tree = TreeReader::new(&storage).read_all().await?;
            if let Some((own, node)) = tree.node(own).zip(tree.node(self.options.history)) {
                let writer = Writer::new(self.engine, self.options, records, self.lines.clone());
                return self.merge(server, writer, (&storage, &tree), own, node).await;
            }
            error = ArchiveError::NoHistory { url: storage.url().to_owned(), id: self.options.history };
        }
        Err(error)
    }

    async fn merge(
        &self,
        server: &Server<Replica>,
        mut writer: Writer<'_>,
        (storage, tree): (&Storage, &Tree),
        own: &Node,
        node: &Node,
    ) -> Result<MergeSummary, ArchiveError> {
        let MergeOptions { is_dry_run, is_forced, .. } = self.options;
        let has_marks = node.folder.marks.dismissed_writes().is_some() || !node.folder.merges.is_empty();
        let Some(log) = StrandedLog::find(storage, tree, own, node).await? else {
            return Ok(MergeSummary { was_dismissed: has_marks, ..MergeSummary::default() });
        };
        // An object that expired after the logs were compared would be merged in part.
        let _sweep_pause = self.engine.pause_expiry_sweep().await;
        self.engine.open_ledger().await?;
        for (name, value) in &log.settings {
            writer.compare_initial_record(name, value).await?;
        }
        let discarded = log.discarded(tree, own, node).await?;
        let was_dismissed =
            has_marks && discarded.as_ref().is_none_or(|legs| legs.iter().any(|it| !it.segments.is_empty()));
        writer.discard(discarded.as_deref()).await?;
        let mut earlier = Vec::from_iter(discarded.and_then(|mut legs| legs.pop()));
        for round in rounds(&log.leg) {
            upload_backlog(server).await?;
            let concurrent = ConcurrentLog::find(storage, tree, own, node).await?;
            let overlap = Overlap::find(self.engine, tree, &earlier, &round, &concurrent).await?;
            if !is_dry_run && !is_forced && overlap.has_uncertain_objects() {
                return Err(ArchiveError::Refused(UNCERTAIN.to_owned()));
            }
            let mut writes = round.writes();
            while let Some((position, _, entry)) = writes.next().await? {
                writer.merge(position, entry, &overlap).await?;
            }
            earlier.push(round);
        }
        let summary = MergeSummary { has_gap: !log.is_complete, was_dismissed, ..writer.finish().await? };
        if !is_dry_run {
            upload_backlog(server).await?;
            mark_merged(storage, log.cut, log.leg.end().position, summary.skipped, own, Moment::now()).await?;
            server.request_survey();
            let is_current = |status: &Status| {
                status.stranded.get(&node.id).is_none_or(|it| it.is_skipped && it.count == summary.skipped)
            };
            if log.is_complete {
                drop(timeout(SURVEY_TIME_MAX, server.wait_for(is_current)).await);
            }
        }
        Ok(summary)
    }
}

fn rounds(leg: &Leg) -> Vec<Leg> {
    let (first, end) = (leg.from.position, leg.end().position);
    let round = |after: u64| {
        let until = Limit { position: end.min(after.saturating_add(WRITES_PER_ROUND)), ..leg.until };
        let segments = leg.segments.iter().filter(|it| it.end.position > after && it.first <= until.position);
        let from = Point { position: after, ..leg.from };
        Leg { history: leg.history.clone(), from, segments: segments.copied().collect(), until }
    };
    (first..end).step_by(WRITES_PER_ROUND as usize).map(round).collect()
}

async fn upload_backlog(server: &Server<Replica>) -> Result<(), ArchiveError> {
    let Some(shipper) = &server.local.shipper else { return Ok(()) };
    let late = |_| ArchiveError::Refused("this server cannot archive its own writes: see `ombak status`".to_owned());
    timeout(UPLOAD_TIME_MAX, shipper.upload_backlog()).await.map_err(late)?
}
