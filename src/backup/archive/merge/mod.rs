//! Merges the stranded writes of a superseded history into the running primary (`archive-format.md#merging`).

mod overlap;
mod source;
mod writer;

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;

use self::overlap::Overlap;
use self::source::concurrent_log;
use self::writer::Writer;
use super::error::ArchiveError;
use super::failover::{Local, Server};
use super::following::Following;
use super::names::Point;
use super::plan::{Leg, Limit};
use super::replica::Replica;
use super::storage::Storage;
use super::tree::{Node, Tree, TreeReader};
use crate::engine::Engine;

pub(super) use self::source::StrandedLog;
pub(crate) use self::writer::MergeSummary;

/// The keys and objects of this many writes are held in memory, which takes about 70 MB.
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
    pub(crate) history: u64,
    pub(crate) is_dry_run: bool,
    /// Whether to merge objects that may have unmarked replacements.
    pub(crate) is_forced: bool,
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
            if let Some((own, node)) = tree.node(own).zip(tree.node(self.history)) {
                let writer = Writer::new(self.engine, self.history, self.is_dry_run, records, self.lines.clone());
                return self.merge(server, writer, (&storage, &tree), own, node).await;
            }
            error = ArchiveError::NoHistory { url: storage.url().to_owned(), id: self.history };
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
        let was_dismissed = node.folder.marks.dismissed_writes().is_some();
        let Some(log) = StrandedLog::find(storage, tree, own, node).await? else {
            return Ok(MergeSummary { was_dismissed, ..MergeSummary::default() });
        };
        // An object that expired after the logs were compared would be merged in part.
        let _sweep_pause = self.engine.pause_expiry_sweep().await;
        self.engine.open_ledger().await?;
        for (name, value) in &log.settings {
            writer.compare_initial_record(name, value).await?;
        }
        let discarded = log.discarded(tree, own, node).await?;
        writer.discard(discarded.as_deref()).await?;
        let mut earlier = Vec::from_iter(discarded.and_then(|mut legs| legs.pop()));
        for round in rounds(&log.leg) {
            upload_backlog(server).await?;
            let (concurrent, is_complete) = concurrent_log(storage, tree, own, node).await?;
            let overlap = Overlap::find(tree, &earlier, &round, &concurrent, is_complete).await?;
            if !self.is_dry_run && !self.is_forced && overlap.has_uncertain_objects() {
                return Err(ArchiveError::Refused(UNCERTAIN.to_owned()));
            }
            let mut writes = round.writes();
            while let Some((position, _, entry)) = writes.next().await? {
                writer.merge(position, entry, &overlap).await?;
            }
            earlier.push(round);
        }
        let summary = MergeSummary { has_gap: !log.is_complete, was_dismissed, ..writer.finish().await? };
        if !self.is_dry_run {
            upload_backlog(server).await?;
            if summary.is_complete() {
                log.mark_merged().await?;
                server.request_survey();
                drop(timeout(SURVEY_TIME_MAX, server.wait_for(|status| !status.stranded.contains_key(&node.id))).await);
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
