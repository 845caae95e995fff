//! The part of a store that notes which objects of a bucket are written, for [its feed](crate::domain::feed).
//!
//! An entry is only a key and the kind of its write. A read of its object after the entry was read shows that write, or a later state.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::StoreFuture;
use crate::domain::feed::{Event, Feeds, Position};
use crate::domain::key::BucketName;
use crate::support::budget::SMALL_BYTES_MAX;
use crate::support::receipt::StoreError;

pub(crate) trait ChangeLog: Sync {
    /// From now on, each write to these buckets has an entry, which is durable if the write is. The same holds for
    /// the [expiry queue](super::expiry_queue) and its rules.
    fn set_feeds(&self, feeds: Arc<Feeds>);

    /// The longest time from the beginning of a write until its entry can be read.
    fn delay(&self) -> Duration;

    /// How far another server's clock may be ahead. Entries of that server can be read this much later than `delay`.
    fn clock_skew_max(&self) -> Duration;

    /// For so long after a bucket has got a feed, writes without entries may be under way.
    fn settling_time(&self) -> Duration;

    /// The position up to which entries can be read now.
    fn latest(&self) -> Result<Position, StoreError>;

    /// The position for a new reader of a bucket. Each write that a read may miss after this has its entry behind it.
    fn head(&self, bucket: &BucketName) -> StoreFuture<'_, Position>;

    /// The first entries after a position. `None` if some were deleted, or the store never had that position.
    fn read<'a>(&'a self, bucket: &'a BucketName, after: Position, limit: usize) -> StoreFuture<'a, Option<Entries>>;

    /// Waits until there may be entries after a position.
    fn wait<'a>(&'a self, bucket: &'a BucketName, after: Position) -> BoxFuture<'a, ()>;

    /// Waits until no power failure can take what was read so far of feeds and their buckets.
    fn sync(&self) -> StoreFuture<'_, ()>;

    /// Deletes the entries that are older than their retention. Only one call may run at a time.
    fn trim(&self) -> StoreFuture<'_, ()>;
}

/// Entries in the order of their positions. They are small together, except for the last one.
pub(crate) struct Entries {
    pub(crate) keys: Vec<(Position, Bytes, Event)>,
    /// There are no others up to this, and never will be.
    pub(crate) next: Position,
    pub(crate) has_more: bool,
    limit: usize,
    bytes: usize,
}

impl Entries {
    pub(super) fn up_to(next: Position, limit: usize) -> Self {
        Self { keys: Vec::new(), next, has_more: false, limit, bytes: 0 }
    }

    /// Adds an entry, or ends before it. Returns whether it had room.
    pub(super) fn push(&mut self, position: Position, key: &[u8], event: Event) -> bool {
        if self.keys.len() >= self.limit || self.bytes >= SMALL_BYTES_MAX {
            self.end_before(position);
        } else {
            self.bytes += key.len();
            self.keys.push((position, Bytes::copy_from_slice(key), event));
        }
        !self.has_more
    }

    pub(super) fn end_before(&mut self, position: Position) {
        (self.next, self.has_more) = (position - 1, true);
    }
}
