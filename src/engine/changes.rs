//! The change feed of a bucket, for clients and for other parts of the server (`docs/coding/changes.md`).
//!
//! A reader takes a [page](ChangeFeed::page) of keys, reads their objects, and has the page [confirmed](ChangeFeed::confirm).
//! Only then may it pass on what it has read, and keep the [token](ChangeFeed::token).

use std::time::Duration;

use ahash::HashMap;
use bytes::Bytes;
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Engine, EngineError, NamesRequest};
use crate::domain::feed::{Cursor, Event, Token, encode_bucket};
use crate::domain::index::Order;
use crate::domain::key::{BucketName, ObjectName, separator};
use crate::store::FenceReason;
use crate::support::budget::SMALL_BYTES_MAX;
use crate::support::fault;
use crate::support::join::try_join_all;
use crate::support::receipt::{Receipt, StoreError};
use crate::support::wall_clock;

/// A page that finds few keys ends after so many reads of the store. All but the first ask for so many entries.
const READS_MAX: usize = 16;
const ENTRIES_TOGETHER: usize = 1_000;
/// A reader that has caught up rests for this time at least. The changes in between share a page.
const PACE: Duration = Duration::from_millis(5);
/// So many objects are looked at side by side, and so many until other requests get the thread.
const LOOKS_TOGETHER: usize = 16;
const LOOKS_PER_TURN: usize = 8 * LOOKS_TOGETHER;

#[derive(Debug, thiserror::Error)]
pub(crate) enum FeedError {
    #[error("this bucket has no change feed: set its property changes_retention_ms")]
    Off,
    #[error("changes since this token may be missing, because {0}: start again without a token")]
    Gone(&'static str),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl From<StoreError> for FeedError {
    fn from(error: StoreError) -> Self {
        Self::Engine(error.into())
    }
}

/// Where a reader begins.
pub(crate) enum Since {
    /// With all present keys.
    Start,
    Now,
    Token(Token),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Absence {
    Deleted,
    Expired,
}

/// Keys whose objects may have changed. None is there twice.
pub(crate) struct Page {
    pub(crate) keys: Vec<Bytes>,
    /// The place after each key.
    pub(crate) cursors: Vec<Cursor>,
    /// What the entries of each key say.
    events: Vec<Event>,
    can_expire: bool,
    next: Cursor,
    /// Whether the reader has not caught up yet.
    pub(crate) has_more: bool,
}

impl Page {
    /// Leaves all but the first keys to the next page. One stays at least.
    pub(crate) fn truncate(&mut self, count: usize) {
        if (1..self.keys.len()).contains(&count) {
            (self.next, self.has_more) = (self.cursors[count - 1].clone(), true);
            self.keys.truncate(count);
            self.cursors.truncate(count);
        }
    }

    /// How to report a key whose object does not exist. `None` if a later entry will tell why.
    pub(crate) fn absence(&self, at: usize) -> Option<Absence> {
        match self.events.get(at) {
            Some(Event::Expiry) => Some(Absence::Expired),
            Some(Event::Write) if self.can_expire => None,
            _ => Some(Absence::Deleted),
        }
    }

    fn bytes(&self) -> usize {
        self.keys.iter().map(Bytes::len).sum()
    }
}

/// A reader of the keys with a prefix. It holds nothing of the store.
#[derive(Clone)]
pub(crate) struct ChangeFeed {
    engine: Engine,
    bucket: BucketName,
    prefix: Bytes,
    token: Token,
}

impl Engine {
    /// # Errors
    /// When the bucket has no feed, or a reader would miss changes.
    pub(crate) async fn change_feed(
        &self,
        bucket: BucketName,
        prefix: Bytes,
        since: Since,
    ) -> Result<ChangeFeed, FeedError> {
        self.plain_props(&bucket)?;
        let token = match since {
            Since::Token(token) => token,
            _ if self.is_replaced() => return Err(StoreError::Replaced.into()),
            Since::Start | Since::Now => {
                let (history, _) = self.feed_of(&bucket).ok_or(FeedError::Off)?;
                let cursor = Cursor {
                    position: self.inner.store.change_log().head(&bucket).await?,
                    listed: matches!(since, Since::Start).then(Bytes::new),
                };
                Token { history, issued_ms: u64::MAX, prefix_hash: 0, age_max_ms: u64::MAX, cursor }
            }
        };
        let token = token.for_prefix(&prefix).ok_or(FeedError::Gone("the token was issued for a different prefix"))?;
        let now = if wall_clock::is_lead_estimated() { self.inner.clock.wall() } else { self.inner.cautious_time() };
        let age = now.saturating_sub(Duration::from_millis(token.issued_ms));
        let mut feed = ChangeFeed { engine: self.clone(), bucket, prefix, token };
        if age > feed.renew()? {
            Err(FeedError::Gone("the token is older than changes_retention_ms"))
        } else {
            Ok(feed)
        }
    }

