//! A standby: follows the log of a history, and takes over when it is told to.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::base::interruption;
use super::chain::{Chain, Clones};
use super::error::ArchiveError;
use super::history::{ENDING, Ending, History, PROMOTED, Promotion};
use super::names::Point;
use super::note::Note;
use super::plan::Plan;
use super::replay::{MapTarget, Replay};
use super::segment::download;
use super::successors::Successors;
use super::time::Moment;
use crate::backup::dump::note_copy;
use crate::engine::Engine;
use crate::engine::atomix::Maps;
use crate::security::Security;
use crate::store::{Fence, records};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;

/// How often a standby looks for what only the bases and the promotion tell.
const SURVEY_INTERVAL: Duration = Duration::from_secs(10);
/// A promotion waits for the former primary for two intervals and this time.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// Once that has answered, the promotion fails if no segment comes for so much longer.
const SHIPPING_TIME: Duration = Duration::from_secs(20);
const ANSWER_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The record [`records::STANDBY`].
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Following {
    /// Tells this standby's promotion from that of another.
    standby: u64,
    /// The identity of the store, from its first start on.
    store: Option<u64>,
    pub(crate) history: u64,
    /// The store has all writes up to here.
    at: Point,
    pub(crate) is_promoted: bool,
}

/// What a standby has after its promotion.
#[derive(Serialize, Deserialize)]
pub(crate) struct Promoted {
    pub(crate) text: String,
    /// Why it may lack writes that were acknowledged.
    pub(crate) warning: Option<String>,
}

type Order = (bool, oneshot::Sender<Result<Promoted, ArchiveError>>);

/// The handle of a [`Follower`].
pub(crate) struct Standby {
    history: History,
    state: Mutex<State>,
    orders: mpsc::Sender<Order>,
    /// Whether the first round of this process has ended.
    has_looked: watch::Sender<bool>,
}

struct State {
    /// The time of the last write that the store has.
    applied: Moment,
    /// When it last had all that the archive had.
    complete_at: Moment,
    failure: Option<String>,
    is_promoted: bool,
}

/// The work of a standby.
pub(crate) struct Follower {
    pub(crate) replay: Replay,
    pub(crate) following: Following,
    pub(crate) interval: Duration,
    /// How long after the last write contexts cover it.
    pub(crate) settling_time: Duration,
    pub(crate) fence: Arc<Fence>,
    pub(crate) engine: Engine,
    pub(crate) maps: Option<Maps>,
    pub(crate) security: Security,
}

impl Following {
    /// The record of a store that has all of a plan.
    pub(crate) fn of_plan(plan: &Plan) -> Result<Bytes, StoreError> {
        let standby = getrandom::u64().map_err(|error| StoreError::failed(error.to_string()))?;
        Self { standby, store: None, history: plan.history.id, at: plan.end(), is_promoted: false }.encode()
    }

    /// Whether it holds for a store. A copy of a standby is none: its promotion would stop the primary.
    pub(crate) fn holds_for(&self, identity: u64) -> bool {
        self.is_promoted || self.store.is_none_or(|store| store == identity)
    }

    pub(crate) fn find(stored: &[(Bytes, Bytes)]) -> Result<Option<Self>, StoreError> {
        let decoded = records::find(stored, records::STANDBY).map(|record| serde_json::from_slice(record));
        decoded.transpose().map_err(|_| StoreError::Damaged { what: "record of a standby" })
    }

    fn encode(&self) -> Result<Bytes, StoreError> {
        serde_json::to_vec(self).map(Bytes::from).map_err(|error| StoreError::failed(error.to_string()))
    }
}

impl Standby {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until it has caught up once, or has failed to.
    pub(crate) async fn has_looked(&self) {
        drop(self.has_looked.subscribe().wait_for(|has_looked| *has_looked).await);
    }

    /// Applies the rest, and opens the fence. If `is_forced`, it does so even if the archive fails or lacks writes.
    pub(crate) async fn promote(&self, is_forced: bool) -> Result<Promoted, ArchiveError> {
        let (answer, answered) = oneshot::channel();
        drop(self.orders.send((is_forced, answer)).await);
        answered.await.unwrap_or_else(|_| match self.state().is_promoted {
            true => Ok(Promoted::already()),
            false => Err(refused("the server was stopped first: start it, and run `ombak promote` again")),
        })
    }

