//! Opens, builds and updates one index, step by step, and decides when it is complete.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::catalog;
use super::error::{SearchError, UpdateError};
use super::folder::{self, Folder};
use super::index::Batch;
use super::plan::{Plan, Progress};
use super::status::Board;
use super::update::Update;
use super::watermark::Watermark;
use super::window::Window;
use super::writing::{Slots, Writing};
use crate::domain::feed::Position;
use crate::domain::key::{ObjectName, quoted};
use crate::domain::printable;
use crate::domain::search::{Catalog, IndexId, IndexRecord};
use crate::engine::{Engine, SearchFeed};
use crate::support::fault;
use crate::support::telemetry::task;

/// The pause after a failure is so many times the duration of the attempt, within these bounds.
const RETRY_TIMES: u32 = 4;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);
/// Further rejections of an index within this time are logged at the level `debug`.
const REJECTIONS_LOGGED: (u32, Duration) = (100, Duration::from_secs(60));

/// What all indexes go by in one round.
pub(super) struct Round<'a> {
    pub(super) engine: &'a Engine,
    pub(super) feed: SearchFeed<'a>,
    pub(super) catalog: &'a Catalog,
    pub(super) board: &'a Board,
    pub(super) slots: &'a Slots,
    /// The time that an index may take for the feed, and again for its listings.
    pub(super) time: Duration,
}

pub(super) enum Step<'a> {
    Follow(&'a mut Option<Window>),
    LargeObject,
}

pub(super) struct Indexer {
    name: String,
    record: IndexRecord,
    folder: Folder,
    open: Option<Open>,
    /// Why the folder must be replaced.
    unusable: Option<String>,
    /// It is set while the last step has failed.
    retry_at: Option<Instant>,
    rejections: (u32, Instant),
    /// Whether it has work that needs no wait.
    pub(super) has_more: bool,
}

struct Open {
    writing: Writing,
    plan: Plan,
    progress: Progress,
    committed_position: Position,
    watermark: Watermark,
    /// The fingerprint of the revision for which the plan was made.
    fingerprint: Option<u64>,
    lacks: Lacks,
}

/// What an index needs before it answers queries, in this order.
#[derive(Clone, Copy, PartialEq)]
enum Lacks {
    Listings,
    EntriesUpTo(Position),
    LargeObjects(usize),
    Nothing,
}

impl Indexer {
    pub(super) fn new(dir: &Path, name: &[u8], record: IndexRecord) -> Self {
        let (name, folder, rejections) = (printable::line(name), Folder::new(dir, record.id), (0, Instant::now()));
        Self { name, record, folder, open: None, unusable: None, retry_at: None, rejections, has_more: true }
    }

    pub(super) fn id(&self) -> IndexId {
        self.record.id
    }

    fn working(&self) -> Option<&Open> {
        self.open.as_ref().filter(|_| self.retry_at.is_none())
    }

    pub(super) fn position(&self) -> Option<Position> {
        self.working().map(|open| open.progress.position)
    }

    /// Whether a large object waits.
    pub(super) fn has_large(&self) -> bool {
        self.working().is_some_and(|open| !open.progress.large.is_empty())
    }

    /// Whether queries or other objects wait for that.
    pub(super) fn is_held_up_by_large(&self) -> bool {
        self.working().is_some_and(|open| matches!(open.lacks, Lacks::LargeObjects(_)) || !open.progress.can_postpone())
    }

    pub(super) async fn close(&mut self) {
        if let Some(mut open) = self.open.take() {
            open.writing.close().await;
        }
    }

    /// Takes a step, unless it rests after a failure, and tells the board.
    pub(super) async fn step(&mut self, round: &Round<'_>, step: Step<'_>) {
        let began = Instant::now();
        if self.retry_at.is_some_and(|at| at > began) {
            return;
        }
        let outcome = task::caught("the update of a search index", self.try_step(round, step)).await;
        let outcome = outcome.unwrap_or_else(|panicked| Err(UpdateError::Unusable(panicked.to_string())));
        let failure = match outcome {
            Ok(()) => None,
            Err(error) => self.recover(error).await,
        };
        match (&failure, self.retry_at) {
            (Some(reason), None) => tracing::warn!(index = self.name, reason, "a search index cannot be updated"),
            (None, Some(_)) => tracing::info!(index = self.name, "search index updates have resumed"),
            _ => {}
        }
        let pause = (began.elapsed() * RETRY_TIMES).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
        self.retry_at = failure.is_some().then(|| Instant::now() + pause);
        self.has_more &= failure.is_none();
        self.publish(round, failure);
    }

