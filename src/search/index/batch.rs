//! The changes of one commit.

use std::collections::{BTreeMap, BTreeSet};

use tantivy::TantivyDocument;

use super::{layout, problems};
use crate::domain::key::{BucketName, ObjectName};
use crate::search::solr::Documents;
use crate::search::solr::problem::{ObjectProblem, ProblemKind};

/// The memory of a change, besides its name and its documents.
const CHANGE_BYTES: usize = 256;

#[derive(Default)]
pub(crate) struct Batch {
    /// They are removed before any document is added.
    pub(super) buckets: BTreeSet<Vec<u8>>,
    pub(super) objects: BTreeMap<Vec<u8>, Vec<TantivyDocument>>,
    memory_bytes: usize,
}

impl Batch {
    /// Replaces all documents of an object.
    pub(crate) fn replace(&mut self, object: &ObjectName, documents: Documents) {
        let (bucket, name) = (layout::bucket_term(&object.bucket), layout::name_term(object));
        let reasons = documents.omissions();
        self.memory_bytes += CHANGE_BYTES + 4 * name.len() + documents.memory_bytes();
        let documents = documents.0.into_iter().map(|document| layout::document(&bucket, &name, &document)).collect();
        self.objects.insert(name, documents);
        if !reasons.is_empty() {
            self.add_marker(&ObjectProblem { name: object.clone(), kind: ProblemKind::Incomplete, reasons });
        }
    }

    /// Removes all documents of an object, and records that the object is missing.
    pub(crate) fn reject(&mut self, object: &ObjectName, reason: String) {
        self.replace(object, Documents::default());
        self.add_marker(&ObjectProblem { name: object.clone(), kind: ProblemKind::Missing, reasons: vec![reason] });
    }

    fn add_marker(&mut self, problem: &ObjectProblem) {
        self.memory_bytes += CHANGE_BYTES + 8 * problems::size_bytes(problem);
        self.objects.entry(layout::name_term(&problem.name)).or_default().push(problems::marker(problem));
    }

    pub(crate) fn remove_bucket(&mut self, bucket: &BucketName) {
        let bucket = layout::bucket_term(bucket);
        self.memory_bytes += CHANGE_BYTES + bucket.len();
        self.objects.retain(|name, _| !name.starts_with(&bucket));
        self.buckets.insert(bucket);
    }

    /// An estimate of the most memory that it takes until it is committed.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.buckets.is_empty() && self.objects.is_empty()
    }
}
