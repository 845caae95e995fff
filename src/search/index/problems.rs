//! Records missing and incomplete objects as hidden *marker* documents.
//!
//! A marker has the name and bucket of its object, so it is committed and removed together with the object's documents.
//! It has no searchable terms. Only a query for all documents can reach a marker, and must skip it.

use std::collections::BTreeMap;

use bytes::Bytes;
use tantivy::schema::{IndexRecordOption, Value as _};
use tantivy::{DocAddress, TantivyDocument};
use xxhash_rust::xxh3::xxh3_128;

use super::error::IndexError;
use super::files::{Index, Segment, View};
use super::layout::{self, BUCKET, VALUES};
use super::markers::{docs_with, is_in, live_docs};
use crate::domain::key::{BucketName, ObjectName, prefix_end};
use crate::search::solr::document::Document;
use crate::search::solr::problem::{ObjectProblem, ProblemCounts, ProblemKind, ProblemPage};

// A marker has two extra terms in the field `BUCKET`: the name of its kind, and its cursor after this prefix. Neither
// can equal the term of a bucket, which has two zero-terminated parts.
const CURSORS_START: &[u8] = &[0, 0, 0];
/// A cursor must fit in a URL, so it consists of this much of the name and a hash.
const CURSOR_NAME_BYTES: usize = 256;

const PAGE_OBJECTS_MAX: usize = 1000;
const PAGE_BYTES: usize = 256 * 1024;

/// The size of the name and the reasons.
pub(super) fn size_bytes(problem: &ObjectProblem) -> usize {
    stored_values(problem).map(<[u8]>::len).sum()
}

fn stored_values(ObjectProblem { name, kind, reasons }: &ObjectProblem) -> impl Iterator<Item = &[u8]> {
    let head: [&[u8]; 4] = [kind.name().as_bytes(), &name.bucket.bucket_type, &name.bucket.bucket, &name.key];
    head.into_iter().chain(reasons.iter().map(String::as_bytes))
}

pub(super) fn marker(problem: &ObjectProblem) -> TantivyDocument {
    let name = layout::name_term(&problem.name);
    let mut marker = layout::document(&layout::bucket_term(&problem.name.bucket), &name, &Document::default());
    let name_prefix = &name[..name.len().min(CURSOR_NAME_BYTES)];
    marker.add_bytes(BUCKET, &[CURSORS_START, name_prefix, &xxh3_128(&name).to_be_bytes()].concat());
    marker.add_bytes(BUCKET, problem.kind.name().as_bytes());
    stored_values(problem).for_each(|value| marker.add_bytes(VALUES, value));
    marker
}

fn decode(marker: &TantivyDocument) -> Option<ObjectProblem> {
    let values: Vec<_> = marker.get_all(VALUES).filter_map(|value| value.as_bytes()).collect();
    let [_no_fields, kind, bucket_type, bucket, key, reasons @ ..] = &values[..] else { return None };
    let [bucket_type, bucket, key] = [*bucket_type, *bucket, *key].map(Bytes::copy_from_slice);
    Some(ObjectProblem {
        name: ObjectName { bucket: BucketName { bucket_type, bucket }, key },
        kind: [ProblemKind::Missing, ProblemKind::Incomplete].into_iter().find(|it| it.name().as_bytes() == *kind)?,
        reasons: reasons.iter().map(|reason| String::from_utf8_lossy(reason).into_owned()).collect(),
    })
}

impl View {
    pub(super) fn problem_counts(&self) -> ProblemCounts {
        let counts = || self.segments.iter().map(|segment| segment.markers.counts);
        ProblemCounts {
            missing: counts().map(|it| it.missing).sum(),
            incomplete: counts().map(|it| it.incomplete).sum(),
        }
    }

    pub(super) fn problem_counts_in(&self, bucket: Option<&BucketName>) -> Result<ProblemCounts, IndexError> {
        let Some(bucket) = bucket else { return Ok(self.problem_counts()) };
        let count = |kind: ProblemKind| {
            self.segments.iter().try_fold(0, |count, Segment { reader, .. }| {
                let mut is_in_bucket = is_in(reader, Some(bucket))?;
                let markers =
                    docs_with(reader, kind.name().as_bytes())?.into_iter().flat_map(|it| live_docs(reader, it));
                Ok::<_, IndexError>(count + markers.filter(|doc| is_in_bucket(*doc)).count() as u64)
            })
        };
        Ok(ProblemCounts { missing: count(ProblemKind::Missing)?, incomplete: count(ProblemKind::Incomplete)? })
    }

    pub(super) fn marker_count(&self) -> u64 {
        let counts = self.problem_counts();
        counts.missing + counts.incomplete
    }

    /// The first `limit` markers after a cursor, keyed by their own cursors.
    fn markers_after(
        &self,
        bucket: Option<&BucketName>,
        after: &[u8],
        limit: usize,
    ) -> Result<BTreeMap<Vec<u8>, DocAddress>, IndexError> {
        let mut first = BTreeMap::new();
        let mut prefix = bucket.map_or_else(Vec::new, layout::bucket_term);
        prefix.truncate(CURSOR_NAME_BYTES);
        let start = [CURSORS_START, after.max(&prefix)].concat();
        let end = prefix_end(&[CURSORS_START, &prefix].concat()).unwrap_or_default();
        for (ordinal, Segment { reader, .. }) in (0..).zip(&self.segments) {
            let index = reader.inverted_index(BUCKET)?;
            let mut terms = index.terms().range().gt(&start).lt(&end).into_stream()?;
            while let Some((term, info)) = terms.next() {
                let postings = index.read_postings_from_terminfo(info, IndexRecordOption::Basic)?;
                let Some(doc) = live_docs(reader, postings).next() else { continue };
                if !is_in(reader, bucket)?(doc) {
                    continue;
                }
                let address = DocAddress::new(ordinal, doc);
                first.insert(term[CURSORS_START.len()..].to_vec(), address);
                if first.len() > limit && first.pop_last().is_some_and(|(_, last)| last == address) {
                    break;
                }
            }
        }
        Ok(first)
    }
}

impl Index {
    pub(crate) fn problem_counts(&self) -> ProblemCounts {
        self.view().problem_counts()
    }

    /// Lists missing and incomplete objects. An empty cursor selects the first page.
    pub(crate) fn problems(
        &self,
        bucket: Option<&BucketName>,
        mut after: Vec<u8>,
        limit: usize,
    ) -> Result<ProblemPage, IndexError> {
        let (view, limit) = (self.view(), limit.min(PAGE_OBJECTS_MAX));
        let mut page = ProblemPage { counts: view.problem_counts_in(bucket)?, problems: Vec::new(), next: None };
        let mut page_bytes = 0;
        for (cursor, address) in view.markers_after(bucket, &after, limit + 1)? {
            if page.problems.len() == limit || page_bytes >= PAGE_BYTES {
                page.next = (limit > 0).then_some(after);
                break;
            }
            let problem = decode(&view.searcher.doc(address)?)
                .ok_or_else(|| IndexError::Damaged("a marker document is malformed".into()))?;
            page_bytes += size_bytes(&problem);
            page.problems.push(problem);
            after = cursor;
        }
        Ok(page)
    }
}
