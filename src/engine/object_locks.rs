//! Locks that make the updates of one object follow each other. An update never waits for that of another object, which
//! may be large.

use std::collections::VecDeque;
use std::hash::Hash;
use std::time::{Duration, Instant};

use ahash::RandomState;
use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, MutexGuard};
use smallvec::SmallVec;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::error::EngineError;
use crate::domain::key::ObjectName;
use crate::support::sorting::DynSort;
use crate::support::telemetry::tally;

/// The number of lists. With more of them, threads rarely wait for each other. With fewer, all lists stay in the
/// processor's cache.
const LISTS: usize = 1 << 7;

/// The locks of all objects. Only those that are held take memory.
pub(super) struct ObjectLocks {
    /// A list with one lock takes no further memory. So the processor fetches it all at once.
    lists: Box<[CachePadded<Mutex<List>>]>,
    // The hash is different in each process, so that nobody can choose names with the same hash.
    hasher: RandomState,
}

type List = SmallVec<Held, 1>;

/// A lock that somebody holds.
struct Held {
    /// The hash of the object's name. In the very rare case that two objects have the same one, they share the lock.
    object: u64,
    /// The others who want the lock, in the order in which they asked. Even an empty queue takes time to drop.
    waiting: Option<VecDeque<oneshot::Sender<()>>>,
}

/// The lock of one object. It is released when this is dropped.
pub(super) struct ObjectLock<'a> {
    locks: &'a ObjectLocks,
    object: u64,
}

/// A place in the queue for a lock.
struct Waiting<'a> {
    locks: &'a ObjectLocks,
    object: u64,
    turn: oneshot::Receiver<()>,
}

impl ObjectLocks {
    pub(super) fn new() -> Self {
        Self { lists: (0..LISTS).map(|_| CachePadded::default()).collect(), hasher: RandomState::new() }
    }

    /// Waits for the lock of an object, or of an idempotency key.
    ///
    /// # Errors
    /// [`EngineError::Timeout`] when that takes longer than `patience`.
    pub(super) fn lock(
        &self,
        name: &impl Hash,
        patience: Duration,
    ) -> impl Future<Output = Result<ObjectLock<'_>, EngineError>> {
        self.lock_hash(self.hasher.hash_one(name), patience)
    }

    /// Waits for the locks of several objects. All callers take them in the same order, so they cannot deadlock.
    ///
    /// # Errors
    /// [`EngineError::Timeout`] when that takes longer than `patience` in total.
    pub(super) fn lock_all<'a, N: Iterator<Item = &'a ObjectName>>(
        &self,
        names: N,
        patience: Duration,
    ) -> impl Future<Output = Result<Vec<ObjectLock<'_>>, EngineError>> + use<'_, N> {
        let mut objects: Vec<_> = names.map(|name| self.hasher.hash_one(name)).collect();
        objects.dyn_sort();
        objects.dedup();
        async move {
            let began = Instant::now();
            let mut locks = Vec::with_capacity(objects.len());
            for object in objects {
                locks.push(self.lock_hash(object, patience.saturating_sub(began.elapsed())).await?);
            }
            Ok(locks)
        }
    }

    async fn lock_hash(&self, object: u64, patience: Duration) -> Result<ObjectLock<'_>, EngineError> {
        if let Some(turn) = self.take(object) {
            let began = Instant::now();
            let mut waiting = Waiting { locks: self, object, turn };
            let came = timeout(patience, &mut waiting.turn).await;
            tally::note_lock_wait(began.elapsed());
            let Ok(Ok(())) = came else { return Err(EngineError::Timeout) };
        }
        Ok(ObjectLock { locks: self, object })
    }

    /// Takes a lock if it is free. Otherwise, this returns a place in the queue.
    fn take(&self, object: u64) -> Option<oneshot::Receiver<()>> {
        let mut list = self.list(object);
        let Some(held) = list.iter_mut().find(|held| held.object == object) else {
            list.push(Held { object, waiting: None });
            return None;
        };
        let queue = held.waiting.get_or_insert_default();
        // Before the queue grows, those who have given up leave it.
        if queue.len() == queue.capacity() {
            queue.retain(|waiting| !waiting.is_closed());
        }
        let (pass, turn) = oneshot::channel();
        queue.push_back(pass);
        Some(turn)
    }

    /// Passes a lock on to the next one who waits for it.
    fn release(&self, object: u64) {
        let mut list = self.list(object);
        let Some(at) = list.iter().position(|held| held.object == object) else { return };
        while let Some(next) = list[at].waiting.as_mut().and_then(VecDeque::pop_front) {
            // This fails if the next one has given up.
            if next.send(()).is_ok() {
                return;
            }
        }
        list.swap_remove(at);
    }

    fn list(&self, object: u64) -> MutexGuard<'_, List> {
        self.lists[object as usize % LISTS].lock()
    }
}

