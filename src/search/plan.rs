//! Which buckets an index has, which of them it must still list, and how far it has come.

use std::collections::{BTreeSet, VecDeque};
use std::time::Instant;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::domain::feed::Position;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::search::{Attachment, Catalog, IndexId};
use crate::support::sorting::{CollectTree, DynSort};

/// The names of the large objects that may wait, in bytes, and the least that one counts. Each commit writes them.
const WAITING_BYTES_MAX: usize = 16 * 1024;
const NAME_BYTES_MIN: usize = 64;

/// A bucket, or all buckets of a type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Source {
    pub(super) bucket_type: Bytes,
    pub(super) bucket: Option<Bytes>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Listing {
    pub(super) source: Source,
    /// When this process has planned it.
    #[serde(skip, default = "Instant::now")]
    pub(super) planned: Instant,
}

/// This changes only with the catalog. It may be large, and has a file of its own.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Plan {
    /// The epochs of the attached types, and of the buckets that differ from their types, in order.
    scope: Vec<(Source, Option<u64>)>,
    pub(super) listings: Vec<Listing>,
}

/// The payload of a commit.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    /// Stands for the store's history and the schema.
    pub(super) origin: u64,
    /// The hash of the plan's file.
    pub(super) plan: u64,
    /// The index has all entries of the search feed up to this, except for `large`.
    pub(super) position: Position,
    pub(super) listings_done: usize,
    pub(super) cursor: Cursor,
    pub(super) objects_listed: u64,
    /// The type, bucket and key of objects that wait for a commit of their own.
    pub(super) large: VecDeque<[Bytes; 3]>,
}

/// The place in a listing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum Cursor {
    #[default]
    Start,
    In {
        bucket: Bytes,
        after: Option<Bytes>,
    },
    Behind {
        bucket: Bytes,
    },
}

impl Plan {
    fn epoch_of(&self, source: &Source) -> Option<u64> {
        let find = |source: &Source| self.scope.binary_search_by(|(known, _)| known.cmp(source)).ok();
        self.scope[find(source).or_else(|| find(&Source { bucket: None, ..source.clone() }))?].1
    }

    /// The plan for another catalog, and the buckets whose documents must go first. `None` if those of a whole type must.
    pub(super) fn next(
        &self,
        catalog: &Catalog,
        id: IndexId,
        progress: &mut Progress,
    ) -> Option<(Self, Vec<BucketName>)> {
        let (mut next, mut removed) = (Self { scope: scope(catalog, id), listings: Vec::new() }, Vec::new());
        let sources = self.scope.iter().chain(&next.scope).map(|(source, _)| source);
        let changed: BTreeSet<_> = sources.filter(|it| self.epoch_of(it) != next.epoch_of(it)).cloned().collect_tree();
        let left = self.listings.get(progress.listings_done..)?;
        next.listings.extend(left.iter().filter(|listing| !changed.contains(&listing.source)).cloned());
        if left.first().is_none_or(|begun| changed.contains(&begun.source)) {
            progress.cursor = Cursor::Start;
        }
        if next.listings.is_empty() {
            progress.objects_listed = 0;
        }
        progress.listings_done = 0;
        for source in changed {
            if self.epoch_of(&source).is_some() {
                removed.push(BucketName { bucket_type: source.bucket_type.clone(), bucket: source.bucket.clone()? });
            }
            if next.epoch_of(&source).is_some() {
                next.listings.push(Listing { source, planned: Instant::now() });
            }
        }
        progress.large.retain(|name| catalog.index_of(&object_name(name).bucket) == Some(id));
        Some((next, removed))
    }

    pub(super) fn fits(&self, catalog: &Catalog, id: IndexId) -> bool {
        self.scope == scope(catalog, id)
    }
}

fn scope(catalog: &Catalog, id: IndexId) -> Vec<(Source, Option<u64>)> {
    let epoch = |attachment: Option<&Attachment>| attachment.filter(|it| it.index == id).map(|it| it.epoch);
    let of_type = |name: &Bytes| epoch(catalog.types.get(name));
    let types = catalog.types.keys().map(|name| (name, None, of_type(name))).filter(|(.., epoch)| epoch.is_some());
    let buckets =
        catalog.buckets.iter().map(|(name, own)| (&name.bucket_type, Some(&name.bucket), epoch(own.as_ref())));
    let mut scope: Vec<_> = types
        .chain(buckets.filter(|(bucket_type, _, epoch)| *epoch != of_type(bucket_type)))
        .map(|(bucket_type, bucket, epoch)| {
            (Source { bucket_type: bucket_type.clone(), bucket: bucket.cloned() }, epoch)
        })
        .collect();
    scope.dyn_sort();
    scope
}

impl Progress {
    pub(super) fn is_postponed(&self, name: &ObjectName) -> bool {
        self.large.iter().any(|it| it.each_ref() == [&name.bucket.bucket_type, &name.bucket.bucket, &name.key])
    }

    pub(super) fn can_postpone(&self) -> bool {
        let bytes = |name: &[Bytes; 3]| name.iter().map(Bytes::len).sum::<usize>().max(NAME_BYTES_MIN);
        self.large.iter().map(bytes).sum::<usize>() < WAITING_BYTES_MAX
    }

    pub(super) fn postpone(&mut self, name: &ObjectName) {
        let ObjectName { bucket, key } = name.detached();
        self.large.push_back([bucket.bucket_type, bucket.bucket, key]);
    }

    pub(super) fn take_large(&mut self) -> Option<ObjectName> {
        self.large.pop_front().as_ref().map(object_name)
    }
}

fn object_name(name: &[Bytes; 3]) -> ObjectName {
    let [bucket_type, bucket, key] = name.clone();
    ObjectName { bucket: BucketName { bucket_type, bucket }, key }
}
