//! What front ends ask of search.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::catalog::{self, IndexInfo};
use super::error::SearchError;
use super::follower::{self, Following};
use super::index::{Index, IndexError};
use super::limits::QUERIES_MAX;
use super::solr::problem::ProblemPage;
use super::status::{Board, Status};
use crate::domain::feed::Position;
use crate::domain::key::BucketName;
use crate::domain::search::IndexId;
use crate::engine::Engine;
use crate::support::telemetry::health::Notice;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::task;

/// As in Riak.
const CREATION_TIMEOUT: Duration = Duration::from_secs(45);

pub(crate) struct SearchOptions {
    /// It has a folder for each index, and exists only while there is one.
    pub(crate) dir: PathBuf,
    /// How long a query waits for its index, and then for its turn.
    pub(crate) wait: Duration,
}

/// All that it returns is durable. A clone is another handle to the same indexes.
#[derive(Clone)]
pub(crate) struct Search {
    pub(super) shared: Arc<Shared>,
}

pub(super) struct Shared {
    pub(super) engine: Engine,
    options: SearchOptions,
    board: Board,
    queries: Arc<Semaphore>,
}

impl Search {
    pub(crate) fn new(engine: Engine, options: SearchOptions) -> Self {
        let queries = Arc::new(Semaphore::new(QUERIES_MAX));
        Self { shared: Arc::new(Shared { engine, options, board: Board::default(), queries }) }
    }

    /// Builds and updates the indexes, until the result is stopped or dropped.
    pub(crate) fn follow(&self) -> Following {
        follower::start(self.shared.engine.clone(), self.shared.options.dir.clone(), self.shared.board.clone())
    }

    /// Creates an index unless it exists, and waits until this server has its folder.
    pub(crate) async fn create_index(
        &self,
        name: Bytes,
        schema: Option<Bytes>,
        n_val: Option<u32>,
        timeout: Option<Duration>,
    ) -> Result<(), SearchError> {
        let Shared { engine, board, .. } = &*self.shared;
        let (began, timeout) = (Instant::now(), timeout.unwrap_or(CREATION_TIMEOUT));
        let index = IndexInfo::with_defaults(name, schema, n_val, engine.options().n_val_default);
        catalog::create_index(engine, &index).await?;
        let id = engine.buckets().catalog().indexes.get(&index.name).ok_or(SearchError::NoIndex)?.id;
        let opened = board.until(id, |status| status?.index.as_ref().map(drop));
        let opened = tokio::time::timeout(timeout.saturating_sub(began.elapsed()), opened).await;
        opened.ok().filter(|()| began.elapsed() <= timeout).ok_or(SearchError::NotCreatedInTime(timeout))
    }

    pub(crate) fn index(&self, name: &[u8]) -> Option<IndexInfo> {
        self.shared.engine.buckets().catalog().indexes.get_key_value(name).map(IndexInfo::of)
    }

    /// In the order of their names.
    pub(crate) fn indexes(&self) -> Vec<IndexInfo> {
        self.shared.engine.buckets().catalog().indexes.iter().map(IndexInfo::of).collect()
    }

    pub(crate) async fn delete_index(&self, name: &[u8]) -> Result<(), SearchError> {
        catalog::delete_index(&self.shared.engine, name).await
    }

    pub(crate) fn schema(&self, name: &[u8]) -> Option<Bytes> {
        catalog::schema(&self.shared.engine.buckets().catalog(), name)
    }

    pub(crate) async fn put_schema(&self, name: Bytes, xml: Bytes) -> Result<(), SearchError> {
        catalog::put_schema(&self.shared.engine, &name, &xml).await
    }

    /// Lists the missing and incomplete objects of an index. `after` is the cursor from the previous page.
    pub(crate) async fn problems(
        &self,
        index: &[u8],
        bucket: Option<BucketName>,
        after: Option<Vec<u8>>,
        limit: usize,
    ) -> Result<ProblemPage, SearchError> {
        self.read(index, move |index| index.problems(bucket.as_ref(), after.unwrap_or_default(), limit)).await
    }

    /// Waits until queries of an index see every write that was acknowledged before this call.
    pub(crate) async fn wait_for_writes(&self, index: &[u8]) -> Result<(), SearchError> {
        let Shared { engine, board, .. } = &*self.shared;
        let id = engine.buckets().catalog().indexes.get(index).ok_or(SearchError::NoIndex)?.id;
        let unavailable = |reason: &str| SearchError::Unavailable(format!("cannot wait for recent writes: {reason}"));
        let position = engine.search_feed().acknowledged_position(id).await.map_err(|reason| unavailable(&reason))?;
        if board.look(id, |status| status.watermark < position) {
            board.request_round();
        }
        self.complete(index, position).await.map(drop)
    }

