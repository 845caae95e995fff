//! Keeps the archive of a running server. Three loops share a history, and none waits for another's request: one ships
//! the backlog, one [tends](tend) the bases, and one looks for a promotion.

mod progress;
mod report;
mod tend;

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout_at};

use self::progress::{Job, Progress};
use super::error::ArchiveError;
use super::history::{ENDED, ENDING, End, Ending, History, PROMOTED, Promotion};
use super::lineage::Lineage;
use super::names::Segment;
use super::segment;
use super::storage::{Storage, blocking};
use crate::store::embedded::{Backlog, BacklogFile, EmbeddedStore};
use crate::store::{Fence, StoreBase};
use crate::support::budget::MemoryBudget;
use crate::support::receipt::Cause;

/// The pause after a failure doubles up to this.
const PAUSE_MAX: Duration = Duration::from_secs(30);
const DAMAGE_PAUSE: Duration = Duration::from_secs(15 * 60);
/// Work that is due begins within this time, so also during a stop.
const DUE_TIME_MAX: Duration = Duration::from_secs(1);
/// How often the backlog is shipped while somebody waits for that.
const HURRY_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct ShipperOptions {
    pub(crate) interval: Duration,
    pub(crate) retention: Duration,
    pub(crate) base_interval: Duration,
    pub(crate) data_dir: PathBuf,
    /// The host and the data directory, for people.
    pub(crate) origin: String,
    pub(crate) budget: MemoryBudget,
}

pub(crate) struct Shipper {
    storage: Storage,
    store: Arc<EmbeddedStore>,
    backlog: Arc<Backlog>,
    fence: Arc<Fence>,
    options: ShipperOptions,
    /// `None` until the directory has a history.
    lineage: Mutex<Option<Lineage>>,
    progress: Mutex<Progress>,
    /// Asks for the backlog to be shipped now.
    hurry: Notify,
    /// Whether this process has looked for a promotion.
    has_looked: watch::Sender<bool>,
}

impl Shipper {
    /// `started_at` is the position of the store when it was opened.
    pub(crate) fn new(
        storage: Storage,
        (store, backlog, started_at): (Arc<EmbeddedStore>, Arc<Backlog>, u64),
        fence: Arc<Fence>,
        options: ShipperOptions,
    ) -> Self {
        let lineage = Lineage::read(backlog.dir(), store.identity()).map(|lineage| lineage.restarted(started_at));
        let (has_looked, lineage) = (watch::Sender::new(lineage.is_none()), Mutex::new(lineage));
        let (progress, hurry) = Default::default();
        Self { storage, store, backlog, fence, options, lineage, progress, hurry, has_looked }
    }

    fn lineage(&self) -> MutexGuard<'_, Option<Lineage>> {
        self.lineage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs until it is dropped. In a standby, it begins with the promotion.
    pub(crate) async fn run(&self) -> Infallible {
        // It still holds if a clone has to begin a history of its own.
        let mut promotion = self.lineage().as_ref().and_then(|lineage| lineage.promotion);
        loop {
            if self.fence.cause() == Some(Cause::Standby) {
                self.fence.opened().await;
            }
            let lineage = self.repeat(Job::Base, || self.settle_lineage()).await;
            let (history, is_checked) = (History::new(self.storage.clone(), lineage.history), Notify::new());
            let ship = async {
                // A clone must notice that the history is not its own before it adds to it.
                is_checked.notified().await;
                self.ship(&history, &lineage).await
            };
            tokio::select! {
                never = ship => match never {},
                () = self.tend(&history, &lineage, &is_checked) => {}
                () = self.watch(&history, &mut promotion) => {}
            }
            *self.lineage() = None;
        }
    }

    /// Waits until the first look for a promotion has ended.
    pub(crate) async fn has_looked(&self) {
        drop(self.has_looked.subscribe().wait_for(|has_looked| *has_looked).await);
    }

    /// Waits until the archive can restore all writes, and has the end of a former primary.
    pub(crate) async fn finish(&self) {
        if self.fence.cause() != Some(Cause::Standby) {
            // A store that has failed needs its archive most.
            drop(self.store.sync().await);
            self.look_for_base().await;
            self.ship_while(|| self.is_behind() || (self.is_replaced() && !self.progress().has_ended)).await;
        }
    }

    pub(crate) fn is_replaced(&self) -> bool {
        self.fence.cause() == Some(Cause::Replaced)
    }

    async fn ship_while(&self, goes_on: impl Fn() -> bool) {
        while goes_on() {
            self.hurry.notify_one();
            sleep(HURRY_INTERVAL).await;
        }
    }

    /// Tries until the work succeeds, and reports its failures meanwhile.
    async fn repeat<T, F: Future<Output = Result<T, ArchiveError>>>(&self, job: Job, work: impl Fn() -> F) -> T {
        let mut pause = self.options.interval;
        loop {
            let done = work().await;
            self.progress().note(job, done.as_ref().err());
            match done {
                Ok(done) => return done,
                // The store is damaged, and each attempt uploads all up to the damage.
                Err(ArchiveError::Dump(_)) => sleep(DAMAGE_PAUSE).await,
                Err(_) => sleep(pause).await,
            }
            // A segment costs little, and the sooner it is tried the less a dead disk takes.
            pause = if job == Job::Base { (pause * 2).min(PAUSE_MAX).max(pause) } else { pause };
        }
    }

