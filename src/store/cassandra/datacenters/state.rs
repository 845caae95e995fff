//! The shared state of the catch-up. Each entry is a time that only increases. It is stored as the write timestamp of a
//! row, so concurrent and late writes need no coordination.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Buf, Bytes};

use super::journal::{self, DatacenterId, Shard};
use crate::domain::dot::{ActorId, Time};
use crate::store::cassandra::clock::earlier;
use crate::store::cassandra::database::{Change, Mutation, Part, Partition, Row, RowKey};
use crate::store::cassandra::requests::{Effort, Requests, Stream};
use crate::store::cassandra::rows;
use crate::store::cassandra::sections::DATACENTERS;
use crate::support::receipt::StoreError;

const PAGE_ROWS: usize = 1_000;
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
        };
        vec![Part::Number(DATACENTERS), Part::Number(kind), Part::Blob(parts.map(u64::to_be_bytes).concat().into())]
    }

    /// Returns `None` for a row that a later release has added.
    fn decode(row: &Row) -> Option<(Self, Time)> {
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
            _ => return None,
        };
        Some((entry, row.columns[0].as_ref()?.time))
    }
}

fn partition() -> Partition {
    rows::own_partition(b"datacenters")
}

pub(super) fn mutation(entries: &[(Entry, Time)]) -> Mutation {
    let put = |&(entry, time): &(Entry, Time)| Change::Put {
        row: entry.row_key(),
        columns: [Some(Bytes::from_static(&[1])), None],
        time,
    };
    Mutation { partition: partition(), changes: entries.iter().map(put).collect() }
}

pub(super) async fn read(requests: &Requests, effort: Effort) -> Result<Vec<(Entry, Time)>, StoreError> {
    let rows = requests.rows(Stream::new(partition(), rows::section(DATACENTERS), PAGE_ROWS), effort).await?;
    Ok(rows.iter().filter_map(Entry::decode).collect())
}

/// A server's copy of the entries.
#[derive(Default)]
pub(super) struct State(BTreeMap<Entry, Time>);

impl State {
    pub(super) fn raise(&mut self, entries: impl IntoIterator<Item = (Entry, Time)>) {
        for (entry, time) in entries {
            let known = self.0.entry(entry).or_default();
            *known = time.max(*known);
        }
    }

    pub(super) fn get(&self, entry: Entry) -> Option<Time> {
        self.0.get(&entry).copied()
    }

    pub(super) fn journal_start(&self) -> Option<Time> {
        self.0.keys().find_map(|entry| if let Entry::JournalStart(time) = entry { Some(*time) } else { None })
    }

    /// The journal has an entry for every write after this time.
    pub(super) fn gap_end(&self) -> Time {
        [Entry::GapEnd, Entry::Trimmed, Entry::ClocksDiffer]
            .into_iter()
            .filter_map(|entry| self.get(entry))
            .max()
            .unwrap_or_default()
    }

    /// The time after which a datacenter continues to read a shard.
    pub(super) fn cursor(&self, datacenter: DatacenterId, shard: Shard) -> Time {
        self.get(Entry::Position(datacenter, shard)).or_else(|| self.journal_start()).unwrap_or_default()
    }

    pub(super) fn slowest_cursor(&self, datacenter: DatacenterId) -> Time {
        journal::shards().map(|shard| self.cursor(datacenter, shard)).min().unwrap_or_default()
    }

    /// Whether the journal lacks writes that a datacenter has not caught up with.
    pub(super) fn needs_scan(&self, datacenter: DatacenterId, now: Time) -> bool {
        let position = |shard| self.get(Entry::Position(datacenter, shard)).unwrap_or_default();
        journal::shards().any(|shard| position(shard) < self.gap_end())
            || self.slowest_cursor(datacenter) < earlier(now, journal::RETENTION.saturating_sub(RETENTION_MARGIN))
    }

    /// The latest time that the clock of any server has shown.
    pub(super) fn latest_clock(&self) -> Time {
        let heartbeats = self.0.iter().filter(|(entry, _)| matches!(entry, Entry::Server(..)));
        heartbeats.map(|(_, time)| *time).max().unwrap_or_default()
    }

    /// The servers that take part in a datacenter's catch-up, in the order of their actors.
    pub(super) fn servers(&self, datacenter: DatacenterId, now: Time) -> Vec<ActorId> {
        let live = |(entry, time): (&Entry, &Time)| match *entry {
            Entry::Server(of, actor) if of == datacenter && *time >= earlier(now, SILENCE_MAX) => Some(actor),
            _ => None,
        };
        self.0.iter().filter_map(live).collect()
    }
}