    /// Waits until an index is complete and a query may run, and then does `work` on a thread that may block.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        name: &[u8],
        work: impl FnOnce(&Index) -> Result<T, IndexError> + Send + 'static,
    ) -> Result<T, SearchError> {
        let Shared { options, board, queries, .. } = &*self.shared;
        let (id, index) = self.complete(name, Position::MIN).await?;
        let Ok(Ok(turn)) = timeout_at(Instant::now() + options.wait, queries.clone().acquire_owned()).await else {
            return Err(SearchError::Unavailable(
                "too many search queries are running, and this query timed out in the queue: retry later, or \
                 increase search_wait_ms"
                    .to_owned(),
            ));
        };
        let running = task::spawn_blocking("a search query", move || {
            let _turn = turn;
            index.check_untouched()?;
            work(&index)
        });
        let reason = match running.await {
            Ok(Err(error @ (IndexError::Damaged(_) | IndexError::Io(_)))) => error.to_string(),
            Ok(done) => return done.map_err(SearchError::Query),
            Err(_) => task::Panicked.to_string(),
        };
        board.update(id, |status| status.is_suspect = true);
        Err(SearchError::Unavailable(format!(
            "the search index cannot be read, so the server will check the index files for damage: {reason}"
        )))
    }

    /// Waits until an index has its current schema, all attached buckets, and all writes up to `position`. Returns a
    /// snapshot, because a new build may remove a bucket while the query is queued.
    async fn complete(&self, name: &[u8], position: Position) -> Result<(IndexId, Index), SearchError> {
        let Shared { engine, options, board, .. } = &*self.shared;
        let find = || {
            let catalog = engine.buckets().catalog();
            catalog.indexes.get(name).map(|index| (index.id, catalog.revision(index.id))).ok_or(SearchError::NoIndex)
        };
        let (id, revision) = find()?;
        let complete = board.until(id, |status| match status {
            Some(status) if status.watermark < position => None,
            Some(status) => status.complete_for(revision).map(Index::pinned).map(Ok),
            None => (!find().is_ok_and(|(now, _)| now == id)).then_some(Err(SearchError::NoIndex)),
        });
        match timeout_at(Instant::now() + options.wait, complete).await {
            Ok(index) => Ok((id, index?)),
            Err(_) => Err(SearchError::Unavailable(format!("the search index {}", board.look(id, Status::obstacle)))),
        }
    }

    pub(crate) fn measures(&self) -> Vec<Measure> {
        self.shared.board.report(&self.shared.engine.buckets().catalog(), Status::measures).concat()
    }

    pub(crate) fn notices(&self) -> Vec<Notice> {
        self.shared.board.report(&self.shared.engine.buckets().catalog(), Status::notice)
    }

    /// The name of the index that a notice describes, or `None` for any other notice.
    pub(crate) fn index_of(notice: &Notice) -> Option<&str> {
        notice.name.strip_prefix(Status::NOTICE_PREFIX)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::poll;

    use super::super::index::Batch;
    use super::*;
    use crate::domain::content::Content;
    use crate::domain::dot::{ActorId, Dot, Time};
    use crate::domain::key::{BucketName, ObjectName};
    use crate::engine::EngineOptions;
    use crate::search::solr::{Documents, Schema, default_schema};
    use crate::tests::SlowStore;

    #[tokio::test]
    async fn a_query_that_waits_for_its_turn_does_not_see_a_new_build_begin() {
        let dir = tempfile::tempdir().unwrap();
        let engine = Engine::start(Arc::new(SlowStore::new(ActorId(1))), EngineOptions::default()).await.unwrap();
        catalog::create_index(&engine, &IndexInfo::with_defaults("i".into(), None, None, 3)).await.unwrap();
        let catalog = engine.buckets().catalog();
        let id = catalog.indexes[&b"i"[..]].id;
        let search = Search::new(engine, SearchOptions { dir: dir.path().into(), wait: Duration::from_secs(600) });

        let index = Index::create(dir.path(), Arc::new(Schema::parse(default_schema().as_bytes()).unwrap())).unwrap();
        let name = ObjectName { bucket: BucketName::new(None, "b".into()), key: "k".into() };
        let sibling = (Dot { actor: ActorId(1), time: Time(1) }, &Content::default());
        let (mut writer, mut addition, mut removal) = (index.writer().unwrap(), Batch::default(), Batch::default());
        addition.replace(&name, Documents::of_siblings(index.schema(), &name, &[sibling], 1 << 20).unwrap());
        writer.commit(addition, "").unwrap();
        let Shared { board, queries, .. } = &*search.shared;
        board.keep(&[id]);
        board.update(id, |status| (status.index, status.complete) = (Some(index.clone()), Some(catalog.revision(id))));

        let others = queries.acquire_many(QUERIES_MAX as u32).await.unwrap();
        let mut query = pin!(search.read(b"i", |index| Ok(index.document_count())));
        assert!(poll!(&mut query).is_pending());
        board.update(id, |status| status.complete = None);
        removal.remove_bucket(&name.bucket);
        writer.commit(removal, "").unwrap();
        drop(others);
        assert_eq!((query.await.unwrap(), index.document_count()), (1, 0));
    }
}
