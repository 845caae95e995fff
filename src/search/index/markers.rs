//! Finds the [marker documents](super::problems) in a segment.

use std::sync::Arc;

use tantivy::postings::SegmentPostings;
use tantivy::schema::IndexRecordOption;
use tantivy::{BitSet, DocId, DocSet, SegmentReader, TERMINATED, Term};

use super::error::IndexError;
use super::layout::{self, BUCKET};
use crate::domain::key::BucketName;
use crate::search::solr::problem::{ProblemCounts, ProblemKind};

/// The live markers of a segment.
#[derive(Clone)]
pub(super) struct Markers {
    docs: Option<Arc<BitSet>>,
    pub(super) counts: ProblemCounts,
}

impl Markers {
    pub(super) fn open(reader: &SegmentReader) -> Result<Self, IndexError> {
        let mut docs = None;
        let mut collect = |kind: ProblemKind| {
            let mut count = 0;
            if let Some(postings) = docs_with(reader, kind.name().as_bytes())? {
                for doc in live_docs(reader, postings) {
                    docs.get_or_insert_with(|| BitSet::with_max_value(reader.max_doc())).insert(doc);
                    count += 1;
                }
            }
            Ok::<u64, IndexError>(count)
        };
        let (missing, incomplete) = (collect(ProblemKind::Missing)?, collect(ProblemKind::Incomplete)?);
        Ok(Self { docs: docs.map(Arc::new), counts: ProblemCounts { missing, incomplete } })
    }

    pub(super) fn contains(&self, doc: DocId) -> bool {
        self.docs.as_ref().is_some_and(|docs| docs.contains(doc))
    }
}

pub(super) fn live_docs(reader: &SegmentReader, mut docs: impl DocSet) -> impl Iterator<Item = DocId> {
    let all = std::iter::once(docs.doc()).chain(std::iter::repeat_with(move || docs.advance()));
    all.take_while(|doc| *doc != TERMINATED).filter(|doc| !reader.is_deleted(*doc))
}

/// The documents of a bucket, or the markers of a kind.
pub(super) fn docs_with(reader: &SegmentReader, term: &[u8]) -> Result<Option<SegmentPostings>, IndexError> {
    Ok(reader.inverted_index(BUCKET)?.read_postings(&Term::from_field_bytes(BUCKET, term), IndexRecordOption::Basic)?)
}

/// Tests documents, in ascending order, for being in a bucket. Without a bucket, all documents pass.
pub(super) fn is_in(
    reader: &SegmentReader,
    bucket: Option<&BucketName>,
) -> Result<impl FnMut(DocId) -> bool + use<>, IndexError> {
    let mut docs = bucket.map(|bucket| docs_with(reader, &layout::bucket_term(bucket))).transpose()?;
    Ok(move |doc| {
        docs.as_mut().is_none_or(|docs| docs.as_mut().is_some_and(|docs| docs.doc() <= doc && docs.seek(doc) == doc))
    })
}
