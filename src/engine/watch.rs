//! Tells watchers the state of an object, again after each change.
//!
//! Each watched object has one task, its *feed*. A write only wakes the feed, which reads the object, waits until that
//! is durable, and replaces the state that all its watchers share. So nothing queues up, and nobody waits for a watcher.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::time::sleep;

use super::watched::{Mailbox, Told, WatchError};
use super::watched_state::{Stamp, State};
use super::{Engine, EngineError};
use crate::domain::key::ObjectName;
use crate::domain::props::BucketProps;
use crate::receipt::Receipt;
use crate::telemetry::task;

/// The least time between two reads of an object that changes. The changes in between are joined.
const PACE: Duration = Duration::from_millis(50);

/// The options of all watches. Clones share the limit.
#[derive(Clone, Debug)]
pub(crate) struct WatchOptions {
    /// How often a feed looks for changes that no write of this server tells of.
    interval: Duration,
    watchers: Arc<Semaphore>,
}

impl WatchOptions {
    pub(crate) fn new(interval: Duration, watchers_max: usize) -> Self {
        Self { interval, watchers: Arc::new(Semaphore::new(watchers_max.min(Semaphore::MAX_PERMITS))) }
    }
}

/// Encodes a state, once for all watchers.
pub(crate) type Encode = fn(&ObjectName, &State) -> Bytes;

/// The watch of one client.
pub(crate) struct Watch {
    told: watch::Receiver<Told>,
    _permit: OwnedSemaphorePermit,
}

impl Watch {
    /// The latest state, once there is one that this has not returned. The first call does not wait. This is
    /// cancellation safe.
    ///
    /// # Errors
    /// When the object cannot be read. The watch has ended then.
    pub(crate) async fn next(&mut self) -> Told {
        self.told.changed().await.map_err(|_| WatchError::Ended)?;
        self.told.borrow_and_update().clone()
    }
}

impl Engine {
    /// Begins to watch an object, which need not exist. The first state has all writes that were made before.
    ///
    /// # Errors
    /// When there are too many watchers.
    pub(crate) async fn watch(
        &self,
        name: &ObjectName,
        options: &WatchOptions,
        encode: Encode,
    ) -> Result<Watch, WatchError> {
        let _permit = options.watchers.clone().try_acquire_owned().map_err(|_| WatchError::Crowded)?;
        let (join, joined) = oneshot::channel();
        if let Some(mailbox) = self.inner.watched.join(name, join) {
            let feed =
                Feed { engine: self.clone(), name: name.detached(), mailbox, interval: options.interval, encode };
            drop(task::spawn("the feed of a watched object", feed.run()));
        }
        Ok(Watch { told: joined.await.map_err(|_| WatchError::Ended)?, _permit })
    }
}

struct Feed {
    engine: Engine,
    name: ObjectName,
    mailbox: Arc<Mailbox>,
    interval: Duration,
    encode: Encode,
}

/// Also after a panic, the next watcher must get a new feed.
impl Drop for Feed {
    fn drop(&mut self) {
        self.engine.inner.watched.end_if(&self.name, &self.mailbox, || true);
    }
}

impl Feed {
    async fn run(self) {
        let told = watch::Sender::new(Ok(Bytes::new()));
        let mut stamp = None;
        let mut props_changes = self.engine.inner.buckets.changes();
        loop {
            props_changes.mark_unchanged();
            let props = self.engine.inner.buckets.props(&self.name.bucket);
            let joining = std::mem::take(&mut *self.mailbox.joining());
            let has_watchers = told.receiver_count() > 0;
            // The future is large, and a feed mostly rests.
            let news = Box::pin(self.news(&mut stamp, &told, !joining.is_empty())).await;
            let news = news.map_err(|error| WatchError::Engine(Arc::new(error))).transpose();
            let must_pause = has_watchers && news.is_some();
            if let Some(news) = news {
                drop(told.send_replace(news));
            }
            for join in joining {
                let mut receiver = told.subscribe();
                receiver.mark_changed();
                drop(join.send(receiver));
            }
            if must_pause {
                sleep(PACE).await;
            }
            if !self.rest(&told, &mut props_changes, props).await {
                return;
            }
        }
    }

    /// The durable state, if it is news to the watchers. `stamp` is that of the last look.
    async fn news(
        &self,
        stamp: &mut Option<Stamp>,
        told: &watch::Sender<Told>,
        must_read: bool,
    ) -> Result<Option<Bytes>, EngineError> {
        let is_written = self.mailbox.take_written();
        let mut receipt = Receipt::default();
        let last = stamp.take();
        let now = self.engine.stamp(&self.name, &mut receipt).await?;
        let is_changed = is_written || last.as_ref() != Some(&now);
        let state = match is_changed || must_read {
            true => Some(self.engine.state(&self.name, &now, &mut receipt).await?),
            false => None,
        };
        receipt.await?;
        *stamp = Some(now);
        Ok(state.and_then(|state| {
            let encoded = (self.encode)(&self.name, &state);
            // The states of a large object look alike.
            let is_news = is_changed && matches!(state, State::Large(_));
            (is_news || told.borrow().as_ref().ok() != Some(&encoded)).then_some(encoded)
        }))
    }

    /// Waits for a reason to look again. `props` are those from before the last look. Returns `false` when the last
    /// watcher has left.
    async fn rest(
        &self,
        told: &watch::Sender<Told>,
        props_changes: &mut watch::Receiver<()>,
        props: Option<Arc<BucketProps>>,
    ) -> bool {
        let (inner, mailbox) = (&self.engine.inner, &self.mailbox);
        let mut interval = pin!(sleep(self.interval));
        loop {
            tokio::select! {
                () = told.closed() => return !inner.watched.end_if(&self.name, mailbox, || mailbox.joining().is_empty()),
                () = mailbox.wake.notified() => return true,
                Ok(()) = props_changes.changed() => {
                    if inner.buckets.props(&self.name.bucket) != props {
                        return true;
                    }
                    continue;
                }
                () = &mut interval => interval.set(sleep(self.interval)),
            }
            // Other servers write without telling, and objects expire without a write. A store with a budget has no others.
            let is_shared = inner.store.record_changes().is_some() && inner.store.write_budget().is_none();
            if is_shared || inner.age_max_in(&self.name.bucket).is_some() {
                return true;
            }
        }
    }
}
