//! Which search indexes and schemas there are, and which buckets each index has (`docs/internals/search-design.md`).

use std::collections::BTreeMap;

use ahash::{HashMap, RandomState};
use bytes::Bytes;
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::key::BucketName;
use crate::support::erlang::print::binary;

/// The value of `search_index` that detaches a bucket.
pub(crate) const DONT_INDEX: &[u8] = b"_dont_index_";

/// A random number. An index that is deleted and created again has another one.
pub(crate) type IndexId = u64;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct IndexRecord {
    pub(crate) id: IndexId,
    pub(crate) schema: Bytes,
    pub(crate) n_val: u32,
}

#[derive(Clone, Debug)]
pub(crate) struct SchemaRecord {
    pub(crate) xml: Bytes,
    pub(crate) hash: u64,
}

impl SchemaRecord {
    pub(crate) fn new(xml: Bytes) -> Self {
        Self { hash: xxh3_64(&xml), xml }
    }
}

/// Ties a type or a bucket to an index.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(crate) struct Attachment {
    pub(crate) index: IndexId,
    /// It stays the same for as long as the search feed tells of all that changes for readers of these objects.
    pub(crate) epoch: u64,
}

/// All of this, as one version of the records has it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    /// It rises with each version that this process sees.
    pub(crate) generation: u64,
    pub(crate) indexes: BTreeMap<Bytes, IndexRecord>,
    pub(crate) schemas: BTreeMap<Bytes, SchemaRecord>,
    pub(crate) types: HashMap<Bytes, Attachment>,
    /// The buckets that differ from their types.
    pub(crate) buckets: RedBlackTreeMapSync<BucketName, Option<Attachment>>,
    /// For each index, a hash of all that decides on its documents.
    pub(crate) fingerprints: HashMap<IndexId, u64>,
}

/// A catalog, as far as it concerns one index. It means nothing to another process.
#[derive(Clone, Copy)]
pub(crate) struct Revision {
    generation: u64,
    pub(crate) fingerprint: u64,
}

impl Revision {
    /// Whether it is the same as another, or a later one.
    pub(crate) fn covers(self, other: Self) -> bool {
        self.fingerprint == other.fingerprint || self.generation >= other.generation
    }
}

impl Catalog {
    /// Whether an index may contain objects of a bucket type.
    pub(crate) fn indexes_type(&self, index: IndexId, bucket_type: &Bytes) -> bool {
        let of_buckets =
            self.buckets.iter().filter(|(name, _)| name.bucket_type == *bucket_type).flat_map(|(_, own)| own);
        self.types.get(bucket_type).into_iter().chain(of_buckets).any(|attachment| attachment.index == index)
    }

    pub(crate) fn revision(&self, index: IndexId) -> Revision {
        Revision { generation: self.generation, fingerprint: self.fingerprints.get(&index).copied().unwrap_or(0) }
    }

    /// Works out the fingerprints, in a store with this history. The catalog must not have buckets yet.
    pub(crate) fn with_fingerprints(mut self, history: u64) -> Self {
        let hasher = RandomState::with_seeds(history, 1, 2, 3);
        let mut add = |index, hash| {
            let sum = self.fingerprints.entry(index).or_default();
            *sum = sum.wrapping_add(hash);
        };
        for index in self.indexes.values() {
            add(index.id, hasher.hash_one(self.schemas.get(&index.schema).map(|schema| schema.hash)));
        }
        for (name, attachment) in &self.types {
            add(attachment.index, hasher.hash_one((name, attachment)));
        }
        self
    }

    /// Sets the attachment of one bucket, and updates the fingerprints.
    pub(crate) fn attach(&mut self, bucket: &BucketName, attachment: Option<Attachment>, history: u64) {
        let hasher = RandomState::with_seeds(history, 1, 2, 3);
        let of_type = self.types.get(&bucket.bucket_type).copied();
        let new = Some(attachment).filter(|own| *own != of_type);
        // XOR removes the old entry's hash as it adds the new one's. An index that occurs twice gets two different hashes.
        for own in self.buckets.get(bucket).copied().into_iter().chain(new) {
            for (at, concerned) in own.into_iter().chain(of_type).enumerate() {
                *self.fingerprints.entry(concerned.index).or_default() ^= hasher.hash_one((bucket, own, at));
            }
        }
        match new {
            Some(own) => self.buckets.insert_mut(bucket.clone(), own),
            None => _ = self.buckets.remove_mut(bucket),
        }
    }

    pub(crate) fn index_of(&self, bucket: &BucketName) -> Option<IndexId> {
        let of_type = || self.types.get(&bucket.bucket_type).copied();
        Some(self.buckets.get(bucket).copied().unwrap_or_else(of_type)?.index)
    }
}

/// Why an index that has these buckets is not deleted.
pub(crate) fn attached_text(buckets: &[BucketName]) -> String {
    let buckets: Vec<_> = buckets.iter().map(bucket_term).collect();
    format!("Can't delete index with associate buckets [{}]", buckets.join(","))
}

/// A bucket in that text.
pub(crate) fn bucket_term(name: &BucketName) -> String {
    match name.is_default_type() {
        true => binary(&name.bucket),
        false => format!("{{{},{}}}", binary(&name.bucket_type), binary(&name.bucket)),
    }
}
