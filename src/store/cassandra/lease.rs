//! Leases of actors. A lease allows one server to write as an actor until a certain time.
//!
//! The cluster has as many slots as there were servers at the same time. Each slot has an actor and a bound. A server
//! takes a slot, and raises its bound again and again. It never writes or acknowledges anything after the bound. So
//! when another server takes the slot, all acknowledged writes of the previous one are complete.
//!
//! A server that has crashed may have left a write on a single replica or in a hint. A successor could miss that write
//! and overwrite a part of it, so the actor *rests* until repairs have spread the write.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::clock::{Clock, later, until};
use super::clock_check::ClockCheck;
use super::database::{Change, Consistency, Database, DatabaseError, Slot};
use super::expiry_rows::{self, Kind, QueueId, put_time};
use super::precautions::{Precaution, Precautions};
use super::requests::READ_TIME;
use super::write_order::Flights;
use crate::domain::dot::{ActorId, Dot, Time};
use crate::store::Grant;
use crate::support::receipt::StoreError;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::metrics;
use crate::support::wall_clock::ACTOR_LEAD_MAX;

/// In the last part of a lease, a server begins no writes. This is the divisor of the lease's length.
const LAST_PART: u32 = 15;

/// The holder of a retired slot. The numbers of processes are random, so none has this one.
pub(super) const RETIRED: u128 = 0;

/// The first bytes of a holder. The previous release refuses feeds and deadlines beside a holder without the first
/// eight. The other three say that the server maintains indexes on fields.
const HOLDER_PREFIX: u128 = u128::from_be_bytes(*b"feedtimeidx\0\0\0\0\0");
const RANDOM_BITS: u128 = u128::MAX >> 88;

/// A server that journals its writes for other datacenters sets slot versions to multiples of this.
pub(super) const JOURNALING_STEP: u64 = 1 << 20;
/// A server that writes to the expiry queue raises slot versions by this. Releases up to 0.5.0 add one, or
/// [`JOURNALING_STEP`].
const VERSION_STEP: u64 = 1 << 32;

/// How often a change of this server's slot is sent if its own earlier changes keep arriving first.
const CHANGE_ATTEMPTS_MAX: usize = 3;

/// The version that a slot gets when this server changes it.
pub(super) fn next_version(database: &dyn Database, version: u64) -> u64 {
    (version + 1).next_multiple_of(VERSION_STEP) + version_remainder(database)
}

fn version_remainder(database: &dyn Database) -> u64 {
    if database.topology().is_some() { 0 } else { JOURNALING_STEP / 2 }
}

/// The gap that the expiry queue must record if the last holder of a slot did not write to it.
pub(super) fn gap_of(database: &dyn Database, slot: &Slot) -> Option<Change> {
    let is_foreign = slot.holder != Some(RETIRED) && slot.version % VERSION_STEP != version_remainder(database);
    is_foreign.then(|| put_time(Kind::Gap, 0, slot.bound))
}

/// The settings for leases.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaseOptions {
    pub(super) length: Duration,
    pub(super) clock_skew_max: Duration,
    pub(super) actor_rest: Duration,
    pub(super) slots_max: u32,
    /// A number that identifies this process.
    pub(super) holder: u128,
    pub(super) precautions: Precautions,
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    number: u32,
    actor: ActorId,
    version: u64,
    /// All earlier times of the actor are at or before this one.
    after: Time,
    bound: Time,
    /// When the last change of the slot was requested. This clock continues while the machine is suspended.
    asked: Duration,
}

/// Takes and renews the lease of this server.
pub(super) struct Leases {
    database: Arc<dyn Database>,
    clock: Arc<dyn Clock>,
    options: LeaseOptions,
    // Never held across an await.
    lease: Mutex<Option<Lease>>,
    /// Whether the server has left. A renewal holds this, since the slot cannot be freed while its version changes.
    has_left: tokio::sync::Mutex<bool>,
    clock_check: ClockCheck,
    /// The time of the last dot that the store has drawn for itself.
    drawn: AtomicU64,
    /// The end of the previous lease on this server's slot.
    previous_bound: AtomicU64,
}

impl Leases {
    pub(super) fn new(database: Arc<dyn Database>, clock: Arc<dyn Clock>, options: LeaseOptions) -> Self {
        let clock_check = ClockCheck::new(clock.clone(), options.clock_skew_max);
        Self {
            database,
            clock,
            options,
            lease: Mutex::default(),
            has_left: false.into(),
            clock_check,
            drawn: AtomicU64::new(0),
            previous_bound: AtomicU64::new(0),
        }
    }

