//! Scans that may rest for any time, as that of an export whose output nobody reads.
//!
//! A scan holds the memtables of its moment. When the tree frees one, it *detaches* the scans that still hold it: each
//! gets a copy of the few rows that it has yet to read there. So it shows the same moment, and writers get the memory.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use super::layers::{Gate, TreeRows};
use super::memtable::Memtable;
use super::view::{Borrowed, Flow};

/// All such scans of a tree, and some that have ended.
#[derive(Default)]
pub(crate) struct Resting(Mutex<Vec<Weak<Mutex<TreeRows>>>>);

/// One of them.
pub(crate) struct RestingRows(Arc<Mutex<TreeRows>>);

/// A panic of a visitor ends its scan, and the list is sound at any time.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Resting {
    pub(super) fn add(&self, rows: TreeRows) -> RestingRows {
        let rows = Arc::new(Mutex::new(rows));
        let mut scans = lock(&self.0);
        if scans.len() == scans.capacity() {
            scans.retain(|scan| scan.strong_count() > 0);
            // So the list is searched once for as many new scans as it has.
            let count = scans.len();
            scans.reserve(count);
        }
        scans.push(Arc::downgrade(&rows));
        RestingRows(rows)
    }

    pub(super) fn detach_from(&self, memtable: &Arc<Memtable>) {
        let scans: Vec<_> = lock(&self.0).iter().filter_map(Weak::upgrade).collect();
        for scan in scans {
            let mut rows = lock(&scan);
            if rows.holds(memtable) {
                rows.detach();
            }
        }
    }
}

impl RestingRows {
    /// See [`TreeRows::visit`].
    pub(crate) fn visit(&mut self, gate: &mut Gate, visit: impl FnMut(Borrowed<'_>, Borrowed<'_>) -> Flow) -> Flow {
        let mut rows = lock(&self.0);
        rows.gate = *gate;
        let flow = rows.visit(visit);
        *gate = rows.gate;
        flow
    }
}
