//! Chooses the base backup and the segments that restore a point in time.

use std::io::Read;

use futures_util::TryStreamExt;
use futures_util::stream::BoxStream;

use super::base::{Manifest, interruption};
use super::chain::{Chain, Clones, Interruption};
use super::choice::{Choice, choose};
use super::error::ArchiveError;
use super::history::History;
use super::names::{NO_RUN, Point, Segment};
use super::record::Rollback;
use super::segment::{SegmentReader, Write, download};
use super::storage::Storage;
use super::time::Moment;
use super::tree::{Node, Tree, TreeReader};
use super::write_count::archived_end;

/// What a restore reads.
pub(crate) struct Plan {
    /// The history that is restored.
    pub(super) history: History,
    /// The history that contains the base backup. It is an ancestor until the restored history has its own.
    pub(super) base_history: History,
    pub(super) base: Point,
    manifest: Manifest,
    /// The log after the base backup, with one leg for each history.
    pub(super) legs: Vec<Leg>,
    /// The time up to which the history is known, whether it had writes or not.
    known_until: Moment,
    pub(super) rollback: Option<Rollback>,
    /// Whether the history's primary has stopped cleanly or handed over.
    pub(crate) has_clean_end: bool,
    /// Why the result may not be what the user expects.
    pub(crate) warnings: Vec<String>,
}

/// Consecutive segments of one history.
#[derive(Clone)]
pub(super) struct Leg {
    pub(super) history: History,
    pub(super) from: Point,
    pub(super) segments: Vec<Segment>,
    pub(super) until: Limit,
}

/// Writes after this time or this position are left out.
#[derive(Clone, Copy)]
pub(super) struct Limit {
    pub(super) time: Moment,
    pub(super) position: u64,
}

impl Leg {
    /// Takes the segments that the limit needs.
    pub(super) fn new(history: &History, from: Point, chain: &Chain, until: Limit) -> Self {
        let mut segments = chain.segments.clone();
        segments.retain(|segment| segment.first <= until.position && from.position < until.position);
        segments.truncate(segments.iter().position(|it| it.end.time > until.time).map_or(usize::MAX, |at| at + 1));
        Self { history: history.clone(), from, segments, until }
    }

    pub(super) fn writes(&self) -> LegReader {
        let downloads = download(&self.history, self.segments.clone());
        LegReader {
            downloads,
            segment: None,
            commit: Vec::new().into_iter(),
            after: self.from.position,
            until: self.until,
        }
    }

    /// The last point of the leg. Its position may be too high if the limit is a time.
    pub(super) fn end(&self) -> Point {
        let last = self.segments.last().map_or(self.from, |last| last.end);
        let time = last.time.min(self.until.time).max(self.from.time);
        Point { position: last.position.min(self.until.position).max(self.from.position), time, run: last.run }
    }
}

/// Reads the writes of a leg in order.
pub(super) struct LegReader {
    downloads: BoxStream<'static, Result<SegmentReader, ArchiveError>>,
    segment: Option<SegmentReader>,
    commit: std::vec::IntoIter<Write>,
    after: u64,
    until: Limit,
}

impl LegReader {
    pub(super) async fn next(&mut self) -> Result<Option<Write>, ArchiveError> {
        let (after, until) = (self.after, self.until);
        let is_in_leg =
            |(position, time, _): &Write| *position > after && *position <= until.position && *time <= until.time;
        loop {
            tokio::task::consume_budget().await;
            if let Some(write) = self.commit.find(is_in_leg) {
                return Ok(Some(write));
            }
            let mut commit = Vec::new();
            if self.segment.as_mut().map_or(Ok(None), |segment| segment.read(&mut commit))?.is_none() {
                let Some(next) = self.downloads.try_next().await? else { return Ok(None) };
                self.segment = Some(next);
            }
            self.commit = commit.into_iter();
        }
    }
}

