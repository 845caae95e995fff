//! Tells what a history can restore, and reads all of it.

use std::fmt;
use std::sync::atomic::Ordering;

use futures_util::{StreamExt, stream};
use indicatif::HumanBytes;
use serde_json::{Value as Json, json};

use super::base::Manifest;
use super::chain::{Chain, Clones, Interruption};
use super::decide::losses::cut_off;
use super::error::{ArchiveError, collect_fault};
use super::history::History;
use super::names::{Point, Segment};
use super::record::Record;
use super::segment::download;
use super::storage::{Storage, blocking};
use super::time::Moment;
use super::tree::{Node, Tree, TreeReader};
use super::write_count::{Stranded, WriteCounter};
use crate::backup::dump;
use crate::domain::printable;
use crate::support::sorting::DynSort;

/// What the names of a history's pieces say, and its manifests.
pub(crate) struct Survey {
    history: History,
    record: Record,
    standing: &'static str,
    stranded: Option<Stranded>,
    bases: Vec<(Point, Manifest)>,
    /// All bases that are listed, also those that lack a piece.
    listed_bases: Vec<Point>,
    /// Those that some restore needs, each with the first moment that needs it.
    segments: Vec<(Segment, Moment)>,
    log_bytes: u64,
    /// The first and the last moment of each span that can be restored.
    spans: Vec<(Moment, Moment)>,
    /// The times after which the server could not ship all writes.
    gaps: Vec<Moment>,
    pub(crate) faults: Vec<String>,
    promoted_at: Option<Moment>,
    is_pruned: bool,
}

impl Survey {
    /// Surveys one history, or all of them, the oldest first.
    pub(crate) async fn of_archive(storage: &Storage, only: Option<u64>) -> Result<Vec<Self>, ArchiveError> {
        let mut reader = TreeReader::new(storage);
        let surveys = Self::of_tree(storage, &reader.read_all().await?, only).await?;
        match only {
            Some(id) if surveys.is_empty() => Err(ArchiveError::NoHistory { url: storage.url().to_owned(), id }),
            _ if surveys.iter().all(|survey| survey.faults.is_empty()) => Ok(surveys),
            // The server may have added or withdrawn files in the meantime.
            _ => Self::of_tree(storage, &reader.read_all().await?, only).await,
        }
    }

    pub(super) async fn of_tree(storage: &Storage, tree: &Tree, only: Option<u64>) -> Result<Vec<Self>, ArchiveError> {
        let cuts: Vec<_> = tree.candidates().into_iter().flat_map(|current| cut_off(tree, current)).collect();
        let nodes: Vec<_> = tree.nodes().filter(|it| it.is_archived() && only.is_none_or(|id| id == it.id)).collect();
        let mut surveys = Vec::new();
        for node in nodes {
            let mut survey = Self::of(&History::new(storage.clone(), node.id), tree, node).await?;
            if let Some(&cut) = cuts.iter().find(|cut| cut.node.id == node.id) {
                survey.stranded = WriteCounter::default().stranded(storage, cut).await?;
            }
            surveys.push(survey);
        }
        surveys.dyn_sort_by_key(|survey| (survey.record.began, survey.record.place.rank));
        Ok(surveys)
    }