impl Drop for ObjectLock<'_> {
    fn drop(&mut self) {
        self.locks.release(self.object);
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        // The lock may have been passed on to this place after its owner gave up.
        self.turn.close();
        if self.turn.try_recv().is_ok() {
            self.locks.release(self.object);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::task::Poll;

    use futures_util::poll;
    use tokio::pin;

    use super::*;
    use crate::domain::key::BucketName;

    const PATIENCE: Duration = Duration::from_secs(60);

    fn name(key: u32) -> ObjectName {
        let bucket = BucketName { bucket_type: "t".into(), bucket: "b".into() };
        ObjectName { bucket, key: key.to_string().into() }
    }

    fn held(locks: &ObjectLocks) -> usize {
        locks.lists.iter().map(|list| list.lock().len()).sum()
    }

    /// Before, a put could wait for as long as an update of 200,000 members of another object took.
    #[tokio::test]
    async fn nobody_waits_for_another_object() {
        let locks = ObjectLocks::new();
        let mut guards = Vec::new();
        for key in 0..10 * LISTS as u32 {
            guards.push(locks.lock(&name(key), Duration::ZERO).await.ok().unwrap());
        }
        assert_eq!(held(&locks), guards.len());
        drop(guards);
        assert_eq!(held(&locks), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn waiters_get_the_lock_in_their_order_and_those_who_gave_up_are_left_out() {
        let (locks, name) = (ObjectLocks::new(), name(1));
        let first = locks.lock(&name, PATIENCE).await.ok().unwrap();
        assert!(matches!(locks.lock(&name, Duration::from_millis(1)).await, Err(EngineError::Timeout)));
        let (second, third) = (locks.lock(&name, PATIENCE), locks.lock(&name, PATIENCE));
        pin!(second, third);
        assert!(poll!(&mut second).is_pending() && poll!(&mut third).is_pending());
        drop(first);
        assert!(poll!(&mut third).is_pending());
        let Poll::Ready(Ok(second)) = poll!(&mut second) else { panic!("it is the second one's turn") };
        drop(second);
        assert!(poll!(&mut third).is_ready());
        assert_eq!(held(&locks), 0);
    }

    #[tokio::test]
    async fn a_lock_that_comes_after_its_waiter_gave_up_is_passed_on() {
        let (locks, name) = (ObjectLocks::new(), name(1));
        let first = locks.lock(&name, PATIENCE).await.ok().unwrap();
        let mut second = Box::pin(locks.lock(&name, PATIENCE));
        let mut third = Box::pin(locks.lock(&name, PATIENCE));
        assert!(poll!(&mut second).is_pending() && poll!(&mut third).is_pending());
        // Now the lock is on its way to the second one.
        drop(first);
        drop(second);
        assert!(poll!(&mut third).is_ready());
        assert_eq!(held(&locks), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn those_who_gave_up_do_not_fill_the_queue() {
        let locks = ObjectLocks::new();
        let _first = locks.lock(&name(1), PATIENCE).await;
        for _ in 0..10_000 {
            assert!(locks.lock(&name(1), Duration::ZERO).await.is_err());
        }
        let list = locks.list(locks.hasher.hash_one(name(1)));
        assert!(list[0].waiting.as_ref().unwrap().capacity() < 100);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn only_one_at_a_time_holds_a_lock() {
        let shared = Arc::new((ObjectLocks::new(), [const { AtomicU32::new(0) }; 3]));
        let tasks = (0..16).map(|task| {
            let shared = shared.clone();
            tokio::spawn(async move {
                let (locks, holders) = &*shared;
                for turn in 0..2_000_u32 {
                    let object = (task + turn) % 3;
                    let Ok(_lock) = locks.lock(&name(object), Duration::from_micros(u64::from(turn % 50) * 20)).await
                    else {
                        continue;
                    };
                    let holders = &holders[object as usize];
                    assert_eq!(holders.fetch_add(1, Ordering::SeqCst), 0);
                    tokio::task::yield_now().await;
                    holders.fetch_sub(1, Ordering::SeqCst);
                }
            })
        });
        for task in tasks.collect::<Vec<_>>() {
            task.await.unwrap();
        }
        assert_eq!(held(&shared.0), 0);
    }
}
