//! Notices that a server has left writes unfinished, and starts a [sweep] for what they have left.
//!
//! Each server renews a row, its *heartbeat*, and deletes it if it stops with nothing unfinished. If it gives up cleaning up
//! after a write, it writes a second row that it does not renew. The first of the living servers sweeps for all rows that
//! are old, and then deletes them.
//!
//! A failed write may have renewed an index entry of the value that it was to replace. That entry *outlasts* the value,
//! since its removal has the time of the value. While there are such entries, a third row asks for a sweep each day.
//!
//! A sweep finds only the rows that have reached its own datacenter. If several datacenters accept writes independently,
//! the sweeping server therefore *forwards* the request to each of the others, in a fourth kind of row.

pub(super) mod sweep;
pub(super) mod unfinished;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::{BoxFuture, join3};
use tokio::time::sleep;

use self::unfinished::{NEVER, Unfinished};
use super::check::whole_name;
use super::clock::later;
use super::database::{Change, Column, Mutation, Part, Row, RowKey, Slice, Table};
use super::datacenters::{Datacenters, catch_up};
use super::requests::{Effort, READ_TIME, Requests, Stream};
use super::rows;
use super::sections::SERVERS;
use super::writer::Writer;
use crate::domain::dot::Time;
use crate::store::shared::VisitName;
use crate::store::{Recovery, ResolveRace, StoreFuture};
use crate::support::receipt::StoreError;

// The kinds of rows. The value of each is the time of the first write that may be unfinished.
const HEARTBEAT: i64 = 0;
const ABANDONED: i64 = 1;
const OUTLASTING: i64 = 2;
const FORWARDED: i64 = 3;

const PAGE_ROWS: usize = 256;
/// The pause after a sweep that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(300);
const DAY: Duration = Duration::from_secs(24 * 3_600);

pub(super) struct Heartbeat {
    writer: Arc<Writer>,
    holder: Bytes,
    period: Duration,
    is_closed: Arc<AtomicBool>,
    has_begun: AtomicBool,
    /// Until then, the engine may have a race to resolve.
    postponed_until: AtomicU64,
}

impl Heartbeat {
    pub(super) fn new(writer: Arc<Writer>, holder: u128, period: Duration, is_closed: Arc<AtomicBool>) -> Self {
        let holder = Bytes::copy_from_slice(&holder.to_be_bytes());
        Self { writer, holder, period, is_closed, has_begun: false.into(), postponed_until: 0.into() }
    }

    fn requests(&self) -> &Requests {
        &self.writer.reader.requests
    }

    fn effort(&self) -> Effort {
        self.requests().quorum_within(self.writer.reader.bounds.write_deadline)
    }

    fn key(&self, kind: i64) -> RowKey {
        let holder = if kind == OUTLASTING { Bytes::new() } else { self.holder.clone() };
        vec![Part::Number(SERVERS), Part::Number(kind), Part::Blob(holder)]
    }

    /// A server has cleaned up after each write that is older than this, or has given up.
    fn cleaning_time(&self) -> Duration {
        self.writer.settling_time() * 2 + READ_TIME
    }

    fn earliest_unfinished(&self) -> u64 {
        let cleaning_us = u64::try_from(self.cleaning_time().as_micros()).unwrap_or(u64::MAX);
        self.requests().clock.wall().0.saturating_sub(cleaning_us)
    }

    async fn change(&self, changes: Vec<Change>) -> Result<(), StoreError> {
        self.requests().write(&Mutation { partition: rows::own_partition(b"servers"), changes }, self.effort()).await
    }

    async fn put(&self, kind: i64, since: u64) -> Result<(), StoreError> {
        self.change(vec![self.request(self.key(kind), since)]).await
    }

    fn request(&self, row: RowKey, since: u64) -> Change {
        let columns = [Some(Bytes::copy_from_slice(&since.to_be_bytes())), None];
        Change::Put { row, columns, time: self.requests().clock.wall() }
    }