    async fn of(history: &History, tree: &Tree, node: &Node) -> Result<Self, ArchiveError> {
        let (bases, segments, spans, gaps) = Default::default();
        let (end, listed_bases) = (node.known_end(), node.folder.bases.clone());
        let mut survey = Self {
            history: history.clone(),
            record: node.record.clone(),
            standing: match (tree.is_current(node), node.place().side_of) {
                (_, Some(_)) => "side branch",
                (true, None) => "current",
                (false, None) => "superseded",
            },
            stranded: None,
            bases,
            listed_bases: listed_bases.clone(),
            segments,
            log_bytes: 0,
            spans,
            gaps,
            faults: node.folder.faults.clone(),
            promoted_at: node.successor.filter(|it| it.is_promoted).map(|it| it.time),
            is_pruned: node.is_pruned(),
        };
        let mut broken = Vec::new();
        for &base in &listed_bases {
            match collect_fault(Manifest::get_with_parts(history, base).await, &mut survey.faults)? {
                Some(manifest) => survey.bases.push((base, manifest)),
                None => broken.push(base),
            }
        }
        if let Some(&(base, _)) = survey.bases.last()
            && collect_fault(Manifest::check_readable(history, base).await, &mut survey.faults)?.is_none()
        {
            broken.push(base);
        }
        let (listed, log_bytes) = history.sized_segments(0).await?;
        survey.log_bytes = log_bytes;
        // Until its first base backup, a history is restored through its parent.
        let parent = node.record.parent.filter(|it| it.is_complete).and_then(|it| tree.node(it.history));
        let has_base = parent.is_some_and(|parent| tree.ancestry(parent).any(|it| !it.folder.bases.is_empty()));
        let start = node.record.start.filter(|_| has_base && listed_bases.is_empty() && !node.is_pruned());
        if listed_bases.is_empty() && start.is_none() && node.may_have_data() && survey.standing == "current" {
            survey.faults.push("the current history has no complete base backup yet".to_owned());
        }
        let mut next = survey.bases.first().map(|(base, _)| *base).or(start);
        while let Some(base) = next {
            let mut chain = Chain::follow(base, listed.clone(), &mut Clones::default());
            chain.extend_to(&listed_bases);
            next = chain.next_base(&listed_bases);
            // A former primary that restarts logs its own bookkeeping after its last write.
            if let Some(end) = node.folder.end.filter(|end| end.position < chain.tip.position) {
                let written = chain.segments.iter().filter(|segment| segment.first <= end.position);
                chain.tip.time = written.map(|segment| segment.end.time).fold(base.time, Moment::max);
            }
            survey.add_span(base, chain, next, end);
        }
        broken.into_iter().for_each(|base| survey.leave_out_base(base));
        Ok(survey)
    }

    fn add_span(&mut self, base: Point, chain: Chain, next: Option<Point>, end: u64) {
        self.spans.push((base.time, chain.tip.time));
        let manifest = self.bases.iter().find(|(base, _)| Some(*base) == next).map(|(_, manifest)| manifest);
        let follows_gap = manifest.is_some_and(|it| it.follows_gap);
        let elsewhere = manifest.and_then(|it| it.archived_elsewhere);
        match chain.interruption(next.map(|next| (next.position, follows_gap))).or(chain.gap_before(end)) {
            Some(Interruption::Gap(time)) if next.is_some() => self.gaps.push(time),
            // After a crash, this archive may also have the first writes that went to the other one.
            Some(Interruption::Missing { first, last, after })
                if elsewhere.is_some_and(|(left, returned)| first > left && last == returned) =>
            {
                self.gaps.push(after);
            }
            Some(gap @ Interruption::Gap(_)) => {
                self.faults.push(format!("{gap}, and no base backup follows the gap yet"))
            }
            fault => self.faults.extend(fault.map(|fault| fault.to_string())),
        }
        let mut from = base.time;
        for segment in chain.segments {
            self.segments.push((segment, from));
            from = from.max(segment.end.time);
        }
    }

    fn leave_out_base(&mut self, base: Point) {
        self.leave_out(base.time, |later| later.time > base.time);
    }

    /// Takes the moments out of the spans from one on, and before the first base that mends them.
    fn leave_out(&mut self, from: Moment, mends: impl Fn(&Point) -> bool) {
        let mended = self.listed_bases.iter().copied().find(mends).map_or(Moment(u64::MAX), |base| base.time);
        if from < mended {
            let before = Moment(from.0.saturating_sub(1));
            let cut = |&(first, last): &(Moment, Moment)| [(first, last.min(before)), (first.max(mended), last)];
            self.spans = self.spans.iter().flat_map(cut).filter(|(first, last)| first <= last).collect();
        }
    }

    pub(super) fn id(&self) -> u64 {
        self.history.id
    }

    pub(crate) fn is_restorable(&self) -> bool {
        !self.spans.is_empty()
    }

    /// The number of bases and segments.
    pub(crate) fn pieces(&self) -> usize {
        self.bases.len() + self.segments.len()
    }

    fn write_faults(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.faults.iter().try_for_each(|fault| writeln!(f, "  FAULT: {fault}"))
    }

    fn write_stranded(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(stranded) = self.stranded else { return Ok(()) };
        writeln!(f, "  {}", stranded.describe("this history", "the current history"))?;
        stranded.since.map_or(Ok(()), |time| writeln!(f, "  the stranded writes begin at {time}"))
    }