    pub(crate) fn measures(&self) -> Vec<Measure> {
        let state = self.state();
        let measures = [
            Measure::new(&metrics::ARCHIVE_STANDBY_LAG, state.complete_at.age().as_secs_f64()),
            Measure::new(&metrics::ARCHIVE_STANDBY_WRITE_AGE, state.applied.age().as_secs_f64()),
            Measure::new(&metrics::ARCHIVE_FAILING, state.failure.is_some()),
        ];
        measures.into_iter().filter(|_| !state.is_promoted).collect()
    }

    pub(crate) fn notice(&self) -> Option<Notice> {
        let (state, url, history) = (self.state(), self.history.archive_url(), self.history.name());
        let (name, problem) = ("standby".to_owned(), state.failure.clone());
        if state.is_promoted {
            let text = format!("has followed {url}, history {history}, and takes writes now");
            return problem.is_some().then_some(Notice { name, text, problem });
        }
        let (lag, time, age) = (state.complete_at.age().as_secs_f64(), state.applied, state.applied.age_text());
        let text = format!(
            "follows {url}, history {history}, with a lag of {lag:.1} s, and takes no writes; it has those up to {time}, {age} ago"
        );
        Some(Notice { name, text, problem })
    }

    fn note_promotion(&self) {
        let mut state = self.state();
        (state.is_promoted, state.failure) = (true, None);
    }

    fn note(&self, round: Result<(), &ArchiveError>) {
        let failure = round.err().map(ToString::to_string);
        match (std::mem::replace(&mut self.state().failure, failure.clone()), failure) {
            (None, Some(error)) => {
                tracing::error!(
                    target: "ombak::archive::standby",
                    error,
                    "the standby cannot follow its archive, and tries again"
                )
            }
            (Some(_), None) => {
                tracing::info!(target: "ombak::archive::standby", "the standby follows its archive again")
            }
            _ => {}
        }
        self.has_looked.send_replace(true);
    }
}

impl Promoted {
    pub(crate) fn already() -> Self {
        Self { text: "This server was promoted already".to_owned(), warning: None }
    }
}

impl Follower {
    /// Returns the handle, and the work. After the promotion, that only sees to its note in the archive.
    pub(crate) fn start(mut self, history: History) -> (Arc<Standby>, impl Future<Output = ()> + Send) {
        // The last process may have ended inside a segment.
        self.replay.may_repeat = true;
        let ((orders, ordered), applied) = (mpsc::channel(1), self.following.at.time);
        let state = Mutex::new(State { applied, complete_at: applied, failure: None, is_promoted: false });
        let standby = Arc::new(Standby { history, state, orders, has_looked: watch::Sender::new(false) });
        let work = Work {
            follower: self,
            standby: standby.clone(),
            clones: Clones::default(),
            bases: Vec::new(),
            has_told: false,
            rival: None,
            successors: Successors::default(),
        };
        (standby, work.run(ordered))
    }
}

struct Work {
    follower: Follower,
    standby: Arc<Standby>,
    clones: Clones,
    /// As of the last survey.
    bases: Vec<Point>,
    /// Whether the archive has the promotion of this standby.
    has_told: bool,
    /// The last other standby whose promotion it has seen.
    rival: Option<u64>,
    successors: Successors,
}

impl Work {
    async fn run(mut self, mut orders: mpsc::Receiver<Order>) {
        let mut survey_at = Instant::now();
        loop {
            let began = Instant::now();
            let round = match Instant::now() >= survey_at {
                true => match self.survey().await {
                    Ok(()) if self.has_told => self.reach_end().await.and(Err(refused(
                        "its promotion has stopped the primary, and did not end: run `ombak promote` again",
                    ))),
                    surveyed => surveyed.inspect(|()| survey_at = Instant::now() + SURVEY_INTERVAL),
                },
                false => self.catch_up().await,
            };
            self.standby.note(round.as_ref().copied());
            let order = tokio::select! {
                biased;
                order = orders.recv() => order,
                () = sleep_until(self.next_round(began)) => None,
            };
            if let Some((is_forced, answer)) = order {
                let promoted = self.promote(is_forced).await;
                let is_done = promoted.is_ok();
                drop(answer.send(promoted));
                if is_done {
                    break;
                }
                survey_at = Instant::now();
            }
        }
        drop(orders);
        let (standby, interval) = (self.standby.clone(), self.follower.interval.min(SURVEY_INTERVAL));
        let (history, promotion) = (standby.history.clone(), self.promotion());
        let note = Note { history, promotion, is_written: self.has_told, known_rival: self.rival };
        drop(self);
        if let Some(Promotion { time, .. }) = note.keep(interval).await {
            let problem = format!("another standby has begun a promotion at {time}: make sure that it takes no writes");
            tracing::error!(target: "ombak::archive::standby", "{problem}");
            standby.state().failure = Some(problem);
        }
    }

