//! The shared state of the catch-up. Each entry is a time that only increases. It is stored as the write timestamp of a
//! row, so concurrent and late writes need no coordination.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Buf, Bytes};

use super::journal::{self, DatacenterId, LANES, Lanes, Shard};
use super::progress::{Failures, Progress};
use crate::domain::dot::{ActorId, Time};
use crate::store::cassandra::clock::earlier;
use crate::store::cassandra::database::{Change, Column, Mutation, Part, Partition, Row, RowKey};
use crate::store::cassandra::requests::{Effort, Requests, Stream};
use crate::store::cassandra::rows;
use crate::store::cassandra::sections::DATACENTERS;
use crate::support::receipt::StoreError;

const PAGE_ROWS: usize = 1_000;
/// The value of rows that need none. Release 0.6.0 assigns no lanes beside a server that writes a lower one.
pub(super) const NO_VALUE: &[u8] = &[2];
/// The other servers take over the shards of a server that has been silent for this long.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// Entries this close to the end of their retention are not read, because they could be deleted during the read.
const RETENTION_MARGIN: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Entry {
    /// When a server started the journal. If several did, the earliest time applies.
    JournalStart(Time),
    /// Until when a server could write without journal entries.
    GapEnd,
    /// Journal entries before this time may have been deleted.
    Trimmed,
    /// Up to when the other datacenters' writes to a shard have arrived in this datacenter.
    Position(DatacenterId, Shard),
    /// When a datacenter finished its last full scan.
    Scanned(DatacenterId),
    /// When a server last offered to take part in the catch-up.
    Server(DatacenterId, ActorId),
    /// Until when the clocks of the datacenters differed so much that a reader could pass entries too early.
    ClocksDiffer,
    /// Like `Position`, for one lane.
    LanePosition(DatacenterId, usize),
    /// Up to when a lane has been read. The row's value has the failures that keep the position behind.
    Cursor(DatacenterId, usize),
    /// When a datacenter last began a successful read of all leases. It has recorded every earlier gap.
    LeasesChecked(DatacenterId),
}

impl Entry {
    fn row_key(self) -> RowKey {
        let (kind, parts) = match self {
            Self::JournalStart(time) => (0, [time.0, 0]),
            Self::GapEnd => (1, [0, 0]),
            Self::Trimmed => (2, [0, 0]),
            Self::Position(datacenter, shard) => (3, [datacenter.0, shard.0]),
            Self::Scanned(datacenter) => (4, [datacenter.0, 0]),
            Self::Server(datacenter, actor) => (5, [datacenter.0, actor.0]),
            Self::ClocksDiffer => (6, [0, 0]),
            Self::LanePosition(datacenter, lane) => (7, [datacenter.0, lane as u64]),
            Self::Cursor(datacenter, lane) => (8, [datacenter.0, lane as u64]),
            // This row comes first, so a read with several pages cannot miss a gap that was recorded before it.
            Self::LeasesChecked(datacenter) => (-1, [datacenter.0, 0]),
        };
        vec![Part::Number(DATACENTERS), Part::Number(kind), Part::Blob(parts.map(u64::to_be_bytes).concat().into())]
    }

    /// Returns `None` for a row of another kind.
    fn decode(row: &Row) -> Option<(Self, Column)> {
        let [_, Part::Number(kind), Part::Blob(parts)] = &row.key[..] else { return None };
        let mut parts = &parts[..];
        let (first, second) = (parts.try_get_u64().ok()?, parts.try_get_u64().ok()?);
        let entry = match kind {
            0 => Self::JournalStart(Time(first)),
            1 => Self::GapEnd,
            2 => Self::Trimmed,
            3 => Self::Position(DatacenterId(first), Shard(second)),
            4 => Self::Scanned(DatacenterId(first)),
            5 => Self::Server(DatacenterId(first), ActorId(second)),
            6 => Self::ClocksDiffer,
            7 if second < LANES as u64 => Self::LanePosition(DatacenterId(first), second as usize),
            8 if second < LANES as u64 => Self::Cursor(DatacenterId(first), second as usize),
            -1 => Self::LeasesChecked(DatacenterId(first)),
            _ => return None,
        };
        Some((entry, row.columns[0].clone()?))
    }
}

fn partition() -> Partition {
    rows::own_partition(b"datacenters")
}

pub(super) fn mutation(entries: &[(Entry, Time)], value: &Bytes) -> Mutation {
    let put = |&(entry, time): &(Entry, Time)| Change::Put {
        row: entry.row_key(),
        columns: [Some(value.clone()), None],
        time,
    };
    Mutation { partition: partition(), changes: entries.iter().map(put).collect() }
}

pub(super) async fn read(requests: &Requests, effort: Effort) -> Result<Vec<(Entry, Column)>, StoreError> {
    let rows = requests.rows(Stream::new(partition(), rows::section(DATACENTERS), PAGE_ROWS), effort).await?;
    Ok(rows.iter().filter_map(Entry::decode).collect())
}

