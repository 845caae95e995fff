//! What search indexes are made of: the search feed, listings, and the objects (`docs/internals/search-design.md`).
//!
//! All attached buckets share that one feed. So their writes have one order, and an index has one position.

use std::time::Duration;

use bytes::Bytes;

use super::reads::send_value;
use super::{Engine, EngineError, ObjectView};
use crate::domain::context::CausalContext;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::ValueSink;
use crate::domain::dot::Time;

use crate::domain::feed::{Position, SEARCH_FEED, searched_object};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::search::IndexId;
use crate::store::OpenObject;
use crate::store::change_log::ChangeLog;
use crate::support::fault;
use crate::support::receipt::{Receipt, StoreError};

/// Nothing that it returns may be shown before [`sync`](Self::sync). None of its reads counts as a client's.
#[derive(Clone, Copy)]
pub(crate) struct SearchFeed<'a> {
    engine: &'a Engine,
    log: &'a dyn ChangeLog,
}

/// Objects that may have changed, in order. There are no others up to `next`.
pub(crate) struct Written {
    pub(crate) objects: Vec<(Position, ObjectName)>,
    pub(crate) next: Position,
    pub(crate) has_more: bool,
}

impl Engine {
    pub(crate) fn search_feed(&self) -> SearchFeed<'_> {
        SearchFeed { engine: self, log: self.inner.store.change_log() }
    }

    /// Whether the store can do without so many bytes of the disk of the data directory.
    pub(crate) fn can_spare_disk(&self, bytes: u64) -> bool {
        self.inner.store.mode().local().is_none_or(|local| local.can_spare(bytes))
    }
}

impl SearchFeed<'_> {
    /// A number that changes when objects may have come or gone without entries.
    pub(crate) fn history(self) -> u64 {
        self.engine.inner.feed_history() ^ self.engine.inner.options.expiry.after_default.as_millis() as u64
    }

    /// See [`ChangeLog::latest`].
    pub(crate) fn latest(self) -> Result<Position, StoreError> {
        self.log.latest()
    }

    /// Returns a position that covers every write to an index that any server acknowledged before this call. Waits
    /// until the feed can be read up to that position.
    pub(crate) async fn acknowledged_position(self, index: IndexId) -> Result<Position, String> {
        let catalog = self.engine.buckets().catalog();
        if let Some(datacenters) = self.engine.datacenters()
            && !datacenters.wait_for_writes(&|bucket_type| catalog.indexes_type(index, bucket_type)).await
        {
            return Err("another datacenter is unreachable, or this one is still catching up".to_owned());
        }
        let delay = self.log.delay() + self.log.clock_skew_max();
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        self.latest().map_err(|error| error.to_string())
    }

    /// How long entries are kept.
    pub(crate) fn retention(self) -> Duration {
        self.engine.inner.buckets.feeds().retention(&SEARCH_FEED)
    }

    /// See [`ChangeLog::settling_time`].
    pub(crate) fn settling_time(self) -> Duration {
        self.log.settling_time()
    }

    /// The first entries after a position. `None` if some are gone.
    pub(crate) async fn read(self, after: Position, limit: usize) -> Result<Option<Written>, StoreError> {
        let Some(entries) = self.log.read(&SEARCH_FEED, after, limit).await? else { return Ok(None) };
        let is_sound = |name: &ObjectName| !(fault::is_planted("damaged_search_entry") && name.key == "damaged");
        let objects =
            entries.keys.into_iter().map(|(position, key, _)| Some((position, searched_object(key).filter(is_sound)?)));
        let objects = objects.collect::<Option<_>>().ok_or(StoreError::Damaged { what: "change feed entries" })?;
        Ok(Some(Written { objects, next: entries.next, has_more: entries.has_more }))
    }

    /// Waits until there may be entries after a position.
    pub(crate) async fn wait(self, after: Position) {
        self.log.wait(&SEARCH_FEED, after).await;
    }

    /// Waits until all that was read is on the disk.
    pub(crate) async fn sync(self) -> Result<(), StoreError> {
        self.log.sync().await
    }

    /// The next bucket of a type, in the store's order.
    pub(crate) async fn bucket_after(
        self,
        bucket_type: &Bytes,
        after: Option<&Bytes>,
    ) -> Result<Option<Bytes>, StoreError> {
        Ok(self.engine.inner.store.buckets(bucket_type, after, 1, &mut Receipt::default()).await?.pop())
    }

    /// The next keys in the store's order. Fewer than `limit` are the last.
    pub(crate) async fn keys(
        self,
        bucket: &BucketName,
        after: Option<&Bytes>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StoreError> {
        self.engine.inner.store.keys(bucket, after, limit, &mut Receipt::default()).await
    }

    /// An object as clients see it, and its expiry time. A sink gets the value of its data type, if it has one.
    ///
    /// # Errors
    /// [`EngineError::ValueTooLarge`] when the sink takes no more, and all that a read can meet.
    pub(crate) async fn object<'s, S: ValueSink + Send + 's>(
        self,
        name: &ObjectName,
        sink_for: impl FnOnce(DataType) -> &'s mut S,
        receipt: &mut Receipt,
    ) -> Result<(ObjectView, Option<Time>), EngineError> {
        let inner = &self.engine.inner;
        let props = inner.buckets.props(&name.bucket).ok_or(EngineError::NoSuchType)?;
        let expiry = inner.expiry(&props);
        inner.check_clock(&expiry)?;
        let OpenObject { values, pages } =
            inner.open_expiring(name, &expiry, inner.majority_of(&props), receipt).await?;
        let end = expiry.end(&values);
        if inner.has_passed(end) {
            return Ok((ObjectView::default(), None));
        }
        let view = self.engine.view_of(name, &props, &values, CausalContext::new());
        if let Some(typed) = view.typed {
            send_value(typed.data_type, pages, sink_for(typed.data_type), &mut receipt.memory).await?;
        }
        Ok((view, end.and_then(|end| end.as_micros().try_into().ok()).map(Time)))
    }
}
