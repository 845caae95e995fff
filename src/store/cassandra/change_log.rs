//! The change feeds of all servers (`cassandra-store.md#change-feeds`).
//!
//! A quorum has the entry of a write before its object is sent, and no write is acknowledged after its deadline. So readers
//! stay behind the *horizon*, the time before which all writes have ended.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::change_rows::{self as rows, BUCKET_SHARDS, ENTRY_SHARDS, minute_of, position_at, start_of, time_at};
use super::database::{Mutation, Row, Slice};
use super::expiry_queue::SharedQueue;
use super::reads::Reader;
use super::records::RecordKeeper;
use super::requests::{Effort, Merged, Queue, READ_TIME, Requests, Stream};
use super::rows::section;
use super::sections::CHANGES;
use crate::domain::dot::Time;
use crate::domain::expiry_rules::{Rule, Rules};
use crate::domain::feed::{BucketId, Event, Feeds, InFeeds, Position, bucket_id, take_bucket};
use crate::domain::key::{BucketName, ObjectName};
use crate::store::change_log::{ChangeLog, Entries};
use crate::store::{SharedRecords, StoreFuture};
use crate::support::join::try_join_all;
use crate::support::receipt::StoreError;
use crate::support::sorting::DynSort;

/// A server that has not seen for so long which feeds are on makes entries for all its writes.
const TRUSTED_FOR: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The minutes that one read or one step of a trim goes through.
const MINUTES_TOGETHER: usize = 32;
const BUCKETS_TOGETHER: usize = 256;
const LISTED_MAX: usize = 100_000;

pub(super) struct SharedLog {
    reader: Arc<Reader>,
    records: Arc<RecordKeeper>,
    pub(super) expiry_queue: SharedQueue,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct Duties {
    pub(super) feeds: InFeeds,
    pub(super) expiry_rule: Option<Arc<Rule>>,
    /// Must be written if this server may have missed a change of the rules.
    pub(super) expiry_gap: Option<Mutation>,
}

struct State {
    /// `None` without an engine, as in a restore.
    feeds: Option<Arc<Feeds>>,
    /// The last time at which the database is known to have had them.
    confirmed: Option<Instant>,
    /// When this server has learnt of each epoch.
    began: HashMap<u64, Instant>,
    /// The minutes that this server has listed.
    listed: HashSet<(BucketId, u64)>,
}

impl SharedLog {
    pub(super) fn new(reader: Arc<Reader>, records: Arc<RecordKeeper>) -> Self {
        let state = State { feeds: None, confirmed: None, began: HashMap::new(), listed: HashSet::new() };
        Self { expiry_queue: SharedQueue::new(reader.clone()), reader, records, state: Mutex::new(state) }
    }

    fn requests(&self) -> &Requests {
        &self.reader.requests
    }

    fn effort(&self) -> Effort {
        Effort { queue: Queue::Listings, ..self.requests().quorum_within(READ_TIME) }
    }

    /// # Errors
    /// When the clock is wrong. A reader would pass writes that are under way.
    fn horizon(&self) -> Result<Time, StoreError> {
        let horizon = Time(self.requests().clock.wall().0.saturating_sub(self.delay().as_micros() as u64));
        if self.reader.leases.has_right_time() { Ok(horizon) } else { Err(StoreError::NotGranted) }
    }

    /// What a write needs besides its object. The write has its `time` already.
    pub(super) fn duties(&self, bucket: &BucketName, time: Time) -> Duties {
        let State { feeds: Some(feeds), confirmed, .. } = &mut *self.state.lock() else { return Duties::default() };
        *confirmed = self.records.last_held(feeds.version).or(*confirmed);
        let is_stale = confirmed.is_none_or(|confirmed| confirmed.elapsed() > TRUSTED_FOR);
        Duties {
            feeds: if is_stale { InFeeds { bucket: true, search: true } } else { feeds.covering(bucket) },
            expiry_rule: feeds.expiry_rules.of(bucket).cloned(),
            expiry_gap: is_stale.then(|| self.expiry_queue.gap(feeds.expiry_rules.latest, time)),
        }
    }

    pub(super) fn rule(&self, bucket: &BucketName) -> Option<Arc<Rule>> {
        self.state.lock().feeds.as_ref()?.expiry_rules.applying(bucket).cloned()
    }

