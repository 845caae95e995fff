//! Removes tombstones after a delay.
//!
//! They wait in a queue in memory. Those of an earlier process, and those for which the queue had no room, are found by
//! a search of the store. That search needs no extra rows, and also finds the tombstones of earlier releases.

use std::collections::{BTreeMap, HashMap};
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until};

use super::error::EngineError;
use super::removers::Removers;
use crate::domain::context::CausalContext;
use crate::domain::key::{BucketName, ObjectName};
use crate::store::pacing::RemovalPacer;
use crate::support::join::join_all;
use crate::support::receipt::StoreError;
use crate::support::telemetry::task;
use crate::support::wall_clock;

/// The number of objects whose tombstones are removed at the same time.
const REMOVALS_MAX: usize = 64;
/// Requests get a turn each time that this many removals have begun.
const REMOVALS_PER_TURN: usize = 16;
/// The memory for a waiting object, without its name and context, in bytes. It includes the entries in the two maps,
/// and the overhead of allocations.
const WAITING_BYTES: usize = 512;

/// The shortest pause between two searches.
const SEARCH_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The pause after removals that must wait for an unreachable datacenter.
const POSTPONED_PAUSE: Duration = Duration::from_secs(1);

/// Removes the tombstones of the objects that it is given. All wait equally long.
#[derive(Clone)]
pub(super) struct Reaper {
    waiting: Arc<Waiting>,
    /// Wakes the task that removes them. The task ends with the last reaper.
    wake: mpsc::Sender<()>,
}

impl Reaper {
    /// Starts the task. `remove` removes the tombstones of an object, if they are still those that the context names.
    /// Up to `size_bytes_max` are used for objects that wait.
    pub(super) fn start<R, F>(removers: Arc<Removers>, delay: Duration, size_bytes_max: usize, remove: R) -> Self
    where
        R: Fn(ObjectName, CausalContext) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), EngineError>> + Send + 'static,
    {
        let waiting = Arc::new(Waiting::new(delay, size_bytes_max));
        let (wake, woken) = mpsc::channel(1);
        let removals = Removals { remove, removers, waiting: waiting.clone() };
        let waker = wake.downgrade();
        task::spawn("the tombstone reaper", async move {
            tokio::select! {
                () = removals.of_queue(woken) => {}
                () = removals.of_store(&waker) => {}
            }
        });
        Self { waiting, wake }
    }

    /// Asks for the removal of an object's tombstones. If there is no room for that, a search of the store or the next
    /// read of the object asks again.
    pub(super) fn notice(&self, name: &ObjectName, context: CausalContext) {
        if self.waiting.add(name, context) {
            // A full channel wakes the task as well.
            let _ = self.wake.try_send(());
        }
    }

    /// The number of objects whose tombstones are still to be removed.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.queue().order.len()
    }
}

/// The objects whose tombstones wait. Each is there once.
struct Waiting {
    delay: Duration,
    size_bytes_max: usize,
    // This is never held across an await.
    queue: Mutex<Queue>,
    /// Says that the store has tombstones that the queue lacks.
    missed: Notify,
}

#[derive(Default)]
struct Queue {
    /// The objects by their place in the queue. All wait equally long, so the first one is due first.
    order: BTreeMap<u64, Due>,
    /// The place of each object.
    places: HashMap<ObjectName, u64>,
    /// The place of the next object.
    next: u64,
    size_bytes: usize,
}

/// An object that waits.
struct Due {
    at: Instant,
    name: ObjectName,
    /// The context of the tombstones. If the object has another one by then, they stay.
    context: CausalContext,
}

impl Due {
    fn size_bytes(&self) -> usize {
        size_bytes(&self.name, &self.context)
    }
}

/// The memory that a waiting object takes, in bytes.
fn size_bytes(name: &ObjectName, context: &CausalContext) -> usize {
    let BucketName { bucket_type, bucket } = &name.bucket;
    WAITING_BYTES + bucket_type.len() + bucket.len() + name.key.len() + size_of_val(context.entries())
}

impl Waiting {
    fn new(delay: Duration, size_bytes_max: usize) -> Self {
        Self { delay, size_bytes_max, queue: Mutex::default(), missed: Notify::new() }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        // After a panic an object may be missing here, or be counted for ever. Neither does harm.
        self.queue.lock()
    }

    /// Adds an object, unless it waits already with the same tombstones. With others it waits anew. Returns whether it
    /// was added.
    fn add(&self, name: &ObjectName, context: CausalContext) -> bool {
        let mut queue = self.queue();
        if let Some(&place) = queue.places.get(name) {
            if queue.order.get(&place).is_some_and(|due| due.context == context) {
                return false;
            }
            queue.remove(place);
        }
        if queue.size_bytes + size_bytes(name, &context) > self.size_bytes_max {
            self.missed.notify_one();
            return false;
        }
        queue.push(Due { at: Instant::now() + self.delay, name: name.detached(), context });
        true
    }