impl Plan {
    /// The plan for a point in time, or else for the last write.
    ///
    /// # Errors
    /// When the choice is ambiguous, or the archive does not contain all writes up to that time.
    pub(crate) async fn of(storage: &Storage, choice: Choice<'_>, at: Option<Moment>) -> Result<Self, ArchiveError> {
        if let Some(at) = at.filter(|at| *at > Moment::now()) {
            let reason = format!("{at} is in the future: omit --at to restore the last write");
            return Err(ArchiveError::Refused(reason));
        }
        let tree = TreeReader::new(storage).read_all().await?;
        let chosen = choose(storage, &tree, choice, at).await?;
        let (node, time) = (tree.last_archived(chosen), at.unwrap_or(Moment::MAX));
        // This listing comes first, so that a segment that the plan misses cannot count as discarded.
        let rollback = match at.and(tree.top(chosen.place().line)) {
            Some(current) => Some(Rollback { history: current.id, log_end: archived_end(storage, current).await? }),
            None => None,
        };
        let mut plan = Self { rollback, ..Self::of_node(storage, &tree, node, time).await? };
        let is_complete = matches!(choice, Choice::Command(None)) && is_continued(&tree, node, plan.end());
        if !chosen.is_archived() {
            plan.warnings.push(format!("the database continues in {chosen}, whose writes are not in this archive"));
        }
        if at.is_some() && plan.known_until < time && !is_complete {
            plan.warnings.push(format!(
                "the history ends at {}, before --at: if its server accepted later writes, they are missing",
                plan.known_until
            ));
        }
        if plan.known_until.is_in_future() {
            plan.warnings.push(format!(
                "the history has writes dated {}, which is in the future: the server's clock was ahead, so --at may \
                 omit writes that were made before the given time",
                plan.known_until
            ));
        }
        Ok(plan)
    }