/// A server's copy of the entries.
#[derive(Default)]
pub(super) struct State {
    times: BTreeMap<Entry, Time>,
    /// The progress of each datacenter in each lane.
    lanes: BTreeMap<DatacenterId, Vec<Progress>>,
}

impl State {
    pub(super) fn raise(&mut self, entry: Entry, Column { value, time }: Column) {
        if self.get(entry) >= Some(time) {
            return;
        }
        self.times.insert(entry, time);
        match entry {
            Entry::Position(of, shard) => {
                self.lanes_mut(of)[shard.lanes()].iter_mut().for_each(|lane| lane.raise_position(time))
            }
            Entry::LanePosition(of, lane) => self.lanes_mut(of)[lane].raise_position(time),
            Entry::Cursor(of, lane) => {
                if let Some(failures) = Failures::decode(value) {
                    self.lanes_mut(of)[lane].raise_cursor(time, failures);
                }
            }
            _ => {}
        }
    }

    fn lanes_mut(&mut self, datacenter: DatacenterId) -> &mut [Progress] {
        self.lanes.entry(datacenter).or_insert_with(|| vec![Progress::default(); LANES])
    }

    pub(super) fn get(&self, entry: Entry) -> Option<Time> {
        self.times.get(&entry).copied()
    }

    pub(super) fn journal_start(&self) -> Option<Time> {
        self.times.keys().find_map(|entry| if let Entry::JournalStart(time) = entry { Some(*time) } else { None })
    }

    /// The journal has an entry for every write after this time.
    pub(super) fn gap_end(&self) -> Time {
        [Entry::GapEnd, Entry::Trimmed, Entry::ClocksDiffer]
            .into_iter()
            .filter_map(|entry| self.get(entry))
            .max()
            .unwrap_or_default()
    }

    /// The progress that a datacenter has made in all of these lanes.
    pub(super) fn progress(&self, datacenter: DatacenterId, lanes: Lanes) -> Progress {
        let Some([first, others @ ..]) = self.lanes.get(&datacenter).map(|all| &all[lanes]) else {
            return Progress::default();
        };
        let mut progress = first.clone();
        others.iter().for_each(|other| progress.meet(other));
        progress
    }

    /// A datacenter needs no journal entries before this time.
    pub(super) fn slowest_position(&self, datacenter: DatacenterId) -> Time {
        self.progress(datacenter, 0..LANES).position_of(&|_| true).or_else(|| self.journal_start()).unwrap_or_default()
    }

    /// Whether the journal lacks writes after a position, which only a full scan can find.
    pub(super) fn has_gap_after(&self, position: Option<Time>, now: Time) -> bool {
        let retained_from = earlier(now, journal::RETENTION.saturating_sub(RETENTION_MARGIN));
        position.unwrap_or_default() < self.gap_end()
            || position.or_else(|| self.journal_start()).unwrap_or_default() < retained_from
    }

    /// The lanes of a shard that are assigned to a server, if any.
    pub(super) fn lanes_of(&self, datacenter: DatacenterId, actor: ActorId, shard: Shard, now: Time) -> Option<Lanes> {
        let (servers, all) = (self.servers(datacenter, now), shard.lanes());
        let (rank, count) = (servers.iter().position(|server| *server == actor)?, servers.len());
        let own = all.start.max(rank * LANES / count)..all.end.min((rank + 1) * LANES / count);
        (!own.is_empty()).then_some(own)
    }

    /// The latest time that the clock of any server has shown.
    pub(super) fn latest_clock(&self) -> Time {
        let heartbeats = self.times.iter().filter(|(entry, _)| matches!(entry, Entry::Server(..)));
        heartbeats.map(|(_, time)| *time).max().unwrap_or_default()
    }

    /// The servers that take part in a datacenter's catch-up, in the order of their actors.
    pub(super) fn servers(&self, datacenter: DatacenterId, now: Time) -> Vec<ActorId> {
        let live = |(entry, time): (&Entry, &Time)| match *entry {
            Entry::Server(of, actor) if of == datacenter && *time >= earlier(now, SILENCE_MAX) => Some(actor),
            _ => None,
        };
        self.times.iter().filter_map(live).collect()
    }
}

#[cfg(test)]
#[test]
fn each_lane_has_one_owner() {
    let (east, now) = (DatacenterId(1), Time(1));
    for count in [1, 3, 11, 70] {
        let mut state = State::default();
        for actor in 0..count {
            state.raise(Entry::Server(east, ActorId(actor)), Column { value: NO_VALUE.into(), time: now });
        }
        for shard in journal::shards() {
            let lanes_of = |actor| state.lanes_of(east, ActorId(actor), shard, now);
            assert!((0..count).filter_map(lanes_of).flatten().eq(shard.lanes()), "{count} servers");
        }
    }
}
