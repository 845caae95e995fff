//! The [expiry queue](crate::store::expiry_queue) of all servers (`cassandra-store.md#the-expiry-queue`).
//!
//! Each shard has a partition for each minute, which is read once and then deleted. An entry is never due before its
//! write began, and readers stay one write deadline behind the clock. So no entry appears behind a reader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::time::Instant;

use super::change_rows::number_of;
use super::clock::{earlier, later};
use super::database::{Column, Mutation};
use super::expiry_rows::{self as rows, Kind, QueueId, SHARDS_MAX, SHARDS_MIN};
use super::expiry_shards::Division;
use super::lease::gap_of;
use super::reads::Reader;
use super::requests::{Effort, Queue, READ_TIME, Requests, Stream};
use crate::domain::cell::Cell;
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::expiry_rules::{Policy, QueueEntry};
use crate::domain::key::ObjectName;
use crate::store::StoreFuture;
use crate::store::expiry_queue::{Check, ExpiryQueue, Gap, PAGE_ENTRIES, RebuildState, Remaining};
use crate::support::receipt::StoreError;

/// How often a server announces itself and reads the shared state.
const REFRESH_INTERVAL: Duration = Duration::from_secs(4);
/// The other servers take over the shards of a server that has been silent for this long.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The position of a shard without entries is stored this often, so that the shard does not look overdue.
const IDLE_POSITION_STEP_S: u64 = 5;
/// The datacenter that wrote an object checks it this much earlier than the others, so usually only one removes it.
const REMOTE_DELAY_S: u64 = 15;
const REMOTE_OBJECTS_MAX: usize = 100_000;

pub(super) struct SharedQueue {
    reader: Arc<Reader>,
    id: QueueId,
    state: Mutex<State>,
    shards: tokio::sync::Mutex<Vec<Shard>>,
    /// When the last entries for objects of other datacenters are due, by the hashes of their names.
    relayed: Cache<u128, u64>,
}

#[derive(Default)]
struct State {
    refreshed_at: Option<Instant>,
    division: Division,
    progress: Option<Column>,
    gaps: Vec<Gap>,
}

#[derive(Default)]
struct Shard {
    /// All entries before this second have been checked.
    position_s: u64,
    /// The entries that are being read, and the second at which they end.
    reading: Option<(Stream, u64)>,
}

impl SharedQueue {
    pub(super) fn new(reader: Arc<Reader>) -> Self {
        let id = QueueId::of(&*reader.requests.database);
        Self {
            reader,
            id,
            state: Mutex::default(),
            shards: Default::default(),
            relayed: Cache::new(REMOTE_OBJECTS_MAX),
        }
    }

    fn requests(&self) -> &Requests {
        &self.reader.requests
    }

    /// The longest time from the beginning of a write until its entry can be read.
    fn delay(&self) -> Duration {
        self.reader.bounds.write_deadline + self.reader.bounds.clock_skew_max
    }

    fn read_effort(&self) -> Effort {
        Effort { queue: Queue::Listings, ..self.requests().quorum_within(READ_TIME) }
    }

    /// The entry that a write needs. `before` is as in [`Policy::entry_for`].
    pub(super) fn entry_for(
        &self,
        policy: &Policy,
        name: &ObjectName,
        before: Option<&[Cell]>,
        delta: &Delta,
    ) -> Option<Mutation> {
        let entry = if delta.puts.is_empty() {
            // Another server may be renewing the object, and a check in between would find nothing to queue again.
            let due_s = (Duration::from_micros(delta.dot.time.0) + self.delay() * 2).as_secs() + 2;
            QueueEntry { due_s, name: name.clone() }
        } else {
            policy.entry_for(name, before, delta)?
        };
        Some(self.put(&entry, delta.dot.time))
    }

    /// Records that a write with this time may follow outdated rules.
    pub(super) fn gap(&self, known: u64, time: Time) -> Mutation {
        rows::raise(self.id, Kind::Gap, known, later(time, self.delay()))
    }

    /// The write must end within one write deadline after `time`.
    fn put(&self, entry: &QueueEntry, time: Time) -> Mutation {
        let second = entry.due_s.saturating_sub(self.delay().as_secs() + 1).max(time.0 / 1_000_000);
        rows::put_entry(self.id, &entry.name, (second, time), |hash| self.state.lock().division.shard_for(hash))
    }

