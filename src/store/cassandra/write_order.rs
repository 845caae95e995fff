//! Makes the writes of one object follow each other. Each one has its turn from the read before it until its outcome is
//! known.
//!
//! Other servers rely on this. If they see a write of this server, they know the state of all its earlier writes of the
//! object: each was acknowledged, or never will be.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use ahash::RandomState;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::OwnedMutexGuard;

use crate::domain::dot::Time;
use crate::domain::key::ObjectName;

/// There is no write.
const NONE: u64 = u64::MAX;

/// Each object has its own turn, because a conditional write keeps it while waiting for other datacenters.
pub(super) struct Flights {
    lists: Box<[Mutex<Turns>]>,
    hasher: RandomState,
    /// The latest time of any write.
    sent: AtomicU64,
}

/// The turns that are in use, with the hashes of their objects' names.
type Turns = Vec<(u64, Weak<Turn>)>;

struct Turn {
    lock: Arc<tokio::sync::Mutex<()>>,
    /// The value of `sent` when the current write began. The time of this write is later.
    begun_behind: AtomicU64,
}

/// A write whose outcome is unknown. It must be dropped when the outcome is known.
pub(super) struct Flight {
    turn: Arc<Turn>,
    _guard: Option<OwnedMutexGuard<()>>,
}

impl Drop for Flight {
    fn drop(&mut self) {
        self.turn.begun_behind.store(NONE, Ordering::SeqCst);
    }
}

impl Flights {
    pub(super) fn new(list_count: usize) -> Self {
        let lists = (0..list_count.max(1)).map(|_| Mutex::default()).collect();
        Self { lists, hasher: RandomState::new(), sent: AtomicU64::new(0) }
    }

    fn list(&self, object: u64) -> MutexGuard<'_, Turns> {
        self.lists[object as usize % self.lists.len()].lock()
    }

    fn turn(&self, name: &ObjectName) -> Arc<Turn> {
        let object = self.hasher.hash_one(name);
        let mut list = self.list(object);
        find(&list, object).unwrap_or_else(|| {
            let turn = Arc::new(Turn { lock: Arc::default(), begun_behind: AtomicU64::new(NONE) });
            list.retain(|(_, turn)| turn.strong_count() > 0);
            list.push((object, Arc::downgrade(&turn)));
            turn
        })
    }

    /// Waits for the turn of the object. Without `takes_turns`, it does not wait. The caller must choose the time of
    /// the write after this returns.
    pub(super) async fn begin(&self, name: &ObjectName, takes_turns: bool) -> Flight {
        let turn = self.turn(name);
        let guard = if takes_turns { Some(turn.lock.clone().lock_owned().await) } else { None };
        turn.begun_behind.store(self.sent.load(Ordering::SeqCst), Ordering::SeqCst);
        Flight { turn, _guard: guard }
    }

    /// Notes the time of a write before it is sent, or the time after which this server begins.
    pub(super) fn send(&self, time: Time) {
        self.sent.fetch_max(time.0, Ordering::SeqCst);
    }

    /// Forgets the times of an actor that was far ahead.
    pub(super) fn rewind(&self, time: Time) {
        self.sent.store(time.0, Ordering::SeqCst);
    }

    /// The latest time of any write.
    pub(super) fn sent(&self) -> Time {
        Time(self.sent.load(Ordering::SeqCst))
    }

    /// The time up to which the outcome of all this server's writes of an object is known.
    pub(super) fn ended(&self, name: &ObjectName) -> Time {
        // This order is necessary. A write that begins between the two reads has a later time than `sent`.
        let sent = self.sent.load(Ordering::SeqCst);
        let object = self.hasher.hash_one(name);
        let turn = find(&self.list(object), object);
        Time(sent.min(turn.map_or(NONE, |turn| turn.begun_behind.load(Ordering::SeqCst))))
    }
}

fn find(turns: &Turns, object: u64) -> Option<Arc<Turn>> {
    turns.iter().find(|(other, _)| *other == object)?.1.upgrade()
}
