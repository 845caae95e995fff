//! Durable marks on buckets, such as the `MapOp` layouts that clients have used. A mark is an entry of the ledger, so it
//! needs no agreement between servers, and backups and standbys have it. It is never removed.

use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::{Engine, EngineError, Topic, check_lengths};
use crate::domain::key::BucketName;
use crate::support::receipt::Receipt;

impl Engine {
    /// Whether this server remembers that the bucket has the mark. This does no I/O.
    #[inline]
    pub(crate) fn remembers_mark(&self, bucket: &BucketName, mark: u8) -> bool {
        self.inner.marks.contains(bucket, mark)
    }

    pub(crate) async fn has_mark(&self, bucket: &BucketName, mark: u8) -> Result<bool, EngineError> {
        if self.remembers_mark(bucket, mark) {
            return Ok(true);
        }
        check_lengths(bucket, 0, self.inner.options.key_size_bytes_max)?;
        self.prepare_marks().await?;
        let is_stored = self.ledger_entry(Topic::Mark { bucket, mark }).await?.is_some();
        if is_stored {
            self.inner.marks.insert(bucket, mark);
        }
        Ok(is_stored)
    }

    /// Marks a bucket. The mark becomes durable no later than any subsequent write, so it needs no receipt.
    pub(crate) async fn mark(&self, bucket: &BucketName, mark: u8) -> Result<(), EngineError> {
        if self.has_mark(bucket, mark).await? {
            return Ok(());
        }
        // Without this lock, all concurrent callers would write the entry, one after another.
        let _lock = self.inner.locks.lock(&("mark", bucket, mark), self.inner.options.request_timeout_default).await?;
        if !self.remembers_mark(bucket, mark) {
            self.write_ledger_entry(Topic::Mark { bucket, mark }, Some(Bytes::new()), &mut Receipt::default()).await?;
            self.inner.marks.insert(bucket, mark);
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
}
