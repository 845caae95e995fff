//! The role of a primary: it announces itself, answers pings, and hands over when a standby is promoted.

use std::convert::Infallible;
use std::future::pending;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::register::register;
use super::server::{Local, Order, Promoted, Server};
use super::standby::rejoining_route;
use super::watch::{Watch, replace_rivals};
use crate::backup::archive::decide::SILENCE_TIME;
use crate::backup::archive::decide::promotion::PromotionMode;
use crate::backup::archive::decide::standing::{is_outranked, replaceable, replacement};
use crate::backup::archive::error::{ArchiveError, Job};
use crate::backup::archive::following::Following;
use crate::backup::archive::heartbeat::Heartbeat;
use crate::backup::archive::history::{ENDED, ENDING, End, Ending, History, PROMOTED, Promotion, RECORD};
use crate::backup::archive::lineage::Lineage;
use crate::backup::archive::marks::Mark;
use crate::backup::archive::names::Point;
use crate::backup::archive::problem::Obstacle;
use crate::backup::archive::record::{Reason, Source};
use crate::backup::archive::tree::{Node, Tree, TreeReader};
use crate::backup::archive::write_count::WriteCounter;
use crate::store::FenceReason;
use crate::support::fault;

/// A request for the promotion marker begins in every interval, even while this many earlier ones hang.
const CONCURRENT_POLLS_MAX: usize = 4;
const POLLS_PER_HEARTBEAT: u32 = 60;

/// The primary of one history. Its jobs run concurrently, so that none waits for another's request.
struct Primary<'a, L> {
    server: &'a Server<L>,
    history: History,
    /// As of the time when the server began to write this history.
    lineage: Lineage,
    /// The store's record from its time as a standby.
    former: Option<&'a Following>,
    state: watch::Sender<State>,
}

#[derive(Clone, Copy, Default)]
struct State {
    may_ship: bool,
    /// The number of this run's start mark, once the archive has it.
    start: Option<u64>,
    pongs: Option<u64>,
    promotion: Option<Promotion>,
    /// The position at which the history ends, once it is handed over.
    end: Option<u64>,
    is_stopping: bool,
    /// Whether the store may already be recorded as a standby.
    is_rejoining: bool,
}

/// Runs until the server has been replaced and becomes a standby.
pub(super) async fn run(
    server: &Server<impl Local>,
    former: Option<&Following>,
    orders: &mut mpsc::Receiver<Order>,
) -> Following {
    while let Some((storage, lineage)) = server.written.clone().zip(server.local.lineage()) {
        let state = watch::Sender::new(State { promotion: lineage.promotion, ..State::default() });
        let history = History::new(storage, lineage.history);
        let primary = Primary { server, history, lineage, former, state };
        tokio::select! {
            biased;
            never = primary.poll_promotion() => match never {},
            never = primary.hand_over() => match never {},
            never = primary.answer_pings() => match never {},
            never = primary.write_heartbeats() => match never {},
            following = primary.survey() => return following,
            // These two return after they have begun a new history.
            () = primary.obey(orders) => {}
            () = primary.ship() => {}
        }
    }
    while let Some(order) = orders.recv().await {
        if let Order::Promote { reply, .. } = order {
            drop(reply.send(Promoted::needless(former.is_some())));
        }
    }
    pending().await
}