    /// Reads the rules from the database, because a command has no engine that knows them.
    pub(super) async fn stored_rules(&self) -> Result<Rules, StoreError> {
        Ok(Rules::of_records(&self.records.read().await?.records))
    }

    /// Writes the entries of a write. `effort` must end within one write deadline after `time`.
    pub(super) async fn append(
        &self,
        name: &ObjectName,
        feeds: InFeeds,
        event: Event,
        time: Time,
        effort: Effort,
    ) -> Result<(), StoreError> {
        let entries: Vec<_> = feeds.entries(name).collect();
        try_join_all(entries.iter().map(|entry| self.append_one(entry, event, time, effort))).await.map(drop)
    }

    /// Writes new entries for an earlier write, which readers may have passed before it became visible.
    pub(super) async fn append_now(&self, name: &ObjectName, feeds: InFeeds, event: Event) -> Result<(), StoreError> {
        let effort = self.requests().quorum_within(self.reader.bounds.write_deadline);
        self.append(name, feeds, event, self.requests().clock.wall(), effort).await
    }

    async fn append_one(&self, name: &ObjectName, event: Event, time: Time, effort: Effort) -> Result<(), StoreError> {
        let id = bucket_id(&name.bucket);
        let mut mutations = vec![rows::put_entry(&id, &name.key, event, time)];
        if !self.state.lock().listed.contains(&(id, minute_of(time))) {
            mutations.extend(rows::put_minute(&name.bucket, &id, time));
        }
        self.requests().write_all(&mutations, effort).await?;
        if self.requests().clock.wall() > effort.deadline {
            return Err(StoreError::Unanswered { wanted: 1, had: 0 });
        }
        let listed = &mut self.state.lock().listed;
        if listed.len() >= LISTED_MAX {
            listed.clear();
        }
        listed.insert((id, minute_of(time)));
        Ok(())
    }

    /// The first minutes with entries from `first` to `last`: all of them, or one more than [`MINUTES_TOGETHER`].
    async fn minutes(&self, id: &BucketId, first: u64, last: u64) -> Result<Vec<u64>, StoreError> {
        let mut stream = Stream::new(rows::minutes(id), rows::between(first, last), MINUTES_TOGETHER + 1);
        while !stream.is_ended && stream.rows.len() <= MINUTES_TOGETHER {
            stream.go_on(self.requests(), self.effort()).await?;
        }
        Ok(stream.rows.iter().take(MINUTES_TOGETHER + 1).map(rows::number_of).collect())
    }

    async fn entries(&self, id: &BucketId, after: Position, limit: usize) -> Result<Entries, StoreError> {
        let head = self.latest()?;
        // The position may be from a server whose clock is ahead.
        let (mut entries, first, last) = (Entries::up_to(head.max(after), limit), time_at(after), time_at(head));
        let minutes =
            if after < head { self.minutes(id, minute_of(first), minute_of(last)).await? } else { Vec::new() };
        for &minute in minutes.iter().take(MINUTES_TOGETHER) {
            let page_rows = limit / usize::from(ENTRY_SHARDS) + 2;
            let shard =
                |shard| Stream::new(rows::entries(id, minute, shard), rows::between(first.0, last.0), page_rows);
            let mut shards = Merged::new((0..ENTRY_SHARDS).map(shard).collect(), rows::number_of);
            while let found @ [_, ..] = &shards.next(self.requests(), self.effort()).await?[..] {
                let mut found: Vec<_> =
                    found.iter().map(rows::entry_of).filter(|(position, ..)| *position > after).collect();
                found.dyn_sort();
                if !found.into_iter().all(|(position, key, event)| entries.push(position, key, event)) {
                    return Ok(entries);
                }
            }
        }
        if let Some(&unread) = minutes.get(MINUTES_TOGETHER) {
            entries.end_before(position_at(start_of(unread)));
        }
        Ok(entries)
    }

