//! Lets several datacenters accept writes independently (`cassandra-store.md#several-datacenters`).
//!
//! Cassandra replicates between datacenters asynchronously, and a new write can overtake an older one. The local
//! replicas therefore cannot tell whether they have all of an object. This module provides that knowledge.
//!
//! - `journal`: the names of the objects that each datacenter has written, and the index entries that it has removed
//! - `catch_up`: reads those objects from every datacenter, and updates the derived data
//! - `state`, `progress`: the rows that record how far each datacenter has caught up
//! - `arrived`: limits causal contexts to the writes that have certainly arrived
//! - `unlocked`: the steps of a write that wait for other datacenters

mod arrived;
pub(super) mod catch_up;
mod interface;
mod journal;
pub(super) mod monitor;
mod progress;
mod removals;
mod state;
mod unlocked;

use std::collections::{HashSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{sleep, timeout};

pub(super) use self::arrived::Arrived;
use self::journal::{DatacenterId, Journal, LANES};
use self::state::{Entry, State};
use super::clock::{earlier, later, until};
use super::complete_writes::Known;
use super::database::{Column, Replicas, Slot, Topology};
use super::lease::{JOURNALING_STEP, RETIRED};
use super::read_context::Bounds;
use super::requests::{Effort, Requests};
use crate::domain::dot::{ActorId, Time};
use crate::domain::key::ObjectName;
use crate::store::{DatacenterStatus, Scan};
use crate::support::join::try_join_all;
use crate::support::receipt::StoreError;

/// The pause between two probes, and between two rounds of the catch-up.
const PERIOD: Duration = Duration::from_secs(1);
/// The timeout of a probe, and of a read from every datacenter without which a request fails.
pub(super) const REQUIRED_READ_TIME: Duration = Duration::from_secs(3);
/// The timeout of such a read if the request can also succeed without it.
pub(super) const OPTIONAL_READ_TIME: Duration = Duration::from_secs(1);
/// The other datacenters are unreachable if no probe has succeeded for this long.
const UNREACHABLE_AFTER: Duration = PERIOD.saturating_add(REQUIRED_READ_TIME);
/// A datacenter is reported as behind if its lag exceeds the minimum by this much.
const LAG_TOLERANCE: Duration = Duration::from_secs(20);
/// How many objects a server copies at the same time, depending on the round trip.
const OBJECTS_IN_FLIGHT: RangeInclusive<usize> = 256..=1_024;
const ROUND_TRIPS_KEPT: usize = 30;

/// What this server knows about the replication between datacenters.
pub(super) struct Datacenters {
    id: DatacenterId,
    requests: Arc<Requests>,
    /// Copies from other datacenters are slow, so they do not count against the limit for local requests.
    copying: Requests,
    bounds: Bounds,
    pub(super) journal: Journal,
    /// For recently read objects, the writes that this server has copied ahead of the catch-up.
    copied: Known,
    // Never held across an await.
    observed: Mutex<Observed>,
}

#[derive(Default)]
struct Observed {
    state: State,
    local_actors: Arc<HashSet<ActorId>>,
    last_probe: Option<Probe>,
    /// The durations of the last successful probes, newest first.
    round_trips: VecDeque<Duration>,
}

impl Observed {
    fn note_local(&mut self, actor: ActorId) {
        if !self.local_actors.contains(&actor) {
            Arc::make_mut(&mut self.local_actors).insert(actor);
        }
    }
}

/// A successful read of the state from every datacenter.
#[derive(Clone, Copy)]
struct Probe {
    /// Wall clock time.
    started: Time,
    /// Monotonic time.
    finished: Duration,
}

impl Datacenters {
    /// Returns `None` unless several datacenters accept writes independently. Call this before taking a lease, which
    /// erases the evidence that the previous holder kept no journal.
    pub(super) async fn open(
        requests: Arc<Requests>,
        bounds: Bounds,
        objects_max: usize,
    ) -> Result<Option<Self>, StoreError> {
        let Some(id) = requests.database.topology().map(|topology| DatacenterId::of(topology.local())) else {
            return Ok(None);
        };
        let journal = Journal::new(requests.clone(), id, objects_max);
        let (database, clock) = (requests.database.clone(), requests.clock.clone());
        let mut copying = Requests::new(database, clock, 2 * OBJECTS_IN_FLIGHT.end(), bounds.write_deadline / 5);
        copying.counters = requests.counters.clone();
        let this = Self {
            id,
            requests,
            copying,
            bounds,
            journal,
            copied: Known::new(objects_max),
            observed: Mutex::default(),
        };
        this.check_leases(None).await?;
        this.probe().await;
        Ok(Some(this))
    }

    /// Call this after taking the first lease, which proves that the clock is right, and before the first write.
    pub(super) async fn start_journal(&self) -> Result<(), StoreError> {
        self.local_slots().await?;
        if self.observed().state.journal_start().is_some() {
            return Ok(());
        }
        let start = earlier(self.now(), self.bounds.clock_skew_max);
        self.record(&[(Entry::JournalStart(start), start)]).await
    }

    fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock()
    }

    fn now(&self) -> Time {
        self.requests.clock.wall()
    }

    pub(super) fn id(&self) -> u64 {
        self.id.0
    }

    /// The shortest recent round trip. An average would rise under overload, and the catch-up would add more load.
    fn round_trip(&self) -> Duration {
        self.observed().round_trips.iter().min().copied().unwrap_or_default()
    }

    pub(super) fn local(&self) -> &str {
        self.requests.database.topology().map_or("", Topology::local)
    }

    /// Whether this actor's server does the work that only one server per datacenter should do.
    pub(super) fn is_first_server(&self, actor: ActorId) -> bool {
        self.observed().state.servers(self.id, self.now()).first() == Some(&actor)
    }

    /// Whether all acknowledged writes of other datacenters up to this time have arrived.
    pub(super) fn has_caught_up_to(&self, time: Time) -> bool {
        self.status().complete_until >= Some(time)
    }

    pub(super) fn others(&self) -> Vec<String> {
        self.requests.database.topology().map(Topology::others).unwrap_or_default()
    }

    /// The age at which all writes that a journal entry stands for are complete.
    fn delay(&self) -> Duration {
        journal::ENTRY_SPAN + self.bounds.write_deadline + self.bounds.clock_skew_max
    }

    pub(super) fn are_reachable(&self) -> bool {
        let last_probe = self.observed().last_probe;
        last_probe.is_some_and(|probe| self.requests.clock.passed() <= probe.finished + UNREACHABLE_AFTER)
    }

    /// Runs a request that needs every datacenter, and abandons it as soon as one is known to be unreachable.
    pub(super) async fn while_reachable<T>(
        &self,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let until_unreachable = async {
            while self.are_reachable() {
                sleep(PERIOD / 4).await;
            }
        };
        tokio::select! {
            biased;
            () = until_unreachable => Err(StoreError::DatacenterUnreachable),
            result = request => result,
        }
    }

    /// Extends reads to a quorum of every datacenter.
    ///
    /// # Errors
    /// When a datacenter is known to be unreachable.
    pub(super) fn everywhere(&self, effort: Effort, time_max: Duration) -> Result<Effort, StoreError> {
        if !self.are_reachable() {
            return Err(StoreError::DatacenterUnreachable);
        }
        let deadline = effort.deadline.min(later(self.now(), time_max));
        Ok(Effort { read_from: Some(Replicas::EachQuorum), deadline, ..effort })
    }

    /// Raises entries of the shared state.
    async fn record(&self, entries: &[(Entry, Time)]) -> Result<(), StoreError> {
        self.record_with(entries, Bytes::from_static(state::NO_VALUE)).await
    }

    async fn record_with(&self, entries: &[(Entry, Time)], value: Bytes) -> Result<(), StoreError> {
        let effort = self.requests.quorum_within(self.bounds.write_deadline);
        self.requests.write(&state::mutation(entries, &value), effort).await?;
        let state = &mut self.observed().state;
        entries.iter().for_each(|&(entry, time)| state.raise(entry, Column { value: value.clone(), time }));
        Ok(())
    }

    async fn slots(&self, datacenter: &str, from: Option<Replicas>) -> Result<Vec<Slot>, StoreError> {
        let Some(topology) = self.requests.database.topology() else { return Ok(Vec::new()) };
        topology.slots(datacenter, from).await.map_err(|error| error.told(true))
    }

    /// Reads the lease slots of this datacenter, and remembers their actors.
    async fn local_slots(&self) -> Result<Vec<Slot>, StoreError> {
        let slots = self.slots(self.local(), None).await?;
        slots.iter().for_each(|slot| self.observed().note_local(slot.actor));
        Ok(slots)
    }

    /// Reads the shared state.
    async fn refresh(&self, from: Option<Replicas>) -> Result<(), StoreError> {
        let effort = Effort { read_from: from, ..self.requests.quorum_within(self.bounds.write_deadline) };
        let entries = state::read(&self.requests, effort).await?;
        let mut observed = self.observed();
        for (entry, column) in entries {
            if let Entry::Server(of, actor) = entry
                && of == self.id
            {
                observed.note_local(actor);
            }
            observed.state.raise(entry, column);
        }
        Ok(())
    }

    /// Reads the leases and the shared state. Records a gap if a lease belongs to a server that keeps no journal.
    async fn check_leases(&self, from: Option<Replicas>) -> Result<(), StoreError> {
        let others = self.others();
        let remote = try_join_all(others.iter().map(|other| self.slots(other, from)));
        let (local, remote) = tokio::try_join!(self.local_slots(), remote)?;
        // A server records a gap before it takes over the lease, so the state must be read after the leases.
        self.refresh(from).await?;

        let keeps_no_journal =
            |slot: &&Slot| !slot.version.is_multiple_of(JOURNALING_STEP) && slot.holder != Some(RETIRED);
        let gap_end = local.iter().chain(remote.iter().flatten()).filter(keeps_no_journal).map(|slot| slot.bound).max();
        let recorded = self.observed().state.get(Entry::GapEnd);
        match gap_end {
            Some(end) if gap_end > recorded => self.record(&[(Entry::GapEnd, end)]).await,
            _ => Ok(()),
        }
    }

    /// Refreshes the state from every datacenter, and returns whether all of them responded.
    async fn probe(&self) -> bool {
        let (started, sent) = (self.now(), self.requests.clock.passed());
        let refreshed = timeout(REQUIRED_READ_TIME, self.refresh(Some(Replicas::EachQuorum))).await;
        let has_succeeded = matches!(refreshed, Ok(Ok(())));
        if has_succeeded {
            let (mut observed, finished) = (self.observed(), self.requests.clock.passed());
            observed.last_probe = Some(Probe { started, finished });
            observed.round_trips.push_front(finished.saturating_sub(sent));
            observed.round_trips.truncate(ROUND_TRIPS_KEPT);
        }
        has_succeeded
    }

    /// The datacenters that are unreachable. A failed probe does not name them, so their servers' silence decides.
    fn unreachable(&self) -> Vec<String> {
        if self.are_reachable() {
            return Vec::new();
        }
        let (others, now, state) = (self.others(), self.now(), &self.observed().state);
        let is_silent = |other: &&String| state.servers(DatacenterId::of(other), now).is_empty();
        let silent: Vec<String> = others.iter().filter(is_silent).cloned().collect();
        if silent.is_empty() { others } else { silent }
    }

    fn status(&self) -> DatacenterStatus {
        self.status_of(&|_| true)
    }

    /// The status of the selected bucket types.
    fn status_of(&self, is_selected: &dyn Fn(&Bytes) -> bool) -> DatacenterStatus {
        let (others, unreachable, now) = (self.others(), self.unreachable(), self.now());
        let state = &self.observed().state;
        let progress = state.progress(self.id, 0..LANES);
        let (complete_until, failures) = (progress.position_of(is_selected), progress.failures.descriptions());
        let scan = state.has_gap_after(complete_until, now).then(|| match state.gap_end() > now {
            true if state.get(Entry::ClocksDiffer) > Some(now) => Scan::WaitsForClocks,
            true => Scan::WaitsForUpgrade,
            false => Scan::Running,
        });
        let lag = until(complete_until.or(state.journal_start()).unwrap_or_default(), now);
        let is_late = !unreachable.is_empty() || scan.is_some() || lag > self.delay() + LAG_TOLERANCE;
        DatacenterStatus {
            is_behind: is_late && !others.is_empty(),
            others,
            unreachable,
            complete_until,
            lag,
            scan,
            failures,
        }
    }

    /// All writes to this object up to the returned time have arrived, if they were acknowledged.
    fn position(&self, name: &ObjectName) -> Time {
        let lane = journal::lane_of(name);
        let progress = self.observed().state.progress(self.id, lane..lane + 1);
        progress.position_of(&|bucket_type| *bucket_type == name.bucket.bucket_type).unwrap_or_default()
    }
}

/// The error of a request that has written nothing, because its read from every datacenter failed.
pub(super) fn unreachable(error: StoreError) -> StoreError {
    match error {
        StoreError::Unavailable { .. } | StoreError::Unanswered { .. } => StoreError::DatacenterUnreachable,
        error => error,
    }
}