    fn has(&self, name: &ObjectName) -> bool {
        self.queue().places.contains_key(name)
    }

    /// The time at which the first object is due.
    fn first(&self) -> Option<Instant> {
        self.queue().order.first_key_value().map(|(_, due)| due.at)
    }

    /// Takes the first object, if it is due.
    fn take(&self) -> Option<Due> {
        let mut queue = self.queue();
        let (&place, due) = queue.order.first_key_value()?;
        if due.at > Instant::now() {
            return None;
        }
        queue.remove(place)
    }
}

impl Queue {
    fn push(&mut self, due: Due) {
        self.size_bytes += due.size_bytes();
        self.places.insert(due.name.clone(), self.next);
        self.order.insert(self.next, due);
        self.next += 1;
    }

    fn remove(&mut self, place: u64) -> Option<Due> {
        let due = self.order.remove(&place)?;
        self.places.remove(&due.name);
        self.size_bytes -= due.size_bytes();
        Some(due)
    }
}

/// The work of the task.
struct Removals<R> {
    remove: R,
    removers: Arc<Removers>,
    waiting: Arc<Waiting>,
}

impl<R, F> Removals<R>
where
    R: Fn(ObjectName, CausalContext) -> F,
    F: Future<Output = Result<(), EngineError>> + Send + 'static,
{
    /// Removes tombstones that are due. It ends when there is no reaper any more and nothing waits.
    async fn of_queue(&self, mut woken: mpsc::Receiver<()>) {
        loop {
            let Some(at) = self.waiting.first() else {
                match woken.recv().await {
                    Some(()) => continue,
                    None => return,
                }
            };
            sleep_until(at).await;
            // Without a pacer the store has failed, and the next start finds the tombstones.
            let mut pacer = self.removers.begin().await;
            loop {
                // An object may have changed meanwhile, and wait anew.
                let due = iter::from_fn(|| self.waiting.take()).take(REMOVALS_MAX);
                let due: Vec<_> = due.map(|due| (due.name, due.context)).collect();
                match &mut pacer {
                    _ if due.is_empty() => break,
                    Some(pacer) => self.remove_together(&due, pacer).await,
                    None => {}
                }
            }
        }
    }

    /// Searches the store now, and again whenever tombstones were missed. It never ends.
    async fn of_store(&self, wake: &mpsc::WeakSender<()>) {
        loop {
            // A primary that becomes a standby receives tombstones without queueing them.
            let fence = self.removers.store.fence();
            fence.opened().await;
            let fenced = fence.next_change();
            match self.search(wake).await {
                Ok(()) | Err(StoreError::Closed) => {}
                Err(error) => tracing::warn!(%error, "the tombstone scan failed"),
            }
            tokio::select! {
                () = self.waiting.missed.notified() => {}
                () = fenced => {}
            }
            sleep(self.waiting.delay.max(SEARCH_PAUSE_MIN)).await;
        }
    }

    async fn search(&self, wake: &mpsc::WeakSender<()>) -> Result<(), StoreError> {
        let (store, mut after) = (&self.removers.store, None);
        // A search of a shared store would cost too much.
        let Some(local) = store.mode().local() else { return Ok(()) };
        let Some(mut pacer) = self.removers.begin().await else { return Ok(()) };
        while store.failure().is_none_or(|failure| failure.is_disk_full()) {
            let (found, next) = local.tombstones(after).await?;
            self.removers.rest(&mut pacer, 0, 0).await;
            let mut due = Vec::new();
            for (name, context) in found {
                // The time of a write is never before the wall clock. So no tombstone goes early.
                let written_us = context.entries().iter().map(|(_, time)| time.0).max().unwrap_or_default();
                let written = Duration::from_micros(written_us);
                if wall_clock::now_for(written).saturating_sub(written) >= self.waiting.delay {
                    due.push((name, context));
                } else if !self.waiting.has(&name)
                    && self.waiting.add(&name, context)
                    && let Some(wake) = wake.upgrade()
                {
                    let _ = wake.try_send(());
                }
            }
            for together in due.chunks(REMOVALS_MAX) {
                self.remove_together(together, &mut pacer).await;
            }
            if next.is_none() {
                break;
            }
            after = next;
        }
        Ok(())
    }

    /// Removes some tombstones at the same time, and rests.
    async fn remove_together(&self, due: &[(ObjectName, CausalContext)], pacer: &mut RemovalPacer) {
        let mut removals = Vec::new();
        for turn in due.chunks(REMOVALS_PER_TURN) {
            let begun = turn.iter().cloned().map(|(name, context)| (self.remove)(name, context));
            removals.extend(begun.map(|removal| task::spawn("the removal of a tombstone", removal)));
            tokio::task::yield_now().await;
        }
        let mut is_postponed = false;
        for ((name, context), removed) in due.iter().zip(join_all(removals).await) {
            let Ok(Err(error)) = removed else { continue };
            match error {
                EngineError::Store(StoreError::DatacenterUnreachable) => {
                    is_postponed |= !self.waiting.has(name) && self.waiting.add(name, context.clone());
                }
                EngineError::Timeout => self.waiting.missed.notify_one(),
                EngineError::Store(error) if error.is_disk_full() => self.waiting.missed.notify_one(),
                // The next start finds the tombstone.
                EngineError::Store(StoreError::Closed | StoreError::ReadOnly { .. }) => {}
                error => tracing::warn!(%error, "a tombstone could not be removed"),
            }
        }
        self.removers.rest(pacer, due.len(), 0).await;
        if is_postponed {
            sleep(POSTPONED_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::domain::dot::{ActorId, Dot, Time};

    const DELAY: Duration = Duration::from_secs(3);

    fn name(key: &'static str) -> ObjectName {
        ObjectName { bucket: BucketName::new(None, "b".into()), key: key.into() }
    }

    fn context(time: u64) -> CausalContext {
        [Dot { actor: ActorId(1), time: Time(time) }].into_iter().collect()
    }

    impl Waiting {
        fn counted(&self) -> (usize, usize) {
            let queue = self.queue();
            assert_eq!(queue.order.len(), queue.places.len());
            assert_eq!(queue.order.values().map(Due::size_bytes).sum::<usize>(), queue.size_bytes);
            (queue.order.len(), queue.size_bytes)
        }

        fn take_key(&self) -> Option<Bytes> {
            self.take().map(|due| due.name.key)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_object_that_is_noticed_again_waits_once() {
        let waiting = Waiting::new(DELAY, usize::MAX);
        assert!(waiting.add(&name("k"), context(1)));
        let once = waiting.counted();
        assert_eq!(once.0, 1);
        tokio::time::advance(DELAY / 2).await;
        for _ in 0..100 {
            assert!(!waiting.add(&name("k"), context(1)));
        }
        assert_eq!(waiting.counted(), once);
        tokio::time::advance(DELAY / 2).await;
        assert_eq!(waiting.take_key(), Some("k".into()), "it waits since it was first noticed");
        assert_eq!((waiting.counted(), waiting.first()), ((0, 0), None));
    }

    #[tokio::test(start_paused = true)]
    async fn an_object_that_changed_waits_anew() {
        let waiting = Waiting::new(DELAY, usize::MAX);
        assert!(waiting.add(&name("k"), context(1)));
        assert!(waiting.add(&name("other"), context(2)));
        tokio::time::advance(DELAY / 2).await;
        assert!(waiting.add(&name("k"), context(3)));
        assert_eq!(waiting.counted().0, 2);
        tokio::time::advance(DELAY / 2).await;
        assert_eq!((waiting.take_key(), waiting.take_key()), (Some("other".into()), None));
        tokio::time::advance(DELAY / 2).await;
        let due = waiting.take().unwrap();
        assert_eq!((due.name, due.context), (name("k"), context(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn what_waits_is_bounded_in_bytes_and_not_in_names() {
        let large = |n: usize| ObjectName { key: vec![b'x'; n].into(), ..name("") };
        let waiting = Waiting::new(DELAY, 100_000);
        // The default limit on keys allows names of 64 KiB. One of them fits.
        assert!(waiting.add(&large(65_535), context(1)));
        assert!(!waiting.add(&large(65_536), context(1)));
        assert!(waiting.add(&name("small"), context(1)));
        assert_eq!(waiting.counted().0, 2);
        tokio::time::advance(DELAY).await;
        assert!(waiting.take().is_some());
        assert!(waiting.add(&large(65_536), context(1)), "there is room again");
    }

    #[test]
    fn a_name_that_waits_does_not_keep_what_arrived_with_it() {
        let arrived = Bytes::from(vec![b'k'; 1_000_000]);
        let waiting = Waiting::new(DELAY, usize::MAX);
        waiting.add(&ObjectName { key: arrived.slice(5..6), ..name("") }, context(1));
        assert!(arrived.try_into_mut().is_ok(), "somebody keeps the frame");
    }
}
