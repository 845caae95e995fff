//! The hybrid logical clock, which issues the dots of this server.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::domain::context::CausalContext;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::store::{Control, Grant};
use crate::support::receipt::StoreError;
use crate::support::wall_clock::{self, ACTOR_LEAD_MAX};

const LEAD_MAX_US: u64 = ACTOR_LEAD_MAX.as_micros() as u64;
/// The start of 2025. A clock before that has not been set yet, so it does not show that issued times are ahead.
const PLAUSIBLE_US: u64 = 1_735_689_600_000_000;

/// Tells the time since 1970.
pub(super) type WallClock = Arc<dyn Fn() -> Duration + Send + Sync>;

/// Issues dots, as far as the store's [`Grant`] allows. No time is issued twice, even after a crash, or when the wall
/// clock is set back.
pub(super) struct HybridClock {
    store: Arc<dyn Control>,
    wall: WallClock,
    actor: AtomicU64,
    /// The last time that was issued. It falls only when an actor that was far ahead is replaced.
    issued: AtomicU64,
    /// For later times than this, the clock needs another grant. The limit is in the middle of the current grant, so
    /// that the next one comes before this one is used up.
    asks_after: AtomicU64,
    /// This is locked during a request for a grant.
    asking: Mutex<()>,
}

impl HybridClock {
    /// A clock that continues after all times that were ever issued.
    ///
    /// # Errors
    /// When the store grants no times.
    pub(super) fn new(store: Arc<dyn Control>) -> Result<Self, StoreError> {
        Self::with_wall(store, Arc::new(wall_clock::now))
    }

    /// A clock that reads `wall` instead of the system's wall clock.
    pub(super) fn with_wall(store: Arc<dyn Control>, wall: WallClock) -> Result<Self, StoreError> {
        let Grant { actor, after, until } = store.grant(Time(0))?;
        let asks_after = AtomicU64::new(after.0.midpoint(until.0.max(after.0)));
        let (actor, issued) = (AtomicU64::new(actor.0), AtomicU64::new(after.0));
        Ok(Self { store, wall, actor, issued, asks_after, asking: Mutex::default() })
    }

    /// The time on the wall clock, since 1970.
    pub(super) fn wall(&self) -> Duration {
        (self.wall)()
    }

    /// The wall clock's time, in microseconds.
    pub(super) fn now(&self) -> Time {
        Time(u64::try_from(self.wall().as_micros()).unwrap_or(u64::MAX))
    }

    /// Makes a context cover no dot of this server that is not issued yet.
    pub(super) fn clamp(&self, context: &mut CausalContext) -> Result<(), StoreError> {
        let issued = self.issued();
        if context.time_of(issued.actor).is_some_and(|time| time > issued.time) {
            // The grant may have ended, and another server may have written as the actor since. Only a draw shows that.
            let Dot { actor, time } = self.draw()?;
            context.clamp_to_issued(actor, time);
        }
        Ok(())
    }

    /// The actor of the last dot, with the last time that was issued.
    fn issued(&self) -> Dot {
        // The actor is read first. So the time is never before one that this actor has issued.
        let actor = ActorId(self.actor.load(Ordering::Acquire));
        Dot { actor, time: Time(self.issued.load(Ordering::Acquire)) }
    }

    /// Issues a dot that is later than all before it, unless its actor has replaced one that was far ahead. This never
    /// waits.
    ///
    /// # Errors
    /// When the store grants no more times.
    pub(super) fn draw(&self) -> Result<Dot, StoreError> {
        let mut has_asked = false;
        loop {
            let wall = self.now().0;
            // This is read before the grant and the actor. `go_on_as` depends on that.
            let issued = self.issued.load(Ordering::Acquire);
            let next = wall.max(issued + 1);
            if next > self.asks_after.load(Ordering::Acquire) || (is_far_ahead(next, wall) && !has_asked) {
                self.ask(wall)?;
                has_asked = true;
                continue;
            }
            let actor = ActorId(self.actor.load(Ordering::Acquire));
            if self.issued.compare_exchange(issued, next, Ordering::AcqRel, Ordering::Acquire).is_ok() {
                return Ok(Dot { actor, time: Time(next) });
            }
        }
    }

    /// Ends the current grant, because the store has refused a dot of it. The next dot needs a new one.
    pub(super) fn give_up(&self) {
        self.asks_after.store(0, Ordering::Release);
    }

    /// Asks for a grant that includes the next time.
    fn ask(&self, wall: u64) -> Result<(), StoreError> {
        // After a panic in here, the next caller just asks again.
        let _asking = self.asking.lock();
        let mut needed = wall.max(self.issued.load(Ordering::Acquire) + 1);
        let is_ahead = is_far_ahead(needed, wall);
        if is_ahead {
            self.store.replace_actor(Time(wall))?;
        } else if self.asks_after.load(Ordering::Acquire) >= needed {
            return Ok(());
        }
        let Grant { actor, after, until } = self.store.grant(Time(if is_ahead { wall } else { needed }))?;
        if is_ahead && self.actor.load(Ordering::Acquire) != actor.0 {
            let ahead_s = (needed - wall) / 1_000_000;
            tracing::warn!(ahead_s, "earlier writes have times in the future, so the server continues as a new actor");
            self.go_on_as(actor, |_| after.0);
            needed = wall;
        }
        if until.0 < needed {
            return Err(StoreError::NotGranted);
        }
        // Another server may have had the same actor in between.
        if self.actor.load(Ordering::Acquire) != actor.0 || self.issued.load(Ordering::Acquire) < after.0 {
            self.go_on_as(actor, |issued| after.0.max(issued + 1));
        }
        self.asks_after.store(needed.midpoint(until.0), Ordering::Release);
        Ok(())
    }

    /// Changes the actor while other threads may draw dots. Each of them reads `issued` first, then the grant, and then
    /// the actor. If `issued` changes here after they have read it, their own attempt to raise it fails, and they start
    /// again. If they read it later, they find no grant, and ask for one. So no dot has the time of one actor and the
    /// identity of the other.
    fn go_on_as(&self, actor: ActorId, next_issued: impl Fn(u64) -> u64) {
        self.asks_after.store(0, Ordering::Release);
        let _ = self.issued.try_update(Ordering::AcqRel, Ordering::Acquire, |issued| Some(next_issued(issued)));
        self.actor.store(actor.0, Ordering::Release);
    }
}

fn is_far_ahead(time_us: u64, wall_us: u64) -> bool {
    time_us - wall_us > LEAD_MAX_US && wall_us > PLAUSIBLE_US
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::SlowStore;

    #[tokio::test]
    async fn times_rise_strictly_even_when_many_are_drawn_at_once() {
        let clock = Arc::new(HybridClock::new(Arc::new(SlowStore::new(ActorId(1)))).unwrap());
        let draw = |clock: Arc<HybridClock>| async move {
            let mut times = Vec::new();
            for _ in 0..1000 {
                times.push(clock.draw().unwrap().time);
            }
            assert!(times.is_sorted());
            times
        };
        let tasks: Vec<_> = (0..4).map(|_| tokio::spawn(draw(clock.clone()))).collect();
        let mut all = Vec::new();
        for task in tasks {
            all.extend(task.await.unwrap());
        }
        all.sort();
        all.dedup();
        assert_eq!(all.len(), 4000);
        assert_eq!(clock.issued(), Dot { actor: ActorId(1), time: *all.last().unwrap() });
    }
}
