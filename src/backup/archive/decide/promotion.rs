//! Decides each step of a standby's promotion.

use std::time::Duration;

use super::standing::{fork, rival_lines};
use super::{ROUND_TRIP_TIME, SILENCE_TIME};
use crate::backup::archive::following::Following;
use crate::backup::archive::marks::Marks;
use crate::backup::archive::problem::{Conflict, Obstacle};
use crate::backup::archive::record::Place;
use crate::backup::archive::tree::{Node, Tree};
use crate::support::fault;

/// How long a promotion waits without progress before it fails.
const STALL_TIME: Duration = SILENCE_TIME.saturating_add(Duration::from_secs(20));

/// What a promotion may give up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PromotionMode {
    /// Nothing. The primary must hand over, or must have stopped cleanly.
    Lossless,
    /// The writes that a silent primary has not archived.
    AcceptingLoss,
    /// Also archived writes, and the guarantee that only one promotion succeeds.
    Forced,
}

/// A state machine. The caller reads the tree, applies all archived writes, calls [`Promoter::next`], performs the
/// step, and repeats. Times count from the start of the promotion.
pub(in crate::backup::archive) struct Promoter {
    mode: PromotionMode,
    /// The history that the standby was following when the operator gave the command.
    ordered_in: u64,
    archive_interval: Duration,
    phase: Phase,
    position: u64,
    /// When the last step was completed, or the last write arrived.
    progress_at: Duration,
    /// When the last step was completed.
    stepped_at: Duration,
}

#[derive(Clone, Copy)]
enum Phase {
    Starting,
    Pinged(u64, Marks),
    Claimed,
    Fenced,
}

#[derive(Clone, Copy)]
pub(in crate::backup::archive) enum Step {
    Ping(Marks),
    /// Try to become the successor of the followed history.
    Claim(Place),
    /// Tell the primary to stop writing.
    Fence,
    Wait,
    Finish(Place, Handover),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::backup::archive) enum Handover {
    Confirmed,
    CleanStop,
    NoResponse,
}

#[derive(Debug, thiserror::Error)]
pub(in crate::backup::archive) enum NoPromotion {
    #[error("the archive does not contain the history that this standby follows")]
    NoHistory,
    #[error("another standby was promoted, and continues in {0}")]
    Rival(String),
    #[error("{0}")]
    Fork(Conflict),
    #[error("{}", Obstacle::PrimaryLeft)]
    PrimaryLeft,
    #[error(
        "the primary does not respond and did not stop cleanly, so it may have writes that are not in the archive. \
         Start it or restore its access to the archive, and run the command again. If the primary is lost for good, \
         run `ombak promote --accept-loss` to give up those writes"
    )]
    Silent,
    #[error("the primary's last writes have not arrived yet. Make sure that it is running and can reach the archive")]
    Incomplete,
}

impl Promoter {
    pub(crate) fn new(mode: PromotionMode, ordered_in: u64, archive_interval: Duration) -> Self {
        Self {
            mode,
            ordered_in,
            archive_interval,
            phase: Phase::Starting,
            position: 0,
            progress_at: Duration::ZERO,
            stepped_at: Duration::ZERO,
        }
    }

