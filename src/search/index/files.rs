//! Creates and opens an index, and keeps the view of its last commit.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use tantivy::{IndexReader, ReloadPolicy, Searcher, SegmentReader};

use super::columns::Columns;
use super::directory::{Folder, Writes};
use super::error::IndexError;
use super::integrity::{self, Stamps};
use super::layout;
use super::markers::Markers;
use crate::domain::dot::Time;
use crate::search::solr::Schema;

/// Clones share the index. It has no threads, unless it has a writer.
#[derive(Clone)]
pub(crate) struct Index {
    schema: Arc<Schema>,
    pub(super) directory: Arc<Path>,
    pub(super) inner: tantivy::Index,
    pub(super) writes: Arc<Writes>,
    /// Its lock keeps an older view from replacing a newer one.
    reader: Arc<Mutex<IndexReader>>,
    view: Arc<Mutex<Arc<View>>>,
}

/// The index at one commit.
pub(super) struct View {
    pub(super) searcher: Searcher,
    pub(super) segments: Vec<Segment>,
    stamps: Stamps,
}

pub(super) struct Segment {
    pub(super) reader: SegmentReader,
    pub(super) columns: Arc<Columns>,
    pub(super) markers: Markers,
    pub(super) size_bytes: u64,
}

impl Segment {
    /// Whether a document belongs to an object that is neither deleted nor expired.
    #[inline]
    pub(super) fn is_live(&self, doc: tantivy::DocId, now: Time) -> bool {
        !self.reader.is_deleted(doc) && !self.markers.contains(doc) && !self.columns.has_expired(doc, now)
    }
}

impl View {
    /// Takes over what the segments of the view before have opened.
    fn new(searcher: Searcher, stamps: Stamps, before: &[Segment]) -> Result<Arc<Self>, IndexError> {
        let mut segments = Vec::new();
        for reader in searcher.segment_readers() {
            let (columns, size_bytes) =
                match before.iter().find(|known| known.reader.segment_id() == reader.segment_id()) {
                    Some(known) => (Arc::clone(&known.columns), known.size_bytes),
                    None => (Arc::new(Columns::open(reader)?), reader.space_usage()?.total().get_bytes()),
                };
            // The markers of a segment change only when documents are deleted.
            let state = |reader: &SegmentReader| (reader.segment_id(), reader.num_docs());
            let unchanged = before.iter().find(|segment| state(&segment.reader) == state(reader));
            let markers = unchanged.map_or_else(|| Markers::open(reader), |segment| Ok(segment.markers.clone()))?;
            segments.push(Segment { reader: reader.clone(), columns, markers, size_bytes });
        }
        Ok(Arc::new(Self { searcher, segments, stamps }))
    }
}

impl Index {
    /// Makes an empty index in a directory that exists.
    pub(crate) fn create(directory: &Path, schema: Arc<Schema>) -> Result<Self, IndexError> {
        let folder = Folder::open(directory)?;
        Self::new(
            tantivy::Index::create(folder.clone(), layout::schema(), layout::settings())?,
            directory,
            folder,
            schema,
        )
    }

    /// Opens an index that was made with this schema, and verifies the checksums of its files.
    pub(crate) fn open(directory: &Path, schema: Arc<Schema>) -> Result<Self, IndexError> {
        let folder = Folder::open(directory)?;
        let inner = tantivy::Index::open(folder.clone())?;
        if inner.schema() != layout::schema() {
            return Err(IndexError::OtherFormat);
        }
        integrity::verify(&inner, directory, |_| true)?;
        let index = Self::new(inner, directory, folder, schema)?;
        for segment in &index.view().segments {
            // A reader opens without this file.
            segment
                .reader
                .open_read(tantivy::index::SegmentComponent::Positions)
                .map_err(tantivy::TantivyError::from)?;
        }
        Ok(index)
    }

    fn new(inner: tantivy::Index, directory: &Path, folder: Folder, schema: Arc<Schema>) -> Result<Self, IndexError> {
        inner.tokenizers().register(layout::FORMAT, layout::Unpacker);
        let reader: IndexReader =
            inner.reader_builder().reload_policy(ReloadPolicy::Manual).doc_store_cache_num_blocks(0).try_into()?;
        let view = Arc::new(Mutex::new(View::new(reader.searcher(), Stamps::take(&inner, directory)?, &[])?));
        Ok(Self {
            schema,
            directory: directory.into(),
            inner,
            writes: folder.writes,
            reader: Arc::new(Mutex::new(reader)),
            view,
        })
    }

    /// A handle for a query. It stays at the last commit, whatever is committed later.
    pub(crate) fn pinned(&self) -> Self {
        Self { view: Arc::new(Mutex::new(self.view())), ..self.clone() }
    }

    pub(crate) fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    /// The payload of the last commit.
    pub(crate) fn payload(&self) -> Result<Option<String>, IndexError> {
        Ok(self.inner.load_metas()?.payload)
    }

    pub(crate) fn document_count(&self) -> u64 {
        let view = self.view();
        view.searcher.num_docs() - view.marker_count()
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.view().segments.iter().map(|segment| segment.size_bytes).sum()
    }

    /// Call this before a query or a writer reads the files.
    pub(crate) fn check_untouched(&self) -> Result<(), IndexError> {
        self.view().stamps.check()
    }

    pub(super) fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.lock())
    }

    /// Lets queries see the last commit or merge.
    pub(super) fn refresh(&self) -> Result<(), IndexError> {
        let reader = self.reader.lock();
        let before = self.view();
        before.stamps.check()?;
        reader.reload()?;
        let view = View::new(reader.searcher(), Stamps::take(&self.inner, &self.directory)?, &before.segments)?;
        *self.view.lock() = view;
        Ok(())
    }
}
