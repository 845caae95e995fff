//! Finds the parts of the archive that a merge reads.

use bytes::Bytes;

use crate::backup::archive::base::Manifest;
use crate::backup::archive::chain::{Chain, Clones};
use crate::backup::archive::decide::losses::{Cut, cut_off, log_start, unshared_log};
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::history::History;
use crate::backup::archive::names::Point;
use crate::backup::archive::plan::{Leg, Limit};
use crate::backup::archive::record::Reason;
use crate::backup::archive::storage::{Storage, blocking};
use crate::backup::archive::time::Moment;
use crate::backup::archive::tree::{Node, Tree};
use crate::backup::archive::write_count::{WriteCounter, archived_end};
use crate::backup::dump;
use crate::support::fault;

/// A larger base backup is assumed to contain objects.
const EMPTY_BASE_BYTES_MAX: usize = 16 * 1024 * 1024;

type Settings = Vec<(Bytes, Bytes)>;

/// The stranded writes of a history, up to the first gap in its log.
pub(in crate::backup::archive) struct StrandedLog<'a> {
    pub(crate) cut: Cut<'a>,
    pub(crate) leg: Leg,
    /// Whether the history is not known to have any later write.
    pub(crate) is_complete: bool,
    /// The settings that a second database had before its log began.
    pub(super) settings: Settings,
}

impl<'a> StrandedLog<'a> {
    /// Returns `None` if `own` lacks no write of `node`.
    pub(crate) async fn find(
        storage: &Storage,
        tree: &'a Tree,
        own: &'a Node,
        node: &Node,
    ) -> Result<Option<Self>, ArchiveError> {
        let (id, cuts, mut counter) = (node.id, cut_off(tree, own), WriteCounter::default());
        let cut_of = |wanted: &Node| cuts.iter().find(|cut| cut.node.id == wanted.id).copied();
        let Some(cut) = cut_of(node) else {
            return Err(ArchiveError::Refused(format!(
                "this server has not replaced history {id:016x}. Use the ID that `ombak status` reports with the \
                 stranded writes. At a fork, first run `ombak promote --force` on the server that you want to keep"
            )));
        };
        if counter.stranded(storage, cut).await?.is_none() {
            return Ok(None);
        }
        // The store forgets a remove once it is applied, so the writes that it covers must be merged before it.
        for ancestor in tree.ancestry(node).skip(1).collect::<Vec<_>>().into_iter().rev() {
            if let Some(cut) = cut_of(ancestor)
                && counter.stranded(storage, cut).await?.is_some()
            {
                return Err(ArchiveError::Refused(format!(
                    "history {id:016x} continues history {:016x}, which also has stranded writes: merge or dismiss \
                     that history first",
                    ancestor.id
                )));
            }
        }
        let history = History::new(storage.clone(), id);
        let (after, settings) = match cut.after {
            Some(after) => (after, Vec::new()),
            None => empty_start(&history, tree, own, node).await?.ok_or_else(|| {
                ArchiveError::Refused(format!(
                    "the archive does not show which writes of history {id:016x} this server lacks, so a merge could \
                     bring back deleted data. Restore that history with `ombak restore --history`, copy what you need, \
                     and then run `ombak archive dismiss --history {id:016x}`"
                ))
            })?,
        };
        let end = archived_end(storage, node).await?.max(node.known_end()).max(cut.undone_until);
        let leg = leg_between(&history, after, end).await?;
        let is_complete = leg.end().position >= end && !node.has_unarchived_primary();
        Ok(Some(Self { cut, leg, is_complete, settings }))
    }

    /// The preceding writes of `node` and its ancestors that `own` has not inherited, oldest first. They were merged,
    /// dismissed or rolled back. Returns `None` if the archive no longer has them all.
    pub(super) async fn discarded(
        &self,
        tree: &Tree,
        own: &Node,
        node: &Node,
    ) -> Result<Option<Vec<Leg>>, ArchiveError> {
        let (mut legs, mut until) = (Vec::new(), self.leg.from.position);
        for node in tree.ancestry(node).take_while(|it| it.id != own.id).collect::<Vec<_>>() {
            let history = self.leg.history.sibling(node.id);
            let branch = tree.ancestry(own).filter_map(|it| it.record.parent).find(|branch| branch.history == node.id);
            let inherited = match branch {
                Some(branch) => branch.point.position,
                None => empty_start(&history, tree, own, node).await?.map_or(0, |(position, _)| position),
            };
            let leg = leg_between(&history, inherited.max(log_start(node)), until).await?;
            if leg.end().position < until {
                return Ok(None);
            }
            legs.insert(0, leg);
            match node.record.parent {
                Some(parent) if branch.is_none() => until = parent.point.position,
                _ => break,
            }
        }
        Ok(Some(legs))
    }
}

/// The start of the log of a second database that began empty beside `own`. All its data is in that log.
async fn empty_start(
    history: &History,
    tree: &Tree,
    own: &Node,
    node: &Node,
) -> Result<Option<(u64, Settings)>, ArchiveError> {
    let is_later = tree.ancestry(own).any(|it| it.record.began < node.record.began);
    let began_empty = matches!(node.record.reason, Reason::New | Reason::Empty);
    let Some(&base) = node.folder.bases.first().filter(|_| is_later && began_empty) else { return Ok(None) };
    let manifest = Manifest::get(history, base).await?;
    if manifest.size_bytes > EMPTY_BASE_BYTES_MAX as u64 {
        return Ok(None);
    }
    let reader = manifest.open(history, base);
    let read = move || dump::Reader::open(reader, EMPTY_BASE_BYTES_MAX).and_then(dump::Reader::settings_if_empty);
    let settings = blocking(move || Ok(read())).await.map_err(|error| ArchiveError::Refused(error.to_string()))??;
    Ok(settings.map(|settings| (base.position, settings)))
}

/// The log that the primary has and a superseded history lacks.
pub(in crate::backup::archive) struct ConcurrentLog {
    pub(crate) legs: Vec<Leg>,
    /// Whether the archive has all of it.
    pub(crate) is_complete: bool,
    /// The time of the last state that both histories have shared, or zero.
    pub(crate) branch_time: Moment,
}

impl ConcurrentLog {
    pub(crate) async fn find(storage: &Storage, tree: &Tree, own: &Node, other: &Node) -> Result<Self, ArchiveError> {
        let (ranges, branch_time) = unshared_log(tree, own, other);
        let end = archived_end(storage, own).await?;
        let mut is_complete = own.is_archived() && branch_time.is_some();
        let mut legs = Vec::new();
        for range in ranges {
            let until = range.until.unwrap_or(end);
            let leg = leg_between(&History::new(storage.clone(), range.history), range.after, until).await?;
            is_complete &= leg.end().position >= until;
            legs.push(leg);
        }
        is_complete |= fault::is_planted("merge-trusts-incomplete-log");
        Ok(Self { legs, is_complete, branch_time: branch_time.unwrap_or_default() })
    }
}

/// The leg ends early if the log has a gap.
async fn leg_between(history: &History, after: u64, until: u64) -> Result<Leg, ArchiveError> {
    let listed = history.segments(after).await?;
    let first = listed.iter().min_by_key(|segment| (segment.first, segment.end.run));
    let run = first.map_or(0, |first| if first.first <= after { first.end.run } else { first.parent });
    let from = Point { position: after, time: Moment::default(), run };
    let chain = Chain::follow(from, listed, &mut Clones::default());
    Ok(Leg::new(history, from, &chain, Limit { time: Moment::MAX, position: until }))
}
