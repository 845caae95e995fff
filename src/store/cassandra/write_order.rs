//! Makes the writes of one object follow each other. Each one has its turn from the read before it until its outcome is
//! known.
//!
//! Other servers rely on this. If they see a write of this server, they know the state of all its earlier writes of the
//! object: each was acknowledged, or never will be.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ahash::RandomState;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::domain::dot::Time;
use crate::domain::key::ObjectName;

/// There is no write.
const NONE: u64 = u64::MAX;

/// All turns. Objects whose names share a hash share a turn.
pub(super) struct Flights {
    turns: Box<[Arc<Turn>]>,
    hasher: RandomState,
    /// The latest time of any write.
    sent: AtomicU64,
}

struct Turn {
    lock: Arc<Mutex<()>>,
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
    /// Makes `count` turns, or the next power of two.
    pub(super) fn new(count: usize) -> Self {
        let turn = |_| Arc::new(Turn { lock: Arc::default(), begun_behind: AtomicU64::new(NONE) });
        let turns = (0..count.next_power_of_two()).map(turn).collect();
        Self { turns, hasher: RandomState::new(), sent: AtomicU64::new(0) }
    }

    fn turn(&self, name: &ObjectName) -> &Arc<Turn> {
        // The number of turns is a power of two, so the result is a valid index.
        &self.turns[self.hasher.hash_one(name) as usize & (self.turns.len() - 1)]
    }

    /// Waits for the turn of the object. Without `takes_turns`, it does not wait. The caller must choose the time of
    /// the write after this returns.
    pub(super) async fn begin(&self, name: &ObjectName, takes_turns: bool) -> Flight {
        let turn = self.turn(name).clone();
        let guard = if takes_turns { Some(turn.lock.clone().lock_owned().await) } else { None };
        turn.begun_behind.store(self.sent.load(Ordering::SeqCst), Ordering::SeqCst);
        Flight { turn, _guard: guard }
    }

    /// Notes the time of a write before it is sent, or the time after which this server begins.
    pub(super) fn send(&self, time: Time) {
        self.sent.fetch_max(time.0, Ordering::SeqCst);
    }

    /// The latest time of any write.
    pub(super) fn sent(&self) -> Time {
        Time(self.sent.load(Ordering::SeqCst))
    }

    /// The time up to which the outcome of all this server's writes of an object is known.
    pub(super) fn ended(&self, name: &ObjectName) -> Time {
        // This order is necessary. A write that begins between the two reads has a later time than `sent`.
        let sent = self.sent.load(Ordering::SeqCst);
        Time(sent.min(self.turn(name).begun_behind.load(Ordering::SeqCst)))
    }
}
