//! Lets several datacenters accept writes independently (`cassandra-store.md#several-datacenters`).
//!
//! Cassandra replicates between datacenters asynchronously, and a new write can overtake an older one. The local
//! replicas therefore cannot tell whether they have all of an object. This module provides that knowledge.
//!
//! - `journal`: the names of the objects that each datacenter has written, and the index entries that it has removed
//! - `catch_up`: reads those objects from every datacenter, and updates the derived data
//! - `state`: the rows that record how far each datacenter has caught up
//! - `arrived`: limits causal contexts to the writes that have certainly arrived

mod ability;
mod arrived;
pub(super) mod catch_up;
mod journal;
pub(super) mod monitor;
mod removals;
mod state;

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{sleep, timeout};

pub(super) use self::arrived::Arrived;
use self::journal::{DatacenterId, Journal};
use self::state::{Entry, State};
use super::clock::{earlier, later, until};
use super::complete_writes::Known;
use super::database::{Replicas, Slot, Topology};
use super::lease::{JOURNALING_STEP, RETIRED};
use super::read_context::Bounds;
use super::requests::{Effort, Requests};
use crate::domain::dot::{ActorId, Time};
use crate::domain::key::ObjectName;
use crate::store::{DatacenterStatus, Scan};
use crate::support::join::try_join_all;
use crate::support::receipt::{Cause, StoreError};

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

/// What this server knows about the replication between datacenters.
pub(super) struct Datacenters {
    id: DatacenterId,
    requests: Arc<Requests>,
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
}

/// A successful read of the state and the leases from every datacenter.
#[derive(Clone, Copy)]
struct Probe {
    /// Wall clock time. Every earlier gap in the journal is known.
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
        let this = Self { id, requests, bounds, journal, copied: Known::new(objects_max), observed: Mutex::default() };
        this.refresh(None).await?;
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
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Time {
        self.requests.clock.wall()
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
            () = until_unreachable => Err(Cause::DatacenterUnreachable.error()),
            result = request => result,
        }
    }

    /// Extends reads to a quorum of every datacenter.
    ///
    /// # Errors
    /// When a datacenter is known to be unreachable.
    pub(super) fn everywhere(&self, effort: Effort, time_max: Duration) -> Result<Effort, StoreError> {
        if !self.are_reachable() {
            return Err(Cause::DatacenterUnreachable.error());
        }
        let deadline = effort.deadline.min(later(self.now(), time_max));
        Ok(Effort { read_from: Some(Replicas::EachQuorum), deadline, ..effort })
    }

    /// Raises entries of the shared state.
    async fn record(&self, entries: &[(Entry, Time)]) -> Result<(), StoreError> {
        self.requests.write(&state::mutation(entries), self.requests.quorum_within(self.bounds.write_deadline)).await?;
        self.observed().state.raise(entries.iter().copied());
        Ok(())
    }

    async fn slots(&self, datacenter: &str, from: Option<Replicas>) -> Result<Vec<Slot>, StoreError> {
        let Some(topology) = self.requests.database.topology() else { return Ok(Vec::new()) };
        topology.slots(datacenter, from).await.map_err(|error| error.told(true))
    }

    /// Reads the lease slots of this datacenter, and remembers their actors.
    async fn local_slots(&self) -> Result<Vec<Slot>, StoreError> {
        let slots = self.slots(self.local(), None).await?;
        let actors = &mut self.observed().local_actors;
        if slots.iter().any(|slot| !actors.contains(&slot.actor)) {
            Arc::make_mut(actors).extend(slots.iter().map(|slot| slot.actor));
        }
        Ok(slots)
    }

    /// Reads the leases and the shared state. Records a gap if a lease belongs to a server that keeps no journal.
    async fn refresh(&self, from: Option<Replicas>) -> Result<(), StoreError> {
        let others = self.others();
        let remote = try_join_all(others.iter().map(|other| self.slots(other, from)));
        let (local, remote) = tokio::try_join!(self.local_slots(), remote)?;
        // A server records a gap before it takes over the lease, so the state must be read after the leases.
        let effort = Effort { read_from: from, ..self.requests.quorum_within(self.bounds.write_deadline) };
        let entries = state::read(&self.requests, effort).await?;
        self.observed().state.raise(entries);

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
        let started = self.now();
        let refreshed = timeout(REQUIRED_READ_TIME, self.refresh(Some(Replicas::EachQuorum))).await;
        let has_succeeded = matches!(refreshed, Ok(Ok(())));
        if has_succeeded {
            self.observed().last_probe = Some(Probe { started, finished: self.requests.clock.passed() });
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
        let (others, unreachable, now) = (self.others(), self.unreachable(), self.now());
        let state = &self.observed().state;
        let scan = state.needs_scan(self.id, now).then(|| match state.gap_end() > now {
            true if state.get(Entry::ClocksDiffer) > Some(now) => Scan::WaitsForClocks,
            true => Scan::WaitsForUpgrade,
            false => Scan::Running,
        });
        let lag = until(state.slowest_cursor(self.id), now);
        let is_late = !unreachable.is_empty() || scan.is_some() || lag > self.delay() + LAG_TOLERANCE;
        let complete_until = journal::shards().map(|shard| state.get(Entry::Position(self.id, shard))).min().flatten();
        DatacenterStatus { is_behind: is_late && !others.is_empty(), others, unreachable, complete_until, lag, scan }
    }

    /// All writes to this object up to the returned time have arrived, if they were acknowledged.
    fn position(&self, name: &ObjectName) -> Time {
        let entry = Entry::Position(self.id, journal::shard_of(name));
        self.observed().state.get(entry).unwrap_or_default()
    }
}

/// The error of a request that has written nothing, because its read from every datacenter failed.
pub(super) fn unreachable(error: StoreError) -> StoreError {
    match error {
        StoreError::Unavailable { .. } | StoreError::Unanswered { .. } => Cause::DatacenterUnreachable.error(),
        error => error,
    }
}
