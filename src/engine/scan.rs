//! Reads all objects of the store, or of a bucket, as clients see them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::buckets::FrozenProps;
use super::{Engine, EngineError, ObjectView};
use crate::domain::cell::FieldName;
use crate::domain::context::CausalContext;
use crate::domain::expiry::Expiry;
use crate::domain::key::{BucketName, LEDGER_TYPE, ObjectName};
use crate::domain::props::BucketProps;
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

/// An object, and the properties by which it was read.
type Stored = (ObjectName, OpenObject, Option<Arc<BucketProps>>);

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
    /// Whether the age of its data type decides when that expires.
    pub(crate) expires: bool,
    /// The register with the deadline of its map.
    pub(crate) deadline: Option<(FieldName, Bytes)>,
    /// The cells of its data type.
    pub(crate) pages: Box<dyn CellPages>,
    /// The memory for its values.
    pub(crate) memory: Allowance,
}

impl Engine {
    /// Begins to read a snapshot of the store, or a bucket key by key.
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
    pub(crate) async fn next(&mut self) -> Result<Option<Scanned>, EngineError> {
        loop {
            let mut memory = Allowance::new(&self.engine.inner.options.budget.answers, Duration::MAX);
            let Some((name, OpenObject { values, pages }, props)) = self.next_stored(&mut memory).await? else {
                return Ok(None);
            };
            tokio::task::coop::consume_budget().await;
            if name.bucket.bucket_type == LEDGER_TYPE {
                continue;
            }
            let inner = &self.engine.inner;
            let now = if let Source::Snapshot { at, .. } = &self.source { *at } else { inner.clock.wall() };
            let props = props.ok_or(EngineError::NoSuchType)?;
            let view = self.engine.view_of(&name, &props, &values, CausalContext::new());
            let now = self.expiry_at.unwrap_or(now);
            let expiry = inner.expiry(&props);
            inner.check_clock(&expiry)?;
            if !view.is_deleted() && expiry.end(&values).is_none_or(|end| now <= end) {
                let deadline = expiry.deadline_register(values.all());
                let expires = expiry.ttl.is_some() && deadline.is_none();
                return Ok(Some(Scanned { name, view, expires, deadline, pages, memory }));
            }
            self.expired += u64::from(!view.is_deleted());
        }
    }

    async fn next_stored(&mut self, memory: &mut Allowance) -> Result<Option<Stored>, EngineError> {
        let inner = &self.engine.inner;
        match &mut self.source {
            Source::Snapshot { objects, props, .. } => {
                // Over Cassandra, the type may be newer than the snapshot.
                let props_of = |bucket: &BucketName| props.props(bucket).or_else(|| inner.buckets.props(bucket));
                let register_of = |bucket: &BucketName| inner.expiry(&*props_of(bucket)?).register().cloned();
                let Some((name, object)) = objects.next(memory, &register_of).await? else {
                    return Ok(None);
                };
                let props = props_of(&name.bucket);
                Ok(Some((name, object, props)))
            }
            Source::Bucket { bucket, demand, keys, last } => {
                let (store, mut receipt) = (&inner.store, Receipt::default());
                if keys.as_slice().is_empty() {
                    *keys = store.keys(bucket, last.as_ref(), KEYS_PER_PAGE, &mut receipt).await?.into_iter();
                }
                let mut found = None;
                if let Some(key) = keys.next() {
                    let name = ObjectName { bucket: bucket.clone(), key: last.insert(key).clone() };
                    let props = inner.buckets.props(bucket);
                    let expiry = props.as_ref().map_or_else(Expiry::off, |props| inner.expiry(props));
                    std::mem::swap(&mut receipt.memory, memory);
                    let object = inner.open_expiring(&name, &expiry, *demand, &mut receipt).await?;
                    std::mem::swap(&mut receipt.memory, memory);
                    found = Some((name, object, props));
                }
                // Like its snapshot, a read-only store may show the last writes, whose outcome is unknown.
                receipt.await.or_else(|error| store.failure().map(drop).ok_or(error))?;
                Ok(found)
            }
        }
    }
}