    /// Makes this run durable, in a new history if the directory has none.
    async fn settle_lineage(&self) -> Result<Lineage, ArchiveError> {
        let known = self.lineage().clone();
        let lineage = match known {
            Some(lineage) => lineage,
            None => {
                self.backlog.begin().map_err(local)?;
                self.progress().begin_history();
                Lineage::new(self.store.identity()).map_err(local)?
            }
        };
        self.backlog.make_dir().and_then(|()| lineage.write(self.backlog.dir())).map_err(local)?;
        tracing::info!(
            target: "ombak::archive::shipper",
            url = self.storage.url(), history = %format!("{:016x}", lineage.history),
            "writes go to an archive"
        );
        *self.lineage() = Some(lineage.clone());
        Ok(lineage)
    }

    /// Changes what the directory remembers.
    fn remember(&self, change: impl FnOnce(&mut Lineage)) -> Result<(), ArchiveError> {
        let mut lineage = self.lineage();
        let Some(lineage) = &mut *lineage else { return Ok(()) };
        change(lineage);
        lineage.write(self.backlog.dir()).map_err(local)
    }

    async fn ship(&self, history: &History, lineage: &Lineage) -> Infallible {
        loop {
            let next = Instant::now() + self.options.interval;
            match self.backlog.state().data_since_us {
                Some(_) => self.backlog.seal(),
                None => self.look_for_base().await,
            }
            while self.repeat(Job::Segment, || self.ship_oldest(history, lineage)).await {}
            drop(timeout_at(next, self.hurry.notified()).await);
        }
    }

    /// Returns whether there was a file.
    async fn ship_oldest(&self, history: &History, lineage: &Lineage) -> Result<bool, ArchiveError> {
        let losses = self.backlog.state().losses;
        let Some(file) = self.backlog.oldest() else { return Ok(false) };
        self.store.synced(file.last()).await?;
        self.look_for_base().await;
        match upload(history, lineage, &file).await {
            Ok(uploaded) => {
                let (segment, bytes) = uploaded?;
                self.progress().note_segment(segment.end.time, bytes, losses);
                self.backlog.remove(&file);
            }
            Err(_) if self.backlog.state().losses != losses => {}
            Err(error) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::NotFound) => {
                self.backlog.lose(format!("it cannot be read: {error}"));
            }
            Err(error) => return Err(local(error)),
        }
        Ok(true)
    }

    /// Waits until the archive has the log up to a position, or the backlog has lost that.
    async fn ship_through(&self, position: u64) {
        self.backlog.seal();
        self.ship_while(|| self.backlog.state().shipped.is_some_and(|shipped| shipped < position)).await;
    }

    /// Stops the writes once a standby has taken over, and ships the last ones. Returns if the server takes writes again.
    async fn watch(&self, history: &History, seen: &mut Option<Promotion>) {
        let promotion = match seen.filter(|_| self.is_replaced()) {
            Some(promotion) => promotion,
            None => *seen.insert(self.wait_for_promotion(history).await),
        };
        self.has_looked.send_replace(true);
        let keep_ended = async {
            loop {
                self.repeat(Job::Look, || self.end(history, promotion)).await;
                while self.progress().has_ended {
                    sleep(self.options.interval.min(DUE_TIME_MAX)).await;
                }
            }
        };
        tokio::select! {
            () = keep_ended => {}
            () = self.fence.opened() => {}
        }
    }

    async fn wait_for_promotion(&self, history: &History) -> Promotion {
        loop {
            let next = Instant::now() + self.options.interval;
            let promotion = history.promotion().await;
            self.progress().note(Job::Look, promotion.as_ref().err());
            if let Ok(Some(promotion)) = promotion {
                self.fence.close(Cause::Replaced);
                tracing::error!(
                    target: "ombak::archive::shipper",
                    at = %promotion.time,
                    "a standby was promoted: this server takes no more writes"
                );
                return promotion;
            }
            self.has_looked.send_replace(true);
            tokio::time::sleep_until(next).await;
        }
    }

    async fn end(&self, history: &History, promotion: Promotion) -> Result<(), ArchiveError> {
        // Its disk may be full, and the standby waits all the same.
        let remembered = self.remember(|lineage| lineage.promotion = Some(promotion));
        // The standby may have left it below a mount point, where no other one finds it.
        if history.promotion().await?.is_none() {
            history.put_json(PROMOTED, &promotion).await?;
        }
        if history.end().await?.is_none() {
            history.put_json(ENDING, &Ending {}).await?;
            self.fence.drain().await;
            self.store.sync().await?;
            let position = self.backlog.state().position;
            self.ship_through(position).await;
            history.put_json(ENDED, &End { position, promotion: Some(promotion) }).await?;
        }
        self.progress().has_ended = true;
        remembered
    }

    /// Takes writes again after a promotion, in a new history.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub(crate) fn take_back(&self) -> Result<(), ArchiveError> {
        // If the process ends before the next history has begun, the next start begins one.
        Lineage::forget(self.backlog.dir()).map_err(local)?;
        *self.lineage() = None;
        self.fence.open();
        Ok(())
    }
}

/// Returns the segment of a file, and its size. The outer error is that of the file.
async fn upload(
    history: &History,
    lineage: &Lineage,
    file: &BacklogFile,
) -> io::Result<Result<(Segment, u64), ArchiveError>> {
    let (read, lineage, id) = (file.clone(), lineage.clone(), history.id);
    let (segment, mut size_bytes) = (blocking(move || segment::of_file(&read, &lineage)).await?, 0);
    // Whoever sees the first piece needs the others.
    for piece in (1..=segment.more).chain([0]) {
        let read = file.clone();
        let content = blocking(move || segment::encode(&read, id, segment, piece)).await?;
        size_bytes += content.len() as u64;
        if let Err(error) = history.put(&segment.key(piece), content).await {
            return Ok(Err(error));
        }
    }
    Ok(Ok((segment, size_bytes)))
}

fn local(error: io::Error) -> ArchiveError {
    ArchiveError::Refused(format!("the backlog in the data directory cannot be used: {error}"))
}