impl<L: Local> Primary<'_, L> {
    fn state(&self) -> State {
        *self.state.borrow()
    }

    async fn wait_for<T>(&self, field: impl Fn(State) -> Option<T>) -> T {
        let mut changes = self.state.subscribe();
        loop {
            if let Some(value) = field(self.state()) {
                return value;
            }
            drop(changes.changed().await);
        }
    }

    async fn ship(&self) {
        self.wait_for(|state| state.may_ship.then_some(())).await;
        self.server.local.ship(&self.history, &self.server.local.lineage().unwrap_or(self.lineage.clone())).await;
        tracing::warn!(
            history = self.history.name(),
            "another data directory writes this history, so this one begins a new history"
        );
        if let Ok(id) = self.server.local.random() {
            // The shipper saves the lineage again before it uploads anything.
            drop(self.server.change_lineage(|lineage| lineage.branch(id, Reason::Copy)));
        }
    }

    async fn poll_promotion(&self) -> Infallible {
        let (mut ticks, mut polls) = (interval(self.server.poll_interval()), FuturesUnordered::new());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while self.state().promotion.is_none() {
            tokio::select! {
                biased;
                Some(()) = polls.next() => {}
                _ = ticks.tick(), if polls.len() < CONCURRENT_POLLS_MAX => polls.push(self.poll_once()),
            }
        }
        drop(polls);
        self.server.local.note_result(Job::Poll, None);
        pending().await
    }

    async fn poll_once(&self) {
        // A request that begins earlier may not find the archive's directory. Until then, the survey reports failures.
        let is_archive_ready = self.state().may_ship;
        let polled = self.history.promotion().await;
        if is_archive_ready {
            self.server.local.note_result(Job::Poll, polled.as_ref().err());
        }
        self.stop_writes(polled.ok().flatten());
    }

    fn stop_writes(&self, promotion: Option<Promotion>) {
        let (None, Some(Promotion { time, .. })) = (self.state().promotion, promotion) else { return };
        self.server.local.fence().close(FenceReason::Replaced);
        tracing::error!(at = %time,
            "a standby was promoted: this server no longer accepts writes"
        );
        if let Err(error) = self.server.change_lineage(|lineage| lineage.promotion = promotion) {
            tracing::error!(%error,
                "cannot record the promotion: do not restart this server while it cannot reach the archive"
            );
        }
        self.state.send_modify(|state| state.promotion = promotion);
    }

    /// After a promotion, uploads the last writes and tells the standby where they end.
    async fn hand_over(&self) -> Infallible {
        let promotion = self.wait_for(|state| state.promotion.filter(|_| state.may_ship)).await;
        while let Err(error) = self.end_history(promotion).await {
            self.server.local.note_result(Job::Handover, Some(&error));
            sleep(self.server.poll_interval()).await;
        }
        self.server.local.note_result(Job::Handover, None);
        self.server.request_survey();
        pending().await
    }

    async fn end_history(&self, promotion: Promotion) -> Result<(), ArchiveError> {
        self.history.create_json(PROMOTED, &promotion).await?;
        self.history.put_json(ENDING, &Ending {}).await?;
        let position = self.server.local.flush().await?;
        self.history.create_json(ENDED, &End { position, promotion: Some(promotion) }).await?;
        self.state.send_modify(|state| state.end = Some(position));
        Ok(())
    }

    async fn answer_pings(&self) -> Infallible {
        loop {
            let number = self.wait_for(|it| it.pongs.filter(|_| it.promotion.is_none() && !it.is_stopping)).await + 1;
            // The other jobs report an archive that fails.
            if matches!(self.history.has(&Mark::Ping(number).key()).await, Ok(true))
                && self.history.mark(Mark::Pong(number)).await.is_ok()
            {
                self.state.send_modify(|state| state.pongs = state.pongs.max(Some(number)));
                self.server.request_survey();
            }
            sleep(self.server.poll_interval()).await;
        }
    }

    async fn write_heartbeats(&self) -> Infallible {
        let (pause, mut number) = (POLLS_PER_HEARTBEAT * self.server.poll_interval(), 0);
        loop {
            let start = self.wait_for(|it| it.start.filter(|_| it.promotion.is_none() && !it.is_stopping)).await;
            number += 1;
            let heartbeat =
                Heartbeat { start, number, time: self.server.local.now(), interval_ms: pause.as_millis() as u64 };
            // Standbys report missing heartbeats.
            let written = self.history.put(&heartbeat.key(), Default::default()).await;
            sleep(if written.is_ok() { pause } else { self.server.survey_interval() }).await;
        }
    }

    /// Reads the tree regularly. Returns when the server has become a standby.
    async fn survey(&self) -> Following {
        let (mut watch, mut counter) = (Watch::new(self.server, &self.history), WriteCounter::default());
        // This is the time of the first write, even if the archive cannot be reached until much later.
        if self.lineage.source.is_some_and(|source| source.began.is_none()) {
            let began = Some(self.server.local.now());
            drop(self.server.change_lineage(|it| it.source.iter_mut().for_each(|source| source.began = began)));
        }
        loop {
            let requests = self.server.status().survey_requests;
            let surveyed = self.survey_once(&mut watch, &mut counter).await;
            self.server.local.note_result(Job::Survey, surveyed.as_ref().err());
            if surveyed.is_err() && !self.server.status().has_checked {
                // The server is about to accept writes. These requests may succeed even though another one has failed.
                drop(self.withdraw_clean_stop().await);
                self.poll_once().await;
            }
            let pause = match surveyed {
                Ok(Some(following)) => return following,
                Ok(None) if self.state().end.is_some() => self.server.survey_interval() / 5,
                Ok(None) => watch.interval(),
                Err(_) => self.server.poll_interval(),
            };
            self.server.update_status(|status| status.has_checked = true);
            self.server.wait_for_survey(pause, requests).await;
        }
    }

    async fn survey_once(
        &self,
        watch: &mut Watch<'_, L>,
        counter: &mut WriteCounter,
    ) -> Result<Option<Following>, ArchiveError> {
        let tree = self.read_registered(watch).await?;
        let own = tree.node(self.history.id).ok_or_else(|| self.history.fault(RECORD, "is missing"))?;
        self.state.send_modify(|state| (state.may_ship, state.pongs) = (true, Some(own.folder.marks.pongs)));
        self.stop_writes(replacement(&tree, own));
        if self.state().promotion.is_some() {
            watch.report_conflict(None);
            watch.report_stranded(Default::default());
            return self.rejoin(&tree, counter).await;
        }
        let is_outranked = is_outranked(&tree, own, self.server.options.allows_empty_start);
        if self.server.local.lineage().is_some_and(|lineage| lineage.is_outranked != is_outranked) {
            // The saved value matters only after a restart during an outage.
            drop(self.server.change_lineage(|lineage| lineage.is_outranked = is_outranked));
        }
        let State { start, is_stopping, .. } = self.state();
        let marks = own.folder.marks;
        // A later clean stop was that of a disk snapshot of this directory. A server also seems to have left if it
        // now reaches the same archive through another URL.
        let seems_absent = marks.stopped_at().is_some() || marks.has_left();
        if !is_stopping && (start.is_none_or(|start| start > marks.starts) || seems_absent) {
            self.announce(own).await?;
        }
        self.server.update_status(|status| status.is_verified = true);
        watch.review(&tree, own).await.map(|()| None)
    }

    /// Reads the tree, after adding this history to it if necessary.
    async fn read_registered(&self, watch: &mut Watch<'_, L>) -> Result<Tree, ArchiveError> {
        let (storage, id) = (self.history.storage(), self.history.id);
        let lineage = self.server.local.lineage().unwrap_or(self.lineage.clone());
        let is_known = lineage.known_archive() == Some(storage.url());
        let endpoint = Some(storage.endpoint().to_owned());
        storage.initialize(!is_known).await?;
        let tree = watch.read().await?;
        let record = match (tree.node(id).and_then(|node| node.folder.record.clone()), lineage.source) {
            (Some(_), None) if is_known && lineage.record.is_some() && lineage.endpoint == endpoint => return Ok(tree),
            (Some(record), _) => record,
            (None, Some(source)) => {
                // The directory must remember the history before the archive hears of it.
                let is_second = source.reason == Reason::Empty && tree.nodes().any(Node::may_have_data);
                self.server.change_lineage(|lineage| lineage.is_outranked |= is_second)?;
                register(self.server, &self.history, &mut watch.reader, tree, source).await?
            }
            (None, None) => {
                // If the archive is full, retention has to run first.
                self.state.send_modify(|state| state.may_ship = true);
                let Server { local, options, .. } = self.server;
                let former = self.former.filter(|former| former.store == Some(local.actor()));
                let record =
                    lineage.record.unwrap_or_else(|| tree.upgraded_record(id, &options.origin, local.now(), former));
                self.history.put_json(RECORD, &record).await?;
                self.server.local.recheck_archive();
                record
            }
        };
        // An automatic restore accepts writes once its source is cleared, so a superfluous one is fenced first.
        let (tree, archive) = (watch.reader.read(|node| node.id == id).await?, Some(storage.url().to_owned()));
        self.stop_writes(tree.node(id).and_then(|own| replacement(&tree, own)));
        self.server.change_lineage(|it| {
            (it.source, it.record, it.archive, it.endpoint) = (None, Some(record), archive, endpoint)
        })?;
        Ok(tree)
    }

    /// Writes a start mark, and then reads the promotion marker. A standby writes that marker and then reads the start
    /// marks, so at least one of the two servers sees the other.
    async fn announce(&self, own: &Node) -> Result<(), ArchiveError> {
        let start = match fault::is_planted("start-without-mark") && own.folder.marks.starts > 0 {
            true => own.folder.marks.starts,
            false => self.history.mark_start(own.folder.marks, &self.server.options.origin).await?,
        };
        self.stop_writes(self.history.promotion().await?);
        self.state.send_modify(|state| state.start = Some(start));
        // The mark may have revealed a fork.
        if own.folder.claim.is_some() {
            self.server.request_survey();
        }
        Ok(())
    }

    /// Keeps standbys from trusting the clean stop of this directory's last run, without reading the whole tree.
    async fn withdraw_clean_stop(&self) -> Result<(), ArchiveError> {
        let moved_from = self.lineage.source.and_then(|source| source.continues);
        let history = self.history.sibling(moved_from.unwrap_or(self.history.id));
        let marks = history.marks().await?;
        match (marks.stopped_at().filter(|_| self.state().promotion.is_none()), moved_from) {
            (None, _) => Ok(()),
            (Some(_), None) => history.mark_start(marks, &self.server.options.origin).await.map(drop),
            // A start mark would mean that the original directory is running.
            (Some(position), Some(_)) => history.delete([Mark::Stop { start: marks.starts, position }.key()]).await,
        }
    }

    /// Turns a replaced primary into a standby, if the current history contains all its writes.
    async fn rejoin(&self, tree: &Tree, counter: &mut WriteCounter) -> Result<Option<Following>, ArchiveError> {
        let (local, options) = (&self.server.local, &self.server.options);
        let Some(position) = self.state().end.filter(|_| self.server.has_one_archive()) else { return Ok(None) };
        let time = self.state().promotion.map_or(local.now(), |promotion| promotion.time);
        let at = Point { position, time, run: self.lineage.run_of(position) };
        let mut following =
            Following { store: Some(local.actor()), ..Following::new(local.random()?, self.history.id, at) };
        let route =
            rejoining_route(self.history.storage(), tree, &mut following, options.preferred_history, counter).await?;
        if route.stages.len() < 2 {
            self.server
                .update_status(|status| status.obstacle = route.stages.first().map(|_| Obstacle::HasStrandedWrites));
            return Ok(None);
        }
        self.state.send_modify(|state| state.is_rejoining = true);
        local.save_following(&following).await?;
        tracing::info!("this former primary is now a standby");
        Ok(Some(following))
    }

    /// Carries out orders. Returns after a forced promotion has begun a new history.
    async fn obey(&self, orders: &mut mpsc::Receiver<Order>) {
        while let Some(order) = orders.recv().await {
            match order {
                Order::Stop(reply) => {
                    self.stop().await;
                    let _ = reply.send(());
                }
                Order::Promote { mode, reply, .. } => {
                    drop(reply.send(self.promote(mode).await));
                    if self.server.local.lineage().is_some_and(|lineage| lineage.history != self.history.id) {
                        return;
                    }
                }
            }
        }
        pending().await
    }

    async fn stop(&self) {
        self.state.send_modify(|state| state.is_stopping = true);
        self.server.local.fence().close(FenceReason::Replaced);
        if let Ok(position) = self.server.local.flush().await
            && let State { start: Some(start), promotion: None, .. } = self.state()
        {
            // Without the mark, the stop counts as a crash.
            drop(self.history.mark(Mark::Stop { start, position }).await);
        }
        if self.state().promotion.is_some() {
            self.wait_for(|state| state.end).await;
        }
    }

    /// With `--force`, makes a replaced primary, a side branch or one side of a fork the only current history.
    async fn promote(&self, mode: PromotionMode) -> Result<Promoted, ArchiveError> {
        let refused = |reason: &str| Err(ArchiveError::Refused(reason.to_owned()));
        if mode != PromotionMode::Forced {
            return match self.state().promotion {
                Some(_) => refused(
                    "a standby has taken over from this server, and may have later writes. To fail back, make this \
                     server a standby first. --force gives up those writes, and stops the other server",
                ),
                None => Promoted::needless(self.former.is_some()),
            };
        }
        // A server that has just started may not have its place in the tree yet.
        let placed = self.wait_for(|state| (state.start.is_some() || state.promotion.is_some()).then_some(()));
        let is_placed = timeout(SILENCE_TIME * 3, placed).await.is_ok();
        let tree = TreeReader::new(self.history.storage()).read_all().await;
        if self.state().is_rejoining {
            return refused("this former primary is becoming a standby: run `ombak promote` again");
        }
        let is_replaced = self.state().promotion.is_some();
        let tree = if is_replaced { tree.unwrap_or_default() } else { tree? };
        let own = tree.node(self.history.id).map(Node::place);
        if own.is_none() && !is_placed {
            return refused("this server's history is not in the archive yet: check `ombak status`, and try again");
        }
        // The replaced primary of a side branch stays in that branch.
        let top = own.and_then(|own| tree.top(own.line)).filter(|top| top.id == self.history.id);
        let main_line = top.and_then(|own| own.place().side_of.or(replaceable(&tree, own).map(|it| it.place().line)));
        let is_unopposed = own.is_none_or(|own| tree.current(own.line).iter().all(|it| it.id == self.history.id));
        if !is_replaced && main_line.is_none() && is_unopposed {
            let replaced = replace_rivals(self.server, &self.history, &tree).await?;
            self.server.request_survey();
            return replaced.map_or_else(|| Promoted::needless(self.former.is_some()), Ok);
        }
        let place = own
            .and_then(|own| tree.top(tree.last_line(main_line.unwrap_or(own.line))))
            .map(|top| top.place().next_term());
        let (id, began, reason) = (self.server.local.random()?, Some(self.server.local.now()), Reason::ForcedPromotion);
        let before = self.server.local.lineage();
        let saved = self.server.change_lineage(|lineage| {
            lineage.branch(id, reason);
            lineage.source = lineage.source.map(|source| Source { reason, began, place, ..source });
            (lineage.promotion, lineage.is_outranked) = (None, false);
        });
        saved.inspect_err(|_| drop(self.server.local.update_lineage(|lineage| *lineage = before)))?;
        self.server.begin_role(None);
        self.server.local.fence().open();
        let warning = "this server may lack writes of the other primary. `ombak status` reports any as stranded";
        Ok(Promoted::by_force("This server is now the primary", warning.to_owned()))
    }
}
