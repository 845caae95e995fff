//! Finds the objects that may need a [cleanup](crate::store::embedded::cleanup). Objects are identified by the keys of
//! their headers. The counts are only hints: if they are lost, the next slow scan reports its object again.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use xxhash_rust::xxh3::xxh3_64;

use super::empty_ranges::JUMP_ROWS;

/// A scan that meets no more dead rows than this does not report them.
pub(crate) const DEAD_ROWS_MIN: u64 = 4 * JUMP_ROWS;
const COUNTED_OBJECTS_MAX: usize = 64 * 1024;
const DUE_OBJECTS_MAX: usize = 1024;

/// The dead rows that scans have met in one object since its last cleanup.
#[derive(Clone, Copy, Default)]
pub(crate) struct Waste {
    /// Rows in long runs, which later scans [jump over](super::empty_ranges).
    pub(crate) once: u64,
    /// Rows that every scan steps over again. A row counts once for each scan.
    pub(crate) repeated: u64,
}

impl Waste {
    pub(crate) fn rows(self) -> u64 {
        self.once + self.repeated
    }
}

#[derive(Default)]
pub(crate) struct WasteByObject {
    state: Mutex<State>,
    has_due: AtomicBool,
    /// Notified when an object becomes due.
    pub(crate) signal: Arc<Condvar>,
}

#[derive(Default)]
struct State {
    /// By the hash of the object: its waste, and the number of rows at which it is due. `None` if it is due already.
    counts: HashMap<u64, (Waste, Option<u64>)>,
    due: VecDeque<Bytes>,
}

impl WasteByObject {
    pub(crate) fn add(&self, object: &Bytes, more: Waste) {
        let State { counts, due } = &mut *self.state.lock();
        if counts.len() >= COUNTED_OBJECTS_MAX {
            counts.retain(|_, (_, due_at)| due_at.is_none());
        }
        let (waste, due_at) = counts.entry(xxh3_64(object)).or_insert((Waste::default(), Some(DEAD_ROWS_MIN)));
        waste.once += more.once;
        waste.repeated += more.repeated;
        if due.len() < DUE_OBJECTS_MAX && due_at.take_if(|rows| waste.rows() >= *rows).is_some() {
            due.push_back(object.clone());
            self.has_due.store(true, Ordering::Relaxed);
            self.signal.notify_one();
        }
    }

    pub(crate) fn has_due(&self) -> bool {
        self.has_due.load(Ordering::Relaxed)
    }

    pub(crate) fn due_count(&self) -> usize {
        self.state.lock().due.len()
    }

    /// Takes the next due object. It does not become due again before [`postpone`](Self::postpone) or
    /// [`reset`](Self::reset).
    pub(crate) fn take_due(&self) -> Option<(Bytes, Waste)> {
        let mut state = self.state.lock();
        let object = state.due.pop_front()?;
        self.has_due.store(!state.due.is_empty(), Ordering::Relaxed);
        let (waste, _) = *state.counts.get(&xxh3_64(&object))?;
        Some((object, waste))
    }

    /// Makes an object due when its waste reaches `rows`, which may have happened already.
    pub(crate) fn postpone(&self, object: &Bytes, rows: u64) {
        self.state.lock().counts.entry(xxh3_64(object)).or_default().1 = Some(rows);
        self.add(object, Waste::default());
    }

    pub(crate) fn reset(&self, object: &Bytes) {
        self.state.lock().counts.remove(&xxh3_64(object));
    }
}
