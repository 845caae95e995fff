//! The role of a standby: it applies the log of the current history, across gaps and failovers.

use std::time::Duration;

use tokio::time::Instant;

use super::server::{Local, Server, SignOfLife};
use crate::backup::archive::base::interruption;
use crate::backup::archive::chain::{Chain, Clones, Interruption};
use crate::backup::archive::decide::SILENCE_TIME;
use crate::backup::archive::decide::route::{Route, Stage, line_of};
use crate::backup::archive::decide::standing::doubt;
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::following::Following;
use crate::backup::archive::heartbeat::Heartbeat;
use crate::backup::archive::history::{History, PROMOTED, SUCCESSOR};
use crate::backup::archive::marks::{Mark, Marks};
use crate::backup::archive::names::Point;
use crate::backup::archive::plan::{Leg, Limit};
use crate::backup::archive::problem::Obstacle;
use crate::backup::archive::record::Reason;
use crate::backup::archive::storage::Storage;
use crate::backup::archive::time::Moment;
use crate::backup::archive::tree::{Node, Tree, TreeReader};
use crate::backup::archive::write_count::WriteCounter;
use crate::store::FenceReason;
use crate::support::fault;

/// A primary is reported as silent when this many heartbeats are missing.
const MISSED_HEARTBEATS_MAX: u64 = 3;

pub(super) struct Standby<'a, L> {
    pub(super) server: &'a Server<L>,
    pub(super) storage: &'a Storage,
    pub(super) following: Following,
    /// As of the last survey.
    pub(super) tree: Tree,
    reader: TreeReader,
    survey_at: Instant,
    clones: Clones,
    counter: WriteCounter,
    last_seen: Option<Observation>,
    /// When to list the heartbeats again.
    heartbeats_at: Instant,
    /// Whether the last listing of the heartbeats succeeded.
    has_listed_heartbeats: bool,
    /// Whether the previous round could have seen a sign of life.
    was_watching: bool,
}

/// What a standby has seen of its primary in one round.
#[derive(Clone, Copy)]
struct Observation {
    history: u64,
    marks: Marks,
    heartbeat: Heartbeat,
    position: u64,
}

/// How an attempt to apply one history has ended.
enum Applied {
    All,
    /// The history has gained a successor, so the route is out of date.
    Rerouted,
}

impl<'a, L: Local> Standby<'a, L> {
    pub(super) fn new(server: &'a Server<L>, storage: &'a Storage, following: Following) -> Self {
        server.local.fence().close(FenceReason::Standby);
        server.local.become_standby();
        // A lineage is left by a former primary, or by a promotion that was interrupted.
        drop(server.local.update_lineage(|lineage| *lineage = None));
        server.begin_role(Some(&following));
        let (reader, (tree, clones, counter)) = (TreeReader::new(storage), Default::default());
        Self {
            server,
            storage,
            following,
            tree,
            reader,
            survey_at: Instant::now(),
            clones,
            counter,
            last_seen: None,
            heartbeats_at: Instant::now(),
            has_listed_heartbeats: false,
            was_watching: false,
        }
    }

    pub(super) fn history(&self) -> History {
        History::new(self.storage.clone(), self.following.history)
    }

    /// Whether this standby has claimed the history that it follows.
    pub(super) fn has_begun_promotion(&self) -> bool {
        self.tree.node(self.following.standby).is_some()
    }

