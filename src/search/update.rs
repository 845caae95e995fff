//! Gathers one commit of an index, from the search feed and from listings.
//!
//! Each object is indexed as it is now. So it does no harm to read one twice, or in any order.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::documents::{self, Extracted, Size};
use super::error::UpdateError;
use super::index::Batch;
use super::limits::{BATCH_BYTES, SMALL_OBJECTS_TOGETHER};
use super::plan::{Cursor, Plan, Progress};
use super::window::Window;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::search::{Catalog, IndexId};
use crate::engine::SearchFeed;
use crate::search::solr::Schema;
use crate::support::join::try_join_all;

const KEYS_TOGETHER: usize = 256;
/// After a window with at most so many objects, the feed is read again.
const FEW_OBJECTS: usize = 256;
const WINDOWS_MAX: usize = 4;

pub(super) struct Update<'a> {
    pub(super) feed: SearchFeed<'a>,
    pub(super) catalog: &'a Catalog,
    pub(super) id: IndexId,
    pub(super) schema: Arc<Schema>,
    pub(super) batch: Batch,
    /// What holds once the batch is committed.
    pub(super) progress: Progress,
    /// Hears of each rejected object, with the reason.
    pub(super) reject: &'a mut dyn FnMut(&ObjectName, &str),
}

/// When a part of an update ends.
#[derive(Clone, Copy)]
struct Quota {
    until: Instant,
    batch_bytes: usize,
}

impl Update<'_> {
    /// Takes the next writes. Returns whether these were all.
    pub(super) async fn follow(&mut self, shared: &mut Option<Window>, time: Duration) -> Result<bool, UpdateError> {
        let window = match shared.take().filter(|window| window.serves(self.progress.position)) {
            Some(window) => window,
            None => Window::read(self.feed, self.catalog, self.progress.position).await?,
        };
        let quota = Quota { until: Instant::now() + time, batch_bytes: BATCH_BYTES };
        let mut taken = self.take(shared.insert(window), quota).await?;
        // An object may have been read with a write that is behind the window. Those before it should not show later.
        for _ in 1..WINDOWS_MAX {
            if matches!(taken, Some(1..=FEW_OBJECTS)) && !self.has_used(quota) {
                taken = self.take(&Window::read(self.feed, self.catalog, self.progress.position).await?, quota).await?;
            }
        }
        Ok(taken.is_some())
    }

    /// Returns the number of objects, unless more follow.
    async fn take(&mut self, window: &Window, quota: Quota) -> Result<Option<usize>, UpdateError> {
        let (names, positions) = window.changes(self.id, self.progress.position);
        let count = self.add(&names, quota).await?;
        self.progress.position = positions.get(count).copied().unwrap_or(window.end);
        Ok((count == names.len() && !window.has_more).then_some(count))
    }

    /// Takes the next objects of the listings. Returns whether more can be had at once.
    pub(super) async fn list(&mut self, plan: &Plan, time: Duration) -> Result<bool, UpdateError> {
        // The feed gets the rest of the batch.
        let quota = Quota { until: Instant::now() + time, batch_bytes: BATCH_BYTES / 2 };
        while let Some(listing) = plan.listings.get(self.progress.listings_done)
            && listing.planned.elapsed() >= self.feed.settling_time()
        {
            let bucket_type = &listing.source.bucket_type;
            let begin = |bucket| Cursor::In { bucket, after: None };
            let next = match (self.progress.cursor.clone(), &listing.source.bucket) {
                (Cursor::In { bucket, after }, _) => {
                    Some(self.list_page(BucketName { bucket_type: bucket_type.clone(), bucket }, after, quota).await?)
                }
                (Cursor::Start, Some(only)) => Some(begin(only.clone())),
                (Cursor::Behind { .. }, Some(_)) => None,
                (Cursor::Start, None) => self.feed.bucket_after(bucket_type, None).await?.map(begin),
                (Cursor::Behind { bucket }, None) => {
                    self.feed.bucket_after(bucket_type, Some(&bucket)).await?.map(begin)
                }
            };
            self.progress.listings_done += usize::from(next.is_none());
            self.progress.cursor = next.unwrap_or_default();
            if self.has_used(quota) || !self.progress.can_postpone() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn list_page(
        &mut self,
        bucket: BucketName,
        after: Option<Bytes>,
        quota: Quota,
    ) -> Result<Cursor, UpdateError> {
        if self.catalog.index_of(&bucket) != Some(self.id) {
            return Ok(Cursor::Behind { bucket: bucket.bucket });
        }
        let keys = self.feed.keys(&bucket, after.as_ref(), KEYS_TOGETHER).await?;
        let names: Vec<_> = keys.into_iter().map(|key| ObjectName { bucket: bucket.clone(), key }).collect();
        let count = self.add(&Vec::from_iter(&names), quota).await?;
        self.progress.objects_listed += count as u64;
        Ok(match count == names.len() && count < KEYS_TOGETHER {
            true => Cursor::Behind { bucket: bucket.bucket },
            false => {
                Cursor::In { bucket: bucket.bucket, after: names[..count].last().map(|it| it.key.clone()).or(after) }
            }
        })
    }

    /// Adds the first objects, and returns how many. However little time there is, that is one at least, unless too
    /// many large ones wait.
    async fn add(&mut self, names: &[&ObjectName], quota: Quota) -> Result<usize, UpdateError> {
        let (feed, schema, mut count) = (self.feed, &self.schema.clone(), 0);
        for together in names.chunks(SMALL_OBJECTS_TOGETHER) {
            let small = try_join_all(together.iter().map(|name| documents::read(feed, schema, name, Size::Small)));
            for (name, small) in together.iter().zip(small.await?) {
                match small {
                    Some(extracted) => self.replace(name, extracted),
                    None if self.progress.is_postponed(name) => {}
                    None if (count > 0 && self.has_used(quota)) || !self.progress.can_postpone() => return Ok(count),
                    None => match documents::read(feed, schema, name, Size::Medium).await? {
                        Some(extracted) => self.replace(name, extracted),
                        None => self.progress.postpone(name),
                    },
                }
                count += 1;
            }
            if self.has_used(quota) {
                break;
            }
        }
        Ok(count)
    }

    /// Takes the large object that has waited longest.
    pub(super) async fn add_large(&mut self) -> Result<(), UpdateError> {
        if let Some(name) = self.progress.take_large()
            && let Some(extracted) = documents::read(self.feed, &self.schema, &name, Size::Large).await?
        {
            self.replace(&name, extracted);
        }
        Ok(())
    }

    fn replace(&mut self, name: &ObjectName, extracted: Extracted) {
        match extracted {
            Ok(documents) => self.batch.replace(name, documents),
            Err(reason) => {
                (self.reject)(name, &reason);
                self.batch.reject(name, reason);
            }
        }
    }

    fn has_used(&self, quota: Quota) -> bool {
        self.batch.memory_bytes() >= quota.batch_bytes || Instant::now() >= quota.until
    }
}
