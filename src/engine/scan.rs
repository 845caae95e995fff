//! Reads all objects of the store, or of a bucket, as clients see them.

use bytes::Bytes;

use super::{Engine, EngineError, ObjectView};
use crate::domain::cell::Path;
use crate::domain::context::CausalContext;
use crate::domain::key::{BucketName, LEDGER_TYPE, ObjectName};
use crate::receipt::Receipt;
use crate::store::{CellPages, Demand, OpenObject, Snapshot};

const KEYS_PER_PAGE: usize = 1000;

/// The objects that are still to come. All that they show is durable, unless the store has become read-only.
pub(crate) struct Scan {
    engine: Engine,
    source: Source,
}

enum Source {
    Snapshot(Box<dyn Snapshot>),
    /// A snapshot would read all other buckets too.
    Bucket {
        bucket: BucketName,
        demand: Demand,
        keys: std::vec::IntoIter<Bytes>,
        last: Option<Bytes>,
    },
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
}

impl Engine {
    /// Begins to read a snapshot of the store, or a bucket key by key.
    ///
    /// # Errors
    /// [`EngineError::NoSuchType`], or when the store fails.
    pub(crate) async fn scan(&self, bucket: Option<BucketName>) -> Result<Scan, EngineError> {
        let source = match bucket {
            None => Source::Snapshot(self.inner.store.snapshot().await?),
            Some(bucket) => {
                let props = self.inner.buckets.props(&bucket).ok_or(EngineError::NoSuchType)?;
                let demand = self.inner.majority_of(&props);
                Source::Bucket { bucket, demand, keys: Vec::new().into_iter(), last: None }
            }
        };
        Ok(Scan { engine: self.clone(), source })
    }
}

impl Scan {
    /// The next object; `None` at the end.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(crate) async fn next(&mut self) -> Result<Option<Scanned>, EngineError> {
        while let Some((name, OpenObject { values, pages })) = self.next_stored().await? {
            tokio::task::coop::consume_budget().await;
            if name.bucket.bucket_type == LEDGER_TYPE {
                continue;
            }
            let props = self.engine.inner.buckets.props(&name.bucket).ok_or(EngineError::NoSuchType)?;
            let view = self.engine.view_of(&name, &props, &values, CausalContext::new());
            if !view.is_deleted() && !self.engine.inner.has_expired(&props, &values) {
                let expires = self.engine.inner.age_max(&props).is_some();
                return Ok(Some(Scanned { name, view, expires, pages }));
            }
        }
        Ok(None)
    }

    async fn next_stored(&mut self) -> Result<Option<(ObjectName, OpenObject)>, EngineError> {
        match &mut self.source {
            Source::Snapshot(snapshot) => Ok(snapshot.next().await?),
            Source::Bucket { bucket, demand, keys, last } => {
                let (store, mut receipt) = (&self.engine.inner.store, Receipt::default());
                if keys.as_slice().is_empty() {
                    *keys = store.keys(bucket, last.as_ref(), KEYS_PER_PAGE, &mut receipt).await?.into_iter();
                }
                let mut found = None;
                if let Some(key) = keys.next() {
                    let name = ObjectName { bucket: bucket.clone(), key: last.insert(key).clone() };
                    let object = store.open_object(&name, Path::root(), None, *demand, &mut receipt).await?;
                    found = Some((name, object));
                }
                // Like its snapshot, a read-only store may show the last writes, whose outcome is unknown.
                receipt.await.or_else(|error| store.failure().map(drop).ok_or(error))?;
                Ok(found)
            }
        }
    }
}