    /// The retention of a bucket's feed, if it has one.
    pub(crate) fn changes_retention(&self, bucket: &BucketName) -> Option<Duration> {
        self.feed_of(bucket).map(|(_, retention)| retention)
    }

    /// The history that its tokens have, and its retention.
    fn feed_of(&self, bucket: &BucketName) -> Option<(u64, Duration)> {
        let feed = self.inner.buckets.feeds().of(bucket)?;
        Some((xxh3_64_with_seed(&encode_bucket(bucket), feed.epoch ^ self.inner.feed_history()), feed.retention))
    }

    fn is_replaced(&self) -> bool {
        self.inner.store.fence().cause() == Some(FenceReason::Replaced)
    }
}

impl ChangeFeed {
    /// The token for the place after the last confirmed page.
    pub(crate) fn token(&self) -> &Token {
        &self.token
    }

    /// The next keys. There may be none, even if more follow.
    ///
    /// # Errors
    /// When entries that the reader has not had are deleted.
    pub(crate) async fn page(&self, limit: usize, receipt: &mut Receipt) -> Result<Page, FeedError> {
        let can_expire = self.engine.inner.expiry_in(&self.bucket).is_on();
        let next = self.token.cursor.clone();
        let mut page =
            Page { keys: Vec::new(), cursors: Vec::new(), events: Vec::new(), can_expire, next, has_more: true };
        self.add_present(&mut page, limit, receipt).await?;
        page.events.resize(page.keys.len(), Event::Write);
        let mut places: HashMap<Bytes, usize> = page.keys.iter().cloned().zip(0..).collect();
        for read in 0..READS_MAX {
            let is_full = page.keys.len() >= limit || page.bytes() >= SMALL_BYTES_MAX;
            if page.next.listed.is_some() || !page.has_more || (is_full && read > 0) {
                break;
            }
            let count = if read == 0 { limit } else { ENTRIES_TOGETHER };
            let entries = self.engine.inner.store.change_log().read(&self.bucket, page.next.position, count).await?;
            let entries = entries
                .ok_or(FeedError::Gone("entries newer than the token have already been removed from the feed"))?;
            for (position, key, event) in entries.keys {
                let is_lost = fault::is_planted("feed_skips_entries") && position % 5 == 0;
                if is_lost || !key.starts_with(&self.prefix) {
                    continue;
                }
                let at = *places.entry(key.clone()).or_insert(page.keys.len());
                if let Some(earlier) = page.events.get_mut(at) {
                    *earlier = earlier.then(event);
                } else {
                    page.keys.push(key);
                    page.cursors.push(Cursor { position, listed: None });
                    page.events.push(event);
                }
            }
            (page.next.position, page.has_more) = (entries.next, entries.has_more);
            tokio::task::yield_now().await;
        }
        page.truncate(limit);
        Ok(page)
    }