    fn size_bytes(&self) -> u64 {
        self.log_bytes + self.bases.iter().map(|(_, manifest)| manifest.size_bytes).sum::<u64>()
    }

    pub(crate) fn json(&self) -> Json {
        let span = |(from, until): &(Moment, Moment)| json!({ "from": from.to_string(), "until": until.to_string() });
        json!({
            "history": self.history.name(),
            "origin": printable::line(&self.record.origin),
            "state": self.standing,
            "reason": self.record.reason,
            "began_at": self.record.began.to_string(),
            "parent": self.record.parent.map(|parent| format!("{:016x}", parent.history)),
            "branch_position": self.record.parent.map(|parent| parent.point.position),
            "stranded_writes": self.stranded.map_or(0, |it| it.count),
            "stranded_since": self.stranded.and_then(|it| it.since).map(|time| time.to_string()),
            "restorable": self.spans.iter().map(span).collect::<Json>(),
            "gaps_after": self.gaps.iter().map(Moment::to_string).collect::<Json>(),
            "bases": self.bases.iter().map(|(base, _)| base.time.to_string()).collect::<Json>(),
            "segments": self.segments.len(),
            "size_bytes": self.size_bytes(),
            "promoted_at": self.promoted_at.map(|time| time.to_string()),
            "pruned": self.is_pruned,
            "faults": self.faults,
        })
    }
}

impl fmt::Display for Survey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((_, last)) = self.spans.last() else {
            let state = if self.is_pruned {
                "is older than the retention period, and was pruned"
            } else if self.bases.is_empty() {
                "has no complete base"
            } else {
                "restores no moment"
            };
            writeln!(f, "history {}: it {state}", self.history.name())?;
            self.write_stranded(f)?;
            return self.write_faults(f);
        };
        writeln!(f, "history {}, of {}", self.history.name(), printable::line(&self.record.origin))?;
        let Record { reason, parent, .. } = &self.record;
        let parent = parent.map(|it| format!(", branching from {:016x} at {}", it.history, it.point.time));
        writeln!(f, "  {}; began with {reason}{}", self.standing, parent.unwrap_or_default())?;
        for (from, until) in &self.spans {
            writeln!(f, "  restores from {from} to {until}")?;
        }
        for gap in &self.gaps {
            writeln!(f, "  has a gap after {gap}")?;
        }
        let (bases, segments, size) = (self.bases.len(), self.segments.len(), HumanBytes(self.size_bytes()));
        writeln!(f, "  last write {} ago; bases: {bases}, segments: {segments}, size: {size}", last.age_text())?;
        if let Some(time) = self.promoted_at {
            writeln!(f, "  a standby was promoted at {time}")?;
        }
        self.write_stranded(f)?;
        self.write_faults(f)
    }
}

/// Reads every base and segment. What is wrong joins the faults, and the moments that need it leave the spans. `advance` hears of each.
pub(crate) async fn verify(
    survey: &mut Survey,
    block_bytes_max: usize,
    advance: impl Fn(),
) -> Result<(), ArchiveError> {
    let (history, segments) = (survey.history.clone(), survey.segments.clone());
    for (base, manifest) in survey.bases.clone() {
        let dump = manifest.open(&history, base);
        let is_cut_off = dump.is_cut_off.clone();
        let verified = blocking(move || Ok(dump::verify(dump, block_bytes_max))).await;
        if let Err(error) = verified.map_err(|error| ArchiveError::Refused(error.to_string()))? {
            if is_cut_off.load(Ordering::Relaxed) {
                return Err(error.into());
            }
            survey.faults.push(format!("in the base backup of {}, {error}", base.time));
            survey.leave_out_base(base);
        }
        advance();
    }
    let listed = segments.iter().map(|(segment, _)| *segment).collect();
    let mut downloads = download(&history, listed).zip(stream::iter(segments));
    while let Some((downloaded, (segment, from))) = downloads.next().await {
        let read = downloaded.and_then(|mut reader| {
            while reader.read(&mut Vec::new())?.is_some() {}
            Ok(())
        });
        if collect_fault(read, &mut survey.faults)?.is_none() {
            survey.leave_out(from, |base| base.position >= segment.end.position);
        }
        advance();
    }
    Ok(())
}
