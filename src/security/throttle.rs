//! Counts the attempts and failures of logins, for each address and for each user at an address.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// The time for which failures count.
pub(super) const WINDOW: Duration = Duration::from_secs(60);

/// An address, and the hash of a name. Names of no user count like the others, so delays do not tell who exists.
type Key = (IpAddr, Option<u64>);

pub(super) struct Throttle {
    names: RandomState,
    // A queue stays only while it has an attempt, or for a minute after a checked password or an attempt of a real user.
    queues: Mutex<Queues>,
}

struct Queues {
    since: Instant,
    by_key: HashMap<Key, Queue>,
}

struct Queue {
    counts: Counts,
    /// The next attempt locks this. The time is that of the last answer.
    turn: Arc<tokio::sync::Mutex<Instant>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) waiting: u32,
    pub(super) failed: u32,
    /// Attempts whose clients left before the check.
    pub(super) abandoned: u32,
}

impl Throttle {
    pub(super) fn new() -> Arc<Self> {
        let queues = Mutex::new(Queues { since: Instant::now(), by_key: HashMap::new() });
        Arc::new(Self { names: RandomState::new(), queues })
    }

    /// Joins the queue of a user at an address, or that of the whole address.
    pub(super) fn join(self: &Arc<Self>, address: IpAddr, user: Option<&str>) -> Ticket {
        let key = (counted_address(address), user.map(|user| self.names.hash_one(user)));
        let mut queues = self.queues();
        let new = || Queue { counts: Counts::default(), turn: Arc::new(Instant::now().into()) };
        let queue = queues.by_key.entry(key).or_insert_with(new);
        queue.counts.waiting += 1;
        Ticket { throttle: self.clone(), key, turn: queue.turn.clone(), is_unanswered: false }
    }

    /// The queues. This forgets their failures when the time is over.
    fn queues(&self) -> MutexGuard<'_, Queues> {
        let mut queues = self.queues.lock();
        if queues.since.elapsed() >= WINDOW {
            queues.since = Instant::now();
            queues.by_key.retain(|_, queue| {
                queue.counts = Counts { waiting: queue.counts.waiting, ..Counts::default() };
                queue.counts.waiting > 0
            });
        }
        queues
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.queues().by_key.is_empty()
    }
}

/// The place of an attempt in a queue.
pub(super) struct Ticket {
    throttle: Arc<Throttle>,
    key: Key,
    turn: Arc<tokio::sync::Mutex<Instant>>,
    /// Whether the attempt counts as abandoned if this is dropped.
    pub(super) is_unanswered: bool,
}

impl Ticket {
    /// Waits for the earlier attempts. The result holds the time of the last answer.
    pub(super) async fn turn(&self) -> OwnedMutexGuard<Instant> {
        self.turn.clone().lock_owned().await
    }

    pub(super) fn counts(&self) -> Counts {
        self.throttle.queues().by_key.get(&self.key).map(|queue| queue.counts).unwrap_or_default()
    }

    /// Counts a failure, and returns the number of those before it.
    pub(super) fn fail(&self) -> u32 {
        let mut queues = self.throttle.queues();
        let Some(Queue { counts, .. }) = queues.by_key.get_mut(&self.key) else { return 0 };
        counts.failed += 1;
        counts.failed - 1
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let queues = &mut self.throttle.queues().by_key;
        if let Some(Queue { counts, .. }) = queues.get_mut(&self.key) {
            counts.waiting -= 1;
            counts.abandoned += u32::from(self.is_unanswered);
            if *counts == Counts::default() {
                queues.remove(&self.key);
            }
        }
    }
}

/// The address under which attempts are counted. An owner of an IPv6 address usually has all addresses with the same
/// first 64 bits, so these count as one.
fn counted_address(peer: IpAddr) -> IpAddr {
    match peer.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}