    /// Adds present keys that the reader has not had.
    async fn add_present(&self, page: &mut Page, limit: usize, receipt: &mut Receipt) -> Result<(), EngineError> {
        let Some(listed) = page.next.listed.take() else { return Ok(()) };
        let (after, patience) =
            (Some(listed).filter(|key| !key.is_empty()), self.engine.inner.options.request_timeout_default);
        let request = NamesRequest { prefix: self.prefix.clone(), after, count_max: limit + 1, patience };
        page.keys = self.engine.key_page(self.bucket.clone(), request, Order::Ascending, receipt).await?;
        let mut bytes = 0;
        for (at, key) in page.keys.iter().enumerate().take(limit) {
            page.next.listed = page.keys.get(at + 1).map(|following| separator(key, following));
            page.cursors.push(page.next.clone());
            bytes += key.len();
            if bytes >= SMALL_BYTES_MAX {
                break;
            }
        }
        page.keys.truncate(page.cursors.len());
        Ok(())
    }

    /// For each key, whether it has no object now. A damaged object counts as present.
    pub(crate) async fn are_deleted(&self, keys: &[Bytes]) -> Result<Vec<bool>, EngineError> {
        let is_deleted = async |key: &Bytes| {
            let name = ObjectName { bucket: self.bucket.clone(), key: key.clone() };
            match self.engine.get_head(&name, &mut Receipt::default()).await {
                Err(EngineError::Store(StoreError::Damaged { .. })) => Ok(false),
                view => view.map(|view| view.is_deleted()),
            }
        };
        let mut are_deleted = Vec::with_capacity(keys.len());
        for together in keys.chunks(LOOKS_TOGETHER) {
            are_deleted.extend(try_join_all(together.iter().map(&is_deleted)).await?);
            if are_deleted.len().is_multiple_of(LOOKS_PER_TURN) {
                tokio::task::yield_now().await;
            }
        }
        Ok(are_deleted)
    }

    /// Waits until the page and all that was read of the bucket is on the disk, and goes on behind the page.
    ///
    /// # Errors
    /// When the page may lack changes.
    pub(crate) async fn confirm(&mut self, page: &Page) -> Result<(), FeedError> {
        self.engine.inner.store.change_log().sync().await?;
        self.renew()?;
        self.token.cursor = page.next.clone();
        Ok(())
    }

    /// Waits until another page may have keys, after one that had no more. This is cancellation safe.
    pub(crate) async fn wait(&self) {
        sleep(PACE).await;
        self.engine.inner.store.change_log().wait(&self.bucket, self.token.cursor.position).await;
    }

    /// Checks that the feed has missed nothing since the token was made, and makes it anew. Returns the retention.
    fn renew(&mut self) -> Result<Duration, FeedError> {
        let inner = &self.engine.inner;
        let (history, retention) =
            self.engine.feed_of(&self.bucket).ok_or(FeedError::Gone("the bucket's change feed is now disabled"))?;
        let props = inner.buckets.props(&self.bucket).ok_or(EngineError::NoSuchType)?;
        let age_max_ms = self.engine.age_max(&props).map_or(u64::MAX, |age| age.as_millis() as u64);
        // Changing the deadline field can bring expired objects back, unless nothing could expire before.
        let had_no_expiry = self.token.history == history && self.token.age_max_ms == u64::MAX;
        let history = props.deadline_field().map_or(history, |field| xxh3_64_with_seed(field, history));
        if had_no_expiry {
            self.token.history = history;
        }
        if history != self.token.history && self.engine.datacenters().is_some() {
            return Err(FeedError::Gone(
                "the token is from another bucket or datacenter, or was invalidated when the datacenters were \
                 resynchronized, the store was restored, expire_at_field was changed or the feed was disabled",
            ));
        }
        if history != self.token.history {
            return Err(FeedError::Gone(
                "the token is from another bucket or store, or was invalidated when the store was restored or \
                 repaired, expire_at_field was changed or the feed was disabled",
            ));
        }
        if self.engine.is_replaced() {
            return Err(FeedError::Gone("this server's standby was promoted and now receives all writes"));
        }
        if age_max_ms > self.token.age_max_ms {
            return Err(FeedError::Gone("the expiry time was increased, so expired objects may have reappeared"));
        }
        (self.token.issued_ms, self.token.age_max_ms) = (inner.clock.wall().as_millis() as u64, age_max_ms);
        Ok(retention)
    }
}

#[cfg(test)]
mod tests;
