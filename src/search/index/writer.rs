//! Commits batches, and runs merges beside them.

use std::path::Path;
use std::sync::{Arc, Weak};

use tantivy::index::SegmentId;
use tantivy::indexer::{IndexWriterOptions, NoMergePolicy};
use tantivy::query::TermSetQuery;
use tantivy::{Directory as _, FutureResult, IndexWriter, SegmentMeta, TantivyError, Term};

use super::batch::Batch;
use super::error::IndexError;
use super::files::Index;
use super::integrity;
use super::layout::{BUCKET, NAME};
use super::merge::{self, Merge};

/// Tantivy begins another segment when it has taken so much. The size of a batch is what bounds memory.
const SEGMENT_MEMORY_BYTES: usize = 32 * 1024 * 1024;
/// So small merges go on during a large one.
const MERGE_THREADS: usize = 2;

/// It has four threads, and takes memory only during commits and merges. Dropping it cancels its merges.
pub(crate) struct Writer {
    index: Index,
    /// `None` once it is closed.
    inner: Option<IndexWriter>,
    merging: Vec<Weak<[SegmentId]>>,
}

/// A merge that has begun.
pub(crate) struct Merging {
    index: Index,
    result: FutureResult<Option<SegmentMeta>>,
    /// No other merge gets them while this exists.
    _segments: Arc<[SegmentId]>,
}

impl Index {
    /// There can be one at a time.
    pub(crate) fn writer(&self) -> Result<Writer, IndexError> {
        let options = IndexWriterOptions::builder().memory_budget_per_thread(SEGMENT_MEMORY_BYTES);
        let inner: IndexWriter = self.inner.writer_with_options(options.num_merge_threads(MERGE_THREADS).build())?;
        self.writes.resume();
        inner.set_merge_policy(Box::new(NoMergePolicy));
        // A writer's first operation has the stamp of the last commit, so a merge would take it for committed.
        inner.run([])?;
        inner.garbage_collect_files().wait()?;
        self.refresh()?;
        Ok(Writer { index: self.clone(), inner: Some(inner), merging: Vec::new() })
    }
}

impl Writer {
    /// Applies all of a batch or nothing. On return it is durable, and queries see it. After an error, drop the writer.
    pub(crate) fn commit(&mut self, batch: Batch, payload: &str) -> Result<(), IndexError> {
        self.write(batch, payload).map_err(|error| self.index.writes.explain(error))?;
        self.index.refresh()
    }

    fn inner(&mut self) -> tantivy::Result<&mut IndexWriter> {
        self.inner.as_mut().ok_or_else(|| TantivyError::SystemError("the writer is closed".into()))
    }

    fn write(&mut self, batch: Batch, payload: &str) -> tantivy::Result<()> {
        let inner = self.inner()?;
        if !batch.is_empty() {
            let buckets = batch.buckets.iter().map(|bucket| Term::from_field_bytes(BUCKET, bucket));
            let names = batch.objects.keys().map(|name| Term::from_field_bytes(NAME, name));
            // Each delete of a single term would take a kilobyte, and keep it until the running merges end.
            inner.delete_query(Box::new(TermSetQuery::new(buckets.chain(names))))?;
        }
        for document in batch.objects.into_values().flatten() {
            inner.add_document(document)?;
        }
        let mut commit = inner.prepare_commit()?;
        commit.set_payload(payload);
        commit.commit()?;
        Ok(inner.index().directory().sync_directory()?)
    }

    /// The smallest merge that is due.
    pub(crate) fn next_merge(&self) -> Option<Merge> {
        let merging: Vec<_> = self.merging.iter().filter_map(Weak::upgrade).collect();
        let view = self.index.view();
        merge::choose(
            view.segments
                .iter()
                .filter(|segment| !merging.iter().any(|ids| ids.contains(&segment.reader.segment_id()))),
        )
    }

    pub(crate) fn start_merge(&mut self, merge: Merge) -> Result<Merging, IndexError> {
        // The merge would give damaged bytes a valid checksum.
        let is_merged =
            |file: &Path| merge.segments.iter().any(|id| file.to_string_lossy().starts_with(&id.uuid_string()));
        integrity::verify(&self.index.inner, &self.index.directory, is_merged)?;
        self.merging.retain(|segments| segments.strong_count() > 0);
        self.merging.push(Arc::downgrade(&merge.segments));
        let result = self.inner().map_or_else(FutureResult::from, |inner| inner.merge(&merge.segments));
        Ok(Merging { index: self.index.clone(), result, _segments: merge.segments })
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.index.writes.stop();
        // Those who wait for the merges get their errors.
        _ = self.inner.take().map(IndexWriter::wait_merging_threads);
    }
}

impl Merging {
    pub(crate) fn wait(self) -> Result<(), IndexError> {
        match self.result.wait() {
            // The second means that a commit has emptied and dropped one of the segments. The others are merged later.
            Ok(_) | Err(TantivyError::InvalidArgument(_)) => self.index.refresh(),
            Err(error) => Err(self.index.writes.explain(error)),
        }
    }
}