    /// Catches up, and publishes the result. Returns the time for the next round.
    pub(super) async fn round(&mut self) -> Instant {
        let began = Instant::now();
        let surveyed = if began >= self.survey_at { self.survey().await } else { Ok(()) };
        let caught_up = if surveyed.is_ok() { self.catch_up().await } else { surveyed };
        let has_read_archive = !matches!(caught_up, Err(ArchiveError::Storage(_)));
        let obstacle = match caught_up {
            Ok(()) if self.has_begun_promotion() => Some(Obstacle::UnfinishedPromotion),
            Ok(()) => doubt(&self.tree, self.following.history),
            Err(ArchiveError::Obstacle(obstacle)) => Some(obstacle),
            Err(ArchiveError::Storage(reason)) => Some(Obstacle::UnreadableArchive(reason)),
            Err(error) => Some(Obstacle::Failure(error.to_string())),
        };
        if obstacle.is_some() {
            self.survey_at = began;
        }
        self.report(obstacle);
        self.watch_primary().await;
        self.count_silence(has_read_archive && self.has_listed_heartbeats);
        // A busy primary uploads once per interval, so the next round aims to follow its next segment closely.
        let (interval, age) = (self.server.options.interval, self.server.local.now().since(self.following.at.time));
        match (interval + interval / 5).checked_sub(age) {
            Some(rest) => (began + interval).min(Instant::now() + rest),
            None if age < 2 * interval => began + interval / 2,
            None => began + interval,
        }
    }

    /// Adds the time since the previous round to the primary's silence, if both rounds could read the archive.
    fn count_silence(&mut self, is_watching: bool) {
        let counts = std::mem::replace(&mut self.was_watching, is_watching) && is_watching;
        let now = self.server.local.now();
        let advance = |sign: SignOfLife| match counts {
            true => SignOfLife { checked_at: now, ..sign },
            false => sign.without_unchecked_time(now),
        };
        self.server.update_status(|status| status.sign_of_life = status.sign_of_life.map(advance));
    }

    /// Publishes the primary's latest sign of life. Once the standby has caught up, it dates each new sign with its own
    /// clock, so that the primary's clock does not matter.
    async fn watch_primary(&mut self) {
        let (Some(node), at) = (self.tree.node(self.following.history), self.following.at) else { return };
        let earlier = self.last_seen.filter(|earlier| earlier.history == node.id);
        let mut heartbeat = earlier.map(|earlier| earlier.heartbeat);
        if Instant::now() >= self.heartbeats_at {
            self.heartbeats_at = Instant::now() + self.server.survey_interval();
            // The rest of the round reports an archive that fails.
            let listed = Heartbeat::latest(&self.history(), heartbeat).await;
            self.has_listed_heartbeats = listed.is_ok();
            heartbeat = listed.unwrap_or(heartbeat);
        }
        let (marks, now) = (node.folder.marks, self.server.local.now());
        let Some(heartbeat) = heartbeat else {
            return self.server.update_status(|status| status.sign_of_life = None);
        };
        let allowance = Duration::from_millis(heartbeat.interval_ms.saturating_mul(MISSED_HEARTBEATS_MAX))
            + self.server.survey_interval()
            + self.server.options.interval;
        self.last_seen = Some(Observation { history: node.id, marks, heartbeat, position: at.position });
        let sign = match earlier {
            Some(earlier) => {
                if (earlier.position, earlier.heartbeat) == (at.position, heartbeat)
                    && !marks.show_life_since(earlier.marks)
                {
                    return;
                }
                SignOfLife { time: now, deadline: now.plus(allowance), checked_at: now }
            }
            None => {
                let time = heartbeat.time.max(at.time).min(now);
                // This server may be that primary after the loss of its data, so it asks instead of waiting for minutes.
                let has_asked = node.record.origin == self.server.options.origin
                    && self.history().mark(Mark::Ping(marks.pongs + 1)).await.is_ok();
                let answered_by = now.plus(SILENCE_TIME + self.server.survey_interval() + self.server.options.interval);
                SignOfLife {
                    time,
                    deadline: if has_asked { answered_by } else { time.plus(allowance) },
                    checked_at: now,
                }
            }
        };
        self.server.update_status(|status| status.sign_of_life = Some(sign));
    }

    fn report(&self, obstacle: Option<Obstacle>) {
        match (&self.server.status().obstacle, &obstacle) {
            (None, Some(reason)) => {
                tracing::warn!(reason = reason.to_string(), "the standby is not up to date");
            }
            (Some(_), None) => tracing::info!("the standby is up to date again"),
            _ => {}
        }
        self.server.update_status(|status| (status.obstacle, status.has_checked) = (obstacle, true));
    }

