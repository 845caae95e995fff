//! The rows of change feeds. The position of an entry is that of its write in the log.
//!
//! Entries of a bucket that follow each other closely share a row, a *chunk*. It is written again for each of them, which
//! costs less than a new row in the memtable, in compactions and at its deletion.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ahash::{HashMap, RandomState};
use bytes::{Buf, Bytes};
use tokio::sync::Notify;

use super::row_key::{self, RowKey};
use super::row_value;
use super::tree::changes::Changes;
use crate::domain::feed::{BucketId, Event, bucket_id, encode_bucket, take_bucket};
use crate::domain::key::{BucketName, ObjectName};
use crate::support::receipt::StoreError;
use crate::support::receipt::watermark::LogPosition;
use crate::support::wall_clock;

/// The positions in a chunk differ only in their last byte.
const WINDOW: u64 = 256;
/// A chunk of this size takes no more entries.
const CHUNK_BYTES: usize = 512;
/// The bits above these in the length of a key are the entry's event.
const LENGTH_BITS: u32 = 30;
const SIGNALS: usize = 256;

/// No chunk with this position, or a later one, begins before the result.
pub(super) fn window_of(position: u64) -> u64 {
    position - position % WINDOW
}

/// The chunks that take more entries, each with its key and content.
#[derive(Default)]
pub(super) struct OpenChunks {
    window: u64,
    chunks: HashMap<BucketName, (RowKey, Vec<u8>)>,
}

impl OpenChunks {
    /// Adds the entry for a write to its rows.
    pub(super) fn add(
        &mut self,
        name: &ObjectName,
        event: Event,
        LogPosition(position): LogPosition,
        changes: &mut Changes,
    ) {
        if std::mem::replace(&mut self.window, window_of(position)) != self.window {
            self.chunks.clear();
        }
        let (key, content) = match self.chunks.get_mut(&name.bucket) {
            Some(chunk) if chunk.1.len() < CHUNK_BYTES => chunk,
            _ => {
                let key = row_key::change_chunk(&bucket_id(&name.bucket), position);
                let content = [&[0; 8][..], &encode_bucket(&name.bucket)].concat();
                self.chunks.entry(name.detached().bucket).insert_entry((key, content)).into_mut()
            }
        };
        content[..8].copy_from_slice(&(wall_clock::now().as_micros() as u64).to_be_bytes());
        content.push(position as u8);
        content.extend_from_slice(&((event as u32) << LENGTH_BITS | name.key.len() as u32).to_be_bytes());
        content.extend_from_slice(&name.key);
        changes.rows.insert(key.row.clone(), Some(row_value::encode_record(key, content)));
    }
}

pub(super) struct Chunk {
    pub(super) id: BucketId,
    pub(super) first: u64,
    /// When it got its last entry, since 1970.
    pub(super) written: Duration,
    pub(super) bucket: BucketName,
    pub(super) entries: Vec<(u64, Bytes, Event)>,
}

impl Chunk {
    pub(super) fn read(row: &[u8], value: Bytes) -> Result<Self, StoreError> {
        Self::decode(row, row_value::content(value)?).ok_or(StoreError::Damaged { what: "change feed entries" })
    }

    fn decode(row: &[u8], mut content: Bytes) -> Option<Self> {
        let (&id, mut first) = row.strip_prefix(row_key::change_chunks())?.split_first_chunk()?;
        let (first, written) = (first.try_get_u64().ok()?, Duration::from_micros(content.try_get_u64().ok()?));
        let (bucket, mut entries) = (take_bucket(&mut content)?, Vec::new());
        while let Ok(last_byte) = content.try_get_u8() {
            let word = content.try_get_u32().ok()?;
            let length = (word % (1 << LENGTH_BITS)) as usize;
            let key = (length <= content.len()).then(|| content.split_to(length))?;
            entries.push((
                window_of(first) + u64::from(last_byte),
                key,
                Event::from_number((word >> LENGTH_BITS) as u8),
            ));
        }
        Some(Self { id, first, written, bucket, entries })
    }
}

/// Wakes the readers that wait for entries. Several buckets may share a signal.
pub(super) struct Signals {
    hasher: RandomState,
    /// Each has the position of its last entry.
    signals: Vec<(AtomicU64, Notify)>,
}

impl Signals {
    pub(super) fn new() -> Self {
        Self { hasher: RandomState::new(), signals: (0..SIGNALS).map(|_| Default::default()).collect() }
    }

    fn of(&self, bucket: &BucketName) -> &(AtomicU64, Notify) {
        &self.signals[self.hasher.hash_one(bucket) as usize % SIGNALS]
    }

    pub(super) fn raise(&self, bucket: &BucketName, position: LogPosition) {
        let (last, readers) = self.of(bucket);
        last.fetch_max(position.0, Ordering::SeqCst);
        readers.notify_waiters();
    }

    pub(super) async fn wait(&self, bucket: &BucketName, after: u64) {
        let (last, readers) = self.of(bucket);
        let raised = readers.notified();
        if last.load(Ordering::SeqCst) <= after {
            raised.await;
        }
    }
}
