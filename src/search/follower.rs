//! Gives each index its turn, round by round. This has one thread while there is an index, so its futures may block.

use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::folder;
use super::indexer::{Indexer, Round, Step};
use super::status::Board;
use super::writing::Slots;
use crate::domain::search::{Catalog, IndexId};
use crate::engine::{Engine, SearchFeed};
use crate::support::file_lock::FileLock;
use crate::support::sorting::DynSort;
use crate::support::telemetry::task::{self, JoinHandle};

/// The indexes that are behind share this time in a round.
const WORK_TIME: Duration = Duration::from_millis(400);
/// While none is behind, a round and its pause take so many times as long as the round, within these bounds. The
/// writes in between share a commit, and those of one object a document.
const PERIOD_TIMES: u32 = 10;
const PERIOD_MIN: Duration = Duration::from_millis(20);
const PERIOD_MAX: Duration = Duration::from_millis(500);
/// Without writes, a round looks after merges, failures and folders at this interval.
const TICK: Duration = Duration::from_millis(500);

pub(crate) struct Following {
    stopping: DropGuard,
    task: JoinHandle<()>,
}

impl Following {
    /// Waits until nothing uses the store and the folders. What is not committed is done again after the next start.
    pub(crate) async fn stop(self) {
        drop(self.stopping);
        drop(self.task.await);
    }
}

pub(super) fn start(engine: Engine, dir: PathBuf, board: Board) -> Following {
    let stop = CancellationToken::new();
    let stopping = stop.clone().drop_guard();
    let task = task::spawn("the search startup task", async move {
        // A crash may have left the folder of a deleted index.
        let (mut changes, mut may_have_folders) = (engine.buckets().changes(), dir.exists());
        loop {
            if std::mem::take(&mut may_have_folders) || !engine.buckets().catalog().indexes.is_empty() {
                let own = (engine.clone(), dir.clone(), board.clone(), stop.clone());
                let work = move || Handle::current().block_on(follow(&own.0, &own.1, &own.2, &own.3));
                drop(task::spawn_blocking("the search indexing task", work).await);
                board.keep(&[]);
            }
            if stop.run_until_cancelled(changes.changed()).await.is_none() {
                return;
            }
        }
    });
    Following { stopping, task }
}

/// Ends with the last index.
async fn follow(engine: &Engine, dir: &Path, board: &Board, stop: &CancellationToken) {
    let feed = engine.search_feed();
    let Some(_lock) = stop.run_until_cancelled(lock(engine, dir, board)).await else { return };
    let (indexers, slots, large) = (Vec::new(), Slots::default(), (0, Instant::now()));
    let mut follower = Follower { engine, feed, dir, board, indexers, slots, generation: None, large };
    stop.run_until_cancelled(follower.run()).await;
    for indexer in &mut follower.indexers {
        indexer.close().await;
    }
}

async fn lock(engine: &Engine, dir: &Path, board: &Board) -> Option<FileLock> {
    loop {
        let reason = match folder::lock(dir) {
            Ok(lock) => return lock,
            Err(reason) => reason,
        };
        let ids: Vec<_> = engine.buckets().catalog().indexes.values().map(|index| index.id).collect();
        board.keep(&ids);
        ids.into_iter().for_each(|id| board.update(id, |status| status.failure = Some(reason.to_owned())));
        sleep(TICK).await;
    }
}

struct Follower<'a> {
    engine: &'a Engine,
    feed: SearchFeed<'a>,
    dir: &'a Path,
    board: &'a Board,
    indexers: Vec<Indexer>,
    slots: Slots,
    /// The generation of the catalog whose indexes these are.
    generation: Option<u64>,
    /// The index that had the last large object, and the time for the next one.
    large: (IndexId, Instant),
}

impl Follower<'_> {
    async fn run(&mut self) {
        let mut changes = self.engine.buckets().changes();
        loop {
            changes.mark_unchanged();
            let (catalog, began) = (self.engine.buckets().catalog(), Instant::now());
            if self.generation.replace(catalog.generation) != Some(catalog.generation) {
                self.adopt(&catalog).await;
            }
            if self.indexers.is_empty() {
                return;
            }
            self.round(&catalog).await;
            if !self.indexers.iter().any(|indexer| indexer.has_more || indexer.is_held_up_by_large()) {
                let took = began.elapsed();
                tokio::select! {
                    () = self.rest((took * PERIOD_TIMES).clamp(PERIOD_MIN, PERIOD_MAX).saturating_sub(took)) => {}
                    _ = changes.changed() => sleep(PERIOD_MIN).await,
                    () = self.board.round_requested() => {}
                    () = sleep(TICK) => {}
                }
            }
        }
    }

    /// Waits for a write, and at least for `pause`.
    async fn rest(&self, pause: Duration) {
        match self.indexers.iter().filter_map(Indexer::position).min() {
            Some(position) => tokio::join!(self.feed.wait(position), sleep(pause)).0,
            None => pending().await,
        }
    }

    /// Takes on the new indexes, and removes the deleted ones.
    async fn adopt(&mut self, catalog: &Catalog) {
        let ids: Vec<_> = catalog.indexes.values().map(|index| index.id).collect();
        self.board.keep(&ids);
        for mut deleted in self.indexers.extract_if(.., |indexer| !ids.contains(&indexer.id())) {
            deleted.close().await;
        }
        for (name, record) in &catalog.indexes {
            if self.indexers.iter().all(|indexer| indexer.id() != record.id) {
                self.indexers.push(Indexer::new(self.dir, name, record.clone()));
            }
        }
        if let Err(error) = folder::remove_others(self.dir, &ids) {
            tracing::warn!(%error, dir = %self.dir.display(), "the files of deleted search indexes cannot be removed");
        }
    }

    async fn round(&mut self, catalog: &Catalog) {
        let Self { engine, feed, board, .. } = *self;
        let behind = self.indexers.iter().filter(|indexer| indexer.has_more).count().max(1);
        let round = &Round { engine, feed, catalog, board, slots: &self.slots, time: WORK_TIME / behind as u32 };
        for indexer in &self.indexers {
            board.update(indexer.id(), |status| _ = status.behind_since.get_or_insert_with(Instant::now));
        }
        // In this order they share most windows.
        self.indexers.dyn_sort_by_key(Indexer::position);
        let mut window = None;
        for indexer in &mut self.indexers {
            indexer.step(round, Step::Follow(&mut window)).await;
            // A stop takes effect here.
            tokio::task::yield_now().await;
        }
        drop(window);

        // One large object, of each index in turn. Unless something waits for them, they get half of the time at most.
        let ((last, due), began) = (self.large, Instant::now());
        let waiting =
            self.indexers.iter_mut().filter(|it| it.is_held_up_by_large() || (it.has_large() && began >= due));
        if let Some(indexer) = waiting.min_by_key(|indexer| (indexer.id() <= last, indexer.id())) {
            indexer.step(round, Step::LargeObject).await;
            self.large = (indexer.id(), Instant::now() + began.elapsed());
        }
    }
}