    /// Reads the histories that can affect this standby.
    pub(super) async fn survey(&mut self) -> Result<(), ArchiveError> {
        if self.following.store.is_none() {
            self.save(Following { store: Some(self.server.local.actor()), ..self.following.clone() }).await?;
        }
        let (tree, own) = (&self.tree, self.tree.node(self.following.history));
        let own = own.filter(|own| line_of(tree, own) == own.place().line).map(Node::place);
        let is_wanted = |node: &Node| {
            own.is_none_or(|own| node.place().line == own.line && node.place().rank.term >= own.rank.term)
                || tree.challenged_by(node).is_some()
                || tree.is_main(node)
        };
        self.tree = self.reader.read(is_wanted).await?;
        self.survey_at = Instant::now() + self.server.survey_interval();
        Ok(())
    }

    /// Applies everything that the archive contains on the way to the current history.
    pub(super) async fn catch_up(&mut self) -> Result<(), ArchiveError> {
        loop {
            let (preferred, listed_at) = (self.server.options.preferred_history, self.server.local.now());
            let route = route(self.storage, &self.tree, &self.following, preferred, &mut self.counter).await?;
            match (self.advance(&route).await, route.obstacle) {
                (Ok(Applied::Rerouted), _) => {}
                (_, Some(obstacle)) => return Err(ArchiveError::Obstacle(obstacle)),
                (applied, None) => {
                    return applied.map(|_| self.server.update_status(|status| status.complete_at = listed_at));
                }
            }
        }
    }

    /// Applies the rest of the standby's own history, whatever has replaced it.
    pub(super) async fn finish_own_history(&mut self) -> Result<(), ArchiveError> {
        while let Applied::Rerouted = self.advance(&Route::stay(&self.tree, self.following.history, None)).await? {}
        Ok(())
    }

    /// Applies the first stage of a route, and moves on to the second.
    async fn advance(&mut self, route: &Route) -> Result<Applied, ArchiveError> {
        let Some(stage) = route.stages.first() else { return Ok(Applied::All) };
        let gap = match (self.apply(stage).await, route.stages.get(1)) {
            (Ok(Applied::All), Some(&Stage { history, start: Some(at), .. })) => {
                self.move_to(history, at, false).await?;
                return Ok(Applied::Rerouted);
            }
            (Ok(Applied::All), Some(next)) => format!("the log of history {:016x} begins with a gap", next.history),
            (Err(gap @ (ArchiveError::Gap(_) | ArchiveError::Piece { .. })), _) => gap.to_string(),
            (applied, _) => return applied,
        };
        let base = route.base_after(&self.following).filter(|(_, base)| !self.clones.contains(base.run));
        let (history, base) =
            base.ok_or_else(|| ArchiveError::Gap(format!("{gap}. The standby recovers from the next base backup")))?;
        let recovery = format!("{gap}. The standby is recovering from the base backup of {}", base.time);
        self.report(Some(Obstacle::Failure(recovery)));
        self.move_to(history, base, true).await?;
        self.server.local.resync(&self.history(), base).await?;
        self.move_to(history, base, false).await?;
        self.survey().await.map(|()| Applied::Rerouted)
    }

