//! Works through the journal entries of this server's lanes.
//!
//! If an entry fails, the other entries continue, but the position of its bucket type stays before it. A second task
//! reads that type's entries again from there.

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join;

use super::{CatchUp, WINDOW_PERMITS, describe_failure, describe_object};
use crate::domain::dot::Time;
use crate::domain::feed::Event;
use crate::domain::key::DEFAULT_TYPE;
use crate::store::cassandra::check::PAGE_ROWS;
use crate::store::cassandra::database::{Part, Row};
use crate::store::cassandra::datacenters::OBJECTS_IN_FLIGHT;
use crate::store::cassandra::datacenters::journal::{Journal, JournalEntry, Lanes, Shard, Work};
use crate::store::cassandra::datacenters::progress::{Failure, Failures, Progress};
use crate::store::cassandra::datacenters::state::Entry;
use crate::store::cassandra::idempotency::key_rows;
use crate::store::cassandra::requests::Stream;
use crate::store::cassandra::rows;
use crate::store::cassandra::sections::KEYS;
use crate::support::join::try_join_all;
use crate::support::receipt::StoreError;

/// The window has room for one entry per this much of the round trip, which allows 5,000 entries a second.
const ENTRY_INTERVAL: Duration = Duration::from_micros(200);

impl CatchUp<'_> {
    /// The lanes of a shard that are assigned to this server. A server with a wrong clock has no grant, and so no lane.
    fn own_lanes(&self, shard: Shard) -> Option<Lanes> {
        let (datacenters, grant) = (self.datacenters, self.writer.reader.leases.grant()?);
        datacenters.observed().state.lanes_of(datacenters.id, grant.actor, shard, datacenters.now())
    }

    /// Relays a shard's entries up to the horizon.
    pub(super) async fn follow(&self, shard: Shard) -> Result<(), StoreError> {
        let (datacenters, horizon) = (self.datacenters, self.horizon());
        while let Some(lanes) = self.own_lanes(shard).filter(|_| !self.is_stopped_by_gap()) {
            let Progress { cursor, mut failures, .. } = self.progress(lanes.clone());
            let cursor = cursor.or_else(|| datacenters.observed().state.journal_start()).unwrap_or_default();
            if cursor >= horizon {
                break;
            }
            let (new_failures, end) = self.relay_period(shard, &lanes, None, cursor, horizon).await?;
            failures.0.retain(|bucket_type, failure| {
                if let Some((position, description)) = self.retried.get(&(lanes.clone(), bucket_type.clone()))
                    && position >= failure.after
                {
                    (failure.after, failure.description) = (position, description);
                }
                failure.after < failure.until
            });
            failures.join(&new_failures);
            self.advance(shard, lanes, end, &failures).await?;
        }
        Ok(())
    }

    /// Relays the entries of failed bucket types again. [`follow`](Self::follow) publishes the result.
    pub(super) async fn retry_failures(&self, shard: Shard) -> Result<(), StoreError> {
        let Some(lanes) = self.own_lanes(shard) else { return Ok(()) };
        let progress = self.progress(lanes.clone());
        for (bucket_type, failure) in &progress.failures.0 {
            let position = progress.position_of(&|it| it == bucket_type);
            let Some(mut position) = position.filter(|_| !self.has_gap_after(position)) else { continue };
            let (key, until) = ((lanes.clone(), bucket_type.clone()), failure.until.min(self.horizon()));
            let mut description = failure.description.clone();
            // The first failed entry is tried alone, so the cost of an outage does not grow with its backlog.
            let mut limit = Time(position.0 + 1);
            while position < until {
                let (mut failures, end) = self.relay_period(shard, &lanes, Some(bucket_type), position, limit).await?;
                if let Some(failure) = failures.0.remove(bucket_type) {
                    (position, description) = (failure.after, failure.description);
                    break;
                }
                (position, limit) = (end, until);
                self.retried.insert(key.clone(), (position, description.clone()));
            }
            self.retried.insert(key, (position, description));
        }
        Ok(())
    }

    /// Relays the entries after `after`, up to `until` or the end of their minute. Also returns that end.
    async fn relay_period(
        &self,
        shard: Shard,
        lanes: &Lanes,
        only_type: Option<&Bytes>,
        after: Time,
        until: Time,
    ) -> Result<(Failures, Time), StoreError> {
        let (requests, horizon, mut failures) = (&self.datacenters.requests, self.horizon(), Failures::default());
        let (mut pages, end) = Journal::open(shard, after, until);
        let mut page = pages.next(requests, self.everywhere()?).await?;
        while !page.is_empty() {
            let mut entries = self.open_entries(&page, shard, lanes);
            entries.retain(|entry| only_type.is_none_or(|only| subject_of(&entry.work).0 == *only));
            let relaying = try_join_all(entries.iter().map(|entry| self.try_relay(entry, horizon)));
            let (errors, next) = try_join(relaying, pages.next(requests, self.everywhere()?)).await?;
            for (entry, error) in entries.iter().zip(errors) {
                let Some(error) = error else { continue };
                let (bucket_type, subject) = subject_of(&entry.work);
                let description = describe_failure(&bucket_type, &subject, &error);
                failures.add(&bucket_type, &Failure { after: entry.time.previous(), until: end, description });
            }
            page = next;
        }
        Ok((failures, end))
    }

    /// The entries in a page that still need work.
    fn open_entries(&self, page: &[Row], shard: Shard, lanes: &Lanes) -> Vec<JournalEntry> {
        let mut hashes = HashSet::new();
        let is_open = |entry: &JournalEntry| {
            lanes.contains(&shard.lane_of(entry.hash))
                && self.relayed.get(&entry.hash) < Some(entry.time)
                && hashes.insert(entry.hash)
        };
        page.iter().filter_map(|row| self.datacenters.journal.decode(row)).filter(is_open).collect()
    }

    async fn advance(&self, shard: Shard, lanes: Lanes, end: Time, failures: &Failures) -> Result<(), StoreError> {
        let (datacenters, id) = (self.datacenters, self.datacenters.id);
        if !failures.is_empty() {
            let cursors: Vec<_> = lanes.map(|lane| (Entry::Cursor(id, lane), end)).collect();
            datacenters.record_with(&cursors, failures.encode()).await
        } else if lanes == shard.lanes() {
            datacenters.record(&[(Entry::Position(id, shard), end)]).await
        } else {
            datacenters.record(&lanes.map(|lane| (Entry::LanePosition(id, lane), end)).collect::<Vec<_>>()).await
        }
    }

    /// Returns the entry's error, if any. Fails only if a datacenter is unreachable.
    async fn try_relay(&self, entry: &JournalEntry, horizon: Time) -> Result<Option<StoreError>, StoreError> {
        let wanted = (self.datacenters.round_trip().as_micros() / ENTRY_INTERVAL.as_micros()) as usize;
        let window = wanted.clamp(*OBJECTS_IN_FLIGHT.start(), *OBJECTS_IN_FLIGHT.end());
        let _share = self.window.acquire_many((WINDOW_PERMITS / window) as u32).await;

        if let Err(error) = Box::pin(self.relay(entry)).await {
            return if self.datacenters.are_reachable() { Ok(Some(error)) } else { Err(error) };
        }
        self.relayed.insert(entry.hash, horizon);
        Ok(None)
    }

    async fn relay(&self, entry: &JournalEntry) -> Result<(), StoreError> {
        let requests = &self.datacenters.copying;
        match &entry.work {
            Work::Object(name) => {
                let event = match self.reconcile(name).await? {
                    Event::Other if entry.is_expiry => Event::Expiry,
                    event => event,
                };
                let feeds = self.writer.changes.duties(&name.bucket, self.datacenters.now()).feeds;
                self.writer.changes.append_now(name, feeds, event).await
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
        Work::Object(name) => (name.bucket.bucket_type.clone(), describe_object(name)),
        Work::Removal(removal) => match &removal.partition.key[..] {
            [Part::Blob(bucket_type), ..] => (bucket_type.clone(), "an index entry".to_owned()),
            _ => Default::default(),
        },
        Work::Key { .. } => (Bytes::from_static(DEFAULT_TYPE), "an idempotency key".to_owned()),
    }
}