    pub(super) async fn add(&self, entries: &[QueueEntry]) -> Result<(), StoreError> {
        let now = self.requests().clock.wall();
        let effort = Effort { deadline: later(now, self.reader.bounds.write_deadline), ..self.read_effort() };
        let puts: Vec<_> = entries.iter().map(|entry| self.put(entry, now)).collect();
        self.requests().write_all(&puts, effort).await?;
        let is_in_time = self.requests().clock.wall() <= effort.deadline && self.reader.leases.has_right_time();
        if is_in_time { Ok(()) } else { Err(StoreError::Unanswered { wanted: 1, had: 0 }) }
    }

    /// Queues an object that another datacenter has written, because that datacenter's servers may stop.
    pub(super) async fn add_remote(
        &self,
        policy: &Policy,
        name: &ObjectName,
        cells: &[Cell],
    ) -> Result<(), StoreError> {
        let Some(end) = policy.expiry.lifetime_among(cells.iter()).and_then(|it| it.end) else { return Ok(()) };
        let now = Duration::from_micros(self.requests().clock.wall().0);
        let mut entry = policy.entry(name, end, now);
        entry.due_s += REMOTE_DELAY_S;
        let hash = rows::hash_of(name);
        // The earlier entry must not have been checked yet.
        let unchecked_s = (now + self.delay() * 2).as_secs();
        if self.relayed.get(&hash).is_none_or(|due_s| !(unchecked_s..=entry.due_s).contains(&due_s)) {
            self.add(std::slice::from_ref(&entry)).await?;
            self.relayed.insert(hash, entry.due_s);
        }
        Ok(())
    }

    /// Announces this server and reads the shared state, unless that was done a moment ago.
    async fn refresh(&self) -> Result<(), StoreError> {
        let Reader { requests, leases, .. } = &*self.reader;
        if self.state.lock().refreshed_at.is_some_and(|at| at.elapsed() < REFRESH_INTERVAL) {
            return Ok(());
        }
        let actor = leases.grant().ok_or(StoreError::NotGranted)?.actor;
        let now = requests.clock.wall();
        let mut announcement = rows::raise(self.id, Kind::Server, actor.0, now);
        if self.state.lock().division.is_first_server() {
            let slots = leases.slots_of_queue().await.map_err(|error| error.told(true))?;
            announcement.changes.extend(slots.iter().filter_map(|slot| gap_of(&*requests.database, slot)));
        }
        requests.write(&announcement, self.read_effort()).await?;
        let found = requests.rows(rows::read_state(self.id), self.read_effort()).await?;
        let (mut servers, mut positions_s, mut gaps, mut progress) = (Vec::new(), Vec::new(), Vec::new(), None);
        for (kind, number, column) in found.iter().filter_map(rows::decode_state) {
            match kind {
                Kind::Server if later(column.time, SILENCE_MAX) < now => {}
                Kind::Server => servers.push(number),
                // A read of several pages may miss the first rows that another server is just adding.
                Kind::Position | Kind::FurtherPosition if number != positions_s.len() as u64 => {}
                Kind::Position | Kind::FurtherPosition => positions_s.push(column.time.0 / 1_000_000),
                Kind::Progress => progress = Some(column),
                Kind::Gap => gaps.push(Gap { known: number, until_us: column.time.0 }),
            }
        }
        let (start, missing) =
            (earlier(now, self.delay()), positions_s.len()..servers.len().clamp(SHARDS_MIN, SHARDS_MAX));
        if !missing.is_empty() {
            // If the whole queue is new, its first rebuild covers the writes that have ended.
            let positions = missing.map(|shard| rows::put_position(shard, start)).collect();
            return requests.write(&rows::state_mutation(self.id, positions), self.read_effort()).await;
        }

        let state = &mut *self.state.lock();
        let rank = servers.iter().position(|server| *server == actor.0).map(|rank| (rank, servers.len()));
        state.division = Division::new(rank, positions_s, start.0 / 1_000_000);
        state.gaps = gaps;
        if let Some(found) = progress.filter(|found| state.progress.as_ref().is_none_or(|own| own.time <= found.time)) {
            state.progress = Some(found.clone());
        }
        state.refreshed_at = Some(Instant::now());
        Ok(())
    }

