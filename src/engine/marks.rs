//! Durable marks on buckets, such as the `MapOp` layouts that clients have used. A mark is an entry of the ledger, so it
//! needs no agreement between servers, and backups and standbys have it. It is never removed.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;

use super::{Engine, EngineError, Topic, check_lengths};
use crate::domain::key::BucketName;
use crate::support::receipt::Receipt;

const SLOTS: usize = 1 << 15;

/// The hashes of marks that are known to be stored. A new hash replaces the one in its slot.
pub(super) struct KnownMarks {
    slots: Box<[AtomicU64]>,
    hasher: ahash::RandomState,
    is_ledger_open: AtomicBool,
}

impl KnownMarks {
    pub(super) fn new() -> Self {
        let slots = (0..SLOTS).map(|_| AtomicU64::default()).collect();
        Self { slots, hasher: ahash::RandomState::new(), is_ledger_open: false.into() }
    }

    #[inline]
    fn slot(&self, bucket: &BucketName, mark: u8) -> (&AtomicU64, u64) {
        let hash = self.hasher.hash_one((bucket, mark));
        (&self.slots[hash as usize % SLOTS], hash)
    }
}

impl Engine {
    /// Whether this server remembers that the bucket has the mark. This does no I/O.
    #[inline]
    pub(crate) fn remembers_mark(&self, bucket: &BucketName, mark: u8) -> bool {
        let (slot, hash) = self.inner.marks.slot(bucket, mark);
        slot.load(Ordering::Acquire) == hash
    }

    pub(crate) async fn has_mark(&self, bucket: &BucketName, mark: u8) -> Result<bool, EngineError> {
        if self.remembers_mark(bucket, mark) {
            return Ok(true);
        }
        check_lengths(bucket, 0, self.inner.options.key_size_bytes_max)?;
        self.prepare_marks().await?;
        let is_stored = self.ledger_entry(Topic::Mark { bucket, mark }).await?.is_some();
        if is_stored {
            self.remember_mark(bucket, mark);
        }
        Ok(is_stored)
    }

    /// Marks a bucket. The mark becomes durable no later than any subsequent write, so it needs no receipt.
    pub(crate) async fn mark(&self, bucket: &BucketName, mark: u8) -> Result<(), EngineError> {
        if !self.has_mark(bucket, mark).await? {
            self.write_ledger_entry(Topic::Mark { bucket, mark }, Some(Bytes::new()), &mut Receipt::default()).await?;
            self.remember_mark(bucket, mark);
        }
        Ok(())
    }

    /// Opens the ledger, unless this has succeeded before. For a new ledger, all datacenters must respond.
    pub(crate) async fn prepare_marks(&self) -> Result<(), EngineError> {
        if !self.inner.marks.is_ledger_open.load(Ordering::Relaxed) {
            self.open_ledger().await?;
            self.inner.marks.is_ledger_open.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    fn remember_mark(&self, bucket: &BucketName, mark: u8) {
        let (slot, hash) = self.inner.marks.slot(bucket, mark);
        slot.store(hash, Ordering::Release);
    }
}
