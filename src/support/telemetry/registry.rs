//! Lists what one server is doing, such as its connections, background jobs and monitors. Each type of entry has its own
//! list, in the order in which the entries were added. Whoever adds entries must limit their number.
//!
//! Each thread belongs to one registry, so servers in one process do not see each other's entries. A thread that joins
//! none uses the registry of the process.

use std::any::{Any, TypeId};
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use parking_lot::Mutex;

type Key = (TypeId, u64);

#[derive(Debug, Default)]
pub(crate) struct Registry {
    entries: Mutex<BTreeMap<Key, Box<dyn Any + Send>>>,
    /// The number of entries that observe requests. Without any, a request takes no lock.
    observers: AtomicUsize,
}

/// Keeps an entry in its list until this is dropped.
#[must_use]
#[derive(Debug)]
pub(crate) struct Listed {
    registry: Arc<Registry>,
    key: Key,
    is_observer: bool,
}

/// A background job, such as a compaction or a backup, and when it began.
#[derive(Clone)]
pub(super) struct Job(pub(super) &'static str, pub(super) Instant);

thread_local! {
    static OF_THREAD: OnceCell<Arc<Registry>> = const { OnceCell::new() };
}

#[inline]
fn with<T>(read: impl FnOnce(&Arc<Registry>) -> T) -> T {
    static OF_PROCESS: LazyLock<Arc<Registry>> = LazyLock::new(Arc::default);
    OF_THREAD.with(|registry| read(registry.get_or_init(|| OF_PROCESS.clone())))
}

pub(crate) fn current() -> Arc<Registry> {
    with(Arc::clone)
}

/// Makes a new thread belong to `registry`.
pub(crate) fn join(registry: Arc<Registry>) {
    drop(OF_THREAD.with(|of_thread| of_thread.set(registry)));
}

fn keys_of<T: Any>() -> RangeInclusive<Key> {
    (TypeId::of::<T>(), 0)..=(TypeId::of::<T>(), u64::MAX)
}

pub(crate) fn add<T: Any + Send>(entry: T) -> Listed {
    let registry = current();
    let mut entries = registry.entries.lock();
    let key = (TypeId::of::<T>(), entries.range(keys_of::<T>()).next_back().map_or(0, |((_, last), _)| last + 1));
    entries.insert(key, Box::new(entry));
    drop(entries);
    Listed { registry, key, is_observer: false }
}

pub(crate) fn entries<T: Any + Clone>() -> Vec<T> {
    with(|it| it.entries.lock().range(keys_of::<T>()).filter_map(|(_, entry)| entry.downcast_ref().cloned()).collect())
}

/// Adds an entry that [`has_observer`] reports.
pub(super) fn add_observer<T: Any + Send>(entry: T) -> Listed {
    let mut listed = add(entry);
    listed.is_observer = true;
    listed.registry.observers.fetch_add(1, Ordering::Relaxed);
    listed
}

#[inline]
pub(super) fn has_observer<T: Any + Clone>() -> bool {
    with(|registry| registry.observers.load(Ordering::Relaxed) > 0) && !entries::<T>().is_empty()
}

/// Lists a background job for `ombak top`.
pub(crate) fn begin_job(name: &'static str) -> Listed {
    add(Job(name, Instant::now()))
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.registry.entries.lock().remove(&self.key);
        self.registry.observers.fetch_sub(self.is_observer.into(), Ordering::Relaxed);
    }
}