    /// Deletes the old minutes of the bucket in a row, and that row after the last one.
    async fn trim_bucket(&self, Row { key, columns: [listed, _] }: Row) -> Result<(), StoreError> {
        let named = listed.and_then(|mut listed| Some((take_bucket(&mut listed.value)?, listed.time)));
        let (bucket, last_listed) = named.ok_or(StoreError::Damaged { what: "the name of a change feed" })?;
        let Some(feeds) = self.state.lock().feeds.clone().filter(|_| self.records.are_known()) else { return Ok(()) };
        let kept_us = (feeds.retention(&bucket) + self.reader.bounds.clock_skew_max).as_micros();
        let first_kept = minute_of(Time(u128::from(self.horizon()?.0).saturating_sub(kept_us) as u64));
        let (id, requests) = (bucket_id(&bucket), self.requests());
        while let old @ &[.., last] = &self.minutes(&id, 0, first_kept.saturating_sub(1)).await?[..] {
            let (end, effort) = (start_of(last + 1), self.effort());
            requests.write(&rows::put_trimmed(&id, end), effort).await?;
            let shards =
                old.iter().flat_map(|minute| (0..ENTRY_SHARDS).map(|shard| rows::entries(&id, *minute, shard)));
            let deletions: Vec<_> = shards.map(|shard| rows::delete(shard, section(CHANGES), end)).collect();
            requests.write_all(&deletions, effort).await?;
            requests.write(&rows::delete(rows::minutes(&id), rows::between(0, last), end), effort).await?;
        }
        if minute_of(last_listed) < first_kept {
            requests.write(&rows::delete(rows::buckets(id[0]), Slice::of(key), last_listed), self.effort()).await?;
        }
        Ok(())
    }
}

impl ChangeLog for SharedLog {
    fn set_feeds(&self, feeds: Arc<Feeds>) {
        let mut state = self.state.lock();
        let now = Instant::now();
        state.began = feeds.all().map(|feed| (feed.epoch, *state.began.get(&feed.epoch).unwrap_or(&now))).collect();
        state.confirmed = self.records.last_held(feeds.version).or(state.confirmed);
        state.feeds = Some(feeds);
    }

    fn delay(&self) -> Duration {
        self.reader.bounds.write_deadline + self.reader.bounds.clock_skew_max
    }

    fn clock_skew_max(&self) -> Duration {
        self.reader.bounds.clock_skew_max
    }

    fn settling_time(&self) -> Duration {
        TRUSTED_FOR + self.delay()
    }

    fn latest(&self) -> Result<Position, StoreError> {
        Ok(position_at(self.horizon()?).saturating_sub(1))
    }

    fn head(&self, bucket: &BucketName) -> StoreFuture<'_, Position> {
        let State { feeds, began, .. } = &*self.state.lock();
        let began = feeds.as_ref().and_then(|feeds| began.get(&feeds.of(bucket)?.epoch).copied());
        // Until then, a server that has not heard of the feed may have a write without an entry under way.
        let complete = began.unwrap_or_else(Instant::now) + self.settling_time();
        Box::pin(async move {
            sleep_until(complete).await;
            self.latest()
        })
    }

    fn read<'a>(&'a self, bucket: &'a BucketName, after: Position, limit: usize) -> StoreFuture<'a, Option<Entries>> {
        Box::pin(async move {
            let id = bucket_id(bucket);
            let entries = self.entries(&id, after, limit).await?;
            // A trim writes this row first.
            let trimmed =
                self.requests().rows(Stream::new(rows::minutes(&id), rows::trimmed_row(), 2), self.effort()).await?;
            let mut ends = trimmed.iter().flat_map(|row| &row.columns[0]).map(|column| position_at(column.time));
            Ok(ends.all(|end| end <= after.saturating_add(1)).then_some(entries))
        })
    }

    fn wait<'a>(&'a self, _: &'a BucketName, _: Position) -> BoxFuture<'a, ()> {
        Box::pin(sleep(POLL_INTERVAL))
    }

    fn sync(&self) -> StoreFuture<'_, ()> {
        // A quorum has whatever a quorum has returned.
        Box::pin(async { Ok(()) })
    }

    fn trim(&self) -> StoreFuture<'_, ()> {
        Box::pin(async {
            for shard in 0..BUCKET_SHARDS {
                let mut stream = Stream::new(rows::buckets(shard), section(CHANGES), BUCKETS_TOGETHER);
                while !stream.is_ended {
                    stream.go_on(self.requests(), self.effort()).await?;
                    for row in stream.rows.drain(..) {
                        self.trim_bucket(row).await?;
                    }
                }
            }
            Ok(())
        })
    }
}
