//! Reads and deletes [the rows of change feeds](super::change_rows). A commit writes them.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::change_rows::{Chunk, OpenChunks, window_of};
use super::log_entry::{LogEntry, Trim};
use super::store::EmbeddedStore;
use super::tree::layers::TreeView;
use super::tree::view::Range;
use super::{row_key, row_value};
use crate::domain::feed::{BucketId, Feeds, Position, bucket_id};
use crate::domain::key::BucketName;
use crate::store::StoreFuture;
use crate::store::change_log::{ChangeLog, Entries};
use crate::store::pacing::{Pacer, SLACK_IF_AWAITED};
use crate::support::receipt::{Receipt, StoreError};
use crate::support::wall_clock;

/// The chunks that one step of a trim reads, and the memory for the deletion of one.
const TRIMMED_TOGETHER: usize = 256;
const DELETION_BYTES: usize = 512;

impl ChangeLog for EmbeddedStore {
    fn set_feeds(&self, feeds: Arc<Feeds>) {
        let has_feeds = feeds.all().next().is_some();
        let mut queue = self.commits.queue();
        self.commits.rules.set(&feeds.expiry_rules);
        queue.feeds.current = has_feeds.then_some(feeds);
        queue.feeds.head = queue.position;
    }

    fn delay(&self) -> Duration {
        Duration::ZERO
    }

    fn clock_skew_max(&self) -> Duration {
        Duration::ZERO
    }

    fn settling_time(&self) -> Duration {
        Duration::ZERO
    }

    fn latest(&self) -> Result<Position, StoreError> {
        Ok(self.feed_head().into())
    }

    fn head(&self, _: &BucketName) -> StoreFuture<'_, Position> {
        Box::pin(async { self.latest() })
    }

    fn read<'a>(&'a self, bucket: &'a BucketName, after: Position, limit: usize) -> StoreFuture<'a, Option<Entries>> {
        Box::pin(async move {
            let (id, head) = (bucket_id(bucket), self.feed_head());
            let Some(after) = u64::try_from(after).ok().filter(|after| *after <= head) else { return Ok(None) };
            self.read_with(&mut Receipt::default(), move |view| entries(view, &id, (after, head), limit)).await
        })
    }

    fn wait<'a>(&'a self, bucket: &'a BucketName, after: Position) -> BoxFuture<'a, ()> {
        Box::pin(self.commits.feed_signals.wait(bucket, after as u64))
    }

    fn sync(&self) -> StoreFuture<'_, ()> {
        Box::pin(self.synced(self.feed_head()))
    }

    fn trim(&self) -> StoreFuture<'_, ()> {
        Box::pin(async {
            let (mut after, mut pacer) = (Some(Bytes::from_static(row_key::change_chunks())), Pacer::begin());
            while let Some(row) = after {
                let (feeds, closed) = self.close_chunks();
                let (trims, next) =
                    self.scan(&mut Receipt::default(), move |view| old_chunks(view, &row, &feeds, closed)).await?;
                for trim in trims {
                    let _permit = self.commits.budget.acquire(trim.chunks.len() * DELETION_BYTES).await;
                    self.commits.write(LogEntry::TrimmedChanges(trim))?;
                }
                after = next;
                pacer.rest(SLACK_IF_AWAITED).await;
            }
            Ok(())
        })
    }
}

impl EmbeddedStore {
    fn feed_head(&self) -> u64 {
        self.commits.queue().feeds.head.0
    }

    /// Returns the feeds, and the position up to which chunks take no more entries.
    fn close_chunks(&self) -> (Arc<Feeds>, u64) {
        let mut queue = self.commits.queue();
        queue.feeds.chunks = OpenChunks::default();
        (queue.feeds.current.clone().unwrap_or_default(), queue.position.0)
    }
}

fn entries(
    view: &TreeView,
    id: &BucketId,
    (after, head): (u64, u64),
    limit: usize,
) -> Result<Option<Entries>, StoreError> {
    if row_value::time_at(view, &row_key::trimmed_changes(id))?.is_some_and(|trimmed| trimmed.0 > after) {
        return Ok(None);
    }
    let [start, end] =
        [window_of(after), head].map(|position| Bound::Included(row_key::change_chunk(id, position).row.into()));
    let (mut rows, mut entries) = (view.iter(Range { start, end }), Entries::up_to(head.into(), limit));
    while let Some((row, value)) = rows.next_uncounted()? {
        let mut new = Chunk::read(&row, value)?.entries.into_iter().filter(|(at, ..)| *at > after && *at <= head);
        if !new.all(|(position, key, event)| entries.push(position.into(), &key, event)) {
            break;
        }
    }
    Ok(Some(entries))
}

/// The old chunks after a row, and the row after which more may follow.
fn old_chunks(
    view: &TreeView,
    after: &[u8],
    feeds: &Feeds,
    closed: u64,
) -> Result<(Vec<Trim>, Option<Bytes>), StoreError> {
    let rows_after = |row: &[u8]| view.iter(Range::prefix(row_key::change_chunks()).after(row));
    let (mut rows, mut trims, mut last) = (rows_after(after), Vec::<Trim>::new(), None);
    for _ in 0..TRIMMED_TOGETHER {
        let Some((row, value)) = rows.next_uncounted()? else { return Ok((trims, None)) };
        let Chunk { id, first, written, bucket, entries } = Chunk::read(&row, value)?;
        // A chunk from a clock that was far ahead must not keep all later ones.
        if first > closed || wall_clock::now().abs_diff(written) < feeds.retention(&bucket) {
            rows = rows_after(last.insert(row_key::change_chunk(&id, u64::MAX).row));
            continue;
        }
        let mut chunks = trims.pop_if(|trim| trim.id == id).map_or(Vec::new(), |trim| trim.chunks);
        chunks.push(first);
        trims.push(Trim { id, through: entries.last().map_or(first, |(position, ..)| *position), chunks });
        last = Some(row);
    }
    Ok((trims, last))
}