    /// Walks up the ancestors until one has a suitable base backup.
    async fn of_node(storage: &Storage, tree: &Tree, restored: &Node, time: Moment) -> Result<Self, ArchiveError> {
        let (mut legs, mut known_until) = (Vec::<Leg>::new(), restored.record.began);
        let mut branch: Option<Point> = None;
        for node in tree.ancestry(restored) {
            let (history, bases) = (History::new(storage.clone(), node.id), &node.folder.bases);
            let until = Limit { time, position: branch.map_or(u64::MAX, |point| point.position) };
            let base = bases.iter().copied().rfind(|base| base.time <= time && base.position <= until.position);
            let parent = node.record.parent.filter(|parent| parent.is_complete);
            let Some(from) = base.or(node.record.start.filter(|_| parent.is_some() && !node.is_pruned())) else {
                break;
            };
            if from.time <= time {
                let chain = match follow(&history, node, from, time, branch).await {
                    // Retention has deleted the start of the log.
                    Err(ArchiveError::Refused(_)) if base.is_none() && !bases.is_empty() => break,
                    chain => chain?,
                };
                known_until = known_until.max(if legs.is_empty() { chain.tip.time } else { known_until });
                legs.insert(0, Leg::new(&history, from, &chain, until));
            }
            if let Some(base) = base {
                let (manifest, warnings) = (Manifest::get(&history, base).await?, Vec::new());
                let has_clean_end = restored.folder.marks.stopped_at().is_some() || restored.folder.end.is_some();
                let restored = legs.last().map_or(&history, |leg| &leg.history).clone();
                return Ok(Self {
                    history: restored,
                    base_history: history,
                    base,
                    manifest,
                    legs,
                    known_until,
                    rollback: None,
                    has_clean_end,
                    warnings,
                });
            }
            branch = parent.map(|parent| parent.point);
        }
        Err(match restored.folder.bases.first() {
            Some(first) => ArchiveError::Refused(format!("{restored} reaches back only to {}", first.time)),
            None if restored.is_pruned() => {
                ArchiveError::Refused(format!("{restored} is older than the retention period, and was pruned"))
            }
            None if tree.nodes().count() == 1 => ArchiveError::Empty(storage.url().to_owned()),
            None => ArchiveError::Gap(format!(
                "the current {restored} has no complete base backup yet: wait for its server to upload one, or restore \
                 an earlier history with --history"
            )),
        })
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// The dump of the base backup, for a thread that may block.
    pub(crate) fn dump(&self) -> Box<dyn Read + Send> {
        Box::new(self.manifest.open(&self.base_history, self.base))
    }

    pub(crate) fn dump_bytes(&self) -> u64 {
        self.manifest.size_bytes
    }

    pub(crate) fn base_time(&self) -> Moment {
        self.base.time
    }

    pub(super) fn end(&self) -> Point {
        self.legs.last().map_or(self.base, Leg::end)
    }

    /// The time up to which writes are restored.
    pub(crate) fn end_time(&self) -> Moment {
        self.end().time
    }

    /// The number of writes after the base backup, or a few more.
    pub(crate) fn writes(&self) -> u64 {
        self.legs.iter().map(|leg| leg.end().position - leg.from.position).sum()
    }
}

/// Whether the log of a later primary continues that of `node` from `end`, without a gap.
fn is_continued(tree: &Tree, node: &Node, end: Point) -> bool {
    let last_write = node.folder.end.map_or(end.position, |it| it.position.min(end.position));
    let mut later = tree.nodes().filter(|it| it.place().side_of.is_none() && it.record.start.is_some());
    later.any(|it| it.record.parent.is_some_and(|it| it.history == node.id && it.point.position >= last_write))
}

/// Follows a log, and fails unless it reaches the time, the branch point of a child, or the end of the history.
async fn follow(
    history: &History,
    node: &Node,
    from: Point,
    time: Moment,
    branch: Option<Point>,
) -> Result<Chain, ArchiveError> {
    let bases = &node.folder.bases;
    let mut chain = Chain::follow(from, history.segments(from.position).await?, &mut Clones::default());
    if chain.beyond.is_some() {
        // A listing may miss a segment that arrives while it runs, and still show the next one.
        chain = Chain::follow(from, history.segments(from.position).await?, &mut Clones::default());
    }
    chain.extend_to(bases);
    let mut points = [from].into_iter().chain(chain.segments.iter().map(|segment| segment.end));
    let reached = branch.and_then(|branch| Some((branch, points.find(|point| point.position >= branch.position)?)));
    let fault = match reached {
        Some((branch, point)) => (point.run != branch.run).then_some(Interruption::Fork(branch.time)),
        None if time <= chain.tip.time => None,
        None => {
            let end = branch.map_or(node.known_end(), |branch| branch.position);
            interruption(history, bases, &chain).await?.or(chain.gap_before(end))
        }
    };
    let Some(fault) = fault else { return Ok(chain) };
    let (name, time) = (history.name(), chain.tip.time);
    let text = format!("in the history {name}, {fault}: `ombak restore --at` can restore up to {time}");
    Err(match chain.next_base(bases) {
        Some(base) => ArchiveError::Refused(format!("{text}, or from {} on", base.time)),
        None => ArchiveError::Gap(format!("{text}, and later times need a new base backup")),
    })
}

/// The retained log of a history and its ancestors, the oldest first. Each leg has the gap that follows it, if any.
pub(super) async fn logged(storage: &Storage, wanted: Option<u64>) -> Result<Vec<(Leg, Option<String>)>, ArchiveError> {
    let tree = TreeReader::new(storage).read_all().await?;
    let chosen = choose(storage, &tree, Choice::Command(wanted), None).await?;
    let (mut all, mut until) = (Vec::new(), Limit { time: Moment::MAX, position: u64::MAX });
    let mut gap_after = (!chosen.is_archived()).then(|| format!("the writes of {chosen} are not in this archive"));
    for node in tree.ancestry(tree.last_archived(chosen)).take_while(|node| !node.is_pruned()).collect::<Vec<_>>() {
        let (history, start) = (History::new(storage.clone(), node.id), node.record.start);
        let listed = history.segments(start.map_or(0, |start| start.position)).await?;
        let before = |next: &Segment| Point { position: next.first - 1, time: Moment(0), run: next.parent };
        let oldest = listed.iter().min().map(before).or(node.folder.bases.first().copied());
        let first = start.filter(|start| oldest.is_none_or(|oldest| oldest.position <= start.position)).or(oldest);
        let (mut next, mut legs) = (first, Vec::new());
        while let Some(from) = next {
            let chain = Chain::follow(from, listed.clone(), &mut Clones::default());
            let end = chain.beyond.map_or(node.known_end(), |beyond| beyond.end.position);
            let end = if until.position == u64::MAX { end } else { until.position };
            let gap = chain.gap_before(end).map(|gap| gap.to_string());
            let resume = |it: Segment| if it.first - 1 > chain.tip.position { before(&it) } else { it.end };
            next = chain.beyond.filter(|_| gap.is_some()).map(resume);
            let gap = gap.or_else(|| gap_after.take());
            legs.push((Leg::new(&history, from, &chain, until), gap));
        }
        all.splice(..0, legs);
        let has_first_segment = listed.iter().min().is_none_or(|first| first.parent == NO_RUN);
        let is_complete = first == start || (has_first_segment && node.is_unpruned_legacy_promotion());
        gap_after = (!is_complete).then(|| format!("the first writes of {node} are not in the archive's log"));
        until.position = node.record.parent.map_or(0, |parent| parent.point.position);
    }
    Ok(all)
}