    /// Prepares the next attempt. Returns the failure, unless a new build mends it.
    async fn recover(&mut self, error: UpdateError) -> Option<String> {
        let reason = printable::line(error.to_string());
        match (&error, &mut self.open) {
            (UpdateError::Unusable(_) | UpdateError::Files(_), _) | (_, None) => self.close().await,
            (_, Some(open)) => {
                open.writing.close().await;
                open.lacks = Lacks::Listings;
            }
        }
        self.has_more = true;
        let is_mended = matches!(error, UpdateError::Unusable(_)) && self.unusable.replace(reason.clone()).is_none();
        (!is_mended).then_some(reason)
    }

    fn publish(&self, round: &Round<'_>, failure: Option<String>) {
        round.board.update(self.id(), |status| {
            let complete = self.working().filter(|open| open.lacks == Lacks::Nothing);
            status.complete = complete.map(|_| round.catalog.revision(self.id()));
            status.behind_since.take_if(|_| complete.is_some() && !self.has_more && !self.has_large());
            (status.index, status.failure) = (self.open.as_ref().map(|open| open.writing.index.clone()), failure);
            if let Some(Open { writing, plan, progress, watermark, .. }) = &self.open {
                status.watermark = watermark.position;
                (status.size_bytes, status.objects_listed) = (writing.size_bytes, progress.objects_listed);
                status.listings_left = plan.listings.len() - progress.listings_done;
            }
        });
    }

    async fn try_step(&mut self, round: &Round<'_>, step: Step<'_>) -> Result<(), UpdateError> {
        let (&Round { feed, catalog, board, .. }, id) = (round, self.id());
        if board.look(id, |status| status.is_suspect) {
            board.update(id, |status| (status.index, status.is_suspect) = (None, false));
            self.close().await;
        }
        if self.open.as_ref().is_none_or(|open| open.fingerprint != Some(catalog.revision(id).fingerprint)) {
            board.update(id, |status| status.complete = None);
            self.prepare(round).await?;
        }
        self.folder.check_presence()?;
        let Self { open: Some(open), name, rejections, .. } = self else { return Ok(()) };
        let reject = &mut |object: &ObjectName, reason: &str| {
            board.update(id, |status| status.rejected += 1);
            log_rejection(name, object, reason, rejections);
        };
        let (schema, progress) = (open.writing.index.schema().clone(), open.progress.clone());
        let mut update = Update { feed, catalog, id, schema, batch: Batch::default(), progress, reject };
        let is_large_object = matches!(step, Step::LargeObject);
        match step {
            Step::Follow(window) => {
                let can_list = update.list(&open.plan, round.time).await?;
                if open.lacks == Lacks::Listings && update.progress.listings_done == open.plan.listings.len() {
                    (open.lacks, *window) = (Lacks::EntriesUpTo(feed.latest()?), None);
                }
                self.has_more = !update.follow(window, round.time).await? || can_list;
            }
            Step::LargeObject => {
                update.add_large().await?;
                if let Lacks::LargeObjects(count) = &mut open.lacks {
                    *count -= 1;
                }
            }
        }
        open.advance(round, update.batch, update.progress).await?;
        open.watermark.advance(&open.progress, is_large_object);
        if matches!(open.lacks, Lacks::EntriesUpTo(due) if due <= open.progress.position) {
            open.lacks = Lacks::LargeObjects(open.progress.large.len());
        }
        if open.lacks == Lacks::LargeObjects(0) {
            open.lacks = Lacks::Nothing;
            tracing::info!(index = name, documents = open.writing.index.document_count(), "a search index is ready");
        }
        self.unusable = None;
        open.writing.tend(round.engine, round.slots).await
    }