    async fn rows(&self, effort: Effort) -> Result<Vec<Row>, StoreError> {
        let stream = Stream::new(rows::own_partition(b"servers"), Slice::of(vec![Part::Number(SERVERS)]), PAGE_ROWS);
        self.requests().rows(stream, effort).await
    }

    async fn beat(&self) -> Result<(), StoreError> {
        let abandoned = self.writer.unfinished.abandoned.load(Ordering::Acquire);
        self.put(HEARTBEAT, abandoned.min(self.earliest_unfinished())).await?;
        self.ask_for_sweeps().await
    }

    async fn ask_for_sweeps(&self) -> Result<(), StoreError> {
        let Unfinished { abandoned, outlasting, .. } = &self.writer.unfinished;
        for (kind, first) in [(ABANDONED, abandoned), (OUTLASTING, outlasting)] {
            // A row that still waits for its sweep must grow old, so it is not written again.
            if first.load(Ordering::Acquire) != NEVER
                && self.rows(self.effort()).await?.iter().all(|row| row.key != self.key(kind))
            {
                let time = first.swap(NEVER, Ordering::AcqRel);
                self.put(kind, time).await.inspect_err(|_| _ = first.fetch_min(time, Ordering::AcqRel))?;
            }
        }
        Ok(())
    }

    /// Sweeps if a row is old and this is the first living server.
    async fn recover(&self, rows: &[Row], resolve: &ResolveRace) -> Result<(), StoreError> {
        let now = self.requests().clock.wall();
        let is_older = |row: &Row, age| row.columns[0].as_ref().is_some_and(|column| later(column.time, age) < now);
        let first_living = rows.iter().find(|row| !is_older(row, self.period * 2));
        let age = |row: &Row| match row.key == self.key(OUTLASTING) {
            true => DAY,
            false => self.period * 2 + self.writer.settling_time(),
        };
        let old = rows.iter().filter(|row| row.key.get(1) != Some(&Part::Number(FORWARDED)) && is_older(row, age(row)));
        let old = old.filter_map(|row| Some((&row.key, row.columns[0].as_ref()?)));
        let old: Vec<_> = old.filter(|(_, column)| self.has_writes_of(column)).collect();
        let since = old.iter().map(|(_, column)| since_of(column)).min();
        let Some(since) = since.filter(|_| first_living.is_some_and(|row| row.key == self.key(HEARTBEAT))) else {
            return Ok(());
        };
        self.sweep(since, resolve).await?;
        let delete =
            old.iter().map(|&(key, column)| Change::Delete { rows: Slice::of(key.clone()), time: column.time });
        let forward = self.writer.reader.datacenters.iter().flat_map(Datacenters::others).map(|other| {
            let row = forwarded_to(&other);
            let since = column_at(rows, &row).map_or(since, since_of).min(since);
            self.request(row, since)
        });
        self.change(delete.chain(forward).collect()).await
    }

    /// Sweeps if another datacenter has asked for it, and this is the first server of this datacenter.
    async fn recover_forwarded(&self, rows: &[Row], resolve: &ResolveRace) -> Result<(), StoreError> {
        let reader = &self.writer.reader;
        let Some((datacenters, actor)) = reader.datacenters.as_ref().zip(reader.leases.actor()) else { return Ok(()) };
        let key = forwarded_to(datacenters.local());
        let due =
            column_at(rows, &key).filter(|column| datacenters.is_first_server(actor) && self.has_writes_of(column));
        let Some(column) = due else { return Ok(()) };
        self.sweep(since_of(column), resolve).await?;
        self.change(vec![Change::Delete { rows: Slice::of(key), time: column.time }]).await
    }

    /// Whether the writes that a row stands for have arrived. Until then, the values that they replace appear to exist.
    fn has_writes_of(&self, column: &Column) -> bool {
        let last_write = later(column.time, self.period * 2);
        self.writer.reader.datacenters.as_ref().is_none_or(|datacenters| datacenters.has_caught_up_to(last_write))
    }