    /// Takes a step in each shard that `is_chosen`.
    async fn pass(
        &self,
        is_chosen: fn(&Division, usize) -> bool,
        now: Duration,
        entries_max: usize,
        check: &Check<'_>,
    ) -> Result<Option<Remaining>, StoreError> {
        let mut remaining = None::<Remaining>;
        let mut shards = self.shards.lock().await;
        self.refresh().await?;
        shards.resize_with(self.state.lock().division.positions_s.len(), Shard::default);
        for (number, shard) in shards.iter_mut().enumerate() {
            self.refresh().await?;
            let position_s = |it: &Division| it.positions_s.get(number).copied().filter(|_| is_chosen(it, number));
            let Some(position_s) = position_s(&self.state.lock().division) else { continue };
            if position_s > shard.position_s {
                *shard = Shard { position_s, reading: None };
            }
            let now = now.min(Duration::from_micros(self.requests().clock.wall().0));
            let horizon_s = now.saturating_sub(self.delay()).as_secs();
            let was_reading = shard.reading.is_some();
            if self.reader.leases.has_right_time() && self.step(number, shard, horizon_s, entries_max, check).await? {
                let remaining = remaining.get_or_insert_default();
                remaining.delay = remaining.delay.max(Duration::from_secs(horizon_s - shard.position_s));
                remaining.has_full_page |= was_reading || shard.reading.is_some();
            }
        }
        Ok(remaining)
    }

    /// Checks some of a shard's entries before `horizon_s`. Returns whether more may follow.
    async fn step(
        &self,
        number: usize,
        shard: &mut Shard,
        horizon_s: u64,
        entries_max: usize,
        check: &Check<'_>,
    ) -> Result<bool, StoreError> {
        let minute = shard.position_s / 60;
        // After a failure, the next step reads the entries again.
        let (mut stream, end_s) = match shard.reading.take() {
            Some(reading) => reading,
            None if shard.position_s >= horizon_s => return Ok(false),
            None => {
                let end_s = horizon_s.min((minute + 1) * 60);
                (rows::read_entries(self.id, number, shard.position_s..end_s, PAGE_ENTRIES), end_s)
            }
        };
        for _ in 0..entries_max.div_ceil(PAGE_ENTRIES) {
            stream.go_on(self.requests(), self.read_effort()).await?;
            if stream.is_ended {
                break;
            }
        }
        let last_s = stream.rows.back().map(number_of);
        if last_s.is_some() {
            let names = stream.rows.drain(..).filter_map(rows::name_in).collect();
            self.add(&check(names).await).await?;
        }
        let position_s = if stream.is_ended { end_s } else { last_s.unwrap_or(shard.position_s) };
        if position_s / 60 > minute {
            self.requests().write(&rows::delete_minute(self.id, number, minute), self.read_effort()).await?;
        }
        if last_s.is_some() || position_s / IDLE_POSITION_STEP_S > shard.position_s / IDLE_POSITION_STEP_S {
            let position = rows::put_position(number, Time(position_s * 1_000_000));
            self.requests().write(&rows::state_mutation(self.id, vec![position]), self.read_effort()).await?;
        }
        *shard = Shard { position_s, reading: (!stream.is_ended).then_some((stream, end_s)) };
        Ok(position_s < horizon_s)
    }
}

impl ExpiryQueue for SharedQueue {
    fn process<'a>(
        &'a self,
        now: Duration,
        entries_max: usize,
        check: &'a Check<'a>,
    ) -> StoreFuture<'a, Option<Remaining>> {
        Box::pin(async move {
            if let Some(own) = self.pass(Division::is_own, now, entries_max, check).await? {
                return Ok(Some(own));
            }
            // The delay of another server's shards must not slow down this server's writes.
            Ok(self.pass(Division::needs_help, now, entries_max, check).await?.map(|_| Remaining::default()))
        })
    }

    fn save_rebuild(&self, entries: Vec<QueueEntry>, progress: Bytes) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            self.add(&entries).await?;
            let after = self.state.lock().progress.as_ref().map_or(Time(0), |last| Time(last.time.0 + 1));
            let column = Column { value: progress, time: self.requests().clock.wall().max(after) };
            self.requests().write(&rows::put_progress(self.id, column.clone()), self.read_effort()).await?;
            self.state.lock().progress = Some(column);
            Ok(())
        })
    }

    fn rebuild_state(&self) -> StoreFuture<'_, Option<RebuildState>> {
        Box::pin(async {
            self.refresh().await?;
            let State { division, progress, gaps, .. } = &*self.state.lock();
            let state = || RebuildState { progress: progress.clone().map(|it| it.value), gaps: gaps.clone() };
            Ok(division.is_first_server().then(state))
        })
    }

    fn current_rebuild_state(&self) -> StoreFuture<'_, RebuildState> {
        Box::pin(async {
            let found = self.requests().rows(rows::read_state(self.id), self.read_effort()).await?;
            let mut state = RebuildState::default();
            for (kind, known, column) in found.iter().filter_map(rows::decode_state) {
                match kind {
                    Kind::Progress => state.progress = Some(column.value.clone()),
                    Kind::Gap => state.gaps.push(Gap { known, until_us: column.time.0 }),
                    Kind::Server | Kind::Position | Kind::FurtherPosition => {}
                }
            }
            Ok(state)
        })
    }
}
