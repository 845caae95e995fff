//! Finds the [marker documents](super::problems) in a segment.

use std::sync::Arc;

use tantivy::schema::IndexRecordOption;
use tantivy::{BitSet, DocId, DocSet, SegmentReader, TERMINATED, Term};

use super::error::IndexError;
use super::layout::BUCKET;
use crate::search::solr::problem::{ProblemCounts, ProblemKind};

/// The live markers of a segment.
#[derive(Clone)]
pub(super) struct Markers {
    docs: Option<Arc<BitSet>>,
    pub(super) counts: ProblemCounts,
}

impl Markers {
    pub(super) fn open(reader: &SegmentReader) -> Result<Self, IndexError> {
        let (index, mut docs) = (reader.inverted_index(BUCKET)?, None);
        let mut collect = |kind: ProblemKind| {
            let term = Term::from_field_bytes(BUCKET, kind.name().as_bytes());
            let mut count = 0;
            if let Some(postings) = index.read_postings(&term, IndexRecordOption::Basic)? {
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