    /// `read_at` is the time at which the caller began to read the tree.
    pub(crate) fn next(
        &mut self,
        read_at: Duration,
        tree: &Tree,
        standby: &Following,
        has_exclusive_create: bool,
    ) -> Result<Step, NoPromotion> {
        let node = self.check_unopposed(tree, standby)?;
        if std::mem::replace(&mut self.position, standby.at.position) != self.position {
            self.progress_at = read_at;
        }
        let (folder, waited) = (&node.folder, read_at.saturating_sub(self.progress_at));
        let is_lossless = self.mode == PromotionMode::Lossless;
        let has_stopped = folder.marks.stopped_at() == Some(self.position);
        let wait_or = |refusal| if waited < STALL_TIME { Ok(Step::Wait) } else { Err(refusal) };

        if node.has_unarchived_primary() {
            return Err(NoPromotion::PrimaryLeft);
        }
        if folder.claim.is_none() {
            // A primary that was moved under 0.3.0 writes another line, and this promotion would not stop it.
            let may_have_moved =
                folder.record.is_none() && tree.rivals(node).iter().any(|it| it.record.began > standby.at.time);
            if let Some(rivals) = rival_lines(tree, node).filter(|_| may_have_moved) {
                return Err(NoPromotion::Fork(rivals));
            }
            // A claim cannot be withdrawn, so a promotion that may fail first checks that the primary can hand over.
            if is_lossless && folder.marks.starts > 0 && !has_stopped {
                match self.phase {
                    Phase::Pinged(id, earlier) if id == node.id && folder.marks.show_life_since(earlier) => {}
                    Phase::Pinged(id, _) if id == node.id => return wait_or(NoPromotion::Silent),
                    _ => return Ok(Step::Ping(folder.marks)),
                }
            }
            return Ok(Step::Claim(node.place().next_term()));
        }
        let claimed_at = if fault::is_planted("writes-delay-fencing") { self.progress_at } else { self.stepped_at };
        match self.phase {
            Phase::Fenced => {}
            // The last of several concurrent claims overwrites the others, so wait for them to arrive.
            _ if !has_exclusive_create && read_at < claimed_at + ROUND_TRIP_TIME => return Ok(Step::Wait),
            _ => return Ok(Step::Fence),
        }

        let finish = |handover| Ok(Step::Finish(node.place().next_term(), handover));
        // A primary of 0.3.0 checks for a promotion only once per archive interval.
        let silence_time = match folder.marks.starts {
            0 => SILENCE_TIME.max(2 * self.archive_interval + ROUND_TRIP_TIME),
            _ => SILENCE_TIME,
        };
        match folder.end {
            Some(end) if end.position <= self.position => finish(Handover::Confirmed),
            _ if folder.is_ending => wait_or(NoPromotion::Incomplete),
            // The wait lets a primary respond if the clean stop was that of its disk snapshot.
            _ if has_stopped && waited >= ROUND_TRIP_TIME => finish(Handover::CleanStop),
            _ if waited < silence_time => Ok(Step::Wait),
            _ if is_lossless && !fault::is_planted("lossless-gives-up") => wait_or(NoPromotion::Silent),
            _ => finish(Handover::NoResponse),
        }
    }

    /// Returns the followed history, unless another server has replaced it or competes with it.
    fn check_unopposed<'a>(&self, tree: &'a Tree, standby: &Following) -> Result<&'a Node, NoPromotion> {
        let node = tree.node(standby.history).ok_or(NoPromotion::NoHistory)?;
        if fault::is_planted("ignore-rivals") {
            return Ok(node);
        }
        if let Some(fork) = fork(tree, node.place().line) {
            return Err(NoPromotion::Fork(fork));
        }
        let (folder, top) = (&node.folder, tree.top(node.place().line).unwrap_or(node));
        let promotions = folder.promotion.into_iter().chain(folder.end.and_then(|end| end.promotion));
        let mut successors = promotions.map(|it| it.standby).chain(folder.claim.as_ref().map(|it| it.history));
        // The operator meant to replace the earlier primary, not a standby that was promoted at the same time.
        let is_overtaken = tree.node(self.ordered_in).is_some_and(|it| it.place().rank.term < node.place().rank.term);
        if is_overtaken || successors.any(|id| id != standby.standby) || ![node.id, standby.standby].contains(&top.id) {
            return Err(NoPromotion::Rival(top.to_string()));
        }
        Ok(node)
    }

    /// Records that a step was performed in a history.
    pub(crate) fn note_done(&mut self, step: Step, history: u64, now: Duration) {
        self.phase = match step {
            Step::Ping(marks) => Phase::Pinged(history, marks),
            Step::Claim(_) => Phase::Claimed,
            Step::Fence => Phase::Fenced,
            Step::Wait | Step::Finish(..) => return,
        };
        (self.progress_at, self.stepped_at) = (now, now);
    }

    /// Whether to try again after the archive has failed, or has turned out to have a gap.
    pub(crate) fn may_retry(&self, now: Duration) -> bool {
        let has_begun = !matches!(self.phase, Phase::Starting);
        (has_begun || self.mode == PromotionMode::Lossless) && now < self.progress_at + STALL_TIME
    }
}
