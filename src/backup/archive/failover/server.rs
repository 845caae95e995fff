//! What the roles of a server share: its archives, its store, its status, and the orders that it gets.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use crate::backup::archive::decide::POLL_INTERVAL_MAX;
use crate::backup::archive::decide::promotion::{Handover, PromotionMode};
use crate::backup::archive::error::{ArchiveError, Job};
use crate::backup::archive::following::Following;
use crate::backup::archive::history::History;
use crate::backup::archive::lineage::{Departure, Lineage};
use crate::backup::archive::names::Point;
use crate::backup::archive::plan::Leg;
use crate::backup::archive::problem::{Conflict, LeftArchive, Obstacle};
use crate::backup::archive::storage::Storage;
use crate::backup::archive::time::Moment;
use crate::backup::archive::write_count::Stranded;
use crate::store::Fence;

/// How often a server reads the archive while it waits for another server.
pub(super) const WAIT_INTERVAL: Duration = Duration::from_millis(200);

type Result<T> = std::result::Result<T, ArchiveError>;

/// The server's own clock and store.
pub(in crate::backup::archive) trait Local: Send + Sync {
    fn now(&self) -> Moment;
    fn random(&self) -> Result<u64>;
    fn actor(&self) -> u64;
    fn fence(&self) -> &Fence;

    fn lineage(&self) -> Option<Lineage>;
    /// The change takes effect in this process even if it cannot be saved.
    fn update_lineage(&self, change: impl FnOnce(&mut Option<Lineage>)) -> Result<()>;
    /// The position before the first write in the backlog, and the position of the store's last write.
    fn backlog(&self) -> (Option<u64>, u64);
    /// Uploads the backlog and base backups. Returns only if another directory turns out to write this history.
    fn ship(&self, history: &History, lineage: &Lineage) -> impl Future<Output = ()> + Send;
    /// Waits until the backlog is uploaded, and returns the position at which the store's writes end. The fence must be
    /// closed.
    fn flush(&self) -> impl Future<Output = Result<u64>> + Send;
    /// Tells the shipper that the archive may have lost files.
    fn recheck_archive(&self);
    fn note_result(&self, job: Job, error: Option<&ArchiveError>);

    /// Saves the record durably.
    fn save_following(&self, following: &Following) -> impl Future<Output = Result<()>> + Send;
    /// Applies segments. After each one, advances and saves `following`, and calls `applied`.
    fn apply(
        &self,
        leg: Leg,
        following: &mut Following,
        applied: impl Fn(Point) + Send + Sync,
    ) -> impl Future<Output = Result<()>> + Send;
    /// Makes the store equal to a later base backup.
    fn resync(&self, history: &History, base: Point) -> impl Future<Output = Result<()>> + Send;
    /// Stops adding writes to the backlog.
    fn become_standby(&self);
    /// Prepares a standby's store for clients' writes, and starts the backlog. Returns the position before its first
    /// write, or `None` if the server has no archive.
    fn become_primary(&self, last_write: Moment) -> impl Future<Output = Result<Option<u64>>> + Send;
}

pub(in crate::backup::archive) struct Server<L> {
    pub(crate) local: L,
    pub(crate) written: Option<Storage>,
    pub(crate) followed: Option<Storage>,
    pub(crate) options: Options,
    /// Readers get a copy, because a second borrow deadlocks if a writer is waiting for the first.
    status: watch::Sender<Status>,
}

#[derive(Clone)]
pub(crate) struct Options {
    pub(crate) interval: Duration,
    /// The server's name and the data directory.
    pub(crate) origin: String,
    /// The history that a standby follows at a fork.
    pub(crate) preferred_history: Option<u64>,
    pub(crate) allows_empty_start: bool,
    /// Whether a standby leaves out the Atomix maps.
    pub(crate) is_partial_standby: bool,
    /// The archives that the server has left, by name, or why they cannot be used.
    pub(crate) left_archives: BTreeMap<String, std::result::Result<Storage, String>>,
}

#[derive(Clone, Default)]
pub(in crate::backup::archive) struct Status {
    /// Whether the present role's first check of the archive has ended, successfully or not.
    pub(crate) has_checked: bool,
    /// Whether that check has succeeded.
    pub(crate) is_verified: bool,
    pub(crate) lacks_exclusive_create: bool,
    /// The history that a standby follows.
    pub(crate) followed: Option<u64>,
    /// The time of a standby's last write.
    pub(crate) applied: Moment,
    /// When a standby last had every archived write.
    pub(crate) complete_at: Moment,
    /// A standby's latest evidence that its primary runs.
    pub(crate) sign_of_life: Option<SignOfLife>,
    pub(crate) obstacle: Option<Obstacle>,
    pub(crate) conflict: Option<Conflict>,
    pub(crate) left_archives: BTreeMap<String, LeftArchive>,
    /// Incrementing this makes a primary read the tree of histories now.
    pub(super) survey_requests: u64,
    /// The writes in each superseded history that a primary may lack.
    pub(crate) stranded: BTreeMap<u64, Stranded>,
}

