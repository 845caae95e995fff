//! Scans that may rest for any time, as that of an export whose output nobody reads.
//!
//! A scan holds the memtables of its moment. When the tree frees one, it *detaches* the scans that still hold it: they
//! get a [copy](super::kept_rows) of what they have yet to read there. So each shows the same moment, and writers get the memory.

use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

/// All such scans of a tree, and some that have ended.
pub(crate) struct Resting<S>(Mutex<Vec<Weak<Mutex<S>>>>);

/// One of them.
pub(crate) struct RestingScan<S>(Arc<Mutex<S>>);

/// A panic of a visitor ends its scan, and the list is sound at any time.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

impl<S> Default for Resting<S> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<S> Resting<S> {
    pub(super) fn add(&self, scan: S) -> RestingScan<S> {
        let scan = Arc::new(Mutex::new(scan));
        let mut scans = lock(&self.0);
        if scans.len() == scans.capacity() {
            scans.retain(|scan| scan.strong_count() > 0);
            // So the list is searched once for as many new scans as it has.
            let count = scans.len();
            scans.reserve(count);
        }
        scans.push(Arc::downgrade(&scan));
        RestingScan(scan)
    }

    /// Those that have not ended.
    pub(super) fn all(&self) -> Vec<RestingScan<S>> {
        lock(&self.0).iter().filter_map(Weak::upgrade).map(RestingScan).collect()
    }
}

impl<S> RestingScan<S> {
    pub(super) fn wake(&self) -> MutexGuard<'_, S> {
        lock(&self.0)
    }
}
