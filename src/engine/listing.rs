//! Listings of keys and buckets. The names are read page by page, while the client takes them, so that a listing never
//! needs more memory than a page.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout_at};

use super::{Engine, EngineError};
use crate::domain::key::BucketName;
use crate::support::receipt::Receipt;
use crate::support::telemetry::tally::{self, Event, LongWork, Task};

/// The names of a listing that are still to come.
pub struct Listing {
    engine: Engine,
    names: Names,
    deadline: Instant,
    page_max: usize,
    last: Option<Bytes>,
    ended: bool,
    work: LongWork,
}

/// The listed names.
enum Names {
    /// The keys of a bucket.
    Keys(BucketName),
    /// The buckets of a type that have at least one key.
    Buckets(Bytes),
}

impl Engine {
    /// Lists the keys of a bucket, in pages of up to `page_max`.
    ///
    /// # Errors
    /// [`EngineError::NoSuchType`].
    pub fn list_keys(&self, bucket: BucketName, patience: Duration, page_max: usize) -> Result<Listing, EngineError> {
        if self.inner.buckets.props(&bucket).is_none() {
            return Err(EngineError::NoSuchType);
        }
        Ok(Listing::new(self, Names::Keys(bucket), patience, page_max))
    }

    /// Lists the buckets of a type that have at least one key, in pages of up to `page_max`.
    ///
    /// # Errors
    /// [`EngineError::NoSuchType`].
    pub fn list_buckets(
        &self,
        bucket_type: Bytes,
        patience: Duration,
        page_max: usize,
    ) -> Result<Listing, EngineError> {
        if self.inner.buckets.type_props(&bucket_type).is_none() {
            return Err(EngineError::NoSuchType);
        }
        Ok(Listing::new(self, Names::Buckets(bucket_type), patience, page_max))
    }
}

impl Listing {
    fn new(engine: &Engine, names: Names, patience: Duration, page_max: usize) -> Self {
        let deadline = Instant::now() + patience;
        let listed = match names {
            Names::Keys(_) => Event::KeyListing,
            Names::Buckets(_) => Event::BucketListing,
        };
        tally::note(listed, 1);
        let work = tally::begin_long(Task::Listing);
        Self { engine: engine.clone(), names, deadline, page_max, last: None, ended: false, work }
    }

    /// The same listing, which begins after a name.
    pub(super) fn after(self, last: Option<Bytes>) -> Self {
        Self { last, ..self }
    }

    /// Reads the next page; `None` at the end.
    ///
    /// # Errors
    /// [`EngineError::Timeout`] when the whole listing takes too long, or a failure of the store.
    pub async fn next(&mut self, receipt: &mut Receipt) -> Result<Option<Vec<Bytes>>, EngineError> {
        self.read_page(receipt).await.inspect_err(|_| self.work.fail())
    }

    async fn read_page(&mut self, receipt: &mut Receipt) -> Result<Option<Vec<Bytes>>, EngineError> {
        loop {
            if Instant::now() >= self.deadline {
                return Err(EngineError::Timeout);
            }
            if self.ended {
                return Ok(None);
            }
            let page = read_before(self.deadline, self.read_unexpired(receipt)).await??;
            if !page.is_empty() || self.ended {
                return Ok((!page.is_empty()).then_some(page));
            }
        }
    }

    /// Reads the next page of the store, and returns what has not expired of it.
    async fn read_unexpired(&mut self, receipt: &mut Receipt) -> Result<Vec<Bytes>, EngineError> {
        let (inner, last) = (&self.engine.inner, self.last.as_ref());
        let page = match &self.names {
            Names::Keys(bucket) => inner.store.keys(bucket, last, self.page_max, receipt).await?,
            Names::Buckets(bucket_type) => inner.store.buckets(bucket_type, last, self.page_max, receipt).await?,
        };
        let (ended, last) = (page.is_empty() || page.len() < self.page_max, page.last().cloned());
        let page = match &self.names {
            Names::Keys(bucket) => inner.unexpired_keys(bucket, page, receipt).await?,
            Names::Buckets(bucket_type) => inner.unexpired_buckets(bucket_type, page, receipt).await?,
        };
        (self.ended, self.last) = (ended, last.or(self.last.take()));
        Ok(page)
    }
}

/// Reads a page. One that comes after the deadline does not count, even if the timer, which is coarse, has not fired.
pub(super) async fn read_before<T>(deadline: Instant, page: impl Future<Output = T>) -> Result<T, EngineError> {
    timeout_at(deadline, page).await.ok().filter(|_| Instant::now() < deadline).ok_or(EngineError::Timeout)
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_late_page_does_not_win_against_the_timer() {
    let deadline = Instant::now() + Duration::from_millis(1);
    assert!(read_before(deadline, async {}).await.is_ok());
    assert!(read_before(deadline, tokio::time::advance(Duration::from_millis(2))).await.is_err());
}