#[derive(Clone, Copy)]
pub(in crate::backup::archive) struct SignOfLife {
    pub(crate) time: Moment,
    /// If there is no further sign by this time, the primary is reported as silent.
    pub(crate) deadline: Moment,
    /// When the standby last looked for a newer sign.
    pub(super) checked_at: Moment,
}

impl SignOfLife {
    /// Leaves out the time since the last check, in which the standby could not have seen a newer sign.
    pub(super) fn without_unchecked_time(self, now: Moment) -> Self {
        let unchecked = now.since(self.checked_at);
        Self { time: self.time.plus(unchecked), deadline: self.deadline.plus(unchecked), checked_at: now }
    }
}

pub(in crate::backup::archive) enum Order {
    /// `followed` is the history that the server was following when the operator gave the command.
    Promote { mode: PromotionMode, followed: Option<u64>, reply: oneshot::Sender<Result<Promoted>> },
    /// Archive the last writes, and mark the stop as clean.
    Stop(oneshot::Sender<()>),
}

/// The result of a promotion.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Promoted {
    pub(crate) text: String,
    /// Why the server may lack acknowledged writes.
    pub(crate) warning: Option<String>,
    /// `None` if the server was the primary already.
    #[serde(skip)]
    pub(in crate::backup::archive) handover: Option<Handover>,
}

impl Promoted {
    pub(super) fn by_force(text: &str, warning: String) -> Self {
        Self { text: text.to_owned(), warning: Some(warning), handover: Some(Handover::NoResponse) }
    }

    /// The response of a server that is already a primary.
    pub(crate) fn needless(was_standby: bool) -> Result<Self> {
        match was_standby {
            true => Ok(Self { text: "This server was promoted already".to_owned(), warning: None, handover: None }),
            false => Err(ArchiveError::Refused(
                "this server is not a standby: run the command on the server that has standby_of_archive".to_owned(),
            )),
        }
    }
}

impl<L: Local> Server<L> {
    pub(crate) fn new(local: L, written: Option<Storage>, followed: Option<Storage>, options: Options) -> Self {
        Self { local, written, followed, options, status: watch::Sender::default() }
    }

    pub(crate) fn status(&self) -> Status {
        let status = self.status.borrow().clone();
        Status { sign_of_life: status.sign_of_life.map(|sign| sign.without_unchecked_time(self.local.now())), ..status }
    }

    pub(super) fn update_status(&self, change: impl FnOnce(&mut Status)) {
        self.status.send_modify(change);
    }

    pub(super) fn poll_interval(&self) -> Duration {
        self.options.interval.min(POLL_INTERVAL_MAX)
    }

    /// How often a server reads the tree of histories.
    pub(super) fn survey_interval(&self) -> Duration {
        10 * self.poll_interval()
    }

    /// Whether the server writes the archive that it follows as a standby.
    pub(super) fn has_one_archive(&self) -> bool {
        self.written.as_ref().map(Storage::url) == self.followed.as_ref().map(Storage::url)
    }

    /// Resets the status for a new role. `following` is set for a standby.
    pub(crate) fn begin_role(&self, following: Option<&Following>) {
        let (followed, applied) = (following.map(|it| it.history), following.map(|it| it.at.time).unwrap_or_default());
        self.update_status(|status| {
            let Status { lacks_exclusive_create, left_archives, .. } = std::mem::take(status);
            *status = Status {
                lacks_exclusive_create,
                left_archives,
                followed,
                applied,
                complete_at: applied,
                ..Status::default()
            };
        });
    }

    pub(crate) async fn wait_for(&self, condition: impl FnMut(&Status) -> bool) {
        drop(self.status.subscribe().wait_for(condition).await);
    }

    pub(crate) fn request_survey(&self) {
        self.update_status(|status| status.survey_requests += 1);
    }

    /// Waits for the time to pass, or for a request beyond the `handled` ones.
    pub(super) async fn wait_for_survey(&self, time: Duration, handled: u64) {
        drop(timeout(time, self.wait_for(|status| status.survey_requests != handled)).await);
    }

    /// The archives that the server has left without the operator's confirmation.
    pub(crate) fn departures(&self) -> Vec<Departure> {
        self.local.lineage().into_iter().flat_map(|it| it.departures).filter(|it| !it.is_confirmed).collect()
    }

    /// Whether the server accepts writes, and knows of no other primary that clients should use instead.
    pub(crate) fn is_current_primary(&self) -> bool {
        let (is_outranked, departures) = (self.local.lineage().is_some_and(|it| it.is_outranked), self.departures());
        let is_replaced = matches!(self.status().conflict, Some(Conflict::LaterPromotion { .. }))
            || departures.iter().any(|it| it.has_new_primary);
        self.local.fence().cause().is_none() && !is_outranked && !is_replaced
    }

    /// Whether a primary has tried to reach its archive, and each archive that it has left without confirmation.
    pub(crate) fn has_announced(&self, status: &Status) -> bool {
        (status.has_checked || self.written.is_none())
            && self.departures().iter().all(|it| status.left_archives.contains_key(&it.name()))
    }

    pub(crate) fn change_lineage(&self, change: impl FnOnce(&mut Lineage)) -> Result<()> {
        self.local.update_lineage(|lineage| lineage.as_mut().map_or((), change))
    }
}