    async fn sweep(&self, since: u64, resolve: &ResolveRace) -> Result<(), StoreError> {
        tracing::info!("sweeping key lists and indexes to clean up after unfinished writes");
        let removed = self.writer.sweep(Time(since), resolve).await?;
        tracing::info!(removed, "the recovery sweep has ended");
        Ok(())
    }

    /// Waits for a period. Returns whether the store is still open.
    async fn pause(&self) -> bool {
        sleep(self.period).await;
        !self.is_closed.load(Ordering::Acquire)
    }

    /// Deletes the heartbeat of a closed store, unless something is unfinished.
    pub(super) async fn end(&self) {
        let (unfinished, now) = (&self.writer.unfinished, self.requests().clock.wall());
        let is_finished = unfinished.running.is_empty()
            && unfinished.abandoned.load(Ordering::Acquire) == NEVER
            && self.postponed_until.load(Ordering::Acquire) < now.0;
        // The time also covers a beat that is under way.
        let delete = Change::Delete { rows: Slice::of(self.key(HEARTBEAT)), time: later(now, self.period) };
        let ending = async {
            self.ask_for_sweeps().await?;
            self.change(vec![delete]).await
        };
        if is_finished
            && self.has_begun.load(Ordering::Acquire)
            && let Err(error) = ending.await
        {
            tracing::debug!(%error, "cannot record a clean shutdown; another server will assume that this server \
                crashed, and will scan for unfinished writes");
        }
    }
}

fn forwarded_to(datacenter: &str) -> RowKey {
    vec![Part::Number(SERVERS), Part::Number(FORWARDED), Part::Blob(Bytes::copy_from_slice(datacenter.as_bytes()))]
}

fn column_at<'a>(rows: &'a [Row], key: &RowKey) -> Option<&'a Column> {
    rows.iter().find(|row| row.key == *key)?.columns[0].as_ref()
}

fn since_of(column: &Column) -> u64 {
    column.value.clone().try_get_u64().unwrap_or_default()
}

impl Recovery for Heartbeat {
    fn announce(&self) -> StoreFuture<'_, ()> {
        self.has_begun.store(true, Ordering::Release);
        Box::pin(self.beat())
    }

    fn run<'a>(&'a self, resolve: &'a ResolveRace) -> BoxFuture<'a, ()> {
        let beating = async {
            while self.pause().await {
                if let Err(error) = self.beat().await {
                    tracing::debug!(%error, "the heartbeat cannot be written");
                }
            }
        };
        let recovering = async {
            while self.pause().await {
                if self.writer.is_standby() {
                    continue;
                }
                // Servers in an unreachable datacenter only appear to have crashed.
                let Ok(effort) = self.writer.reader.everywhere(self.effort()) else { continue };
                let Ok(rows) = self.rows(effort).await else { continue };
                let recovered = self.recover(&rows, resolve).await;
                if let Err(error) = recovered.and(self.recover_forwarded(&rows, resolve).await) {
                    tracing::warn!(%error, again_in = ?RETRY_PAUSE, "the recovery sweep has failed");
                    sleep(RETRY_PAUSE).await;
                }
            }
        };
        Box::pin(async {
            join3(beating, recovering, catch_up::run(&self.writer, resolve, &self.is_closed)).await;
        })
    }

    fn scan_objects<'a>(&'a self, visit: VisitName<'a>) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let mut after = None;
            loop {
                let (partitions, next) = self.writer.partitions(Table::Objects, after).await?;
                partitions.iter().filter_map(whole_name).try_for_each(&mut *visit)?;
                after = next;
                if after.is_none() {
                    return Ok(());
                }
            }
        })
    }

    fn note_postponed(&self) {
        self.postponed_until.store(later(self.requests().clock.wall(), self.cleaning_time()).0, Ordering::Release);
    }

    fn note_abandoned(&self) {
        self.writer.unfinished.abandon(Time(self.earliest_unfinished()));
    }
}