    /// A primary that is busy ships once in an interval. So the next round follows its next segment closely.
    fn next_round(&self, began: Instant) -> Instant {
        let (interval, age) = (self.follower.interval, self.follower.following.at.time.age());
        let regular = began + interval;
        match (interval + interval / 5).checked_sub(age) {
            Some(rest) => regular.min(Instant::now() + rest),
            None if age < 2 * interval => began + interval / 2,
            None => regular,
        }
    }

    fn promotion(&self) -> Promotion {
        Promotion { standby: self.follower.following.standby, time: Moment::now() }
    }

    /// Refuses the promotion of another standby. Returns whether there is one of this standby.
    fn is_own(&mut self, promotion: Option<Promotion>) -> Result<bool, ArchiveError> {
        match promotion {
            Some(Promotion { standby, time }) if standby != self.follower.following.standby => {
                self.rival = Some(standby);
                let reason = format!("another standby was promoted at {time}, and may go on taking writes");
                Err(stuck(reason, "begin this one anew as its standby"))
            }
            promotion => Ok(promotion.is_some()),
        }
    }

    /// Catches up, and checks that the history has not gone on without this standby.
    async fn survey(&mut self) -> Result<(), ArchiveError> {
        let (history, identity) = (self.standby.history.clone(), self.follower.replay.target.store.identity());
        if self.follower.following.store.is_none() {
            self.keep(Following { store: Some(identity), ..self.follower.following.clone() }).await?;
        }
        self.bases = history.bases().await?;
        let base = *self.bases.last().ok_or_else(|| {
            stuck(
                "the archive has no base of this history",
                "check the URL, and that no failover has ended the history",
            )
        })?;
        // Another promotion matters more than a gap: it is the reason not to force this one.
        let caught_up = self.catch_up().await;
        self.has_told = self.is_own(history.promotion().await?)?;
        caught_up?;
        match self.successors.find(&history, base, self.follower.following.at.time).await? {
            Some(name) => Err(stuck(
                format!("its primary was restored or repaired, and writes the history {name} now"),
                "begin this standby anew with that one",
            )),
            None => Ok(()),
        }
    }

    /// Applies all segments that the archive has now.
    async fn catch_up(&mut self) -> Result<(), ArchiveError> {
        self.apply_listed().await.inspect_err(|_| self.follower.replay.may_repeat = true)
    }

    async fn apply_listed(&mut self) -> Result<(), ArchiveError> {
        let (history, at, listed_at) = (self.standby.history.clone(), self.follower.following.at, Moment::now());
        let chain = Chain::follow(at, history.segments(at.position).await?, &mut self.clones);
        let fault = interruption(&history, &self.bases, &chain).await;
        let mut downloads = download(&history, chain.segments);
        while let Some(reader) = downloads.try_next().await? {
            let (run, at) = (reader.segment.end.run, self.follower.following.at);
            let made = |Point { time, .. }| {
                let mut state = self.standby.state();
                (state.applied, state.complete_at) = (time, state.complete_at.max(time));
            };
            let end = self.follower.replay.of_segment(reader, at, Moment(u64::MAX), made).await?;
            self.reload().await?;
            self.keep(Following { at: Point { run, ..end }, ..self.follower.following.clone() }).await?;
            self.follower.replay.may_repeat = false;
        }
        if let Some(fault) = fault? {
            return Err(stuck(fault, "begin this standby anew, with an empty store"));
        }
        self.standby.state().complete_at = listed_at;
        Ok(())
    }

    /// Has the engine take in the records and the numbers that were written past it.
    async fn reload(&mut self) -> Result<(), ArchiveError> {
        let Follower { replay, engine, maps, security, .. } = &mut self.follower;
        if replay.has_changed_settings {
            engine.buckets().reload().await?;
            security.reload().await.map_err(refused)?;
            if let Some(maps) = maps {
                maps.reload().await.map_err(refused)?;
            }
            replay.has_changed_settings = false;
        }
        Ok(())
    }

    async fn keep(&mut self, following: Following) -> Result<(), StoreError> {
        let (store, mut receipt) = (&self.follower.replay.target.store, Receipt::until_synced());
        store.put_record(records::STANDBY.into(), Some(following.encode()?), None, &mut receipt).await?;
        if following.is_promoted {
            store.hasten_sync();
            receipt.await?;
        }
        self.follower.following = following;
        Ok(())
    }

