//! Works through the journal entries of this server's lanes.
//!
//! An entry that fails is *deferred*: it is appended to the journal again, for this datacenter only. The other entries
//! continue, but the position of the failed entry's bucket type stays behind until a retry has succeeded.

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join;

use super::{CatchUp, WINDOW_PERMITS};
use crate::domain::dot::Time;
use crate::domain::key::DEFAULT_TYPE;
use crate::domain::printable;
use crate::store::cassandra::check::PAGE_ROWS;
use crate::store::cassandra::clock::until;
use crate::store::cassandra::database::{Part, Row};
use crate::store::cassandra::datacenters::OBJECTS_IN_FLIGHT;
use crate::store::cassandra::datacenters::journal::{Journal, JournalEntry, Lanes, Shard, Work};
use crate::store::cassandra::datacenters::progress::{Failures, Progress};
use crate::store::cassandra::datacenters::state::Entry;
use crate::store::cassandra::idempotency::key_rows;
use crate::store::cassandra::requests::Stream;
use crate::store::cassandra::rows;
use crate::store::cassandra::sections::KEYS;
use crate::support::join::try_join_all;
use crate::support::receipt::StoreError;

/// The window has room for one entry per this much of the round trip, which allows 5,000 entries a second.
const ENTRY_INTERVAL: Duration = Duration::from_micros(200);
const RETRY_INTERVAL_SECONDS_MAX: u64 = 64;
const SHOWN_NAME_BYTES_MAX: usize = 100;

