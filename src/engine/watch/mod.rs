//! Tells watchers the state of an object, again after each change.
//!
//! Each watched object has one task, its *feed*. A write only wakes the feed, which reads the object, waits until that
//! is durable, and replaces the state that all its watchers share. So nothing queues up, and nobody waits for a watcher.

pub(super) mod state;
pub(super) mod watched;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::time::sleep;

use self::state::{Stamp, State};
use self::watched::{Forms, Mailbox, Told, WatchError};
use super::{Engine, EngineError};
use crate::domain::key::ObjectName;
use crate::domain::props::BucketProps;
use crate::support::receipt::Receipt;
use crate::support::telemetry::task;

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

    /// Counts a client that waits for changes, until the result is dropped.
    pub(crate) fn admit(&self) -> Result<OwnedSemaphorePermit, WatchError> {
        self.watchers.clone().try_acquire_owned().map_err(|_| WatchError::Crowded)
    }
}

/// Encodes a state, once for all watchers.
pub(crate) type Encode = fn(&ObjectName, &State) -> Forms;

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
        let _permit = options.admit()?;
        let (join, joined) = oneshot::channel();
        if let Some(mailbox) = self.inner.watched.join(name, join) {
            let feed =
                Feed { engine: self.clone(), name: name.detached(), mailbox, interval: options.interval, encode };
            drop(task::spawn("an object watch", feed.run()));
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
        let told = watch::Sender::new(Ok(Forms::default()));
        let mut stamp = None;
        let mut props_changes = self.engine.inner.buckets.changes();
        let mut last_props = None;
        loop {
            // The last state may be of another moment than its stamp: the object may have expired in between. So with
            // other properties, the same stamp can mean news.
            let is_noted = props_changes.borrow_and_update().has_changed();
            let props = self.engine.inner.buckets.props(&self.name.bucket);
            let has_new_props = std::mem::replace(&mut last_props, props.clone()) != props || is_noted;
            let joining = std::mem::take(&mut *self.mailbox.joining());
            let has_watchers = told.receiver_count() > 0;
            // The future is large, and a feed mostly rests.
            let news = Box::pin(self.news(&mut stamp, &told, has_new_props || !joining.is_empty())).await;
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
    ) -> Result<Option<Forms>, EngineError> {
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
            let is_news = is_changed && matches!(state, State::Large(..));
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
        // The look may have seen properties that are gone again. The note of one change comes before the next change.
        if inner.buckets.props(&self.name.bucket) != props || props_changes.has_changed().unwrap_or(false) {
            props_changes.mark_changed();
            return true;
        }
        let mut interval = pin!(sleep(self.interval));
        loop {
            tokio::select! {
                () = told.closed() => return !inner.watched.end_if(&self.name, mailbox, || mailbox.joining().is_empty()),
                () = mailbox.wake.notified() => return true,
                Ok(()) = props_changes.changed() => {
                    if inner.buckets.props(&self.name.bucket) != props {
                        props_changes.mark_changed();
                        return true;
                    }
                    continue;
                }
                () = &mut interval => interval.set(sleep(self.interval)),
            }
            // Other servers write without telling, and objects expire without a write.
            if inner.is_shared() || inner.expiry_in(&self.name.bucket).is_on() {
                return true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;
    use crate::domain::content::Content;
    use crate::domain::dot::ActorId;
    use crate::domain::key::BucketName;
    use crate::domain::props::{Property, PropsChange};
    use crate::domain::replacement::Replacement;
    use crate::engine::{EngineOptions, ExpiryOptions};
    use crate::tests::SlowStore;

    #[tokio::test(start_paused = true)]
    async fn an_object_comes_back_at_whichever_step_of_a_look_it_has_expired() {
        let mut expired = 0;
        for age_max_s in 1..8 {
            let seconds = AtomicU64::new(1_000_000);
            let wall_clock = Arc::new(move || Duration::from_secs(seconds.fetch_add(1, Ordering::Relaxed)));
            let expiry = ExpiryOptions { sweeps: false, wall_clock, ..ExpiryOptions::default() };
            let store = Arc::new(SlowStore::new(ActorId(1)));
            let engine = Engine::start(store, EngineOptions { expiry, ..EngineOptions::default() }).await.unwrap();
            let name = ObjectName { bucket: BucketName::new(None, "b".into()), key: "k".into() };
            let set_age_max = async |seconds: u32| {
                let properties = vec![Property::ExpireAfterMs((1000 * seconds).into())];
                engine.buckets().set_props(name.bucket.clone(), PropsChange { properties }).await.unwrap();
            };
            let (siblings, (operation, updated, registers)) = (vec![Content::default()], Default::default());
            let object =
                Replacement { name: name.clone(), siblings, operation, updated, registers, is_continued: false };
            engine.replace(engine.check_replacement(object).unwrap(), &mut Receipt::default()).await.unwrap();
            set_age_max(age_max_s).await;

            let encode: Encode = |_, state| Forms {
                suffixed: if matches!(state, State::Absent) { "absent" } else { "there" }.into(),
                ..Forms::default()
            };
            let options = WatchOptions::new(Duration::from_secs(3600), 1);
            let mut watch = engine.watch(&name, &options, encode).await.unwrap();
            if watch.next().await.unwrap().suffixed == "absent" {
                expired += 1;
                set_age_max(0).await;
                let told = tokio::time::timeout(Duration::from_secs(60), watch.next()).await;
                assert_eq!(told.expect("no event").unwrap().suffixed, "there", "{age_max_s}");
            }
        }
        assert!((1..7).contains(&expired), "the ages must reach from before the look until after it: {expired}");
    }
}