    async fn promote(&mut self, is_forced: bool) -> Result<Promoted, ArchiveError> {
        let doubt = match self.take_rest().await {
            Ok(doubt) => doubt,
            Err(ArchiveError::Stuck { reason, .. }) if is_forced => Some(reason),
            Err(error) if is_forced => Some(error.to_string()),
            Err(error) => {
                return Err(refused(format!("{error}. --force promotes this server with the writes that it has")));
            }
        };
        // Until then, a removal might spare cells from the archive (`cassandra-store.md#causal-context-correctness`).
        let latest = self.follower.replay.latest.max(self.follower.following.at.time);
        sleep(self.follower.settling_time.saturating_sub(latest.age())).await;
        if let MapTarget::Store { store, .. } = &self.follower.replay.maps {
            note_copy(&**store).await?;
        }
        self.follower.replay.has_changed_settings = true;
        self.reload().await?;
        self.follower.replay.target.loader.put_record(records::RESTORE.as_bytes(), None).await?;
        self.keep(Following { is_promoted: true, ..self.follower.following.clone() }).await?;
        self.standby.note_promotion();
        self.follower.fence.open();
        let time = self.follower.following.at.time;
        tracing::info!(
            target: "ombak::archive::standby",
            last_write = %time, doubt,
            "this standby is promoted, and takes writes"
        );
        let had = if doubt.is_some() {
            format!("those up to {time}")
        } else {
            "all that the former primary has acknowledged".to_owned()
        };
        let warning = doubt.map(|doubt| format!("{doubt}. Any later write of the former primary is lost"));
        Ok(Promoted { text: format!("This server takes writes now, and has {had}"), warning })
    }

    /// Tells the primary to stop, and applies its last writes. Returns why there may be more, if so.
    async fn take_rest(&mut self) -> Result<Option<String>, ArchiveError> {
        let history = self.standby.history.clone();
        // A standby that is not fit to take over must not stop the primary.
        self.survey().await?;
        history.put_json(PROMOTED, &self.promotion()).await?;
        self.has_told = true;
        let stopped = |reason| format!("the primary was told to stop, but {reason}");
        self.wait_for_end(&history).await.map_err(|error| match error {
            ArchiveError::Stuck { reason, advice } => stuck(stopped(reason), advice),
            error => refused(stopped(error.to_string())),
        })
    }

    async fn wait_for_end(&mut self, history: &History) -> Result<Option<String>, ArchiveError> {
        let patience = 2 * self.follower.interval + ANSWER_TIME;
        let mut heard_at = Instant::now();
        loop {
            let (silence, before) = (heard_at.elapsed(), self.follower.following.at.position);
            match self.reach_end().await? {
                true => return Ok(None),
                // It lives, and may have a backlog.
                false if self.follower.following.at.position > before => heard_at = Instant::now(),
                false if silence >= patience && history.get_json::<Ending>(ENDING).await?.is_none() => {
                    // Two standbys may have been promoted at once.
                    self.is_own(history.promotion().await?)?;
                    return Ok(Some("the former primary has not answered".to_owned()));
                }
                false if silence >= patience + SHIPPING_TIME => {
                    let advice = "start it if it has ended, and run `ombak promote` again";
                    return Err(stuck("its last writes have not arrived yet", advice));
                }
                false => sleep(ANSWER_POLL_INTERVAL).await,
            }
        }
    }

    /// Catches up. Returns whether the former primary has ended its history, all of which this standby then has.
    async fn reach_end(&mut self) -> Result<bool, ArchiveError> {
        let end = self.standby.history.end().await?;
        let caught_up = self.catch_up().await;
        self.is_own(end.and_then(|end| end.promotion))?;
        caught_up?;
        match end {
            Some(end) if end.position > self.follower.following.at.position => Err(stuck(
                "the primary's last writes fell into a gap",
                "to keep them, let the primary make a base, for which it must run and have free disk space. Then begin \
                 this standby anew, and force the promotion",
            )),
            end => Ok(end.is_some()),
        }
    }
}

fn refused(reason: impl ToString) -> ArchiveError {
    ArchiveError::Refused(reason.to_string())
}

fn stuck(reason: impl ToString, advice: &'static str) -> ArchiveError {
    ArchiveError::Stuck { reason: reason.to_string(), advice }
}
