//! Remembers in bounded memory which marks the buckets have, so that an update does not have to read them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::domain::key::BucketName;

const SLOTS: usize = 1 << 15;

/// The hashes of marks that are known to be stored. A new hash replaces the one in its slot.
pub(super) struct KnownMarks {
    slots: Box<[AtomicU64]>,
    hasher: ahash::RandomState,
    pub(super) is_ledger_open: AtomicBool,
}

impl KnownMarks {
    pub(super) fn new() -> Self {
        let slots = (0..SLOTS).map(|_| AtomicU64::default()).collect();
        Self { slots, hasher: ahash::RandomState::new(), is_ledger_open: false.into() }
    }

    #[inline]
    pub(super) fn contains(&self, bucket: &BucketName, mark: u8) -> bool {
        let hash = self.hasher.hash_one((bucket, mark));
        self.slots[hash as usize % SLOTS].load(Ordering::Acquire) == hash
    }

    pub(super) fn insert(&self, bucket: &BucketName, mark: u8) {
        let hash = self.hasher.hash_one((bucket, mark));
        self.slots[hash as usize % SLOTS].store(hash, Ordering::Release);
    }
}