    async fn apply(&mut self, stage: &Stage) -> Result<Applied, ArchiveError> {
        let (history, at) = (self.history(), self.following.at);
        if self.following.is_resyncing {
            return Err(ArchiveError::Gap("the recovery from a gap was interrupted".to_owned()));
        }
        let listed = history.segments(at.position).await?;
        // A promoted standby applies every segment that was listed before its marker appeared. Later segments may be
        // stranded, and applying them would keep this standby from following the new primary.
        let folder = self.tree.node(history.id).map(|node| &node.folder).filter(|folder| folder.faults.is_empty());
        let known = folder.map(|folder| (folder.promotion.is_some(), folder.claim.is_some()));
        // If the primary is idle after a gap, only a new base backup reveals the gap.
        let has_new_base = async {
            let Some(folder) = folder.filter(|_| listed.is_empty()) else { return Ok(false) };
            Ok(history.bases().await?.last() != folder.bases.last())
        };
        let (is_promoted, is_claimed, has_new_base) =
            tokio::try_join!(history.has(PROMOTED), history.has(SUCCESSOR), has_new_base)?;
        if has_new_base || known.is_some_and(|known| known != (is_promoted, is_claimed)) {
            tokio::time::sleep(self.server.poll_interval() / 10).await;
            return self.survey().await.map(|()| Applied::Rerouted);
        }
        let chain = Chain::follow(at, listed, &mut self.clones);
        let leg = Leg::new(&history, at, &chain, Limit { time: Moment::MAX, position: stage.until });
        let server = self.server;
        let applied = |at: Point| {
            server.update_status(|it| (it.applied, it.complete_at) = (at.time, it.complete_at.max(at.time)))
        };
        self.server.local.apply(leg, &mut self.following, applied).await?;
        if self.following.at.position >= stage.until {
            return Ok(Applied::All);
        }
        let end =
            if stage.until < u64::MAX { stage.until } else { self.tree.node(history.id).map_or(0, Node::known_end) };
        match interruption(&history, &stage.bases, &chain).await?.or(chain.gap_before(end)) {
            None => Ok(Applied::All),
            Some(fork @ Interruption::Fork(_)) => Err(ArchiveError::Refused(format!(
                "{fork}. Export what you need from this standby, and then empty its store"
            ))),
            Some(gap) => Err(ArchiveError::Gap(gap.to_string())),
        }
    }

    async fn move_to(&mut self, history: u64, at: Point, is_resyncing: bool) -> Result<(), ArchiveError> {
        let mut following = Following { history, at, is_resyncing, ..self.following.clone() };
        if history != self.following.history {
            // An unsuccessful claim in the earlier history must not be mistaken for a later one.
            (following.standby, self.clones) = (self.server.local.random()?, Clones::default());
            let history = format!("{history:016x}");
            tracing::info!(history, "the standby follows a new history");
        }
        self.save(following).await?;
        self.server.update_status(|status| {
            status.followed = Some(history);
            status.applied = if is_resyncing { status.applied } else { at.time };
        });
        Ok(())
    }

    pub(super) async fn save(&mut self, following: Following) -> Result<(), ArchiveError> {
        self.server.local.save_following(&following).await?;
        self.following = following;
        Ok(())
    }
}

/// The route of a store, which stays in its own history if it has writes beyond the branch point.
async fn route(
    storage: &Storage,
    tree: &Tree,
    following: &Following,
    preferred: Option<u64>,
    counter: &mut WriteCounter,
) -> Result<Route, ArchiveError> {
    let (route, position) = (Route::of(tree, following, preferred), following.at.position);
    let [own, .., current] = &route.stages[..] else { return Ok(route) };
    if position <= own.until || fault::is_planted("follow-when-ahead") {
        return Ok(route);
    }
    if let Some(node) = tree.node(own.history) {
        let written = counter.after(storage, node, own.until).await?;
        if written.count == 0 && written.end >= position {
            return Ok(route);
        }
    }
    Ok(Route::diverged(tree, own.history, current.history))
}

/// The route of a former primary. A copied directory without writes of its own continues from the original's history,
/// and `following` is changed accordingly.
pub(super) async fn rejoining_route(
    storage: &Storage,
    tree: &Tree,
    following: &mut Following,
    preferred: Option<u64>,
    counter: &mut WriteCounter,
) -> Result<Route, ArchiveError> {
    let mut found = route(storage, tree, following, preferred, counter).await?;
    let ancestry: Vec<_> = tree.node(following.history).into_iter().flat_map(|own| tree.ancestry(own)).collect();
    for node in ancestry {
        // Without an obstacle, the copy is the end of its line, and a route from the original would lead back to it.
        let is_diverged_copy =
            found.stages.len() == 1 && found.obstacle.is_some() && node.record.reason == Reason::Copy;
        let Some(original) = node.record.parent.filter(|it| is_diverged_copy && it.is_complete) else { break };
        let written = counter.after(storage, node, original.point.position).await?;
        if written.count > 0 || written.end < following.at.position {
            break;
        }
        (following.history, following.at) = (original.history, original.point);
        found = route(storage, tree, following, preferred, counter).await?;
    }
    Ok(found)
}
