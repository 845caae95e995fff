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
use super::expiry_rows::{self as rows, Kind, QueueId, SHARDS};
use super::lease::gap_of;
use super::reads::Reader;
use super::requests::{Effort, READ_TIME, Requests, Stream};
use crate::domain::cell::Cell;
use crate::domain::delta::Delta;
use crate::domain::dot::Time;
use crate::domain::expiry_rules::{Policy, QueueEntry};
use crate::domain::key::ObjectName;
use crate::store::StoreFuture;
use crate::store::expiry_queue::{Check, ExpiryQueue, Gap, PAGE_ENTRIES, RebuildState};
use crate::support::receipt::StoreError;

/// How often a server announces itself and reads the shared state.
const REFRESH_INTERVAL: Duration = Duration::from_secs(4);
/// The other servers take over the shards of a server that has been silent for this long.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The datacenter that wrote an object checks it this much earlier than the others, so usually only one removes it.
const REMOTE_DELAY_S: u64 = 15;
const REMOTE_OBJECTS_MAX: usize = 100_000;

pub(super) struct SharedQueue {
    reader: Arc<Reader>,
    id: QueueId,
    state: Mutex<State>,
    shards: tokio::sync::Mutex<[Shard; SHARDS]>,
    /// When the last entries for objects of other datacenters are due, by the hashes of their names.
    relayed: Cache<u128, u64>,
}

#[derive(Default)]
struct State {
    refreshed_at: Option<Instant>,
    /// This server's place among the running servers, and their number.
    rank: Option<(usize, usize)>,
    /// The pace that this server announces, and the slowest one that the other servers have announced.
    own_pace: Duration,
    peer_pace: Duration,
    positions_s: [u64; SHARDS],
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
        Effort { is_listing: true, ..self.requests().quorum_within(READ_TIME) }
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
        rows::put_entry(self.id, &entry.name, second, time)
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
        let mut announcement = rows::announce(self.id, actor.0, now, self.state.lock().own_pace);
        if self.state.lock().rank.is_some_and(|(rank, _)| rank == 0) {
            let slots = leases.slots_of_queue().await.map_err(|error| error.told(true))?;
            announcement.changes.extend(slots.iter().filter_map(|slot| gap_of(&*requests.database, slot)));
        }
        requests.write(&announcement, self.read_effort()).await?;
        let found = requests.rows(rows::read_state(self.id), self.read_effort()).await?;
        if !found.iter().filter_map(rows::decode_state).any(|(kind, ..)| matches!(kind, Kind::Position)) {
            // The queue is new. Its first rebuild covers the writes that have ended.
            let start = |shard| rows::put_time(Kind::Position, shard as u64, earlier(now, self.delay()));
            requests
                .write(&rows::state_mutation(self.id, (0..SHARDS).map(start).collect()), self.read_effort())
                .await?;
            return Ok(());
        }

        let state = &mut *self.state.lock();
        let mut servers = Vec::new();
        state.gaps.clear();
        state.peer_pace = Duration::ZERO;
        for (kind, number, column) in found.iter().filter_map(rows::decode_state) {
            match kind {
                Kind::Server if later(column.time, SILENCE_MAX) < now => {}
                Kind::Server => {
                    servers.push(number);
                    if number != actor.0 {
                        state.peer_pace = state.peer_pace.max(rows::pace_in(column));
                    }
                }
                Kind::Position => state.positions_s[number as usize % SHARDS] = column.time.0 / 1_000_000,
                Kind::Progress if state.progress.as_ref().is_some_and(|own| own.time > column.time) => {}
                Kind::Progress => state.progress = Some(column.clone()),
                Kind::Gap => state.gaps.push(Gap { known: number, until_us: column.time.0 }),
            }
        }
        state.rank = servers.iter().position(|server| *server == actor.0).map(|rank| (rank, servers.len()));
        state.refreshed_at = Some(Instant::now());
        Ok(())
    }

    /// The stored position of a shard, if the shard belongs to this server.
    fn own_position(&self, number: usize) -> Option<u64> {
        let State { rank, positions_s, .. } = *self.state.lock();
        rank.filter(|(rank, count)| number % count == *rank).map(|_| positions_s[number])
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
        let has_ended_minute = position_s / 60 > minute;
        if has_ended_minute {
            self.requests().write(&rows::delete_minute(self.id, number, minute), self.read_effort()).await?;
        }
        if has_ended_minute || last_s.is_some() {
            let position = rows::raise(self.id, Kind::Position, number as u64, Time(position_s * 1_000_000));
            self.requests().write(&position, self.read_effort()).await?;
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
    ) -> StoreFuture<'a, Option<Duration>> {
        Box::pin(async move {
            let mut delay = None;
            for (number, shard) in self.shards.lock().await.iter_mut().enumerate() {
                self.refresh().await?;
                let Some(position_s) = self.own_position(number) else { continue };
                if position_s > shard.position_s {
                    *shard = Shard { position_s, reading: None };
                }
                let now = now.min(Duration::from_micros(self.requests().clock.wall().0));
                let horizon_s = now.saturating_sub(self.delay()).as_secs();
                if self.reader.leases.has_right_time()
                    && self.step(number, shard, horizon_s, entries_max, check).await?
                {
                    delay = delay.max(Some(Duration::from_secs(horizon_s - shard.position_s)));
                }
            }
            Ok(delay)
        })
    }

    fn exchange_pace(&self, time_per_check: Duration) -> Duration {
        let shards = (0..SHARDS).filter_map(|number| self.own_position(number)).count();
        let state = &mut *self.state.lock();
        // Every server adds entries, which spread evenly over all shards.
        let servers = state.rank.map_or(0, |(_, count)| count);
        state.own_pace = time_per_check * (servers * shards) as u32 / SHARDS as u32;
        let is_known = state.refreshed_at.is_some_and(|at| at.elapsed() < SILENCE_MAX);
        if is_known { state.peer_pace } else { Duration::ZERO }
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
            let State { rank, progress, gaps, .. } = &*self.state.lock();
            let state = || RebuildState { progress: progress.clone().map(|it| it.value), gaps: gaps.clone() };
            Ok(rank.is_some_and(|(rank, _)| rank == 0).then(state))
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
                    Kind::Server | Kind::Position => {}
                }
            }
            Ok(state)
        })
    }
}
