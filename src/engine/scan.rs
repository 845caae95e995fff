//! Reads all objects of the store, or of a bucket, as clients see them.

use std::time::Duration;

use bytes::Bytes;

use super::buckets::FrozenProps;
use super::{Engine, EngineError, ObjectView};
use crate::domain::context::CausalContext;
use crate::domain::expiry;
use crate::domain::key::{BucketName, LEDGER_TYPE, ObjectName};
use crate::store::{CellPages, Demand, OpenObject, Snapshot};
use crate::support::budget::Allowance;
use crate::support::receipt::Receipt;

const KEYS_PER_PAGE: usize = 1000;

/// The objects that are still to come. All that they show is durable, unless the store has become read-only.
pub(crate) struct Scan {
    engine: Engine,
    source: Source,
    /// The time at which expiry is evaluated, instead of the current time.
    pub(crate) expiry_at: Option<Duration>,
    /// The number of expired objects that were skipped so far.
    pub(crate) expired: u64,
}

enum Source {
    /// Its objects are judged by the time and the properties of its moment, however long the reader takes.
    Snapshot { objects: Box<dyn Snapshot>, at: Duration, props: FrozenProps },
    /// A snapshot would read all other buckets too.
    Bucket { bucket: BucketName, demand: Demand, keys: std::vec::IntoIter<Bytes>, last: Option<Bytes> },
}

/// An object that is neither deleted nor expired.
pub(crate) struct Scanned {
    pub(crate) name: ObjectName,
    /// Its values, without a context.
    pub(crate) view: ObjectView,
    /// Whether the objects of its bucket expire.
    pub(crate) expires: bool,
    /// The cells of its data type.
    pub(crate) pages: Box<dyn CellPages>,
    /// The memory for its values.
    pub(crate) memory: Allowance,
}

impl Engine {
    /// Begins to read a snapshot of the store, or a bucket key by key.
    ///
    /// # Errors
    /// [`EngineError::NoSuchType`], or when the store fails.
    pub(crate) async fn scan(&self, bucket: Option<BucketName>) -> Result<Scan, EngineError> {
        let source = match bucket {
            None => {
                // The snapshot may have to wait for a flush. It has all objects that are alive now.
                let at = self.inner.clock.wall();
                let objects = self.inner.store.snapshot().await?;
                Source::Snapshot { objects, at, props: self.inner.buckets.frozen() }
            }
            Some(bucket) => {
                let props = self.inner.buckets.props(&bucket).ok_or(EngineError::NoSuchType)?;
                let demand = self.inner.majority_of(&props);
                Source::Bucket { bucket, demand, keys: Vec::new().into_iter(), last: None }
            }
        };
        Ok(Scan { engine: self.clone(), source, expiry_at: None, expired: 0 })
    }
}

impl Scan {
    /// The next object; `None` at the end.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(crate) async fn next(&mut self) -> Result<Option<Scanned>, EngineError> {
        loop {
            let mut memory = Allowance::new(&self.engine.inner.budget.answers, Duration::MAX);
            let Some((name, OpenObject { values, pages })) = self.next_stored(&mut memory).await? else {
                return Ok(None);
            };
            tokio::task::coop::consume_budget().await;
            if name.bucket.bucket_type == LEDGER_TYPE {
                continue;
            }
            let inner = &self.engine.inner;
            let (now, props) = match &self.source {
                Source::Snapshot { at, props, .. } => (*at, props.props(&name.bucket)),
                Source::Bucket { .. } => (inner.clock.wall(), None),
            };
            // Over Cassandra, the type may be newer than the snapshot.
            let props = props.or_else(|| inner.buckets.props(&name.bucket)).ok_or(EngineError::NoSuchType)?;
            let view = self.engine.view_of(&name, &props, &values, CausalContext::new());
            let now = self.expiry_at.unwrap_or(now);
            let age_max = inner.age_max(&props);
            if !view.is_deleted() && !age_max.is_some_and(|age_max| expiry::has_expired(&values, age_max, now)) {
                return Ok(Some(Scanned { name, view, expires: age_max.is_some(), pages, memory }));
            }
            self.expired += u64::from(!view.is_deleted());
        }
    }

    async fn next_stored(&mut self, memory: &mut Allowance) -> Result<Option<(ObjectName, OpenObject)>, EngineError> {
        match &mut self.source {
            Source::Snapshot { objects, .. } => Ok(objects.next_within(memory).await?),
            Source::Bucket { bucket, demand, keys, last } => {
                let (store, mut receipt) = (&self.engine.inner.store, Receipt::default());
                if keys.as_slice().is_empty() {
                    *keys = store.keys(bucket, last.as_ref(), KEYS_PER_PAGE, &mut receipt).await?.into_iter();
                }
                let mut found = None;
                if let Some(key) = keys.next() {
                    let name = ObjectName { bucket: bucket.clone(), key: last.insert(key).clone() };
                    std::mem::swap(&mut receipt.memory, memory);
                    let object = self.engine.inner.open_whole(&name, *demand, &mut receipt).await?;
                    std::mem::swap(&mut receipt.memory, memory);
                    found = Some((name, object));
                }
                // Like its snapshot, a read-only store may show the last writes, whose outcome is unknown.
                receipt.await.or_else(|error| store.failure().map(drop).ok_or(error))?;
                Ok(found)
            }
        }
    }
}