    fn lease(&self) -> MutexGuard<'_, Option<Lease>> {
        // Every change is a single assignment, so the value is never half changed.
        self.lease.lock()
    }

    /// The lease, if it is valid for that much longer by both clocks.
    fn lasting(&self, longer: Duration) -> Option<Lease> {
        let is_lasting = |lease: &Lease| {
            later(self.clock.wall(), longer) <= lease.bound
                && self.clock.passed() + longer < lease.asked + self.options.length
        };
        (*self.lease()).filter(is_lasting)
    }

    /// The lease, if a write may begin now.
    fn to_write(&self) -> Option<Lease> {
        if !self.options.precautions.include(Precaution::LeaseToWrite) {
            return self.lease().map(|lease| Lease { bound: Time(u64::MAX), ..lease });
        }
        self.lasting(self.options.length / LAST_PART)
            .filter(|_| self.has_right_time() && self.database.objection().is_none())
    }

    /// The right to write with new times.
    pub(super) fn grant(&self) -> Option<Grant> {
        let Lease { actor, after, bound, .. } = self.to_write()?;
        Some(Grant { actor, after, until: bound })
    }

    /// Draws a dot for a name or a ticket. These have their own times, apart from those of requests.
    pub(super) fn draw(&self) -> Result<Dot, StoreError> {
        let grant = self.grant().ok_or(StoreError::NotGranted)?;
        let wall = self.clock.wall();
        let next = |drawn: u64| wall.0.max(drawn + 1).max(grant.after.0 + 1);
        let drawn = self.drawn.try_update(Ordering::AcqRel, Ordering::Acquire, |drawn| Some(next(drawn)));
        let time = Time(next(drawn.unwrap_or_else(|drawn| drawn)));
        if time > grant.until { Err(StoreError::NotGranted) } else { Ok(Dot { actor: grant.actor, time }) }
    }

    /// Whether a write with this dot may begin.
    pub(super) fn covers(&self, dot: Dot) -> bool {
        self.to_write().is_some_and(|lease| lease.actor == dot.actor && dot.time <= lease.bound)
    }

    /// Whether a write of this actor may be acknowledged.
    pub(super) fn is_held(&self, actor: ActorId) -> bool {
        !self.options.precautions.include(Precaution::LeaseToAcknowledge)
            || self.lasting(Duration::ZERO).is_some_and(|lease| lease.actor == actor && self.has_right_time())
    }

    /// The actor of this server, even if it may not write at the moment.
    pub(super) fn actor(&self) -> Option<ActorId> {
        self.lease().map(|lease| lease.actor)
    }

    /// Stops using an actor without freeing its slot. The next renewal takes another slot.
    pub(super) fn abandon_actor(&self, actor: ActorId) {
        self.lease().take_if(|lease| lease.actor == actor);
    }

    /// Whether this server's clock agrees with those of the database.
    pub(super) fn has_right_time(&self) -> bool {
        self.clock_check.is_right() || !self.options.precautions.include(Precaution::RightTime)
    }

    /// Compares the clock with those of the database. If the difference is too large, this server does not write until
    /// its clock is right again.
    pub(super) async fn check_clock(&self) -> Result<(), DatabaseError> {
        self.clock_check.compare(&*self.database).await
    }

    /// Renews the lease, even if it has expired. If the slot has another holder by now, this takes a new one.
    pub(super) async fn keep(&self, flights: &Flights) -> Result<(), DatabaseError> {
        let has_left = self.has_left.lock().await;
        if *has_left {
            return Ok(());
        }
        if !self.has_right_time() {
            // With a wrong clock, the server does not know which leases have ended.
            return Err(DatabaseError::Refused { reason: "the clock is out of sync".to_owned() });
        }
        let lease = *self.lease();
        if let Some(lease) = lease.filter(|lease| !self.is_far_ahead(lease.bound))
            && self.renew(lease, flights.sent()).await?
        {
            return Ok(());
        }
        *self.lease() = None;
        self.take(flights).await
    }

    /// Whether a time was reached while the clocks of the whole cluster were far ahead.
    fn is_far_ahead(&self, time: Time) -> bool {
        until(self.clock.wall(), time) > self.options.length + ACTOR_LEAD_MAX
    }

    /// Renews the lease. Returns whether the slot still belongs to this server.
    async fn renew(&self, lease: Lease, issued: Time) -> Result<bool, DatabaseError> {
        let asked = self.clock.passed();
        let bound = later(self.clock.wall().max(issued), self.options.length).max(lease.bound);
        let Some(version) = self.change(lease, Some(self.holder()), bound).await? else { return Ok(false) };
        // The server may have given up the actor in the meantime.
        if let Some(held) = self.lease().as_mut().filter(|held| held.actor == lease.actor) {
            *held = Lease { version, bound, asked, ..lease };
            return Ok(true);
        }
        Ok(false)
    }

    fn holder(&self) -> u128 {
        HOLDER_PREFIX | self.options.holder & RANDOM_BITS
    }

    /// Changes the slot of a lease. Returns its new version, or `None` if this server no longer holds the slot.
    async fn change(&self, lease: Lease, holder: Option<u128>, bound: Time) -> Result<Option<u64>, DatabaseError> {
        let mut since = lease.version;
        for _ in 0..CHANGE_ATTEMPTS_MAX {
            let slot = Slot { actor: lease.actor, holder, version: next_version(&*self.database, since), bound };
            if self.put(lease.number, Some(since), &slot).await? {
                return Ok(Some(slot.version));
            }
            // An earlier renewal that timed out may have been applied after all.
            match self.database.slot(lease.number).await? {
                Some(found) if found.holder == Some(self.holder()) && found.actor == lease.actor => {
                    since = found.version
                }
                _ => return Ok(None),
            }
        }
        Ok(None)
    }

    /// Changes a slot, and returns whether that succeeded. If the answer is lost, it reads the slot to find out.
    async fn put(&self, number: u32, since: Option<u64>, slot: &Slot) -> Result<bool, DatabaseError> {
        let error = match self.database.put_slot(number, since, slot).await {
            Ok(is_done) => return Ok(is_done),
            Err(error) => error,
        };
        let found = self.database.slot(number).await?;
        if found.as_ref().map(|found| found.version) == since {
            // The change was not made.
            return Err(error);
        }
        Ok(found.as_ref() == Some(slot))
    }

    /// Takes the first free slot, or creates one. As a last resort, it replaces a resting actor with a new one.
    async fn take(&self, flights: &Flights) -> Result<(), DatabaseError> {
        let LeaseOptions { clock_skew_max, actor_rest, slots_max, precautions, .. } = self.options;
        let skew = if precautions.include(Precaution::LeaseIsOver) { clock_skew_max } else { Duration::ZERO };
        let rest = if precautions.include(Precaution::ActorsRest) { actor_rest } else { Duration::ZERO };
        for (rest, keeps_actor) in [(rest, true), (Duration::ZERO, false)] {
            for number in 0..slots_max {
                let before = self.database.slot(number).await?;
                let is_held =
                    |slot: &Slot| slot.holder.is_some() && self.clock.wall() <= later(slot.bound, skew + rest);
                if before.as_ref().is_none_or(|slot| !is_held(slot) && !self.is_far_ahead(slot.bound))
                    && self.take_slot(number, before, keeps_actor, flights).await?
                {
                    return Ok(());
                }
            }
        }
        Err(DatabaseError::Refused {
            reason: format!(
                "all {slots_max} slots are taken, and each running server needs one: stop another server, or raise \
                 cassandra_servers_max"
            ),
        })
    }

    /// Returns `false` if another server was faster.
    async fn take_slot(
        &self,
        number: u32,
        before: Option<Slot>,
        keeps_actor: bool,
        flights: &Flights,
    ) -> Result<bool, DatabaseError> {
        let (asked, wall) = (self.clock.passed(), self.clock.wall());
        if let Some(gap) = before.as_ref().and_then(|slot| gap_of(&*self.database, slot)) {
            let mutation = expiry_rows::state_mutation(QueueId::of(&*self.database), vec![gap]);
            self.database.write(&mutation, Consistency::Quorum, READ_TIME).await?;
        }
        let (version, issued) = before.as_ref().map(|slot| (slot.version, slot.bound)).unwrap_or_default();
        let kept = before.as_ref().filter(|_| keeps_actor).map(|slot| slot.actor);
        let actor = kept.unwrap_or_else(|| self.new_actor(number, version));
        let after = if self.options.precautions.include(Precaution::LeaseGoesOn) { wall.max(issued) } else { wall };
        let slot = Slot {
            actor,
            holder: Some(self.holder()),
            version: next_version(&*self.database, version),
            bound: later(after, self.options.length),
        };
        if !self.put(number, before.map(|slot| slot.version), &slot).await? {
            return Ok(false);
        }
        // This must come first. It says that the outcome of all writes of the previous holder is known.
        flights.send(after);
        if self.is_far_ahead(flights.sent().max(Time(self.drawn.load(Ordering::Acquire)))) {
            flights.rewind(after);
            self.drawn.store(0, Ordering::Release);
        }
        *self.lease() = Some(Lease { number, actor, version: slot.version, after, bound: slot.bound, asked });
        self.previous_bound.store(issued.0, Ordering::Release);
        Ok(true)
    }

    /// The last time at which another server has had a lease in this datacenter, or zero.
    pub(super) async fn last_use(&self) -> Result<Time, DatabaseError> {
        let own = self.lease().map(|lease| lease.actor);
        let others = self.local_slots().await?.into_iter().filter(|slot| Some(slot.actor) != own);
        let bounds = others.map(|slot| slot.bound).filter(|bound| !self.is_far_ahead(*bound));
        Ok(bounds.fold(Time(self.previous_bound.load(Ordering::Acquire)), Time::max).min(self.clock.wall()))
    }

    /// Refuses to start while a server of a release before 0.6.0 holds a lease in any datacenter.
    pub(super) async fn check_releases(&self) -> Result<(), DatabaseError> {
        let slots = match self.database.writing_datacenters() {
            Some(topology) => {
                let mut slots = topology.slots(topology.local(), None).await?;
                for datacenter in topology.others() {
                    slots.extend(topology.slots(&datacenter, None).await?);
                }
                slots
            }
            None => self.local_slots().await?,
        };
        let is_held = |slot: &&Slot| {
            let has_ended = self.clock.wall() > later(slot.bound, self.options.clock_skew_max);
            slot.holder.is_some_and(|holder| holder != RETIRED) && !has_ended && !self.is_far_ahead(slot.bound)
        };
        if slots.iter().filter(is_held).all(|slot| [0, JOURNALING_STEP / 2].contains(&(slot.version % VERSION_STEP))) {
            return Ok(());
        }
        let reason = "a server of a release before 0.6.0 holds a lease (see `ombak cassandra slots`): upgrade all \
                      servers to 0.6.0 first, or stop them and wait until their leases have ended";
        Err(DatabaseError::Refused { reason: reason.to_owned() })
    }

    async fn local_slots(&self) -> Result<Vec<Slot>, DatabaseError> {
        let mut slots = Vec::new();
        for number in 0..self.options.slots_max {
            let Some(slot) = self.database.slot(number).await? else { break };
            slots.push(slot);
        }
        Ok(slots)
    }

    /// Whether a server of the previous release holds a lease.
    pub(super) async fn has_older_holders(&self) -> Result<bool, DatabaseError> {
        let is_older = |holder: u128| holder != RETIRED && holder & !RANDOM_BITS != HOLDER_PREFIX;
        let now = self.clock.wall();
        Ok(self.slots_of_queue().await?.iter().any(|slot| slot.bound > now && slot.holder.is_some_and(is_older)))
    }

    /// The slots of all servers that should write to this server's expiry queue.
    pub(super) async fn slots_of_queue(&self) -> Result<Vec<Slot>, DatabaseError> {
        let Some(topology) = self.database.writing_datacenters() else { return self.local_slots().await };
        let mut slots = topology.slots(topology.local(), None).await?;
        for datacenter in topology.others().iter().filter(|_| self.database.topology().is_none()) {
            slots.extend(topology.slots(datacenter, None).await?);
        }
        Ok(slots)
    }

    /// A new actor. It is made of the number of the process, which is random, and of the slot.
    fn new_actor(&self, number: u32, version: u64) -> ActorId {
        let (high, low) = ((self.options.holder >> 64) as u64, self.options.holder as u64);
        ActorId(high ^ low.rotate_left(32) ^ u64::from(number).rotate_right(16) ^ version.rotate_right(32))
    }

    /// Frees the slot at once, unless the actor must rest. `issued` is the last time of a request.
    pub(super) async fn end(&self, issued: Time, must_rest: bool) -> Result<(), DatabaseError> {
        *self.has_left.lock().await = true;
        let lease = self.lease().take();
        let Some(lease) = lease.filter(|_| !must_rest) else { return Ok(()) };
        let issued = issued.max(Time(self.drawn.load(Ordering::Acquire)));
        // With a bound of now, the next holder need not use times in the future. But if the clock was set back, later
        // times may have been used, so the bound stays.
        let wall = self.clock.wall();
        let bound = if issued <= wall { wall.max(lease.after) } else { lease.bound };
        self.change(lease, None, bound).await.map(drop)
    }

    /// The state of the lease, the nodes and the clock.
    pub(super) fn measures(&self) -> [Measure; 3] {
        let [nodes, clock_offset] = self.clock_check.measures();
        [Measure::new(&metrics::CASSANDRA_LEASE, self.left().as_secs()), nodes, clock_offset]
    }

    /// The time until the lease ends.
    pub(super) fn left(&self) -> Duration {
        self.lease().map(|lease| until(self.clock.wall(), lease.bound)).unwrap_or_default()
    }
}