impl CatchUp<'_> {
    /// The lanes of a shard that are assigned to this server. A server with a wrong clock has no grant, and so no lane.
    fn own_lanes(&self, shard: Shard) -> Option<Lanes> {
        let (datacenters, grant) = (self.datacenters, self.writer.reader.leases.grant()?);
        datacenters.observed().state.lanes_of(datacenters.id, grant.actor, shard, datacenters.now())
    }

    /// Relays a shard's entries up to the horizon.
    pub(super) async fn follow(&self, shard: Shard) -> Result<(), StoreError> {
        let (datacenters, horizon) = (self.datacenters, self.horizon());
        while let Some(lanes) = self.own_lanes(shard).filter(|_| !self.needs_scan()) {
            let Progress { position, cursor, mut failures } =
                datacenters.observed().state.progress(datacenters.id, lanes.clone());
            let start = datacenters.observed().state.journal_start().unwrap_or_default();
            let (position, cursor) = (position.unwrap_or(start), cursor.unwrap_or(start));
            if cursor >= horizon {
                break;
            }
            let retry_seconds = (until(position, cursor).as_secs() / 8).next_power_of_two();
            let retry_interval = Duration::from_secs(retry_seconds.min(RETRY_INTERVAL_SECONDS_MAX));

            let (mut pages, end) = Journal::open(shard, cursor, horizon);
            let mut page = pages.next(&datacenters.requests, self.everywhere()?).await?;
            while !page.is_empty() {
                let entries = self.open_entries(&page, shard, &lanes);
                let relaying = try_join_all(entries.iter().map(|it| self.relay_or_defer(it, horizon, retry_interval)));
                let (deferred, next) =
                    try_join(relaying, pages.next(&datacenters.requests, self.everywhere()?)).await?;
                deferred.iter().for_each(|deferred| failures.join(deferred));
                page = next;
            }
            failures.forget_until(end);
            self.advance(shard, lanes, end, &failures).await?;
        }
        Ok(())
    }

    /// The entries in a page that still need work.
    fn open_entries(&self, page: &[Row], shard: Shard, lanes: &Lanes) -> Vec<JournalEntry> {
        let mut hashes = HashSet::new();
        let is_open = |entry: &JournalEntry| {
            lanes.contains(&shard.lane_of(entry.hash))
                && self.relayed.get(&entry.hash) < Some(entry.time)
                && hashes.insert(entry.hash)
        };
        page.iter().filter_map(|row| self.datacenters.journal.decode(shard, row)).filter(is_open).collect()
    }

    async fn advance(&self, shard: Shard, lanes: Lanes, end: Time, failures: &Failures) -> Result<(), StoreError> {
        let (datacenters, id) = (self.datacenters, self.datacenters.id);
        if !failures.is_empty() {
            let entries: Vec<_> = lanes.map(|lane| (Entry::Cursor(id, lane), end)).collect();
            return datacenters.record_with(&entries, failures.encode()).await;
        }
        if lanes == shard.lanes() {
            return datacenters.record(&[(Entry::Position(id, shard), end)]).await;
        }
        let mut entries: Vec<_> = lanes.map(|lane| (Entry::LanePosition(id, lane), end)).collect();
        // Release 0.4.0 reads only the positions of whole shards.
        let of_shard = datacenters.observed().state.progress(id, shard.lanes()).position;
        entries.extend(of_shard.map(|time| (Entry::Position(id, shard), time)));
        datacenters.record(&entries).await
    }

    async fn relay_or_defer(
        &self,
        entry: &JournalEntry,
        horizon: Time,
        retry_interval: Duration,
    ) -> Result<Failures, StoreError> {
        let wanted = (self.datacenters.round_trip().as_micros() / ENTRY_INTERVAL.as_micros()) as usize;
        let window = wanted.clamp(*OBJECTS_IN_FLIGHT.start(), *OBJECTS_IN_FLIGHT.end());
        let _share = self.window.acquire_many((WINDOW_PERMITS / window) as u32).await;

        let Err(error) = Box::pin(self.relay(entry, horizon)).await else { return Ok(Failures::default()) };
        if !self.datacenters.are_reachable() {
            return Err(error);
        }
        let effort = self.datacenters.requests.quorum_within(self.datacenters.bounds.write_deadline);
        let retry = Box::pin(self.datacenters.journal.defer(entry, retry_interval, effort)).await?;
        let (bucket_type, subject) = subject_of(&entry.work);
        let description =
            format!("{subject} in bucket type {}: {}", shown(&bucket_type), printable::line(error.to_string()));
        Ok(Failures::one(&bucket_type, retry, description))
    }

    async fn relay(&self, entry: &JournalEntry, horizon: Time) -> Result<(), StoreError> {
        let requests = &self.datacenters.copying;
        match &entry.work {
            Work::Object(name) => {
                self.reconcile(name).await?;
                self.writer.changes.append_now(name, self.writer.changes.covers(&name.bucket)).await?;
                self.relayed.insert(entry.hash, horizon);
                Ok(())
            }
            Work::Removal(removal) => requests.write(removal, self.local()).await,
            Work::Key { id, hour } => {
                let attempts = Stream::new(key_rows::partition(*hour, id[0]), key_rows::rows_of(id), PAGE_ROWS);
                requests.repair(attempts, self.everywhere()?).await?;
                // Backups and the cleanup of keys depend on the list of hours.
                if self.copied_hour.load(Ordering::Relaxed) != *hour {
                    let hours = Stream::new(key_rows::hours(), rows::section(KEYS), PAGE_ROWS);
                    requests.repair(hours, self.everywhere()?).await?;
                    self.copied_hour.store(*hour, Ordering::Relaxed);
                }
                Ok(())
            }
        }
    }
}

/// The bucket type whose keyspace the work needs, and a description for operators.
fn subject_of(work: &Work) -> (Bytes, String) {
    match work {
        Work::Object(name) => (
            name.bucket.bucket_type.clone(),
            format!("key {} of bucket {}", shown(&name.key), shown(&name.bucket.bucket)),
        ),
        Work::Removal(removal) => match &removal.partition.key[..] {
            [Part::Blob(bucket_type), ..] => (bucket_type.clone(), "an index entry".to_owned()),
            _ => Default::default(),
        },
        Work::Key { .. } => (Bytes::from_static(DEFAULT_TYPE), "an idempotency key".to_owned()),
    }
}

fn shown(name: &[u8]) -> String {
    let (start, rest) = name.split_at(name.len().min(SHOWN_NAME_BYTES_MAX));
    format!("`{}{}`", printable::line(start), if rest.is_empty() { "" } else { "..." })
}
