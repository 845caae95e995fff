//! Uploads a primary's history. Three loops run concurrently, so that none waits for another's request: one uploads the
//! backlog, one makes [base backups](tend), and one applies the retention.

mod progress;
mod report;
mod tend;

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use self::progress::Progress;
use super::error::{ArchiveError, Job};
use super::history::History;
use super::lineage::Lineage;
use super::lineage_file::LineageFile;
use super::names::Segment;
use super::segment;
use super::storage::blocking;
use crate::store::Fence;
use crate::store::FenceReason;
use crate::store::embedded::{Backlog, BacklogFile, EmbeddedStore};
use crate::support::budget::MemoryBudget;
use crate::support::telemetry::task::block_in_place;

pub(super) use self::report::lag_max;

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
    pub(crate) url: String,
}

pub(crate) struct Shipper {
    store: Arc<EmbeddedStore>,
    pub(super) backlog: Arc<Backlog>,
    fence: Arc<Fence>,
    lineage: Arc<LineageFile>,
    options: ShipperOptions,
    progress: Mutex<Progress>,
    /// Asks for the backlog to be uploaded now.
    hurry: Notify,
}

impl Shipper {
    pub(crate) fn new(
        store: Arc<EmbeddedStore>,
        backlog: Arc<Backlog>,
        fence: Arc<Fence>,
        lineage: Arc<LineageFile>,
        options: ShipperOptions,
    ) -> Self {
        Self { store, backlog, fence, lineage, options, progress: Mutex::default(), hurry: Notify::new() }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }

    /// Returns only if another directory turns out to write this history.
    pub(super) async fn run(&self, history: &History, lineage: &Lineage, budget: &MemoryBudget) {
        let _reset = ResetOnDrop(self);
        let shipped = self.backlog.state().shipped.unwrap_or(0);
        // The next start must recognise the segments of this run.
        self.repeat(Job::Base, || async { self.remember(|it| it.note_destination(&self.options.url, shipped)) }).await;
        tracing::info!(url = self.options.url, history = %history.name(),
            "writes go to an archive"
        );
        let is_checked = Notify::new();
        let write = async {
            // A disk snapshot must notice that the history is not its own before it changes anything there.
            is_checked.notified().await;
            self.progress().is_checked = true;
            tokio::select! {
                never = self.ship(history, lineage) => never,
                never = self.apply_retention(history) => never,
            }
        };
        tokio::select! {
            never = write => match never {},
            () = self.tend(history, lineage, budget, &is_checked) => {}
        }
    }

    /// Stops collecting writes, because the server is a standby.
    pub(super) fn suspend(&self) {
        self.backlog.lose("the server has become a standby".to_owned());
        self.progress().failures.clear();
    }

    /// Starts collecting the writes of a promoted standby, and returns the position before the first one.
    pub(super) async fn begin_log(&self) -> Result<u64, ArchiveError> {
        self.store.sync().await?;
        block_in_place(|| self.backlog.begin()).map_err(ArchiveError::Backlog)?;
        let backlog = self.backlog.state();
        self.progress().begin_history();
        Ok(backlog.shipped.unwrap_or(backlog.position))
    }

    /// Uploads all writes that have passed the closed fence, and returns the position at which they end.
    pub(super) async fn flush(&self) -> Result<u64, ArchiveError> {
        self.fence.drain().await;
        self.store.settle_writes().await;
        self.ship_while(|| !self.progress().is_checked).await;
        // The rest of the log may be bookkeeping, which only a pending base backup needs.
        if self.is_behind() {
            self.ship_through(self.backlog.state().position).await;
        }
        let backlog = self.backlog.state();
        Ok(backlog.shipped.unwrap_or(backlog.position))
    }

    /// Waits until the archive has all writes so far, while clients may keep writing.
    pub(super) async fn upload_backlog(&self) -> Result<(), ArchiveError> {
        self.store.sync().await?;
        self.ship_through(self.backlog.state().position).await;
        self.ship_while(|| self.backlog.state().shipped.is_none() || self.progress().has_gap).await;
        Ok(())
    }

    pub(super) async fn wait_until_restorable(&self) {
        self.ship_while(|| self.is_behind() && self.fence.cause() != Some(FenceReason::Standby)).await;
    }

    /// Makes a comparison with the archive due.
    pub(super) fn recheck(&self) {
        self.progress().whole = None;
    }

    pub(super) fn note_result(&self, job: Job, error: Option<&ArchiveError>) {
        self.progress().note(job, error);
    }

    fn is_replaced(&self) -> bool {
        self.fence.cause() == Some(FenceReason::Replaced)
    }

    async fn ship_while(&self, goes_on: impl Fn() -> bool) {
        while goes_on() {
            self.hurry.notify_one();
            sleep(HURRY_INTERVAL).await;
        }
    }

    /// Tries until the work succeeds, and reports its failures meanwhile.
    async fn repeat<T, F: Future<Output = Result<T, ArchiveError>>>(&self, job: Job, work: impl Fn() -> F) -> T {
        let mut pause = self.options.interval.min(DUE_TIME_MAX);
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

    /// Changes what the directory remembers.
    fn remember(&self, change: impl FnOnce(&mut Lineage)) -> Result<(), ArchiveError> {
        self.lineage.update(|lineage| lineage.as_mut().map_or((), change))
    }

    async fn ship(&self, history: &History, lineage: &Lineage) -> Infallible {
        loop {
            let next = Instant::now() + self.options.interval;
            if self.backlog.state().data_since_us.is_some() {
                block_in_place(|| self.backlog.seal());
            }
            while self.repeat(Job::Segment, || self.ship_oldest(history, lineage)).await {}
            tokio::select! {
                () = sleep_until(next) => {}
                () = self.hurry.notified() => {}
                () = self.backlog.upload_due() => {}
            }
        }
    }

    /// Returns whether there was a file.
    async fn ship_oldest(&self, history: &History, lineage: &Lineage) -> Result<bool, ArchiveError> {
        let losses = self.backlog.state().losses;
        let Some(file) = self.backlog.oldest() else { return Ok(false) };
        self.store.synced(file.last()).await?;
        match upload(history, lineage, &file).await {
            Ok(uploaded) => {
                let (segment, bytes) = uploaded?;
                self.progress().note_segment(segment.end.time, bytes, losses);
                let backlog = self.backlog.clone();
                let remove = move || {
                    backlog.remove(&file);
                    Ok(())
                };
                blocking(remove).await.map_err(ArchiveError::Backlog)?;
            }
            Err(_) if self.backlog.state().losses != losses => {}
            Err(error) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::NotFound) => {
                self.backlog.lose(format!("reading its files failed: {error}"));
            }
            Err(error) => return Err(ArchiveError::Backlog(error)),
        }
        Ok(true)
    }

    /// Waits until the archive has the log up to a position, or the backlog has lost that.
    async fn ship_through(&self, position: u64) {
        block_in_place(|| self.backlog.seal());
        self.ship_while(|| self.backlog.state().shipped.is_some_and(|shipped| shipped < position)).await;
    }
}

/// What is known about one history says nothing about the next.
struct ResetOnDrop<'a>(&'a Shipper);

impl Drop for ResetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.progress().begin_history();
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