    /// Opens or creates the index, and gives it the plan for the catalog.
    async fn prepare(&mut self, round: &Round<'_>) -> Result<(), UpdateError> {
        let (&Round { feed, catalog, .. }, id) = (round, self.id());
        let missing = || UpdateError::Schema(SearchError::NoSchema(self.record.schema.clone()));
        let xml = catalog::schema(catalog, &self.record.schema).ok_or_else(missing)?;
        let origin = xxh3_64_with_seed(&xml, feed.history());
        let open = self.open.take().map_or_else(|| self.load(round, &xml, origin), Ok)?;
        let open = self.open.insert(open);
        let unusable = |reason: &str| UpdateError::Unusable(reason.to_owned());
        if open.progress.origin != origin {
            return Err(unusable(
                "the index is out of date: either it was built with a different schema, store or default expiry, or \
                 the data has since been restored or repaired",
            ));
        }
        if self.unusable.is_some() || !open.plan.fits(catalog, id) {
            let (mut progress, mut batch) = (open.progress.clone(), Batch::default());
            let next = open.plan.next(catalog, id, &mut progress);
            let (plan, removed) =
                next.ok_or_else(|| unusable("the index is used by a bucket type, and that bucket type has changed"))?;
            removed.iter().for_each(|bucket| batch.remove_bucket(bucket));
            self.folder.remove_other_plans(progress.plan)?;
            progress.plan = self.folder.write_plan(&plan)?;
            open.commit(round, batch, progress).await?;
            (open.plan, open.lacks) = (plan, Lacks::Listings);
        }
        open.fingerprint = Some(catalog.revision(id).fingerprint);
        Ok(())
    }

    fn load(&self, round: &Round<'_>, xml: &[u8], origin: u64) -> Result<Open, UpdateError> {
        let schema = Arc::new(catalog::parse_schema(xml).map_err(UpdateError::Schema)?);
        let (index, plan, progress) = match &self.unusable {
            None => self.folder.open(schema)?,
            Some(reason) => {
                let progress = Progress { origin, position: round.feed.latest()?, ..Progress::default() };
                let index = self.folder.create(schema)?;
                tracing::info!(index = self.name, reason, "building a search index");
                round.board.update(self.id(), |status| status.builds += 1);
                (index, Plan::default(), progress)
            }
        };
        if let Some(fields) = index.schema().unsupported_fields() {
            tracing::warn!(index = self.name, fields, "some fields use unsupported classes and cannot be searched");
        }
        let (writing, committed_position, watermark) = (Writing::new(index), progress.position, Watermark::default());
        Ok(Open { writing, plan, progress, committed_position, watermark, fingerprint: None, lacks: Lacks::Listings })
    }
}

impl Open {
    /// Commits an update, unless a restart can easily do without it.
    async fn advance(&mut self, round: &Round<'_>, batch: Batch, progress: Progress) -> Result<(), UpdateError> {
        // The writes to other indexes leave the feed too, and must not look like a gap.
        let is_position_due = progress.position != self.committed_position
            && self.writing.committed.elapsed() >= round.feed.retention() / 4
            && round.engine.failure().is_none()
            && round.engine.can_spare_disk(0);
        if !batch.is_empty() || is_position_due || progress.listings_done != self.progress.listings_done {
            return self.commit(round, batch, progress).await;
        }
        self.progress = progress;
        Ok(())
    }

    async fn commit(&mut self, round: &Round<'_>, batch: Batch, progress: Progress) -> Result<(), UpdateError> {
        round.feed.sync().await?;
        fault::crash_point("search_commit");
        self.writing.commit(round.engine, batch, &folder::encode(&progress)?)?;
        (self.committed_position, self.progress) = (progress.position, progress);
        Ok(())
    }
}

fn log_rejection(index: &str, object: &ObjectName, reason: &str, (count, since): &mut (u32, Instant)) {
    const MESSAGE: &str = "a search index rejected an object";
    let (count_max, period) = REJECTIONS_LOGGED;
    if since.elapsed() >= period {
        (*count, *since) = (0, Instant::now());
    }
    *count += 1;
    let [bucket_type, bucket, key] =
        [&object.bucket.bucket_type, &object.bucket.bucket, &object.key].map(|it| quoted(it));
    match *count <= count_max {
        true => tracing::warn!(index, bucket_type, bucket, key, reason, "{MESSAGE}"),
        false => tracing::debug!(index, bucket_type, bucket, key, reason, "{MESSAGE}"),
    }
}
